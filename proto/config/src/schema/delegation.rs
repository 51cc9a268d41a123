//! The subnets that LANs take from a delegated IPv6 prefix.

use ipnet::Ipv6Net;
use types::Name;

use super::ChangeImpact::Flow;
use super::declare::{flag, leaf, number};
use super::{DESCRIPTION, Kind};
use crate::valid::SubnetFault;

section! {
    /// A /64 that an interface takes from the delegated prefix of an uplink.
    #[non_exhaustive]
    pub struct DelegatedSubnet(block);

    /// A /64 from the delegated prefix of an uplink, in which the router takes ::1. On that uplink, it replaces the
    /// interface's other /64 prefixes.
    DELEGATED_SUBNET = list("delegated-subnet") {
        /// The interface whose ipv6-client requests the prefix.
        DELEGATING_UPLINK = leaf("uplink", Kind::Reference("network-interface")).disturbs(Flow) => uplink: Name;
        DESCRIPTION;
        /// The decimal number of the /64 within the prefix; a /56 has 0 to 255.
        SUBNET_ID = number("subnet-id", 0, 65_535).required().disturbs(Flow) => subnet_id: u16;
        /// Whether hosts get no address in the subnet, so that it only replaces their prefix on this uplink.
        TRANSLATE_ONLY = flag("translate-only").default("false").disturbs(Flow) => is_translate_only: bool;
    }

    derived {
        /// The current subnet; `None` without a prefix, or with a `fault`.
        subnet: Option<Ipv6Net> = None;
        /// Why the uplink's prefix has no subnet for the interface.
        fault: Option<SubnetFault> = None;
    }
}
