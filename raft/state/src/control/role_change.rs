//! The history of role changes, as each node recorded them.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use types::{Epoch, Name, NodeId};

/// A node took a role or left it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct RoleChange {
    /// The redundancy group.
    pub group: Name,
    /// The epoch that began, or ended.
    pub epoch: Epoch,
    /// Who.
    pub node: NodeId,
    /// When it decided so, in milliseconds of Unix time by its own clock.
    pub at_unix_ms: u64,
    /// Why, in the words of the redundancy group.
    pub cause: String,
    /// How the takeover went; `None` for a role that was left.
    pub takeover: Option<TakeoverPhases>,
}

/// The phases of a takeover, in microseconds before and after the decision.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct TakeoverPhases {
    /// Before it: the last sign of the former active node; `None` when nobody was heard.
    pub last_heard_us: Option<u64>,
    /// Before it: the first sign that it is gone.
    pub detected_us: u64,
    /// After it: the session processors were told.
    pub programmed_us: u64,
    /// After it: the first announcement had left.
    pub announced_us: Option<u64>,
    /// After it: the first packet was forwarded; `None` while none came.
    pub first_packet_us: Option<u64>,
    /// Sessions that stood ready.
    pub sessions: u64,
}

impl RoleChange {
    /// Epochs order what happened, whatever the clocks of the nodes say.
    const fn place(&self) -> (Epoch, bool) {
        (self.epoch, self.takeover.is_none())
    }
}

/// The last changes in the order of their epochs.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct RoleChanges {
    records: VecDeque<RoleChange>,
}

impl RoleChanges {
    /// Most records that are kept.
    pub const MAX_RECORDS: usize = 128;
    /// Most bytes of a cause.
    pub const MAX_CAUSE: usize = 200;

    /// Oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &RoleChange> + ExactSizeIterator {
        self.records.iter()
    }

    /// Whether this change is on record, or so old that it would not be.
    pub fn knows(&self, change: &RoleChange) -> bool {
        let oldest = self.records.front();
        let is_full = self.records.len() == Self::MAX_RECORDS;
        let is_older = oldest.is_some_and(|oldest| change.place() < oldest.place());
        (is_full && is_older) || self.find(change).is_ok()
    }

    /// Adds one; a second word about the same change is nothing new.
    pub(super) fn record(&mut self, change: &RoleChange) {
        if self.knows(change) || change.cause.len() > Self::MAX_CAUSE {
            return;
        }
        if let Err(place) = self.find(change) {
            self.records.insert(place, change.clone());
        }
        if self.records.len() > Self::MAX_RECORDS {
            self.records.pop_front();
        }
    }

    fn find(&self, change: &RoleChange) -> Result<usize, usize> {
        let key = |change: &RoleChange| (change.place(), change.group.clone());
        self.records.binary_search_by_key(&key(change), key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(count: u64, left: bool) -> RoleChange {
        RoleChange {
            group: "pair".into(),
            epoch: Epoch((count << 8) | 1),
            node: NodeId(1),
            // Clocks differ.
            at_unix_ms: 1_000_000 - count,
            cause: "startup".to_owned(),
            takeover: (!left).then(TakeoverPhases::default),
        }
    }

    #[test]
    fn changes_stand_in_the_order_of_their_epochs_each_once() {
        let mut changes = RoleChanges::default();
        for told in [
            change(2, false),
            change(1, true),
            change(1, false),
            change(2, false),
        ] {
            changes.record(&told);
            assert!(changes.knows(&told));
        }
        let kept: Vec<_> = changes.iter().cloned().collect();
        assert_eq!(kept, [change(1, false), change(1, true), change(2, false)]);
    }

    #[test]
    fn the_oldest_make_room_and_do_not_come_back() {
        let mut changes = RoleChanges::default();
        for count in 1..=200 {
            changes.record(&change(count, false));
        }
        assert_eq!(changes.iter().len(), RoleChanges::MAX_RECORDS);
        let oldest = changes.iter().next().cloned();
        changes.record(&change(3, false));
        assert_eq!(changes.iter().next().cloned(), oldest);
        assert!(changes.knows(&change(3, false)), "nobody tells it again");
        assert!(!changes.knows(&change(201, false)));
    }

    #[test]
    fn a_cause_that_is_too_long_is_no_record() {
        let mut changes = RoleChanges::default();
        changes.record(&RoleChange {
            cause: "x".repeat(RoleChanges::MAX_CAUSE + 1),
            ..change(1, false)
        });
        assert_eq!(changes.iter().len(), 0);
    }
}
