//! Predicts the effect of HA link and witness failures.

use types::Name;

use super::{Component, ExplainInputs, FailurePrediction};
use crate::placement::FABRIC_TIMEOUT;
use crate::verdict::{NodeFacts, Quorum, WITNESS_UNREACHABLE_AFTER, WitnessFacts};

impl ExplainInputs<'_> {
    pub(super) fn predict_witness_failure(&self, witness: &WitnessFacts) -> FailurePrediction {
        let peer = self.facts.peer.as_ref();
        let reports = peer.and_then(|peer| peer.report.as_ref());
        let mut nodes = core::iter::once(&self.facts.local).chain(reports);
        let has_stopped = |node: &&NodeFacts| {
            let is_stopped = |group: &Quorum| matches!(group, Quorum::Stopped { .. });
            is_stopped(&node.control) || is_stopped(&node.state)
        };
        let is_recent = |ago| ago <= WITNESS_UNREACHABLE_AFTER;
        let effect = if let Some(node) = nodes.find(has_stopped) {
            &*format!(
                "commits are blocked because a Raft group has stopped on node {}; forwarding continues",
                node.name
            )
        } else if !witness.last_seen_ago.is_some_and(is_recent) {
            "no change: it is already unreachable"
        } else if peer.is_some_and(|peer| peer.has_heartbeats) {
            "no immediate effect; a node failure would then lose the quorum"
        } else {
            "the configuration is read-only until it or the peer recovers; forwarding continues"
        };
        FailurePrediction::harmless(Component::Witness(witness.name.clone()), effect.to_owned())
    }

    pub(super) fn predict_ha_link_failure(&self, name: &Name) -> FailurePrediction {
        let (this, others): (Vec<_>, Vec<_>) =
            self.facts.links.iter().partition(|link| link.name == *name);
        let mut others = others.into_iter();
        let is_last = !others
            .clone()
            .any(|link| link.up && link.peer_receives_heartbeats);
        if is_last && self.facts.are_both_nodes_active_for_groups() {
            return self.fabric_fails(name);
        }
        let effect = match others.find(|link| link.up && link.peer_receives_heartbeats) {
            _ if this.iter().any(|link| !link.up) => "no change: it is already down".to_owned(),
            Some(other) => format!("no effect: {} carries the heartbeats", other.name),
            None => {
                "only VRRP connects the nodes: failover is slower and switchover is unavailable"
                    .to_owned()
            }
        };
        FailurePrediction::harmless(Component::HaLink(name.clone()), effect)
    }

    /// Predicts the loss of the last HA link while the redundancy groups are active on different nodes.
    fn fabric_fails(&self, name: &Name) -> FailurePrediction {
        let ExplainInputs { timers, .. } = self;
        FailurePrediction {
            component: Component::HaLink(name.clone()),
            effect: "traffic between groups stops until all groups move to the node that is active for the first group".to_owned(),
            outage_time: Some(FABRIC_TIMEOUT.max(timers.advert_interval * 2) + timers.skew_time),
            sessions_lost: None,
        }
    }
}
