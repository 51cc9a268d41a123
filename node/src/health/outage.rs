//! Tracks the periods in which no node is active, for the HA verdict.
//!
//! Only an active node can test services such as DNS or PPPoE. After an outage, each node's status therefore lacks
//! their faults until the new active node has looked at them, and the peer reads that status up to a second later.

use std::time::Duration;

use types::Instant;

/// A shorter period without an active node is a takeover or a switchover, which leaves the verdict as it is.
const MIN_OUTAGE: Duration = Duration::from_secs(2);
/// The time allowed for a new active node to collect the faults of its services.
const SERVICE_CHECK_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum OutageTracker {
    /// This node has not seen an active node since it started.
    #[default]
    Starting,
    /// A node is active. A status from before this time says nothing about its services.
    Active { services_checked_at: Instant },
    Inactive {
        since: Instant,
        services_checked_at: Instant,
    },
}

impl OutageTracker {
    pub(super) fn update(&mut self, is_any_node_active: bool, now: Instant) {
        *self = match (*self, is_any_node_active) {
            (Self::Starting, true) => Self::Active {
                services_checked_at: Instant::START,
            },
            (
                Self::Active {
                    services_checked_at,
                },
                false,
            ) => Self::Inactive {
                since: now,
                services_checked_at,
            },
            (Self::Inactive { since, .. }, true) if now - since >= MIN_OUTAGE => Self::Active {
                services_checked_at: now + SERVICE_CHECK_TIME,
            },
            (
                Self::Inactive {
                    services_checked_at,
                    ..
                },
                true,
            ) => Self::Active {
                services_checked_at,
            },
            (unchanged, _) => unchanged,
        };
    }

    /// Whether a status from the time `at` may lack faults that began during the last outage.
    pub(super) fn may_lack_service_faults(self, at: Instant) -> bool {
        matches!(self, Self::Active { services_checked_at } if at < services_checked_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    fn tracker_after(changes: &[(u64, bool)]) -> OutageTracker {
        let mut tracker = OutageTracker::default();
        for (millis, is_active) in changes {
            tracker.update(*is_active, at(*millis));
        }
        tracker
    }

    #[test]
    fn status_from_an_outage_or_from_just_after_it_is_incomplete() {
        let outage = [(0, true), (1000, false), (2500, false), (3000, true)];
        // A second change of role does not end the wait.
        let then_switchover = [&outage[..], &[(3100, false), (3150, true)]].concat();
        for changes in [&outage[..], &then_switchover] {
            let tracker = tracker_after(changes);
            let is_incomplete = |it| tracker.may_lack_service_faults(at(it));
            let found = [2900, 3499, 3500].map(is_incomplete);
            assert_eq!(found, [true, true, false]);
        }
    }

    #[test]
    fn start_and_takeover_are_no_outage() {
        let start = [(0, false), (9000, true)];
        let takeover = [(0, true), (7100, false), (9000, true)];
        for changes in [&start[..], &takeover] {
            assert!(!tracker_after(changes).may_lack_service_faults(at(9000)));
        }
    }
}
