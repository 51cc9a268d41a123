//! Structured state changes: the machine-readable form of an `EventNote`.

use serde::{Deserialize, Serialize};

/// A state change on the reporting node. Append new variants: the wire format encodes them by position.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum StateChange {
    /// A redundancy group changed its state or epoch on this node.
    Role {
        /// The redundancy group whose state or epoch changed.
        group: GroupInfo,
        /// The previous state: `initialize`, `backup`, `active` or `fault`.
        from: String,
        /// The new state: `initialize`, `backup`, `active` or `fault`.
        to: String,
        /// The epoch (one node's period in the active role) that begins or ends, as `count.node`.
        epoch: String,
        /// A human-readable cause of the change.
        cause: String,
    },
    /// A dual-active conflict with the peer node started or ended.
    Conflict {
        /// The redundancy group in which both nodes are or were active.
        group: GroupInfo,
        /// Whether the conflict has ended.
        is_over: bool,
    },
    /// An interface went up or down.
    Link {
        /// The name of the interface that went up or down.
        name: String,
        /// The new operational status, as in `show interfaces`.
        oper: String,
        /// If the link recovered before the outage was polled: how long it was down, in milliseconds.
        down_for_ms: Option<u64>,
    },
    /// The overall HA status of the pair changed.
    Verdict {
        /// The new overall HA status, as in `show ha`.
        verdict: String,
    },
    /// The leader of a Raft group changed, or the group lost its leader.
    Leader {
        /// The name of the Raft group: `control` or `state`.
        group: String,
        /// The new leader's name; `None` if there is no leader.
        leader: Option<String>,
    },
    /// The peer node became reachable or unreachable.
    Peer {
        /// The peer node's name.
        peer: String,
        /// Whether the peer is reachable.
        answers: bool,
    },
}

/// A redundancy group and the resources that fail over with it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct GroupInfo {
    /// The redundancy group's name.
    pub name: String,
    /// The group's VRRP virtual routers; the IPv4 and IPv6 ones of a VRID share an entry.
    pub virtual_routers: Vec<VirtualRouter>,
}

/// A VRRP virtual router of a [`GroupInfo`].
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct VirtualRouter {
    /// The name of the virtual router's network interface.
    pub interface: String,
    /// The virtual router identifier (RFC 9568 §5.2.3).
    pub vrid: u8,
}
