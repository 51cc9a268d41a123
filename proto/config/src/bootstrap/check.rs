//! Checks `node.toml` for required keys and consistency.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use toml::de::DeTable;

use super::file::{Located, SourceFile, Table};
use super::{
    Bootstrap, BpfFastPathSetting, HaLink, Member, MemberKind, PacketSocketSetting,
    StorageEngineSetting, part, policy,
};
use crate::problem::Problem;
use crate::schema::InvalidValue;
use crate::text::excerpt;
use crate::text_file::decode;

/// The maximum length of a Unix socket path: `sun_path` without its terminating NUL.
const MAX_SOCKET_PATH_BYTES: usize = 107;

const DEFAULT_FRR_DIRECTORY: &str = "/usr/lib/frr";
const DEFAULT_DNSMASQ_PROGRAM: &str = "/usr/sbin/dnsmasq";
const DEFAULT_CHRONY_SOCKET: &str = "/run/chrony/chronyd.sock";
/// Debian's `chrony.conf` reads the sources in this directory.
const DEFAULT_CHRONY_SOURCES: &str = "/run/chrony-dhcp/tandem.sources";
const DEFAULT_SNMPD_PROGRAM: &str = "/usr/sbin/snmpd";

const OPTIONAL_PATH_KEYS: [&str; 7] = [
    "configuration",
    "api-socket",
    "frr-directory",
    "dnsmasq-program",
    "snmpd-program",
    "chrony-socket",
    "chrony-sources",
];

/// Parses and validates the text of a `node.toml`. Relative paths are kept; [`Bootstrap::resolve_paths`] resolves them.
pub fn read(text: &str) -> Result<Bootstrap, Vec<Problem>> {
    let text = &*decode(text);
    let mut file = SourceFile::new(text);
    let (document, errors) = DeTable::parse_recoverable(text);
    for error in &errors {
        file.report_syntax_error(error);
    }
    if !file.has_no_problems() {
        return Err(file.into_problems());
    }
    let bootstrap = document_to_bootstrap(document.get_ref(), &mut file);
    match bootstrap {
        Some(bootstrap) if file.has_no_problems() => Ok(bootstrap),
        Some(_) | None => Err(file.into_problems()),
    }
}

fn document_to_bootstrap(document: &DeTable<'_>, file: &mut SourceFile<'_>) -> Option<Bootstrap> {
    let mut root = Table::root(document);
    let cluster = part::read_name(&mut root, file, "cluster");
    let router = part::read_name(&mut root, file, "router");
    let node = part::read_name(&mut root, file, "node");
    let data_directory = part::read_path(&mut root, file, "data-directory");
    if data_directory.is_none() {
        root.report_if_missing(file, "data-directory", "write data-directory = \"PATH\"");
    }
    let paths = OPTIONAL_PATH_KEYS.map(|key| part::read_path(&mut root, file, key));
    let [initial, socket, frr, dnsmasq, snmpd, chrony, sources] = paths;
    let unchecked = root.read_strings(file, "unchecked-devices");
    let store: Option<StorageEngineSetting> = part::read_keyword(&mut root, file, "store");
    let port: Option<PacketSocketSetting> = part::read_keyword(&mut root, file, "port");
    let fast_path: Option<BpfFastPathSetting> = part::read_keyword(&mut root, file, "fast-path");
    let max_unreplicated_session_changes = part::read_replication_queue_len(&mut root, file);
    let rtt_ms = part::read_max_member_rtt_ms(&mut root, file);
    let election_timeout = part::read_election_timeout(&mut root, file);
    let security = part::read_member_authentication(&mut root, file);
    let membership_version = part::read_membership_version(&mut root, file);
    let members = root.read_array_of_tables(file, "member", part::read_member);
    let hooks = root.read_array_of_tables(file, "hook", super::hook::read_hook);
    let links = root.read_array_of_tables(file, "ha-link", part::read_ha_link);
    let without_quorum_policy = policy::read_quorum_policy(&mut root, &members, &links, file);
    check_members(&root, &members, file);
    check_ha_links(&links, file);
    let local = node.and_then(|node| local_member(&node, &members, file));
    if let Some(local) = &local {
        check_keys_for_member_kind(&root, local, &members, file);
    }
    root.report_unknown_keys(file);
    Some(Bootstrap {
        cluster_name: cluster?.value,
        router: router?.value,
        local_id: local?.id,
        api_socket: api_socket_path(socket, &data_directory.as_ref()?.value, file),
        data_directory: data_directory?.value,
        initial_config_file: initial.map(|path| path.value),
        frr_directory: path_or(frr, DEFAULT_FRR_DIRECTORY),
        snmpd_program: path_or(snmpd, DEFAULT_SNMPD_PROGRAM),
        chrony_socket: path_or(chrony, DEFAULT_CHRONY_SOCKET),
        chrony_sources: path_or(sources, DEFAULT_CHRONY_SOURCES),
        dnsmasq_program: path_or(dnsmasq, DEFAULT_DNSMASQ_PROGRAM),
        devices_without_link_probes: unchecked.iter().map(|it| it.value.to_owned()).collect(),
        members: sorted_by_id(members),
        membership_version: membership_version.unwrap_or_default(),
        ha_links: links.into_iter().map(|link| link.value).collect(),
        hooks,
        without_quorum_policy,
        member_authentication: security?,
        storage_engine: store.unwrap_or_default(),
        packet_socket_kind: port.unwrap_or_default(),
        bpf_fast_path: fast_path.unwrap_or_default(),
        max_unreplicated_session_changes,
        max_member_rtt_ms: rtt_ms.unwrap_or_default(),
        election_timeout,
    })
}

fn path_or(path: Option<Located<std::path::PathBuf>>, default: &str) -> std::path::PathBuf {
    path.map_or_else(|| default.into(), |it| it.value)
}

fn sorted_by_id(members: Vec<Located<Member>>) -> Vec<Member> {
    let mut members: Vec<_> = members.into_iter().map(|member| member.value).collect();
    members.sort_by_key(|member| member.id);
    members
}

fn api_socket_path(
    given: Option<Located<PathBuf>>,
    data_directory: &Path,
    file: &mut SourceFile<'_>,
) -> PathBuf {
    let path = match &given {
        Some(given) => given.value.clone(),
        None => data_directory.join("tandem.sock"),
    };
    if path.as_os_str().len() > MAX_SOCKET_PATH_BYTES {
        let fault = InvalidValue::new(
            format!("a Unix socket's path has {MAX_SOCKET_PATH_BYTES} bytes at most"),
            "write a shorter api-socket",
        );
        let shown = Some(path.display().to_string());
        file.report(given.map(|given| given.at), "api-socket", shown, fault);
    }
    path
}

/// Checks the number of nodes and witnesses, and that member IDs, names and addresses are unique.
fn check_members(root: &Table<'_>, members: &[Located<Member>], file: &mut SourceFile<'_>) {
    if members.is_empty() {
        let next_step = "add [[member]] for each node and the witness";
        root.report_if_missing(file, "member", next_step);
    }
    for (kind, limit, noun) in [
        (MemberKind::Node, 2, "two nodes"),
        (MemberKind::Witness, 1, "one witness"),
    ] {
        let of_kind = members.iter().filter(|member| member.value.kind == kind);
        for extra in of_kind.skip(limit) {
            let reason = format!("a cluster has {noun} at most");
            file.report_invalid_value(
                &extra.with_value(&extra.value.name),
                reason,
                "remove the member",
            );
        }
    }
    let (mut ids, mut names) = (BTreeSet::new(), BTreeSet::new());
    let mut addresses: BTreeSet<SocketAddr> = BTreeSet::new();
    for member in members {
        if !ids.insert(member.value.id) {
            let reason = "another member has this id";
            let next_step = "give each member a unique id";
            file.report_invalid_value(&member.with_value(member.value.id), reason, next_step);
        }
        if !names.insert(&member.value.name) {
            let reason = "another member has this name";
            let next_step = "use a unique value";
            file.report_invalid_value(&member.with_value(&member.value.name), reason, next_step);
        }
        for address in &member.value.addresses {
            if !addresses.insert(*address) {
                let reason = "this address is listed twice";
                file.report_invalid_value(
                    &member.with_value(address),
                    reason,
                    "use a unique value",
                );
            }
        }
    }
}

fn check_ha_links(links: &[Located<HaLink>], file: &mut SourceFile<'_>) {
    part::check_link_count(links, file);
    let (mut names, mut ends) = (BTreeSet::new(), BTreeSet::new());
    for link in links {
        if !names.insert(&link.value.name) {
            let reason = "another HA link has this name";
            file.report_invalid_value(
                &link.with_value(&link.value.name),
                reason,
                "use a unique value",
            );
        }
        if !ends.insert(link.value.local) {
            let reason = "another HA link has this local end";
            file.report_invalid_value(
                &link.with_value(link.value.local),
                reason,
                "use a unique value",
            );
        }
    }
}

fn local_member(
    node: &Located<types::Name>,
    members: &[Located<Member>],
    file: &mut SourceFile<'_>,
) -> Option<Member> {
    let local = members.iter().find(|it| it.value.name == node.value);
    if local.is_none() && !members.is_empty() {
        let names: Vec<_> = members.iter().map(|it| it.value.name.as_str()).collect();
        let reason = "no member has this name";
        let next_step = format!("write one of {}", excerpt(&names.join(", ")));
        file.report_invalid_value(node, reason, next_step);
    }
    local.map(|member| member.value.clone())
}

/// Checks that a paired node has the keys it needs, and that the witness has none that apply only to nodes.
fn check_keys_for_member_kind(
    root: &Table<'_>,
    local: &Member,
    members: &[Located<Member>],
    file: &mut SourceFile<'_>,
) {
    let is_node = local.kind == MemberKind::Node;
    let is_peer = |member: &Located<Member>| {
        member.value.kind == MemberKind::Node && member.value.name != local.name
    };
    let paired = is_node && members.iter().any(is_peer);
    if paired {
        let next_step = "add [[ha-link]] with name, local and remote";
        root.report_if_missing(file, "ha-link", next_step);
    }
    if paired && root.has("tls") {
        let next_step = "write heartbeat-key-file = \"FILE\"; both nodes have the same key";
        root.report_if_missing(file, "heartbeat-key-file", next_step);
    }
    // A node may have these before there is a peer, because a cluster grows from one node.
    for key in [
        "ha-link",
        "heartbeat-key-file",
        "ha",
        "hook",
        "configuration",
        "port",
        "fast-path",
        "replication-queue",
    ] {
        if root.has(key) && !is_node {
            let fault = InvalidValue::new(
                "it has no effect on this member",
                "remove it: the witness only votes",
            );
            file.report(root.position_of(file, key), key, None, fault);
        }
    }
}
