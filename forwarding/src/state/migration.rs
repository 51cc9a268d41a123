//! Drains a shard's previous session table during resharding.

use session::table::{MigratingSession, SessionTable};
use types::{FlowKey, Instant, SessionRecord};

use crate::state::steering::{Arrival, ShardIndex, Steering};

/// The slots of the old table scanned between two packet batches, which takes a few hundred microseconds.
const SLOTS_PER_ITERATION: u32 = 256;

/// The table that a shard had before resharding.
#[derive(Debug)]
struct OldTable {
    table: SessionTable,
    /// The next slot to scan. All earlier slots are empty.
    next: u32,
}

/// The sessions that a shard still has to hand over after the number of shards changed.
#[derive(Debug, Default)]
pub(crate) struct Migration {
    former: Option<OldTable>,
}

impl Migration {
    pub(crate) fn start(&mut self, table: SessionTable) {
        self.former = Some(OldTable { table, next: 0 });
    }

    /// The sessions that have not moved yet; `None` if no migration is running.
    pub(crate) fn remaining(&self) -> Option<&SessionTable> {
        self.former.as_ref().map(|former| &former.table)
    }

    /// Whether the scan has slots left to visit.
    pub(crate) fn has_more(&self) -> bool {
        let former = self.former.as_ref();
        former.is_some_and(|former| former.next < former.table.slot_count())
    }

    /// Removes the next few sessions and groups them by their new shard.
    pub(crate) fn take_batch(
        &mut self,
        steering: &Steering,
        shards: usize,
    ) -> Vec<Vec<MigratingSession>> {
        let Some(former) = &mut self.former else {
            return Vec::new();
        };
        let slot_count = former.table.slot_count();
        let until = slot_count.min(former.next + SLOTS_PER_ITERATION);
        let mut by_owner: Vec<Vec<MigratingSession>> = Vec::new();
        by_owner.resize_with(shards, Vec::new);
        for index in former.next..until {
            if let Some(session) = former.table.extract_at(index) {
                let ShardIndex(owner) = steering.shard(&session.key(), Arrival::Inside);
                if let Some(sessions) = by_owner.get_mut(owner) {
                    sessions.push(session);
                }
            }
        }
        former.next = until;
        by_owner
    }

    /// Removes the session of `key` ahead of the scan.
    pub(crate) fn take(&mut self, key: &FlowKey) -> Option<MigratingSession> {
        self.former.as_mut()?.table.extract(key)
    }

    /// Puts back sessions that did not fit their new shard's queue. Sessions that end as a result are added to `gone`.
    pub(crate) fn restore(
        &mut self,
        sessions: Vec<MigratingSession>,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) {
        let Some(former) = &mut self.former else {
            return;
        };
        for session in sessions {
            if let Some(index) = former.table.insert_migrated(session, now, gone) {
                former.next = former.next.min(index);
            }
        }
    }

    /// Ends the migration and returns the old table, once that is empty.
    pub(crate) fn finish(&mut self) -> Option<SessionTable> {
        let former = self.former.take_if(|former| former.table.is_empty());
        former.map(|former| former.table)
    }
}
