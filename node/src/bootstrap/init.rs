//! `tandem cluster init`: creates a single-node cluster.

use std::path::PathBuf;

use anyhow::Context;
use cli::{InitArgs, configuration_text};
use identity::{Authority, Label, MemberKey, Subject, files};
use raft::{Member, Pace};
use runtime::Clock;
use serde_json::json;
use types::{Edition, MemberKind, NodeId};

use super::node_toml::NodeToml;
use super::{CommandOutput, MemberPaths, check_addresses, notes};
use crate::plan;
use crate::review::review;

/// The first member's number.
const FIRST: NodeId = NodeId(1);

pub(super) fn run(args: &InitArgs) -> anyhow::Result<CommandOutput> {
    let machine = &args.machine;
    let now = Clock::start().unix_millis() / 1_000;
    let subject = subject(args)?;
    check_addresses(machine)?;
    let (configuration, warnings) = checked_configuration(args)?;
    let places = MemberPaths::untouched(machine)?;
    let text = NodeToml {
        cluster: subject.cluster.as_str(),
        router: &args.router,
        member: &args.node,
        kind: MemberKind::Node,
        data_directory: &places.data_directory,
        configuration: Some(&configuration),
        ha_links: &machine.ha_links,
        members: &[Member {
            id: FIRST,
            name: subject.member.to_name(),
            kind: MemberKind::Node,
            addresses: machine.addresses.clone(),
        }],
        edition: Edition::default(),
        pace: Pace::default(),
    }
    .checked()?;
    let authority = Authority::found(subject.cluster.clone(), now)?;
    let valid_until = write_keys(&places, &authority, &subject, now)?;
    files::create(&places.node_toml, &text, files::Readers::Everybody)?;
    let fingerprint = authority.certificate().fingerprint().to_string();
    let file = places.node_toml.display().to_string();
    Ok(CommandOutput {
        text: format!(
            "Cluster {} is created, and this machine is its node {}.\nAuthority: {fingerprint}\nWritten: {file} \
             and {}\nNext: tandem node --config {file}\nThen, for each other machine: tandem cluster token\n\
             For the web page: tandem create-admin\n{}{}",
            subject.cluster,
            subject.member,
            places.folder.display(),
            notes(machine),
            warnings
                .iter()
                .flat_map(|it| [it, "\n"])
                .collect::<String>(),
        ),
        object: json!({
            "cluster": subject.cluster.as_str(),
            "node": subject.member.as_str(),
            "id": FIRST.0,
            "authority": fingerprint,
            "node_toml": file,
            "warnings": warnings,
            "valid_until_unix_ms": valid_until * 1_000,
        }),
    })
}

/// Writes the keys and certificates, and returns when the member's certificate expires, in Unix seconds.
fn write_keys(
    places: &MemberPaths,
    authority: &Authority,
    subject: &Subject,
    now: u64,
) -> anyhow::Result<u64> {
    let key = MemberKey::generate()?;
    let certificate = authority.sign(
        (&subject.member, MemberKind::Node),
        &key.request(subject)?,
        now,
        Authority::MEMBER_LIFETIME,
    )?;
    places.open("ca.pem", &authority.certificate().to_pem())?;
    places.secret("ca-key.pem", &authority.key_pem())?;
    places.secret("member.pem", &(certificate.to_pem() + &key.to_pem()))?;
    places.secret("heartbeat.key", &heartbeat_key()?)?;
    Ok(certificate.validity().until)
}

/// The configuration's file and the warnings about its policy, if this node can run with it.
fn checked_configuration(args: &InitArgs) -> anyhow::Result<(PathBuf, Vec<String>)> {
    let path = &args.configuration;
    let unreadable = || format!("cannot read {}", path.display());
    let file = std::fs::canonicalize(path).with_context(unreadable)?;
    let text = configuration_text(&file).with_context(unreadable)?;
    let invalid = |problems: Vec<config::Problem>| {
        let list: Vec<_> = problems.iter().map(ToString::to_string).collect();
        anyhow::anyhow!("{} is not valid:\n{}", path.display(), list.join("\n"))
    };
    let valid = config::check(&text).map_err(invalid)?;
    plan::locate(&valid, &args.router, &args.node).with_context(|| {
        format!(
            "--router and --node must name a router and a node in {}",
            path.display()
        )
    })?;
    let problems = review(None, &valid, Some(&args.router)).problems;
    if problems.iter().any(config::Problem::is_error) {
        return Err(invalid(problems));
    }
    Ok((file, problems.iter().map(ToString::to_string).collect()))
}

/// The name that was given, and six digits that tell the cluster from others of that name.
fn subject(args: &InitArgs) -> anyhow::Result<Subject> {
    let [a, b, c] =
        identity::random().context("cannot read the system's random number generator")?;
    Ok(Subject {
        cluster: Label::new(&format!("{}-{a:02x}{b:02x}{c:02x}", args.cluster))?,
        member: Label::new(&args.node)?,
    })
}

fn heartbeat_key() -> anyhow::Result<String> {
    identity::pair_key().context("cannot read the system's random number generator")
}
