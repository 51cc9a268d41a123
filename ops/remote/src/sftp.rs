//! Uploads a file with OpenSSH's `sftp`, which reads none of the machine's SSH configuration.

use std::io::Write as _;

use anyhow::Result;
use config::valid::SftpDestination;
use tempfile::NamedTempFile;
use tokio::process::Command;

use crate::network::best_path;
use crate::{Network, program};

const OPTIONS: [&str; 8] = [
    "BatchMode=yes",
    "ConnectTimeout=10",
    "GlobalKnownHostsFile=none",
    "HostKeyAlias=server",
    "IdentitiesOnly=yes",
    "IdentityAgent=none",
    "ServerAliveInterval=5",
    "StrictHostKeyChecking=yes",
];

/// Stores `text` as the file `name`, which appears only when it is complete. `key_pem` is the client's private key.
pub async fn upload(
    network: &dyn Network,
    server: &SftpDestination,
    key_pem: &str,
    (name, text): (&str, &str),
) -> Result<()> {
    let path = best_path(network, &server.server).await?;
    let known_hosts: String = server
        .host_keys
        .iter()
        .flat_map(|it| ["server ", it, "\n"])
        .collect();
    let contents = [key_pem.to_owned(), known_hosts, text.to_owned()];
    let files = tokio::task::spawn_blocking(|| contents.map(|it| private_file(&it))).await?;
    let [key, known_hosts, file] = files;
    let (key, known_hosts, file) = (key?, known_hosts?, file?);

    let mut command = Command::new("sftp");
    command
        .args(["-F", "none", "-b", "-", "-i"])
        .arg(key.path());
    let settings = [
        format!("UserKnownHostsFile={}", known_hosts.path().display()),
        format!("BindAddress={}", path.source),
        format!("HostName={}", path.destination),
        format!("Port={}", server.port),
        format!("User={}", server.user),
    ];
    let options = settings.iter().map(String::as_str).chain(OPTIONS);
    command
        .args(options.flat_map(|it| ["-o", it]))
        .arg("server");
    let directory = quote(server.directory.as_deref().unwrap_or("."));
    let (source, partial, name) = (
        quote(&file.path().to_string_lossy()),
        quote(&format!("{name}.part")),
        quote(name),
    );
    let batch =
        format!("cd {directory}\nput {source} {partial}\n-rm {name}\nrename {partial} {name}\n");
    program::run(&mut command, batch.as_bytes()).await.map(drop)
}

fn private_file(text: &str) -> std::io::Result<NamedTempFile> {
    let mut file = NamedTempFile::new()?;
    file.write_all(text.as_bytes())?;
    Ok(file)
}

/// Makes `path` one word of a batch file, which is neither a pattern nor an option.
fn quote(path: &str) -> String {
    let start = if path.starts_with('/') { "" } else { "./" };
    format!("\"{start}{}\"", path.replace('"', "\"'\"'\""))
}
