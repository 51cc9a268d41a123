//! The DNS forwarder's domains and static records. Names are in lower case, without a trailing dot.

use std::net::IpAddr;

use super::DnsOverrides;

impl DnsOverrides {
    /// The longest configured domain that is `name` or contains it.
    pub fn longest_matching_domain(&self, name: &str) -> Option<&DnsDomain> {
        name_and_parent_domains(name).find_map(|it| self.domains.get(it))
    }

    pub(crate) fn is_domain_server(&self, address: IpAddr) -> bool {
        let mut domains = self.domains.values();
        domains.any(|it| matches!(it, DnsDomain::Servers(servers) if servers.contains(&address)))
    }
}

/// `name`, and then each domain that contains it.
pub fn name_and_parent_domains(name: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(name), |it| Some(it.split_once('.')?.1))
}

/// Where the DNS forwarder gets the answers to queries for one domain.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum DnsDomain {
    /// The forwarder answers from its records and DHCP clients alone.
    Local,
    /// The forwarder queries these DNS servers; there is at least one.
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
