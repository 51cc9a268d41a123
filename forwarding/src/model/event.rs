//! Events that the data plane sends to the node.

use raft_state::PackedChanges;
use types::{Epoch, GroupId, Instant, NeighborRecord};

/// An event for session replication or the failover timeline. Changes are batched, so a burst takes few messages.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Event {
    /// Sessions that this node opened, changed or ended while active. Retried until the receiver accepts the event.
    Sessions(PackedChanges),
    /// Neighbours that this node learned while active. Retried until the receiver accepts the event.
    Neighbors(Vec<NeighborRecord>),
    /// The first packet of a new epoch was transmitted.
    FirstPacket {
        /// The redundancy group for which the packet was transmitted.
        group: GroupId,
        /// The epoch in which this node has just become active.
        epoch: Epoch,
        /// When the packet was transmitted.
        at: Instant,
    },
}
