//! The parts of `node.toml`: members, HA links, security.

use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use types::{MAX_ADDRESSES_PER_MEMBER, MAX_HA_LINKS, MembershipVersion, Name, NodeId};

use super::file::{Located, SourceFile, Table};
use super::{HaLink, Member, MemberAuthentication, MemberKind};
use crate::keyword::{self, Keyword};
use crate::schema::Kind;

/// Reads the required `key` of a TOML table, and checks that its value is a valid name.
pub(super) fn read_name(
    table: &mut Table<'_>,
    file: &mut SourceFile<'_>,
    key: &'static str,
) -> Option<Located<Name>> {
    let Some(given) = table.read_string(file, key) else {
        table.report_if_missing(file, key, &format!("write {key} = \"…\""));
        return None;
    };
    if let Err(fault) = Kind::Name.check(given.value) {
        file.report_value_error(&given, fault);
        return None;
    }
    Some(given.map(Name::from))
}

pub(super) fn read_keyword<K: Keyword>(
    table: &mut Table<'_>,
    file: &mut SourceFile<'_>,
    key: &'static str,
) -> Option<K> {
    let given = table.read_string(file, key)?;
    if let Err(fault) = Kind::Choice(keyword::keywords::<K>).check(given.value) {
        file.report_value_error(&given, fault);
    }
    keyword::parse_keyword(given.value)
}

/// Reads `key` as a non-empty path, without resolving it.
pub(super) fn read_path(
    table: &mut Table<'_>,
    file: &mut SourceFile<'_>,
    key: &'static str,
) -> Option<Located<PathBuf>> {
    let given = table.read_string(file, key)?;
    if given.value.is_empty() {
        file.report_invalid_value(&given, "it is empty", "write a path");
        return None;
    }
    Some(given.map(PathBuf::from))
}

pub(super) fn read_bounded_u32(
    table: &mut Table<'_>,
    file: &mut SourceFile<'_>,
    (key, range): (&'static str, RangeInclusive<u32>),
    next_step: &str,
) -> Option<u32> {
    let given = table.read_integer(file, key)?;
    let value = given.value.try_into().ok().filter(|it| range.contains(it));
    if value.is_none() {
        let reason = format!("it is outside {}–{}", range.start(), range.end());
        file.report_invalid_value(&given, reason, next_step);
    }
    value
}

fn parse_endpoint(file: &mut SourceFile<'_>, given: &Located<&str>) -> Option<SocketAddr> {
    let next_step = "write address and port, such as 198.18.0.1:7400 or [2001:db8::1]:7400";
    let reason = match given.value.parse::<SocketAddr>() {
        Err(_) => "it is not an address with a port",
        Ok(address) if address.port() == 0 => "port 0 is reserved",
        Ok(address) if address.ip().is_unspecified() => "others cannot send to this address",
        Ok(address) if address.ip().is_multicast() => "it is a multicast address",
        Ok(address) => return Some(address),
    };
    file.report_invalid_value(given, reason, next_step);
    None
}

/// Reads the membership version: the position in the cluster's Raft log at which the member list was committed. The
/// `tandem` program writes this key to `node.toml`, not the operator.
pub(super) fn read_membership_version(
    root: &mut Table<'_>,
    file: &mut SourceFile<'_>,
) -> Option<MembershipVersion> {
    let mut table = root.read_table(file, "membership")?;
    let given = table.read_string(file, "edition");
    table.report_unknown_keys(file);
    let given = given?;
    let membership_version = given.value.parse().ok();
    if membership_version.is_none() {
        let reason = "it is not a membership version";
        let next_step = "leave it as `tandem` wrote it, or remove the table [membership]";
        file.report_invalid_value(&given, reason, next_step);
    }
    membership_version
}

pub(super) fn read_member(
    mut table: Table<'_>,
    file: &mut SourceFile<'_>,
) -> Option<Located<Member>> {
    let id = table.read_u8(file, "id");
    if id.is_none() {
        table.report_if_missing(file, "id", "write id = and a number from 1 to 255");
    }
    let id = id.filter(|id| {
        if id.value == 0 {
            file.report_invalid_value(id, "id 0 is reserved", "write a number from 1 to 255");
        }
        id.value != 0
    });
    let name = read_name(&mut table, file, "name");
    let kind: Option<MemberKind> = read_keyword(&mut table, file, "kind");
    if kind.is_none() {
        table.report_if_missing(file, "kind", "write kind = \"node\" or \"witness\"");
    }
    let texts = table.read_strings(file, "addresses");
    let addresses: Vec<_> = texts
        .iter()
        .filter_map(|it| parse_endpoint(file, it))
        .collect();
    if texts.is_empty() {
        table.report_if_missing(file, "addresses", "write addresses = [\"198.18.0.1:7400\"]");
    }
    if let Some(extra) = texts.get(MAX_ADDRESSES_PER_MEMBER) {
        let reason = format!("a member has {MAX_ADDRESSES_PER_MEMBER} addresses at most");
        file.report_invalid_value(extra, reason, "keep the best ones");
    }
    let member = id.zip(name).zip(kind).map(|((id, name), kind)| Member {
        id: NodeId(id.value),
        name: name.value,
        kind,
        addresses,
    });
    let given = member.map(|member| table.at_table_position(member));
    table.report_unknown_keys(file);
    given
}

pub(super) fn read_ha_link(
    mut table: Table<'_>,
    file: &mut SourceFile<'_>,
) -> Option<Located<HaLink>> {
    let name = read_name(&mut table, file, "name");
    let mut end = |table: &mut Table<'_>, key| {
        let text = table.read_string(file, key);
        if text.is_none() {
            table.report_if_missing(file, key, &format!("write {key} = \"198.18.0.1:7401\""));
        }
        text.and_then(|text| parse_endpoint(file, &text))
    };
    let local = end(&mut table, "local");
    let remote = end(&mut table, "remote");
    let device = table.read_string(file, "device");
    if let Some(device) = &device
        && let Err(fault) = Kind::Device.check(device.value)
    {
        file.report_value_error(device, fault);
    }
    let ends = local.zip(remote);
    let link = name.zip(ends).map(|(name, (local, remote))| HaLink {
        name: name.value,
        local,
        remote,
        device: device.map(|device| device.value.to_owned()),
    });
    let link = link
        .map(|link| table.at_table_position(link))
        .filter(|given| {
            let link = &given.value;
            let is_mixed_family = link.local.is_ipv4() != link.remote.is_ipv4();
            if is_mixed_family || link.local == link.remote {
                let reason = "local and remote are not two ends of one link";
                let next_step = "write two different addresses of the same IP version";
                file.report_invalid_value(&given.with_value(&given.value.name), reason, next_step);
            }
            !is_mixed_family
        });
    table.report_unknown_keys(file);
    link
}

pub(super) fn check_link_count(links: &[Located<HaLink>], file: &mut SourceFile<'_>) {
    if let Some(extra) = links.get(MAX_HA_LINKS) {
        let reason = format!("two nodes have {MAX_HA_LINKS} HA links at most");
        let next_step = "keep the most independent ones";
        file.report_invalid_value(&extra.with_value(&extra.value.name), reason, next_step);
    }
}

/// Reads the capacity of the session replication queue, from 100 to ten million entries. A smaller queue would hold
/// only one burst of packets, and the largest takes some gigabytes of memory.
pub(super) fn read_replication_queue_len(
    root: &mut Table<'_>,
    file: &mut SourceFile<'_>,
) -> Option<u32> {
    let next_step = "write a number from 100 to 10000000, or remove it for 200000";
    let range = 100..=10_000_000;
    read_bounded_u32(root, file, ("replication-queue", range), next_step)
}

/// Reads the round-trip time to the most distant member. The limit of 500 ms covers a satellite link; beyond it,
/// elections would take too long.
pub(super) fn read_max_member_rtt_ms(
    root: &mut Table<'_>,
    file: &mut SourceFile<'_>,
) -> Option<u32> {
    let next_step =
        "write the round-trip time to the farthest member in milliseconds, the same on all members";
    read_bounded_u32(root, file, ("rtt-ms", 0..=500), next_step)
}

/// Reads the Raft election timeout, which is given in milliseconds.
pub(super) fn read_election_timeout(
    root: &mut Table<'_>,
    file: &mut SourceFile<'_>,
) -> Option<Duration> {
    let next_step =
        "write a number from 100 to 10000, the same for every member, or remove it for 400";
    let millis = read_bounded_u32(root, file, ("election-timeout-ms", 100..=10_000), next_step)?;
    Some(Duration::from_millis(millis.into()))
}

/// Reads the security settings: either a `[tls]` table, or an explicit `insecure-lab = true`.
pub(super) fn read_member_authentication(
    root: &mut Table<'_>,
    file: &mut SourceFile<'_>,
) -> Option<MemberAuthentication> {
    let lab = root.read_bool(file, "insecure-lab").filter(|lab| lab.value);
    let heartbeat_key = read_path(root, file, "heartbeat-key-file");
    let tls = root.read_table(file, "tls");
    match (tls, lab) {
        (Some(mut tls), lab) => {
            if let Some(lab) = lab {
                let reason = "there is a [tls] table as well";
                file.report_invalid_value(&lab, reason, "keep one of the two");
            }
            let mut needed = |key| {
                let path = read_path(&mut tls, file, key);
                if path.is_none() {
                    tls.report_if_missing(file, key, &format!("write {key} = \"FILE.pem\""));
                }
                path.map(|path| path.value)
            };
            let (ca, certificate, key) = (needed("ca"), needed("certificate"), needed("key"));
            let authority_key = read_path(&mut tls, file, "authority-key");
            tls.report_unknown_keys(file);
            Some(MemberAuthentication::Tls {
                ca: ca?,
                certificate: certificate?,
                key: key?,
                authority_key: authority_key.map(|path| path.value),
                heartbeat_key_file: heartbeat_key.map(|path| path.value),
            })
        }
        (None, Some(_)) => {
            if let Some(key) = heartbeat_key {
                file.report_invalid_value(
                    &key.map(|path| path.display().to_string()),
                    "it has no effect with insecure-lab",
                    "remove one of the two",
                );
            }
            Some(MemberAuthentication::InsecureLab)
        }
        (None, None) => {
            let next_step =
                "add [tls] with ca, certificate and key, or insecure-lab = true in a lab";
            root.report_if_missing(file, "tls", next_step);
            None
        }
    }
}
