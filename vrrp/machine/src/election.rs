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
pub enum Verdict {
    /// The local router stays Active.
    Stay,
    /// The local router steps down in favour of the other one.
    Yield,
}

const fn verdict(ours_to_theirs: Ordering) -> Verdict {
    match ours_to_theirs {
        Ordering::Less => Verdict::Yield,
        Ordering::Equal | Ordering::Greater => Verdict::Stay,
    }
}

/// RFC 9568 §6.4.3: the higher priority, then the greater address. Two addresses of one family
/// compare as unsigned numbers in network order, which is what `IpAddr` does.
pub fn by_vrrp(ours: (Priority, IpAddr), theirs: (Priority, IpAddr)) -> Verdict {
    verdict(ours.cmp(&theirs))
}

/// Elects by epoch: the later claim wins, whatever the priorities are. A node with more links wins by claiming a new
/// epoch.
pub fn by_epoch(ours: Epoch, theirs: Epoch) -> Verdict {
    verdict(ours.cmp(&theirs))
}

/// Elects between two nodes of a pair that receive only advertisements: the higher priority wins, then the greater node
/// ID.
pub fn by_node(ours: (Priority, NodeId), theirs: (Priority, NodeId)) -> Verdict {
    verdict(ours.cmp(&theirs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_break_ties_as_unsigned_numbers() {
        let priority = Priority::received(100);
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let (low, high) = (address("192.0.2.9"), address("192.0.2.200"));
        assert_eq!(by_vrrp((priority, low), (priority, high)), Verdict::Yield);
        assert_eq!(by_vrrp((priority, high), (priority, low)), Verdict::Stay);
        let better = Priority::received(101);
        assert_eq!(by_vrrp((better, low), (priority, high)), Verdict::Stay);
    }
}
