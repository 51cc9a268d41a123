//! Predicts the effect of each single failure, from the same inputs as the HA verdict.

mod failover_target;
mod links_and_witness;

use core::time::Duration;

use types::Name;

use crate::readiness::NodeRole;
use crate::verdict::PairFacts;
use failover_target::FailoverTarget;

/// The running timer settings that determine how fast a node failure is detected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DetectionTimers {
    /// The heartbeat interval on the HA links.
    pub heartbeat_interval: Duration,
    /// The VRRP advertisement interval.
    pub advert_interval: Duration,
    /// The detection time of liveness probes or BFD between the nodes, while either works on every interface.
    pub probe_or_bfd_detection_time: Option<Duration>,
    /// The standby's `Skew_Time`, which depends on its priority (RFC 9568 §6.1).
    pub skew_time: Duration,
    /// How long the standby delays its takeover while it may be receiving only the active node's dual-active probes.
    pub takeover_delay_if_only_probes_arrive: Duration,
}

impl DetectionTimers {
    /// The time from a failed node's last message to its successor's first forwarded packet.
    fn takeover_time(self, receives_heartbeats: bool) -> Duration {
        let silence = if receives_heartbeats {
            (self.heartbeat_interval * 3).max(self.advert_interval * 3 / 2)
        } else {
            self.advert_interval * 3
        };
        let by_timers = silence + self.skew_time;
        self.probe_or_bfd_detection_time
            .map_or(by_timers, |time| time.min(by_timers))
            .max(self.takeover_delay_if_only_probes_arrive)
    }
}

/// Inputs to the prediction of what each single failure would cause.
#[derive(Clone, Copy, Debug)]
pub struct FailurePredictionInputs<'a> {
    /// The status of both nodes.
    pub pair_facts: &'a PairFacts,
    /// The number of current sessions; `None` if the active peer's sessions are not replicated to this node.
    pub session_count: Option<u64>,
    /// The names of the shared interfaces.
    pub interfaces: &'a [Name],
    /// The timers that determine how fast a failed node is detected.
    pub timers: DetectionTimers,
    /// A shared interface on which the peer replies to probes although its heartbeats are missing on all HA links.
    pub interface_where_peer_still_replies: Option<&'a Name>,
}

/// A component of the HA pair whose failure is predicted.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Component {
    /// The active node, by name.
    Active(String),
    /// The standby node, by name.
    Standby(String),
    /// A shared interface of the active node.
    Interface(Name),
    /// An HA link.
    HaLink(Name),
    /// The witness.
    Witness(String),
}

/// The predicted effect of a failure.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct FailurePrediction {
    /// The component that fails.
    pub component: Component,
    /// A sentence that describes the effect.
    pub effect: String,
    /// The expected traffic outage; `None` if it lasts until a repair.
    pub outage_time: Option<Duration>,
    /// The maximum number of sessions lost; `None` if this node cannot determine it.
    pub sessions_lost: Option<u64>,
}

impl FailurePrediction {
    fn harmless(component: Component, effect: String) -> Self {
        Self {
            component,
            effect,
            outage_time: Some(Duration::ZERO),
            sessions_lost: Some(0),
        }
    }

    /// Builds the prediction for a failure after which traffic stays down until a repair.
    fn outage(component: Component, effect: String, sessions_lost: Option<u64>) -> Self {
        Self {
            component,
            effect,
            outage_time: None,
            sessions_lost,
        }
    }
}

/// Predicts the effect of each component's failure, most severe first. It has no side effects and cannot fail.
pub fn predict_failures(site: &FailurePredictionInputs<'_>) -> Vec<FailurePrediction> {
    let facts = site.pair_facts;
    let here = &facts.local;
    let there = facts.peer.as_ref();
    let there_name = there.map_or("the other node", |peer| &*peer.name);
    let report = there.and_then(|peer| peer.report.as_ref());
    let is_active = here.active.is_some();
    if !is_active && there.is_none_or(|peer| peer.has_heartbeats && peer.active_epoch.is_none()) {
        return site.predict_without_active_node();
    }
    let (active, standby) = if is_active {
        ((&*here.name, Some(here)), (there_name, report))
    } else {
        ((there_name, report), (&*here.name, Some(here)))
    };
    let target = FailoverTarget::new(standby, site, active);
    let mut all = vec![site.predict_active_failure(active.0, &target)];
    if there.is_some() {
        all.push(site.predict_standby_failure(standby.0, active.0, &target));
    }
    let interface = |name: &Name| target.predict_interface_failure(name, site);
    all.extend(site.interfaces.iter().map(interface));
    all.extend(
        facts
            .links
            .iter()
            .map(|link| site.predict_ha_link_failure(&link.name)),
    );
    all.extend(
        facts
            .witness
            .iter()
            .map(|it| site.predict_witness_failure(it)),
    );
    all
}

impl FailurePredictionInputs<'_> {
    /// The predictions while no node is active: no failure changes anything.
    fn predict_without_active_node(&self) -> Vec<FailurePrediction> {
        let facts = self.pair_facts;
        let there = facts.peer.iter().map(|peer| &peer.name);
        let nodes = core::iter::once(&facts.local.name).chain(there);
        let effect = "no change: no node is forwarding; see 'tandem show ha'";
        let unchanged = |name: &String| {
            FailurePrediction::outage(Component::Standby(name.clone()), effect.to_owned(), Some(0))
        };
        nodes.map(unchanged).collect()
    }

    fn predict_active_failure(&self, name: &str, target: &FailoverTarget) -> FailurePrediction {
        let component = Component::Active(name.to_owned());
        if !target.can_forward {
            let effect = match self.pair_facts.peer {
                Some(_) => "forwarding stops until it recovers",
                None => {
                    "forwarding stops until it recovers, unless another router has the same virtual addresses"
                }
            };
            return FailurePrediction::outage(component, effect.to_owned(), self.session_count);
        }
        let has_ha_link = self.pair_facts.links.iter().any(|link| link.up);
        // A node with a link down delays its takeover, so that other routers can go first.
        let fault_delay = match target.role_if_not_ready {
            Some(NodeRole::Failed) => self.timers.advert_interval * 5,
            Some(_) | None => Duration::ZERO,
        };
        FailurePrediction {
            component,
            effect: format!(
                "{}{}",
                target.describe_takeover_and_losses(),
                self.quorum_loss_message_suffix()
            ),
            outage_time: target
                .outage_duration(self.timers.takeover_time(has_ha_link) + fault_delay),
            sessions_lost: target.sessions_lost,
        }
    }

    fn predict_standby_failure(
        &self,
        name: &str,
        active: &str,
        target: &FailoverTarget,
    ) -> FailurePrediction {
        let part = Component::Standby(name.to_owned());
        let borrowed: Vec<_> = target
            .interfaces_using_standby_links()
            .map(Name::as_str)
            .collect();
        if !borrowed.is_empty() && self.pair_facts.links.iter().any(|link| link.up) {
            let borrowed = borrowed.join(" and ");
            let effect = format!(
                "node {active} uses its link on {borrowed}: traffic there stops until either is repaired"
            );
            return FailurePrediction::outage(part, effect, self.session_count);
        }
        let suffix = self.quorum_loss_message_suffix();
        let effect = format!("node {active} keeps forwarding, unprotected{suffix}");
        FailurePrediction::harmless(part, effect)
    }

    /// A message suffix saying that a node failure also loses the quorum; empty if a healthy witness votes.
    fn quorum_loss_message_suffix(&self) -> &'static str {
        let witness = self.pair_facts.witness.as_ref();
        if witness.is_some_and(|witness| witness.is_voter && witness.fault.is_none()) {
            ""
        } else {
            "; the configuration is read-only until both nodes are up or the without-quorum policy in node.toml applies"
        }
    }
}

#[cfg(test)]
mod tests;
