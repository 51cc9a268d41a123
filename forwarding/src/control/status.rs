//! Aggregates worker counters and reads shared state for status output.

use std::sync::Arc;
use std::time::Duration;

use types::{DropReason, NeighborRecord};

use crate::control::context::Context;
use crate::control::reports::{DataPlaneCounters, DropCount, ProcessorStatus, WorkerTotals};
use crate::control::workers::WorkerHandle;
use crate::neighbors::conflicts::AddressConflict;
use crate::peers::Peers;
use crate::stats::counters::{Counter, WorkerCounters};
use crate::stats::sessions::SessionStats;

/// Reads counters and the state of workers, neighbours and peers.
#[derive(Clone, Copy)]
pub struct StatusHandle<'a>(pub(super) &'a Context);

impl StatusHandle<'_> {
    /// Session and packet counters, summed over all session processors.
    pub fn counters(self) -> DataPlaneCounters {
        let pool = self.0.pool.load();
        let sum = |counter: fn(&WorkerCounters) -> &Counter| {
            let values = pool.counters().map(|counters| counter(counters).get());
            values.fold(0, u64::wrapping_add)
        };
        DataPlaneCounters {
            sessions: sum(|counters| &counters.sessions),
            opened: sum(|counters| &counters.sessions_opened),
            sessions_modified: sum(|counters| &counters.sessions_modified),
            pending_revalidation: sum(|counters| &counters.pending_revalidation),
            changes_installed: sum(|counters| &counters.changes_installed),
            install_failures: sum(|counters| &counters.install_failures),
            nat_collisions: sum(|counters| &counters.nat_collisions),
            tcp_without_session: sum(|counters| &counters.tcp_without_session),
            packets: sum(|counters| &counters.frames_processed),
            forwarded: sum(|counters| &counters.forwarded),
            sent_to_peer: sum(|counters| &counters.sent_to_peer),
            sessions_transferred_in: sum(|counters| &counters.sessions_transferred_in),
            dropped: self.drops().iter().map(|drop| drop.count).sum(),
            replication_refused: sum(|counters| &counters.replication_retries),
            digest: sum(|counters| &counters.session_digest),
            nat_ports: self.0.shared.nat.lock().ports_in_use(),
        }
    }

    /// The report of hosts that have reached a limit of the data plane, or of a service that adds to it.
    pub fn limit_hits(self) -> types::LimitHits {
        self.0.shared.limit_hits.clone()
    }

    /// The number of dropped packets for every drop reason, including zeros.
    pub fn drops(self) -> Vec<DropCount> {
        let pool = self.0.pool.load();
        let row = |&reason: &DropReason| DropCount {
            reason,
            count: pool.counters().map(|it| it.drops.get(reason)).sum(),
        };
        DropReason::ALL.iter().map(row).collect()
    }

    /// The status of each session processor.
    pub fn processors(self) -> Vec<ProcessorStatus> {
        let pool = self.0.pool.load();
        pool.workers.iter().map(processor_status).collect()
    }

    /// Applies `read` to the session statistics of each worker, including stopped workers.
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

    /// Other hosts that claim an address of this node, with the most recently seen last.
    pub fn address_conflicts(self) -> Vec<AddressConflict> {
        self.0.shared.address_conflicts.lock().all()
    }

    /// Returns a receiver that wakes when an address conflict is detected after a period without one.
    pub fn address_conflict_changes(self) -> runtime::watch::Receiver<()> {
        self.0.shared.address_conflicts.lock().subscribe()
    }

    /// A snapshot of the SVR peer paths.
    pub fn peers(self) -> Arc<Peers> {
        self.0.shared.peers.load_full()
    }
}

fn processor_status(worker: &WorkerHandle) -> ProcessorStatus {
    let counters = &worker.counters;
    let first_packets = usize::try_from(counters.queued_first_packets.get()).unwrap_or(usize::MAX);
    ProcessorStatus {
        thread: worker.thread_name,
        sessions: counters.sessions.get(),
        packets: counters.frames_processed.get(),
        forwarded: counters.forwarded.get(),
        handed_over: counters.handed_over.get(),
        queue_depth: worker.inbox.queue.len() + first_packets,
        awaiting_neighbor: counters.awaiting_neighbor.get(),
        totals: worker_totals(counters),
        queue_times: counters.queue_times.get(),
        processing_times: counters.processing_times.get(),
    }
}

fn worker_totals(counters: &WorkerCounters) -> WorkerTotals {
    let drops = &counters.drops;
    let shortages = DropReason::ALL.iter().filter(|reason| reason.is_shortage());
    let refused = drops.get(DropReason::QueueFull);
    WorkerTotals {
        queued: counters.frames_processed.get().saturating_sub(refused),
        handed_over: counters.handed_over.get(),
        total_wait: Duration::from_nanos(counters.total_wait_ns.get()),
        wait_samples: counters.wait_samples.get(),
        busy: Duration::from_nanos(counters.busy_ns.get()),
        errors: shortages.map(|reason| drops.get(*reason)).sum(),
        queue_full_drops: counters.kernel_drops.get() + refused,
        timeouts: drops.get(DropReason::QueueTimeout),
        resumed_after_resolution: counters.frames_resumed.get(),
        plans_applied: counters.plans_applied.get(),
    }
}
