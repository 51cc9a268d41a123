//! `tandem cluster init`: creates a single-node cluster.

use std::path::PathBuf;

use anyhow::Context;
use cli::{InitArgs, configuration_text};
use identity::{CertificateAuthority, DnsLabel, MemberKey, Subject};
use raft::{Member, TimerSettings};
use review::{problem_lines, review_config};
use runtime::{Clock, files};
use serde_json::json;
use types::{MemberKind, MembershipVersion, NodeId};

use super::node_toml::NodeToml;
use super::{CommandOutput, MemberPaths, check_addresses, setup_warnings};

const FIRST_MEMBER_ID: NodeId = NodeId(1);

pub(super) fn run(args: &InitArgs) -> anyhow::Result<CommandOutput> {
    let machine = &args.machine;
    let now = Clock::start().unix_millis() / 1_000;
    let subject = certificate_subject(args)?;
    check_addresses(machine)?;
    let (configuration, valid, warnings) = checked_configuration(args)?;
    let paths = MemberPaths::for_init(machine)?;
    let text = NodeToml {
        cluster: subject.cluster.as_str(),
        router: &args.router,
        member_name: &args.node,
        kind: MemberKind::Node,
        data_directory: &paths.data_directory,
        initial_configuration: Some(&configuration),
        ha_links: &machine.ha_links,
        members: &[Member {
            id: FIRST_MEMBER_ID,
            name: subject.member.to_name(),
            kind: MemberKind::Node,
            addresses: machine.addresses.clone(),
        }],
        membership_version: MembershipVersion::default(),
        raft_timers: TimerSettings::default(),
    }
    .render_checked()?;
    let authority = CertificateAuthority::generate(subject.cluster.clone(), now)?;
    let valid_until = write_keys(&paths, &authority, &subject, now)?;
    files::create_new(&paths.node_toml, &text, files::ReadAccess::Everybody)?;
    let ports = super::ports::close(&paths.node_toml, &valid, &args.router, &args.node);
    let fingerprint = authority.certificate().fingerprint().to_string();
    let file = paths.node_toml.display().to_string();
    let warning_lines: String = warnings.iter().flat_map(|it| [it, "\n"]).collect();
    Ok(CommandOutput {
        text: format!(
            "Cluster {} is created, and this machine is its node {}.\nAuthority: {fingerprint}\nWritten: {file} \
             and {}\nNext: tandem node --config {file}\nThen, for each other machine: tandem cluster token\n\
             For the web page: tandem create-admin\n{ports}{}{warning_lines}",
            subject.cluster,
            subject.member,
            paths.identity_dir.display(),
            setup_warnings(machine),
        ),
        json: json!({
            "cluster": subject.cluster.as_str(),
            "node": subject.member.as_str(),
            "id": FIRST_MEMBER_ID.0,
            "authority": fingerprint,
            "node_toml": file,
            "warnings": warnings,
            "valid_until_unix_ms": valid_until * 1_000,
        }),
    })
}

/// Writes the keys and certificates, and returns when the member's certificate expires, in Unix seconds.
fn write_keys(
    paths: &MemberPaths,
    authority: &CertificateAuthority,
    subject: &Subject,
    now: u64,
) -> anyhow::Result<u64> {
    let key = MemberKey::generate()?;
    let certificate = authority.issue_with_lifetime(
        (&subject.member, MemberKind::Node),
        &key.certificate_request(subject)?,
        now,
        CertificateAuthority::MEMBER_CERT_LIFETIME_SECS,
    )?;
    paths.write_world_readable_file("ca.pem", &authority.certificate().to_pem())?;
    paths.write_owner_only_file("ca-key.pem", &authority.key_pem())?;
    paths.write_owner_only_file("member.pem", &(certificate.to_pem() + &key.to_pem()))?;
    paths.write_owner_only_file("heartbeat.key", &new_heartbeat_key()?)?;
    Ok(certificate.validity().not_after_unix_s)
}

/// Validates the configuration file for this node, and returns its absolute path, its content and its policy warnings.
fn checked_configuration(args: &InitArgs) -> anyhow::Result<(PathBuf, config::Valid, Vec<String>)> {
    let path = &args.configuration;
    let shown = path.display();
    let unreadable = || format!("cannot read {shown}");
    let file = std::fs::canonicalize(path).with_context(unreadable)?;
    let text = configuration_text(&file).with_context(unreadable)?;
    let invalid = |problems: Vec<config::Problem>| {
        let list = problem_lines(&problems);
        anyhow::anyhow!("{shown} is not valid:\n{list}")
    };
    let valid = config::check(&text).map_err(invalid)?;
    plan::find_router_and_node(&valid, &args.router, &args.node)
        .with_context(|| format!("--router and --node must name a router and a node in {shown}"))?;
    let problems = review_config(None, &valid, Some(&args.router)).problems;
    if problems.iter().any(config::Problem::is_error) {
        return Err(invalid(problems));
    }
    Ok((
        file,
        valid,
        problems.iter().map(ToString::to_string).collect(),
    ))
}

/// Builds the certificate subject. Six random hexadecimal digits are appended to the cluster name, to distinguish
/// clusters of the same name.
fn certificate_subject(args: &InitArgs) -> anyhow::Result<Subject> {
    let [a, b, c] =
        identity::random_bytes().context("cannot read the system's random number generator")?;
    Ok(Subject {
        cluster: DnsLabel::new(&format!("{}-{a:02x}{b:02x}{c:02x}", args.cluster))?,
        member: DnsLabel::new(&args.node)?,
    })
}

fn new_heartbeat_key() -> anyhow::Result<String> {
    identity::generate_heartbeat_key().context("cannot read the system's random number generator")
}
