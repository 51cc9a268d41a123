//! Predicts the effect of HA link and witness failures.

use types::Name;

use super::{Component, FailurePrediction, FailurePredictionInputs};
use crate::placement::MAX_HA_LINK_FORWARDING_OUTAGE;
use crate::verdict::{NodeFacts, Quorum, WITNESS_UNREACHABLE_AFTER, WitnessFacts};

impl FailurePredictionInputs<'_> {
    pub(super) fn predict_witness_failure(&self, witness: &WitnessFacts) -> FailurePrediction {
        let peer = self.pair_facts.peer.as_ref();
        let reports = peer.and_then(|peer| peer.report.as_ref());
        let mut nodes = core::iter::once(&self.pair_facts.local).chain(reports);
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
        let (this, others): (Vec<_>, Vec<_>) = self
            .pair_facts
            .links
            .iter()
            .partition(|link| link.name == *name);
        let mut others = others.into_iter();
        let is_last = !others
            .clone()
            .any(|link| link.up && link.peer_receives_heartbeats);
        if is_last && self.pair_facts.is_active_active() {
            return self.predict_last_ha_link_failure(name);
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
    fn predict_last_ha_link_failure(&self, name: &Name) -> FailurePrediction {
        let FailurePredictionInputs { timers, .. } = self;
        FailurePrediction {
            component: Component::HaLink(name.clone()),
            effect: "traffic between groups stops until all groups move to the node that is active for the first group".to_owned(),
            outage_time: Some(MAX_HA_LINK_FORWARDING_OUTAGE.max(timers.advert_interval * 2) + timers.skew_time),
            sessions_lost: None,
        }
    }
}
