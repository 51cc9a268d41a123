//! Predicts which node would take over and what it could forward.

use core::time::Duration;

use types::Name;

use super::{Component, FailurePrediction, FailurePredictionInputs};
use crate::readiness::NodeRole;
use crate::verdict::NodeFacts;

/// The time to detect a link loss: the polling interval of the link flags, since netlink events may be late.
pub(super) const LINK_LOSS_DETECTION_TIME: Duration = Duration::from_millis(20);
/// The time that both nodes need to switch a failed link's traffic to the other node's link, over the HA links.
pub(super) const REROUTE_VIA_PEER_TIME: Duration = Duration::from_millis(20);

pub(super) struct FailoverTarget {
    name: String,
    pub(super) can_forward: bool,
    /// The number of sessions that a takeover would lose, if known.
    pub(super) sessions_lost: Option<u64>,
    /// The interface on which the node replies to probes, if its heartbeats are missing.
    replies_on: Option<Name>,
    pub(super) role_if_not_ready: Option<NodeRole>,
    interfaces_down: Vec<Name>,
    /// The tracked neighbours and networks that only the failover target cannot reach.
    unreachable: Vec<String>,
    /// The name of the active node, and the interfaces that are down on it.
    active_node: (String, Vec<Name>),
}

impl FailoverTarget {
    pub(super) fn new(
        (name, standby): (&str, Option<&NodeFacts>),
        site: &FailurePredictionInputs<'_>,
        (active_name, active): (&str, Option<&NodeFacts>),
    ) -> Self {
        let down = |node: Option<&NodeFacts>| {
            node.map_or_else(Vec::new, |node| node.interfaces_down.clone())
        };
        let interfaces_down = down(standby);
        let has_link = interfaces_down.len() < site.interfaces.len();
        let holds_everything = standby.is_some_and(|standby| standby.has_all_state);
        let answers_on = site
            .interface_where_peer_still_replies
            .filter(|_| standby.is_none());
        // The active node's pending changes may not have reached the standby.
        let pending = active.map_or(0, |active| active.pending);
        let unreplicated = site.session_count.map(|all| pending.min(all));
        // Heartbeats are more recent than reports: a peer that has just released the role still has all sessions.
        let peer = site.pair_facts.peer.as_ref();
        let has_left = peer.is_some_and(|it| it.has_heartbeats && it.active_epoch.is_none());
        let role = standby.map(|standby| standby.role);
        let role = if has_left && role == Some(NodeRole::Active) {
            Some(NodeRole::StandbyReady)
        } else {
            role
        };
        let (can_forward, sessions_lost) = match role {
            Some(NodeRole::StandbyReady) => (true, unreplicated),
            Some(NodeRole::Failed) if has_link && holds_everything => (true, unreplicated),
            Some(NodeRole::StandbyNotReady) if holds_everything => (true, unreplicated),
            // Some sessions will survive, but their number is unknown, so assume that all are lost.
            Some(NodeRole::StandbyNotReady | NodeRole::Syncing | NodeRole::Isolated) => {
                (true, site.session_count)
            }
            Some(NodeRole::Failed) if has_link => (true, site.session_count),
            None if answers_on.is_some() => (true, site.session_count),
            Some(NodeRole::Active | NodeRole::Joining | NodeRole::Failed) | None => {
                (false, site.session_count)
            }
        };
        Self {
            unreachable: standby.map_or_default(|it| unreachable_networks(it, active)),
            name: name.to_owned(),
            can_forward,
            sessions_lost,
            replies_on: answers_on.cloned(),
            role_if_not_ready: role.filter(|role| *role != NodeRole::StandbyReady),
            interfaces_down,
            active_node: (active_name.to_owned(), down(active)),
        }
    }

    /// The interfaces that are down only on the active node, which uses the standby's links for them.
    pub(super) fn interfaces_using_standby_links(&self) -> impl Iterator<Item = &Name> {
        let (_, down) = &self.active_node;
        down.iter()
            .filter(|name| !self.interfaces_down.contains(name))
    }

    pub(super) fn describe_takeover_and_losses(&self) -> String {
        let taken = self.describe_takeover();
        if self.unreachable.is_empty() {
            return taken;
        }
        let unreached = self.unreachable.join(" and ");
        format!("{taken}, and may not reach {unreached}")
    }

    /// Returns the expected outage `gap`, or `None` if the outage would persist because the failover target cannot
    /// reach some neighbour or network.
    pub(super) fn outage_duration(&self, gap: Duration) -> Option<Duration> {
        self.unreachable.is_empty().then_some(gap)
    }

    fn describe_takeover(&self) -> String {
        let name = &self.name;
        if let Some(interface) = &self.replies_on {
            return format!(
                "node {name} takes over: it is silent on every HA link, but answers on {interface}"
            );
        }
        match (self.role_if_not_ready, self.interfaces_down.as_slice()) {
            (None, _) => format!("node {name} takes over"),
            (Some(NodeRole::Failed), down) if !down.is_empty() => {
                let down: Vec<_> = down.iter().map(Name::as_str).collect();
                format!(
                    "node {name} takes over, but traffic on {} stops until it is repaired",
                    down.join(" and ")
                )
            }
            (Some(role), _) => format!("node {name} takes over, though it is {role}"),
        }
    }

    /// Predicts the failure of one interface on the active node. The role goes to the node with more working links.
    pub(super) fn predict_interface_failure(
        &self,
        interface: &Name,
        site: &FailurePredictionInputs<'_>,
    ) -> FailurePrediction {
        let component = Component::Interface(interface.clone());
        let (active, down) = &self.active_node;
        if down.contains(interface) {
            let effect = format!("no change: it is already down on node {active}");
            return FailurePrediction::outage(component, effect, Some(0));
        }
        let down = down.len() + 1;
        let lends = self.replies_on.is_none() && !self.interfaces_down.contains(interface);
        if self.can_forward && self.interfaces_down.len() < down {
            let skew = self.replies_on.as_ref().map(|_| site.timers.skew_time);
            let detection = LINK_LOSS_DETECTION_TIME + skew.unwrap_or_default();
            FailurePrediction {
                component,
                effect: self.describe_takeover_and_losses(),
                outage_time: self.outage_duration(
                    detection.max(site.timers.takeover_delay_if_only_probes_arrive),
                ),
                sessions_lost: self.sessions_lost,
            }
        } else if self.can_forward && lends {
            let name = &self.name;
            FailurePrediction {
                component,
                effect: format!("node {active} keeps forwarding through node {name}'s link"),
                outage_time: Some(REROUTE_VIA_PEER_TIME),
                sessions_lost: Some(0),
            }
        } else {
            let effect = if down < site.interfaces.len() {
                format!(
                    "node {active} keeps forwarding on the other interfaces; this one is out of service until repaired"
                )
            } else {
                "forwarding stops until it is repaired".to_owned()
            };
            FailurePrediction::outage(component, effect, site.session_count)
        }
    }
}

/// The tracked neighbours and networks that `standby` seems unable to reach although `active` can.
fn unreachable_networks(standby: &NodeFacts, active: Option<&NodeFacts>) -> Vec<String> {
    // Compare addresses only: the two nodes may have different device names.
    let address = |neighbor: &String| neighbor.split(" on ").next().map(str::to_owned);
    let lost_there = active.iter().flat_map(|node| &node.neighbors_lost);
    let lost_there: Vec<_> = lost_there.map(address).collect();
    let neighbors = standby.neighbors_lost.iter();
    let neighbors = neighbors.filter(|neighbor| !lost_there.contains(&address(neighbor)));
    // Missing advertisements prove nothing if the active node has a link down, or if hosts on that network still reply.
    let has_links = active.is_none_or(|node| node.interfaces_down.is_empty());
    let deaf = standby.missing_adverts_on.iter();
    let deaf = deaf.filter(|device| has_links && !standby.filtered_adverts_on.contains(device));
    let networks = deaf.map(|device| format!("the network on {device}"));
    let vlans = standby.links_where_only_peer_gets_replies();
    let vlans = vlans.filter(|it| !standby.interfaces_down.contains(&it.link));
    let vlans = vlans.map(|it| format!("the network of {}", it.description));
    neighbors.cloned().chain(networks).chain(vlans).collect()
}
