//! The history of role changes, as each node recorded them.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, NodeId};

/// The record of a node taking or releasing the active role of a redundancy group.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RoleChange {
    /// The redundancy group.
    pub group: Name,
    /// The epoch that the node started or ended.
    pub epoch: Epoch,
    /// The node whose role changed.
    pub node: NodeId,
    /// The time of the node's decision, in Unix milliseconds by its own clock.
    pub at_unix_ms: u64,
    /// The reason for the change, as the VRRP state machine reports it.
    pub cause: String,
    /// The timing of the takeover, or `None` if the node released the role.
    pub takeover: Option<TakeoverPhases>,
}

/// The phases of a takeover, in microseconds before and after the decision.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct TakeoverPhases {
    /// Microseconds from the last packet of the former active node to the decision. `None` if none was received.
    pub since_last_seen_us: Option<u64>,
    /// Microseconds from the first sign of the peer's failure to the decision.
    pub since_detection_us: u64,
    /// Microseconds from the decision until the session processors were notified.
    pub programmed_us: u64,
    /// Microseconds from the decision until the first announcement was sent.
    pub announced_us: Option<u64>,
    /// Microseconds from the decision until the first packet was forwarded. `None` until one is.
    pub first_packet_us: Option<u64>,
    /// The number of sessions that were already installed at the takeover.
    pub installed_sessions: u64,
}

impl RoleChange {
    /// Orders changes by epoch, with a takeover before its release, regardless of the nodes' clocks.
    const fn sort_key(&self) -> (Epoch, bool) {
        (self.epoch, self.takeover.is_none())
    }
}

/// The most recent role changes, ordered by epoch.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct RoleChanges {
    records: VecDeque<RoleChange>,
}

impl RoleChanges {
    /// Maximum number of stored role changes.
    pub const MAX_RECORDS: usize = 128;
    /// Maximum length of a role change's cause, in bytes.
    pub const MAX_CAUSE_BYTES: usize = 200;

    /// The role changes, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &RoleChange> + ExactSizeIterator {
        self.records.iter()
    }

    /// Whether `change` is already stored, or is too old for the full history.
    pub fn is_recorded_or_too_old(&self, change: &RoleChange) -> bool {
        let oldest = self.records.front();
        let is_full = self.records.len() == Self::MAX_RECORDS;
        let is_older = oldest.is_some_and(|oldest| change.sort_key() < oldest.sort_key());
        (is_full && is_older) || self.binary_search(change).is_ok()
    }

    /// Adds `change`, unless it is a duplicate, too old, or has an oversized cause.
    pub(super) fn record(&mut self, change: &RoleChange) {
        if self.is_recorded_or_too_old(change) || change.cause.len() > Self::MAX_CAUSE_BYTES {
            return;
        }
        if let Err(index) = self.binary_search(change) {
            self.records.insert(index, change.clone());
        }
        if self.records.len() > Self::MAX_RECORDS {
            self.records.pop_front();
        }
    }

    fn binary_search(&self, change: &RoleChange) -> Result<usize, usize> {
        let key = |change: &RoleChange| (change.sort_key(), change.group.clone());
        self.records.binary_search_by_key(&key(change), key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role_change(count: u64, is_release: bool) -> RoleChange {
        RoleChange {
            group: "pair".into(),
            epoch: Epoch((count << 8) | 1),
            node: NodeId(1),
            // Timestamps run backwards, to simulate clock skew.
            at_unix_ms: 1_000_000 - count,
            cause: "startup".to_owned(),
            takeover: (!is_release).then(TakeoverPhases::default),
        }
    }

    #[test]
    fn role_changes_are_ordered_by_epoch_and_deduplicated() {
        let mut changes = RoleChanges::default();
        for reported in [
            role_change(2, false),
            role_change(1, true),
            role_change(1, false),
            role_change(2, false),
        ] {
            changes.record(&reported);
            assert!(changes.is_recorded_or_too_old(&reported));
        }
        let kept: Vec<_> = changes.iter().cloned().collect();
        assert_eq!(
            kept,
            [
                role_change(1, false),
                role_change(1, true),
                role_change(2, false)
            ]
        );
    }

    #[test]
    fn oldest_role_changes_are_evicted_and_not_added_again() {
        let mut changes = RoleChanges::default();
        for count in 1..=200 {
            changes.record(&role_change(count, false));
        }
        assert_eq!(changes.iter().len(), RoleChanges::MAX_RECORDS);
        let oldest = changes.iter().next().cloned();
        changes.record(&role_change(3, false));
        assert_eq!(changes.iter().next().cloned(), oldest);
        assert!(
            changes.is_recorded_or_too_old(&role_change(3, false)),
            "an evicted change is not proposed again"
        );
        assert!(!changes.is_recorded_or_too_old(&role_change(201, false)));
    }

    #[test]
    fn role_change_with_an_oversized_cause_is_ignored() {
        let mut changes = RoleChanges::default();
        changes.record(&RoleChange {
            cause: "x".repeat(RoleChanges::MAX_CAUSE_BYTES + 1),
            ..role_change(1, false)
        });
        assert_eq!(changes.iter().len(), 0);
    }
}
