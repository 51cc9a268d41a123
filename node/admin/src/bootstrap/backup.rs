//! `tandem backup`. It reads the node's files, because the API never returns secrets.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use clap::{Args, FromArgMatches as _, Subcommand as _};
use config::bootstrap::Bootstrap;
use config::schema::access::BACKUP_RECIPIENT;
use identity::backup;
use identity::backup::BackupFiles;
use runtime::files;
use runtime::files::ReadAccess;
use serde_json::{Value, json};
use tokio::process::Command;

use super::node_toml::read_bootstrap;
use super::{CommandOutput, print_command_result};
use crate::client_command::block_on_client;
use crate::running_copy;

const AGE_ARMOR: &str = "-----BEGIN AGE ENCRYPTED FILE-----";
/// How many times a backup reads the node's configuration file, which briefly lags behind a commit.
const CONFIG_READ_ATTEMPTS: u32 = 10;
const CONFIG_RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The arguments of `tandem backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The file to write, or '-' for standard output. An earlier backup is replaced; any other file is not.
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
    let (file, is_stream) = (args.file.display(), is_standard_stream(&args.file));
    check_destination(args)?;

    let (configuration, revision) = running_configuration(&bootstrap).await?;
    // A configuration that this build cannot load must still be saved, so only its syntax matters.
    let recipients =
        config::parse(&configuration).map_or_default(|it| it.entry_names(BACKUP_RECIPIENT.name));
    let mut text = context::backup::collect(&bootstrap, &args.config, configuration)?;
    let advice = if recipients.is_empty() {
        "The file holds private keys. Keep it off this machine, and protect it like a password."
    } else {
        text = remote::program::age_encrypt(&recipients, &text).await?;
        "The file is encrypted. To restore it, you need the private key of a backup-recipient."
    };
    if is_stream {
        let mut output = io::stdout();
        output
            .write_all(text.as_bytes())
            .and_then(|()| output.flush())
            .context("cannot write to standard output")?;
        return Ok(CommandOutput {
            text: String::new(),
            json: Value::Null,
        });
    }
    files::replace(&args.file, &text, ReadAccess::Owner)
        .map_err(|error| error.source)
        .with_context(|| format!("cannot write {file}"))?;

    let which = match revision {
        Some(revision) => format!("configuration revision {revision}"),
        None => "the configuration that this node last ran (the node does not answer)".to_owned(),
    };
    Ok(CommandOutput {
        text: format!(
            "Saved cluster {} with {which} in {file}.\n{advice}\n",
            bootstrap.cluster_name
        ),
        json: json!({ "cluster": bootstrap.cluster_name.as_str(), "file": file.to_string(), "revision": revision, "encrypted": !recipients.is_empty() }),
    })
}

fn check_destination(args: &BackupArgs) -> Result<()> {
    let file = args.file.display();
    if is_standard_stream(&args.file) {
        ensure!(
            !args.json,
            "--json needs a file, because the backup takes standard output"
        );
        ensure!(
            !io::stdout().is_terminal(),
            "standard output is a terminal; redirect it"
        );
    } else {
        let metadata = args.file.metadata().ok();
        ensure!(
            !args.file.is_dir(),
            "{file} is a directory; name a file in it"
        );
        let is_empty = metadata.is_none_or(|it| it.is_file() && it.len() == 0);
        let is_backup = |text: String| text.starts_with(AGE_ARMOR) || backup::decode(&text).is_ok();
        ensure!(
            is_empty || read_text(&args.file).is_ok_and(is_backup),
            "{file} exists and is not a valid backup; choose another name"
        );
    }
    Ok(())
}

fn is_standard_stream(file: &Path) -> bool {
    file == Path::new("-")
}

/// The armor of age makes a file a little over a third larger.
fn read_text(file: &Path) -> Result<String> {
    let limit = backup::MAX_BACKUP_BYTES * 3 / 2;
    if is_standard_stream(file) {
        return Ok(config::text_file::read_text(io::stdin(), limit)?);
    }
    Ok(cli::read_regular_file(file, limit)?)
}

/// Reads a backup file, decrypts it with the key in the file `identity` if necessary, and verifies its integrity.
pub(super) fn read_backup(file: &Path, identity: Option<&Path>) -> Result<BackupFiles> {
    let read = || {
        let mut text = read_text(file)?;
        if text.starts_with(AGE_ARMOR) {
            let identity = identity
                .context("it is encrypted; name the file from age-keygen with --identity")?;
            // The argument is not repeated, because it may be the key itself.
            ensure!(
                identity.exists(),
                "--identity must name the file from age-keygen"
            );
            let mut age = Command::new("age");
            age.args(["--decrypt", "--identity"]).arg(identity);
            text = block_on_client(remote::program::run(&mut age, text.as_bytes()))?;
        }
        anyhow::Ok(backup::decode(&text)?)
    };
    read().with_context(|| format!("cannot use {}", file.display()))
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
