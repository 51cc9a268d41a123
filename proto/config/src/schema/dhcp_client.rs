//! Schema of the DHCP client's settings.

use types::ClusterVersion;

use super::dhcp::{CUSTOM_OPTION_CODE, CUSTOM_OPTION_VALUE, ENCODED_TYPE};
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

const fn client_leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::new(name, kind, help).since(ClusterVersion::V17)
}

/// The identifier (option 61) that the DHCP client sends.
pub static OWN_IDENTIFIER: Leaf = client_leaf(
    "client-identifier",
    Kind::Text,
    "The client identifier (option 61), as text or as hexadecimal bytes with colons; by default one that is unique to the cluster.",
);

/// The vendor class identifier (option 60) that the DHCP client sends.
pub static OWN_VENDOR_CLASS: Leaf = client_leaf(
    "vendor-class",
    Kind::Text,
    "The vendor class identifier (option 60).",
);

/// The host name (option 12) that the DHCP client sends.
pub static OWN_HOST_NAME: Leaf =
    client_leaf("host-name", Kind::DottedName, "The host name (option 12).");

/// The further codes in the DHCP client's parameter request list (option 55).
pub static REQUEST_OPTION: Leaf = client_leaf(
    "request-option",
    Kind::number(1, 254),
    "A further code for the parameter request list (option 55), if the provider expects it.",
)
.list();

/// Whether the DHCP client probes a new address by ARP.
pub static CHECK_ADDRESS: Leaf = client_leaf(
    "check-address",
    Kind::Flag,
    "Whether the client probes a new address by ARP, and declines it if another host answers.",
)
.default("true");

/// Whether the DHCP client uses classless static routes (option 121).
pub static USE_ROUTES: Leaf = client_leaf(
    "use-routes",
    Kind::Flag,
    "Whether the client requests and uses classless static routes (option 121).",
)
.default("true");

/// Whether the MTU of a lease (option 26) lowers that of the interface.
pub static USE_MTU: Leaf = client_leaf(
    "use-mtu",
    Kind::Flag,
    "Whether the MTU of a lease (option 26) lowers that of the interface.",
)
.default("true");

/// A custom option that the DHCP client sends, identified by its code.
pub static CLIENT_CUSTOM: Branch = Branch::list(
    "custom",
    &[&CUSTOM_OPTION_CODE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&CUSTOM_OPTION_VALUE),
        Item::Leaf(&ENCODED_TYPE),
    ],
    "Another DHCP option that the client sends.",
)
.since(ClusterVersion::V17);

/// The `dhcp-client` container of a network-interface.
pub static CLIENT_SETTINGS: Branch = Branch::container(
    "dhcp-client",
    &[
        Item::Leaf(&OWN_IDENTIFIER),
        Item::Leaf(&OWN_VENDOR_CLASS),
        Item::Leaf(&OWN_HOST_NAME),
        Item::Leaf(&REQUEST_OPTION),
        Item::Leaf(&CHECK_ADDRESS),
        Item::Leaf(&USE_ROUTES),
        Item::Leaf(&USE_MTU),
        Item::Branch(&CLIENT_CUSTOM),
    ],
    "What an interface with dhcp v4 sends to the server, and what it takes from a lease.",
)
.since(ClusterVersion::V17);
