//! The upstream resolvers, and the DNS forwarder's domains and static records. Typed names are in lower case, without a
//! trailing dot.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use types::ClusterVersion;
use types::Name;

use super::authority::NAME;
use super::declare::{flag, leaf, number};
use super::directory::SERVER_AUTHORITY;
use super::{Branch, DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{Der, DnsDomain, DnsRecord, SubnetReference};

section! {
    /// The DNS forwarder's exceptions to querying the upstream resolvers: domains with their own servers or with local
    /// answers only, and static records.
    #[derive(Default)]
    pub struct DnsOverrides(block);

    /// The resolvers for the DNS forwarder and for DHCP clients, and the forwarder's own names.
    DNS = container("dns") {
        /// An upstream resolver; by default those that the uplinks lease.
        DNS_SERVER = leaf("server", Kind::Address).repeatable();
        DNS_TLS_SERVER => tls_servers: Vec<DnsTlsServer>;
        /// Whether the forwarder validates the answers of the upstream resolvers, which must support DNSSEC.
        DNSSEC = flag("dnssec").default("false").since(ClusterVersion::V18) => validates_dnssec: bool;
        /// A key that DNSSEC trusts; repeat the line for several. One for the zone "." replaces those of the public root.
        TRUST_ANCHOR = leaf("trust-anchor", Kind::TrustAnchor).repeatable().since(ClusterVersion::V18) => trust_anchors: Vec<String>;
        /// Whether private addresses are removed from the answers for names outside all domains and records here. A server inside the site turns this off.
        REBIND_PROTECTION = flag("rebind-protection").default("true").since(ClusterVersion::V18) => refuses_private_answers: bool;
        DNS_BLOCK_LIST => block_lists: Vec<DnsBlockList>;
        DNS_DOMAIN;
        DNS_RECORD;
    }

    derived {
        /// The destination of the queries for each domain and its subdomains.
        domains: BTreeMap<String, DnsDomain> = by_name(block, &DNS_DOMAIN, read_domain)?;
        /// The static records of each name.
        records: BTreeMap<String, Vec<DnsRecord>> = by_name(block, &DNS_RECORD, read_records)?;
        /// The names that have the addresses of a host in an interface's subnets. `records` has the current ones.
        subnet_hosts: Vec<(String, SubnetReference)> = read_subnet_hosts(block);
    }
}

branches! {
    /// Where the DNS forwarder sends the queries for a domain and its subdomains. Their answers may have private addresses.
    DNS_DOMAIN = list("domain") {
        /// A fully qualified DNS name.
        DNS_NAME = leaf("name", Kind::HostName);
        DESCRIPTION;
        /// A DNS server for the domain; by default the upstream resolvers.
        DNS_DOMAIN_SERVER = leaf("server", Kind::Address).repeatable();
        /// Whether the domain has only records and DHCP clients, so that no query for it is forwarded.
        DNS_DOMAIN_LOCAL_ONLY = flag("local").default("false");
    }

    /// A name that the DNS forwarder answers itself.
    DNS_RECORD = list("record") {
        DNS_NAME;
        DESCRIPTION;
        /// An A or AAAA record, with its PTR record; repeat the line for several.
        RECORD_ADDRESS = leaf("address", Kind::AddressOrHost).repeatable();
        /// A CNAME record: the name of another record or of a DHCP client.
        CNAME_TARGET = leaf("alias-of", Kind::HostName);
        /// A TXT record of up to 255 bytes; repeat the line for several.
        TXT_RECORD_TEXT = leaf("text", Kind::Text).repeatable();
        MAIL_EXCHANGER;
        SRV_RECORD;
    }

    /// An MX record: a host that accepts mail for the name.
    MAIL_EXCHANGER = list("mail-exchanger") {
        DNS_NAME;
        DESCRIPTION;
        /// Clients try the host with the lowest value first.
        MX_OR_SRV_PRIORITY = number("priority", 0, 65_535).default("10");
    }

    /// An SRV record: a host that provides the service.
    SRV_RECORD = list("service-target") {
        DNS_NAME;
        DESCRIPTION;
        /// The port of the service on this host.
        SRV_PORT = number("port", 1, 65_535).required();
        MX_OR_SRV_PRIORITY;
        /// The host's share among those of the same priority.
        SRV_WEIGHT = number("weight", 0, 65_535).default("0");
    }
}

section! {
    /// An upstream resolver that is reached by DNS over TLS (RFC 7858).
    #[non_exhaustive]
    pub struct DnsTlsServer(block);

    /// An upstream resolver that is reached only by TLS, in place of server.
    DNS_TLS_SERVER = list("tls-server").since(ClusterVersion::V18) {
        /// The resolver's address.
        TLS_SERVER_ADDRESS = leaf("address", Kind::Address) => address: IpAddr;
        DESCRIPTION;
        /// The name that the resolver's certificate must have; by default its address.
        TLS_SERVER_NAME = leaf("host-name", Kind::HostName) => host_name: Option<String>;
        /// The resolver's TCP port.
        TLS_SERVER_PORT = number("port", 54, 65_535).default("853") => port: u16;
        SERVER_AUTHORITY => authorities: Vec<Der>;
    }
}

section! {
    /// Names that the DNS forwarder does not resolve. Each also stands for the names below it.
    #[non_exhaustive]
    pub struct DnsBlockList(block);

    /// Domains for which the forwarder answers that they do not exist; at most 16 lists.
    DNS_BLOCK_LIST = list("block-list").since(ClusterVersion::V18) {
        NAME => name: Name;
        DESCRIPTION;
        /// A list to download: a hosts file, or one domain on each line, also as *.NAME or ||NAME^.
        BLOCK_LIST_URL = leaf("url", Kind::UrlWithQuery) => url: Option<String>;
        /// The time between two downloads of the url.
        BLOCK_LIST_REFRESH_INTERVAL = number("refresh-interval", 5, 604_800).default("86400").unit("s")
            => refresh_interval: Duration;
        /// A further domain to block; repeat the line for several.
        BLOCKED_DOMAIN = leaf("domain", Kind::HostName).repeatable();
        /// A domain that this list does not block, nor any name below it; repeat the line for several.
        BLOCK_LIST_EXCEPTION = leaf("exception", Kind::HostName).repeatable();
        /// A network or tunnel whose queries the list applies to; by default all.
        BLOCK_LIST_INTERFACE = leaf("interface", Kind::Reference("network-interface")).repeatable() => interfaces: Vec<Name>;
    }

    derived {
        /// The typed domains.
        domains: BTreeSet<String> = block.value_texts(&BLOCKED_DOMAIN).map(canonical_name).collect();
        /// The domains that are never blocked.
        exceptions: BTreeSet<String> = block.value_texts(&BLOCK_LIST_EXCEPTION).map(canonical_name).collect();
    }
}

pub(crate) fn canonical_name(text: &str) -> String {
    text.trim_end_matches('.').to_ascii_lowercase()
}

fn by_name<T>(
    dns: &Block,
    list: &'static Branch,
    read: fn(&Block) -> Result<T, Problem>,
) -> Result<BTreeMap<String, T>, Problem> {
    dns.blocks(list)
        .map(|it| Ok((canonical_name(it.key()), read(it)?)))
        .collect()
}

fn read_domain(entry: &Block) -> Result<DnsDomain, Problem> {
    let servers = entry.get_all(&DNS_DOMAIN_SERVER)?;
    Ok(if entry.get(&DNS_DOMAIN_LOCAL_ONLY)? {
        DnsDomain::Local
    } else if servers.is_empty() {
        DnsDomain::Upstream
    } else {
        DnsDomain::Servers(servers)
    })
}

fn read_subnet_hosts(dns: &Block) -> Vec<(String, SubnetReference)> {
    let mut all = Vec::new();
    for entry in dns.blocks(&DNS_RECORD) {
        let hosts = entry.subnet_references(&RECORD_ADDRESS).into_iter();
        all.extend(hosts.map(|it| (canonical_name(entry.key()), it)));
    }
    all
}

fn read_records(entry: &Block) -> Result<Vec<DnsRecord>, Problem> {
    let addresses = entry.get_all(&RECORD_ADDRESS)?.into_iter();
    let mut records: Vec<_> = addresses.map(DnsRecord::Address).collect();
    let target: Option<String> = entry.find(&CNAME_TARGET)?;
    records.extend(target.map(|it| DnsRecord::AliasOf(canonical_name(&it))));
    let texts = entry.get_all(&TXT_RECORD_TEXT)?;
    records.extend(texts.into_iter().map(DnsRecord::Text));
    for exchanger in entry.blocks(&MAIL_EXCHANGER) {
        records.push(DnsRecord::MailExchanger {
            host: canonical_name(exchanger.key()),
            priority: exchanger.get(&MX_OR_SRV_PRIORITY)?,
        });
    }
    for target in entry.blocks(&SRV_RECORD) {
        records.push(DnsRecord::Service {
            host: canonical_name(target.key()),
            port: target.get(&SRV_PORT)?,
            priority: target.get(&MX_OR_SRV_PRIORITY)?,
            weight: target.get(&SRV_WEIGHT)?,
        });
    }
    Ok(records)
}
