//! Evaluates each redundancy group as if it were a separate router.

use types::{Epoch, Name};

use super::{NodeFacts, PairFacts};
use crate::readiness::NodeRole;

/// One of several redundancy groups.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupFacts {
    /// Its name.
    pub name: Name,
    /// Its interfaces, by the names that both nodes have for them.
    pub interfaces: Vec<Name>,
    /// The epoch under which this node has its role.
    pub here: Option<Epoch>,
    /// The epoch under which the other node says that it has, while that is heard.
    pub there: Option<Epoch>,
    /// The UDP port of its heartbeats, if they do not pass both ways.
    pub unheard_at: Option<u16>,
}

impl PairFacts {
    /// The facts as they would be if the router had nothing but `group`.
    #[must_use]
    pub fn of_group(&self, group: &GroupFacts) -> Self {
        let mut facts = self.clone();
        facts.here.keep_to(group, group.here);
        if let Some(peer) = &mut facts.peer {
            peer.active = group.there;
            peer.heard &= group.unheard_at.is_none();
            if let Some(report) = &mut peer.report {
                report.keep_to(group, group.there);
            }
        }
        facts
    }

    /// Whether some groups are active here and some there.
    pub fn are_apart(&self) -> bool {
        let groups = || self.groups.iter();
        groups().any(|group| group.here.is_some()) && groups().any(|group| group.there.is_some())
    }
}

impl NodeFacts {
    fn keep_to(&mut self, group: &GroupFacts, active: Option<Epoch>) {
        self.interfaces_down
            .retain(|name| group.interfaces.contains(name));
        self.active = active;
        self.role = match self.role {
            _ if active.is_some() => NodeRole::Active,
            NodeRole::Active | NodeRole::Failed if !self.interfaces_down.is_empty() => {
                NodeRole::Failed
            }
            NodeRole::Active | NodeRole::Failed if self.holds_everything => NodeRole::StandbyReady,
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
    use crate::verdict::{Check, Verdict, judge};

    const EPOCH: Option<Epoch> = Some(Epoch(0x101));

    /// The LAN is here, the WAN is there.
    fn apart() -> PairFacts {
        let group = |name: &str, here, there| GroupFacts {
            name: name.into(),
            interfaces: vec![name.into()],
            here,
            there,
            unheard_at: None,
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
        let failed = judge(facts).failed.remove(0);
        (failed.verdict, failed.check, failed.found)
    }

    #[test]
    fn two_active_nodes_are_a_split_brain_only_in_one_group() {
        let mut facts = apart();
        assert_eq!(judge(&facts).failed, []);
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
        let mut facts = apart();
        facts.groups[1].there = None;
        let found = "redundancy-group wan: no node is active".to_owned();
        assert_eq!(worst(&facts), (Verdict::Unprotected, Check::Roles, found));
    }

    #[test]
    fn an_active_node_is_the_standby_of_the_other_ones_groups() {
        let mut facts = apart();
        facts.here.interfaces_down = vec!["wan".into()];
        let found = format!("redundancy-group wan: node {} is failed", facts.here.name);
        assert_eq!(worst(&facts), (Verdict::Unprotected, Check::Standby, found));
        let mut facts = apart();
        facts.here.holds_everything = false;
        let (verdict, check, _) = worst(&facts);
        assert_eq!((verdict, check), (Verdict::Degraded, Check::Standby));
    }

    #[test]
    fn a_lost_fabric_is_said() {
        let mut facts = apart();
        facts.lacks_fabric = true;
        let (verdict, check, _) = worst(&facts);
        assert_eq!((verdict, check), (Verdict::Degraded, Check::HaLinks));
    }

    #[test]
    fn a_closed_port_is_named_and_not_taken_for_a_group_without_an_active_node() {
        let mut facts = apart();
        (facts.groups[1].there, facts.groups[1].unheard_at) = (None, Some(7403));
        let failed = judge(&facts).failed;
        assert!(
            matches!(&failed[..], [only] if only.next_step.contains("7403")),
            "{failed:?}"
        );
    }
}
