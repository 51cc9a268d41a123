//! Aggregates worker counters and reads shared state for status output.

use std::sync::Arc;
use std::time::Duration;

use types::{DropReason, NeighborRecord};

use crate::control::context::DataPlaneContext;
use crate::control::reports::{DataPlaneCounters, DropCount, ProcessorStatus, WorkerTotals};
use crate::control::workers::WorkerHandle;
use crate::neighbors::conflicts::AddressConflict;
use crate::peers::SvrPeersSnapshot;
use crate::stats::counters::{Counter, WorkerCounters};
use crate::stats::sessions::SessionStats;

/// Reads counters and the state of workers, neighbours and peers.
#[derive(Clone, Copy)]
pub struct StatusHandle<'a>(pub(super) &'a DataPlaneContext);

impl StatusHandle<'_> {
    /// Session and packet counters, summed over all session processors.
    pub fn counters(self) -> DataPlaneCounters {
        let pool = self.0.worker_pool.load();
        let sum = |counter: fn(&WorkerCounters) -> &Counter| {
            let values = pool.counters().map(|counters| counter(counters).get());
            values.fold(0, u64::wrapping_add)
        };
        DataPlaneCounters {
            sessions: sum(|counters| &counters.sessions),
            sessions_opened: sum(|counters| &counters.sessions_opened),
            sessions_changed_by_reconfig: sum(|counters| &counters.sessions_rerouted_or_ended),
            sessions_to_revalidate: sum(|counters| &counters.sessions_pending_revalidation),
            replicated_changes_received: sum(|counters| &counters.replicated_changes_received)
                + self
                    .0
                    .own_changes_committed
                    .load(std::sync::atomic::Ordering::Relaxed),
            replicated_sessions_refused: sum(|counters| &counters.replicated_sessions_rejected),
            nat_port_collisions: sum(|counters| &counters.nat_collisions),
            mid_flow_tcp_without_session: sum(|counters| &counters.sessionless_tcp_connections),
            frames_processed: sum(|counters| &counters.frames_processed),
            forwarded: sum(|counters| &counters.packets_forwarded),
            packets_relayed_to_peer_node: sum(|counters| &counters.packets_sent_to_peer_node),
            sessions_transferred_from_peer: sum(|counters| {
                &counters.sessions_transferred_from_peer
            }),
            dropped: self.drops().iter().map(|drop| drop.count).sum(),
            replication_batch_retries: sum(|counters| &counters.replication_retries),
            session_table_digest: sum(|counters| &counters.session_digest),
            nat_ports_in_use: self.0.shared.nat.lock().ports_in_use(),
        }
    }

    /// The shared record of hosts that have reached a resource limit. Local services add hits of their own limits to
    /// those of the data plane.
    pub fn hosts_at_resource_limits(self) -> types::LimitHits {
        self.0.shared.hosts_at_limits.clone()
    }

    /// The number of dropped packets for every drop reason, including zeros.
    pub fn drops(self) -> Vec<DropCount> {
        let pool = self.0.worker_pool.load();
        let row = |&reason: &DropReason| DropCount {
            reason,
            count: pool.counters().map(|it| it.drops.get(reason)).sum(),
        };
        DropReason::ALL.iter().map(row).collect()
    }

    /// The status of each session processor.
    pub fn worker_statuses(self) -> Vec<ProcessorStatus> {
        let pool = self.0.worker_pool.load();
        pool.workers.iter().map(processor_status).collect()
    }

    /// Applies `read` to the session statistics of each worker, including stopped workers.
    pub fn session_stats<T>(self, read: impl Fn(&SessionStats) -> T) -> Vec<T> {
        let pool = self.0.worker_pool.load();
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

    /// The state of the key exchange with `peer`, which must have a key pair.
    pub fn svr_key_exchange(
        self,
        peer: &types::Name,
        now: types::Instant,
    ) -> crate::peers::KeyExchangeStatus {
        self.0.shared.svr_keys.status(peer, now)
    }

    /// A snapshot of the SVR peer paths.
    pub fn svr_peers(self) -> Arc<SvrPeersSnapshot> {
        self.0.shared.svr_peers.load_full()
    }
}

fn processor_status(worker: &WorkerHandle) -> ProcessorStatus {
    let counters = &worker.counters;
    let first_packets = usize::try_from(counters.queued_first_packets.get()).unwrap_or(usize::MAX);
    ProcessorStatus {
        thread_name: worker.thread_name,
        sessions: counters.sessions.get(),
        frames_processed: counters.frames_processed.get(),
        forwarded: counters.packets_forwarded.get(),
        passed_to_other_workers: counters.frames_handed_to_other_workers.get(),
        queue_depth: worker.inbox.queue.len() + first_packets,
        frames_awaiting_neighbor: counters.frames_awaiting_neighbor.get(),
        cumulative_counters: worker_totals(counters),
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
        passed_to_other_workers: counters.frames_handed_to_other_workers.get(),
        sampled_queue_time: Duration::from_nanos(counters.total_queue_wait_ns.get()),
        queue_time_sample_count: counters.queue_wait_samples.get(),
        busy_time: Duration::from_nanos(counters.busy_ns.get()),
        overload_drops: shortages.map(|reason| drops.get(*reason)).sum(),
        queue_full_drops: counters.kernel_drops.get() + refused,
        queue_timeout_drops: drops.get(DropReason::QueueTimeout),
        resumed_after_neighbor_lookup: counters.frames_resumed_after_resolution.get(),
        configs_applied: counters.configs_applied.get(),
    }
}
