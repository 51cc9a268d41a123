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
    /// Its stale routes are held.
    Waiting {
        /// Since when they are.
        since: Instant,
        /// What it waits for, in words.
        awaited: Vec<String>,
    },
    /// The same, while the last routes are on their way.
    Settling {
        /// Since when they are held.
        since: Instant,
        /// Since when none was confirmed.
        quiet_since: Instant,
    },
    /// It has no stale routes.
    Converged {
        /// Since when.
        since: Instant,
    },
}

/// What the daemons of a protocol say of themselves.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Progress {
    /// They wait for this, in words.
    Awaits(Vec<String>),
    /// They have heard everybody: End-of-RIB, or full adjacencies.
    Complete {
        /// How many of their routes zebra has selected.
        routes: usize,
    },
}

/// The end of a hold.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Sweep {
    /// Of which protocol.
    pub origin: Origin,
    /// Why now.
    pub cause: SweepCause,
    /// How long it has lasted.
    pub held_for: Duration,
    /// Stale routes that were taken out.
    pub swept: usize,
    /// Routes that are left.
    pub kept: usize,
}

/// Why stale routes were given up.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum SweepCause {
    /// Their protocol has converged.
    Converged,
    /// It has not, in time: it still waited for this.
    HoldTime(Vec<String>),
    /// The configuration has no such protocol.
    NotConfigured,
}

impl Convergence {
    /// Since when stale routes are held; `None` if none are.
    pub const fn holds_since(&self) -> Option<Instant> {
        match self {
            Self::Waiting { since, .. } | Self::Settling { since, .. } => Some(*since),
            Self::Converged { .. } => None,
        }
    }

    /// What it waits for.
    pub fn awaited(&self) -> Vec<String> {
        match self {
            Self::Waiting { awaited, .. } => awaited.clone(),
            Self::Settling { .. } => vec!["the last routes".to_owned()],
            Self::Converged { .. } => Vec::new(),
        }
    }

    pub(crate) fn begun(now: Instant) -> Self {
        Self::Waiting {
            since: now,
            awaited: vec!["the routing stack".to_owned()],
        }
    }

    /// From the beginning, but for the time: a daemon that ends again and again holds nothing for ever.
    pub(crate) fn restart(&mut self, now: Instant) {
        *self = Self::begun(self.holds_since().unwrap_or(now));
    }

    /// A stale route was confirmed.
    pub(crate) const fn confirmed(&mut self, now: Instant) {
        if let Self::Settling { quiet_since, .. } = self {
            *quiet_since = now;
        }
    }

    /// Whether the protocol has converged by this word, when `arrived` of its routes are here.
    pub(crate) fn hear(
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
                return arrived >= routes && now.saturating_since(quiet_since) >= settling(origin);
            }
        }
        false
    }
}

const fn settling(origin: Origin) -> Duration {
    match origin {
        // A neighbour names the new adjacency up to `MinLSInterval` later (RFC 2328 appendix B); then paths are computed.
        Origin::Ospf => Duration::from_secs(8),
        Origin::Connected
        | Origin::Static
        | Origin::Bgp
        | Origin::Isis
        | Origin::Rip
        | Origin::Other => Duration::from_secs(2),
    }
}
