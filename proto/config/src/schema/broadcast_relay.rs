//! `authority router broadcast-relay`: UDP broadcasts that are repeated in other networks.

use std::net::Ipv4Addr;

use types::{ClusterVersion, Name};

use super::authority::NAME;
use super::declare::{leaf, number};
use super::{DESCRIPTION, Kind};

section! {
    /// UDP ports whose IPv4 broadcasts are repeated between some interfaces.
    #[non_exhaustive]
    pub struct BroadcastRelay(block);

    /// Repeats IPv4 broadcasts in other networks, with their sender's address. Unicast replies need a firewall rule.
    BROADCAST_RELAY = list("broadcast-relay").since(ClusterVersion::V18) {
        NAME => name: Name;
        DESCRIPTION;
        /// A UDP destination port; repeat the line for several.
        RELAYED_PORT = number("port", 1, 65_535).at_least_one() => ports: Vec<u16>;
        /// A network that sends and receives the broadcasts; repeat the line for each.
        RELAY_INTERFACE = leaf("interface", Kind::Reference("network-interface")).at_least_one() => interfaces: Vec<Name>;
        /// An IPv4 multicast group that is repeated like a broadcast, such as 239.255.255.250 for SSDP.
        RELAYED_GROUP = leaf("multicast-group", Kind::Address).repeatable() => groups: Vec<Ipv4Addr>;
    }
}
