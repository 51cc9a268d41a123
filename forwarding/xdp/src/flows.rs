//! Batched updates of the flow maps by one worker.

use core::time::Duration;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use types::FlowKey;

use crate::control::monotonic_ns;
use crate::device::InterfaceSlot;
use crate::flow::{EncodedFlow, EncodedKey, Flow, FlowUsage};
use crate::flow_table::FlowTable;
use crate::layout::{
    EVICT_BATCH_SIZE, EvictRequest, Flow4, Flow6, FlowHeader, Key4, Key6, PlainData,
};
use crate::reports::{ReportRing, SynAckPath};
use crate::syscall::test_run_with_in_place_data;

/// Pending map changes are written without waiting for a flush once there are this many. A large table takes a system
/// call for each of its 16 maps.
const WRITE_BATCH_SIZE: usize = 512;

/// The minimum number of flows to evict with one run of `evict_program`, which is expensive before Linux
/// 5.16. Fewer are evicted one by one.
const MIN_FLOWS_FOR_BULK_EVICTION: usize = 16;

/// A failure to write flows to the BPF maps.
#[derive(Debug, thiserror::Error)]
#[error("cannot offload {unwritten_flows} flows to the kernel")]
pub struct FlowWriteError {
    /// The number of flows that were not written.
    pub unwritten_flows: usize,
    /// The error that the kernel returned for the map update.
    #[source]
    pub cause: io::Error,
}

/// A buffered writer for the flow maps. Changes take effect by the next [`FlowMapWriter::flush`], in their original order.
#[derive(Debug)]
pub struct FlowMapWriter {
    ipv4: FlowMap<Key4, Flow4>,
    ipv6: FlowMap<Key6, Flow6>,
    evict_program: Arc<OwnedFd>,
}

impl FlowMapWriter {
    /// Creates the flow tables in the arrays `ipv4` and `ipv6`, and their first writer.
    pub(crate) fn new(
        [ipv4, ipv6]: [OwnedFd; 2],
        evict_program: OwnedFd,
        capacity: u32,
    ) -> io::Result<Self> {
        Ok(Self {
            ipv4: FlowMap::new(Arc::new(FlowTable::new("flows4", ipv4, capacity)?)),
            ipv6: FlowMap::new(Arc::new(FlowTable::new("flows6", ipv6, capacity)?)),
            evict_program: Arc::new(evict_program),
        })
    }

    pub(crate) fn clone_with_empty_buffer(&self) -> Self {
        Self {
            ipv4: FlowMap::new(Arc::clone(&self.ipv4.table)),
            ipv6: FlowMap::new(Arc::clone(&self.ipv6.table)),
            evict_program: Arc::clone(&self.evict_program),
        }
    }

    /// Enlarges the maps to these numbers of flows. Forwarding and the other writers continue meanwhile. This blocks for
    /// tens of milliseconds or more, and only one thread may call it.
    pub fn grow(&self, [ipv4, ipv6]: [u32; 2]) -> io::Result<()> {
        self.ipv4.table.grow(ipv4)?;
        self.ipv6.table.grow(ipv6)
    }

    /// Adds or replaces `flow`, so that the fast path forwards its packets.
    pub fn put(&mut self, flow: &Flow) {
        match flow.encode() {
            Some(EncodedFlow::V4(key, value)) => self.ipv4.put(key, value),
            Some(EncodedFlow::V6(key, value)) => self.ipv6.put(key, value),
            None => {}
        }
    }

    /// Adds both flows of a TCP connection immediately. They report each segment to `ring` instead of counting it, and
    /// also forward SYN-ACK, FIN and RST. [`FlowMapWriter::put`] can replace them without a gap. The next
    /// [`FlowMapWriter::flush`] returns any error.
    pub fn put_reporting(&mut self, flows: &[Flow; 2], ring: &ReportRing, syn_ack: SynAckPath) {
        use EncodedFlow::{V4, V6};
        let target = Some(ring.target(syn_ack));
        match flows
            .each_ref()
            .map(|it| it.encode_with_report_target(target))
        {
            [Some(V4(key, value)), Some(V4(reply_key, reply_value))] => {
                self.ipv4.put_now(&[key, reply_key], &[value, reply_value]);
            }
            [Some(V6(key, value)), Some(V6(reply_key, reply_value))] => {
                self.ipv6.put_now(&[key, reply_key], &[value, reply_value]);
            }
            _ => {}
        }
    }

    /// Whether the BPF maps will contain exactly `flow` after the next [`FlowMapWriter::flush`].
    pub fn contains(&self, flow: &Flow) -> bool {
        match flow.encode() {
            Some(EncodedFlow::V4(key, value)) => {
                self.ipv4.latest_value(&key).map(Flow4::without_counters) == Some(value)
            }
            Some(EncodedFlow::V6(key, value)) => {
                self.ipv6.latest_value(&key).map(Flow6::without_counters) == Some(value)
            }
            None => false,
        }
    }

    /// Removes a flow, so that its packets go to the session processor again.
    pub fn remove(&mut self, ingress: InterfaceSlot, key: &FlowKey) {
        match EncodedKey::new(ingress, key) {
            Some(EncodedKey::V4(key)) => self.ipv4.remove(key),
            Some(EncodedKey::V6(key)) => self.ipv6.remove(key),
            None => {}
        }
    }

    /// Removes `flows` immediately, and returns the counters of each. The counters are zero for a flow that is absent
    /// or cannot be read.
    pub fn take(&mut self, flows: &[(InterfaceSlot, FlowKey)]) -> Vec<FlowUsage> {
        let mut usages = Vec::with_capacity(flows.len());
        for batch in flows.chunks(EVICT_BATCH_SIZE) {
            let keys = batch.iter().map(|(slot, key)| EncodedKey::new(*slot, key));
            let together = (batch.len() >= MIN_FLOWS_FOR_BULK_EVICTION)
                .then(|| self.remove_many_with_usage(keys.clone()));
            match together {
                Some(Ok(taken)) => usages.extend(taken),
                Some(Err(_)) | None => {
                    usages.extend(
                        keys.map(|key| self.remove_one_with_usage(key).unwrap_or_default()),
                    );
                }
            }
        }
        usages
    }

    fn remove_one_with_usage(&mut self, key: Option<EncodedKey>) -> io::Result<FlowUsage> {
        let head = match key {
            Some(EncodedKey::V4(key)) => self.ipv4.take(&key)?.map(|flow| flow.header),
            Some(EncodedKey::V6(key)) => self.ipv6.take(&key)?.map(|flow| flow.header),
            None => None,
        };
        let it = head.unwrap_or_default();
        let now = monotonic_ns()?;
        Ok(decode_usage(
            (it.packets, it.bytes, it.last_packet_tick),
            now,
        ))
    }

    fn remove_many_with_usage(
        &mut self,
        keys: impl Iterator<Item = Option<EncodedKey>>,
    ) -> io::Result<Vec<FlowUsage>> {
        let request = |key| match key {
            Some(EncodedKey::V4(key)) => EvictRequest::from(key),
            Some(EncodedKey::V6(key)) => EvictRequest::from(key),
            None => EvictRequest::default(),
        };
        let mut requests: Vec<_> = keys.map(request).collect();
        // Write the pending changes first, to keep their order.
        self.ipv4.write_pending();
        self.ipv6.write_pending();
        // The program searches only the current maps.
        let run = || test_run_with_in_place_data(self.evict_program.as_fd(), &mut requests);
        let (ipv4, ipv6) = (&self.ipv4.table, &self.ipv6.table);
        let ran = ipv4.run_unless_resizing(|| ipv6.run_unless_resizing(run));
        ran.flatten().ok_or(io::ErrorKind::ResourceBusy)??;
        let now = monotonic_ns()?;
        let usage =
            |it: &EvictRequest| decode_usage((it.packets, it.bytes, it.last_packet_tick), now);
        Ok(requests.iter().map(usage).collect())
    }

    /// The counters of a flow; `None` if the flow is not in the map.
    pub fn flow_counters(
        &self,
        ingress: InterfaceSlot,
        key: &FlowKey,
    ) -> io::Result<Option<FlowUsage>> {
        let head = match EncodedKey::new(ingress, key) {
            Some(EncodedKey::V4(key)) => self.ipv4.table.get(&key)?.map(|flow| flow.header),
            Some(EncodedKey::V6(key)) => self.ipv6.table.get(&key)?.map(|flow| flow.header),
            None => None,
        };
        let now = monotonic_ns()?;
        Ok(head.map(|it| decode_usage((it.packets, it.bytes, it.last_packet_tick), now)))
    }

    /// Removes the flows of generations other than `generation`, which the program no longer forwards. A flow that has
    /// counted packets and arrives on one of `devices` is kept, so that its session processor can evict it and read the
    /// counters. Returns the number removed.
    pub fn remove_stale_generations(&self, generation: u16, devices: &[u32]) -> io::Result<usize> {
        let keeps = |head: &FlowHeader, ifindex: u32| {
            let is_counted = head.packets > 0 && devices.contains(&ifindex);
            head.generation == generation || is_counted
        };
        let (ipv4, ipv6) = (&self.ipv4.table, &self.ipv6.table);
        let swept = ipv4.retain(|key, flow| keeps(&flow.header, key.ifindex))?;
        Ok(swept + ipv6.retain(|key, flow| keeps(&flow.header, key.ifindex))?)
    }

    /// The next-hop slots that the flows in the maps refer to. Call it from the thread that calls [`FlowMapWriter::grow`].
    pub fn referenced_next_hops(
        &self,
    ) -> io::Result<std::collections::HashSet<crate::NextHopSlot>> {
        let slots = core::cell::RefCell::new(std::collections::HashSet::new());
        let keeps = |head: &FlowHeader| {
            slots.borrow_mut().insert(crate::NextHopSlot(head.next_hop));
            true
        };
        self.ipv4.table.retain(|_, flow| keeps(&flow.header))?;
        self.ipv6.table.retain(|_, flow| keeps(&flow.header))?;
        Ok(slots.into_inner())
    }

    /// Whether there are changes or errors pending for [`FlowMapWriter::flush`].
    pub const fn is_dirty(&self) -> bool {
        self.ipv4.is_dirty() || self.ipv6.is_dirty()
    }

    /// Writes the pending changes. Flows that the kernel rejects are discarded, and their packets keep going to the
    /// session processor.
    pub fn flush(&mut self) -> Result<(), FlowWriteError> {
        let (ipv4, ipv6) = (self.ipv4.flush(), self.ipv6.flush());
        ipv4.and(ipv6)
    }
}

/// Converts a flow's raw counters. `now` is the monotonic time in nanoseconds.
fn decode_usage((packets, bytes, seen): (u64, u64, u32), now: u64) -> FlowUsage {
    // Truncate `now` to the width of `seen`, so that the difference is correct across a wraparound.
    let now = u32::try_from(now >> 20 & u64::from(u32::MAX)).unwrap_or_default();
    let age = match now.wrapping_sub(seen) {
        // The program's timestamp may be up to one tick ahead of `now`.
        ahead if ahead > u32::MAX / 2 => 0,
        age => age,
    };
    FlowUsage {
        packets,
        bytes,
        idle_time: (packets > 0).then(|| Duration::from_nanos(u64::from(age) << 20)),
    }
}

/// The flow map of one address family, with its pending changes.
#[derive(Debug)]
struct FlowMap<K, V> {
    table: Arc<FlowTable<K, V>>,
    /// The keys and values of pending insertions. To keep their order, this or `pending_removals` is always empty.
    pending_puts: (Vec<K>, Vec<V>),
    pending_removals: Vec<K>,
    write_error: Option<FlowWriteError>,
}

impl<K: PlainData + PartialEq, V: PlainData> FlowMap<K, V> {
    const fn new(table: Arc<FlowTable<K, V>>) -> Self {
        Self {
            table,
            pending_puts: (Vec::new(), Vec::new()),
            pending_removals: Vec::new(),
            write_error: None,
        }
    }

    const fn is_dirty(&self) -> bool {
        !self.pending_puts.0.is_empty()
            || !self.pending_removals.is_empty()
            || self.write_error.is_some()
    }

    /// The value of `key`, including pending changes.
    fn latest_value(&self, key: &K) -> Option<V> {
        match self.pending_puts.0.iter().rposition(|it| it == key) {
            Some(position) => self.pending_puts.1.get(position).copied(),
            None if self.pending_removals.contains(key) => None,
            None => self.table.get(key).ok().flatten(),
        }
    }

    /// Writes the pending changes if one of them is for `key`, so that an immediate change comes after it.
    fn write_pending_for(&mut self, key: &K) {
        if self.pending_puts.0.contains(key) || self.pending_removals.contains(key) {
            self.write_pending();
        }
    }

    fn take(&mut self, key: &K) -> io::Result<Option<V>> {
        self.write_pending_for(key);
        self.table.take(key)
    }

    fn put_now(&mut self, keys: &[K], values: &[V]) {
        for key in keys {
            self.write_pending_for(key);
        }
        self.record_update(keys.len(), self.table.update(keys, values));
    }

    /// Keeps the error of an update of `count` flows for the next flush.
    fn record_update(&mut self, count: usize, (done, result): (usize, io::Result<()>)) {
        if let Err(cause) = result {
            let before = self.write_error.take().map_or(0, |it| it.unwritten_flows);
            self.write_error = Some(FlowWriteError {
                unwritten_flows: before + count.saturating_sub(done),
                cause,
            });
        }
    }

    fn put(&mut self, key: K, value: V) {
        if !self.pending_removals.is_empty() {
            self.write_pending();
        }
        self.pending_puts.0.push(key);
        self.pending_puts.1.push(value);
        if self.pending_puts.0.len() >= WRITE_BATCH_SIZE {
            self.write_pending();
        }
    }

    fn remove(&mut self, key: K) {
        if !self.pending_puts.0.is_empty() {
            self.write_pending();
        }
        self.pending_removals.push(key);
        if self.pending_removals.len() >= WRITE_BATCH_SIZE {
            self.write_pending();
        }
    }

    fn flush(&mut self) -> Result<(), FlowWriteError> {
        self.write_pending();
        self.write_error.take().map_or(Ok(()), Err)
    }

    fn write_pending(&mut self) {
        let (keys, values) = &self.pending_puts;
        if !keys.is_empty() {
            self.record_update(keys.len(), self.table.update(keys, values));
        }
        if !self.pending_removals.is_empty() {
            self.table.delete(&self.pending_removals);
        }
        self.pending_puts.0.clear();
        self.pending_puts.1.clear();
        self.pending_removals.clear();
    }
}
