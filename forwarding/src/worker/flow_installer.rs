//! Collects a shard's flow entries and writes them to the BPF maps once per turn.

use std::sync::Arc;
use std::time::Duration;

use session::table::{EvictedFlow, OffloadUsage};
use types::{FlowKey, Giid, Instant, Volume};
use xdp::{DevicePlace, Flows, Usage};

use crate::fast_path::{FastPath, FlowEntry};
use crate::model::error::why;
use crate::state::shared::Shared;

/// Writes one worker's flows to the BPF maps.
pub(crate) struct FlowInstaller {
    flows: Flows,
    shared: Arc<Shared>,
    /// The last flush was refused; said once.
    refused: bool,
}

impl FlowInstaller {
    /// `None` without a fast path.
    pub(crate) fn new(shared: &Arc<Shared>) -> std::io::Result<Option<Self>> {
        let Some(fast_path) = shared.fast_path() else {
            return Ok(None);
        };
        let flows = fast_path.flows()?;
        Ok(Some(Self {
            flows,
            shared: Arc::clone(shared),
            refused: false,
        }))
    }

    /// Whether the maps have exactly `entry` after the next flush.
    pub(crate) fn is_offloaded(&self, entry: &FlowEntry) -> bool {
        self.shared
            .fast_path()
            .and_then(|it| it.resolve(entry, &self.shared.neighbors))
            .is_some_and(|flow| self.flows.contains(&flow))
    }

    /// Adds `entry` at the next flush.
    pub(crate) fn offload_flow(&mut self, entry: &FlowEntry) {
        let Some(fast_path) = self.shared.fast_path() else {
            return;
        };
        if let Some(flow) = fast_path.resolve(entry, &self.shared.neighbors) {
            self.flows.put(&flow);
        }
    }

    /// The flow's packets come to their session processor again.
    pub(crate) fn evict_offloaded(&mut self, ingress: Giid, key: &FlowKey) {
        if let Some(place) = self.device_place(ingress) {
            self.flows.remove(place, key);
        }
    }

    /// The same for all of these and at once; `credit` hears what the fast path has repeated of each.
    pub(crate) fn evict_flows(
        &mut self,
        flows: &[EvictedFlow],
        now: Instant,
        mut credit: impl FnMut(&EvictedFlow, OffloadUsage),
    ) {
        let place = |flow: &EvictedFlow| Some((self.device_place(flow.ingress)?, flow.key));
        let placed = flows.iter().filter_map(|flow| Some((flow, place(flow)?)));
        let (flows, keys): (Vec<_>, Vec<_>) = placed.unzip();
        for (flow, usage) in flows.into_iter().zip(self.flows.take(&keys)) {
            credit(flow, repeated(usage, now));
        }
    }

    /// What the fast path has repeated of a flow so far.
    pub(crate) fn repeated(&self, ingress: Giid, key: &FlowKey, now: Instant) -> OffloadUsage {
        let Some(place) = self.device_place(ingress) else {
            return OffloadUsage::default();
        };
        let usage = self.flows.usage(place, key);
        repeated(usage.ok().flatten().unwrap_or_default(), now)
    }

    /// Writes what was gathered.
    pub(crate) fn flush(&mut self) {
        if !self.flows.is_dirty() {
            return;
        }
        let result = self.flows.flush();
        if let (Err(error), false) = (&result, self.refused) {
            tracing::warn!(error = %why(error), "cannot install more flows in the BPF maps");
        }
        self.refused = result.is_err();
    }

    fn device_place(&self, ingress: Giid) -> Option<DevicePlace> {
        self.shared
            .fast_path()
            .and_then(|it: &FastPath| it.device_place(ingress))
    }
}

fn repeated(usage: Usage, now: Instant) -> OffloadUsage {
    let Usage {
        packets,
        bytes,
        idle,
    } = usage;
    let before = |idle: Duration| {
        let idle = u64::try_from(idle.as_nanos()).unwrap_or(u64::MAX);
        Instant::from_nanos(now.as_nanos().saturating_sub(idle))
    };
    OffloadUsage {
        volume: Volume { packets, bytes },
        last: idle.map(before),
    }
}
