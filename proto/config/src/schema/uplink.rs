//! Schema of the PPPoE client and the IPv6 client of an uplink.

use super::{Branch, Item, Kind, Leaf};
use crate::keyword::keywords;
use crate::valid::Ipv6AddressMode;

/// The name that the PPPoE client authenticates with.
pub static PPPOE_USER_NAME: Leaf = Leaf::new_affecting_interface(
    "user-name",
    Kind::Text,
    "The user name from the provider; any text if the provider checks none.",
)
.required();

/// The password of the PPPoE client.
pub static PPPOE_PASSWORD: Leaf = Leaf::new_affecting_interface(
    "password",
    Kind::Credential,
    "The password from the provider.",
);

/// The authentication protocols that the PPPoE client accepts.
pub static PPPOE_AUTHENTICATION: Leaf = Leaf::new_affecting_interface(
    "authentication-protocol",
    Kind::Choice(|| vec!["any", "pap", "chap"]),
    "The protocol that the provider may ask for. PAP sends the password in the clear.",
)
.default("any");

/// The service that the PPPoE client requests.
pub static PPPOE_SERVICE_NAME: Leaf = Leaf::new_affecting_interface(
    "service-name",
    Kind::Text,
    "The service to request; by default any.",
);

/// The only access concentrator that the PPPoE client accepts.
pub static PPPOE_ACCESS_CONCENTRATOR: Leaf = Leaf::new_affecting_interface(
    "access-concentrator",
    Kind::Text,
    "The name of the access concentrator to use; by default the first that answers.",
);

/// The time between two LCP echo requests.
pub static PPPOE_ECHO_INTERVAL: Leaf = Leaf::new(
    "echo-interval",
    Kind::number(1, 300),
    "Time between two LCP echo requests.",
)
.default_with_unit("1", "s");

/// The number of unanswered LCP echo requests that ends a session.
pub static PPPOE_ECHO_FAILURES: Leaf = Leaf::new(
    "echo-failures",
    Kind::number(2, 100),
    "Unanswered echo requests in a row after which the client dials again.",
)
.default("7");

/// The `pppoe` container of a network-interface.
pub static PPPOE: Branch = Branch::container(
    "pppoe",
    &[
        Item::Leaf(&PPPOE_USER_NAME),
        Item::Leaf(&PPPOE_PASSWORD),
        Item::Leaf(&PPPOE_AUTHENTICATION),
        Item::Leaf(&PPPOE_SERVICE_NAME),
        Item::Leaf(&PPPOE_ACCESS_CONCENTRATOR),
        Item::Leaf(&PPPOE_ECHO_INTERVAL),
        Item::Leaf(&PPPOE_ECHO_FAILURES),
    ],
    "Makes the interface a PPPoE client (RFC 2516). Its mtu then defaults to 1492, and its enforced-mss to automatic.",
);

/// Whether the IPv6 client runs.
pub static IPV6_CLIENT_ENABLED: Leaf = Leaf::new_affecting_interface(
    "enabled",
    Kind::Flag,
    "Whether the interface learns its IPv6 router, address and prefix from the provider.",
)
.default("true");

/// How an IPv6 uplink gets its own global address.
pub static IPV6_ADDRESS_MODE: Leaf = Leaf::new_affecting_interface(
    "address-mode",
    Kind::Choice(keywords::<Ipv6AddressMode>),
    "How the interface gets its address; automatic follows the advertisements. Without one, it takes an address from the delegated prefix.",
)
.default("automatic");

/// Whether the IPv6 client requests a delegated prefix.
pub static PREFIX_DELEGATION: Leaf = Leaf::new_affecting_interface(
    "prefix-delegation",
    Kind::Flag,
    "Whether the client requests a prefix for the LANs.",
)
.default("true");

/// The prefix length that the IPv6 client suggests.
pub static PREFIX_LENGTH_HINT: Leaf = Leaf::new_affecting_interface(
    "prefix-length-hint",
    Kind::number(32, 64),
    "The prefix length to ask for; by default the provider chooses.",
)
.unit("bits");

/// The DHCP unique identifier of the IPv6 client.
pub static DUID: Leaf = Leaf::new_affecting_interface(
    "duid",
    Kind::Text,
    "The DHCP unique identifier, as hexadecimal bytes with colons; by default one that is unique to the cluster.",
);

/// The identifier of the IPv6 client's identity associations.
pub static IAID: Leaf = Leaf::new_affecting_interface(
    "iaid",
    Kind::number(0, 4_294_967_295),
    "The identity association identifier; by default the interface's global-id.",
);

/// The `ipv6-client` container of a network-interface.
pub static IPV6_CLIENT: Branch = Branch::container(
    "ipv6-client",
    &[
        Item::Leaf(&IPV6_CLIENT_ENABLED),
        Item::Leaf(&IPV6_ADDRESS_MODE),
        Item::Leaf(&PREFIX_DELEGATION),
        Item::Leaf(&PREFIX_LENGTH_HINT),
        Item::Leaf(&DUID),
        Item::Leaf(&IAID),
    ],
    "Makes the interface an IPv6 uplink that uses router advertisements and DHCPv6 (RFC 7084).",
);
