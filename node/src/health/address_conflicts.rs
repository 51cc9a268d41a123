//! Detects other hosts that use a virtual address, and defends the address.

use std::sync::Arc;
use std::time::Duration;

use types::Instant;
use vrrp::{GroupStatus, StateName};

use super::{HealthMonitor, HealthMonitorState};

/// How long an address conflict is reported after its last packet. Hosts resolve their gateway again within a minute,
/// which reveals a conflict that persists.
const CONFLICT_REPORT_DURATION: Duration = Duration::from_mins(1);
/// Number of missed advertisements after which a VRRPv2 router counts as gone.
const MAX_MISSED_ADVERTISEMENTS: u32 = 5;
/// Conflicts are ignored for this long after a takeover, because packets of the previously active node may still be in
/// flight.
const IGNORE_CONFLICTS_AFTER_TAKEOVER: Duration = Duration::from_secs(1);
/// Minimum interval between defending announcements, so that two conflicting hosts do not flood the network. RFC 5227
/// §2.4 specifies ten seconds for hosts; a gateway address needs a faster defence.
const MIN_ADDRESS_DEFENSE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the virtual addresses are still announced after a conflicting packet. Linux ignores ARP updates for one
/// second after accepting one, so the last announcement must come later.
const ADDRESS_DEFENSE_DURATION: Duration = Duration::from_millis(1_500);
/// A VRRP router has given its addresses up once it has sent neither an advertisement nor a claim for this long.
const FOREIGN_ROUTER_GONE_AFTER: Duration = Duration::from_secs(3);
const CONFLICT_LOG_INTERVAL: Duration = Duration::from_secs(10);

impl HealthMonitor {
    /// Returns descriptions of address conflicts with other hosts and routers, and the virtual addresses that the local
    /// kernel also has.
    pub(super) fn describe_address_conflicts(
        &self,
        statuses: &[Arc<GroupStatus>],
        history: &mut HealthMonitorState,
        now: Instant,
    ) -> (Vec<String>, Vec<String>) {
        let mut contested = self.defend_addresses(statuses, history, now);
        contested.extend(vrrpv2_routers(statuses, now));
        contested.extend(describe_vrid_conflicts(statuses, now));
        (contested, self.virtual_ips_in_kernel.cloned())
    }

    /// Describes the hosts that claim a virtual address while this node is active, and defends the addresses by
    /// announcing them again.
    fn defend_addresses(
        &self,
        statuses: &[Arc<GroupStatus>],
        history: &mut HealthMonitorState,
        now: Instant,
    ) -> Vec<String> {
        let mut claims = self.data_plane.status().address_conflicts();
        claims.retain(|claim| {
            let is_on = |status: &&Arc<GroupStatus>| {
                let mut members = status.members.iter();
                members.any(|member| member.device_interfaces.contains(&claim.interface))
            };
            let status = statuses.iter().find(is_on).or(statuses.first());
            let since = status.and_then(|status| only_active_node_since(status));
            let members = status.into_iter().flat_map(|it| &it.members);
            let mut adverts = members.filter_map(|it| it.last_ignored_advert);
            let has_left = adverts.any(|(mac, at)| {
                let gone_at = at + FOREIGN_ROUTER_GONE_AFTER;
                mac == claim.mac
                    && claim.last_seen_at < gone_at
                    && gone_at + ADDRESS_DEFENSE_DURATION < now
            });
            !has_left
                && since.is_some_and(|since| {
                    claim.last_seen_at > since + IGNORE_CONFLICTS_AFTER_TAKEOVER
                })
                && now.saturating_since(claim.last_seen_at) < CONFLICT_REPORT_DURATION
        });
        let Some(newest) = claims.last() else {
            return Vec::new();
        };
        let interfaces = self.data_plane.interfaces().list();
        let found = claims.iter().filter_map(|claim| {
            let interface = interfaces.iter().find(|it| it.giid == claim.interface)?;
            let (ip, name, mac) = (claim.ip, &interface.name, claim.mac);
            Some(if claim.is_our_mac {
                format!(
                    "another router answers for {ip} on {name} with the same MAC address, {mac}"
                )
            } else {
                format!("address {ip} on {name} is claimed by station {mac}, too")
            })
        });
        let found: Vec<_> = found.collect();
        let is_due = history.defended_at.is_none_or(|at| {
            newest.last_seen_at + ADDRESS_DEFENSE_DURATION > at
                && now.saturating_since(at) >= MIN_ADDRESS_DEFENSE_INTERVAL
        });
        let is_recent = |at: Instant| now.saturating_since(at) < CONFLICT_LOG_INTERVAL;
        if is_due && !history.conflict_logged_at.is_some_and(is_recent) {
            history.conflict_logged_at = Some(now);
            tracing::warn!(
                event = "address-conflict",
                found = found.join("; "),
                "address conflict; announcing the virtual addresses again"
            );
        }
        if is_due {
            history.defended_at = Some(now);
            self.roles
                .iter()
                .for_each(|it| it.vrrp_handle.announce_virtual_addresses());
            self.data_plane.fabric().reannounce_addresses();
        }
        found
    }
}

/// Since when this node has been the only active one: its takeover, or the heartbeat that showed the peer as not active.
/// The winner of a dual-active conflict may never receive a heartbeat in which the loser is active.
fn only_active_node_since(status: &GroupStatus) -> Option<Instant> {
    let last = status.last_transition?;
    let peer_inactive_since = status.peer_inactive_since.unwrap_or_default();
    (last.to == StateName::Active).then_some(peer_inactive_since.max(last.decided_at))
}

/// Describes the VRRPv2 routers seen with one of this node's VRIDs. The two versions ignore each other, so both routers
/// become active.
fn vrrpv2_routers(statuses: &[Arc<GroupStatus>], now: Instant) -> Vec<String> {
    let members = statuses.iter().flat_map(|status| &status.members);
    let received = members.filter_map(|member| Some((member, member.vrrpv2_router?)));
    let recent = received.filter(|(_, older)| {
        let timeout =
            (older.interval * MAX_MISSED_ADVERTISEMENTS).max(IGNORE_CONFLICTS_AFTER_TAKEOVER);
        now.saturating_since(older.last_seen_at) < timeout
    });
    let found = recent.map(|(member, older)| {
        format!(
            "router {} speaks VRRPv2 for virtual router {} on {}, with priority {}, and the two do not hear each other: set it \
             to version 3",
            older.address, member.vrid, member.device, older.priority
        )
    });
    found.collect()
}

/// Describes the routers that use one of this node's VRIDs for other addresses.
fn describe_vrid_conflicts(statuses: &[Arc<GroupStatus>], now: Instant) -> Vec<String> {
    let members = statuses.iter().flat_map(|status| &status.members);
    let found = members.filter_map(|member| {
        let (source, _) = member.other_router_using_same_vrid.filter(|(_, until)| now < *until)?;
        Some(format!(
            "router {source} uses VRID {} on {} for other addresses; it is ignored, but may have the same virtual MAC address, so \
             change one of the VRIDs",
            member.vrid, member.device
        ))
    });
    found.collect()
}
