//! Evaluates each redundancy group as if it were a separate router.

use types::{Epoch, Name};

use super::{NodeFacts, PairFacts};
use crate::readiness::NodeRole;

/// The state of one of several redundancy groups on both nodes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupFacts {
    /// The redundancy group's name.
    pub name: Name,
    /// The group's interfaces, by their configured names, which are the same on both nodes.
    pub interfaces: Vec<Name>,
    /// The epoch in which this node is active for the group, if it is.
    pub local_epoch: Option<Epoch>,
    /// The epoch in which the peer is active for the group, according to its heartbeats.
    pub peer_epoch: Option<Epoch>,
    /// The UDP port of the group's heartbeats, if they do not pass in both directions.
    pub blocked_heartbeat_port: Option<u16>,
}

impl PairFacts {
    /// Returns a copy of the verdict inputs, restricted to `group` as if it were the router's only redundancy group.
    #[must_use]
    pub fn for_group(&self, group: &GroupFacts) -> Self {
        let mut facts = self.clone();
        facts
            .local
            .restrict_to_redundancy_group(group, group.local_epoch);
        if let Some(peer) = &mut facts.peer {
            peer.active_epoch = group.peer_epoch;
            peer.has_heartbeats &= group.blocked_heartbeat_port.is_none();
            if let Some(report) = &mut peer.report {
                report.restrict_to_redundancy_group(group, group.peer_epoch);
            }
        }
        facts
    }

    /// Whether some groups are active on this node and others on the peer.
    pub fn is_active_active(&self) -> bool {
        let groups = || self.groups.iter();
        groups().any(|group| group.local_epoch.is_some())
            && groups().any(|group| group.peer_epoch.is_some())
    }
}

impl NodeFacts {
    fn restrict_to_redundancy_group(&mut self, group: &GroupFacts, active: Option<Epoch>) {
        self.interfaces_down
            .retain(|name| group.interfaces.contains(name));
        self.active = active;
        self.role = match self.role {
            _ if active.is_some() => NodeRole::Active,
            NodeRole::Active | NodeRole::Failed if !self.interfaces_down.is_empty() => {
                NodeRole::Failed
            }
            NodeRole::Active | NodeRole::Failed if self.has_all_state => NodeRole::StandbyReady,
            NodeRole::Active | NodeRole::Failed => NodeRole::StandbyNotReady,
            same @ (NodeRole::Joining
            | NodeRole::Syncing
            | NodeRole::StandbyReady
            | NodeRole::StandbyNotReady
            | NodeRole::Isolated) => same,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdict::tests::healthy_pair;
    use crate::verdict::{Check, Verdict, evaluate_ha_health};

    const EPOCH: Option<Epoch> = Some(Epoch(0x101));

    /// A healthy pair in which this node is active for the LAN group, and the peer for the WAN group.
    fn active_active_pair() -> PairFacts {
        let group = |name: &str, local_epoch, peer_epoch| GroupFacts {
            name: name.into(),
            interfaces: vec![name.into()],
            local_epoch,
            peer_epoch,
            blocked_heartbeat_port: None,
        };
        let mut facts = healthy_pair();
        facts.groups = vec![group("lan", EPOCH, None), group("wan", None, EPOCH)];
        let peer = facts.peer.as_mut().unwrap();
        peer.active_epoch = EPOCH;
        for node in [&mut facts.local, peer.report.as_mut().unwrap()] {
            (node.role, node.active) = (NodeRole::Active, EPOCH);
        }
        facts
    }

    fn worst_failure(facts: &PairFacts) -> (Verdict, Check, String) {
        let failed = evaluate_ha_health(facts).failed.remove(0);
        (failed.verdict, failed.check, failed.found)
    }

    #[test]
    fn split_brain_requires_both_nodes_active_for_the_same_group() {
        let mut facts = active_active_pair();
        assert_eq!(evaluate_ha_health(&facts).failed, []);
        facts.groups[1].local_epoch = EPOCH;
        let (verdict, _, found) = worst_failure(&facts);
        assert_eq!(verdict, Verdict::SplitBrain);
        assert!(
            found.starts_with("redundancy-group wan: both nodes"),
            "{found}"
        );
    }

    #[test]
    fn group_without_an_active_node_is_reported_even_if_another_group_has_one() {
        let mut facts = active_active_pair();
        facts.groups[1].peer_epoch = None;
        let found = "redundancy-group wan: no node is active".to_owned();
        assert_eq!(
            worst_failure(&facts),
            (Verdict::Unprotected, Check::Roles, found)
        );
    }

    #[test]
    fn active_node_is_checked_as_standby_for_the_peers_groups() {
        let mut facts = active_active_pair();
        facts.local.interfaces_down = vec!["wan".into()];
        let found = format!("redundancy-group wan: node {} is failed", facts.local.name);
        assert_eq!(
            worst_failure(&facts),
            (Verdict::Unprotected, Check::Standby, found)
        );
        let mut facts = active_active_pair();
        facts.local.has_all_state = false;
        let (verdict, check, _) = worst_failure(&facts);
        assert_eq!((verdict, check), (Verdict::Degraded, Check::Standby));
    }

    #[test]
    fn failed_forwarding_over_the_ha_links_degrades_the_verdict() {
        let mut facts = active_active_pair();
        facts.is_ha_link_forwarding_down = true;
        let (verdict, check, _) = worst_failure(&facts);
        assert_eq!((verdict, check), (Verdict::Degraded, Check::HaLinks));
    }

    #[test]
    fn blocked_heartbeat_port_is_reported_instead_of_a_missing_active_node() {
        let mut facts = active_active_pair();
        (
            facts.groups[1].peer_epoch,
            facts.groups[1].blocked_heartbeat_port,
        ) = (None, Some(7403));
        let failed = evaluate_ha_health(&facts).failed;
        assert!(
            matches!(&failed[..], [only] if only.next_step.contains("7403")),
            "{failed:?}"
        );
    }
}
