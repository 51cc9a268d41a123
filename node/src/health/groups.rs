//! Collects the state of each redundancy group for the HA verdict.

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use context::identity::Peer;
use context::roles::switchover::GroupRole;
use ha::verdict::{GroupFacts, OverdueFailoverDrill};
use types::{Giid, Instant, Name, PeerState};
use vrrp::{GroupStatus, MemberStatus, NeighborReachability, NeighborStatus, StateName};

use super::pair::peer_active_epoch;
use super::{HealthMonitor, drill};

/// An interface counts as not receiving VRRP after this many missed advertisements, but never before
/// `MIN_ADVERTISEMENT_TIMEOUT`, which allows for a takeover.
const MAX_MISSED_ADVERTISEMENTS: u32 = 5;
const MIN_ADVERTISEMENT_TIMEOUT: Duration = Duration::from_secs(2);

impl HealthMonitor {
    /// Passes the health of each link to the fabric (forwarding through the peer), so that the data plane avoids local
    /// links that appear broken and uses only verified links of the peer.
    pub(super) fn send_link_health_to_data_plane(&self) {
        let (statuses, now) = (self.roles.statuses(), self.clock.now());
        let members = statuses.iter().flat_map(|status| {
            backups_missing_advertisements(status, peer_active_epoch(status).is_some(), now)
        });
        let members = members.chain(
            statuses
                .iter()
                .flat_map(|it| virtual_routers_with_lost_neighbor(it)),
        );
        let missing = members.flat_map(|member| member.device_interfaces.iter().copied());
        let fabric = self.data_plane.fabric();
        fabric.set_interfaces_missing_peer_vrrp(missing.collect());
        let isolated = statuses
            .iter()
            .flat_map(|it| interfaces_failing_link_check(it));
        fabric.set_interfaces_up_without_traffic(isolated.collect());
        let answered = statuses
            .iter()
            .flat_map(|status| virtual_routers_with_good_peer_link(status));
        // A neighbour on one VLAN of a trunk proves nothing about the others.
        let answered = answered.filter(|member| member.device_interfaces.len() == 1);
        fabric.set_interfaces_working_on_peer(answered.map(|member| member.giid).collect());
    }

    /// A comma-separated list of the devices on which probes to the virtual MAC address are lost, or `None` if there
    /// are none.
    pub(super) fn devices_blocking_virtual_mac(&self) -> Option<String> {
        let statuses = self.roles.statuses();
        let members = statuses.iter().flat_map(|status| &status.members);
        let mut devices: Vec<_> = members
            .filter(|it| it.liveness_path_state == vrrp::LivenessPathState::VirtualMacBlocked)
            .map(|it| it.device.as_str())
            .collect();
        devices.dedup();
        (!devices.is_empty()).then(|| devices.join(", "))
    }

    /// The names of the VRRP interfaces whose link is down.
    pub(super) fn interfaces_down(&self, statuses: &[Arc<GroupStatus>]) -> Vec<Name> {
        let members = statuses.iter().flat_map(|status| &status.members);
        self.interface_names(members.filter(|member| !member.link_up))
    }

    /// The state of each redundancy group on both nodes; empty unless there are several groups.
    pub(super) fn redundancy_group_facts(&self, statuses: &[Arc<GroupStatus>]) -> Vec<GroupFacts> {
        let groups = self.roles.groups_if_several().iter().zip(statuses);
        let facts = groups.map(|(role, status)| GroupFacts {
            name: role.name.clone(),
            interfaces: self.interface_names(status.members.iter()),
            local_epoch: role.epoch_gate.active_epoch(),
            peer_epoch: peer_active_epoch(status),
            blocked_heartbeat_port: blocked_heartbeat_port(status),
        });
        facts.collect()
    }

    pub(super) fn find_standby_overdue_for_drill(
        &self,
        statuses: &[Arc<GroupStatus>],
        peer: Option<&Peer>,
    ) -> Option<OverdueFailoverDrill> {
        let mut groups = self.roles.iter().zip(statuses);
        groups.find_map(|(role, status)| self.standby_overdue_for_drill_in(role, status, peer))
    }

    fn standby_overdue_for_drill_in(
        &self,
        role: &GroupRole,
        status: &GroupStatus,
        peer: Option<&Peer>,
    ) -> Option<OverdueFailoverDrill> {
        let standby = match (role.epoch_gate.active_epoch(), peer_active_epoch(status)) {
            (Some(_), None) => peer.map(|peer| (peer.id, peer.name.as_str()))?,
            (None, Some(_)) => (self.site.id, self.site.node.as_str()),
            (Some(_), Some(_)) | (None, None) => return None,
        };
        let running = self.running.get();
        let (router, _) = self.site.find_router_and_node(&running.valid).ok()?;
        let configured = role.group_config(router)?;
        let state = self.cluster.control.state();
        let group = self.roles.group_name_if_several(role);
        let now = self.clock.unix_millis();
        drill::standby_overdue_for_drill(&state, group.as_deref(), standby, configured, now)
    }

    /// The name of each node whose last failover drill for a group failed, with the drill's finding.
    pub(super) fn failed_drills(&self) -> Vec<(String, String)> {
        let (state, nodes) = (self.cluster.control.state(), self.site.node_ids());
        let roles = self.roles.iter();
        let pairs = roles.flat_map(|role| nodes.iter().map(move |node| (role, *node)));
        let failed =
            pairs.filter_map(|(role, node)| drill::last_failed_drill(&state, &role.name, node));
        let rows = failed.map(|it| (self.site.name(it.tested_node), it.failure_reason.clone()));
        rows.collect()
    }

    /// Whether this node is active for a failover drill. The peer then needs this node's packet counters at every poll.
    pub(super) fn is_active_for_drill(&self) -> bool {
        let mut roles = self.roles.iter();
        roles.any(|role| role.is_active() && role.is_temporarily_active())
    }

    /// The configured interface names of the virtual routers `members`; the names are the same on both nodes.
    fn interface_names<'a>(&self, members: impl Iterator<Item = &'a MemberStatus>) -> Vec<Name> {
        // The list queries the kernel, and is usually not needed.
        let interfaces = LazyCell::new(|| self.data_plane.interfaces().list());
        let name = |member: &MemberStatus| {
            let found = interfaces.iter().find(|found| found.giid == member.giid);
            found.map_or_else(|| member.device.as_str().into(), |found| found.name.clone())
        };
        let mut names: Vec<_> = members.map(name).collect();
        // List an interface once, although IPv4 and IPv6 have separate virtual routers.
        names.dedup();
        names
    }
}

/// The Backup virtual routers that receive no advertisements although the peer is active (`is_active_there`).
fn backups_missing_advertisements(
    status: &GroupStatus,
    is_active_there: bool,
    now: Instant,
) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(move |member| {
        is_active_there && advertisement_deadline(member).is_some_and(|at| now >= at)
    })
}

/// When the advertisements for a Backup virtual router count as missing, unless another one arrives.
pub(super) fn advertisement_deadline(member: &MemberStatus) -> Option<Instant> {
    let listens = member.advertises && member.state == StateName::Backup && member.link_up;
    let timeout = member.interval.duration() * MAX_MISSED_ADVERTISEMENTS;
    let since = member.last_advert_at.max(member.state_changed_at);
    listens.then(|| since.unwrap_or_default() + timeout.max(MIN_ADVERTISEMENT_TIMEOUT))
}

/// The virtual routers on whose device this standby node has lost a tracked neighbour, if the active node has lost
/// fewer.
fn virtual_routers_with_lost_neighbor(status: &GroupStatus) -> impl Iterator<Item = &MemberStatus> {
    let is_worse = peer_active_epoch(status).is_some()
        && status
            .peer
            .is_some_and(|it| it.priority_penalty < status.priority_penalty);
    virtual_routers_with_tracked_neighbor(status, move |it| {
        is_worse && it.reachability == NeighborReachability::Lost
    })
}

/// The virtual routers whose link is known to work on the peer: their device has a tracked neighbour, and the standby
/// peer reaches all its neighbours.
fn virtual_routers_with_good_peer_link(
    status: &GroupStatus,
) -> impl Iterator<Item = &MemberStatus> {
    let peer = status.peer.filter(|peer| peer.state == PeerState::Backup);
    virtual_routers_with_tracked_neighbor(status, move |_| {
        peer.is_some_and(|peer| peer.priority_penalty == 0)
    })
}

fn virtual_routers_with_tracked_neighbor(
    status: &GroupStatus,
    counts: impl Fn(&NeighborStatus) -> bool,
) -> impl Iterator<Item = &MemberStatus> {
    status.members.iter().filter(move |member| {
        let mut neighbors = status.neighbors_affecting_priority();
        neighbors.any(|neighbor| neighbor.device == member.device && counts(neighbor))
    })
}

pub(super) fn devices_without_advertisements(status: &GroupStatus, now: Instant) -> Vec<Name> {
    let is_active_there =
        peer_active_epoch(status).is_some() || status.conflict_probes_block_takeover;
    let mut devices: Vec<_> = backups_missing_advertisements(status, is_active_there, now)
        .map(|member| Name::from(member.device.as_str()))
        .collect();
    // List a device once, although IPv4 and IPv6 have separate virtual routers.
    devices.dedup();
    devices
}

/// The devices on which advertisements are missing although other frames pass.
pub(super) fn devices_with_filtered_advertisements(
    status: &GroupStatus,
    now: Instant,
) -> Vec<Name> {
    let works = |member: &MemberStatus| {
        let network = status
            .link_checks
            .connectivity_by_interface
            .get(&member.giid);
        network.is_some_and(|it| it.can_send_and_receive())
    };
    let mut devices = devices_without_advertisements(status, now);
    devices.retain(|name| {
        let mut members = status.members.iter();
        members.any(|it| it.device == name.as_str() && works(it))
    });
    devices
}

/// The interfaces that fail their link check, or whose whole device does.
fn interfaces_failing_link_check(status: &GroupStatus) -> impl Iterator<Item = Giid> {
    status.members.iter().flat_map(move |member| {
        let interfaces = member.device_interfaces.iter().copied();
        let is_isolated = move |it| status.link_checks.is_isolated(it);
        let is_dead = !member.link_up && interfaces.clone().any(is_isolated);
        // The standby cannot probe a provider's line, so its link is worth a try.
        let silent_lines = &status.link_checks.silent_lines;
        interfaces.filter(move |it| is_dead || is_isolated(*it) || silent_lines.contains(it))
    })
}

/// The UDP port of a redundancy group's heartbeats, if no HA link carries them in both directions.
fn blocked_heartbeat_port(status: &GroupStatus) -> Option<u16> {
    let passes = status.links.iter().any(|it| it.up && it.is_bidirectional);
    let link = status.links.first().filter(|_| !passes)?;
    Some(link.local.port())
}
