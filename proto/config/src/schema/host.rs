//! `host`: a machine that rules name by its MAC addresses.

use std::net::IpAddr;

use types::{ClusterVersion, MacAddr, Name};

use super::ChangeImpact::Flow;
use super::authority::NAME;
use super::declare::leaf;
use super::{DESCRIPTION, Kind};

section! {
    /// A machine that conditions name by its MAC addresses.
    #[non_exhaustive]
    pub struct Host(block);

    /// A machine on one of the router's links. Rules and address-sets that name it match all its IPv4 and IPv6
    /// addresses.
    HOST = list("host").since(ClusterVersion::V18) {
        NAME => name: Name;
        DESCRIPTION;
        /// A MAC address of the host; repeat the line for several.
        HOST_MAC_ADDRESS = leaf("mac-address", Kind::Mac).at_least_one().disturbs(Flow).since(ClusterVersion::V18)
            => macs: Vec<MacAddr>;
        /// The IPv4 address that the DHCP server reserves for the first mac-address, under the host's name.
        HOST_RESERVATION = leaf("reservation", Kind::Address).disturbs(Flow).since(ClusterVersion::V18)
            => reservation: Option<IpAddr>;
    }
}
