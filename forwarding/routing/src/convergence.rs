//! Detects that a protocol has converged, so that its stale routes can be removed.
//!
//! ```text
//!  Waiting ── all neighbours done ──► Settling ── quiet, caught up with zebra ──► Converged
//!     └───────────────────────── hold time expired ──────────────────────────────────┘
//! ```
//!
//! Zebra sends no end marker. "Quiet" means that no stale route is being refreshed, because a full
//! table never stops changing.

use core::time::Duration;

use fib::Origin;
use types::Instant;

/// The convergence state of a protocol.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Convergence {
    /// The protocol has not converged, and its stale routes are retained.
    Waiting {
        /// When the retention of the protocol's stale routes started.
        since: Instant,
        /// Descriptions of the conditions that must still be met for convergence.
        awaited: Vec<String>,
    },
    /// The daemons have converged, but stale routes are retained while the last updates arrive from zebra.
    Settling {
        /// When the retention of the protocol's stale routes started.
        since: Instant,
        /// When a stale route was last refreshed, or else when this state was entered.
        quiet_since: Instant,
    },
    /// The protocol has converged, and has no stale routes.
    Converged {
        /// When the protocol converged.
        since: Instant,
    },
}

/// The convergence progress that a protocol's daemons report.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ConvergenceProgress {
    /// The daemons have not converged; each string describes an unmet condition.
    Waiting(Vec<String>),
    /// The daemon has all routes, and is still selecting among them. This extends the hold.
    Selecting,
    /// All neighbours have sent their routes: End-of-RIB was received, or the adjacencies are full.
    Complete {
        /// The number of the protocol's routes that zebra has selected.
        routes: usize,
    },
}

/// A report that a routing protocol's stale routes were removed, which ends their retention.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct StaleRouteSweep {
    /// The routing protocol whose stale routes were removed.
    pub origin: Origin,
    /// Why the stale routes were removed.
    pub cause: SweepCause,
    /// How long the stale routes were retained.
    pub retention_time: Duration,
    /// The number of routes that the protocol lost during the hold, because none of their next hops came back.
    pub routes_removed: usize,
    /// The number of the protocol's routes that remain.
    pub routes_kept: usize,
}

/// Why stale routes were removed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum SweepCause {
    /// The protocol has converged.
    Converged,
    /// The hold time of the stale routes expired while these convergence conditions were unmet.
    HoldTimeExpired(Vec<String>),
    /// The protocol is not configured.
    NotConfigured,
}

impl Convergence {
    /// When the current retention of a protocol's stale routes started; `None` if there is none.
    pub const fn stale_routes_held_since(&self) -> Option<Instant> {
        match self {
            Self::Waiting { since, .. } | Self::Settling { since, .. } => Some(*since),
            Self::Converged { .. } => None,
        }
    }

    /// Descriptions of the conditions that convergence still waits for.
    pub fn unmet_conditions(&self) -> Vec<String> {
        match self {
            Self::Waiting { awaited, .. } => awaited.clone(),
            Self::Settling { .. } => vec!["the last routes".to_owned()],
            Self::Converged { .. } => Vec::new(),
        }
    }

    pub(crate) fn initial(now: Instant) -> Self {
        Self::Waiting {
            since: now,
            awaited: vec!["the routing stack".to_owned()],
        }
    }

    /// Returns to the initial waiting state. A running hold of stale routes keeps its start time, so that a daemon that
    /// keeps crashing cannot retain routes forever.
    pub(crate) fn restart(&mut self, now: Instant) {
        *self = Self::initial(self.stale_routes_held_since().unwrap_or(now));
    }

    /// Records that zebra has advertised a stale route again, which restarts the quiet period required for convergence.
    pub(crate) const fn on_route_refreshed(&mut self, now: Instant) {
        if let Self::Settling { quiet_since, .. } = self {
            *quiet_since = now;
        }
    }

    /// Applies a progress report, given that `arrived` routes have been received from zebra. Returns whether the
    /// protocol has now converged.
    pub(crate) fn on_progress(
        &mut self,
        (origin, progress): (Origin, ConvergenceProgress),
        arrived: usize,
        now: Instant,
    ) -> bool {
        let Some(since) = self.stale_routes_held_since() else {
            return false;
        };
        match (progress, &*self) {
            (ConvergenceProgress::Waiting(awaited), _) => *self = Self::Waiting { since, awaited },
            (ConvergenceProgress::Selecting, _) => {
                let awaited = vec!["the selection of paths".to_owned()];
                *self = Self::Waiting { since, awaited };
            }
            (ConvergenceProgress::Complete { routes }, &Self::Settling { quiet_since, .. }) => {
                let quiet_for = now.saturating_since(quiet_since);
                return arrived >= routes && quiet_for >= settling_time(origin, routes);
            }
            (ConvergenceProgress::Complete { .. }, _) => {
                let quiet_since = now;
                *self = Self::Settling { since, quiet_since };
            }
        }
        false
    }
}

/// How long the arrival of a table may pause once `routes` of it have arrived, because zebra works through its queue.
pub(crate) fn longest_pause_in_table(routes: usize) -> Duration {
    Duration::from_secs((routes / 10_000).min(10) as u64)
}

/// How long after its daemon has heard a neighbour, and after the last stale route was refreshed, routes may still arrive.
pub(crate) fn settling_time(origin: Origin, routes: usize) -> Duration {
    route_computation_time(origin) + longest_pause_in_table(routes)
}

const fn route_computation_time(origin: Origin) -> Duration {
    match origin {
        // A neighbour advertises the new adjacency up to `MinLSInterval` later (RFC 2328 appendix B), and only then are
        // paths computed.
        Origin::Ospf => Duration::from_secs(8),
        Origin::Connected
        | Origin::Static
        | Origin::Bgp
        | Origin::Isis
        | Origin::Rip
        | Origin::Other => Duration::from_secs(2),
    }
}
