//! The DNS forwarder's domains and static records. Names are in lower case, without a trailing dot.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// The names for which the DNS forwarder does not simply ask the upstream resolvers.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DnsNames {
    /// The destination of the queries for each domain and its subdomains.
    pub domains: BTreeMap<String, DnsDomain>,
    /// The static records of each name.
    pub records: BTreeMap<String, Vec<DnsRecord>>,
}

impl DnsNames {
    /// The longest configured domain that is `name` or contains it.
    pub fn domain_of(&self, name: &str) -> Option<&DnsDomain> {
        self_and_parents(name).find_map(|it| self.domains.get(it))
    }
}

/// `name`, followed by each domain that contains it.
pub(crate) fn self_and_parents(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |it| Some(it.split_once('.')?.1))
}

/// The destination of the queries for a domain.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DnsDomain {
    /// The forwarder answers from its records and DHCP clients alone.
    Local,
    /// These servers, of which there is at least one.
    Servers(Vec<IpAddr>),
    /// The upstream resolvers.
    Upstream,
}

/// A static DNS record.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DnsRecord {
    /// An A or AAAA record.
    Address(IpAddr),
    /// A CNAME record, whose target is not an alias. The name has no other record.
    AliasOf(String),
    /// A TXT record of up to 255 bytes, without control characters.
    Text(String),
    /// An MX record.
    MailExchanger {
        /// The mail server's name.
        host: String,
        /// The preference; lower values come first.
        priority: u16,
    },
    /// An SRV record (RFC 2782).
    Service {
        /// The server's name.
        host: String,
        /// The service's port.
        port: u16,
        /// The priority; lower values come first.
        priority: u16,
        /// The share among the hosts of one priority.
        weight: u16,
    },
}
