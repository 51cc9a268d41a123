//! Collects a shard's flow entries and writes them to the BPF maps once per loop iteration. Also reads the flows'
//! reports.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::time::Duration;

use session::table::{EvictedFlow, OffloadUsage};
use types::{FlowKey, Giid, Instant, TrafficCounts};
use xdp::{FlowMapWriter, FlowUsage, InterfaceSlot, ReportRing, SegmentReport, SynAckPath};

use crate::fast_path::FlowEntry;
use crate::model::error::error_chain;
use crate::state::shared::SharedState;
use crate::stats::counters::saturating_nanos;

/// While reports keep coming, a sleeping worker reads them at this interval, and none of them wakes it.
const REPORT_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Writes one worker's flows to the BPF maps.
pub(crate) struct FlowInstaller {
    flows: FlowMapWriter,
    report_ring: Option<ReportRing>,
    /// When reports start to wake the worker again.
    polls_reports_until: Instant,
    shared: Arc<SharedState>,
    /// Whether the last flush failed, so that the error is logged only once.
    last_flush_failed: bool,
}

impl FlowInstaller {
    /// Creates the installer; `None` if there is no fast path.
    pub(crate) fn new(shared: &Arc<SharedState>, worker: usize) -> Option<Self> {
        let fast_path = shared.fast_path()?;
        let report_ring = fast_path.open_report_ring(worker).inspect_err(|error| {
            tracing::warn!(worker, error = %error_chain(error), "TCP handshakes cannot use the fast path");
        });
        Some(Self {
            flows: fast_path.flow_map_writer(),
            report_ring: report_ring.ok(),
            polls_reports_until: Instant::START,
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

    /// Installs both flows of a connection now, because the reply to its SYN may arrive before the next flush. Returns
    /// whether it tried to.
    pub(crate) fn offload_reporting_flows(
        &mut self,
        entries: &[FlowEntry; 2],
        syn_ack: SynAckPath,
        now: Instant,
    ) -> bool {
        let (Some(ring), Some(fast_path)) = (&self.report_ring, self.shared.fast_path()) else {
            return false;
        };
        let flows = entries
            .each_ref()
            .map(|it| fast_path.to_map_entry(it, &self.shared.neighbors));
        let [Some(forward), Some(reverse)] = flows else {
            return false;
        };
        ring.set_wakeup(false);
        self.polls_reports_until = now + REPORT_POLL_INTERVAL;
        self.flows.put_reporting(&[forward, reverse], ring, syn_ack);
        true
    }

    pub(crate) fn pop_segment_report(&mut self, now: Instant) -> Option<SegmentReport> {
        let ring = self.report_ring.as_mut()?;
        let report = ring.pop()?;
        ring.set_wakeup(false);
        self.polls_reports_until = now + REPORT_POLL_INTERVAL;
        Some(report)
    }

    /// When a worker that last read the reports at `now` must do so again; `None` if it can wait for a wake-up.
    pub(crate) fn next_report_poll(&self, now: Instant) -> Option<Instant> {
        (now < self.polls_reports_until).then_some(self.polls_reports_until)
    }

    /// Enables wake-ups by reports and returns the descriptor to sleep on, unless the worker is polling.
    pub(crate) fn enable_report_wakeup(&self, now: Instant) -> Option<BorrowedFd<'_>> {
        let ring = self
            .report_ring
            .as_ref()
            .filter(|_| now >= self.polls_reports_until)?;
        ring.set_wakeup(true);
        Some(ring.as_fd())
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
