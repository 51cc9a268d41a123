//! Measures traffic by scanning the table incrementally and comparing each session's counters with the previous round.
//! This adds no per-packet work and includes the fast path, which counts only per flow.
//!
//! A round takes one second, or longer at about 8,000 offloaded sessions per second. An ending session adds
//! its traffic since the last scan.

use core::time::Duration;
use std::collections::BTreeMap;

use types::{Direction, Instant, SessionId, TrafficCounts};

use super::{Session, SessionTable, Slot};
use crate::slab::ChunkedVec;

/// The minimum time between the starts of two traffic scans of the session table.
const MIN_SCAN_INTERVAL: Duration = Duration::from_secs(1);
const DELAY_BETWEEN_SCAN_BATCHES: Duration = Duration::from_millis(8);
/// The maximum number of table slots in one batch of a traffic scan, which takes about 0.1 ms.
/// `MAX_COUNTER_READS_PER_BATCH` may end the batch sooner.
const MAX_SLOTS_PER_BATCH: u32 = 1_024;
const MAX_COUNTER_READS_PER_BATCH: usize = 128;

const BOTH_DIRECTIONS: [Direction; 2] = [Direction::Forward, Direction::Reverse];

/// Traffic counters of a set of sessions. Byte counts include the IP header.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Traffic {
    /// Bytes sent by the initiators.
    pub forward_bytes: u64,
    /// Bytes sent to the initiators.
    pub reverse_bytes: u64,
    /// Packets in both directions.
    pub packets: u64,
}

impl Traffic {
    pub(super) const fn add(&mut self, more: Self) {
        self.forward_bytes += more.forward_bytes;
        self.reverse_bytes += more.reverse_bytes;
        self.packets += more.packets;
    }
}

/// A session's traffic counters at the last traffic scan. They are stored outside `Session`, to save memory on a
/// standby node.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct CounterSnapshot {
    bytes: [u64; 2],
    /// The low 32 bits of the packet count of both directions.
    packets: u32,
    bytes_per_second: u32,
}

impl CounterSnapshot {
    /// Stores the given counters and returns the traffic since the previous ones. Counters that have decreased, because
    /// the fast path lost the flow, become the new baseline.
    fn store_and_return_new_traffic(&mut self, [forward, reverse]: [TrafficCounts; 2]) -> Traffic {
        let packets = (forward.packets + reverse.packets) & u64::from(u32::MAX);
        let packets = u32::try_from(packets).unwrap_or_default();
        let [forward_before, reverse_before] = self.bytes;
        let is_monotonic = forward.bytes >= forward_before && reverse.bytes >= reverse_before;
        let added = packets.wrapping_sub(self.packets);
        let traffic = Traffic {
            forward_bytes: forward.bytes.saturating_sub(forward_before),
            reverse_bytes: reverse.bytes.saturating_sub(reverse_before),
            packets: if is_monotonic { added.into() } else { 0 },
        };
        (self.bytes, self.packets) = ([forward.bytes, reverse.bytes], packets);
        traffic
    }
}

#[derive(Debug)]
pub(super) struct TrafficScan {
    snapshots: ChunkedVec<CounterSnapshot>,
    /// The ended sessions that wait for the counters of their evicted flows.
    pub(super) ended: BTreeMap<SessionId, (Session, CounterSnapshot)>,
    /// The next session table slot to scan; 0 between two passes.
    next_slot: u32,
    round_started: Instant,
    /// The time between the starts of the previous pass over the table and the current one.
    round_interval: Duration,
    last_round_ended: Instant,
}

impl TrafficScan {
    pub(super) const fn new() -> Self {
        Self {
            snapshots: ChunkedVec::new(),
            ended: BTreeMap::new(),
            next_slot: 0,
            round_started: Instant::START,
            round_interval: MIN_SCAN_INTERVAL,
            last_round_ended: Instant::START,
        }
    }

    pub(super) fn take_counter_snapshot(&mut self, index: u32) -> CounterSnapshot {
        let snapshot = self.snapshots.get_mut(index);
        snapshot.map_or_default(core::mem::take)
    }

    /// Stores `snapshot` for slot `index`, which must not have a snapshot yet.
    pub(super) fn put_snapshot(&mut self, index: u32, snapshot: CounterSnapshot) {
        while snapshot != CounterSnapshot::default() && self.snapshots.len() <= index {
            self.snapshots.push(CounterSnapshot::default());
        }
        if let Some(known) = self.snapshots.get_mut(index) {
            *known = snapshot;
        }
    }

    /// Estimates the time since the current slot was last scanned. While the duration of a pass changes, the estimate
    /// errs on the long side, so that rates are never overstated.
    fn time_since_last_scan(&self, now: Instant) -> Duration {
        self.round_interval
            .max(now.saturating_since(self.last_round_ended))
    }
}

impl SessionTable {
    /// Measures the traffic of the next batch of sessions, and returns when to call again. `offload_volume` reads the
    /// fast path's counters for one direction of a session.
    pub fn scan_traffic(
        &mut self,
        now: Instant,
        mut offload_volume: impl FnMut(&Session, Direction) -> TrafficCounts,
    ) -> Instant {
        let state = &mut self.traffic_scan;
        let first = state.next_slot;
        if first == 0 {
            let elapsed = now.saturating_since(state.round_started);
            state.round_interval = elapsed.max(MIN_SCAN_INTERVAL);
            state.round_started = now;
        }
        let slots = if self.owns_any_group() {
            self.slot_count()
        } else {
            0
        };
        let (span, mut counter_reads) = (self.traffic_scan.time_since_last_scan(now), 0);
        let until = first.saturating_add(MAX_SLOTS_PER_BATCH).min(slots);
        while self.traffic_scan.next_slot < until && counter_reads < MAX_COUNTER_READS_PER_BATCH {
            self.scan_slot(self.traffic_scan.next_slot, span, |session, direction| {
                counter_reads += 1;
                offload_volume(session, direction)
            });
            self.traffic_scan.next_slot += 1;
        }
        if self.traffic_scan.next_slot < slots {
            return now + DELAY_BETWEEN_SCAN_BATCHES;
        }
        self.accounting.finish_traffic_scan(span);
        self.clients.finish_scan(span);
        self.traffic_scan.next_slot = 0;
        self.traffic_scan.last_round_ended = now;
        (self.traffic_scan.round_started + MIN_SCAN_INTERVAL).max(now + DELAY_BETWEEN_SCAN_BATCHES)
    }

    /// Samples the counters of the session in slot `index`, if this node owns it.
    fn scan_slot(
        &mut self,
        index: u32,
        span: Duration,
        mut offload_volume: impl FnMut(&Session, Direction) -> TrafficCounts,
    ) {
        let Some(session) = self.sessions.get(index).filter(|it| self.owns(it.id())) else {
            return;
        };
        let mut snapshot = self.traffic_scan.take_counter_snapshot(index);
        let traffic = snapshot.store_and_return_new_traffic(BOTH_DIRECTIONS.map(|direction| {
            let mut volume = session.traffic_counts(direction);
            if session.is_offloaded(direction) {
                volume.add(offload_volume(session, direction));
            }
            volume
        }));
        let bytes = u128::from(traffic.forward_bytes + traffic.reverse_bytes);
        snapshot.bytes_per_second =
            u32::try_from(bytes * 1_000 / span.as_millis()).unwrap_or(u32::MAX);
        self.traffic_scan.put_snapshot(index, snapshot);
        self.uplinks
            .record_scan(session, traffic, self.traffic_scan.round_started);
        self.accounting.add_traffic(session, traffic);
        self.clients.add_open_session(session, traffic);
    }

    /// Counts the last traffic of the ended sessions. Call it after [`SessionTable::credit_evicted_flow`].
    pub fn count_ended_sessions(&mut self) {
        while let Some((_, (session, snapshot))) = self.traffic_scan.ended.pop_first() {
            self.count_ended_session(&session, snapshot);
        }
    }

    pub(super) fn count_ended_session(&mut self, session: &Session, mut snapshot: CounterSnapshot) {
        let counts = BOTH_DIRECTIONS.map(|direction| session.traffic_counts(direction));
        let rest = snapshot.store_and_return_new_traffic(counts);
        self.accounting.add_traffic(session, rest);
        self.clients.add_ended_session(session, rest);
    }

    /// The session's rate between its last two scans, in bits per second; 0 if the peer node owns the session.
    pub fn bandwidth_bps(&self, slot: Slot) -> u64 {
        let is_owned = self.get(slot).is_some_and(|it| self.owns(it.id()));
        let snapshot = self.traffic_scan.snapshots.get(slot.0).filter(|_| is_owned);
        snapshot.map_or(0, |it| u64::from(it.bytes_per_second) * 8)
    }
}
