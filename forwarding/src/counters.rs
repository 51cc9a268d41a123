//! What workers count: one writer for each counter, any number of readers, no shared cache line.
//!
//! A counter's only writer adds by a load and a store, which is cheaper than an atomic addition and
//! as exact. Readers sum over the workers.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;

use types::{DropCounters, Durations};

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

/// One worker; has cache lines of its own.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct WorkerCounters {
    /// Why packets ended.
    pub drops: DropCounters,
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
    /// Those frames by the class of their wait until they were fetched, and the nanoseconds of that.
    waits: ([Counter; Durations::CLASSES], Counter),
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
    pub(crate) fn waited(&self, frames: u64, each: Duration) {
        let nanos = u64::try_from(each.as_nanos()).unwrap_or(u64::MAX);
        self.waited_ns.add(nanos.saturating_mul(frames));
        self.timed.add(frames);
        let (classes, sum) = &self.waits;
        if let Some(class) = classes.get(Durations::class(each)) {
            class.add(frames);
        }
        sum.add(nanos.saturating_mul(frames));
    }

    /// What [`Self::waited`] was told.
    pub(crate) fn waits(&self) -> Durations {
        let (classes, sum) = &self.waits;
        Durations {
            counts: classes.each_ref().map(Counter::get),
            sum: Duration::from_nanos(sum.get()),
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
    fn a_counter_adds_and_a_gauge_sets() {
        let counter = Counter::default();
        counter.add(2);
        counter.add(3);
        assert_eq!(counter.get(), 5);
        counter.set(1);
        assert_eq!(counter.get(), 1);
    }
}
