//! Sessions of a connection that this router relays between two SVR peers.
//!
//! Such a connection has one session, or *leg*, for each peer. The host side of both is the router itself, which the
//! record states as the interface [`Giid::LOCALLY_ORIGINATED`] without a neighbour. No link has that ID.

use std::net::IpAddr;

use types::{Direction, Giid, Hop};

use super::Session;

/// The next hop that leads from one leg of a relayed connection to the other, for packets to `destination`.
pub const fn relay_hop(destination: IpAddr) -> Hop {
    let hop = Hop {
        interface: Giid::LOCALLY_ORIGINATED,
        neighbor: destination,
    };
    hop.without_neighbor()
}

impl Session {
    /// Whether packets of `direction` come from a peer and continue in the other leg of a relayed connection.
    #[inline]
    pub fn relays(&self, direction: Direction) -> bool {
        self.svr_state.is_some() && self.hop(direction).interface == Giid::LOCALLY_ORIGINATED
    }

    /// Whether the session is a leg of a connection that is relayed between two peers.
    pub fn is_relayed(&self) -> bool {
        self.relays(Direction::Forward) || self.is_onward_leg()
    }

    /// Whether this router opened the session to relay a peer's connection. The responder leg stands for the connection
    /// in per-host limits, rule hits and session records.
    pub fn is_onward_leg(&self) -> bool {
        self.relays(Direction::Reverse)
    }
}
