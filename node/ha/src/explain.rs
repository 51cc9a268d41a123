//! What would happen if a part of the site failed now: from the same facts as the verdict.

mod between;

use core::time::Duration;

use types::Name;

use crate::readiness::NodeRole;
use crate::verdict::{NodeFacts, PairFacts};

/// The kernel's word on a link may be late; its flags are read this often anyway.
const LINK_EVENT: Duration = Duration::from_millis(20);
/// For both nodes to agree on whose link is used.
const FABRIC: Duration = Duration::from_millis(20);

/// How fast a silent node is replaced, by the timers that run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Timers {
    /// Between two heartbeats on the HA links.
    pub heartbeat: Duration,
    /// Between two advertisements.
    pub advertisement: Duration,
    /// The detection time of BFD between the nodes, while that is up on every interface.
    pub bfd: Option<Duration>,
    /// What the standby waits longer, by its priority (RFC 9568 §6.1).
    pub skew: Duration,
}

impl Timers {
    /// From the last sign of a node's life to its successor's first packet.
    fn takeover(self, hears_heartbeats: bool) -> Duration {
        let silence = if hears_heartbeats {
            (self.heartbeat * 3).max(self.advertisement * 3 / 2)
        } else {
            self.advertisement * 3
        };
        let by_timers = silence + self.skew;
        self.bfd.map_or(by_timers, |bfd| bfd.min(by_timers))
    }
}

/// Everything that the answers depend on.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    /// Both nodes.
    pub facts: &'a PairFacts,
    /// Sessions that packets of now belong to; `None` where the active node has them, and they do not reach this one.
    pub sessions: Option<u64>,
    /// The shared interfaces.
    pub interfaces: &'a [Name],
    /// How fast a silent node is replaced.
    pub timers: Timers,
    /// A shared interface on which the other node answers, though it is not heard on any HA link.
    pub answers_on: Option<&'a Name>,
}

/// A part of the site.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Part {
    /// The node that forwards.
    Active(String),
    /// The one that stands by.
    Standby(String),
    /// A shared interface of the node that forwards.
    Interface(Name),
    /// An HA link.
    HaLink(Name),
    /// The witness.
    Witness(String),
}

/// What would come of its failure.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Consequence {
    /// What fails.
    pub part: Part,
    /// What happens then, in a sentence.
    pub effect: String,
    /// For how long packets would not pass; `None` until somebody mends it.
    pub gap: Option<Duration>,
    /// Sessions that would not go on, at most; `None` if this node cannot know.
    pub sessions_lost: Option<u64>,
}

/// Goes through all parts, the gravest first. Total and pure.
pub fn explain(site: &Site<'_>) -> Vec<Consequence> {
    let facts = site.facts;
    let here = &facts.here;
    let there = facts.peer.as_ref();
    let there_name = there.map_or("the other node", |peer| &*peer.name);
    let report = there.and_then(|peer| peer.report.as_ref());
    let is_active = here.active.is_some();
    if !is_active && there.is_none_or(|peer| peer.heard && peer.active.is_none()) {
        return site.nobody_is_active();
    }
    let (active, standby) = if is_active {
        ((&*here.name, Some(here)), (there_name, report))
    } else {
        ((there_name, report), (&*here.name, Some(here)))
    };
    let heir = Heir::of(standby, site, active);
    let mut all = vec![site.active_fails(active.0, &heir)];
    if there.is_some() {
        all.push(site.standby_fails(standby.0, active.0, &heir));
    }
    let interface = |name: &Name| heir.takes_interface(name, site);
    all.extend(site.interfaces.iter().map(interface));
    all.extend(facts.links.iter().map(|link| site.link_fails(&link.name)));
    all.extend(
        facts
            .witness
            .as_ref()
            .map(|witness| site.witness_fails(witness)),
    );
    all
}

/// Who would forward next.
struct Heir {
    name: String,
    /// Whether it could forward.
    serves: bool,
    /// What would not go on there.
    lost: Option<u64>,
    /// Where it answers, when it is heard nowhere else.
    answers_on: Option<Name>,
    lacks: Option<NodeRole>,
    /// Interfaces that are down there.
    without: Vec<Name>,
    /// Tracked neighbours and networks that it alone does not reach.
    unreached: Vec<String>,
    /// Who forwards now, and the interfaces that are down there.
    before: (String, Vec<Name>),
}

impl Heir {
    fn of(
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
        let (serves, lost) = match standby.map(|standby| standby.role) {
            Some(NodeRole::StandbyReady) => (true, untold),
            Some(NodeRole::Failed) if has_link && holds_everything => (true, untold),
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
        let lacks = standby.map(|standby| standby.role);
        // The devices that lead there may have other names.
        let address = |neighbor: &String| neighbor.split(" on ").next().map(str::to_owned);
        let lost_here = active.iter().flat_map(|node| &node.neighbors_lost);
        let lost_here: Vec<_> = lost_here.map(address).collect();
        let reached = |neighbor: &&String| !lost_here.contains(&address(neighbor));
        let without_a_way = standby.iter().flat_map(|node| &node.neighbors_lost);
        // Nobody hears an active node where it has no link.
        let deaf = standby.iter().flat_map(|node| &node.interfaces_deaf);
        let deaf = deaf.filter(|_| down(active).is_empty());
        let networks = deaf.map(|device| format!("the network on {device}"));
        Self {
            unreached: without_a_way
                .filter(reached)
                .cloned()
                .chain(networks)
                .collect(),
            name: name.to_owned(),
            serves,
            lost,
            answers_on: answers_on.cloned(),
            lacks: lacks.filter(|role| *role != NodeRole::StandbyReady),
            without,
            before: (active_name.to_owned(), down(active)),
        }
    }

    /// Interfaces that are down on the active node alone.
    fn lent(&self) -> impl Iterator<Item = &Name> {
        let (_, down) = &self.before;
        down.iter().filter(|name| !self.without.contains(name))
    }

    fn takes_over(&self) -> String {
        let taken = self.takes_it();
        if self.unreached.is_empty() {
            return taken;
        }
        let unreached = self.unreached.join(" and ");
        format!("{taken}, and may not reach {unreached}")
    }

    /// Without a way to what the site needs, packets pass to nobody.
    fn gap(&self, gap: Duration) -> Option<Duration> {
        self.unreached.is_empty().then_some(gap)
    }

    fn takes_it(&self) -> String {
        let Self { name, lacks, .. } = self;
        if let Some(interface) = &self.answers_on {
            return format!(
                "node {name} takes over: it is not heard on any HA link, but answers on {interface}"
            );
        }
        match (lacks, self.without.as_slice()) {
            (None, _) => format!("node {name} takes over"),
            (Some(NodeRole::Failed), down) if !down.is_empty() => {
                let down: Vec<_> = down.iter().map(Name::as_str).collect();
                format!(
                    "node {name} takes over, but nothing passes on {} until that is mended",
                    down.join(" and ")
                )
            }
            (Some(role), _) => format!("node {name} takes over, though it is {role}"),
        }
    }

    /// The role goes to whoever has more links then.
    fn takes_interface(&self, interface: &Name, site: &Site<'_>) -> Consequence {
        let part = Part::Interface(interface.clone());
        let (active, down) = &self.before;
        if down.contains(interface) {
            return Consequence {
                part,
                effect: format!("nothing changes: it is down on node {active} now"),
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
                gap: self.gap(if self.answers_on.is_some() {
                    LINK_EVENT + site.timers.skew
                } else {
                    LINK_EVENT
                }),
                sessions_lost: self.lost,
            }
        } else if self.serves && lends {
            Consequence {
                part,
                effect: format!("node {active} goes on, by node {}'s link", self.name),
                gap: Some(FABRIC),
                sessions_lost: Some(0),
            }
        } else {
            Consequence {
                part,
                effect: if down < site.interfaces.len() {
                    format!(
                        "node {active} goes on with the others; nobody serves this one until it is mended"
                    )
                } else {
                    "nobody forwards until it is mended".to_owned()
                },
                gap: None,
                sessions_lost: site.sessions,
            }
        }
    }
}

impl Site<'_> {
    /// There is nothing to lose.
    fn nobody_is_active(&self) -> Vec<Consequence> {
        let facts = self.facts;
        let there = facts.peer.iter().map(|peer| &peer.name);
        let nodes = core::iter::once(&facts.here.name).chain(there);
        let unchanged = |name: &String| Consequence {
            part: Part::Standby(name.clone()),
            effect: "nothing changes: no node forwards now, see 'tandem show ha'".to_owned(),
            gap: None,
            sessions_lost: Some(0),
        };
        nodes.map(unchanged).collect()
    }

    fn active_fails(&self, name: &str, heir: &Heir) -> Consequence {
        let part = Part::Active(name.to_owned());
        if !heir.serves {
            return Consequence {
                part,
                effect: match self.facts.peer {
                    Some(_) => "nobody forwards until it is back",
                    None => "nobody forwards until it is back, unless another router has the same virtual addresses",
                }
                .to_owned(),
                gap: None,
                sessions_lost: self.sessions,
            };
        }
        let hears = self.facts.links.iter().any(|link| link.up);
        // Whoever lacks a link lets others go first.
        let courtesy = match heir.lacks {
            Some(NodeRole::Failed) => self.timers.advertisement * 5,
            Some(_) | None => Duration::ZERO,
        };
        Consequence {
            part,
            effect: format!("{}{}", heir.takes_over(), self.without_a_node()),
            gap: heir.gap(self.timers.takeover(hears) + courtesy),
            sessions_lost: heir.lost,
        }
    }

    fn standby_fails(&self, name: &str, active: &str, heir: &Heir) -> Consequence {
        let part = Part::Standby(name.to_owned());
        let lent: Vec<_> = heir.lent().map(Name::as_str).collect();
        if !lent.is_empty() && self.facts.links.iter().any(|link| link.up) {
            let lent = lent.join(" and ");
            return Consequence {
                part,
                effect: format!(
                    "node {active} uses its link on {lent}: nothing passes there until one of the two is mended"
                ),
                gap: None,
                sessions_lost: self.sessions,
            };
        }
        Consequence {
            part,
            effect: format!(
                "node {active} goes on, unprotected{}",
                self.without_a_node()
            ),
            gap: Some(Duration::ZERO),
            sessions_lost: Some(0),
        }
    }

    /// Two members have to agree, and one of three is left out.
    fn without_a_node(&self) -> &'static str {
        let witness = self.facts.witness.as_ref();
        if witness.is_some_and(|witness| witness.votes && witness.trouble.is_none()) {
            ""
        } else {
            "; the configuration is read-only until both are back, or the policy of node.toml decides"
        }
    }
}

#[cfg(test)]
mod tests;
