//! Events that the heartbeat thread sends to the node.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use types::{Epoch, Instant, Name, NodeId};
use vrrp_machine::{DualActive, NeighborReachability, StateName, TransitionCause};

/// An event from the heartbeat thread.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// The group's state changed, and the immediate actions have been performed.
    Transition(Transition),
    /// The epoch fence, or a state in the group's status, has changed. The new status is already published. Counters
    /// and timestamps do not cause this event.
    StatusChanged,
    /// The peer is Active too, under a lower epoch. A heartbeat has been sent to make it step down.
    Conflict {
        /// The local node's epoch, which is higher and wins the conflict.
        local_epoch: Epoch,
        /// The peer's epoch, which is lower and loses the conflict.
        peer_epoch: Epoch,
    },
    /// The dual-active conflict has ended, and the virtual addresses have been announced again.
    ConflictOver,
    /// Another router has taken the active role that this node released.
    HandedOver {
        /// The time between the release and the takeover, during which this node kept forwarding.
        after: Duration,
    },
    /// This node stays Active under a newly claimed epoch.
    EpochRaised {
        /// The previous epoch.
        from: Epoch,
        /// The newly claimed epoch.
        to: Epoch,
    },
    /// The peer's heartbeats report Active, but no member receives its advertisements.
    AdvertsMissing {
        /// The peer's node ID.
        peer: NodeId,
    },
    /// Sending on an HA link has begun to fail. The heartbeat thread does not log this itself, because the log can block
    /// just when the peer expects replies to its probes.
    HeartbeatSendFailed {
        /// The link's name.
        link: Name,
        /// The link's local endpoint.
        local: SocketAddr,
        /// The system's error message.
        error: String,
    },
    /// A member's device gained or lost its link.
    LinkState {
        /// The name of the network device.
        device: String,
        /// Whether the link is up.
        up: bool,
    },
    /// A tracked neighbour's reachability changed.
    Neighbor {
        /// The neighbour's IP address.
        address: IpAddr,
        /// The neighbour's new reachability.
        reachability: NeighborReachability,
    },
    /// The peer's heartbeats started or stopped arriving on an HA link.
    HaLink {
        /// The name of the HA link.
        name: Name,
        /// Whether the peer's heartbeats arrive on the link.
        up: bool,
        /// The smoothed round-trip time, if one has been measured.
        rtt: Option<Duration>,
    },
    /// The peer's HA link addresses whose links have failed in either direction, while another HA link works in both.
    FailedPeerAddresses(BTreeSet<IpAddr>),
    /// The heartbeat thread woke late. Only the worst delay is reported, at most once a second.
    Lateness {
        /// How late the heartbeat thread woke.
        delay: Duration,
        /// When the heartbeat thread woke.
        at: Instant,
    },
}

/// A redundancy group's state change, with its timestamps for the failover timeline.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Transition {
    /// The previous state.
    pub from: StateName,
    /// The new state.
    pub to: StateName,
    /// The epoch that begins or ends with this transition, or else the highest one known.
    pub epoch: Epoch,
    /// The reason for the transition.
    pub cause: TransitionCause,
    /// Whether the peer reported that it is shutting down, or its kernel reported that the process is gone.
    pub is_peer_process_gone: bool,
    /// Whether the node that loses the active role has a link down.
    pub old_active_has_link_down: bool,
    /// The dual-active incident that this transition ends, if any.
    pub dual_active: Option<DualActive>,
    /// When the last advertisement or heartbeat of the Active router was received.
    pub active_last_seen_at: Option<Instant>,
    /// When the cause of the transition was first detected.
    pub detected_at: Instant,
    /// When the transition was decided.
    pub decided_at: Instant,
    /// When the epoch fence opened or closed; `None` if it did not change.
    pub forwarding_toggled_at: Option<Instant>,
    /// When the first gratuitous ARP or unsolicited NA had been sent.
    pub first_announcement_sent_at: Option<Instant>,
}
