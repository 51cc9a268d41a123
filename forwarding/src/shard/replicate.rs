//! Installs replicated changes and repairs in a shard, and publishes its local changes.

use std::time::Duration;

use session::table::{Installed, Repair, Repaired, Slot};
use types::{Digest, DropReason, GroupId, SessionChange};

use crate::shard::Shard;
use crate::state::local::State;
use crate::state::nat_batch::NatBatch;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

/// Changes whose places in the table are fetched together: of many more the processor forgets the first pages again.
const PREFETCHED: usize = 16;

/// What the processors' tables sum up to.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TableReport {
    /// Of the sessions that the cluster has been told.
    pub digest: Digest,
    /// Changes that wait to be handed over to the cluster.
    pub waiting: u64,
    /// Ends of sessions that were given up because nobody took them for too long.
    pub lost_removals: u64,
    /// Sessions that ended because both nodes had translated different ones to the same ports.
    pub collisions: u64,
    /// From agreement into a table, of each piece since the report before.
    pub lags: Vec<Duration>,
}

/// What became of repairs.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct RepairCounts {
    /// Agreed sessions that are in the table now.
    pub installed: u64,
    /// Sessions that nobody but this node knew, removed.
    pub removed: u64,
    /// Sessions that the cluster will be told again.
    pub told_again: u64,
    /// Ends of sessions that the cluster will be told again.
    pub ended_again: u64,
    /// Agreed sessions that did not fit.
    pub full: u64,
}

impl RepairCounts {
    /// Counts one more.
    pub const fn count(&mut self, repaired: Repaired) {
        match repaired {
            Repaired::Outdated => {}
            Repaired::Added(_) | Repaired::Replaced(_) => self.installed += 1,
            Repaired::Removed => self.removed += 1,
            Repaired::ToldAgain => self.told_again += 1,
            Repaired::EndedAgain => self.ended_again += 1,
            Repaired::Full => self.full += 1,
        }
    }

    /// Adds what was counted elsewhere.
    pub const fn join(&mut self, other: Self) {
        self.installed += other.installed;
        self.removed += other.removed;
        self.told_again += other.told_again;
        self.ended_again += other.ended_again;
        self.full += other.full;
    }
}

impl Shard {
    /// Mends differences, with their NAT mappings.
    pub fn repair(&mut self, repairs: &[Repair], out: &mut impl Outbox) -> RepairCounts {
        let now = self.env.now;
        let mut counts = RepairCounts::default();
        for repair in repairs {
            let repaired = self.state.table.repair(repair, now, &mut self.state.gone);
            counts.count(repaired);
            self.state.evict_offloaded(out);
            self.env.shared.release(&mut self.state.gone, now);
            let added = match repaired {
                Repaired::Added(slot) => self.state.table.get(slot),
                Repaired::Outdated
                | Repaired::Replaced(_)
                | Repaired::Removed
                | Repaired::ToldAgain
                | Repaired::EndedAgain
                | Repaired::Full => None,
            };
            if let Some(session) = added {
                NatBatch::new(&self.env.shared, now).reserve(&session.translation());
            }
            if let Repaired::Added(slot) | Repaired::Replaced(slot) = repaired {
                self.revalidate_and_offload(slot, out);
            }
        }
        self.count_sessions();
        counts
    }

    /// Takes over what the cluster says of sessions, with their NAT mappings. Both roles do this; what
    /// is not newer than this shard's own knowledge changes nothing.
    pub fn install(&mut self, changes: &[SessionChange], out: &mut impl Outbox) {
        if !self.env.parts[GroupId::First].has_role() {
            self.env.shared.inherited_peers.hear(changes);
        }
        let now = self.env.now;
        let (collisions, moves_in) = (self.state.table.collisions(), self.state.table.moves_in());
        let mut nat = NatBatch::new(&self.env.shared, now);
        let (forwards, mut unchecked) = (self.env.parts.forwards(), Vec::new());
        let mut ahead = changes.chunks(PREFETCHED);
        for (number, change) in changes.iter().enumerate() {
            if number % PREFETCHED == 0 {
                self.state
                    .table
                    .prefetch_changes(ahead.next().unwrap_or_default());
            }
            let installed = self.state.table.install(change, now, &mut self.state.gone);
            // Before anything is taught: a new session may have the keys of one that has ended.
            self.state.evict_offloaded(out);
            if let Installed::Added(slot) | Installed::Updated(slot) = installed {
                if forwards {
                    unchecked.push(slot);
                } else {
                    self.state.offload_replicated(&self.env, slot, out);
                }
            }
            let added = match installed {
                Installed::Added(slot) => self.state.table.get(slot),
                Installed::Updated(_) | Installed::Removed | Installed::Stale => None,
                Installed::Full => {
                    self.env.counters.unheld.add(1);
                    self.env.counters.drops.count(DropReason::SessionTableFull);
                    None
                }
            };
            nat.release_all(&mut self.state.gone);
            if let Some(session) = added {
                nat.reserve(&session.translation());
            }
        }
        drop(nat);
        for slot in unchecked {
            self.revalidate_and_offload(slot, out);
        }
        let collisions = self.state.table.collisions() - collisions;
        self.env.counters.collisions.add(collisions);
        self.env
            .counters
            .session_stats
            .end(Ending::Failover, collisions);
        self.env
            .counters
            .moved_in
            .add(self.state.table.moves_in() - moves_in);
        self.env.counters.installed.add(changes.len() as u64);
        self.count_sessions();
    }

    /// A record that arrives after the takeover may predate the running policy, and no scan would check it.
    fn revalidate_and_offload(&mut self, slot: Slot, out: &mut impl Outbox) {
        self.pipeline(out).modify(slot);
        self.state.evict_offloaded(out);
        self.state.offload_replicated(&self.env, slot, out);
    }

    /// Offers up to 1024 local changes to the cluster. A batch that `offer` refuses is offered again unchanged;
    /// later changes coalesce in the table until it is accepted.
    pub fn replicate(
        &mut self,
        offer: impl FnMut(Vec<SessionChange>) -> Result<(), Vec<SessionChange>>,
    ) {
        let State {
            replication, table, ..
        } = &mut self.state;
        if !replication.publish(table, self.env.topology.plan.node, offer) {
            self.env.counters.replication_refused.add(1);
        }
    }

    /// Whether there is something to replicate.
    pub fn is_dirty(&self) -> bool {
        self.state.replication.is_dirty(&self.state.table)
    }
}
