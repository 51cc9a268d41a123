//! The upstream resolvers, and the DNS forwarder's domains and static records. Typed names are in lower case, without a
//! trailing dot.

use std::collections::BTreeMap;

use super::declare::{flag, leaf, number};
use super::{Branch, DESCRIPTION, Kind};
use crate::candidate::Block;
use crate::problem::Problem;
use crate::valid::{DnsDomain, DnsRecord, SubnetReference};

section! {
    /// The DNS forwarder's exceptions to querying the upstream resolvers: domains with their own servers or with local
    /// answers only, and static records.
    #[derive(Default)]
    pub struct DnsOverrides(block);

    /// The resolvers for the DNS forwarder and for DHCP clients, and the forwarder's own names.
    DNS = container("dns") {
        /// An upstream resolver; by default those of the interfaces with dhcp v4.
        DNS_SERVER = leaf("server", Kind::Address).repeatable();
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
    /// Where the DNS forwarder sends the queries for a domain and its subdomains.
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
