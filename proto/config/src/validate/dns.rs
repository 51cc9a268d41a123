//! Validates the DNS forwarder's domains and static records.

use std::collections::{BTreeMap, BTreeSet};

use super::dhcp::check_server_addresses;
use super::references::check_interface_names;
use super::view::Router;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::dhcp::DOMAIN_NAME;
use crate::schema::dns::{
    BLOCK_LIST_INTERFACE, BLOCK_LIST_URL, BLOCKED_DOMAIN, CNAME_TARGET, DNS, DNS_BLOCK_LIST,
    DNS_DOMAIN, DNS_DOMAIN_LOCAL_ONLY, DNS_DOMAIN_SERVER, DNS_RECORD, DNS_SERVER, DNS_TLS_SERVER,
    DNSSEC, RECORD_ADDRESS, TLS_SERVER_ADDRESS, TRUST_ANCHOR, TXT_RECORD_TEXT, canonical_name,
};
use crate::schema::interface::DNS_FORWARDER;
use crate::schema::{Branch, InvalidValue};
use crate::valid::name_and_parent_domains;

const MAX_DOMAINS: usize = 256;
const MAX_BLOCK_LISTS: usize = 16;
const MAX_TLS_SERVERS: usize = 8;
const MAX_RECORD_NAMES: usize = 4_096;
/// The size of one character string (RFC 1035 §3.3).
const MAX_TXT_STRING_BYTES: usize = 255;

pub(super) fn check_dns_names(router: &Router<'_>, findings: &mut Findings) {
    let dns = router.block.child_or_self(&DNS);
    check_protection(router, dns, findings);
    let domains = check_and_index_by_name(dns, &DNS_DOMAIN, MAX_DOMAINS, findings);
    for entry in domains.values() {
        check_server_addresses(router, entry, &DNS_DOMAIN_SERVER, findings);
        if entry.is_true(&DNS_DOMAIN_LOCAL_ONLY) && entry.has(&DNS_DOMAIN_SERVER) {
            let reason = "the domain also has a server";
            findings.error(entry.leaf_problem(
                &DNS_DOMAIN_LOCAL_ONLY,
                reason,
                "remove one of the two",
            ));
        }
    }
    let records = check_and_index_by_name(dns, &DNS_RECORD, MAX_RECORD_NAMES, findings);
    let Some(first) = domains.values().chain(records.values()).next() else {
        return;
    };
    let mut interfaces = router.interfaces();
    if !interfaces.any(|it| it.block.is_true(&DNS_FORWARDER)) {
        let reason = "no interface has a DNS forwarder";
        let next_step = "set dns-forwarder true on a network-interface";
        findings.add_warning(first.block_problem(reason, next_step));
    }
    let mut dhcp_domains = BTreeSet::new();
    collect_dhcp_domains(router.block, &mut dhcp_domains);
    for entry in records.values() {
        check_record(entry, findings);
        check_alias_target(entry, &records, &dhcp_domains, findings);
    }
}

fn check_protection(router: &Router<'_>, dns: &Block, findings: &mut Findings) {
    for (list, limit) in [
        (&DNS_BLOCK_LIST, MAX_BLOCK_LISTS),
        (&DNS_TLS_SERVER, MAX_TLS_SERVERS),
    ] {
        if let Some(extra) = dns.blocks(list).nth(limit) {
            findings.error(
                extra.block_problem(format!("there are more than {limit} of them"), "remove one"),
            );
        }
    }
    for server in dns.blocks(&DNS_TLS_SERVER) {
        check_server_addresses(router, server, &TLS_SERVER_ADDRESS, findings);
    }
    if dns.has(&DNS_SERVER) && dns.block(&DNS_TLS_SERVER).is_some() {
        let reason = "it would get queries in the clear, although there is a tls-server";
        findings.error(dns.leaf_problem(
            &DNS_SERVER,
            reason,
            "delete it, or make it the server of a domain",
        ));
    }
    if dns.has(&TRUST_ANCHOR) && !dns.is_true(&DNSSEC) {
        findings.add_warning(dns.leaf_problem(
            &TRUST_ANCHOR,
            "it has no effect without dnssec",
            "set dnssec true",
        ));
    }
    for list in dns.blocks(&DNS_BLOCK_LIST) {
        check_interface_names(router, list, &BLOCK_LIST_INTERFACE, findings);
        if !list.has(&BLOCK_LIST_URL) && !list.has(&BLOCKED_DOMAIN) {
            findings.error(list.block_problem("the list is empty", "add a url or a domain"));
        }
    }
}

/// The entries of `list` by their canonical name. Reports names that repeat, and entries beyond `limit`.
fn check_and_index_by_name<'a>(
    dns: &'a Block,
    list: &'static Branch,
    limit: usize,
    findings: &mut Findings,
) -> BTreeMap<String, &'a Block> {
    if let Some(extra) = dns.blocks(list).nth(limit) {
        let reason = format!("the list has more than {limit} entries");
        findings.error(extra.block_problem(reason, "move the names to a DNS server"));
    }
    let mut entries = BTreeMap::new();
    for entry in dns.blocks(list).take(limit) {
        let name = canonical_name(entry.key());
        if has_only_digits(&name) {
            findings.error(entry.block_problem("the name is a number", "type a DNS name"));
        }
        if entries.insert(name, entry).is_some() {
            let reason = "another entry has the same name in another spelling";
            findings.error(entry.block_problem(reason, "merge the two"));
        }
    }
    entries
}

/// Whether `name` has only digits, which dnsmasq would read as a TTL.
fn has_only_digits(name: &str) -> bool {
    name.bytes().all(|it| it.is_ascii_digit())
}

fn collect_dhcp_domains(block: &Block, domains: &mut BTreeSet<String>) {
    domains.extend(block.value_texts(&DOMAIN_NAME).map(canonical_name));
    for child in block.children() {
        collect_dhcp_domains(child, domains);
    }
}

fn check_record(entry: &Block, findings: &mut Findings) {
    let has_data = entry.has(&RECORD_ADDRESS)
        || entry.has(&TXT_RECORD_TEXT)
        || entry.children().next().is_some();
    if has_data && entry.has(&CNAME_TARGET) {
        let reason = "an alias can have no other record";
        let next_step = "move the other records to its target";
        findings.error(entry.leaf_problem(&CNAME_TARGET, reason, next_step));
    } else if !has_data && !entry.has(&CNAME_TARGET) {
        let next_step = "add an address, alias-of, text, mail-exchanger or service-target";
        findings.error(entry.block_problem("the record is empty", next_step));
    }
    let texts = entry.leaf_values(&TXT_RECORD_TEXT);
    for word in texts.filter(|it| it.text.len() > MAX_TXT_STRING_BYTES) {
        let reason = format!("it has more than {MAX_TXT_STRING_BYTES} bytes");
        let fault = InvalidValue::new(reason, "shorten it");
        findings.error(entry.invalid_value_problem(&TXT_RECORD_TEXT, word, fault));
    }
}

fn check_alias_target(
    entry: &Block,
    records: &BTreeMap<String, &Block>,
    dhcp_domains: &BTreeSet<String>,
    findings: &mut Findings,
) {
    let Some(target) = entry.get_if_valid::<String>(&CNAME_TARGET) else {
        return;
    };
    let target = canonical_name(&target);
    let next_step = "type the name of a record with an address, or of a DHCP client";
    let problem = |reason: &str| entry.leaf_problem(&CNAME_TARGET, reason, next_step);
    let record = records.get(&target);
    if record.is_some_and(|it| it.has(&CNAME_TARGET)) {
        findings.error(problem("the target is an alias too"));
    } else if has_only_digits(&target) {
        findings.error(problem("the name is a number"));
    } else if record.is_none()
        && !name_and_parent_domains(&target).any(|it| dhcp_domains.contains(it))
    {
        findings.add_warning(problem(
            "the forwarder does not look up the target upstream",
        ));
    }
}
