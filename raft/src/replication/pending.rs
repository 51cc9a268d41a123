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
use tokio::sync::Notify;
use types::{Epoch, Giid, NeighborRecord, SessionChange, SessionId};

use crate::error::PublishRefused;

/// Part of each batch that is for the backlog, however much news there is: until it is told, the standby lacks it.
const BACKLOG_SHARE: usize = 8;

/// Shared between those who publish and the proposer.
#[derive(Debug)]
pub(crate) struct Pending {
    // Held for the time of a few map operations, never across a wait.
    queue: Mutex<Queue>,
    limit: usize,
    news: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    /// Changes in the order in which their sessions first came.
    sessions: VecDeque<SessionChange>,
    /// Where each session stands, counted from the first change that ever came; ids are made by nodes
    /// and not by clients, and random in part. Its own order decides nothing.
    places: HashMap<SessionId, u64, RandomState>,
    /// How many changes were taken.
    taken: u64,
    // In an order that is the same in every repetition.
    neighbors: BTreeMap<(Giid, IpAddr), NeighborRecord>,
    /// What an earlier generation of the group knew; most of each batch is news, if there is any. Its bound is the table
    /// that it comes from.
    backlog: VecDeque<SessionChange>,
    /// How much of it there may be, before it is known.
    owed: usize,
    /// How much of it is in the batch that was taken last, while nobody has answered for that one.
    on_its_way: usize,
    /// Sessions whose end was told since there is a backlog, or in the last batch, which may be lost and put back: an older
    /// word about them would make them live again.
    ended: HashMap<SessionId, (Epoch, u32), RandomState>,
    refused: u64,
    /// Generations that were told what an earlier one knew.
    retold: u64,
}

impl Queue {
    /// Takes a change over; `false` if it is of a session that finds no room.
    fn add(&mut self, change: SessionChange, full: bool) -> bool {
        let next = self.taken + self.sessions.len() as u64;
        match self.places.entry(change.id()) {
            Entry::Vacant(_) if full => return false,
            Entry::Vacant(place) => {
                place.insert(next);
                self.sessions.push_back(change);
            }
            Entry::Occupied(place) => {
                let ahead = usize::try_from(place.get() - self.taken).ok();
                let known = ahead.and_then(|ahead| self.sessions.get_mut(ahead));
                if let Some(known) = known
                    && change.rank() > known.rank()
                {
                    *known = change;
                }
            }
        }
        true
    }

    fn note_end(&mut self, change: &SessionChange) {
        if matches!(change, SessionChange::Remove { .. }) {
            self.ended.insert(change.id(), change.rank());
        }
    }

    fn len(&self) -> usize {
        self.sessions.len() + self.neighbors.len()
    }
}

impl Pending {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            queue: Mutex::default(),
            limit,
            news: Notify::new(),
        }
    }

    /// Takes changes over, as many as fit.
    pub(crate) fn add(
        &self,
        sessions: Vec<SessionChange>,
        neighbors: Vec<NeighborRecord>,
    ) -> Result<(), PublishRefused> {
        let mut refused = 0;
        let mut queue = self.queue.lock();
        for change in sessions {
            let full = queue.len() >= self.limit;
            refused += usize::from(!queue.add(change, full));
        }
        for neighbor in neighbors {
            let key = (neighbor.interface, neighbor.ip);
            if queue.len() >= self.limit && !queue.neighbors.contains_key(&key) {
                refused += 1;
            } else {
                queue.neighbors.insert(key, neighbor);
            }
        }
        let pending = queue.len();
        queue.refused += u64::try_from(refused).unwrap_or(u64::MAX);
        drop(queue);
        self.news.notify_one();
        if refused == 0 {
            Ok(())
        } else {
            Err(PublishRefused { refused, pending })
        }
    }

    /// Takes over what was told once and has to be told again: it was lost, or another generation of the group begins.
    /// What waits is newer, and stays as it is.
    pub(crate) fn put_back(&self, sessions: Vec<SessionChange>, neighbors: Vec<NeighborRecord>) {
        let mut queue = self.queue.lock();
        queue.backlog.extend(sessions);
        for neighbor in neighbors {
            let key = (neighbor.interface, neighbor.ip);
            queue.neighbors.entry(key).or_insert(neighbor);
        }
        drop(queue);
        self.news.notify_one();
    }

    /// Waits until there is something to take. Cancel safe.
    pub(crate) async fn something(&self) {
        while self.is_empty() {
            self.news.notified().await;
        }
    }

    /// Whether there is nothing to take.
    pub(crate) fn is_empty(&self) -> bool {
        let queue = self.queue.lock();
        queue.len() == 0 && queue.backlog.is_empty()
    }

    /// The oldest changes, at most `limit` of them.
    pub(crate) fn take(&self, limit: usize) -> (Vec<SessionChange>, Vec<NeighborRecord>) {
        let mut queue = self.queue.lock();
        if queue.backlog.is_empty() && queue.owed == 0 {
            queue.ended.clear();
            queue.ended.shrink_to(limit);
        }
        let neighbors: Vec<_> = std::mem::take(&mut queue.neighbors).into_values().collect();
        let kept_free = (limit / BACKLOG_SHARE).min(queue.backlog.len());
        let count = (limit - kept_free).min(queue.sessions.len());
        let mut sessions: Vec<_> = queue.sessions.drain(..count).collect();
        for change in &sessions {
            queue.places.remove(&change.id());
            queue.note_end(change);
        }
        queue.taken += count as u64;
        let news = sessions.len();
        while sessions.len() < limit
            && let Some(change) = queue.backlog.pop_front()
        {
            let ended = queue.ended.get(&change.id());
            // The end itself may have been told to an earlier generation alone.
            if ended.is_none_or(|ended| change.rank() >= *ended) {
                queue.note_end(&change);
                sessions.push(change);
            }
        }
        queue.on_its_way = sessions.len() - news;
        (sessions, neighbors)
    }

    /// How many changes wait.
    pub(crate) fn len(&self) -> usize {
        self.queue.lock().len()
    }

    /// The batch that was taken last is answered for.
    pub(crate) fn is_told(&self) {
        self.queue.lock().on_its_way = 0;
    }

    /// How many changes of an earlier generation wait, are on their way, or may be found to wait.
    pub(crate) fn backlog(&self) -> usize {
        let queue = self.queue.lock();
        queue.backlog.len() + queue.owed + queue.on_its_way
    }

    /// Another generation begins, and may lack so much of what an earlier one knew.
    pub(crate) fn owe(&self, count: usize) {
        self.queue.lock().owed = count;
    }

    /// Another generation lacks what an earlier one knew, and is told so.
    pub(crate) fn note_retold(&self) {
        self.queue.lock().retold += 1;
    }

    /// How often that was, since the start.
    pub(crate) fn retold(&self) -> u64 {
        self.queue.lock().retold
    }

    /// How many changes were refused since the start.
    pub(crate) fn refused(&self) -> u64 {
        self.queue.lock().refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(id: u128, version: u32) -> SessionChange {
        SessionChange::Remove {
            id: SessionId(id),
            epoch: Epoch(1),
            version,
        }
    }

    #[test]
    fn changes_of_one_session_merge_into_the_newest_and_keep_their_place() {
        let pending = Pending::new(10);
        pending
            .add(vec![end(1, 1), end(2, 1), end(1, 3), end(1, 2)], vec![])
            .unwrap();
        assert_eq!(pending.take(10).0, [end(1, 3), end(2, 1)]);
        assert_eq!(pending.len(), 0);
    }

    #[test]
    fn beyond_the_bound_new_sessions_are_refused_and_known_ones_still_change() {
        let pending = Pending::new(2);
        let refused = pending.add(vec![end(1, 1), end(2, 1), end(3, 1), end(2, 2)], vec![]);
        assert_eq!(
            refused,
            Err(PublishRefused {
                refused: 1,
                pending: 2
            })
        );
        assert_eq!(pending.refused(), 1);
        assert_eq!(pending.take(1).0, [end(1, 1)]);
        assert_eq!(pending.take(1).0, [end(2, 2)]);
    }

    #[test]
    fn what_is_put_back_does_not_take_the_place_of_news() {
        let neighbor = |last| NeighborRecord {
            interface: Giid(1),
            ip: IpAddr::V4([192, 0, 2, 9].into()),
            mac: types::MacAddr([2, 0, 0, 0, 0, last]),
        };
        let pending = Pending::new(4);
        pending.add(vec![end(1, 2)], vec![neighbor(2)]).unwrap();
        pending.put_back(vec![end(1, 1), end(3, 1)], vec![neighbor(1)]);
        let (sessions, neighbors) = pending.take(4);
        assert_eq!(sessions, [end(1, 2), end(3, 1)]);
        assert_eq!(neighbors, [neighbor(2)]);
        assert!(pending.is_empty());
    }

    #[test]
    fn what_an_earlier_generation_knew_comes_after_the_news() {
        let pending = Pending::new(2);
        pending.put_back(vec![end(7, 1), end(8, 1)], vec![]);
        pending.add(vec![end(1, 1)], vec![]).unwrap();
        assert_eq!(pending.take(2).0, [end(1, 1), end(7, 1)]);
        assert_eq!(pending.take(2).0, [end(8, 1)]);
    }

    #[test]
    fn a_session_that_has_ended_is_not_told_again() {
        let pending = Pending::new(100);
        pending.put_back((1..20).map(|id| end(id, 1)).collect(), vec![]);
        pending.add(vec![end(15, 2), end(16, 0)], vec![]).unwrap();
        let mut told = Vec::new();
        while !pending.is_empty() {
            told.extend(pending.take(8).0);
        }
        assert!(told.contains(&end(15, 2)) && !told.contains(&end(15, 1)));
        assert!(told.contains(&end(16, 1)), "it is newer");
        assert_eq!(told.len(), 20);
    }

    /// It was in the last batch of the generation that is over, and that is not known to be agreed on.
    #[test]
    fn an_end_that_was_told_last_counts_for_what_comes_back() {
        let pending = Pending::new(100);
        pending.add(vec![end(15, 2)], vec![]).unwrap();
        assert_eq!(pending.take(8).0, [end(15, 2)]);
        pending.owe(2);
        pending.put_back(vec![end(15, 1), end(16, 1)], vec![]);
        pending.owe(0);
        assert_eq!(pending.take(8).0, [end(16, 1)]);
        assert_eq!((pending.backlog(), pending.len()), (1, 0));
        pending.is_told();
        assert_eq!(pending.backlog(), 0);
        // Whoever hears it was not there when it was told first.
        pending.put_back(vec![end(15, 2)], vec![]);
        assert_eq!(pending.take(8).0, [end(15, 2)]);
    }

    #[test]
    fn news_that_never_end_do_not_hold_up_what_an_earlier_generation_knew() {
        let pending = Pending::new(100);
        let many = |ids: core::ops::Range<u128>| ids.map(|id| end(id, 1)).collect::<Vec<_>>();
        pending.put_back(many(1_000..1_004), vec![]);
        pending.add(many(0..40), vec![]).unwrap();
        let mut batches = 0;
        while pending.backlog() > 0 {
            let (sessions, _) = pending.take(16);
            assert_eq!(sessions.len(), 16);
            pending.is_told();
            batches += 1;
        }
        assert_eq!((batches, pending.len()), (2, 12));
    }
}
