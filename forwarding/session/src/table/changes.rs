//! Queues unpublished changes. Repeated changes to a session coalesce, and a session that opens and
//! ends between two calls is never published.

use std::collections::VecDeque;

use types::{Epoch, GroupId, PerGroup, SessionChange, SessionId, SessionRecord};

use super::{SessionTable, Stamp};
use crate::slab::ChunkedVec;

/// The maximum number of queued group transfer offers. A dropped offer is made again later.
const MAX_OFFERS: usize = 64;

/// The unpublished changes of a table: changed slots, removals and transfer offers. The first two are bounded by the
/// table's limit.
#[derive(Debug)]
pub(super) struct ChangeQueue {
    queue: VecDeque<u32>,
    /// Whether each slot is queued and changed. The mark belongs to the slot rather than the session, so that a reused
    /// slot is not queued twice.
    marks: ChunkedVec<Mark>,
    removals: VecDeque<Removal>,
    offers: Vec<SessionRecord>,
    limit: usize,
    /// The number of removals discarded because they were not published in time.
    lost: u64,
    pending: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    queued: bool,
    changed: bool,
}

#[derive(Debug)]
struct Removal {
    id: SessionId,
    epoch: Epoch,
    version: u32,
}

impl ChangeQueue {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            queue: VecDeque::new(),
            marks: ChunkedVec::new(),
            removals: VecDeque::new(),
            offers: Vec::new(),
            limit,
            lost: 0,
            pending: 0,
        }
    }

    pub(super) fn reserve(&mut self, limit: usize) {
        self.limit = self.limit.max(limit);
    }

    #[inline]
    pub(super) fn mark(&mut self, index: u32) {
        while self.marks.len() <= index {
            self.marks.push(Mark::default());
        }
        let Some(mark) = self.marks.get_mut(index) else {
            return;
        };
        self.pending += usize::from(!mark.changed);
        mark.changed = true;
        if !mark.queued {
            mark.queued = true;
            self.queue.push_back(index);
        }
    }

    /// Discards the unpublished change of the session in the slot.
    pub(super) fn forget(&mut self, index: u32) {
        if let Some(mark) = self.marks.get_mut(index) {
            self.pending -= usize::from(mark.changed);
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
            self.lost += 1;
        }
        self.removals.push_back(Removal {
            id: record.id,
            epoch: record.epoch,
            version: record.version,
        });
    }

    /// Queues an offer to transfer a session to another redundancy group.
    pub(super) fn offer(&mut self, record: SessionRecord) {
        if self.offers.len() < MAX_OFFERS && self.offers.iter().all(|it| it.id != record.id) {
            self.offers.push(record);
        }
    }

    /// Takes over the unpublished removals of `former`.
    pub(super) fn inherit(&mut self, former: &mut Self) {
        self.removals = core::mem::take(&mut former.removals);
        self.lost = former.lost;
    }

    /// Whether the session in the slot has an unpublished change.
    pub(super) fn is_marked(&self, index: u32) -> bool {
        self.marks.get(index).is_some_and(|mark| mark.changed)
    }

    fn next(&mut self) -> Option<u32> {
        while let Some(index) = self.queue.pop_front() {
            let Some(mark) = self.marks.get_mut(index) else {
                continue;
            };
            let Mark { changed, .. } = core::mem::take(mark);
            if changed {
                self.pending -= 1;
                return Some(index);
            }
        }
        None
    }
}

impl SessionTable {
    /// Appends up to `max` unpublished changes, each with the stamp of its group, and returns their number. A stamp has
    /// the epoch of this node's open fence, or the last one if the fence has just closed.
    ///
    /// Removals come first, because a new session may have the keys and port of one that has just ended.
    pub fn take_changes(
        &mut self,
        stamps: &PerGroup<Stamp>,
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
                out.extend(removal.change(stamp));
            }
        }
        while out.len() - before < max
            && let Some(index) = self.changes.next()
        {
            if let Some(session) = self.sessions.get_mut(index) {
                let old = session.fingerprint();
                if session.stamp(stamps[session.id().group()]) {
                    self.digest.remove(session.id(), old);
                    self.digest.add(session.id(), session.fingerprint());
                    out.push(SessionChange::Put(session.record()));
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

    /// The number of unpublished changes.
    pub fn pending_changes(&self) -> usize {
        self.changes.pending + self.changes.removals.len() + self.changes.offers.len()
    }

    /// The number of removals discarded because they were not published in time.
    pub const fn lost_removals(&self) -> u64 {
        self.changes.lost
    }
}

impl Removal {
    /// The change that publishes this removal; `None` if the session belongs to a higher epoch.
    fn change(self, stamp: Stamp) -> Option<SessionChange> {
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
