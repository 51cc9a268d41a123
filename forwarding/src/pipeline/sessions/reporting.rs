//! Tracks new TCP connections whose segments the fast path forwards and reports.
//!
//! A connection gets reporting flows at its SYN. They are removed after it has closed, or replaced by ordinary flows if
//! it lasts.

use std::time::Duration;

use session::SegmentKind;
use session::table::{Session, Slot};
use types::{Direction, Instant};
use xdp::{ReportRing, SegmentReport, SynAckPath};

use super::offload::{FlowOffload, evict_pending_flows, expected_flow_entry};
use crate::state::outbox::Outbox;

/// The maximum number of connections with reporting flows in one shard. With [`MAX_REPORTING_TIME`], it bounds the map
/// updates that a SYN flood causes. Further connections open in user space.
const MAX_REPORTING_CONNECTIONS: usize = 2_048;
const MAX_REPORTING_TIME: Duration = Duration::from_millis(500);
/// The minimum interval between scans of the reporting connections. The caller runs continuously while sessions expire.
const MIN_EXPIRY_INTERVAL: Duration = Duration::from_millis(20);
/// The most packets in one direction after which a connection gets ordinary flows, which cost less per packet.
const MAX_REPORTED_PACKETS: u64 = 64;

/// The connections of one shard that have reporting flows.
pub(crate) struct ReportingConnections {
    connections: Vec<ReportingConnection>,
    next_expiry: Instant,
}

/// A connection that has got reporting flows. If its slot is reused, the next session only loses its own sooner.
#[derive(Clone, Copy, Debug)]
struct ReportingConnection {
    slot: Slot,
    until: Instant,
}

impl ReportingConnections {
    pub(super) const fn new() -> Self {
        Self {
            connections: Vec::new(),
            next_expiry: Instant::START,
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.connections.is_empty()
    }
}

impl<O: Outbox> FlowOffload<'_, O> {
    /// Gives reporting flows to a session whose SYN is about to be sent, if it qualifies.
    pub(super) fn start_reporting(&mut self, slot: Slot, syn_ack: SynAckPath) {
        if self.reporting.connections.len() >= MAX_REPORTING_CONNECTIONS {
            return;
        }
        // An ended session may have had the same keys.
        evict_pending_flows(self.table, self.out);
        let Some(session) = self
            .table
            .get(slot)
            .filter(|it| it.can_get_reporting_flows())
        else {
            return;
        };
        let entry = |direction| {
            let entry = expected_flow_entry(
                self.env,
                session,
                direction,
                session.marking().unwrap_or_default(),
            )?;
            // A forged source address must not take a next-hop slot.
            self.env.neighbors.get(&entry.neighbor)?;
            self.env.roles[entry.required_active_groups.ingress]
                .is_active()
                .then_some(entry)
        };
        if let Some(reverse) = entry(Direction::Reverse)
            && let Some(forward) = entry(Direction::Forward)
            && self
                .out
                .offload_reporting_flows(&[forward, reverse], syn_ack)
        {
            self.table.mark_reporting(slot);
            let until = self.env.now + MAX_REPORTING_TIME;
            self.reporting
                .connections
                .push(ReportingConnection { slot, until });
        }
    }

    /// Updates the sessions from the pending reports. Call this between receiving frames and processing them, so that
    /// the segments of a connection are seen in order.
    pub(crate) fn apply_segment_reports(&mut self) {
        for _ in 0..ReportRing::CAPACITY {
            let Some(report) = self.out.pop_segment_report() else {
                return;
            };
            self.apply_segment_report(&report);
        }
    }

    fn apply_segment_report(&mut self, report: &SegmentReport) {
        let Some(hit) = self.table.lookup(&report.key) else {
            return;
        };
        let is_owned = |it: &&Session| self.env.roles[it.id().group()].is_forwarding();
        let Some(session) = self.table.get(hit.slot).filter(is_owned) else {
            return;
        };
        // The count includes earlier connections with the same ports.
        let packets = session.traffic_counts(hit.direction).packets % MAX_REPORTED_PACKETS;
        let is_long =
            session.has_reporting_flow() && packets + report.volume.packets >= MAX_REPORTED_PACKETS;
        let segment = SegmentKind::from_flags(report.tcp_flags);
        self.table
            .record_packets(hit, segment, report.volume, self.env.now);
        if is_long {
            self.replace_reporting_flows(hit.slot);
        }
        evict_pending_flows(self.table, self.out);
    }

    /// Ends the reporting of connections that have closed or reached their time limit.
    pub(crate) fn expire_reporting_flows(&mut self) {
        if self.env.now >= self.reporting.next_expiry {
            self.reporting.next_expiry = self.env.now + MIN_EXPIRY_INTERVAL;
            self.stop_reporting_until(self.env.now);
        }
    }

    /// Ends the reporting of all connections and applies their last reports, before sessions move to other shards.
    pub(crate) fn stop_all_reporting(&mut self) {
        self.stop_reporting_until(self.env.now + MAX_REPORTING_TIME);
        self.out.flush_flow_changes();
        self.apply_segment_reports();
    }

    fn stop_reporting_until(&mut self, deadline: Instant) {
        let mut connections = std::mem::take(&mut self.reporting.connections);
        connections.retain(|&ReportingConnection { slot, until }| {
            let Some(session) = self.table.get(slot).filter(|it| it.has_reporting_flow()) else {
                return false;
            };
            let continues = deadline < until && !session.is_closed();
            if !continues {
                self.replace_reporting_flows(slot);
                self.table.evict_reporting_flows(slot);
            }
            continues
        });
        self.reporting.connections = connections;
        evict_pending_flows(self.table, self.out);
    }

    /// Gives ordinary flows to a connection that is established, and valid in the running configuration.
    fn replace_reporting_flows(&mut self, slot: Slot) {
        let is_established = self
            .table
            .get(slot)
            .is_some_and(Session::is_established_and_offloadable);
        if is_established && !self.revalidation.needs_revalidation(slot) {
            self.offload_replicated(slot);
        }
    }
}
