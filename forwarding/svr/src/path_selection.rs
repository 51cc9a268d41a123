//! Ranks paths for a session and decides when it moves to another.

use core::time::Duration;

use types::Name;

use crate::link_test::Quality;
use crate::path::{PathState, Status};
use crate::plan::PathPlan;

/// How a service is delivered by peers.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Preference {
    /// Who delivers it, the preferred one first.
    pub peers: Vec<Name>,
    /// What vectors cost; `None` for one that is never used. Those that are not here cost more than all that are.
    pub vectors: Vec<(Name, Option<u32>)>,
    /// What a path has to be like; `None` if its quality does not count.
    pub sla: Option<Sla>,
    /// When sessions move.
    pub resiliency: Resiliency,
}

/// Limits of a path's quality.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Sla {
    /// One way.
    pub max_latency: Duration,
    /// See [`Quality::jitter`].
    pub max_jitter: Duration,
    /// In hundredths of a percent.
    pub max_loss: u16,
    /// A path beyond the limits is better than none.
    pub is_best_effort: bool,
}

/// `session-resiliency`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Resiliency {
    /// A session stays where it has begun.
    #[default]
    None,
    /// It leaves a path that is down or beyond the limits.
    Failover,
    /// And goes to a better one whenever there is one.
    RevertibleFailover,
    /// As `Failover`, and its datagrams take the next best path as well.
    PacketDuplication,
}

/// What a path is good for, the best first.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Class {
    Good,
    Untried,
    Poor,
    Held,
}

/// The lower one is the better one: class, cost of the vector, place of the peer, cost of the adjacency.
type Rank = (Class, u32, usize, u32);

impl Preference {
    /// The best of `paths` for a new session; `spread` decides among equals.
    pub fn choose<'a, T: Clone>(
        &self,
        paths: impl Iterator<Item = (T, &'a PathPlan, &'a PathState)> + Clone,
        spread: u16,
    ) -> Option<T> {
        let ranked = paths.filter_map(|(it, plan, state)| Some((it, self.rank(plan, state)?)));
        let best = ranked.clone().map(|(_, rank)| rank).min()?;
        let mut equals = ranked.filter(|(_, rank)| *rank == best);
        let place = usize::from(spread) % equals.clone().count();
        equals.nth(place).map(|(it, _)| it)
    }

    /// Whether a session goes `from` its path `to` the best one there is.
    pub fn moves(&self, from: (&PathPlan, &PathState), to: (&PathPlan, &PathState)) -> bool {
        let Some(to) = self.rank(to.0, to.1) else {
            return false;
        };
        if !self.allows(from.0) {
            return true;
        }
        match (self.resiliency, self.rank(from.0, from.1)) {
            (Resiliency::None, _) | (_, Some((Class::Untried, ..))) => false,
            (_, None) => true,
            (Resiliency::Failover | Resiliency::PacketDuplication, Some(from)) => to.0 < from.0,
            (Resiliency::RevertibleFailover, Some(from)) => to < from,
        }
    }

    /// Whether the configuration lets the service's sessions be on this path, however it is doing.
    pub fn allows(&self, plan: &PathPlan) -> bool {
        self.peers.contains(&plan.peer) && self.vector_cost(plan).is_some()
    }

    /// `None` of a path that is not used.
    fn rank(&self, plan: &PathPlan, state: &PathState) -> Option<Rank> {
        let place = self.peers.iter().position(|peer| *peer == plan.peer)?;
        let limits = self.sla.zip(state.quality);
        let missed = limits.filter(|(sla, quality)| !sla.is_met_by(*quality));
        let class = match (state.status, missed) {
            (Status::Down, _) => return None,
            (_, Some((sla, _))) if !sla.is_best_effort => return None,
            (Status::Held, _) => Class::Held,
            (Status::Up | Status::Unknown, Some(_)) => Class::Poor,
            (Status::Unknown, None) => Class::Untried,
            (Status::Up, None) => Class::Good,
        };
        Some((class, self.vector_cost(plan)?, place, plan.cost))
    }

    fn vector_cost(&self, plan: &PathPlan) -> Option<u32> {
        let mut vectors = self.vectors.iter();
        let named = vectors.find(|(name, _)| Some(name) == plan.vector.as_ref());
        named.map_or(Some(u32::MAX), |(_, cost)| *cost)
    }
}

impl Sla {
    /// Whether a path of this quality is within the limits.
    pub fn is_met_by(self, quality: Quality) -> bool {
        quality.latency <= self.max_latency
            && quality.jitter <= self.max_jitter
            && quality.loss <= self.max_loss
    }
}
