//! The bounded queue of session changes that wait to be proposed.
//!
//! Packet workers never wait for a quorum. While a batch is in flight or there is no leader,
//! changes to one session are coalesced. When the queue is full, changes to other sessions are
//! rejected and counted; such a session exists only on its owner until its next change.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::net::IpAddr;

use ahash::RandomState;
use parking_lot::Mutex;
use raft_state::{OwnedPackedChange, PackedChange, PackedChanges};
use tokio::sync::Notify;
use types::{Epoch, Giid, NeighborRecord, SessionChange, SessionId};

use crate::error::ChangeQueueFull;

/// Each batch reserves 1/N of its size for changes that are being republished, so that new changes cannot starve them.
const RESEND_SHARE_OF_BATCH_DIVISOR: usize = 8;

/// The queue of local session and neighbour changes, shared between their producers and the task that proposes them.
#[derive(Debug)]
pub(crate) struct PendingChanges {
    // Held for a few map operations, never across an await.
    queue: Mutex<ChangeQueue>,
    limit: usize,
    notify: Notify,
}

#[derive(Debug, Default)]
struct ChangeQueue {
    /// The latest change of each queued session, in the order in which the sessions were first queued.
    sessions: VecDeque<OwnedPackedChange>,
    /// The queue position of each queued session, counted from the first change ever queued. A hash map is safe here:
    /// nodes, not clients, generate the partly random IDs, and iteration order is never used.
    positions: HashMap<SessionId, u64, RandomState>,
    /// The number of changes dequeued so far, which is the position of the queue's head.
    dequeued_count: u64,
    // An ordered map, so that simulations are deterministic.
    neighbors: BTreeMap<(Giid, IpAddr), NeighborRecord>,
    /// Changes from an earlier state generation that must be republished. New changes have priority in each batch. The
    /// session table bounds its size.
    republish_backlog: VecDeque<SessionChange>,
    /// The estimated number of changes to republish from an earlier state generation, used until they are queued.
    expected_backlog: usize,
    /// The number of republished changes in the batch that is in flight.
    backlog_in_flight: usize,
    /// The rank (epoch, version) of each session removal sent since republishing began, or in the last batch. It keeps
    /// an older republished record from reviving the session.
    tombstones: HashMap<SessionId, (Epoch, u32), RandomState>,
    refused_change_count: u64,
    /// How often earlier state was replicated again because the state group restarted with an empty log.
    republish_count: u64,
}

impl ChangeQueue {
    /// Queues `change`, or merges it with its session's queued change. Returns `false` if the session is not queued and
    /// the queue is `full`.
    fn add(&mut self, change: PackedChange<'_>, full: bool) -> bool {
        let next = self.dequeued_count + self.sessions.len() as u64;
        match self.positions.entry(change.id()) {
            Entry::Vacant(_) if full => return false,
            Entry::Vacant(entry) => {
                entry.insert(next);
                self.sessions.push_back(change.into());
            }
            Entry::Occupied(entry) => {
                let ahead = usize::try_from(entry.get() - self.dequeued_count).ok();
                let known = ahead.and_then(|ahead| self.sessions.get_mut(ahead));
                if let Some(known) = known
                    && change.epoch_and_version() > known.as_packed().epoch_and_version()
                {
                    *known = change.into();
                }
            }
        }
        true
    }

    /// Moves the `count` oldest new changes to `batch`.
    fn take_new_changes(&mut self, count: usize, batch: &mut PackedChanges) {
        let takes_all = count == self.sessions.len();
        for change in self.sessions.iter().take(count) {
            let change = change.as_packed();
            batch.push_packed(change);
            if !takes_all {
                self.positions.remove(&change.id());
            }
            if !change.is_live_session() {
                self.tombstones
                    .insert(change.id(), change.epoch_and_version());
            }
        }
        if takes_all {
            self.positions.clear();
        }
        self.sessions.drain(..count);
        self.dequeued_count += count as u64;
    }

    fn len(&self) -> usize {
        self.sessions.len() + self.neighbors.len()
    }
}

impl PendingChanges {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            queue: Mutex::default(),
            limit,
            notify: Notify::new(),
        }
    }

    /// Queues as many changes as fit. The error counts the rejected ones.
    pub(crate) fn add(
        &self,
        sessions: &PackedChanges,
        neighbors: Vec<NeighborRecord>,
    ) -> Result<(), ChangeQueueFull> {
        let mut refused_count = 0;
        let mut queue = self.queue.lock();
        for change in sessions.iter() {
            let full = queue.len() >= self.limit;
            refused_count += usize::from(!queue.add(change, full));
        }
        for neighbor in neighbors {
            let key = (neighbor.interface, neighbor.ip);
            if queue.len() >= self.limit && !queue.neighbors.contains_key(&key) {
                refused_count += 1;
            } else {
                queue.neighbors.insert(key, neighbor);
            }
        }
        let queued_count = queue.len();
        queue.refused_change_count += u64::try_from(refused_count).unwrap_or(u64::MAX);
        drop(queue);
        self.notify.notify_one();
        if refused_count == 0 {
            Ok(())
        } else {
            Err(ChangeQueueFull {
                refused_count,
                queued_count,
            })
        }
    }

    /// Queues changes for republishing, after a batch was lost or a new state generation has started. Changes that are
    /// already queued are newer, and are kept.
    pub(crate) fn requeue(&self, sessions: Vec<SessionChange>, neighbors: Vec<NeighborRecord>) {
        let mut queue = self.queue.lock();
        queue.republish_backlog.extend(sessions);
        for neighbor in neighbors {
            let key = (neighbor.interface, neighbor.ip);
            queue.neighbors.entry(key).or_insert(neighbor);
        }
        drop(queue);
        self.notify.notify_one();
    }

    /// Waits until a new or republished change is queued. Cancel safe.
    pub(crate) async fn wait_until_non_empty(&self) {
        while self.is_empty() {
            self.notify.notified().await;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        let queue = self.queue.lock();
        queue.len() == 0 && queue.republish_backlog.is_empty()
    }

    /// Dequeues one batch: up to `limit` session changes, oldest first, and all neighbours.
    pub(crate) fn take_batch(&self, limit: usize) -> (PackedChanges, Vec<NeighborRecord>) {
        let mut queue = self.queue.lock();
        if queue.republish_backlog.is_empty() && queue.expected_backlog == 0 {
            queue.tombstones.clear();
            queue.tombstones.shrink_to(limit);
        }
        let neighbors: Vec<_> = std::mem::take(&mut queue.neighbors).into_values().collect();
        let kept_free = (limit / RESEND_SHARE_OF_BATCH_DIVISOR).min(queue.republish_backlog.len());
        let count = (limit - kept_free).min(queue.sessions.len());
        let mut sessions = PackedChanges::with_capacity(count);
        queue.take_new_changes(count, &mut sessions);
        while sessions.len() < limit
            && let Some(change) = queue.republish_backlog.pop_front()
        {
            let tombstone = queue.tombstones.get(&change.id());
            // The removal itself must pass, because only an earlier generation may have received it.
            if tombstone.is_none_or(|tombstone| change.epoch_and_version() >= *tombstone) {
                if matches!(change, SessionChange::Remove { .. }) {
                    queue
                        .tombstones
                        .insert(change.id(), change.epoch_and_version());
                }
                sessions.push(&change);
            }
        }
        queue.backlog_in_flight = sessions.len() - count;
        (sessions, neighbors)
    }

    /// The number of queued new changes, not counting those to be republished.
    pub(crate) fn len(&self) -> usize {
        self.queue.lock().len()
    }

    pub(crate) fn mark_batch_committed(&self) {
        self.queue.lock().backlog_in_flight = 0;
    }

    /// The number of changes from an earlier state generation that are queued, in flight or expected.
    pub(crate) fn changes_awaiting_resend(&self) -> usize {
        let queue = self.queue.lock();
        queue.republish_backlog.len() + queue.expected_backlog + queue.backlog_in_flight
    }

    /// Sets the estimated number of changes to republish to a new state generation, which is reported until they are
    /// queued.
    pub(crate) fn set_expected_resend_backlog(&self, count: usize) {
        self.queue.lock().expected_backlog = count;
    }

    pub(crate) fn record_full_session_resend(&self) {
        self.queue.lock().republish_count += 1;
    }

    pub(crate) fn full_session_resend_count(&self) -> u64 {
        self.queue.lock().republish_count
    }

    pub(crate) fn refused_change_count(&self) -> u64 {
        self.queue.lock().refused_change_count
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session_removal(id: u128, version: u32) -> SessionChange {
        SessionChange::Remove {
            id: SessionId(id),
            epoch: Epoch(1),
            version,
        }
    }

    fn add(
        pending: &PendingChanges,
        sessions: Vec<SessionChange>,
        neighbors: Vec<NeighborRecord>,
    ) -> Result<(), ChangeQueueFull> {
        pending.add(&sessions.into(), neighbors)
    }

    fn take_batch(
        pending: &PendingChanges,
        limit: usize,
    ) -> (Vec<SessionChange>, Vec<NeighborRecord>) {
        let (sessions, neighbors) = pending.take_batch(limit);
        (sessions.unpack().collect(), neighbors)
    }

    #[test]
    fn session_that_changes_after_its_batch_was_taken_is_queued_again() {
        // The first batch empties the queue, or leaves one change in it.
        for limit in [2, 1] {
            let pending = PendingChanges::new(10);
            let both = |version| vec![session_removal(1, version), session_removal(2, version)];
            add(&pending, both(1), vec![]).unwrap();
            assert_eq!(take_batch(&pending, limit).0, both(1)[..limit]);
            add(&pending, both(2), vec![]).unwrap();
            let mut next = take_batch(&pending, 10).0;
            next.sort_by_key(SessionChange::id);
            assert_eq!(next, both(2));
        }
    }

    #[test]
    fn changes_of_one_session_coalesce_to_the_newest_and_keep_their_queue_position() {
        let pending = PendingChanges::new(10);
        add(
            &pending,
            vec![
                session_removal(1, 1),
                session_removal(2, 1),
                session_removal(1, 3),
                session_removal(1, 2),
            ],
            vec![],
        )
        .unwrap();
        assert_eq!(
            take_batch(&pending, 10).0,
            [session_removal(1, 3), session_removal(2, 1)]
        );
        assert_eq!(pending.len(), 0);
    }

    #[test]
    fn full_queue_rejects_new_sessions_but_updates_queued_ones() {
        let pending = PendingChanges::new(2);
        let refused = add(
            &pending,
            vec![
                session_removal(1, 1),
                session_removal(2, 1),
                session_removal(3, 1),
                session_removal(2, 2),
            ],
            vec![],
        );
        assert_eq!(
            refused,
            Err(ChangeQueueFull {
                refused_count: 1,
                queued_count: 2
            })
        );
        assert_eq!(pending.refused_change_count(), 1);
        assert_eq!(take_batch(&pending, 1).0, [session_removal(1, 1)]);
        assert_eq!(take_batch(&pending, 1).0, [session_removal(2, 2)]);
    }

    #[test]
    fn requeued_changes_do_not_overwrite_newer_ones() {
        let neighbor = |last| NeighborRecord {
            interface: Giid(1),
            ip: IpAddr::V4([192, 0, 2, 9].into()),
            mac: types::MacAddr([2, 0, 0, 0, 0, last]),
        };
        let pending = PendingChanges::new(4);
        add(&pending, vec![session_removal(1, 2)], vec![neighbor(2)]).unwrap();
        pending.requeue(
            vec![session_removal(1, 1), session_removal(3, 1)],
            vec![neighbor(1)],
        );
        let (sessions, neighbors) = take_batch(&pending, 4);
        assert_eq!(sessions, [session_removal(1, 2), session_removal(3, 1)]);
        assert_eq!(neighbors, [neighbor(2)]);
        assert!(pending.is_empty());
    }

    #[test]
    fn republished_changes_are_sent_after_new_changes() {
        let pending = PendingChanges::new(2);
        pending.requeue(vec![session_removal(7, 1), session_removal(8, 1)], vec![]);
        add(&pending, vec![session_removal(1, 1)], vec![]).unwrap();
        assert_eq!(
            take_batch(&pending, 2).0,
            [session_removal(1, 1), session_removal(7, 1)]
        );
        assert_eq!(take_batch(&pending, 2).0, [session_removal(8, 1)]);
    }

    #[test]
    fn republished_change_older_than_a_sent_session_removal_is_dropped() {
        let pending = PendingChanges::new(100);
        pending.requeue((1..20).map(|id| session_removal(id, 1)).collect(), vec![]);
        add(
            &pending,
            vec![session_removal(15, 2), session_removal(16, 0)],
            vec![],
        )
        .unwrap();
        let mut sent = Vec::new();
        while !pending.is_empty() {
            sent.extend(take_batch(&pending, 8).0);
        }
        assert!(sent.contains(&session_removal(15, 2)) && !sent.contains(&session_removal(15, 1)));
        assert!(sent.contains(&session_removal(16, 1)), "it is newer");
        assert_eq!(sent.len(), 20);
    }

    /// Covers a session removal in the last batch of the previous state generation, which may not have been committed.
    #[test]
    fn removal_in_the_last_batch_suppresses_older_requeued_changes() {
        let pending = PendingChanges::new(100);
        add(&pending, vec![session_removal(15, 2)], vec![]).unwrap();
        assert_eq!(take_batch(&pending, 8).0, [session_removal(15, 2)]);
        pending.set_expected_resend_backlog(2);
        pending.requeue(vec![session_removal(15, 1), session_removal(16, 1)], vec![]);
        pending.set_expected_resend_backlog(0);
        assert_eq!(take_batch(&pending, 8).0, [session_removal(16, 1)]);
        assert_eq!((pending.changes_awaiting_resend(), pending.len()), (1, 0));
        pending.mark_batch_committed();
        assert_eq!(pending.changes_awaiting_resend(), 0);
        // The removal itself is sent again, because the new generation never received it.
        pending.requeue(vec![session_removal(15, 2)], vec![]);
        assert_eq!(take_batch(&pending, 8).0, [session_removal(15, 2)]);
    }

    #[test]
    fn continuous_new_changes_do_not_starve_republished_ones() {
        let pending = PendingChanges::new(100);
        let many =
            |ids: core::ops::Range<u128>| ids.map(|id| session_removal(id, 1)).collect::<Vec<_>>();
        pending.requeue(many(1_000..1_004), vec![]);
        add(&pending, many(0..40), vec![]).unwrap();
        let mut batches = 0;
        while pending.changes_awaiting_resend() > 0 {
            let (sessions, _) = take_batch(&pending, 16);
            assert_eq!(sessions.len(), 16);
            pending.mark_batch_committed();
            batches += 1;
        }
        assert_eq!((batches, pending.len()), (2, 12));
    }
}
