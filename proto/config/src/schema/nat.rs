//! Source NAT pools, 1:1 NAT and NAT rules.

use std::net::IpAddr;

use ipnet::IpNet;
use types::Name;

use super::ChangeImpact::Flow;
use super::authority::NAME;
use super::declare::{choice, leaf, number};
use super::firewall::{FLOW_CONDITIONS, RULE_ENABLED, RULE_NUMBER};
use super::{DESCRIPTION, Kind};
use crate::valid::FlowConditions;

/// The maximum number of enabled NAT rules of a router.
pub const MAX_NAT_RULES: usize = 1_000;

section! {
    /// A source NAT pool.
    #[non_exhaustive]
    pub struct NatPool(block);

    /// Source NAT addresses for a network-interface or a next-hop.
    NAT_POOL = list("nat-pool") {
        NAME => name: Name;
        DESCRIPTION;
        ADDRESS_POOL => entries: Vec<PoolEntry>;
    }
}

section! {
    /// One prefix of a source NAT pool, with the tenants that use it.
    #[non_exhaustive]
    pub struct PoolEntry(block);

    /// A prefix of the pool. A host always gets the same address from it.
    ADDRESS_POOL = list("address-pool") {
        /// The source addresses.
        POOL_PREFIX = leaf("address", Kind::Prefix).disturbs(Flow) => prefix: IpNet;
        DESCRIPTION;
        /// Keep the source port unless it is taken (static), or allocate ports as source-nat does (dynamic).
        POOL_PORT_ALLOCATION = choice::<PoolPortAllocation>("pool-type").default("static").disturbs(Flow)
            => port_allocation: PoolPortAllocation;
        /// A tenant that uses this entry, with its children; if omitted, all that no entry names.
        POOL_TENANT = leaf("tenant-name", Kind::DottedName).repeatable().disturbs(Flow) => tenants: Vec<Name>;
    }
}

keywords! {
    /// How an entry of a source NAT pool assigns source ports.
    pub enum PoolPortAllocation {
        /// A session keeps its source port unless that is taken.
        Static = "static",
        /// Ports are chosen as for the address of an interface.
        Dynamic = "dynamic",
    }
}

section! {
    /// A 1:1 NAT mapping between an internal and a public prefix.
    #[non_exhaustive]
    pub struct BidirectionalNat(block);

    /// 1:1 NAT for hosts behind this interface. Inbound sessions need a service for the local address.
    BIDIRECTIONAL_NAT = list("bidirectional-nat") {
        /// The hosts behind this interface.
        INTERNAL_PREFIX = leaf("local-ip", Kind::Prefix).disturbs(Flow) => internal_prefix: IpNet;
        DESCRIPTION;
        /// Their public addresses: a prefix of the same length.
        PUBLIC_PREFIX = leaf("remote-ip", Kind::Prefix).required().disturbs(Flow) => public_prefix: IpNet;
        /// Translate only sessions that leave by this interface; if omitted, the one whose subnet holds remote-ip, or
        /// else any.
        BIDIRECTIONAL_NAT_EGRESS = leaf("egress-interface", Kind::Reference("network-interface")).disturbs(Flow)
            => egress_interface: Option<Name>;
    }
}

section! {
    /// A numbered NAT rule, with its conditions and action.
    #[non_exhaustive]
    pub struct NatRule(block);

    /// A translation for the flows that meet all its conditions. Redirects come first, then destination-nat; both see
    /// the original destination. The first other match decides the source.
    NAT_RULE = list("nat-rule") {
        RULE_NUMBER => number: u32;
        DESCRIPTION;
        RULE_ENABLED;
        FLOW_CONDITIONS => conditions: FlowConditions;
        /// Leave the source as it is (no-nat), translate it (source-nat), send the flow to another host
        /// (destination-nat), or deliver it to the router's own service (redirect).
        NAT_ACTION = choice::<NatAction>("action").required().disturbs(Flow) => action: NatAction;
        /// For destination-nat: the host. For source-nat: the source address; if omitted, the one that applies without
        /// the rule, or else the egress interface's.
        NAT_TO_ADDRESS = leaf("to-address", Kind::Address).disturbs(Flow) => to_address: Option<IpAddr>;
        /// For source-nat: keep the source port if no other host uses it (keep), also if one uses it for another
        /// destination (static), or never (random).
        SOURCE_PORT_MODE = choice::<SourcePortMode>("port-mode").default("keep").disturbs(Flow)
            => source_port_mode: SourcePortMode;
        /// For destination-nat and redirect: the new destination port. If omitted, the port is unchanged.
        NAT_TO_PORT = number("to-port", 1, 65_535).disturbs(Flow) => to_port: Option<u16>;
    }
}

keywords! {
    /// What a NAT rule does with a matching flow.
    pub enum NatAction {
        /// The source is not translated.
        NoNat = "no-nat",
        /// The source is translated. The rule names its egress interfaces.
        SourceNat = "source-nat",
        /// The destination is translated. The rule names the new address.
        DestinationNat = "destination-nat",
        /// The flow is delivered to the router itself. The rule names its destination ports.
        Redirect = "redirect",
    }
}

keywords! {
    /// How a NAT rule chooses source ports.
    pub enum SourcePortMode {
        /// The source port is kept unless another host uses it.
        Keep = "keep",
        /// The source port is kept unless another host uses it for the same destination.
        Static = "static",
        /// The port is random.
        Random = "random",
    }
}
