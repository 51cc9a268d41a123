//! `tandem cluster join`: redeems a join token and writes the new member's files.

use std::fs::File;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};

use anyhow::{Context, bail};
use cli::{JoinArgs, MemberAddressAndDirArgs};
use config::bootstrap::HaLink;
use config::text_file::{ReadError, read_text};
use identity::{DnsLabel, Token};
use raft::JoinResult;
use runtime::files;
use serde_json::json;
use types::MemberKind;

use super::node_toml::NodeToml;
use super::{CommandOutput, MemberPaths, check_addresses, heartbeat_key, setup_warnings};

/// Size limit for reading a token, well above the length of any valid token.
const MAX_TOKEN_BYTES: usize = 64 << 10;

pub(super) async fn run(args: &JoinArgs) -> anyhow::Result<CommandOutput> {
    let machine = &args.machine;
    let token = Token::parse(&read_token(args)?)?;
    let name = match (&args.node, &token.name) {
        (Some(name), _) => DnsLabel::new(name)?,
        (None, Some(name)) => name.clone(),
        (None, None) => bail!("name this member with --node"),
    };
    check_arguments(machine, token.kind)?;
    let has_default_link = !HaLink::defaults(&machine.addresses, &token.addresses).is_empty();
    if token.kind == MemberKind::Node && machine.ha_links.is_empty() && !has_default_link {
        bail!(
            "the nodes' addresses are of different IP versions, so name a path for heartbeats with --ha-link"
        );
    }
    let paths = MemberPaths::new(machine)?;
    // Check the disk before redeeming the token, so that a write failure does not use it up.
    let key = paths.load_or_create_join_key()?;
    paths.check_free_space()?;
    let joined = raft::join(&token, &name, &machine.addresses, &key).await?;
    let secrets = MemberSecrets::from_reply(&joined)?;
    write_member_files(machine, &paths, &name, (&joined, &secrets))?;
    let mut made = join_output(&paths, &name, &joined);
    if let Some(Ok(valid)) = joined.configuration.as_deref().map(config::load_committed) {
        let router = joined.router.as_str();
        made.text += &super::ports::close(&paths.node_toml, &valid, router, name.as_str());
    }
    made.text += &setup_warnings(machine);
    Ok(made)
}

/// Validates the arguments of `cluster join` locally, before any member is contacted.
fn check_arguments(machine: &MemberAddressAndDirArgs, kind: MemberKind) -> anyhow::Result<()> {
    if kind == MemberKind::Witness && !machine.ha_links.is_empty() {
        bail!("the token is for a witness, which has no HA links: omit --ha-link");
    }
    check_addresses(machine)?;
    let mut addresses = machine.addresses.iter();
    addresses.try_for_each(|own| check_can_listen(*own))
}

/// Checks that this machine can listen on the address `own`, so that the cluster does not wait for a member that cannot
/// start.
fn check_can_listen(own: SocketAddr) -> anyhow::Result<()> {
    match TcpListener::bind(own) {
        Ok(_) => Ok(()),
        Err(error) if error.kind() == ErrorKind::AddrNotAvailable => {
            bail!("--address {own} is not an address of this machine: see 'ip address'")
        }
        Err(error) => Err(error).with_context(|| format!("cannot listen on --address {own}")),
    }
}

/// The secrets that a member stores in addition to its certificate.
enum MemberSecrets<'a> {
    /// A node's secrets: the CA key and the heartbeat key.
    Node(&'a str, &'a str),
    /// A witness needs no secrets: it neither signs certificates nor sends heartbeats.
    Witness,
}

impl<'a> MemberSecrets<'a> {
    /// Extracts the secrets from the join reply, and fails if a required one is missing. A manually configured single
    /// node may have no heartbeat key, or a corrupt key file.
    fn from_reply(joined: &'a JoinResult) -> anyhow::Result<Self> {
        if joined.kind == MemberKind::Witness {
            return Ok(Self::Witness);
        }
        let authority = joined.ca_key_pem.as_deref();
        let heartbeats = joined.heartbeat_key.as_deref();
        let heartbeats = heartbeats.filter(|text| heartbeat_key::parse_hex_key(text).is_some());
        match (authority, heartbeats) {
            (Some(authority), Some(heartbeats)) => Ok(Self::Node(authority, heartbeats)),
            (_, None) => bail!(
                "the responding member sent no heartbeat key, which a node requires; nothing was written. On that \
                 member, set heartbeat-key-file in node.toml to a file of 64 hexadecimal digits ('openssl rand -hex \
                 32'), then join again with the same token"
            ),
            (None, Some(_)) => bail!(
                "the responding member sent no CA key, which a node requires; nothing was written. Create a token on \
                 another node, and join with that"
            ),
        }
    }
}

/// Writes the member's files. node.toml is written last, because its presence marks the machine as a member.
fn write_member_files(
    machine: &MemberAddressAndDirArgs,
    paths: &MemberPaths,
    name: &DnsLabel,
    (joined, secrets): (&JoinResult, &MemberSecrets<'_>),
) -> anyhow::Result<()> {
    paths.write_world_readable_file("ca.pem", &joined.ca_certificate_pem)?;
    paths.write_owner_only_file("member.pem", &joined.certificate_and_key_pem)?;
    if let MemberSecrets::Node(authority, heartbeats) = secrets {
        paths.write_owner_only_file("ca-key.pem", authority)?;
        paths.write_owner_only_file("heartbeat.key", heartbeats)?;
    }
    let text = NodeToml {
        cluster: &joined.cluster_id,
        router: joined.router.as_str(),
        member_name: name.as_str(),
        kind: joined.kind,
        data_directory: &paths.data_directory,
        initial_configuration: None,
        ha_links: &machine.ha_links,
        members: &joined.members,
        membership_version: joined.membership_version,
        raft_timers: joined.timers,
    }
    .render_checked()?;
    files::create_new(&paths.node_toml, &text, files::ReadAccess::Everybody)?;
    paths.remove_join_key()
}

fn join_output(paths: &MemberPaths, name: &DnsLabel, joined: &JoinResult) -> CommandOutput {
    let file = paths.node_toml.display().to_string();
    let command = joined.kind.as_str();
    CommandOutput {
        text: format!(
            "This machine is member {} {name} of cluster {}, a {}.\n\
             Written: {file} and {}\n\
             Next: tandem {command} --config {file}\n",
            joined.id,
            joined.cluster_id,
            joined.kind,
            paths.identity_dir.display(),
        ),
        json: json!({
            "cluster": joined.cluster_id,
            "node": name.as_str(),
            "id": joined.id.0,
            "kind": joined.kind.as_str(),
            "node_toml": file,
        }),
    }
}

fn read_token(args: &JoinArgs) -> anyhow::Result<String> {
    let Some(file) = &args.token_file else {
        return Ok(args.token.clone().unwrap_or_default());
    };
    if file.as_os_str() == "-" {
        return read_text(std::io::stdin(), MAX_TOKEN_BYTES).context("cannot read standard input");
    }
    // Pipes are accepted, so that a token can come straight from a command without being stored in a file.
    let opened = File::open(file).map_err(ReadError::from);
    opened
        .and_then(|opened| read_text(opened, MAX_TOKEN_BYTES))
        .with_context(|| format!("cannot read {}", file.display()))
}

#[cfg(test)]
mod tests {
    use types::{MembershipVersion, Name, NodeId};

    use super::*;

    fn join_reply(kind: MemberKind, heartbeat_key: Option<&str>) -> JoinResult {
        JoinResult {
            cluster_id: "west-000000".to_owned(),
            id: NodeId(2),
            kind,
            router: Name::from("branch"),
            members: Vec::new(),
            membership_version: MembershipVersion::default(),
            timers: raft::TimerSettings::default(),
            certificate_and_key_pem: "certificate and key".to_owned(),
            ca_certificate_pem: "certificate".to_owned(),
            ca_key_pem: Some("key".to_owned()),
            heartbeat_key: heartbeat_key.map(str::to_owned),
            configuration: None,
        }
    }

    #[test]
    fn node_rejects_a_join_reply_without_heartbeat_key_or_ca_key() {
        let key = "0f".repeat(32) + "\n";
        let whole = join_reply(MemberKind::Node, Some(&key));
        assert!(
            matches!(MemberSecrets::from_reply(&whole), Ok(MemberSecrets::Node("key", given)) if given == key)
        );

        for heartbeat_key in [None, Some("\n"), Some("0f0f")] {
            let lacking = join_reply(MemberKind::Node, heartbeat_key);
            let text = MemberSecrets::from_reply(&lacking)
                .err()
                .unwrap()
                .to_string();
            assert!(text.contains("sent no heartbeat key"), "{text}");
            assert!(text.contains("with the same token"), "{text}");
        }
        let without_ca_key = JoinResult {
            ca_key_pem: None,
            ..join_reply(MemberKind::Node, Some(&key))
        };
        let text = MemberSecrets::from_reply(&without_ca_key)
            .err()
            .unwrap()
            .to_string();
        assert!(text.contains("sent no CA key"), "{text}");
    }

    #[test]
    fn witness_neither_requires_nor_stores_the_heartbeat_key() {
        for heartbeat_key in [None, Some("0f")] {
            let witness = join_reply(MemberKind::Witness, heartbeat_key);
            assert!(matches!(
                MemberSecrets::from_reply(&witness),
                Ok(MemberSecrets::Witness)
            ));
        }
    }
}
