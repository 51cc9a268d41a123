//! Records why this member and another reject each other.
//!
//! Members retry continuously, so a reason is logged once, and only if it persists. It is normal
//! for a new member to be rejected briefly, until the others learn of it.

use core::time::Duration;

use types::{Instant, NodeId};

/// How long two members must keep rejecting each other's RPCs before the rejection counts as persistent.
const REJECTION_PERSISTENT_AFTER: Duration = Duration::from_secs(2);
/// A rejection that has not recurred for this long is no longer reported as current.
const STOP_REPORTING_REJECTION_AFTER: Duration = Duration::from_secs(5);
/// A rejection that has not recurred for this long is forgotten, and is logged again if it returns.
const FORGET_REJECTION_AFTER: Duration = Duration::from_mins(1);
/// The maximum number of stored reasons. Other members supply the texts, so the number must be bounded.
const MAX_STORED_REJECTION_REASONS: usize = 32;

/// Recent rejection reasons, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RpcRejectionHistory(Vec<RejectionRecord>);

#[derive(Debug)]
struct RejectionRecord {
    node: NodeId,
    text: String,
    first_seen_at: Instant,
    last_seen_at: Instant,
    is_logged: bool,
}

impl RpcRejectionHistory {
    /// Records a rejection between `node` and this member. `text` must be identical for the same cause. Returns whether
    /// to log it now.
    pub(crate) fn record(&mut self, node: NodeId, text: &str, now: Instant) -> bool {
        self.0
            .retain(|known| now.saturating_since(known.last_seen_at) < FORGET_REJECTION_AFTER);
        let mut known = self.0.iter_mut();
        let Some(known) = known.find(|known| known.node == node && known.text == text) else {
            if self.0.len() == MAX_STORED_REJECTION_REASONS {
                self.0.remove(0);
            }
            self.0.push(RejectionRecord {
                node,
                text: text.to_owned(),
                first_seen_at: now,
                last_seen_at: now,
                is_logged: false,
            });
            return false;
        };
        known.last_seen_at = now;
        let should_log = !known.is_logged
            && now.saturating_since(known.first_seen_at) >= REJECTION_PERSISTENT_AFTER;
        known.is_logged |= should_log;
        should_log
    }

    /// The latest persistent reason why `node` and this member currently reject each other.
    pub(crate) fn current_reason(&self, node: NodeId, now: Instant) -> Option<&str> {
        let reasons = self.0.iter().filter(|known| {
            known.node == node
                && known.last_seen_at.saturating_since(known.first_seen_at)
                    >= REJECTION_PERSISTENT_AFTER
                && now.saturating_since(known.last_seen_at) < STOP_REPORTING_REJECTION_AFTER
        });
        let latest = reasons.max_by_key(|known| known.last_seen_at);
        latest.map(|known| known.text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE_A: NodeId = NodeId(1);

    fn instant_at_ms(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    #[test]
    fn persistent_rejection_is_logged_once() {
        let mut rejections = RpcRejectionHistory::default();
        let logged: Vec<_> = (0..100)
            .map(|tenth| tenth * 100)
            .filter(|&millis| rejections.record(NODE_A, "too old", instant_at_ms(millis)))
            .collect();
        assert_eq!(logged, [2_000]);
    }

    #[test]
    fn rejections_are_tracked_per_member_and_reason() {
        let mut rejections = RpcRejectionHistory::default();
        for millis in (0..2_000).step_by(500) {
            assert!(!rejections.record(NODE_A, "no member", instant_at_ms(millis)));
            assert!(!rejections.record(NODE_A, "too old", instant_at_ms(millis + 100)));
        }
        assert!(
            !rejections.record(NodeId(2), "too old", instant_at_ms(2_000)),
            "another member"
        );
        assert!(rejections.record(NODE_A, "no member", instant_at_ms(2_000)));
        assert!(rejections.record(NODE_A, "too old", instant_at_ms(2_100)));
    }

    #[test]
    fn expired_rejection_is_logged_again_when_it_recurs() {
        let mut rejections = RpcRejectionHistory::default();
        assert!(!rejections.record(NODE_A, "no member", instant_at_ms(0)));
        assert!(
            !rejections.record(NODE_A, "no member", instant_at_ms(60_000)),
            "it had passed"
        );
        assert!(rejections.record(NODE_A, "no member", instant_at_ms(62_000)));
        assert!(
            !rejections.record(NODE_A, "no member", instant_at_ms(64_000)),
            "already logged"
        );
        assert!(
            !rejections.record(NODE_A, "no member", instant_at_ms(124_000)),
            "it had passed"
        );
        assert!(rejections.record(NODE_A, "no member", instant_at_ms(126_000)));
    }

    #[test]
    fn persistent_rejection_is_reported_until_it_stops_recurring() {
        let mut rejections = RpcRejectionHistory::default();
        let with = |rejections: &RpcRejectionHistory, node, millis| {
            rejections
                .current_reason(node, instant_at_ms(millis))
                .map(str::to_owned)
        };
        assert!(!rejections.record(NODE_A, "too old", instant_at_ms(0)));
        assert_eq!(with(&rejections, NODE_A, 0), None, "it may pass");
        assert!(rejections.record(NODE_A, "too old", instant_at_ms(2_000)));
        assert_eq!(with(&rejections, NODE_A, 2_100).as_deref(), Some("too old"));
        assert_eq!(with(&rejections, NodeId(2), 2_100), None);
        assert_eq!(
            with(&rejections, NODE_A, 7_000),
            None,
            "the rejection has stopped"
        );
    }

    #[test]
    fn number_of_stored_rejection_reasons_is_bounded() {
        let mut rejections = RpcRejectionHistory::default();
        for number in 0..1_000 {
            assert!(!rejections.record(NODE_A, &number.to_string(), instant_at_ms(number)));
        }
        assert_eq!(rejections.0.len(), MAX_STORED_REJECTION_REASONS);
    }
}
