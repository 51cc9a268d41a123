//! Schema of the DHCP client's settings.

use super::dhcp::{CUSTOM_OPTION_CODE, CUSTOM_OPTION_ENCODING, CUSTOM_OPTION_VALUE};
use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// The identifier (option 61) that the DHCP client sends.
pub static SENT_CLIENT_IDENTIFIER: Leaf = Leaf::new(
    "client-identifier",
    Kind::Text,
    "The client identifier (option 61), as text or as hexadecimal bytes with colons; by default one that is unique to the cluster.",
);

/// The vendor class identifier (option 60) that the DHCP client sends.
pub static SENT_VENDOR_CLASS: Leaf = Leaf::new(
    "vendor-class",
    Kind::Text,
    "The vendor class identifier (option 60).",
);

/// The host name (option 12) that the DHCP client sends.
pub static SENT_HOST_NAME: Leaf =
    Leaf::new("host-name", Kind::DottedName, "The host name (option 12).");

/// The further codes in the DHCP client's parameter request list (option 55).
pub static REQUEST_OPTION: Leaf = Leaf::new(
    "request-option",
    Kind::number(1, 254),
    "A further code for the parameter request list (option 55), if the provider expects it.",
)
.with_multiple_values();

/// Whether the DHCP client probes a new address by ARP.
pub static ARP_PROBE_NEW_ADDRESS: Leaf = Leaf::new(
    "check-address",
    Kind::Flag,
    "Whether the client probes a new address by ARP, and declines it if another host answers.",
)
.default("true");

/// Whether the DHCP client uses classless static routes (option 121).
pub static USE_CLASSLESS_ROUTES: Leaf = Leaf::new(
    "use-routes",
    Kind::Flag,
    "Whether the client requests and uses classless static routes (option 121).",
)
.default("true");

/// Whether the MTU of a lease (option 26) lowers that of the interface.
pub static USE_MTU: Leaf = Leaf::new(
    "use-mtu",
    Kind::Flag,
    "Whether the MTU of a lease (option 26) lowers that of the interface.",
)
.default("true");

/// A custom option that the DHCP client sends, identified by its code.
pub static CLIENT_CUSTOM_OPTION: Branch = Branch::list(
    "custom",
    &[&CUSTOM_OPTION_CODE],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&CUSTOM_OPTION_VALUE),
        Item::Leaf(&CUSTOM_OPTION_ENCODING),
    ],
    "Another DHCP option that the client sends.",
);

/// The `dhcp-client` container of a network-interface.
pub static CLIENT_SETTINGS: Branch = Branch::container(
    "dhcp-client",
    &[
        Item::Leaf(&SENT_CLIENT_IDENTIFIER),
        Item::Leaf(&SENT_VENDOR_CLASS),
        Item::Leaf(&SENT_HOST_NAME),
        Item::Leaf(&REQUEST_OPTION),
        Item::Leaf(&ARP_PROBE_NEW_ADDRESS),
        Item::Leaf(&USE_CLASSLESS_ROUTES),
        Item::Leaf(&USE_MTU),
        Item::Branch(&CLIENT_CUSTOM_OPTION),
    ],
    "What an interface with dhcp v4 sends to the server, and what it takes from a lease.",
);
