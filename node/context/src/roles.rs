//! This node's redundancy groups: none without shared addresses, usually one, and several if both nodes
//! forward.

pub mod switchover;

use std::sync::Arc;
use std::time::Duration;

use ha::placement::MAX_HA_LINK_FORWARDING_OUTAGE;
use raft_state::ControlState;
use runtime::watch;
use switchover::{GroupRole, failover_target};
use types::{Epoch, GroupEpochGates, GroupId, Instant, Name, PeerState, SwitchoverReason};
use vrrp::GroupStatus;

use crate::identity::NodeIdentity;

/// How long the fabric (forwarding between the nodes) may be unresponsive, while heartbeats still arrive, before it
/// counts as down. Its thread has normal priority and may be delayed.
const FABRIC_TIMEOUT_WHILE_PEER_ALIVE: Duration = Duration::from_secs(2);
/// Advertisements that arrive this soon after the fabric last worked may be the final ones of a failed node, and are
/// ignored.
const IGNORE_ADVERTS_AFTER_FABRIC_LOSS: Duration = Duration::from_millis(100);

/// All redundancy groups of this node, in the order of the startup configuration. Clones share their state.
#[derive(Clone, Debug)]
pub struct GroupRoles {
    groups: Arc<[GroupRole]>,
    gates: GroupEpochGates,
    subscribe_to_changes: watch::Sender<()>,
}

impl GroupRoles {
    /// Creates the set of redundancy groups. If `groups` is empty, the first of `gates` enables and disables forwarding
    /// for the whole node.
    pub fn new(groups: Vec<GroupRole>, gates: GroupEpochGates) -> Self {
        Self {
            groups: groups.into(),
            gates,
            subscribe_to_changes: watch::Sender::default(),
        }
    }

    /// Subscribes to changes of any group's role, epoch fence, peer, links, penalties or tracked neighbours. Counters
    /// and periodic heartbeats cause no notification.
    pub fn subscribe_to_changes(&self) -> watch::Receiver<()> {
        self.subscribe_to_changes.subscribe()
    }

    pub fn notify_change(&self) {
        self.subscribe_to_changes.send(());
    }

    pub fn iter(&self) -> impl Iterator<Item = &GroupRole> + Clone {
        self.groups.iter()
    }

    /// The first redundancy group. Its heartbeats determine the state of the HA links, and the other groups move to its
    /// node if those fail.
    pub fn first(&self) -> Option<&GroupRole> {
        self.groups.first()
    }

    pub fn groups_if_several(&self) -> &[GroupRole] {
        if self.gates.has_multiple_groups() {
            &self.groups
        } else {
            &[]
        }
    }

    /// The name of the redundancy group `role` for display; `None` if it is the only group.
    pub fn group_name_if_several(&self, role: &GroupRole) -> Option<String> {
        let has_several = self.gates.has_multiple_groups();
        has_several.then(|| role.name.to_string())
    }

    pub const fn gates(&self) -> &GroupEpochGates {
        &self.gates
    }

    pub fn highest_active_epoch(&self) -> Option<Epoch> {
        let gates = self.gates.iter();
        gates.filter_map(|(_, gate)| gate.active_epoch()).max()
    }

    /// Whether this node is active for any redundancy group.
    pub fn is_active(&self) -> bool {
        self.highest_active_epoch().is_some()
    }

    /// Whether this node is certain, for every group in which it is active, that it has not missed an active peer.
    pub fn is_established(&self) -> bool {
        let mut active = self.iter().filter(|role| role.is_active());
        active.all(|role| role.vrrp_handle.status().standing == vrrp::Standing::Established)
    }

    /// Whether this node is active for the first redundancy group, which routing follows.
    pub fn is_active_for_first_group(&self) -> bool {
        let gate = self.gates.for_group(GroupId::First);
        gate.active_epoch().is_some()
    }

    /// The number of groups for which this node is not active; 0 unless there are several groups.
    pub fn standby_group_count(&self) -> usize {
        let groups = self.groups_if_several().iter();
        groups.filter(|role| !role.is_active()).count()
    }

    pub fn statuses(&self) -> Vec<Arc<GroupStatus>> {
        self.iter().map(|role| role.vrrp_handle.status()).collect()
    }

    pub fn first_group_status(&self) -> Option<Arc<GroupStatus>> {
        self.first().map(|role| role.vrrp_handle.status())
    }

    /// Whether the peer's heartbeats arrive on any HA link.
    pub fn is_peer_reachable(&self) -> bool {
        let status = self.first_group_status();
        status.is_some_and(|status| status.links.iter().any(|link| link.up))
    }

    /// Notifies each group that the data plane is about to run `valid`; see [`vrrp::VrrpGroupHandle::set_pending_interface_devices`].
    pub fn notify_before_interface_change(&self, valid: &config::Valid, site: &NodeIdentity) {
        let Ok((_, node)) = site.find_router_and_node(valid) else {
            return;
        };
        let interfaces = node.device_interfaces.iter().flat_map(|device| {
            let networks = device.network_interfaces.iter();
            networks.map(|it| (it.giid, device.linux_device_name.clone()))
        });
        for role in self.iter() {
            role.vrrp_handle
                .set_pending_interface_devices(interfaces.clone().collect());
        }
    }

    /// Passes the epochs recorded in the control group to each group's heartbeat thread.
    pub fn send_epochs_to_heartbeat_threads(&self, state: &ControlState) {
        let names = self.iter().map(|role| &role.name);
        for role in self.iter() {
            role.vrrp_handle
                .report_other_groups_epoch(state.highest_epoch());
            let seen = recorded_epoch_for(state, &role.name, &names.clone());
            role.vrrp_handle.report_epoch_recorded_in_raft(seen);
        }
    }

    /// Whether this node has several groups and the fabric (forwarding between the nodes), which last worked at
    /// `worked_at`, has timed out.
    pub fn is_fabric_down(&self, worked_at: Instant, now: Instant) -> bool {
        self.fabric_timeout_at(worked_at)
            .is_some_and(|at| now >= at)
    }

    /// When forwarding between the nodes, which last worked at `worked_at`, times out; `None` with only one group.
    pub fn fabric_timeout_at(&self, worked_at: Instant) -> Option<Instant> {
        let timeout = if self.is_peer_reachable() {
            FABRIC_TIMEOUT_WHILE_PEER_ALIVE
        } else {
            MAX_HA_LINK_FORWARDING_OUTAGE
        };
        let has_several = self.gates.has_multiple_groups();
        has_several.then(|| worked_at + timeout)
    }

    /// Whether the redundancy group `role` cannot reach the first group, because the first group is active on the peer
    /// and the fabric (forwarding between the nodes) is down. The fabric last worked at `worked_at`.
    ///
    /// The peer must have been seen active since then, unless all of the first group's links are down on this node.
    pub fn is_first_group_unreachable(
        &self,
        role: &GroupRole,
        worked_at: Instant,
        now: Instant,
    ) -> bool {
        let is_there = |first: &GroupRole| {
            let status = first.vrrp_handle.status();
            let mut received = status.members.iter().filter_map(|it| it.last_advert_at);
            let is_seen = status.peer.is_some_and(|it| it.state == PeerState::Active)
                || received.any(|at| at > worked_at + IGNORE_ADVERTS_AFTER_FABRIC_LOSS);
            let has_link = status.members.iter().any(|member| member.link_up);
            !first.is_active() && (is_seen || !has_link)
        };
        let is_apart = role.id != GroupId::First && self.first().is_some_and(is_there);
        is_apart && self.is_fabric_down(worked_at, now)
    }

    /// Hands all groups over to the standby before this process exits. They are released together, because the peer may
    /// run them as one group and take none until all are free.
    pub async fn hand_over_all(&self, timeout: Duration) {
        if !self.statuses().iter().any(|it| failover_target(it).is_ok()) {
            return;
        }
        let ours = self.iter().filter(|role| role.is_active());
        let leaving: Vec<_> = ours.map(|role| (role, role.clock.now())).collect();
        for (role, _) in &leaving {
            role.vrrp_handle.release_active_role(SwitchoverReason::Stop);
        }
        for (role, started_at) in leaving {
            let outcome = role.wait_for_outcome(started_at, timeout, |_| true).await;
            tracing::info!(?outcome, group = %role.name, "the role was handed over");
        }
    }
}

/// The highest epoch in the control state that applies to `group`, which is one of this node's `groups`.
///
/// The epoch of a recorded group that is not in `groups` applies to every group, because this node has that group's
/// interfaces in a group with another name.
pub fn recorded_epoch_for<'a>(
    state: &ControlState,
    group: &Name,
    groups: &(impl Iterator<Item = &'a Name> + Clone),
) -> Epoch {
    let counts = |name: &Name| name == group || !groups.clone().any(|ours| ours == name);
    let roles = state.roles().iter().filter(|(name, _)| counts(name));
    roles.map(|(_, role)| role.epoch).max().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use raft_state::ControlCommand;
    use types::NodeId;

    use super::*;

    #[test]
    fn group_epoch_includes_epochs_of_removed_groups_but_not_of_siblings() {
        let mut state = ControlState::default();
        for (group, epoch) in [("former", 0x301), ("east", 0x201), ("west", 0x901)] {
            state.apply(&ControlCommand::TakeRole {
                group: group.into(),
                node: NodeId(1),
                epoch: Epoch(epoch),
            });
        }
        let groups = [Name::from("east"), Name::from("west")];
        let seen = groups
            .each_ref()
            .map(|group| recorded_epoch_for(&state, group, &groups.iter()));
        assert_eq!(seen, [Epoch(0x301), Epoch(0x901)]);
    }
}
