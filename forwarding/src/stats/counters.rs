//! Worker counters. Each has one writer and any number of readers, and workers share no cache line.
//!
//! A counter's only writer adds by a load and a store, which is cheaper than an atomic addition and
//! as exact. Readers sum over the workers.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use types::{DropCounters, Durations};

use crate::stats::flow_records::RecordQueue;
use crate::stats::hits::Hits;
use crate::stats::recent_drops::RecentDrops;
use crate::stats::sessions::SessionStats;

/// So many nanoseconds of a sum become seconds at once.
const CARRY: u64 = 10_u64.pow(19);

/// A number that one thread changes and others read.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `amount`; only the counter's writer calls this.
    pub fn add(&self, amount: u64) {
        let value = self.0.load(Ordering::Relaxed);
        self.0.store(value.wrapping_add(amount), Ordering::Relaxed);
    }

    /// Sets a gauge; only its writer calls this.
    pub fn set(&self, value: u64) {
        self.0.store(value, Ordering::Relaxed);
    }

    /// The value now.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Durations that one thread adds and others read.
#[derive(Debug, Default)]
pub struct Histogram {
    classes: [Counter; Durations::CLASSES],
    /// Their sum: of nanoseconds the lives of a million sessions would overflow one word within hours.
    seconds: Counter,
    nanos: Counter,
}

impl Histogram {
    /// So many have taken so long, each of them; only the histogram's writer calls this.
    pub(crate) fn add(&self, count: usize, each: Duration) {
        let times = count as u64;
        if let Some(class) = self.classes.get(Durations::class(each)) {
            class.add(times);
        }
        self.seconds.add(each.as_secs().saturating_mul(times));
        self.nanos.add(u64::from(each.subsec_nanos()) * times);
        // Rarely, so that hardly any reader looks between the two.
        if self.nanos.get() >= CARRY {
            self.nanos.set(self.nanos.get() - CARRY);
            self.seconds.add(CARRY / 1_000_000_000);
        }
    }

    /// All so far.
    pub fn get(&self) -> Durations {
        Durations {
            counts: self.classes.each_ref().map(Counter::get),
            sum: Duration::from_secs(self.seconds.get())
                .saturating_add(Duration::from_nanos(self.nanos.get())),
        }
    }
}

/// One interface as one worker sees it; has cache lines of its own.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct InterfaceCounters {
    /// Frames received.
    pub rx_packets: Counter,
    /// Their bytes.
    pub rx_bytes: Counter,
    /// Received frames that ended here for a [`types::DropReason`], or that nobody fetched in time.
    pub rx_drops: Counter,
    /// Frames sent.
    pub tx_packets: Counter,
    /// Their bytes.
    pub tx_bytes: Counter,
    /// Frames the device did not take.
    pub tx_drops: Counter,
}

/// What one worker records about its decisions.
#[derive(Debug, Default)]
pub(crate) struct FlowLog {
    pub(crate) hits: Hits,
    pub(crate) drops: RecentDrops,
    pub(crate) queue: RecordQueue,
    pub(crate) rules: super::rule_log::RuleLog,
}

/// One worker; has cache lines of its own.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct WorkerCounters {
    /// Why packets ended.
    pub drops: DropCounters,
    /// Readers hold this lock only for a copy or a swap.
    pub(crate) flow_log: parking_lot::Mutex<FlowLog>,
    /// Frames processed, those handed over by other workers included.
    pub packets: Counter,
    /// Packets of sessions that were sent on.
    pub forwarded: Counter,
    /// Frames handed over to other workers.
    pub handed_over: Counter,
    /// Packets given to the other node, which owns their sessions.
    pub crossed: Counter,
    /// Sessions that the other node has given to this one, because most of their packets crossed.
    pub moved_in: Counter,
    /// Sessions in the worker's shard.
    pub sessions: Counter,
    /// The shard's digest: summed over the shards, equal on two nodes that hold the same sessions.
    pub digest: Counter,
    /// Sessions opened by this worker's packets.
    pub opened: Counter,
    /// Sessions that went on another way, or ended, because the plan had changed.
    pub modified: Counter,
    /// How sessions have begun, changed and ended.
    pub session_stats: SessionStats,
    /// Sessions that the present plan was not asked about yet, at most.
    pub to_modify: Counter,
    /// Session changes taken over from the cluster.
    pub installed: Counter,
    /// Those of them for which the table had no room.
    pub unheld: Counter,
    /// Sessions that ended because the other node had given their ports to others.
    pub collisions: Counter,
    /// TCP connections that came without a session, when none was on its way.
    pub orphans: Counter,
    /// Frames waiting for a neighbour's MAC address.
    pub waiting: Counter,
    /// First packets waiting for their session to be opened.
    pub first_packets: Counter,
    /// Times a batch of session changes was refused, and will be offered again.
    pub replication_refused: Counter,
    /// Nanoseconds that frames waited for the worker, and of how many frames that is known.
    pub waited_ns: Counter,
    /// See above.
    pub timed: Counter,
    /// How long those frames waited until they were fetched.
    pub waits: Histogram,
    /// How long it worked on each frame: those of one turn have equal shares of that.
    pub tasks: Histogram,
    /// Nanoseconds in which the worker found something to do.
    pub busy_ns: Counter,
    /// Frames that the kernel threw away, because the worker had not fetched earlier ones.
    pub missed: Counter,
    /// Frames that were taken up again when their neighbour was known.
    pub resumed: Counter,
    /// Plans that the worker has taken over.
    pub plans: Counter,
}

impl WorkerCounters {
    /// So many frames have waited so long, each of them.
    pub(crate) fn waited(&self, frames: usize, each: Duration) {
        let nanos = u64::try_from(each.as_nanos()).unwrap_or(u64::MAX);
        self.waited_ns.add(nanos.saturating_mul(frames as u64));
        self.timed.add(frames as u64);
        self.waits.add(frames, each);
    }

    /// A turn with so many frames has taken so long.
    pub(crate) fn worked(&self, frames: usize, spent: Duration) {
        self.busy_ns
            .add(u64::try_from(spent.as_nanos()).unwrap_or(u64::MAX));
        if let Some(each) = u32::try_from(frames)
            .ok()
            .and_then(|it| spent.checked_div(it))
        {
            self.tasks.add(frames, each);
        }
    }

    /// A frame whose waiting was counted before has waited so much longer.
    pub(crate) fn waited_longer(&self, time: Duration) {
        self.waited_ns
            .add(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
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
    fn the_sum_of_a_histogram_outgrows_a_word_of_nanoseconds() {
        let (histogram, each) = (Histogram::default(), Duration::from_millis(86_400_999));
        for _ in 0..30 {
            histogram.add(1_000_000_000, each);
        }
        assert_eq!(histogram.get().sum, each * 1_000_000_000 * 30);
        assert_eq!(histogram.get().count(), 30_000_000_000);
    }

    #[test]
    fn a_counter_adds_and_a_gauge_sets() {
        let counter = Counter::default();
        counter.add(2);
        counter.add(3);
        assert_eq!(counter.get(), 5);
        counter.set(1);
        assert_eq!(counter.get(), 1);
    }
}
