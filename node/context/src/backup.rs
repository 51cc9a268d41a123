//! Collects the files of a backup.

use std::path::Path;

use ::identity::backup::{BackupFiles, encode};
use anyhow::Result;
use config::bootstrap::{Bootstrap, MemberAuthentication};
use runtime::files;

// The names of the files inside a backup.
pub const NODE_TOML_FILE: &str = "node.toml";
pub const CONFIGURATION_FILE: &str = "restored.conf";
pub const CA_CERTIFICATE_FILE: &str = "ca.pem";
pub const CA_KEY_FILE: &str = "ca-key.pem";
pub const MEMBER_CERTIFICATE_FILE: &str = "member.pem";
/// Name of the member's private key file. A backup has it only if the key is not in the certificate's file.
pub const MEMBER_KEY_FILE: &str = "member-key.pem";
pub const HEARTBEAT_KEY_FILE: &str = "heartbeat.key";

/// The text of a backup of `configuration` and of the node whose `bootstrap` was read from `node_toml`.
pub fn collect(bootstrap: &Bootstrap, node_toml: &Path, configuration: String) -> Result<String> {
    let mut content = read_key_files(bootstrap)?;
    content.insert(NODE_TOML_FILE.to_owned(), files::read(node_toml)?);
    content.insert(CONFIGURATION_FILE.to_owned(), configuration);
    Ok(encode(&content))
}

/// Whether a file of the data directory is a certificate of the HTTPS API.
pub fn is_api_certificate(name: &str) -> bool {
    name.rsplit_once('.').is_some_and(|(stem, extension)| {
        (stem == "api" || stem.starts_with("api-")) && ["pem", "crt"].contains(&extension)
    })
}

fn read_key_files(bootstrap: &Bootstrap) -> Result<BackupFiles> {
    let mut content = BackupFiles::new();
    if let MemberAuthentication::Tls {
        ca,
        certificate,
        key,
        authority_key,
        heartbeat_key_file,
    } = &bootstrap.member_authentication
    {
        for (name, path) in [
            (CA_CERTIFICATE_FILE, Some(ca)),
            (CA_KEY_FILE, authority_key.as_ref()),
            (MEMBER_CERTIFICATE_FILE, Some(certificate)),
            (MEMBER_KEY_FILE, (key != certificate).then_some(key)),
            (HEARTBEAT_KEY_FILE, heartbeat_key_file.as_ref()),
        ] {
            if let Some(path) = path {
                content.insert(name.to_owned(), files::read(path)?);
            }
        }
    }
    for entry in bootstrap.data_directory.read_dir()? {
        let entry = entry?;
        let name = entry.file_name();
        if let Some(name) = name.to_str().filter(|it| is_api_certificate(it)) {
            content.insert(name.to_owned(), files::read(&entry.path())?);
        }
    }
    Ok(content)
}
