//! An outbox that records the effects of shards.

use std::collections::VecDeque;

use forwarding::io::port::Offload;
use forwarding::model::plan::PortIndex;
use forwarding::state::outbox::{InputFrame, Outbox, QueueFull, QueuedFrame};
use forwarding::state::steering::ShardIndex;
use forwarding::{AddressConflict, FlowEntry};
use session::table::{EvictedFlow, MigratingSession, OffloadUsage};
use types::shaping::QueueMark;
use types::{Epoch, FlowKey, Giid, GroupId, Instant};
use xdp::{SegmentReport, SynAckPath};

/// A frame or a batch of sessions that one shard hands over to another.
pub(crate) enum HandOver {
    Frame(QueuedFrame),
    Sessions(Vec<MigratingSession>),
}

/// A fake `Outbox` that records everything the shards output.
#[derive(Default)]
pub(crate) struct FakeOutbox {
    /// The marks of the frames that were sent through a shaping queue.
    pub(crate) queue_marks: Vec<QueueMark>,
    pub sent_frames: Vec<(PortIndex, Vec<u8>)>,
    /// How many of the sent frames overtake forwarded traffic.
    pub control_frame_count: u64,
    pub neighbor_events: Vec<neighbor::Event>,
    pub address_conflicts: Vec<AddressConflict>,
    /// The hand-overs between shards, in delivery order.
    pub hand_overs: VecDeque<(ShardIndex, HandOver)>,
    /// The frames sent to the peer node over the fabric.
    pub fabric_frames: Vec<(Giid, Vec<u8>)>,
    /// The frames punted to the routing stack.
    pub frames_punted_to_frr: Vec<(Giid, Vec<u8>)>,
    pub epochs_with_first_packet_sent: Vec<Epoch>,
    pub sent_frame_offloads: Vec<Offload>,
    pub queues_are_full: bool,
    pub now: Instant,
    /// The flow entries offloaded to the fake fast path.
    pub offloaded_flows: Vec<FlowEntry>,
    /// The connections that have got reporting flows; `None` stands for a worker without a ring buffer.
    pub reporting_flows: Option<Vec<([FlowEntry; 2], SynAckPath)>>,
    pub segment_reports: VecDeque<SegmentReport>,
    pub evicted_flows: Vec<FlowKey>,
    pub paths_bypassing_fast_path: Vec<(Giid, std::net::IpAddr)>,
    /// The counters that the fake fast path reports for every flow.
    pub fast_path_traffic: OffloadUsage,
}

impl Outbox for FakeOutbox {
    fn transmit_shaped(
        &mut self,
        egress: PortIndex,
        frame: &[u8],
        offload: Offload,
        mark: QueueMark,
    ) {
        self.queue_marks.push(mark);
        self.transmit(egress, frame, offload);
    }

    fn transmit(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        self.sent_frames.push((egress, frame.to_vec()));
        self.sent_frame_offloads.push(offload);
    }

    fn transmit_control(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        self.control_frame_count += 1;
        self.transmit(egress, frame, offload);
    }

    fn hand_over(&mut self, to: ShardIndex, input: &InputFrame<'_>) -> Result<(), QueueFull> {
        if self.queues_are_full {
            return Err(QueueFull);
        }
        let owned = QueuedFrame {
            ingress: input.ingress,
            frame: input.frame.to_vec(),
            offload: input.offload,
            stage: input.stage,
            queued_at: self.now,
        };
        self.hand_overs.push_back((to, HandOver::Frame(owned)));
        Ok(())
    }

    fn relay_to_peer(&mut self, ingress: Giid, frame: &[u8], _offload: Offload) -> bool {
        if !self.queues_are_full {
            self.fabric_frames.push((ingress, frame.to_vec()));
        }
        !self.queues_are_full
    }

    fn punt(&mut self, ingress: Giid, frame: &[u8], _offload: Offload) -> Result<(), QueueFull> {
        if self.queues_are_full {
            return Err(QueueFull);
        }
        self.frames_punted_to_frr.push((ingress, frame.to_vec()));
        Ok(())
    }

    fn hand_over_sessions(
        &mut self,
        to: ShardIndex,
        sessions: Vec<MigratingSession>,
    ) -> Result<(), Vec<MigratingSession>> {
        if self.queues_are_full {
            return Err(sessions);
        }
        self.hand_overs
            .push_back((to, HandOver::Sessions(sessions)));
        Ok(())
    }

    fn notify_neighbor_actor(&mut self, event: neighbor::Event) {
        self.neighbor_events.push(event);
    }

    fn report_multicast_query(&mut self, _interface: Giid) {}

    fn wake_all_workers(&mut self) {}

    fn report_address_conflict(&mut self, claim: AddressConflict) {
        self.address_conflicts.push(claim);
    }

    fn report_first_packet_of_epoch(&mut self, _group: GroupId, epoch: Epoch) {
        self.epochs_with_first_packet_sent.push(epoch);
    }

    fn offload_flow(&mut self, entry: &FlowEntry) {
        self.offloaded_flows.push(*entry);
    }

    fn offload_reporting_flows(&mut self, entries: &[FlowEntry; 2], syn_ack: SynAckPath) -> bool {
        let flows = self.reporting_flows.as_mut();
        flows.map(|it| it.push((*entries, syn_ack))).is_some()
    }

    fn pop_segment_report(&mut self) -> Option<SegmentReport> {
        self.segment_reports.pop_front()
    }

    fn flush_flow_changes(&mut self) {}

    fn is_offloaded(&self, entry: &FlowEntry) -> bool {
        self.offloaded_flows.contains(entry)
    }

    fn evict_flow_discarding_counters(&mut self, _ingress: Giid, key: &FlowKey) {
        self.evicted_flows.push(*key);
    }

    fn set_paths_bypassing_fast_path(&mut self, paths: &[(Giid, std::net::IpAddr)]) {
        self.paths_bypassing_fast_path = paths.into();
    }

    fn evict_flows_keeping_counters(
        &mut self,
        flows: &[EvictedFlow],
        mut credit: impl FnMut(&EvictedFlow, OffloadUsage),
    ) {
        let repeated = core::mem::take(&mut self.fast_path_traffic);
        for flow in flows {
            self.evicted_flows.push(flow.key);
            credit(flow, repeated);
        }
    }

    fn fast_path_traffic(&self, _ingress: Giid, _key: &FlowKey) -> OffloadUsage {
        self.fast_path_traffic
    }
}
