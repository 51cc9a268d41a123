//! Events that the data plane sends to the node.

use std::net::IpAddr;

use types::{Epoch, GroupId, Instant, NeighborRecord, SessionChange};

/// An event for session replication or the failover timeline. Changes are batched, so a burst takes few messages.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Event {
    /// Sessions this node opened, changed or ended while active. Offered again until it is taken.
    Sessions(Vec<SessionChange>),
    /// Neighbours this node learned while active. Offered again until it is taken.
    Neighbors(Vec<NeighborRecord>),
    /// The port blocks of an address run out: grant more.
    NatBlocksLow {
        /// The address.
        address: IpAddr,
    },
    /// The first packet under a new epoch was given to its device.
    FirstPacket {
        /// The redundancy group.
        group: GroupId,
        /// The epoch.
        epoch: Epoch,
        /// When.
        at: Instant,
    },
}
