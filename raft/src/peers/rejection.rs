//! Records why this member and another reject each other.
//!
//! Members retry continuously, so a reason is logged once, and only if it persists. It is normal
//! for a new member to be rejected briefly, until the others learn of it.

use core::time::Duration;

use types::{Instant, NodeId};

/// A rejection that recurs this long after its first occurrence counts as persistent.
const PERSISTENT_AFTER: Duration = Duration::from_secs(2);
/// A rejection that has not recurred for this long is no longer reported as current.
const STALE_AFTER: Duration = Duration::from_secs(5);
/// A rejection that has not recurred for this long is forgotten, and is logged again if it returns.
const FORGET_AFTER: Duration = Duration::from_mins(1);
/// The maximum number of stored reasons. Other members supply the texts, so the number must be bounded.
const MAX_REASONS: usize = 32;

/// Recent rejection reasons, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Rejections(Vec<Reason>);

#[derive(Debug)]
struct Reason {
    node: NodeId,
    text: String,
    first: Instant,
    last: Instant,
    is_logged: bool,
}

impl Rejections {
    /// Records a rejection between `node` and this member. `text` must be identical for the same cause. Returns whether
    /// to log it now.
    pub(crate) fn record(&mut self, node: NodeId, text: &str, now: Instant) -> bool {
        self.0
            .retain(|known| now.saturating_since(known.last) < FORGET_AFTER);
        let mut known = self.0.iter_mut();
        let Some(known) = known.find(|known| known.node == node && known.text == text) else {
            if self.0.len() == MAX_REASONS {
                self.0.remove(0);
            }
            self.0.push(Reason {
                node,
                text: text.to_owned(),
                first: now,
                last: now,
                is_logged: false,
            });
            return false;
        };
        known.last = now;
        let should_log = !known.is_logged && now.saturating_since(known.first) >= PERSISTENT_AFTER;
        known.is_logged |= should_log;
        should_log
    }

    /// The latest persistent reason why `node` and this member currently reject each other.
    pub(crate) fn current_reason(&self, node: NodeId, now: Instant) -> Option<&str> {
        let reasons = self.0.iter().filter(|known| {
            known.node == node
                && known.last.saturating_since(known.first) >= PERSISTENT_AFTER
                && now.saturating_since(known.last) < STALE_AFTER
        });
        let latest = reasons.max_by_key(|known| known.last);
        latest.map(|known| known.text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeId = NodeId(1);

    fn at(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    #[test]
    fn persistent_rejection_is_logged_once() {
        let mut rejections = Rejections::default();
        let logged: Vec<_> = (0..100)
            .map(|tenth| tenth * 100)
            .filter(|&millis| rejections.record(A, "too old", at(millis)))
            .collect();
        assert_eq!(logged, [2_000]);
    }

    #[test]
    fn rejections_are_tracked_per_member_and_reason() {
        let mut rejections = Rejections::default();
        for millis in (0..2_000).step_by(500) {
            assert!(!rejections.record(A, "no member", at(millis)));
            assert!(!rejections.record(A, "too old", at(millis + 100)));
        }
        assert!(
            !rejections.record(NodeId(2), "too old", at(2_000)),
            "another member"
        );
        assert!(rejections.record(A, "no member", at(2_000)));
        assert!(rejections.record(A, "too old", at(2_100)));
    }

    #[test]
    fn expired_rejection_is_logged_again_when_it_recurs() {
        let mut rejections = Rejections::default();
        assert!(!rejections.record(A, "no member", at(0)));
        assert!(
            !rejections.record(A, "no member", at(60_000)),
            "it had passed"
        );
        assert!(rejections.record(A, "no member", at(62_000)));
        assert!(
            !rejections.record(A, "no member", at(64_000)),
            "already logged"
        );
        assert!(
            !rejections.record(A, "no member", at(124_000)),
            "it had passed"
        );
        assert!(rejections.record(A, "no member", at(126_000)));
    }

    #[test]
    fn persistent_rejection_is_reported_until_it_stops_recurring() {
        let mut rejections = Rejections::default();
        let with = |rejections: &Rejections, node, millis| {
            rejections
                .current_reason(node, at(millis))
                .map(str::to_owned)
        };
        assert!(!rejections.record(A, "too old", at(0)));
        assert_eq!(with(&rejections, A, 0), None, "it may pass");
        assert!(rejections.record(A, "too old", at(2_000)));
        assert_eq!(with(&rejections, A, 2_100).as_deref(), Some("too old"));
        assert_eq!(with(&rejections, NodeId(2), 2_100), None);
        assert_eq!(
            with(&rejections, A, 7_000),
            None,
            "the rejection has stopped"
        );
    }

    #[test]
    fn number_of_stored_rejection_reasons_is_bounded() {
        let mut rejections = Rejections::default();
        for number in 0..1_000 {
            assert!(!rejections.record(A, &number.to_string(), at(number)));
        }
        assert_eq!(rejections.0.len(), MAX_REASONS);
    }
}
