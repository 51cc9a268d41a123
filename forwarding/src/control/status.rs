//! Aggregates worker counters and reads shared state for status output.

use std::sync::Arc;
use std::time::Duration;

use types::{DropReason, NeighborRecord};

use crate::control::context::Context;
use crate::control::reports::{Counts, DropCount, ProcessorStatus, Work};
use crate::neighbors::conflicts::AddressConflict;
use crate::peers::Peers;
use crate::stats::counters::{Counter, WorkerCounters};
use crate::stats::sessions::SessionStats;

/// Reads counters and the state of workers, neighbours and peers.
#[derive(Clone, Copy)]
pub struct StatusHandle<'a>(pub(super) &'a Context);

impl StatusHandle<'_> {
    /// Sums over all processors.
    pub fn counts(self) -> Counts {
        let pool = self.0.pool.load();
        let sum = |counter: fn(&WorkerCounters) -> &Counter| {
            let values = pool.counters().map(|counters| counter(counters).get());
            values.fold(0, u64::wrapping_add)
        };
        Counts {
            sessions: sum(|counters| &counters.sessions),
            opened: sum(|counters| &counters.opened),
            modified: sum(|counters| &counters.modified),
            to_modify: sum(|counters| &counters.to_modify),
            installed: sum(|counters| &counters.installed),
            unheld: sum(|counters| &counters.unheld),
            collisions: sum(|counters| &counters.collisions),
            orphans: sum(|counters| &counters.orphans),
            packets: sum(|counters| &counters.packets),
            forwarded: sum(|counters| &counters.forwarded),
            crossed: sum(|counters| &counters.crossed),
            moved_in: sum(|counters| &counters.moved_in),
            dropped: self.drops().iter().map(|drop| drop.count).sum(),
            replication_refused: sum(|counters| &counters.replication_refused),
            digest: sum(|counters| &counters.digest),
            nat_ports: self.0.shared.nat.lock().ports_in_use(),
        }
    }

    /// Why packets ended here, every reason there is.
    pub fn drops(self) -> Vec<DropCount> {
        let pool = self.0.pool.load();
        let count = |reason: DropReason| {
            let counters = pool.counters();
            counters.map(|counters| counters.drops.get(reason)).sum()
        };
        DropReason::ALL
            .iter()
            .map(|reason| DropCount {
                reason: *reason,
                count: count(*reason),
            })
            .collect()
    }

    /// The session processors.
    pub fn processors(self) -> Vec<ProcessorStatus> {
        let pool = self.0.pool.load();
        let workers = pool.workers.iter();
        workers
            .map(|worker| ProcessorStatus {
                thread: worker.thread,
                sessions: worker.counters.sessions.get(),
                packets: worker.counters.packets.get(),
                forwarded: worker.counters.forwarded.get(),
                handed_over: worker.counters.handed_over.get(),
                queue_depth: worker.peer.queue.len()
                    + usize::try_from(worker.counters.first_packets.get()).unwrap_or(usize::MAX),
                waiting: worker.counters.waiting.get(),
                work: work(&worker.counters),
                waits: worker.counters.waits.get(),
                tasks: worker.counters.tasks.get(),
            })
            .collect()
    }

    /// What `read` finds with each worker, those that have left included.
    pub fn session_stats<T>(self, read: impl Fn(&SessionStats) -> T) -> Vec<T> {
        let pool = self.0.pool.load();
        pool.counters().map(|it| read(&it.session_stats)).collect()
    }

    /// Neighbours whose MAC address is known.
    pub fn neighbors(self) -> Vec<NeighborRecord> {
        let mut records: Vec<_> = self.0.shared.neighbors.load().records().collect();
        records.sort_unstable_by_key(|record| (record.interface, record.ip));
        records
    }

    /// Stations that say that an address of ours is theirs, the one that was heard last behind the others.
    pub fn address_conflicts(self) -> Vec<AddressConflict> {
        self.0.shared.claims.lock().all()
    }

    /// The paths to peers as they are now.
    pub fn peers(self) -> Arc<Peers> {
        self.0.shared.peers.load_full()
    }
}

fn work(counters: &WorkerCounters) -> Work {
    let drops = &counters.drops;
    let shortages = DropReason::ALL.iter().filter(|reason| reason.is_shortage());
    let refused = drops.get(DropReason::QueueFull);
    Work {
        queued: counters.packets.get().saturating_sub(refused),
        handed_over: counters.handed_over.get(),
        waited: Duration::from_nanos(counters.waited_ns.get()),
        timed: counters.timed.get(),
        busy: Duration::from_nanos(counters.busy_ns.get()),
        errors: shortages.map(|reason| drops.get(*reason)).sum(),
        refused: counters.missed.get() + refused,
        timeouts: drops.get(DropReason::QueueTimeout),
        resumed: counters.resumed.get(),
        plans: counters.plans.get(),
    }
}
