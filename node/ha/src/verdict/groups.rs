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
    pub here: Option<Epoch>,
    /// The epoch in which the peer is active for the group, according to its heartbeats.
    pub there: Option<Epoch>,
    /// The UDP port of the group's heartbeats, if they do not pass in both directions.
    pub blocked_port: Option<u16>,
}

impl PairFacts {
    /// These facts as they would be if `group` were the router's only redundancy group.
    #[must_use]
    pub fn for_group(&self, group: &GroupFacts) -> Self {
        let mut facts = self.clone();
        facts.here.restrict_to(group, group.here);
        if let Some(peer) = &mut facts.peer {
            peer.active = group.there;
            peer.has_heartbeats &= group.blocked_port.is_none();
            if let Some(report) = &mut peer.report {
                report.restrict_to(group, group.there);
            }
        }
        facts
    }

    /// Whether some groups are active on this node and others on the peer.
    pub fn are_groups_split(&self) -> bool {
        let groups = || self.groups.iter();
        groups().any(|group| group.here.is_some()) && groups().any(|group| group.there.is_some())
    }
}

impl NodeFacts {
    fn restrict_to(&mut self, group: &GroupFacts, active: Option<Epoch>) {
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
    use crate::verdict::tests::healthy;
    use crate::verdict::{Check, Verdict, evaluate};

    const EPOCH: Option<Epoch> = Some(Epoch(0x101));

    /// A healthy pair in which this node is active for the LAN group, and the peer for the WAN group.
    fn split_groups() -> PairFacts {
        let group = |name: &str, here, there| GroupFacts {
            name: name.into(),
            interfaces: vec![name.into()],
            here,
            there,
            blocked_port: None,
        };
        let mut facts = healthy();
        facts.groups = vec![group("lan", EPOCH, None), group("wan", None, EPOCH)];
        let peer = facts.peer.as_mut().unwrap();
        peer.active = EPOCH;
        for node in [&mut facts.here, peer.report.as_mut().unwrap()] {
            (node.role, node.active) = (NodeRole::Active, EPOCH);
        }
        facts
    }

    fn worst(facts: &PairFacts) -> (Verdict, Check, String) {
        let failed = evaluate(facts).failed.remove(0);
        (failed.verdict, failed.check, failed.found)
    }

    #[test]
    fn split_brain_requires_both_nodes_active_for_the_same_group() {
        let mut facts = split_groups();
        assert_eq!(evaluate(&facts).failed, []);
        facts.groups[1].here = EPOCH;
        let (verdict, _, found) = worst(&facts);
        assert_eq!(verdict, Verdict::SplitBrain);
        assert!(
            found.starts_with("redundancy-group wan: both nodes"),
            "{found}"
        );
    }

    #[test]
    fn a_group_without_an_active_node_is_not_hidden_by_another() {
        let mut facts = split_groups();
        facts.groups[1].there = None;
        let found = "redundancy-group wan: no node is active".to_owned();
        assert_eq!(worst(&facts), (Verdict::Unprotected, Check::Roles, found));
    }

    #[test]
    fn active_node_is_checked_as_standby_for_the_peers_groups() {
        let mut facts = split_groups();
        facts.here.interfaces_down = vec!["wan".into()];
        let found = format!("redundancy-group wan: node {} is failed", facts.here.name);
        assert_eq!(worst(&facts), (Verdict::Unprotected, Check::Standby, found));
        let mut facts = split_groups();
        facts.here.has_all_state = false;
        let (verdict, check, _) = worst(&facts);
        assert_eq!((verdict, check), (Verdict::Degraded, Check::Standby));
    }

    #[test]
    fn fabric_down_degrades_the_verdict() {
        let mut facts = split_groups();
        facts.is_fabric_down = true;
        let (verdict, check, _) = worst(&facts);
        assert_eq!((verdict, check), (Verdict::Degraded, Check::HaLinks));
    }

    #[test]
    fn blocked_heartbeat_port_is_reported_instead_of_a_missing_active_node() {
        let mut facts = split_groups();
        (facts.groups[1].there, facts.groups[1].blocked_port) = (None, Some(7403));
        let failed = evaluate(&facts).failed;
        assert!(
            matches!(&failed[..], [only] if only.next_step.contains("7403")),
            "{failed:?}"
        );
    }
}
