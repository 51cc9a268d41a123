//! Structured state changes: the machine-readable form of a [`Note`](crate::Note).

use serde::{Deserialize, Serialize};

/// A state change on the reporting node. Append new variants: the wire format encodes them by position.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// A redundancy group changed its state or epoch on this node.
    Role {
        /// The redundancy group.
        group: Group,
        /// The previous state: `initialize`, `backup`, `active` or `fault`.
        from: String,
        /// The new state: `initialize`, `backup`, `active` or `fault`.
        to: String,
        /// The epoch that begins or ends, as `count.node`.
        epoch: String,
        /// A human-readable cause of the change.
        cause: String,
    },
    /// A dual-active conflict with the peer node started or ended.
    Conflict {
        /// The redundancy group in which both nodes are or were active.
        group: Group,
        /// Whether the conflict has ended.
        is_over: bool,
    },
    /// An interface went up or down.
    Link {
        /// The interface.
        name: String,
        /// The new operational status, as in `show interfaces`.
        oper: String,
        /// If the link recovered before the outage was polled: how long it was down, in milliseconds.
        down_for_ms: Option<u64>,
    },
    /// The overall HA status of the pair changed.
    Verdict {
        /// The new verdict, as in `show ha`.
        verdict: String,
    },
    /// A Raft group has another leader, or none.
    Leader {
        /// `control` or `state`.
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
pub struct Group {
    /// The redundancy group's name.
    pub name: String,
    /// Its virtual routers, each once for both address families.
    pub virtual_routers: Vec<VirtualRouter>,
}

/// A VRRP virtual router of a [`Group`].
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct VirtualRouter {
    /// The name of its network interface.
    pub interface: String,
    /// The virtual router identifier (RFC 9568 §5.2.3).
    pub vrid: u8,
}
