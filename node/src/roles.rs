//! This node's redundancy groups: none without shared addresses, usually one, and several if both nodes
//! forward.

pub(crate) mod history;
pub(crate) mod switchover;

use std::sync::Arc;
use std::time::Duration;

use ha::placement::STRAY;
use raft_state::ControlState;
use types::{Epoch, Gates, GroupId, Instant, Name, PeerState, SwitchoverReason};
use vrrp::GroupStatus;

use crate::process::site::Site;
use switchover::{Role, failover_target};

/// For the fabric to come back while heartbeats pass: its thread is an ordinary one, and may be kept waiting.
const FILTERED: Duration = Duration::from_secs(2);
/// What is heard so soon after the fabric's last word may be the last words of a node that has died.
const IN_FLIGHT_GRACE: Duration = Duration::from_millis(100);

/// All of them, in the order of the configuration that the node started with. Clones are the same.
#[derive(Clone, Debug)]
pub(crate) struct Roles {
    groups: Arc<[Role]>,
    gates: Gates,
}

impl Roles {
    /// Without groups, the first gate is the node's.
    pub(crate) fn new(groups: Vec<Role>, gates: Gates) -> Self {
        Self {
            groups: groups.into(),
            gates,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Role> + Clone {
        self.groups.iter()
    }

    /// The one whose heartbeats speak for the HA links, and with which the others stay when those are lost.
    pub(crate) fn first(&self) -> Option<&Role> {
        self.groups.first()
    }

    /// The groups, if there is more than one.
    pub(crate) fn several(&self) -> &[Role] {
        if self.gates.are_several() {
            &self.groups
        } else {
            &[]
        }
    }

    /// What tells `role` from others, if there are any.
    pub(crate) fn label(&self, role: &Role) -> Option<String> {
        self.gates.are_several().then(|| role.name.to_string())
    }

    pub(crate) const fn gates(&self) -> &Gates {
        &self.gates
    }

    /// The highest epoch under which this node has a role.
    pub(crate) fn epoch(&self) -> Option<Epoch> {
        self.gates.iter().filter_map(|(_, gate)| gate.role()).max()
    }

    /// Whether it has any.
    pub(crate) fn is_active(&self) -> bool {
        self.epoch().is_some()
    }

    /// Of several groups, how many it stands by for.
    pub(crate) fn elsewhere(&self) -> usize {
        self.several().iter().filter(|role| !role.is_ours()).count()
    }

    /// The newest snapshot of each.
    pub(crate) fn statuses(&self) -> Vec<Arc<GroupStatus>> {
        self.iter().map(|role| role.redundancy.status()).collect()
    }

    /// That of the first.
    pub(crate) fn status(&self) -> Option<Arc<GroupStatus>> {
        self.first().map(|role| role.redundancy.status())
    }

    /// Whether the other node is heard on any HA link.
    pub(crate) fn hears_peer(&self) -> bool {
        let status = self.status();
        status.is_some_and(|status| status.links.iter().any(|link| link.up))
    }

    /// Tells each group that the data plane is about to run `valid`; see [`vrrp::Handle::expect_interfaces`].
    pub(crate) fn expect_interfaces(&self, valid: &config::Valid, site: &Site) {
        let Ok((_, node)) = crate::plan::locate(valid, &site.router, &site.node) else {
            return;
        };
        let interfaces = node.device_interfaces.iter().flat_map(|device| {
            device
                .network_interfaces
                .iter()
                .map(|it| (it.giid, device.interface_name.clone()))
        });
        for role in self.iter() {
            role.redundancy
                .expect_interfaces(interfaces.clone().collect());
        }
    }

    /// Tells each group what the cluster has on record.
    pub(crate) fn follow_epochs(&self, state: &ControlState) {
        let names = self.iter().map(|role| &role.name);
        for role in self.iter() {
            role.redundancy.other_groups_epoch(state.highest_epoch());
            let seen = seen_epoch(state, &role.name, &names.clone());
            role.redundancy.seen_epoch(seen);
        }
    }

    /// Whether packets could not cross now, if they had to; they last could at `worked_at`.
    pub(crate) fn lack_fabric(&self, worked_at: Instant, now: Instant) -> bool {
        let timeout = if self.hears_peer() { FILTERED } else { STRAY };
        self.gates.are_several() && now.saturating_since(worked_at) > timeout
    }

    /// Whether `role` is cut off from the first group. A node that has died is no reason to go anywhere: so the other one must
    /// have been heard with that group since the fabric fell silent, unless there is no link to hear it by.
    pub(crate) fn is_stray(&self, role: &Role, worked_at: Instant, now: Instant) -> bool {
        let is_there = |first: &Role| {
            let status = first.redundancy.status();
            let mut heard = status.members.iter().filter_map(|member| member.heard_at);
            let is_heard = status
                .peer
                .is_some_and(|peer| peer.state == PeerState::Active)
                || heard.any(|at| at > worked_at + IN_FLIGHT_GRACE);
            let has_link = status.members.iter().any(|member| member.link_up);
            !first.is_ours() && (is_heard || !has_link)
        };
        let is_apart = role.id != GroupId::First && self.first().is_some_and(is_there);
        is_apart && self.lack_fabric(worked_at, now)
    }

    /// Before this process ends: whoever stands by goes on without a gap. All go at once: the other node may have them in one
    /// group already, and take none before it can have all.
    pub(crate) async fn leave(&self, timeout: Duration) {
        if !self
            .statuses()
            .iter()
            .any(|status| failover_target(status).is_ok())
        {
            return;
        }
        let ours = self.iter().filter(|role| role.is_ours());
        let leaving: Vec<_> = ours.map(|role| (role, role.clock.now())).collect();
        for (role, _) in &leaving {
            role.redundancy.release(SwitchoverReason::Stop);
        }
        for (role, begun) in leaving {
            let outcome = role.watch(begun, timeout, |_| true).await;
            tracing::info!(?outcome, group = %role.name, "the role was handed over");
        }
    }
}

/// The highest epoch on record that counts for `group`, one of a node's `groups`. Those of groups that the node does not
/// have count for all: it has their interfaces under another name.
pub(crate) fn seen_epoch<'a>(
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
    fn a_group_goes_by_its_own_epochs_and_by_those_of_groups_that_are_no_more() {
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
            .map(|group| seen_epoch(&state, group, &groups.iter()));
        assert_eq!(seen, [Epoch(0x301), Epoch(0x901)]);
    }
}
