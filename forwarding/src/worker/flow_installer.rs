//! Collects a shard's flow entries and writes them to the BPF maps once per loop iteration.

use std::sync::Arc;

use session::table::{EvictedFlow, OffloadUsage};
use types::{FlowKey, Giid, Instant, TrafficCounts};
use xdp::{FlowMapWriter, FlowUsage, InterfaceSlot};

use crate::fast_path::FlowEntry;
use crate::model::error::error_chain;
use crate::state::shared::SharedState;
use crate::stats::counters::saturating_nanos;

/// Writes one worker's flows to the BPF maps.
pub(crate) struct FlowInstaller {
    flows: FlowMapWriter,
    shared: Arc<SharedState>,
    /// Whether the last flush failed, so that the error is logged only once.
    last_flush_failed: bool,
}

impl FlowInstaller {
    /// Creates the installer; `None` if there is no fast path.
    pub(crate) fn new(shared: &Arc<SharedState>) -> Option<Self> {
        Some(Self {
            flows: shared.fast_path()?.flow_map_writer(),
            shared: Arc::clone(shared),
            last_flush_failed: false,
        })
    }

    /// Whether the BPF maps will hold exactly `entry` after the next flush.
    pub(crate) fn is_offloaded(&self, entry: &FlowEntry) -> bool {
        self.shared
            .fast_path()
            .and_then(|it| it.to_map_entry(entry, &self.shared.neighbors))
            .is_some_and(|flow| self.flows.contains(&flow))
    }

    /// Queues `entry` for insertion into the BPF maps at the next flush.
    pub(crate) fn offload_flow(&mut self, entry: &FlowEntry) {
        let Some(fast_path) = self.shared.fast_path() else {
            return;
        };
        if let Some(flow) = fast_path.to_map_entry(entry, &self.shared.neighbors) {
            self.flows.put(&flow);
        }
    }

    /// Removes a flow from the fast path, so that its packets reach the session processor again.
    pub(crate) fn evict_flow(&mut self, ingress: Giid, key: &FlowKey) {
        if let Some(slot) = self.device_slot(ingress) {
            self.flows.remove(slot, key);
        }
    }

    /// Removes flows from the fast path at once, and passes the traffic counters of each to `credit`.
    pub(crate) fn evict_flows(
        &mut self,
        flows: &[EvictedFlow],
        now: Instant,
        mut credit: impl FnMut(&EvictedFlow, OffloadUsage),
    ) {
        let slot = |flow: &EvictedFlow| Some((self.device_slot(flow.ingress)?, flow.key));
        let placed = flows.iter().filter_map(|flow| Some((flow, slot(flow)?)));
        let (flows, keys): (Vec<_>, Vec<_>) = placed.unzip();
        for (flow, usage) in flows.into_iter().zip(self.flows.take(&keys)) {
            credit(flow, to_offload_usage(usage, now));
        }
    }

    /// The traffic that the fast path has forwarded for a flow so far.
    pub(crate) fn offload_usage(&self, ingress: Giid, key: &FlowKey, now: Instant) -> OffloadUsage {
        let Some(slot) = self.device_slot(ingress) else {
            return OffloadUsage::default();
        };
        let usage = self.flows.flow_counters(slot, key);
        to_offload_usage(usage.ok().flatten().unwrap_or_default(), now)
    }

    /// Writes the pending changes to the BPF maps.
    pub(crate) fn flush(&mut self) {
        if !self.flows.is_dirty() {
            return;
        }
        let result = self.flows.flush();
        if let (Err(error), false) = (&result, self.last_flush_failed) {
            tracing::warn!(error = %error_chain(error), "cannot install more flows in the BPF maps");
        }
        self.last_flush_failed = result.is_err();
    }

    fn device_slot(&self, ingress: Giid) -> Option<InterfaceSlot> {
        self.shared.fast_path()?.device_slot(ingress)
    }
}

fn to_offload_usage(usage: FlowUsage, now: Instant) -> OffloadUsage {
    let (packets, bytes) = (usage.packets, usage.bytes);
    let before = |idle| Instant::from_nanos(now.as_nanos().saturating_sub(saturating_nanos(idle)));
    OffloadUsage {
        volume: TrafficCounts { packets, bytes },
        last_packet_at: usage.idle_time.map(before),
    }
}
