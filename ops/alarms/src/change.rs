//! Structured state changes: the machine-readable form of a [`Note`](crate::Note).

use serde::{Deserialize, Serialize};

/// A state change on the reporting node. Append new variants: the wire format encodes them by position.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// A redundancy group is in another state here, or under another epoch.
    Role {
        /// Which.
        group: Group,
        /// `initialize`, `backup`, `active` or `fault`.
        from: String,
        /// The same.
        to: String,
        /// The one that begins or ends, as `count.node`.
        epoch: String,
        /// For people.
        cause: String,
    },
    /// The other node is active beside this one, or is so no more.
    Conflict {
        /// In which.
        group: Group,
        /// It is so no more.
        is_over: bool,
    },
    /// An interface is up or down.
    Link {
        /// The interface.
        name: String,
        /// How it is now, as `show interfaces` has it.
        oper: String,
        /// Of one that was back before anybody had looked: for how long it was down, in milliseconds.
        down_for_ms: Option<u64>,
    },
    /// The verdict on the pair.
    Verdict {
        /// As `show ha` has it.
        verdict: String,
    },
    /// A Raft group has another leader, or none.
    Leader {
        /// `control` or `state`.
        group: String,
        /// The member's name.
        leader: Option<String>,
    },
    /// The other node is heard, or not.
    Peer {
        /// Its name.
        peer: String,
        /// Whether it is.
        answers: bool,
    },
}

/// A redundancy group and the resources that fail over with it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Group {
    /// Its name.
    pub name: String,
    /// Its virtual routers, each once for both address families.
    pub virtual_routers: Vec<VirtualRouter>,
}

/// A VRRP virtual router of a [`Group`].
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct VirtualRouter {
    /// The name of its network interface.
    pub interface: String,
    /// RFC 9568 §5.2.3.
    pub vrid: u8,
}
