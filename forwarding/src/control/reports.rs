//! Status and counter types for operator output.

use std::time::Duration;

use types::{DropReason, Giid, MacAddr, Name};

use crate::fast_path::FastPathState;
use crate::io::device::LinkState;

/// Neighbours that there is room for, on all interfaces together.
pub const MAX_NEIGHBORS: usize = neighbor::Settings::MAX_ENTRIES;
/// Ports that an address has for sessions that are translated to it, in each protocol.
pub const PORTS_OF_AN_ADDRESS: u64 = nat::Block::COUNT as u64 * nat::Block::PORTS as u64;

/// An interface's part in redundancy, now.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum InterfaceRole {
    /// Its addresses belong to this node alone.
    Unshared,
    /// This node answers for its addresses.
    Active,
    /// The same, over the link of the other node.
    Borrowed,
    /// The peer answers for its addresses.
    Standby,
    /// The same, over the link of this node.
    Lent,
}

impl InterfaceRole {
    /// The word operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unshared => "unshared",
            Self::Active => "active",
            Self::Borrowed => "borrowed",
            Self::Standby => "standby",
            Self::Lent => "lent",
        }
    }
}

/// A row of `show interfaces`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InterfaceStatus {
    /// The operators' name.
    pub name: Name,
    /// The Linux device.
    pub device: String,
    /// Its id.
    pub giid: Giid,
    /// The device's MAC address.
    pub mac: MacAddr,
    /// The virtual MAC address for IPv4, else the one for IPv6.
    pub virtual_mac: Option<MacAddr>,
    /// Administrative and operational state.
    pub link: LinkState,
    /// Its part in redundancy.
    pub role: InterfaceRole,
    /// How frames come to session processors: `af-xdp`, or the word of the [`PortKind`](crate::PortKind).
    pub port: &'static str,
    /// Why they are not taken at the driver, if the fast path is there.
    pub port_reason: String,
    /// The fast path level.
    pub path: FastPathState,
    /// Why flows use TC instead of XDP, if they do.
    pub tc_reason: String,
    /// Traffic.
    pub traffic: Traffic,
}

/// Sums over all workers.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Traffic {
    /// Frames received.
    pub rx_packets: u64,
    /// Their bytes.
    pub rx_bytes: u64,
    /// Received frames that ended here.
    pub rx_drops: u64,
    /// Frames sent.
    pub tx_packets: u64,
    /// Their bytes.
    pub tx_bytes: u64,
    /// Frames the device did not take.
    pub tx_drops: u64,
    /// The part of `rx_packets` that the fast path forwarded.
    pub fast_path_packets: u64,
}

/// A row of `show drops`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DropCount {
    /// Why; it knows its name and its help.
    pub reason: DropReason,
    /// How many packets.
    pub count: u64,
}

/// A row of the processors' table.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ProcessorStatus {
    /// The thread's name.
    pub thread: &'static str,
    /// Sessions in its shard.
    pub sessions: u64,
    /// Frames it has processed.
    pub packets: u64,
    /// Packets of sessions it has sent on.
    pub forwarded: u64,
    /// Frames it has handed over to other processors.
    pub handed_over: u64,
    /// Frames of other processors that wait for it.
    pub queue_depth: usize,
    /// Frames that wait for a neighbour.
    pub waiting: u64,
    /// What it has done since its start.
    pub work: Work,
    /// How long frames have waited until it fetched them.
    pub waits: types::Durations,
    /// How long it has worked on each; those of one turn have equal shares of that.
    pub tasks: types::Durations,
}

/// Cumulative counters of a worker. Subtract two samples to get averages.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Work {
    /// Frames that waited for it, and found room to.
    pub queued: u64,
    /// Those of them that it gave to another processor, for which they waited again.
    pub handed_over: u64,
    /// How long some of them waited.
    pub waited: Duration,
    /// How many these are.
    pub timed: u64,
    /// Time in which it found something to do.
    pub busy: Duration,
    /// Good frames that it lacked room or time for.
    pub errors: u64,
    /// Frames that found its queues full.
    pub refused: u64,
    /// Frames that waited too long.
    pub timeouts: u64,
    /// Frames that were taken up again when their neighbour was known.
    pub resumed: u64,
    /// Plans that it has taken over.
    pub plans: u64,
}

/// Sums over all processors.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counts {
    /// Sessions in the table.
    pub sessions: u64,
    /// Sessions opened by packets here.
    pub opened: u64,
    /// Sessions that went on another way, or ended, because the configuration had changed.
    pub modified: u64,
    /// Sessions that the present configuration was not asked about yet, at most.
    pub to_modify: u64,
    /// Session changes taken over from the cluster.
    pub installed: u64,
    /// Those of them for which the table had no room.
    pub unheld: u64,
    /// Sessions that ended because the other node had given their ports to others.
    pub collisions: u64,
    /// TCP connections that came without a session, when none was on its way.
    pub orphans: u64,
    /// Frames processed.
    pub packets: u64,
    /// Packets of sessions sent on.
    pub forwarded: u64,
    /// Packets that were given to the other node, which owns their sessions.
    pub crossed: u64,
    /// Sessions that it has given to this one, because most of their packets crossed.
    pub moved_in: u64,
    /// Packets that ended here.
    pub dropped: u64,
    /// Times a replication batch was refused and offered again.
    pub replication_refused: u64,
    /// Equal on two nodes that hold the same sessions in the same versions.
    pub digest: u64,
    /// Ports of all external addresses that sessions have.
    pub nat_ports: u32,
}
