//! Detects other hosts that use a virtual address, and defends the address.

use std::sync::Arc;
use std::time::Duration;

use types::Instant;
use vrrp::{GroupStatus, StateName};

use super::{HealthMonitor, PollState};

/// Hosts ask for their gateway within a minute, and whoever answers then is heard.
const REMEMBERED: Duration = Duration::from_mins(1);
/// Advertisements of an older router that may be missing before it counts as gone.
const MISSED: u32 = 5;
/// The last words of a node that was active before may still be under way.
const IN_FLIGHT_GRACE: Duration = Duration::from_secs(1);
/// Between two answers: two stations that both insist must not fill the network. RFC 5227 §2.4 asks hosts for ten seconds; of
/// a gateway's address a whole network depends.
const DEFEND_INTERVAL: Duration = Duration::from_secs(1);
/// Linux believes nobody for a second after it has believed somebody, so that the last answer comes later than that.
const DEAF: Duration = Duration::from_millis(1_500);
/// Between two lines in the log about the same.
const TOLD: Duration = Duration::from_secs(10);

impl HealthMonitor {
    /// Who else has the virtual addresses: other stations and routers, and the kernel of this machine.
    pub(super) fn claimed(
        &self,
        statuses: &[Arc<GroupStatus>],
        memory: &mut PollState,
        now: Instant,
    ) -> (Vec<String>, Vec<String>) {
        let mut contested = self.contested(statuses, memory, now);
        contested.extend(older_routers(statuses, now));
        contested.extend(foreign_routers(statuses, now));
        (contested, self.kernel_addresses.borrow().clone())
    }

    /// What is claimed by others while this node has the role. Hosts that believed them are told who is right.
    fn contested(
        &self,
        statuses: &[Arc<GroupStatus>],
        memory: &mut PollState,
        now: Instant,
    ) -> Vec<String> {
        let mut claims = self.data_plane.status().address_conflicts();
        claims.retain(|claim| {
            let is_on = |status: &&Arc<GroupStatus>| {
                status
                    .members
                    .iter()
                    .any(|member| member.interfaces.contains(&claim.interface))
            };
            let status = statuses.iter().find(is_on).or(statuses.first());
            let since = status.and_then(|status| unrivalled_since(status));
            since.is_some_and(|since| claim.heard_at > since + IN_FLIGHT_GRACE)
                && now.saturating_since(claim.heard_at) < REMEMBERED
        });
        let Some(newest) = claims.last() else {
            return Vec::new();
        };
        let interfaces = self.data_plane.interfaces().list();
        let found: Vec<_> = claims
            .iter()
            .filter_map(|claim| {
                let mut interfaces = interfaces.iter();
                let interface = interfaces.find(|found| found.giid == claim.interface)?;
                let (ip, name, mac) = (claim.ip, &interface.name, claim.mac);
                Some(if claim.is_our_mac {
                    format!(
                        "another router answers for {ip} on {name} with the same MAC address, {mac}"
                    )
                } else {
                    format!("address {ip} on {name} is claimed by station {mac}, too")
                })
            })
            .collect();
        let is_due = memory.defended_at.is_none_or(|at| {
            newest.heard_at + DEAF > at && now.saturating_since(at) >= DEFEND_INTERVAL
        });
        let is_told = |at: Instant| now.saturating_since(at) < TOLD;
        if is_due && !memory.contest_told_at.is_some_and(is_told) {
            memory.contest_told_at = Some(now);
            tracing::warn!(
                event = "address-conflict",
                found = found.join("; "),
                "address conflict; announcing the virtual addresses again"
            );
        }
        if is_due {
            memory.defended_at = Some(now);
            self.roles
                .iter()
                .for_each(|role| role.redundancy.announce());
            self.data_plane.fabric().announce();
        }
        found
    }
}

/// Since when this node has the role. What the other node said while both were active is settled.
fn unrivalled_since(status: &GroupStatus) -> Option<Instant> {
    let active = status
        .last_transition
        .filter(|last| last.to == StateName::Active)?;
    Some(
        status
            .conflict_over_at
            .unwrap_or_default()
            .max(active.decided_at),
    )
}

/// Routers that speak VRRPv2 for the same virtual routers: two that do not hear each other are both active.
fn older_routers(statuses: &[Arc<GroupStatus>], now: Instant) -> Vec<String> {
    let members = statuses.iter().flat_map(|status| &status.members);
    let heard = members.filter_map(|member| Some((member, member.older_router?)));
    let lately = heard.filter(|(_, older)| {
        let timeout = (older.interval * MISSED).max(IN_FLIGHT_GRACE);
        now.saturating_since(older.heard_at) < timeout
    });
    let found = lately.map(|(member, older)| {
        format!(
            "router {} speaks VRRPv2 for virtual router {} on {}, with priority {}, and the two do not hear each other: set it \
             to version 3",
            older.address, member.vrid, member.device, older.priority
        )
    });
    found.collect()
}

/// Routers that use one of our VRIDs for other addresses.
fn foreign_routers(statuses: &[Arc<GroupStatus>], now: Instant) -> Vec<String> {
    let members = statuses.iter().flat_map(|status| &status.members);
    let found = members.filter_map(|member| {
        let (source, _) = member.foreign_router.filter(|(_, until)| now < *until)?;
        Some(format!(
            "router {source} uses VRID {} on {} for other addresses; it is ignored, but may have the same virtual MAC address, so \
             change one of the VRIDs",
            member.vrid, member.device
        ))
    });
    found.collect()
}
