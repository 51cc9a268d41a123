//! Status and counter types for operator output.

use std::time::Duration;

use types::{DropReason, Giid, MacAddr, Name};

use crate::fast_path::FastPathState;
use crate::io::device::LinkState;

/// The capacity of the neighbour table, over all interfaces.
pub const MAX_NEIGHBORS: usize = neighbor::Settings::MAX_ENTRIES;
/// The number of source NAT ports per external address and protocol.
pub const NAT_PORTS_PER_ADDRESS: u64 = nat::PortBlock::COUNT as u64 * nat::PortBlock::PORTS as u64;

/// The current redundancy state of an interface.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum InterfaceRole {
    /// The interface's addresses belong to this node alone and do not fail over.
    Unshared,
    /// This node is active, and owns the interface's virtual addresses.
    Active,
    /// This node is active, but sends and receives through the peer's link, over the fabric.
    ViaPeer,
    /// The peer is active, and owns the interface's virtual addresses.
    Standby,
    /// The peer is active, and sends and receives through this node's link, over the fabric.
    ServingPeer,
}

/// A row of `show interfaces`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InterfaceStatus {
    /// The configured interface name.
    pub name: Name,
    /// The Linux device.
    pub device: String,
    /// The global interface ID, which is the same on both nodes for a shared interface.
    pub giid: Giid,
    /// The device's MAC address.
    pub mac: MacAddr,
    /// The virtual MAC address for IPv4, else the one for IPv6.
    pub virtual_mac: Option<MacAddr>,
    /// Administrative and operational state.
    pub link: LinkState,
    /// The interface's redundancy state.
    pub role: InterfaceRole,
    /// How session processors receive frames: `af-xdp`, or the name of the [`PortKind`](crate::PortKind).
    pub receive_backend: &'static str,
    /// Why the interface does not use `AF_XDP` although the fast path is loaded; empty otherwise.
    pub af_xdp_fallback_reason: String,
    /// The mode in which the kernel fast path forwards the interface's flows, or why it does not.
    pub fast_path: FastPathState,
    /// Why flows use TC instead of XDP, if they do.
    pub tc_fallback_reason: String,
    /// Packet and byte counters.
    pub traffic: Traffic,
}

/// The traffic counters of an interface, summed over all workers.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Traffic {
    /// Frames received.
    pub rx_packets: u64,
    /// Bytes received.
    pub rx_bytes: u64,
    /// Received frames that were dropped.
    pub rx_drops: u64,
    /// Frames sent.
    pub tx_packets: u64,
    /// Bytes sent.
    pub tx_bytes: u64,
    /// Frames that the device refused to send.
    pub tx_drops: u64,
    /// The part of `rx_packets` that the fast path forwarded.
    pub fast_path_packets: u64,
}

/// A row of `show drops`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DropCount {
    /// The drop reason, which provides a name and a help text.
    pub reason: DropReason,
    /// The number of dropped packets.
    pub count: u64,
}

/// The status of one session processor.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ProcessorStatus {
    /// The thread's name.
    pub thread_name: &'static str,
    /// The number of sessions in this processor's part of the table.
    pub sessions: u64,
    /// Frames processed.
    pub frames_processed: u64,
    /// Session packets forwarded.
    pub forwarded: u64,
    /// Frames handed over to other processors.
    pub passed_to_other_workers: u64,
    /// The number of frames in this processor's handover and first-packet queues.
    pub queue_depth: usize,
    /// Frames queued for neighbour resolution.
    pub frames_awaiting_neighbor: u64,
    /// Cumulative counters since the thread started.
    pub cumulative_counters: WorkerTotals,
    /// The distribution of the time that frames were queued before the processor read them.
    pub queue_times: types::DurationHistogram,
    /// The distribution of the processing time per frame. The time of one loop iteration is split evenly among its
    /// frames.
    pub processing_times: types::DurationHistogram,
}

/// Cumulative counters of a worker. Subtract two samples to get averages.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct WorkerTotals {
    /// Frames accepted into the worker's queues.
    pub queued: u64,
    /// Frames that were passed on to another processor, and so queued a second time.
    pub passed_to_other_workers: u64,
    /// The total queueing time of the sampled frames.
    pub sampled_queue_time: Duration,
    /// The number of frames whose queueing time was sampled.
    pub queue_time_sample_count: u64,
    /// Time spent working rather than idle.
    pub busy_time: Duration,
    /// Valid frames dropped for lack of capacity or time.
    pub overload_drops: u64,
    /// Frames dropped because a queue was full.
    pub queue_full_drops: u64,
    /// Frames dropped because they were queued for too long.
    pub queue_timeout_drops: u64,
    /// Frames processed again after their neighbour was resolved.
    pub resumed_after_neighbor_lookup: u64,
    /// The number of plans (configurations) applied.
    pub configs_applied: u64,
}

/// Session and packet counters, summed over all session processors.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct DataPlaneCounters {
    /// Sessions in the table.
    pub sessions: u64,
    /// Sessions created by packets on this node.
    pub sessions_opened: u64,
    /// Sessions rerouted or ended by a configuration change.
    pub sessions_changed_by_reconfig: u64,
    /// An upper bound on the sessions still to be revalidated against the running configuration.
    pub sessions_to_revalidate: u64,
    /// Replicated session changes received for installation.
    pub replicated_changes_received: u64,
    /// Replicated sessions that were not installed because the table was full.
    pub replicated_sessions_refused: u64,
    /// Sessions ended because the peer had allocated their NAT ports to other sessions.
    pub nat_port_collisions: u64,
    /// Mid-stream TCP connections that had no session although the replicated session table was complete.
    pub mid_flow_tcp_without_session: u64,
    /// Frames processed.
    pub frames_processed: u64,
    /// Session packets forwarded.
    pub forwarded: u64,
    /// Packets sent over the fabric to the peer, which owns their sessions.
    pub packets_relayed_to_peer_node: u64,
    /// Sessions that the peer transferred to this node, because most of their packets crossed the fabric.
    pub sessions_transferred_from_peer: u64,
    /// Packets dropped.
    pub dropped: u64,
    /// How often a replication batch was refused and had to be retried.
    pub replication_batch_retries: u64,
    /// A digest of the session table. It is equal on nodes that hold the same versions of the same sessions.
    pub session_table_digest: u64,
    /// NAT ports in use, over all external addresses.
    pub nat_ports_in_use: u32,
}
