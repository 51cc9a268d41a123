//! The interface through which the pipeline causes effects. Workers implement it, and tests replace
//! it.

use std::net::IpAddr;

use session::table::{EvictedFlow, MigratingSession, OffloadUsage};
use types::shaping::QueueMark;
use types::{Epoch, FlowKey, Giid, GroupId, Instant};
use xdp::{SegmentReport, SynAckPath};

use crate::fast_path::FlowEntry;
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::neighbors::conflicts::AddressConflict;
use crate::state::router_sessions::LocalFlowOrigin;
use crate::state::steering::ShardIndex;

/// The point at which a frame enters or resumes a shard's pipeline.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PipelineStage {
    /// The frame has just been received from a link, and starts at the beginning of the pipeline.
    Arrived,
    /// A fragment that was handed to the shard that tracks its datagram.
    Fragment,
    /// The frame was handed to the shard that owns this flow. The key is the untranslated one, and is also set for
    /// non-first fragments.
    Flow(FlowKey),
    /// During resharding, the flow's new shard sent the frame to its previous shard, which returns it together with the
    /// session.
    FetchingSession(FlowKey),
    /// The frame is at the shard that owns this flow, and is not steered again: no other shard can have the session.
    AtOwner(FlowKey),
    /// The frame was translated once and is addressed to another inside host (RFC 4787 REQ-9). It is processed as if it
    /// had arrived from outside.
    Hairpin,
    /// The other node relayed the frame over the fabric, after checking that it is for the router and that this node
    /// owns its session.
    FromPeer,
    /// FRR sent the frame. The frame's interface is its egress interface.
    FromFrr,
    /// A control packet of a BFD session with a routing neighbour. A single-hop one leaves by the frame's interface.
    Bfd,
    /// An IP packet from a local service. The FIB selects its egress interface.
    LocalPacket,
    /// A complete frame from a local service, to be sent on its interface.
    LocalFrame,
    /// An IP packet from a local service that opens flows of its own.
    Outbound(LocalFlowOrigin),
    /// An IP packet of a flow that a local service has opened, handed to the shard that owns the flow.
    OutboundFlow(LocalFlowOrigin, FlowKey),
    /// A local service's reply in a flow that was redirected to it, handed to the shard that owns the session.
    RedirectedReply(FlowKey),
    /// A packet of this flow that a session has received from one SVR peer, on its way into the session with another.
    Relayed(FlowKey),
}

impl PipelineStage {
    /// Whether the frame is an IP packet that a local service has sent.
    pub(crate) const fn is_from_local_service(self) -> bool {
        matches!(
            self,
            Self::LocalPacket
                | Self::Bfd
                | Self::Outbound(_)
                | Self::OutboundFlow(..)
                | Self::RedirectedReply(_)
        )
    }
}

/// A borrowed frame with its ingress metadata, as a shard receives it.
#[derive(Debug)]
pub struct InputFrame<'f> {
    /// The ingress interface.
    pub ingress: PortIndex,
    /// The frame's bytes.
    pub frame: &'f mut [u8],
    /// The checksum or segmentation offload that the frame still needs.
    pub offload: Offload,
    /// Where the frame enters the pipeline.
    pub stage: PipelineStage,
}

/// A frame that is queued for another worker or for later processing.
#[derive(Debug)]
pub struct QueuedFrame {
    /// The ingress interface.
    pub ingress: PortIndex,
    /// The frame's bytes.
    pub frame: Vec<u8>,
    /// The checksum or segmentation offload that the frame still needs.
    pub offload: Offload,
    /// Where the frame resumes the pipeline.
    pub stage: PipelineStage,
    /// When the frame was queued.
    pub queued_at: Instant,
}

impl QueuedFrame {
    /// Borrows the frame as pipeline input.
    pub fn as_input(&mut self) -> InputFrame<'_> {
        InputFrame {
            ingress: self.ingress,
            frame: &mut self.frame,
            offload: self.offload,
            stage: self.stage,
        }
    }
}

/// The destination queue was full.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct QueueFull;

/// The side effects of packet processing. No method blocks.
pub trait Outbox {
    /// Queues a finished frame for transmission on `egress`.
    fn transmit(&mut self, egress: PortIndex, frame: &[u8], offload: Offload);

    /// Like [`Outbox::transmit`], for a TCP segment that may be merged with the following ones of its connection.
    fn transmit_mergeable(&mut self, egress: PortIndex, frame: &[u8]) {
        self.transmit(egress, frame, Offload::None);
    }

    /// Like [`Outbox::transmit`], for a frame of the router's own protocols, which must get through a saturated link.
    fn transmit_control(&mut self, egress: PortIndex, frame: &[u8], offload: Offload) {
        self.transmit(egress, frame, offload);
    }

    /// Like [`Outbox::transmit`], for a frame that must pass the shaping queue of `mark`.
    fn transmit_shaped(
        &mut self,
        egress: PortIndex,
        frame: &[u8],
        offload: Offload,
        mark: QueueMark,
    );

    /// Hands a copy of a frame to another shard.
    fn hand_over(&mut self, to: ShardIndex, input: &InputFrame<'_>) -> Result<(), QueueFull>;

    /// Relays a frame that arrived on `ingress` to the other node; `false` if no HA link accepted it.
    fn relay_to_peer(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> bool;

    /// Passes a frame that arrived on `ingress` to FRR.
    fn punt(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> Result<(), QueueFull>;

    /// Hands sessions to another shard, which receives them before any later frame. Returns the sessions if that
    /// shard's queue is full.
    fn hand_over_sessions(
        &mut self,
        to: ShardIndex,
        sessions: Vec<MigratingSession>,
    ) -> Result<(), Vec<MigratingSession>>;

    /// Sends an event to the neighbour actor. If its queue is full, the event is dropped and the next packet repeats
    /// it.
    fn notify_neighbor_actor(&mut self, event: neighbor::Event);

    /// Reports that an IGMP or MLD query has arrived on `interface`.
    fn report_multicast_query(&mut self, interface: Giid);

    /// Wakes all other workers, so that they load newly published state.
    fn wake_all_workers(&mut self);

    /// Reports that another host claims an address that this node serves.
    fn report_address_conflict(&mut self, claim: AddressConflict);

    /// Reports that the first packet of `group` in `epoch` has been queued for transmission.
    fn report_first_packet_of_epoch(&mut self, group: GroupId, epoch: Epoch);

    /// Offloads a flow to the fast path. Called only if there is a fast path.
    fn offload_flow(&mut self, entry: &FlowEntry);

    /// Offloads both directions of a TCP connection at once, as flows that report each segment. Returns `false` if
    /// neither flow can have been installed.
    fn offload_reporting_flows(&mut self, entries: &[FlowEntry; 2], syn_ack: SynAckPath) -> bool;

    /// Takes the oldest report of this shard's reporting flows.
    fn pop_segment_report(&mut self) -> Option<SegmentReport>;

    /// Writes the queued changes of the fast path's flows, without waiting for the end of the batch.
    fn flush_flow_changes(&mut self);

    /// Whether exactly `entry` is in the fast path's flow map, or is queued for insertion at the end of the batch.
    fn is_offloaded(&self, entry: &FlowEntry) -> bool;

    /// Removes a flow from the fast path, and discards its traffic counters.
    fn evict_flow_discarding_counters(&mut self, ingress: Giid, key: &FlowKey);

    /// Removes flows from the fast path, and passes the traffic counters of each to `credit`.
    fn evict_flows_keeping_counters(
        &mut self,
        flows: &[EvictedFlow],
        credit: impl FnMut(&EvictedFlow, OffloadUsage),
    );

    /// Sets the SVR paths, as egress interface and waypoint, whose flows bypass the fast path and go to their shards.
    /// Replaces the previous set.
    fn set_paths_bypassing_fast_path(&mut self, paths: &[(Giid, IpAddr)]);

    /// The traffic that the fast path has forwarded for this flow so far.
    fn fast_path_traffic(&self, ingress: Giid, key: &FlowKey) -> OffloadUsage;
}
