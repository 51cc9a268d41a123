//! Replicated neighbour entries, which avoid address resolution after a takeover.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::id::Giid;
use crate::net::MacAddr;

/// A replicated neighbour entry: the MAC address of an IP address on an interface (ARP, RFC 826; ND, RFC 4861).
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct NeighborRecord {
    /// The interface on which the neighbour is reachable.
    pub interface: Giid,
    /// The neighbour's IP address.
    pub ip: IpAddr,
    /// The neighbour's MAC address.
    pub mac: MacAddr,
}
