//! Moves sessions between the tables of a node when the number of workers changes.
//!
//! A table's size depends on its share of the flows, so each worker starts a new table and drains the old one in the
//! background. A session keeps its counters, unpublished changes and offload state.

use types::{Direction, Epoch, FlowKey, GroupId, Instant, PerGroup, SessionRecord};

use super::session::Session;
use super::traffic_scan::CounterSnapshot;
use super::{SessionTable, Slot};

/// A session in transit between two tables of a node.
#[derive(Debug)]
pub struct MigratingSession {
    session: Session,
    /// Whether the session has an unpublished change.
    is_changed: bool,
    traffic_snapshot: CounterSnapshot,
}

impl MigratingSession {
    /// The flow key that selects the session's shard.
    pub fn shard_selection_key(&self) -> FlowKey {
        self.session.translation().real_endpoints_key
    }
}

impl SessionTable {
    /// Replaces this table with an empty one for `max_sessions`, and returns the old one to be drained. The roles and
    /// unpublished removals pass to the new table. `epochs` are this node's current epochs, in which other workers may
    /// have published sessions that now move here.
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
        if self.owns_any_group() {
            next.timer_wheel.resume(now);
        }
        next.changes.take_removals_from(&mut self.changes);
        core::mem::swap(&mut next.tombstones, &mut self.tombstones);
        core::mem::swap(&mut next.evicted_flows, &mut self.evicted_flows);
        core::mem::replace(self, next)
    }

    /// Removes the session of `key` for migration.
    pub fn remove_for_migration(&mut self, key: &FlowKey) -> Option<MigratingSession> {
        let Slot(index) = self.lookup(key)?.slot;
        self.remove_slot_for_migration(index)
    }

    /// Removes the session in the slot with `index` for migration, if there is one.
    pub fn remove_slot_for_migration(&mut self, index: u32) -> Option<MigratingSession> {
        let is_changed = self.changes.is_pending(index);
        let session = self.remove_leaving_flows_offloaded(index)?;
        Some(MigratingSession {
            session,
            is_changed,
            traffic_snapshot: self.traffic_scan.take_counter_snapshot(index),
        })
    }

    /// The number of slots in the table, used and free, which bounds the slot indexes.
    pub fn slot_count(&self) -> u32 {
        self.sessions.slot_count()
    }

    /// Inserts a migrating session, and returns its slot index. Displaced records are appended to `gone`. If the table
    /// is full, the session's own record goes there, and its removal is published.
    pub fn insert_migrated(
        &mut self,
        moving: MigratingSession,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) -> Option<u32> {
        let MigratingSession {
            mut session,
            is_changed,
            traffic_snapshot,
        } = moving;
        // Flows never spread evenly, and existing sessions should survive, so allow an eighth over the limit; the index
        // has capacity for that.
        if self.sessions.len() >= self.limits.max_sessions + self.limits.max_sessions / 8 {
            super::offload::queue_fast_path_session_removal(&mut session, &mut self.evicted_flows);
            let record = session.to_record();
            self.publish_removal(&record);
            gone.push(record);
            return None;
        }
        for direction in [Direction::Forward, Direction::Reverse] {
            // A session that already has these keys was opened by mistake during the migration. It is the younger one,
            // and is removed.
            if let Some(hit) = self.lookup(&session.key(direction))
                && let Some(record) = self.remove_without_publishing(hit.slot.0)
            {
                self.publish_removal(&record);
                gone.push(record);
            }
        }
        let deadline = self.idle_since(&session) + session.effective_idle_timeout(&self.limits);
        let slot = self.insert(session, now);
        self.traffic_scan.put_snapshot(slot.0, traffic_snapshot);
        self.timer_wheel.arm(slot.0, deadline, now);
        if is_changed {
            self.changes.mark_changed(slot.0);
        }
        Some(slot.0)
    }

    /// Publishes a session's removal and records its tombstone, if this node owns the session.
    fn publish_removal(&mut self, record: &SessionRecord) {
        if self.owns(record.id) {
            self.changes.queue_removal(record);
            self.tombstones.insert(record);
        }
    }
}
