//! The interface through which the pipeline causes effects. Workers implement it, and tests replace
//! it.

use std::net::IpAddr;

use session::table::{EvictedFlow, Moving, OffloadUsage};
use types::{Epoch, FlowKey, Giid, GroupId, Instant};

use crate::fast_path::FlowEntry;
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::neighbors::conflicts::AddressConflict;
use crate::state::steering::ShardIndex;

/// How far a frame has come when a shard gets it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Stage {
    /// Just received.
    Arrived,
    /// A fragment that its receiver gave to the home of its datagram.
    Fragment,
    /// Given to the owner of this flow; the key is the wire's, also for a later fragment.
    Flow(FlowKey),
    /// Given by the owner of this flow to the shard that had it before, to come back with its session.
    Fetching(FlowKey),
    /// With the owner of this flow, and its session is nowhere else: back from there, or known to be the first packet.
    Home(FlowKey),
    /// Translated once and sent to another inside (RFC 4787 REQ-9): as if it had arrived outside.
    Hairpin,
    /// Received by the other node, which has found that it is for the router, and that this node owns its session.
    Crossed,
    /// Sent by the routing stack: its interface is the one to leave by.
    Spoken,
    /// An IP packet from a local service. The FIB selects its egress interface.
    Routed,
    /// A complete frame from a local service, to be sent on its interface.
    Verbatim,
}

/// A borrowed frame with its ingress metadata, as a shard receives it.
#[derive(Debug)]
pub struct InputFrame<'f> {
    /// The interface it came in by.
    pub ingress: PortIndex,
    /// Its bytes.
    pub frame: &'f mut [u8],
    /// What the kernel left undone.
    pub offload: Offload,
    /// How far it has come.
    pub stage: Stage,
}

/// A frame that is queued for another worker or for later processing.
#[derive(Debug)]
pub struct QueuedFrame {
    /// The interface it came in by.
    pub ingress: PortIndex,
    /// Its bytes.
    pub frame: Vec<u8>,
    /// What the kernel left undone.
    pub offload: Offload,
    /// How far it has come.
    pub stage: Stage,
    /// When it was put into the queue.
    pub queued_at: Instant,
}

impl QueuedFrame {
    /// The frame, lent to a shard.
    pub fn lend(&mut self) -> InputFrame<'_> {
        InputFrame {
            ingress: self.ingress,
            frame: &mut self.frame,
            offload: self.offload,
            stage: self.stage,
        }
    }
}

/// The other shard's queue was full.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Full;

/// Effects of processing a packet. Nothing here waits.
pub trait Outbox {
    /// Sends a finished frame by an interface.
    fn transmit(&mut self, egress: PortIndex, frame: &[u8], offload: Offload);

    /// Gives a copy of a frame to another shard.
    fn hand_over(&mut self, to: ShardIndex, input: &InputFrame<'_>) -> Result<(), Full>;

    /// Gives the other node a frame that came in by `ingress`; `false` when no HA link took it.
    fn cross(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> bool;

    /// Gives the routing stack a frame that came in by `ingress`.
    fn punt(&mut self, ingress: Giid, frame: &[u8], offload: Offload) -> Result<(), Full>;

    /// Gives sessions to another shard, before all frames that it is handed after them. Refused, they come back.
    fn hand_sessions(&mut self, to: ShardIndex, sessions: Vec<Moving>) -> Result<(), Vec<Moving>>;

    /// Tells the neighbour actor what was heard or is needed; it may be busy, and is told again by
    /// the next packet.
    fn notify_neighbors(&mut self, event: neighbor::Event);

    /// An IGMP or MLD query has arrived on `interface`.
    fn membership_queried(&mut self, interface: Giid);

    /// Something has been published that other shards must not sleep through.
    fn wake_all(&mut self);

    /// Somebody else says that it has an address for which this node answers.
    fn claimed(&mut self, claim: AddressConflict);

    /// The first packet of `group` under `epoch` has been queued for its device.
    fn first_packet(&mut self, group: GroupId, epoch: Epoch);

    /// The fast path may repeat this decision. Called only where there is one.
    fn offload_flow(&mut self, entry: &FlowEntry);

    /// Whether the fast path has exactly this entry, or gets it at the end of the batch.
    fn is_offloaded(&self, entry: &FlowEntry) -> bool;

    /// Packets of this flow come to their shard again; nobody wants to know how many did not.
    fn evict_offloaded(&mut self, ingress: Giid, key: &FlowKey);

    /// Packets of these flows come to their shard again; `credit` hears what the fast path has repeated of each.
    fn evict_flows(
        &mut self,
        flows: &[EvictedFlow],
        credit: impl FnMut(&EvictedFlow, OffloadUsage),
    );

    /// Packets that would leave by these interfaces to these waypoints come to their shards, and no longer those of other paths.
    fn divert(&mut self, paths: &[(Giid, IpAddr)]);

    /// What the fast path has repeated of this flow so far.
    fn repeated(&self, ingress: Giid, key: &FlowKey) -> OffloadUsage;
}
