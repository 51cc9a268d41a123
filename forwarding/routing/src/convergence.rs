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
        /// When the hold started.
        since: Instant,
        /// Descriptions of the conditions that are still awaited.
        awaited: Vec<String>,
    },
    /// The daemons have converged, but stale routes are retained while the last updates arrive from zebra.
    Settling {
        /// When the hold started.
        since: Instant,
        /// When a stale route was last confirmed, or settling started.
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
pub enum Progress {
    /// The daemons still wait for the described conditions.
    Awaits(Vec<String>),
    /// All neighbours have sent their routes: End-of-RIB was received, or the adjacencies are full.
    Complete {
        /// The number of the protocol's routes that zebra has selected.
        routes: usize,
    },
}

/// A report that a protocol's hold has ended and its stale routes were removed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Sweep {
    /// The protocol.
    pub origin: Origin,
    /// Why the hold ended.
    pub cause: SweepCause,
    /// How long the stale routes were retained.
    pub held_for: Duration,
    /// The number of stale routes removed.
    pub swept: usize,
    /// The number of the protocol's routes that remain.
    pub kept: usize,
}

/// Why stale routes were removed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum SweepCause {
    /// The protocol has converged.
    Converged,
    /// The hold time expired while the protocol still waited for these conditions.
    HoldTime(Vec<String>),
    /// The protocol is not configured.
    NotConfigured,
}

impl Convergence {
    /// When the current hold of stale routes started; `None` if there is none.
    pub const fn holds_since(&self) -> Option<Instant> {
        match self {
            Self::Waiting { since, .. } | Self::Settling { since, .. } => Some(*since),
            Self::Converged { .. } => None,
        }
    }

    /// Descriptions of the conditions that convergence still waits for.
    pub fn awaited(&self) -> Vec<String> {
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

    /// Returns to the initial state, but keeps the hold's start time, so that a daemon that keeps crashing cannot
    /// retain routes forever.
    pub(crate) fn restart(&mut self, now: Instant) {
        *self = Self::initial(self.holds_since().unwrap_or(now));
    }

    /// Records that a stale route was confirmed, which restarts the quiet period.
    pub(crate) const fn confirmed(&mut self, now: Instant) {
        if let Self::Settling { quiet_since, .. } = self {
            *quiet_since = now;
        }
    }

    /// Applies a progress report, given that `arrived` routes have been received from zebra. Returns whether the
    /// protocol has now converged.
    pub(crate) fn on_progress(
        &mut self,
        (origin, progress): (Origin, Progress),
        arrived: usize,
        now: Instant,
    ) -> bool {
        match (&*self, progress) {
            (Self::Converged { .. }, Progress::Awaits(_) | Progress::Complete { .. }) => {}
            (
                &Self::Waiting { since, .. } | &Self::Settling { since, .. },
                Progress::Awaits(awaited),
            ) => {
                *self = Self::Waiting { since, awaited };
            }
            (&Self::Waiting { since, .. }, Progress::Complete { .. }) => {
                let quiet_since = now;
                *self = Self::Settling { since, quiet_since };
            }
            (&Self::Settling { quiet_since, .. }, Progress::Complete { routes }) => {
                return arrived >= routes
                    && now.saturating_since(quiet_since) >= settling_time(origin);
            }
        }
        false
    }
}

const fn settling_time(origin: Origin) -> Duration {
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
