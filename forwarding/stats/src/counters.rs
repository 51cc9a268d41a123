//! Worker counters. Each has one writer and any number of readers, and workers share no cache line.
//!
//! The single writer adds with a load and a store, which is exact and cheaper than an atomic addition. Readers sum over
//! the workers.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use types::{DropCounters, DurationHistogram};

use crate::flow_records::RecordQueue;
use crate::hits::PolicyHits;
use crate::recent_drops::RecentDrops;
use crate::sessions::SessionStats;

const NANOS_TO_SECONDS_CARRY_THRESHOLD: u64 = 10_u64.pow(19);

/// A counter or gauge with one writer thread and any number of readers.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `amount`; only the counter's writer calls this.
    #[inline]
    pub fn add(&self, amount: u64) {
        let value = self.0.load(Ordering::Relaxed);
        self.0.store(value.wrapping_add(amount), Ordering::Relaxed);
    }

    /// Sets a gauge; only its writer calls this.
    #[inline]
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// The current value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A histogram of durations with one writer thread and any number of readers.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [Counter; DurationHistogram::BUCKET_COUNT],
    /// The sum of all samples is `seconds` plus `nanos`. In nanoseconds alone, the lifetimes of a million sessions
    /// would overflow a `u64` within hours.
    seconds: Counter,
    nanos: Counter,
}

impl Histogram {
    /// Records `count` samples that all have the duration `each`. Only the histogram's single writer thread may call
    /// this.
    #[inline]
    pub fn add(&self, count: usize, each: Duration) {
        let times = count as u64;
        if let Some(class) = self.buckets.get(DurationHistogram::bucket_index(each)) {
            class.add(times);
        }
        self.seconds.add(each.as_secs().saturating_mul(times));
        self.nanos.add(u64::from(each.subsec_nanos()) * times);
        // The carry is not atomic, but rare enough that a reader hardly ever sees it half done.
        if self.nanos.get() >= NANOS_TO_SECONDS_CARRY_THRESHOLD {
            self.nanos
                .set(self.nanos.get() - NANOS_TO_SECONDS_CARRY_THRESHOLD);
            self.seconds
                .add(NANOS_TO_SECONDS_CARRY_THRESHOLD / 1_000_000_000);
        }
    }

    /// A snapshot of all samples so far.
    #[inline]
    pub fn get(&self) -> DurationHistogram {
        DurationHistogram {
            counts: self.buckets.each_ref().map(Counter::get),
            sum: Duration::from_secs(self.seconds.get())
                .saturating_add(Duration::from_nanos(self.nanos.get())),
        }
    }
}

/// One worker's traffic counters for one interface, aligned to avoid false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct InterfaceCounters {
    /// Frames received.
    pub rx_packets: Counter,
    /// Bytes received.
    pub rx_bytes: Counter,
    /// Received frames dropped with a [`types::DropReason`], or by the kernel because they were not read in time.
    pub rx_drops: Counter,
    /// Received frames of the PPPoE session that carry an IP packet.
    pub rx_pppoe_packets: Counter,
    /// Frames sent.
    pub tx_packets: Counter,
    /// Bytes sent.
    pub tx_bytes: Counter,
    /// Frames that the device refused to send.
    pub tx_drops: Counter,
}

/// One worker's policy hit counts, recent drops, session records and rule log.
#[derive(Debug, Default)]
pub struct FlowLog {
    /// The decisions by rule and tenant.
    pub policy_hits: PolicyHits,
    /// The latest dropped flows.
    pub drops: RecentDrops,
    /// The VLANs that have traffic and no interface.
    pub unknown_vlans: super::unknown_vlans::UnknownVlans,
    /// The session records that await export.
    pub record_queue: RecordQueue,
    /// The decisions of rules that log.
    pub firewall_rule_log: super::rule_log::RuleLog,
}

/// The counters of one worker, aligned to avoid false sharing.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct WorkerCounters {
    /// Dropped packets, by reason.
    pub drops: DropCounters,
    /// The worker's policy hit counts, recent drops, session records and rule log. Readers hold the lock only for a
    /// copy or a swap.
    pub flow_log: parking_lot::Mutex<FlowLog>,
    /// The number of frames processed, including those handed over by other workers.
    pub frames_processed: Counter,
    /// The number of packets forwarded for a session.
    pub packets_forwarded: Counter,
    /// Frames handed over to other workers.
    pub frames_handed_to_other_workers: Counter,
    /// Packets sent over the fabric to the other node, which owns their sessions.
    pub packets_sent_to_peer_node: Counter,
    /// Sessions that the other node transferred to this one, because most of their packets crossed the fabric.
    pub sessions_transferred_from_peer: Counter,
    /// Sessions in the worker's shard.
    pub sessions: Counter,
    /// The checksum of the shard's sessions. Its sum over all shards is equal on two nodes that hold the same sessions.
    pub session_digest: Counter,
    /// The number of sessions that this worker has opened.
    pub sessions_opened: Counter,
    /// The number of sessions that revalidation has rerouted or ended.
    pub sessions_rerouted_or_ended: Counter,
    /// Statistics of session setup, modification and removal.
    pub session_stats: SessionStats,
    /// An upper bound on the sessions still to be revalidated against the running configuration.
    pub sessions_pending_revalidation: Counter,
    /// Replicated session changes received for installation.
    pub replicated_changes_received: Counter,
    /// Replicated sessions that were not installed because the table was full.
    pub replicated_sessions_rejected: Counter,
    /// Sessions ended because the other node had allocated their NAT ports to other sessions.
    pub nat_collisions: Counter,
    /// The number of mid-stream TCP connections that had no session although replication was complete.
    pub sessionless_tcp_connections: Counter,
    /// Frames waiting for a neighbour's MAC address.
    pub frames_awaiting_neighbor: Counter,
    /// First packets waiting for their session to be opened.
    pub queued_first_packets: Counter,
    /// How often a batch of session changes was refused and had to be retried.
    pub replication_retries: Counter,
    /// The total queueing time of the sampled frames, in nanoseconds.
    pub total_queue_wait_ns: Counter,
    /// The number of frames whose queueing time was sampled.
    pub queue_wait_samples: Counter,
    /// The distribution of the time that frames were queued before the worker read them.
    pub queue_times: Histogram,
    /// The distribution of the processing time per frame. The time of one loop iteration is split evenly among its
    /// frames.
    pub processing_times: Histogram,
    /// Nanoseconds that the worker spent working rather than idle.
    pub busy_ns: Counter,
    /// Frames that the kernel dropped because the worker's receive buffer was full.
    pub kernel_drops: Counter,
    /// Frames processed again after their neighbour was resolved.
    pub frames_resumed_after_resolution: Counter,
    /// The number of compiled configurations that the worker has applied.
    pub configs_applied: Counter,
}

/// `time` in nanoseconds, or `u64::MAX`.
#[inline]
pub fn saturating_nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl WorkerCounters {
    /// Records that `frames` frames were each queued for the duration `each`.
    #[inline]
    pub fn record_queue_wait(&self, frames: usize, each: Duration) {
        self.total_queue_wait_ns
            .add(saturating_nanos(each).saturating_mul(frames as u64));
        self.queue_wait_samples.add(frames as u64);
        self.queue_times.add(frames, each);
    }

    /// Records that one loop iteration has `spent` this long on `frames` frames.
    #[inline]
    pub fn record_iteration(&self, frames: usize, spent: Duration) {
        self.busy_ns.add(saturating_nanos(spent));
        let count = u32::try_from(frames).ok();
        if let Some(each) = count.and_then(|it| spent.checked_div(it)) {
            self.processing_times.add(frames, each);
        }
    }

    /// Adds further queueing time for a frame that `queue_wait_samples` already counts.
    #[inline]
    pub fn add_extra_queue_wait(&self, time: Duration) {
        self.total_queue_wait_ns.add(saturating_nanos(time));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_of_two_workers_share_no_cache_line() {
        assert_eq!(align_of::<InterfaceCounters>(), 128);
        assert_eq!(align_of::<WorkerCounters>(), 128);
    }

    #[test]
    fn histogram_sum_can_exceed_u64_nanoseconds() {
        let (histogram, each) = (Histogram::default(), Duration::from_millis(86_400_999));
        for _ in 0..30 {
            histogram.add(1_000_000_000, each);
        }
        assert_eq!(histogram.get().sum, each * 1_000_000_000 * 30);
        assert_eq!(histogram.get().count(), 30_000_000_000);
    }

    #[test]
    fn counter_add_accumulates_and_set_overwrites() {
        let counter = Counter::default();
        counter.add(2);
        counter.add(3);
        assert_eq!(counter.get(), 5);
        counter.set(1);
        assert_eq!(counter.get(), 1);
    }
}
