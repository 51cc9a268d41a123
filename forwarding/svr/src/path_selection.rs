//! Ranks paths for a session and decides when it moves to another.

use core::time::Duration;

use types::Name;

use crate::link_test::MeasuredQuality;
use crate::path::{PathState, Status};
use crate::plan::PathPlan;

/// The policy that selects a peer and a path for the sessions of a service.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct PathPreference {
    /// The peers that can deliver the service, the preferred one first.
    pub peers: Vec<Name>,
    /// The cost of each path label (vector); `None` for a label whose paths are never used. Unlisted labels cost more
    /// than all listed ones.
    pub path_label_costs: Vec<(Name, Option<u32>)>,
    /// The quality limits that a path must meet; `None` if quality is ignored.
    pub sla: Option<Sla>,
    /// The conditions under which an existing session moves to another path.
    pub resiliency: PathFailoverMode,
}

/// The service-level limits on a path's latency, jitter and loss.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Sla {
    /// The maximum one-way latency.
    pub max_latency: Duration,
    /// The maximum jitter; see [`MeasuredQuality::jitter`].
    pub max_jitter: Duration,
    /// The maximum loss, in hundredths of a percent.
    pub max_loss_basis_points: u16,
    /// Whether a path that exceeds the limits is still used when there is no better one.
    pub allows_noncompliant_fallback: bool,
}

/// The `session-resiliency` setting: when a session moves to another path.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum PathFailoverMode {
    /// A session stays on its initial path.
    #[default]
    None,
    /// A session leaves a path that is down or exceeds the SLA limits.
    Failover,
    /// A session leaves a path that is down or exceeds the SLA limits, and also moves whenever there is a better path.
    RevertibleFailover,
    /// A session leaves a path that is down or exceeds the SLA limits, and duplicates its datagrams on the next best.
    PacketDuplication,
}

/// The usability class of a path, best first.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum PathUsability {
    Good,
    Untried,
    ViolatesSla,
    HoldDown,
}

/// The sort key of a path, lowest first: usability, path label cost, position of the peer in the list, and adjacency
/// cost.
type PathRank = (PathUsability, u32, usize, u32);

impl PathPreference {
    /// Selects the best of `paths` for a new session. `spread` is a hash that breaks ties.
    pub fn choose_path<'a, T: Clone>(
        &self,
        paths: impl Iterator<Item = (T, &'a PathPlan, &'a PathState)> + Clone,
        spread: u16,
    ) -> Option<T> {
        let ranked = paths.filter_map(|(it, plan, state)| Some((it, self.rank(plan, state)?)));
        let best = ranked.clone().map(|(_, rank)| rank).min()?;
        let mut equals = ranked.filter(|(_, rank)| *rank == best);
        let position = usize::from(spread) % equals.clone().count();
        equals.nth(position).map(|(it, _)| it)
    }

    /// Whether a session should move from its current path `from` to the best available path `to`.
    pub fn should_switch_path(
        &self,
        from: (&PathPlan, &PathState),
        to: (&PathPlan, &PathState),
    ) -> bool {
        let Some(to) = self.rank(to.0, to.1) else {
            return false;
        };
        if !self.allows_path(from.0) {
            return true;
        }
        match (self.resiliency, self.rank(from.0, from.1)) {
            (PathFailoverMode::None, _) | (_, Some((PathUsability::Untried, ..))) => false,
            (_, None) => true,
            (PathFailoverMode::Failover | PathFailoverMode::PacketDuplication, Some(from)) => {
                to.0 < from.0
            }
            (PathFailoverMode::RevertibleFailover, Some(from)) => to < from,
        }
    }

    /// Whether the configuration allows the service's sessions on this path, whatever its status and quality.
    pub fn allows_path(&self, plan: &PathPlan) -> bool {
        self.peers.contains(&plan.peer) && self.path_label_cost(plan).is_some()
    }

    /// The sort key of a path; `None` if the path must not be used.
    fn rank(&self, plan: &PathPlan, state: &PathState) -> Option<PathRank> {
        let position = self.peers.iter().position(|peer| *peer == plan.peer)?;
        let limits = self.sla.zip(state.quality);
        let missed = limits.filter(|(sla, quality)| !sla.is_met_by(*quality));
        let class = match (state.status, missed) {
            (Status::Down, _) => return None,
            (_, Some((sla, _))) if !sla.allows_noncompliant_fallback => return None,
            (Status::HoldDown, _) => PathUsability::HoldDown,
            (Status::Up | Status::Unknown, Some(_)) => PathUsability::ViolatesSla,
            (Status::Unknown, None) => PathUsability::Untried,
            (Status::Up, None) => PathUsability::Good,
        };
        Some((class, self.path_label_cost(plan)?, position, plan.cost))
    }

    fn path_label_cost(&self, plan: &PathPlan) -> Option<u32> {
        let mut vectors = self.path_label_costs.iter();
        let named = vectors.find(|(name, _)| Some(name) == plan.path_label.as_ref());
        named.map_or(Some(u32::MAX), |(_, cost)| *cost)
    }
}

impl Sla {
    /// Whether a path of this quality is within the limits.
    pub fn is_met_by(self, quality: MeasuredQuality) -> bool {
        quality.latency <= self.max_latency
            && quality.jitter <= self.max_jitter
            && quality.loss_basis_points <= self.max_loss_basis_points
    }
}
