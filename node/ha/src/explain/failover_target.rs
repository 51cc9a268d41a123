//! Predicts which node would take over and what it could forward.

use core::time::Duration;

use types::Name;

use super::{Consequence, Part, Site};
use crate::readiness::NodeRole;
use crate::verdict::NodeFacts;

/// The kernel's word on a link may be late; its flags are read this often anyway.
pub(super) const LINK_EVENT: Duration = Duration::from_millis(20);
/// For both nodes to agree on whose link is used.
pub(super) const FABRIC: Duration = Duration::from_millis(20);

/// The node that would take over.
pub(super) struct FailoverTarget {
    name: String,
    /// Whether it could forward.
    pub(super) serves: bool,
    /// What would not go on there.
    pub(super) lost: Option<u64>,
    /// Where it answers, when it is heard nowhere else.
    answers_on: Option<Name>,
    pub(super) lacks: Option<NodeRole>,
    /// Interfaces that are down there.
    without: Vec<Name>,
    /// Tracked neighbours and networks that it alone does not reach.
    unreached: Vec<String>,
    /// Who forwards now, and the interfaces that are down there.
    before: (String, Vec<Name>),
}

impl FailoverTarget {
    pub(super) fn of(
        (name, standby): (&str, Option<&NodeFacts>),
        site: &Site<'_>,
        (active_name, active): (&str, Option<&NodeFacts>),
    ) -> Self {
        let down = |node: Option<&NodeFacts>| {
            node.map_or_else(Vec::new, |node| node.interfaces_down.clone())
        };
        let without = down(standby);
        let has_link = without.len() < site.interfaces.len();
        let holds_everything = standby.is_some_and(|standby| standby.holds_everything);
        let answers_on = site.answers_on.filter(|_| standby.is_none());
        // Of what has just changed the other node may not have heard.
        let pending = active.map_or(0, |active| active.pending);
        let untold = site.sessions.map(|all| pending.min(all));
        // Heartbeats are faster than reports: who has just given the role away has all that it had.
        let has_left = site
            .facts
            .peer
            .as_ref()
            .is_some_and(|it| it.heard && it.active.is_none());
        let role = standby.map(|standby| standby.role);
        let role = role.map(|it| {
            if has_left && it == NodeRole::Active {
                NodeRole::StandbyReady
            } else {
                it
            }
        });
        let (serves, lost) = match role {
            Some(NodeRole::StandbyReady) => (true, untold),
            Some(NodeRole::Failed) if has_link && holds_everything => (true, untold),
            Some(NodeRole::StandbyNotReady) if holds_everything => (true, untold),
            // Some of them will go on; which ones, nobody can say.
            Some(NodeRole::StandbyNotReady | NodeRole::Syncing | NodeRole::Isolated) => {
                (true, site.sessions)
            }
            Some(NodeRole::Failed) if has_link => (true, site.sessions),
            None if answers_on.is_some() => (true, site.sessions),
            Some(NodeRole::Active | NodeRole::Joining | NodeRole::Failed) | None => {
                (false, site.sessions)
            }
        };
        Self {
            unreached: standby.map(|it| unreached(it, active)).unwrap_or_default(),
            name: name.to_owned(),
            serves,
            lost,
            answers_on: answers_on.cloned(),
            lacks: role.filter(|role| *role != NodeRole::StandbyReady),
            without,
            before: (active_name.to_owned(), down(active)),
        }
    }

    /// Interfaces that are down on the active node alone.
    pub(super) fn lent(&self) -> impl Iterator<Item = &Name> {
        let (_, down) = &self.before;
        down.iter().filter(|name| !self.without.contains(name))
    }

    pub(super) fn takes_over(&self) -> String {
        let taken = self.takes_it();
        if self.unreached.is_empty() {
            return taken;
        }
        let unreached = self.unreached.join(" and ");
        format!("{taken}, and may not reach {unreached}")
    }

    /// Without a way to what the site needs, packets pass to nobody.
    pub(super) fn gap(&self, gap: Duration) -> Option<Duration> {
        self.unreached.is_empty().then_some(gap)
    }

    fn takes_it(&self) -> String {
        let Self { name, lacks, .. } = self;
        if let Some(interface) = &self.answers_on {
            return format!(
                "node {name} takes over: it is silent on every HA link, but answers on {interface}"
            );
        }
        match (lacks, self.without.as_slice()) {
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

    /// The role goes to whoever has more links then.
    pub(super) fn takes_interface(&self, interface: &Name, site: &Site<'_>) -> Consequence {
        let part = Part::Interface(interface.clone());
        let (active, down) = &self.before;
        if down.contains(interface) {
            return Consequence {
                part,
                effect: format!("no change: it is already down on node {active}"),
                gap: None,
                sessions_lost: Some(0),
            };
        }
        let down = down.len() + 1;
        let lends = self.answers_on.is_none() && !self.without.contains(interface);
        if self.serves && self.without.len() < down {
            Consequence {
                part,
                effect: self.takes_over(),
                gap: self.gap(
                    if self.answers_on.is_some() {
                        LINK_EVENT + site.timers.skew
                    } else {
                        LINK_EVENT
                    }
                    .max(site.timers.held),
                ),
                sessions_lost: self.lost,
            }
        } else if self.serves && lends {
            Consequence {
                part,
                effect: format!(
                    "node {active} keeps forwarding through node {}'s link",
                    self.name
                ),
                gap: Some(FABRIC),
                sessions_lost: Some(0),
            }
        } else {
            Consequence {
                part,
                effect: if down < site.interfaces.len() {
                    format!(
                        "node {active} keeps forwarding on the other interfaces; this one is out of service until repaired"
                    )
                } else {
                    "forwarding stops until it is repaired".to_owned()
                },
                gap: None,
                sessions_lost: site.sessions,
            }
        }
    }
}

/// Tracked neighbours and networks that the `standby` alone seems not to reach.
fn unreached(standby: &NodeFacts, active: Option<&NodeFacts>) -> Vec<String> {
    // The devices that lead there may have other names.
    let address = |neighbor: &String| neighbor.split(" on ").next().map(str::to_owned);
    let lost_there = active.iter().flat_map(|node| &node.neighbors_lost);
    let lost_there: Vec<_> = lost_there.map(address).collect();
    let neighbors = standby.neighbors_lost.iter();
    let neighbors = neighbors.filter(|neighbor| !lost_there.contains(&address(neighbor)));
    // Nobody hears an active node where it has no link; and where hosts answer, advertisements are all that is missing.
    let has_links = active.is_none_or(|node| node.interfaces_down.is_empty());
    let deaf = standby.interfaces_deaf.iter();
    let deaf = deaf.filter(|device| has_links && !standby.interfaces_reached.contains(device));
    let networks = deaf.map(|device| format!("the network on {device}"));
    let vlans = standby
        .isolated()
        .filter(|it| !standby.interfaces_down.contains(&it.link));
    let vlans = vlans.map(|it| format!("the network of {}", it.description));
    neighbors.cloned().chain(networks).chain(vlans).collect()
}
