//! Queues unpublished changes. Repeated changes to a session coalesce, and a session that opens and
//! ends between two calls is never published.

use std::collections::VecDeque;

use types::{Epoch, GroupId, PerGroup, SessionChange, SessionId, SessionRecord};

use super::{OwnerAndEpoch, SessionTable};
use crate::slab::ChunkedVec;

/// The maximum number of queued offers to transfer a session to another redundancy group. Dropped ones are repeated.
const MAX_QUEUED_GROUP_TRANSFER_OFFERS: usize = 64;

/// The unpublished changes of a table: changed slots, removals and transfer offers. `limit` bounds the first two.
#[derive(Debug)]
pub(super) struct ChangeQueue {
    changed_slots: VecDeque<u32>,
    /// Whether each slot is queued and changed. The mark belongs to the slot rather than the session, so that a reused
    /// slot is not queued twice.
    marks: ChunkedVec<SlotChangeFlags>,
    removals: VecDeque<PendingRemoval>,
    offers: Vec<SessionRecord>,
    limit: usize,
    discarded_removal_count: u64,
    changed_count: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct SlotChangeFlags {
    queued: bool,
    changed: bool,
}

#[derive(Debug)]
struct PendingRemoval {
    id: SessionId,
    epoch: Epoch,
    version: u32,
}

impl ChangeQueue {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            changed_slots: VecDeque::new(),
            marks: ChunkedVec::new(),
            removals: VecDeque::new(),
            offers: Vec::new(),
            limit,
            discarded_removal_count: 0,
            changed_count: 0,
        }
    }

    pub(super) fn raise_queue_length_limit(&mut self, limit: usize) {
        self.limit = self.limit.max(limit);
    }

    #[inline]
    pub(super) fn mark_changed(&mut self, index: u32) {
        while self.marks.len() <= index {
            self.marks.push(SlotChangeFlags::default());
        }
        let Some(mark) = self.marks.get_mut(index) else {
            return;
        };
        self.changed_count += usize::from(!mark.changed);
        mark.changed = true;
        if !mark.queued {
            mark.queued = true;
            self.changed_slots.push_back(index);
        }
    }

    pub(super) fn discard_change(&mut self, index: u32) {
        if let Some(mark) = self.marks.get_mut(index) {
            self.changed_count -= usize::from(mark.changed);
            mark.changed = false;
        }
    }

    /// Queues the removal of a session, unless it was never published.
    pub(super) fn queue_removal(&mut self, record: &SessionRecord) {
        if record.epoch == Epoch::NONE {
            return;
        }
        // The queue fills if replication is down for long. Forwarding continues: the oldest removals are discarded, and
        // their sessions expire on the other node after a takeover.
        if self.removals.len() >= self.limit && self.removals.pop_front().is_some() {
            self.discarded_removal_count += 1;
        }
        self.removals.push_back(PendingRemoval {
            id: record.id,
            epoch: record.epoch,
            version: record.version,
        });
    }

    /// Queues an offer to transfer a session to another redundancy group, unless it is queued already.
    pub(super) fn queue_group_transfer_offer(&mut self, record: SessionRecord) {
        if self.offers.len() < MAX_QUEUED_GROUP_TRANSFER_OFFERS
            && self.offers.iter().all(|it| it.id != record.id)
        {
            self.offers.push(record);
        }
    }

    /// Moves the unpublished session removals of the queue `former` into this one.
    pub(super) fn take_removals_from(&mut self, former: &mut Self) {
        self.removals = core::mem::take(&mut former.removals);
        self.discarded_removal_count = former.discarded_removal_count;
    }

    pub(super) fn is_pending(&self, index: u32) -> bool {
        self.marks.get(index).is_some_and(|mark| mark.changed)
    }

    fn pop_changed_slot(&mut self) -> Option<u32> {
        while let Some(index) = self.changed_slots.pop_front() {
            let Some(mark) = self.marks.get_mut(index) else {
                continue;
            };
            let SlotChangeFlags { changed, .. } = core::mem::take(mark);
            if changed {
                self.changed_count -= 1;
                return Some(index);
            }
        }
        None
    }
}

impl SessionTable {
    /// Appends up to `max` unpublished session changes to `out`, and returns their number. Each is stamped with its
    /// group's entry in `stamps`, whose epoch is this node's current one, or its last one if it has just left the
    /// active role.
    ///
    /// Removals come first, because a new session may have the keys and port of one that has just ended.
    pub fn take_changes(
        &mut self,
        stamps: &PerGroup<OwnerAndEpoch>,
        max: usize,
        out: &mut Vec<SessionChange>,
    ) -> usize {
        let before = out.len();
        for group in GroupId::ALL {
            let ownership = &mut self.ownerships[group];
            ownership.epoch = ownership.is_active.then_some(stamps[group].epoch);
        }
        while out.len() - before < max
            && let Some(removal) = self.changes.removals.pop_front()
        {
            // Skip the removal if the session exists again: the other node was active in between and kept it alive.
            if self.find(removal.id).is_none() {
                let stamp = stamps[removal.id.group()];
                out.extend(removal.into_session_change(stamp));
            }
        }
        while out.len() - before < max
            && let Some(index) = self.changes.pop_changed_slot()
        {
            if let Some(session) = self.sessions.get_mut(index) {
                let old = session.fingerprint();
                if session.try_set_owner_and_epoch(stamps[session.id().group()]) {
                    self.digest.remove(session.id(), old);
                    self.digest.add(session.id(), session.fingerprint());
                    out.push(SessionChange::Put(session.to_record()));
                }
            }
        }
        while out.len() - before < max
            && let Some(offer) = self.changes.offers.pop()
        {
            out.push(SessionChange::Put(offer));
        }
        out.len() - before
    }

    /// The number of session changes that are not yet published for replication.
    pub fn unpublished_change_count(&self) -> usize {
        self.changes.changed_count + self.changes.removals.len() + self.changes.offers.len()
    }

    /// The number of session removals discarded because they were not published in time.
    pub const fn discarded_removal_count(&self) -> u64 {
        self.changes.discarded_removal_count
    }
}

impl PendingRemoval {
    /// The change that publishes this removal; `None` if the session belongs to a higher epoch.
    fn into_session_change(self, stamp: OwnerAndEpoch) -> Option<SessionChange> {
        let version = match self.epoch.cmp(&stamp.epoch) {
            core::cmp::Ordering::Greater => return None,
            core::cmp::Ordering::Equal => self.version.saturating_add(1),
            core::cmp::Ordering::Less => 1,
        };
        Some(SessionChange::Remove {
            id: self.id,
            epoch: stamp.epoch,
            version,
        })
    }
}
