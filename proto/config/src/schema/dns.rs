//! Schema of the DNS forwarder's domains and static records.

use types::ClusterVersion;

use super::{Branch, DESCRIPTION, Item, Kind, Leaf};

const fn dns_leaf(name: &'static str, kind: Kind, help: &'static str) -> Leaf {
    Leaf::new(name, kind, help).since(ClusterVersion::V17)
}

/// The key of the `dns domain` and `dns record` lists, and of the hosts that a record names.
pub static DNS_NAME: Leaf = dns_leaf("name", Kind::HostName, "A fully qualified DNS name.");

/// The DNS servers of one domain.
pub static DNS_DOMAIN_SERVER: Leaf = dns_leaf(
    "server",
    Kind::Address,
    "A DNS server for the domain; by default the upstream resolvers.",
)
.list();

/// Whether the DNS forwarder alone answers for a domain.
pub static DNS_DOMAIN_LOCAL: Leaf = dns_leaf(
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
        Item::Leaf(&DNS_DOMAIN_LOCAL),
    ],
    "Where the DNS forwarder sends the queries for a domain and its subdomains.",
)
.since(ClusterVersion::V17);

/// The addresses of a static DNS record.
pub static RECORD_ADDRESS: Leaf = dns_leaf(
    "address",
    Kind::Address,
    "An A or AAAA record, with its PTR record; repeat the line for several.",
)
.list();

/// The canonical name of an alias.
pub static RECORD_ALIAS_OF: Leaf = dns_leaf(
    "alias-of",
    Kind::HostName,
    "A CNAME record: the name of another record or of a DHCP client.",
);

/// The TXT records of a name.
pub static RECORD_TEXT: Leaf = dns_leaf(
    "text",
    Kind::Text,
    "A TXT record of up to 255 bytes; repeat the line for several.",
)
.list();

/// The priority of a mail exchanger or of a service's host.
pub static RECORD_PRIORITY: Leaf = dns_leaf(
    "priority",
    Kind::number(0, 65_535),
    "Clients try the host with the lowest value first.",
)
.default("10");

/// The MX records of a name.
pub static MAIL_EXCHANGER: Branch = Branch::list(
    "mail-exchanger",
    &[&DNS_NAME],
    &[Item::Leaf(&DESCRIPTION), Item::Leaf(&RECORD_PRIORITY)],
    "An MX record: a host that accepts mail for the name.",
)
.since(ClusterVersion::V17);

/// The port of an SRV record.
pub static TARGET_PORT: Leaf = dns_leaf(
    "port",
    Kind::number(1, 65_535),
    "The port of the service on this host.",
)
.required();

/// The weight of an SRV record.
pub static TARGET_WEIGHT: Leaf = dns_leaf(
    "weight",
    Kind::number(0, 65_535),
    "The host's share among those of the same priority.",
)
.default("0");

/// The SRV records of a name.
pub static SERVICE_TARGET: Branch = Branch::list(
    "service-target",
    &[&DNS_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&TARGET_PORT),
        Item::Leaf(&RECORD_PRIORITY),
        Item::Leaf(&TARGET_WEIGHT),
    ],
    "An SRV record: a host that provides the service.",
)
.since(ClusterVersion::V17);

/// The static DNS records of one name.
pub static DNS_RECORD: Branch = Branch::list(
    "record",
    &[&DNS_NAME],
    &[
        Item::Leaf(&DESCRIPTION),
        Item::Leaf(&RECORD_ADDRESS),
        Item::Leaf(&RECORD_ALIAS_OF),
        Item::Leaf(&RECORD_TEXT),
        Item::Branch(&MAIL_EXCHANGER),
        Item::Branch(&SERVICE_TARGET),
    ],
    "A name that the DNS forwarder answers itself.",
)
.since(ClusterVersion::V17);
