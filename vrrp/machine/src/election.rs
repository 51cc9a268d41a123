//! Tie-break rules for two Active routers.
//!
//! Against a third-party router, priority and address decide (RFC 9568 §6.4.3). Within the pair, epochs
//! identify the latest takeover. If neither heartbeats nor probes deliver the peer's epoch, priority and node
//! ID decide for the whole group: addresses could select different winners on the LAN and the WAN.

use core::cmp::Ordering;
use std::net::IpAddr;

use types::{Epoch, NodeId};

use crate::advert::Priority;

/// The result of an election between two Active routers, from the local router's point of view.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ElectionResult {
    /// The local router stays Active.
    Stay,
    /// The local router steps down in favour of the other one.
    Yield,
}

fn elect_by_greater_value<T: Ord>(local: &T, peer: &T) -> ElectionResult {
    match local.cmp(peer) {
        Ordering::Less => ElectionResult::Yield,
        Ordering::Equal | Ordering::Greater => ElectionResult::Stay,
    }
}

/// Elects by RFC 9568 §6.4.3: the higher priority wins, then the greater address. `IpAddr` compares addresses of one
/// family as unsigned numbers in network order, as required.
pub fn elect_by_priority_then_address(
    local: (Priority, IpAddr),
    peer: (Priority, IpAddr),
) -> ElectionResult {
    elect_by_greater_value(&local, &peer)
}

/// Elects by epoch: the later claim wins, whatever the priorities are. A node with more links wins by claiming a new
/// epoch.
pub fn elect_by_epoch(local: Epoch, peer: Epoch) -> ElectionResult {
    elect_by_greater_value(&local, &peer)
}

/// Elects within a pair that receives only advertisements: the higher priority wins, then the greater node ID.
pub fn elect_by_priority_then_node_id(
    local: (Priority, NodeId),
    peer: (Priority, NodeId),
) -> ElectionResult {
    elect_by_greater_value(&local, &peer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_break_ties_as_unsigned_numbers() {
        let priority = Priority::from_advert(100);
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let (low, high) = (address("192.0.2.9"), address("192.0.2.200"));
        assert_eq!(
            elect_by_priority_then_address((priority, low), (priority, high)),
            ElectionResult::Yield
        );
        assert_eq!(
            elect_by_priority_then_address((priority, high), (priority, low)),
            ElectionResult::Stay
        );
        let better = Priority::from_advert(101);
        assert_eq!(
            elect_by_priority_then_address((better, low), (priority, high)),
            ElectionResult::Stay
        );
    }
}
