//! `tandem restore`: writes the files of one member from the backup of any node.
//!
//! The members start with empty stores, so the first node bootstraps the cluster with the saved configuration. Their
//! certificates have a higher [`Certificate::restore_count`] than those of the old machines, which they therefore refuse.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, Result, anyhow, ensure};
use clap::Args;
use config::bootstrap;
use config::bootstrap::Bootstrap;
use identity::backup::BackupFiles;
use identity::{Certificate, CertificateAuthority, DnsLabel, MemberKey, Subject};
use raft::{Member, MemberKind};
use review::problem_lines;
use runtime::files::ReadAccess;
use runtime::{Clock, files};
use serde_json::json;
use toml::{Table, Value};
use types::MembershipVersion;

use super::{CommandOutput, IDENTITY_DIR, backup, node_toml, print_command_result};
use context::backup::{
    CA_CERTIFICATE_FILE, CA_KEY_FILE, CONFIGURATION_FILE, HEARTBEAT_KEY_FILE,
    MEMBER_CERTIFICATE_FILE, MEMBER_KEY_FILE, NODE_TOML_FILE, is_api_certificate,
};

/// The arguments of `tandem restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// A file written by `tandem backup`, or '-' for standard input.
    file: PathBuf,
    /// The file from age-keygen that decrypts an encrypted backup.
    #[arg(long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// The member that this machine becomes: either node, or the witness.
    #[arg(long, value_name = "NAME")]
    node: String,
    /// The directory for node.toml, the configuration and the `identity` subdirectory.
    #[arg(long, value_name = "PATH", default_value = "/etc/tandem")]
    directory: PathBuf,
    /// Where the member keeps its state.
    #[arg(long, value_name = "PATH", default_value = "/var/lib/tandem")]
    data_directory: PathBuf,
    /// Print one JSON object instead of sentences.
    #[arg(long)]
    json: bool,
}

pub fn run(args: &RestoreArgs) -> ExitCode {
    print_command_result(restore(args), args.json)
}

fn restore(args: &RestoreArgs) -> Result<CommandOutput> {
    let mut content = backup::read_backup(&args.file, args.identity.as_deref())?;
    let saved = bootstrap::read(required_file(&content, NODE_TOML_FILE)?)
        .map_err(|problems| invalid_backup_error(NODE_TOML_FILE, &problems))?;
    let valid = config::load_committed(required_file(&content, CONFIGURATION_FILE)?)
        .map_err(|problems| invalid_backup_error("configuration", &problems))?;
    let members = plan::cluster::compile(&saved).members;
    let member = members.iter().find(|it| it.name.as_str() == args.node);
    let member = member.with_context(|| {
        let names: Vec<_> = members.iter().map(|it| it.name.as_str()).collect();
        let (node, names) = (&args.node, names.join(", "));
        format!("the backup has no member {node:?}; its members are {names}")
    })?;
    adapt_files_for_member(&mut content, &saved, member)?;
    let data_directory = std::path::absolute(&args.data_directory)?;
    let settings = node_toml_settings(&content, &saved, member, &data_directory)?;
    // A member list without a membership version allows the first node to bootstrap.
    let list = node_toml::render_members(&members, MembershipVersion::default());
    let text = format!("# Made by `tandem restore`.\n{settings}\n{list}");
    node_toml::check(&text)?;
    let file = write_restored_files(&content, &text, &args.directory, &data_directory)?;
    let ports = match member.kind {
        MemberKind::Node => super::ports::close(&file, &valid, saved.router.as_str(), &args.node),
        MemberKind::Witness => String::new(),
    };

    let (cluster, kind, file) = (&saved.cluster_name, member.kind.as_str(), file.display());
    Ok(CommandOutput {
        text: format!(
            "Restored {kind} {} of cluster {cluster}.\nCheck the addresses and device names in {file}, and restore the other members.\nNext: tandem {kind} --config {file}\n{ports}",
            member.name
        ),
        json: json!({ "cluster": cluster.as_str(), "node": args.node, "kind": kind, "node_toml": file.to_string() }),
    })
}

fn required_file<'a>(content: &'a BackupFiles, name: &str) -> Result<&'a str> {
    let text = content.get(name).map(String::as_str);
    text.with_context(|| format!("the backup has no {name}"))
}

fn invalid_backup_error(what: &str, problems: &[config::Problem]) -> anyhow::Error {
    let list = problem_lines(problems);
    anyhow!("this build cannot use the backup's {what}:\n{list}")
}

/// Adapts a backup's files to `member`: issues it a new certificate, and drops the files that it must not have.
fn adapt_files_for_member(
    content: &mut BackupFiles,
    saved: &Bootstrap,
    member: &Member,
) -> Result<()> {
    let is_source = member.id == saved.local_id;
    if content.contains_key(CA_KEY_FILE) {
        // The saved certificate may have expired, so its owner gets a new one too.
        let issued = issue_certificate(content, saved, member)?;
        content.insert(MEMBER_CERTIFICATE_FILE.to_owned(), issued);
        content.remove(MEMBER_KEY_FILE);
    } else {
        ensure!(
            is_source || !content.contains_key(CA_CERTIFICATE_FILE),
            "the backup has no CA key, so it restores only the node that wrote it"
        );
    }
    content.retain(|name, _| is_source || !is_api_certificate(name));
    if member.kind == MemberKind::Witness {
        content.retain(|name, _| {
            [NODE_TOML_FILE, CA_CERTIFICATE_FILE, MEMBER_CERTIFICATE_FILE].contains(&name.as_str())
        });
    }
    Ok(())
}

fn issue_certificate(content: &BackupFiles, saved: &Bootstrap, member: &Member) -> Result<String> {
    let subject = Subject {
        cluster: DnsLabel::new(saved.cluster_name.as_str())?,
        member: DnsLabel::new(member.name.as_str())?,
    };
    let ca_pem = required_file(content, CA_CERTIFICATE_FILE)?;
    let mut chain = Certificate::all_from_pem(ca_pem.as_bytes())?.into_iter();
    let ca = chain.next().context("the backup has no CA certificate")?;
    let ca_key = required_file(content, CA_KEY_FILE)?;
    let saved_pem = required_file(content, MEMBER_CERTIFICATE_FILE)?;
    let saved_chain = Certificate::all_from_pem(saved_pem.as_bytes())?;
    let earlier_restores = saved_chain.first().map_or(0, Certificate::restore_count);
    let authority = CertificateAuthority::from_pem(subject.cluster.clone(), ca, ca_key)?
        .with_restore_count(earlier_restores.saturating_add(1));
    let (key, now) = (MemberKey::generate()?, Clock::start().unix_millis() / 1_000);
    let request = key.certificate_request(&subject)?;
    let holder = (&subject.member, member.kind);
    let certificate = authority.issue_with_lifetime(
        holder,
        &request,
        now,
        CertificateAuthority::MEMBER_CERT_LIFETIME_SECS,
    )?;
    Ok(certificate.to_pem() + &key.to_pem())
}

/// The saved node.toml, rewritten for `member` and without the member list.
fn node_toml_settings(
    content: &BackupFiles,
    saved: &Bootstrap,
    member: &Member,
    data_directory: &Path,
) -> Result<Table> {
    let mut table: Table = required_file(content, NODE_TOML_FILE)?.parse()?;
    for key in ["member", "membership", "name", "configuration"] {
        table.remove(key);
    }
    table.remove("heartbeat-key-file");
    table.insert("node".into(), member.name.as_str().into());
    let data = data_directory.to_str();
    let data = data.context("--data-directory is not UTF-8")?;
    table.insert("data-directory".into(), data.into());
    let path = |(key, name): (&str, &str)| {
        let path = Value::from(format!("{IDENTITY_DIR}/{name}"));
        content.contains_key(name).then(|| (key.to_owned(), path))
    };
    table.extend(path(("heartbeat-key-file", HEARTBEAT_KEY_FILE)));
    if content.contains_key(CA_CERTIFICATE_FILE) {
        // A separate key file, if there is one, overrides the entry before it.
        let tls = [
            ("ca", CA_CERTIFICATE_FILE),
            ("certificate", MEMBER_CERTIFICATE_FILE),
            ("key", MEMBER_CERTIFICATE_FILE),
            ("key", MEMBER_KEY_FILE),
            ("authority-key", CA_KEY_FILE),
        ];
        let tls = tls.into_iter().filter_map(path).collect();
        table.insert("tls".into(), Value::Table(tls));
    }
    if member.kind == MemberKind::Witness {
        table.remove("ha-link");
        table.remove("ha");
        return Ok(table);
    }
    table.insert("configuration".into(), CONFIGURATION_FILE.into());
    if member.id != saved.local_id {
        let links = table.get_mut("ha-link").and_then(Value::as_array_mut);
        for link in links.into_iter().flatten().filter_map(Value::as_table_mut) {
            if let (Some(local), Some(remote)) = (link.remove("local"), link.remove("remote")) {
                link.extend([("local".to_owned(), remote), ("remote".to_owned(), local)]);
            }
        }
    }
    Ok(table)
}

/// Writes the restored member's files, and returns the path of node.toml. That file is written last, so an interrupted
/// restore can be repeated.
fn write_restored_files(
    content: &BackupFiles,
    node_toml: &str,
    directory: &Path,
    data_directory: &Path,
) -> Result<PathBuf> {
    let identity = directory.join(IDENTITY_DIR);
    let folder_of = |name: &str| match name {
        CONFIGURATION_FILE => directory,
        _ if is_api_certificate(name) => data_directory,
        _ => &identity,
    };
    let others = content.iter().filter(|(name, _)| *name != NODE_TOML_FILE);
    let others: Vec<_> = others
        .map(|(name, text)| (folder_of(name).join(name), text))
        .collect();

    // An interrupted restore leaves equal files, except for the certificate that it issued.
    let is_ours = |path: &Path, text: &str| {
        files::read(path).is_ok_and(|found| found == text)
            || (path.ends_with(MEMBER_CERTIFICATE_FILE)
                && identity.join(CA_CERTIFICATE_FILE).exists())
    };
    let file = directory.join(NODE_TOML_FILE);
    let [control, removed] = ["control", "removed"].map(|name| data_directory.join(name));
    let state = [file.clone(), control, removed];
    let foreign = others.iter().filter(|(path, text)| !is_ours(path, text));
    for path in state.iter().chain(foreign.map(|(path, _)| path)) {
        ensure!(
            !path.exists(),
            "{} exists; restore needs an empty machine: move node.toml, identity and the data directory away. Nothing was written",
            path.display()
        );
    }

    files::create_private_directory(data_directory)?;
    files::create_private_directory(&identity)?;
    for (path, text) in &others {
        files::replace(path, text, ReadAccess::Owner)?;
    }
    files::create_new(&file, node_toml, ReadAccess::Everybody)?;
    Ok(file)
}
