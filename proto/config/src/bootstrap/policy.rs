//! Parses the `[ha]` table of `node.toml`: the cluster's policy without a quorum.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::file::{Located, SourceFile, Table};
use super::{HaLink, Member, WithoutQuorumPolicy, part};
use crate::keyword::Keyword;
use crate::schema::{InvalidValue, Kind};

/// The default time for which the peer must be unreachable before a node forces quorum. It is longer than the slowest
/// takeover and any reset of a switch port.
const DEFAULT_FORCE_QUORUM_DELAY: Duration = Duration::from_secs(3);
/// The minimum time for which the peer must be unreachable before a node forces quorum. An election may take this long,
/// so a shorter outage does not show that the peer is down.
const MIN_FORCE_QUORUM_DELAY: Duration = Duration::from_secs(2);
const MAX_FORCE_QUORUM_DELAY: Duration = Duration::from_hours(1);
/// The maximum number of tie-breaker hosts (`anchors`), each of which is probed every second.
const MAX_TIE_BREAKER_HOSTS: usize = 8;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum QuorumPolicyKeyword {
    Freeze,
    Survive,
}

impl Keyword for QuorumPolicyKeyword {
    const WORDS: &[(&str, Self)] = &[("freeze", Self::Freeze), ("survive", Self::Survive)];
}

/// Reads the policy for a lost quorum from the optional `[ha]` table. The table is allowed together with a witness,
/// which may be added or removed at runtime; the policy applies only while there is none.
pub(super) fn read_quorum_policy(
    root: &mut Table<'_>,
    members: &[Located<Member>],
    links: &[Located<HaLink>],
    file: &mut SourceFile<'_>,
) -> WithoutQuorumPolicy {
    let Some(mut table) = root.read_table(file, "ha") else {
        return WithoutQuorumPolicy::Freeze;
    };
    let choice = part::read_keyword(&mut table, file, "without-quorum");
    let hold_time = table.read_string(file, "hold-time");
    let hold = hold_time.and_then(|text| read_force_quorum_delay(&text, file));
    let texts = table.read_strings(file, "anchors");
    let tie_breakers = read_tie_breakers(&texts, members, links, file);
    let wanted = match choice {
        None | Some(QuorumPolicyKeyword::Freeze) => WithoutQuorumPolicy::Freeze,
        Some(QuorumPolicyKeyword::Survive) => {
            if texts.is_empty() {
                let next_step = "write anchors = [\"192.0.2.254\"]: neighbours that answer to ping";
                table.report_if_missing(file, "anchors", next_step);
            }
            WithoutQuorumPolicy::ForceQuorum {
                hold_time: hold.unwrap_or(DEFAULT_FORCE_QUORUM_DELAY),
                tie_breakers,
            }
        }
    };
    if choice != Some(QuorumPolicyKeyword::Survive) {
        let why = "it has no effect without without-quorum = \"survive\"";
        reject_key_if_present(&table, "hold-time", why, file);
        reject_key_if_present(&table, "anchors", why, file);
    }
    table.report_unknown_keys(file);
    wanted
}

fn reject_key_if_present(table: &Table<'_>, key: &str, why: &str, file: &mut SourceFile<'_>) {
    if table.has(key) {
        let at = table.position_of(file, key);
        let fault = InvalidValue::new(why, "remove it");
        file.report(at, &table.path_of(key), None, fault);
    }
}

fn read_force_quorum_delay(given: &Located<&str>, file: &mut SourceFile<'_>) -> Option<Duration> {
    let next_step = "write a time from 2s to 1h, such as \"3s\"";
    let reason = match parse_duration(given.value) {
        Some(time) if (MIN_FORCE_QUORUM_DELAY..=MAX_FORCE_QUORUM_DELAY).contains(&time) => {
            return Some(time);
        }
        Some(_) => "it is outside 2s–1h",
        None => "it is not a number followed by s, m or h",
    };
    file.report_invalid_value(given, reason, next_step);
    None
}

fn parse_duration(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let seconds = match unit {
        "s" => 1,
        "m" => 60,
        "h" => 3_600,
        _ => return None,
    };
    let digits = !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit());
    let number: u64 = number.parse().ok().filter(|_| digits)?;
    Some(Duration::from_secs(number.saturating_mul(seconds)))
}

/// Validates and returns the tie-breaker addresses: hosts that a node pings to confirm that it still has a network
/// when its peer is unreachable. They must not be cluster members.
fn read_tie_breakers(
    texts: &[Located<&str>],
    members: &[Located<Member>],
    links: &[Located<HaLink>],
    file: &mut SourceFile<'_>,
) -> Vec<IpAddr> {
    let of_members = members.iter().flat_map(|member| &member.value.addresses);
    let links = links.iter().map(|link| &link.value);
    let of_links = links.flat_map(|link| [&link.local, &link.remote]);
    let ours: BTreeSet<_> = of_members.chain(of_links).map(SocketAddr::ip).collect();
    let mut tie_breakers = Vec::new();
    for text in texts {
        let fault = match text.value.parse::<IpAddr>() {
            Err(_) => Kind::Address.check(text.value).err(),
            Ok(address) => {
                invalid_tie_breaker_reason(address, &ours, &tie_breakers).or_else(|| {
                    tie_breakers.push(address);
                    None
                })
            }
        };
        if let Some(fault) = fault {
            file.report_value_error(text, fault);
        }
    }
    if let Some(extra) = texts.get(MAX_TIE_BREAKER_HOSTS) {
        let reason = format!("at most {MAX_TIE_BREAKER_HOSTS} anchors are allowed");
        file.report_invalid_value(extra, reason, "keep the most independent ones");
    }
    tie_breakers
}

fn invalid_tie_breaker_reason(
    address: IpAddr,
    ours: &BTreeSet<IpAddr>,
    known: &[IpAddr],
) -> Option<InvalidValue> {
    let reason = if ours.contains(&address) {
        "it is a member of the cluster, which proves nothing about the network"
    } else if address.is_unspecified() || address.is_multicast() || address.is_loopback() {
        "it is not a valid neighbour address"
    } else if known.contains(&address) {
        "this address is listed twice"
    } else {
        return None;
    };
    let next_step = "write the address of a gateway or a server that answers to ping";
    Some(InvalidValue::new(reason, next_step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_parser_accepts_only_digits_followed_by_s_m_or_h() {
        assert_eq!(parse_duration("3s"), Some(Duration::from_secs(3)));
        assert_eq!(parse_duration("2m"), Some(Duration::from_mins(2)));
        assert_eq!(parse_duration("1h"), Some(Duration::from_hours(1)));
        for wrong in ["", "s", "3", "+3s", "3 s", "3ms", "3d", "ä", "3ß"] {
            assert_eq!(parse_duration(wrong), None, "{wrong}");
        }
    }
}
