//! Drains a shard's previous session table during resharding.

use session::table::{MigratingSession, SessionTable};
use types::{FlowKey, Instant, SessionRecord};

use crate::state::steering::{ShardIndex, Steering, SteeringMode};

/// The number of old table slots that a migration scans between two packet batches, which takes a few hundred
/// microseconds.
const TABLE_SLOTS_PER_ITERATION: u32 = 256;

/// The session table that a shard had before the shard count changed, with the position of the scan that drains it.
#[derive(Debug)]
struct PreReshardingTable {
    table: SessionTable,
    /// The next slot to scan. All earlier slots are empty.
    next_slot: u32,
}

/// The sessions that a shard still has to hand over after the number of shards changed.
#[derive(Debug, Default)]
pub(crate) struct Migration {
    old_table: Option<PreReshardingTable>,
}

impl Migration {
    pub(crate) fn start(&mut self, table: SessionTable) {
        self.old_table = Some(PreReshardingTable {
            table,
            next_slot: 0,
        });
    }

    /// The old session table, with the sessions that have not migrated yet; `None` if no migration is running.
    pub(crate) fn unmigrated_sessions(&self) -> Option<&SessionTable> {
        self.old_table.as_ref().map(|old_table| &old_table.table)
    }

    pub(crate) fn has_unscanned_slots(&self) -> bool {
        let old_table = self.old_table.as_ref();
        old_table.is_some_and(|old_table| old_table.next_slot < old_table.table.slot_count())
    }

    /// Removes the next few sessions and groups them by their new shard.
    pub(crate) fn take_batch(
        &mut self,
        steering: &Steering,
        shards: usize,
    ) -> Vec<Vec<MigratingSession>> {
        let Some(old_table) = &mut self.old_table else {
            return Vec::new();
        };
        let slot_count = old_table.table.slot_count();
        let until = slot_count.min(old_table.next_slot + TABLE_SLOTS_PER_ITERATION);
        let mut by_owner: Vec<Vec<MigratingSession>> = Vec::new();
        by_owner.resize_with(shards, Vec::new);
        for index in old_table.next_slot..until {
            if let Some(session) = old_table.table.remove_slot_for_migration(index) {
                let ShardIndex(owner) =
                    steering.owner_shard(&session.shard_selection_key(), SteeringMode::Inside);
                if let Some(sessions) = by_owner.get_mut(owner) {
                    sessions.push(session);
                }
            }
        }
        old_table.next_slot = until;
        by_owner
    }

    /// Removes and returns the session of `key` from the old table, before the migration scan reaches it.
    pub(crate) fn take_session(&mut self, key: &FlowKey) -> Option<MigratingSession> {
        self.old_table.as_mut()?.table.remove_for_migration(key)
    }

    /// Puts back sessions that did not fit their new shard's queue. Sessions that end as a result are added to `gone`.
    pub(crate) fn requeue_sessions(
        &mut self,
        sessions: Vec<MigratingSession>,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) {
        let Some(old_table) = &mut self.old_table else {
            return;
        };
        for session in sessions {
            if let Some(index) = old_table.table.insert_migrated(session, now, gone) {
                old_table.next_slot = old_table.next_slot.min(index);
            }
        }
    }

    /// Ends the migration and returns the old table, once that is empty.
    pub(crate) fn finish(&mut self) -> Option<SessionTable> {
        let drained = self.old_table.take_if(|it| it.table.is_empty());
        drained.map(|it| it.table)
    }
}
