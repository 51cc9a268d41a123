//! Settings, inputs and outputs of the neighbour cache.

use core::time::Duration;
use std::net::IpAddr;

use types::{Giid, MacAddr, NeighborRecord};

/// The size limit and timers of the neighbour cache.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The maximum number of entries, over all interfaces.
    pub max_entries: usize,
    /// How long a neighbour stays reachable after a confirmation.
    pub reachable_time: Duration,
    /// The interval between solicitations.
    pub retransmit_interval: Duration,
}

impl Settings {
    /// The default capacity: enough for a full /20 subnet.
    pub const MAX_ENTRIES: usize = 4096;
    /// The number of neighbours that a cache of the default capacity resolves at once.
    pub const MAX_INCOMPLETE_ENTRIES: usize =
        Self::MAX_ENTRIES / crate::machine::INCOMPLETE_ENTRY_LIMIT_DIVISOR;
}

/// The default timers of RFC 4861 §10.
impl Default for Settings {
    fn default() -> Self {
        Self {
            max_entries: Self::MAX_ENTRIES,
            reachable_time: Duration::from_secs(30),
            retransmit_interval: Duration::from_secs(1),
        }
    }
}

/// An input to the neighbour cache.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Event {
    /// A packet is waiting for this neighbour's MAC address.
    Needed {
        /// The neighbour's interface.
        interface: Giid,
        /// The neighbour's IP address.
        ip: IpAddr,
    },
    /// Packets are being sent to a resolved neighbour. Report this about once a second, not for each packet.
    Used {
        /// The neighbour's interface.
        interface: Giid,
        /// The neighbour's IP address.
        ip: IpAddr,
    },
    /// An ARP or Neighbor Discovery message has mapped `ip` to `mac`.
    Received {
        /// The interface on which the message arrived.
        interface: Giid,
        /// The advertised IP address.
        ip: IpAddr,
        /// The advertised MAC address.
        mac: MacAddr,
        /// The type of the message.
        kind: MessageKind,
    },
    /// A neighbour was replicated from the other node.
    Installed(NeighborRecord),
    /// A timer tick, which processes the entries whose deadline has passed.
    Tick,
    /// The interface lost its carrier.
    LinkDown(Giid),
}

/// The type of ARP or Neighbor Discovery message that advertised a neighbour's MAC address.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MessageKind {
    /// An ARP reply to this router, or a solicited advertisement with the override flag.
    Reply,
    /// A solicited advertisement without the override flag.
    ReplyWithoutOverride,
    /// The neighbour's ARP request or solicitation for one of the router's addresses.
    Request,
    /// A gratuitous ARP, or an unsolicited advertisement with the override flag.
    Gratuitous,
}

/// An output of the neighbour cache, for the caller to perform.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Action {
    /// Send an ARP request or neighbour solicitation.
    Solicit {
        /// The interface to send on.
        interface: Giid,
        /// The IP address to resolve.
        ip: IpAddr,
        /// The MAC address for a unicast probe; `None` for broadcast or the solicited-node group.
        unicast: Option<MacAddr>,
    },
    /// A neighbour is new or has changed: use it, send its queued packets and, on the active node, replicate it.
    Learned(NeighborRecord),
    /// Resolution failed: drop the queued packets, and remove the MAC address.
    Unreachable {
        /// The neighbour's interface.
        interface: Giid,
        /// The neighbour's IP address.
        ip: IpAddr,
    },
    /// Remove the MAC address, because the link went down or the entry was evicted. It is resolved again when needed.
    Forget {
        /// The neighbour's interface.
        interface: Giid,
        /// The neighbour's IP address.
        ip: IpAddr,
    },
}
