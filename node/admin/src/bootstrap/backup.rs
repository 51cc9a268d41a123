//! `tandem backup`. It reads the node's files, because the API never returns secrets.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, FromArgMatches as _, Subcommand as _};
use config::bootstrap::{Bootstrap, MemberAuthentication};
use identity::backup;
use identity::backup::BackupFiles;
use runtime::files;
use runtime::files::ReadAccess;
use serde_json::{Value, json};

use super::node_toml::read_bootstrap;
use super::{CommandOutput, print_command_result};
use crate::client_command::block_on_client;
use crate::running_copy;

// The names of the files inside a backup.
pub(super) const NODE_TOML_FILE: &str = "node.toml";
pub(super) const CONFIGURATION_FILE: &str = "restored.conf";
pub(super) const CA_CERTIFICATE_FILE: &str = "ca.pem";
pub(super) const CA_KEY_FILE: &str = "ca-key.pem";
pub(super) const MEMBER_CERTIFICATE_FILE: &str = "member.pem";
/// Name of the member's private key file. A backup has it only if the key is not in the certificate's file.
pub(super) const MEMBER_KEY_FILE: &str = "member-key.pem";
pub(super) const HEARTBEAT_KEY_FILE: &str = "heartbeat.key";

/// How many times a backup reads the node's configuration file, which briefly lags behind a commit.
const CONFIG_READ_ATTEMPTS: u32 = 10;
const CONFIG_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The arguments of `tandem backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The file to write. An earlier backup is replaced; any other file is not.
    file: PathBuf,
    /// The node's bootstrap file.
    #[arg(long, value_name = "FILE", default_value = "/etc/tandem/node.toml")]
    config: PathBuf,
    /// Print one JSON object instead of sentences.
    #[arg(long)]
    json: bool,
}

pub fn run(args: &BackupArgs) -> ExitCode {
    print_command_result(block_on_client(save_backup(args)), args.json)
}

async fn save_backup(args: &BackupArgs) -> Result<CommandOutput> {
    let bootstrap = read_bootstrap(&args.config)?;
    ensure!(
        !bootstrap.is_witness(),
        "a witness holds no configuration; run 'tandem backup' on a node"
    );
    let file = args.file.display();
    let metadata = args.file.metadata().ok();
    let is_empty = metadata.is_none_or(|it| it.is_file() && it.len() == 0);
    ensure!(
        is_empty || read_backup(&args.file).is_ok(),
        "{file} exists and is not a valid backup; choose another name"
    );

    let (configuration, revision) = running_configuration(&bootstrap).await?;
    let mut content = read_key_files(&bootstrap)?;
    content.insert(NODE_TOML_FILE.to_owned(), files::read(&args.config)?);
    content.insert(CONFIGURATION_FILE.to_owned(), configuration);
    files::replace(&args.file, &backup::encode(&content), ReadAccess::Owner)
        .map_err(|error| error.source)
        .with_context(|| format!("cannot write {file}"))?;

    let which = match revision {
        Some(revision) => format!("configuration revision {revision}"),
        None => "the configuration that this node last ran (the node does not answer)".to_owned(),
    };
    Ok(CommandOutput {
        text: format!(
            "Saved cluster {} with {which} in {file}.\nThe file holds private keys. Keep it off this machine, and protect it like a password.\n",
            bootstrap.cluster_name
        ),
        json: json!({ "cluster": bootstrap.cluster_name.as_str(), "file": file.to_string(), "revision": revision }),
    })
}

/// Reads a backup file and verifies its integrity.
pub(super) fn read_backup(file: &Path) -> Result<BackupFiles> {
    let context = || format!("cannot use {}", file.display());
    backup::decode(&cli::read_regular_file(file, backup::MAX_BACKUP_BYTES).with_context(context)?)
        .with_context(context)
}

/// Whether a file of the data directory is a certificate of the HTTPS API.
pub(super) fn is_api_certificate(name: &str) -> bool {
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

/// Reads the configuration that the node has saved on disk. Also returns its revision, if the node confirms that it is
/// the running one.
async fn running_configuration(bootstrap: &Bootstrap) -> Result<(String, Option<u64>)> {
    let path = bootstrap
        .data_directory
        .join(running_copy::RUNNING_CONFIG_FILE);
    let file = path.display();
    for _ in 0..CONFIG_READ_ATTEMPTS {
        let shown = show_config(&bootstrap.api_socket).await;
        let text = cli::read_regular_file(&path, types::MAX_CONFIGURATION_BYTES)
            .with_context(|| format!("cannot read {file}, which the node writes when it runs"))?;
        match shown {
            None => return Ok((text, None)),
            Some((shown, revision)) if shown == config::secrets::mask_secrets(&text) => {
                return Ok((text, Some(revision)));
            }
            Some(_) => tokio::time::sleep(CONFIG_RETRY_INTERVAL).await,
        }
    }
    bail!(
        "{file} is not the running configuration; check the free disk space, or back up the other node"
    )
}

/// The text and the revision that `tandem show config` reports.
async fn show_config(socket: &Path) -> Option<(String, u64)> {
    let parser = cli::ShowCommand::augment_subcommands(clap::Command::new("show"));
    let words = ["show", "config", "--json", "--socket", socket.to_str()?];
    let matches = parser.try_get_matches_from(words).ok()?;
    let command = cli::ShowCommand::from_arg_matches(&matches).ok()?;
    let page = cli::show(&command).await.ok()?;
    let reply: Value = serde_json::from_str(&page.out).ok()?;
    let text = reply.get("text")?.as_str()?.to_owned();
    Some((text, reply.get("revision")?.as_u64()?))
}
