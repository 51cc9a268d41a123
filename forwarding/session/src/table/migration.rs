//! Moves sessions between the tables of a node when the number of workers changes.
//!
//! A table's size depends on its share of the flows, so each worker starts a new table and drains
//! the old one in the background. A session keeps its counters, unpublished changes and offload
//! state.

use types::{Direction, Epoch, FlowKey, GroupId, Instant, PerGroup, SessionRecord};

use super::session::Session;
use super::traffic_scan::Mark;
use super::{Slot, Table};

/// A session between two tables.
#[derive(Debug)]
pub struct Moving {
    session: Session,
    /// The cluster has something to hear of it.
    is_changed: bool,
    mark: Mark,
}

impl Moving {
    /// The key that selects its session processor.
    pub fn key(&self) -> FlowKey {
        self.session.translation().inside
    }
}

impl Table {
    /// Begins anew, for up to `max_sessions`, and returns the table that there was, whose sessions are to go elsewhere.
    /// The role and the ends of sessions that the cluster has not been told stay here. `epochs` are those of this node's open
    /// gates: other processors may have spoken under them of sessions that are this one's now.
    #[must_use]
    pub fn replace_with_empty(
        &mut self,
        max_sessions: usize,
        epochs: PerGroup<Option<Epoch>>,
        now: Instant,
    ) -> Self {
        let mut next = Self::new(max_sessions, self.hasher.clone());
        next.ownerships = self.ownerships;
        for group in GroupId::ALL {
            next.ownerships[group].epoch = epochs[group];
        }
        if self.owns_any() {
            next.wheel.resume(now);
        }
        next.changes.inherit(&mut self.changes);
        core::mem::swap(&mut next.tombstones, &mut self.tombstones);
        core::mem::swap(&mut next.evicted_flows, &mut self.evicted_flows);
        core::mem::replace(self, next)
    }

    /// Takes out the session that `key` belongs to, to go elsewhere.
    pub fn give(&mut self, key: &FlowKey) -> Option<Moving> {
        let Slot(place) = self.lookup(key)?.slot;
        self.give_place(place)
    }

    /// Takes out the session at `place`, if there is one.
    pub fn give_place(&mut self, place: u32) -> Option<Moving> {
        let is_changed = self.changes.is_marked(place);
        let session = self.detach(place)?;
        Some(Moving {
            session,
            is_changed,
            mark: self.survey.take(place),
        })
    }

    /// How many places there are to look at for [`Table::give_place`].
    pub fn places(&self) -> u32 {
        self.sessions.places()
    }

    /// Takes a session over; returns its place. Records that leave the table for it are appended to `gone`: its own too, if
    /// there is no room, and then the cluster is told that it has ended.
    pub fn take_over(
        &mut self,
        moving: Moving,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> Option<u32> {
        let Moving {
            mut session,
            is_changed,
            mark,
        } = moving;
        // Flows never spread evenly, and what is known shall stay: the index has room for more than the limit.
        if self.sessions.len() >= self.limits.max_sessions + self.limits.max_sessions / 8 {
            super::offload::evict_offloaded(&mut session, &mut self.evicted_flows);
            let record = session.record();
            self.bury(&record);
            gone.push(record);
            return None;
        }
        for direction in [Direction::Forward, Direction::Reverse] {
            // Nobody opens a session whose keys are another's: whoever did all the same has the younger one.
            if let Some(hit) = self.lookup(&session.key(direction)) {
                let record = self.take_out(hit.slot.0);
                if let Some(record) = &record {
                    self.bury(record);
                }
                gone.extend(record);
            }
        }
        let since = self.ownership(session.id()).since;
        let deadline = session.last_seen().max(since) + session.idle_timeout_under(&self.limits);
        let slot = self.insert(session, now);
        self.survey.put(slot.0, mark);
        self.wheel.arm(slot.0, deadline, now);
        if is_changed {
            self.changes.mark(slot.0);
        }
        Some(slot.0)
    }

    /// Tells the cluster that a session has ended, unless it is for another node to say.
    fn bury(&mut self, record: &SessionRecord) {
        if self.owns(record.id) {
            self.changes.removed(record);
            self.tombstones.bury(record);
        }
    }
}
