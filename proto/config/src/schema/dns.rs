//! Schema of the DNS forwarder's domains and static records.

use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

/// The key of the `dns domain` and `dns record` lists, and of the hosts that a record names.
pub static DNS_NAME: Leaf = Leaf::new("name", Kind::HostName, "A fully qualified DNS name.");

/// The DNS servers of one domain.
pub static DNS_DOMAIN_SERVER: Leaf = Leaf::new(
    "server",
    Kind::Address,
    "A DNS server for the domain; by default the upstream resolvers.",
)
.with_multiple_values();

/// Whether the DNS forwarder alone answers for a domain.
pub static DNS_DOMAIN_LOCAL_ONLY: Leaf = Leaf::new(
    "local",
    Kind::Flag,
    "Whether the domain has only records and DHCP clients, so that no query for it is forwarded.",
)
.default("false");

/// A domain whose queries have a destination of their own.
pub static DNS_DOMAIN: Branch = Branch::list(
    "domain",
    &[&DNS_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&DNS_DOMAIN_SERVER),
        Item::Leaf(&DNS_DOMAIN_LOCAL_ONLY),
    ],
    "Where the DNS forwarder sends the queries for a domain and its subdomains.",
);

/// The addresses of a static DNS record.
pub static RECORD_ADDRESS: Leaf = Leaf::new(
    "address",
    Kind::AddressOrHost,
    "An A or AAAA record, with its PTR record; repeat the line for several.",
)
.with_multiple_values();

/// The canonical name of an alias.
pub static CNAME_TARGET: Leaf = Leaf::new(
    "alias-of",
    Kind::HostName,
    "A CNAME record: the name of another record or of a DHCP client.",
);

/// The TXT records of a name.
pub static TXT_RECORD_TEXT: Leaf = Leaf::new(
    "text",
    Kind::Text,
    "A TXT record of up to 255 bytes; repeat the line for several.",
)
.with_multiple_values();

/// The priority of a mail exchanger or of a service's host.
pub static MX_OR_SRV_PRIORITY: Leaf = Leaf::new(
    "priority",
    Kind::number(0, 65_535),
    "Clients try the host with the lowest value first.",
)
.default("10");

/// The MX records of a name.
pub static MAIL_EXCHANGER: Branch = Branch::list(
    "mail-exchanger",
    &[&DNS_NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&MX_OR_SRV_PRIORITY)],
    "An MX record: a host that accepts mail for the name.",
);

/// The port of an SRV record.
pub static SRV_PORT: Leaf = Leaf::new(
    "port",
    Kind::number(1, 65_535),
    "The port of the service on this host.",
)
.required();

/// The weight of an SRV record.
pub static SRV_WEIGHT: Leaf = Leaf::new(
    "weight",
    Kind::number(0, 65_535),
    "The host's share among those of the same priority.",
)
.default("0");

/// The SRV records of a name.
pub static SRV_RECORD: Branch = Branch::list(
    "service-target",
    &[&DNS_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&SRV_PORT),
        Item::Leaf(&MX_OR_SRV_PRIORITY),
        Item::Leaf(&SRV_WEIGHT),
    ],
    "An SRV record: a host that provides the service.",
);

/// The static DNS records of one name.
pub static DNS_RECORD: Branch = Branch::list(
    "record",
    &[&DNS_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&RECORD_ADDRESS),
        Item::Leaf(&CNAME_TARGET),
        Item::Leaf(&TXT_RECORD_TEXT),
        Item::Branch(&MAIL_EXCHANGER),
        Item::Branch(&SRV_RECORD),
    ],
    "A name that the DNS forwarder answers itself.",
);
