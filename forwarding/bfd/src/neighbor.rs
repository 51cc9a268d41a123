//! Identifies the session with a routing neighbour, and describes it to the other node.

use core::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::Giid;

use crate::session::Checkpoint;

/// Identifies the BFD session with a routing neighbour. BGP and OSPF share it (RFC 5882 §4.4).
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct SessionKey {
    /// The neighbour's address.
    pub neighbor: IpAddr,
    /// The link of a single-hop session; `None` for a multihop session.
    pub interface: Option<Giid>,
}

/// A session with a routing neighbour that is Up, as the other node receives it.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct NeighborCheckpoint {
    /// The neighbour and the link to it.
    pub key: SessionKey,
    /// The source address of the session's packets.
    pub local_address: IpAddr,
    /// Whether an OSPF daemon has named the neighbour.
    pub is_ospf_neighbor: bool,
    /// The discriminators and timers.
    pub checkpoint: Checkpoint,
}
