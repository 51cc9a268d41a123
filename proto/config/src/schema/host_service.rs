//! Schema of `host-service`: services of the node's Linux on the router's addresses.

use super::authority::{ACCESS_POLICY, PROTOCOL_AND_PORTS};
use super::{Branch, DESCRIPTION, Item, Kind, Leaf, dhcp};
use crate::keyword::{Keyword, keywords};
use crate::valid::HostServiceType;

impl Keyword for HostServiceType {
    const WORDS: &[(&str, Self)] = &[
        ("ssh", Self::Ssh),
        ("web", Self::Web),
        ("dns", Self::Dns),
        ("ntp", Self::Ntp),
        ("snmp", Self::Snmp),
        ("custom", Self::Custom),
    ];
}

/// Key of a network-interface's `host-service` entry: the service type.
pub static SERVICE_TYPE: Leaf = Leaf::new(
    "service-type",
    Kind::Choice(keywords::<HostServiceType>),
    "The service. web is the API and the web page; custom takes its ports from transport entries.",
);

/// Whether a host-service is offered.
pub static HOST_SERVICE_ENABLED: Leaf =
    Leaf::new_affecting_sessions("enabled", Kind::Flag, "Whether the service is offered.")
        .default("true");

/// A service of the node's Linux that is offered on all addresses of a network-interface.
pub static HOST_SERVICE: Branch = Branch::list(
    "host-service",
    &[&SERVICE_TYPE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&HOST_SERVICE_ENABLED),
        Item::Branch(&PROTOCOL_AND_PORTS),
        Item::Branch(&ACCESS_POLICY),
    ],
    "A service of the node's Linux on the interface's addresses; only an access-policy opens it.",
);

/// Key of an address's `host-service` entry: the service type, which may also be the DHCP server.
pub static PER_ADDRESS_SERVICE_TYPE: Leaf = Leaf::new(
    "service-type",
    Kind::Choice(|| [keywords::<HostServiceType>(), vec![dhcp::DHCP_SERVER]].concat()),
    "A service as for the network-interface, or the DHCP server of this subnet.",
);

/// A service of the node's Linux, or a DHCP server, that is offered on one address.
pub static PER_ADDRESS_HOST_SERVICE: Branch = Branch::list(
    "host-service",
    &[&PER_ADDRESS_SERVICE_TYPE],
    dhcp::with_options![
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&HOST_SERVICE_ENABLED),
        Item::Branch(&PROTOCOL_AND_PORTS),
        Item::Branch(&ACCESS_POLICY),
        Item::Leaf(&dhcp::SERVER_NAME),
        Item::Leaf(&dhcp::MAX_LEASE_TIME),
        Item::Leaf(&dhcp::MAX_LEASES_PER_HOST),
        Item::Branch(&dhcp::ADDRESS_POOL),
        Item::Branch(&dhcp::STATIC_ASSIGNMENT),
    ],
    "A service on this address and its utility-ip-address; it takes precedence over those of the network-interface.",
);
