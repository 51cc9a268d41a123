//! Drains a shard's previous session table during resharding.

use session::table::{Moving, Table};
use types::{FlowKey, Instant, SessionRecord};

use crate::state::steering::{Arrival, ShardIndex, Steering};

/// Places of a former table that are looked at between two batches of packets: some hundred microseconds.
const PLACES_A_TURN: u32 = 256;

/// The table that a shard had before resharding.
#[derive(Debug)]
struct OldTable {
    table: Table,
    /// Places before this one are empty.
    next: u32,
}

/// The sessions that a shard still has to hand over after the number of shards changed.
#[derive(Debug, Default)]
pub(crate) struct Migration {
    former: Option<OldTable>,
}

impl Migration {
    /// Starts to drain `table`.
    pub(crate) fn start(&mut self, table: Table) {
        self.former = Some(OldTable { table, next: 0 });
    }

    /// The sessions that have not moved yet; `None` if no migration is running.
    pub(crate) fn remaining(&self) -> Option<&Table> {
        self.former.as_ref().map(|former| &former.table)
    }

    /// Whether the scan has slots left to visit.
    pub(crate) fn has_more(&self) -> bool {
        let former = self.former.as_ref();
        former.is_some_and(|former| former.next < former.table.places())
    }

    /// Removes the next few sessions and groups them by their new shard.
    pub(crate) fn take_batch(&mut self, steering: &Steering, shards: usize) -> Vec<Vec<Moving>> {
        let Some(former) = &mut self.former else {
            return Vec::new();
        };
        let until = former.table.places().min(former.next + PLACES_A_TURN);
        let mut by_owner: Vec<Vec<Moving>> = Vec::new();
        by_owner.resize_with(shards, Vec::new);
        for place in former.next..until {
            if let Some(session) = former.table.give_place(place) {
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
    pub(crate) fn take(&mut self, key: &FlowKey) -> Option<Moving> {
        self.former.as_mut()?.table.give(key)
    }

    /// Puts back sessions that did not fit their new shard's queue. Sessions that end as a result are added to `gone`.
    pub(crate) fn restore(
        &mut self,
        sessions: Vec<Moving>,
        now: Instant,
        gone: &mut Vec<SessionRecord>,
    ) {
        let Some(former) = &mut self.former else {
            return;
        };
        for session in sessions {
            if let Some(place) = former.table.take_over(session, now, gone) {
                former.next = former.next.min(place);
            }
        }
    }

    /// Ends the migration and returns the old table, once that is empty.
    pub(crate) fn finish(&mut self) -> Option<Table> {
        let former = self.former.take_if(|former| former.table.is_empty());
        former.map(|former| former.table)
    }
}
