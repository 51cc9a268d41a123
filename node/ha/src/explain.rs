//! Predicts the effect of each single failure, from the same inputs as the HA verdict.

mod failover_target;
mod links_and_witness;

use core::time::Duration;

use types::Name;

use crate::readiness::NodeRole;
use crate::verdict::PairFacts;
use failover_target::FailoverTarget;

/// Failure detection times under the running timers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Timers {
    /// Between two heartbeats on the HA links.
    pub heartbeat: Duration,
    /// Between two advertisements.
    pub advertisement: Duration,
    /// The detection time of liveness probes or BFD between the nodes, while either works on every interface.
    pub detection: Option<Duration>,
    /// What the standby waits longer, by its priority (RFC 9568 §6.1).
    pub skew: Duration,
    /// For how long a conflict probe keeps the standby back, where those may be all that it hears; else zero.
    pub held: Duration,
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
        self.detection
            .map_or(by_timers, |time| time.min(by_timers))
            .max(self.held)
    }
}

/// Inputs to the predictions.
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

/// The predicted effect of a failure.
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
    let target = FailoverTarget::of(standby, site, active);
    let mut all = vec![site.active_fails(active.0, &target)];
    if there.is_some() {
        all.push(site.standby_fails(standby.0, active.0, &target));
    }
    let interface = |name: &Name| target.takes_interface(name, site);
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

impl Site<'_> {
    /// There is nothing to lose.
    fn nobody_is_active(&self) -> Vec<Consequence> {
        let facts = self.facts;
        let there = facts.peer.iter().map(|peer| &peer.name);
        let nodes = core::iter::once(&facts.here.name).chain(there);
        let unchanged = |name: &String| Consequence {
            part: Part::Standby(name.clone()),
            effect: "no change: no node is forwarding; see 'tandem show ha'".to_owned(),
            gap: None,
            sessions_lost: Some(0),
        };
        nodes.map(unchanged).collect()
    }

    fn active_fails(&self, name: &str, target: &FailoverTarget) -> Consequence {
        let part = Part::Active(name.to_owned());
        if !target.serves {
            return Consequence {
                part,
                effect: match self.facts.peer {
                    Some(_) => "forwarding stops until it recovers",
                    None => "forwarding stops until it recovers, unless another router has the same virtual addresses",
                }
                .to_owned(),
                gap: None,
                sessions_lost: self.sessions,
            };
        }
        let hears = self.facts.links.iter().any(|link| link.up);
        // Whoever lacks a link lets others go first.
        let courtesy = match target.lacks {
            Some(NodeRole::Failed) => self.timers.advertisement * 5,
            Some(_) | None => Duration::ZERO,
        };
        Consequence {
            part,
            effect: format!("{}{}", target.takes_over(), self.without_a_node()),
            gap: target.gap(self.timers.takeover(hears) + courtesy),
            sessions_lost: target.lost,
        }
    }

    fn standby_fails(&self, name: &str, active: &str, target: &FailoverTarget) -> Consequence {
        let part = Part::Standby(name.to_owned());
        let lent: Vec<_> = target.lent().map(Name::as_str).collect();
        if !lent.is_empty() && self.facts.links.iter().any(|link| link.up) {
            let lent = lent.join(" and ");
            return Consequence {
                part,
                effect: format!(
                    "node {active} uses its link on {lent}: traffic there stops until either is repaired"
                ),
                gap: None,
                sessions_lost: self.sessions,
            };
        }
        Consequence {
            part,
            effect: format!(
                "node {active} keeps forwarding, unprotected{}",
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
            "; the configuration is read-only until both nodes are up or the without-quorum policy in node.toml applies"
        }
    }
}

#[cfg(test)]
mod tests;
