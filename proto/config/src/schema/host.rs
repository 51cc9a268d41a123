//! Schema of `host`: a machine that rules name by its MAC addresses.

use types::ClusterVersion;

use super::authority::NAME;
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// The MAC addresses that identify a host.
pub static HOST_MAC_ADDRESS: Leaf = Leaf::new_affecting_sessions(
    "mac-address",
    Kind::Mac,
    "A MAC address of the host; repeat the line for several.",
)
.with_at_least_one_value()
.min_cluster_version(ClusterVersion::V18);

/// The IPv4 address that the DHCP server reserves for a host.
pub static HOST_RESERVATION: Leaf = Leaf::new_affecting_sessions(
    "reservation",
    Kind::Address,
    "The IPv4 address that the DHCP server reserves for the first mac-address, under the host's name.",
)
.min_cluster_version(ClusterVersion::V18);

/// A named host.
pub static HOST: Branch = Branch::list(
    "host",
    &[&NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&HOST_MAC_ADDRESS),
        Item::Leaf(&HOST_RESERVATION),
    ],
    "A machine on one of the router's links. Rules and address-sets that name it match all its IPv4 and IPv6 addresses.",
)
.min_cluster_version(ClusterVersion::V18);
