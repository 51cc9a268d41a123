//! Validates router advertisements: prefixes, lifetimes and DNS options.

use std::net::IpAddr;

use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::InvalidValue;
use crate::schema::interface::{PREFIX_LENGTH, ROUTER_ADVERTISEMENT};
use crate::schema::router_advertisement::{
    RA_DNS_SERVER, RA_MAX_INTERVAL, RA_OPTIONS, RA_PREFERRED_LIFETIME, RA_ROUTER_LIFETIME,
    RA_SEARCH_DOMAIN, RA_VALID_LIFETIME,
};

const MAX_DNS_SERVERS_OR_DOMAINS: usize = 4;

pub(super) fn check_ra_settings(router: &Router<'_>, findings: &mut Findings) {
    for interface in router.interfaces() {
        let is_enabled = interface.block.is_true(&ROUTER_ADVERTISEMENT);
        if is_enabled && !interface.has_delegated_address() {
            check_prefixes(interface, findings);
        }
        let Some(options) = interface.block.block(&RA_OPTIONS) else {
            continue;
        };
        check_lifetimes(options, findings);
        check_dns(options, findings);
        if !is_enabled {
            let reason = "the interface sends no router advertisements";
            let next_step = "set router-advertisement true";
            findings.add_warning(options.block_problem(reason, next_step));
        }
    }
}

fn check_prefixes(interface: &Interface<'_>, findings: &mut Findings) {
    let all = interface.addresses.iter();
    let mut addresses = all
        .filter(|it| matches!(it.ip, Some(IpAddr::V6(_))))
        .peekable();
    let Some(&first) = addresses.peek() else {
        return findings.error(interface.block.leaf_problem(
            &ROUTER_ADVERTISEMENT,
            "the interface has no IPv6 address",
            "add an IPv6 address with prefix-length 64, or a delegated-subnet",
        ));
    };
    if addresses.all(|it| it.subnet.is_some_and(|net| net.prefix_len() != 64)) {
        let reason = "SLAAC needs a /64, so hosts will not configure an address";
        let next_step = "use prefix-length 64";
        findings.add_warning(first.block.leaf_problem(&PREFIX_LENGTH, reason, next_step));
    }
}

fn check_lifetimes(options: &Block, findings: &mut Findings) {
    let seconds = |leaf| options.get_if_valid::<u32>(leaf);
    let interval = seconds(&RA_MAX_INTERVAL).unwrap_or(0);
    for leaf in [
        &RA_ROUTER_LIFETIME,
        &RA_VALID_LIFETIME,
        &RA_PREFERRED_LIFETIME,
    ] {
        if seconds(leaf).is_some_and(|lifetime| (1..interval).contains(&lifetime)) {
            let reason = "it would expire between two advertisements";
            let next_step = format!("use at least max-interval ({interval})");
            findings.error(options.leaf_problem(leaf, reason, next_step));
        }
    }
    if let Some(valid) = seconds(&RA_VALID_LIFETIME)
        && seconds(&RA_PREFERRED_LIFETIME) > Some(valid)
    {
        findings.error(options.leaf_problem(
            &RA_PREFERRED_LIFETIME,
            "it exceeds valid-lifetime, so hosts would ignore the prefix",
            format!("use at most {valid}"),
        ));
    }
}

fn check_dns(options: &Block, findings: &mut Findings) {
    let is_unusable = |ip: IpAddr| {
        ip.to_canonical().is_ipv4() || ip.is_unspecified() || ip.is_multicast() || ip.is_loopback()
    };
    let servers = options.leaf_values(&RA_DNS_SERVER);
    for word in servers.filter(|it| it.text.parse().is_ok_and(is_unusable)) {
        let fault = InvalidValue::new(
            "it is not an IPv6 unicast address",
            "use the resolver's IPv6 address",
        );
        findings.error(options.invalid_value_problem(&RA_DNS_SERVER, word, fault));
    }
    for leaf in [&RA_DNS_SERVER, &RA_SEARCH_DOMAIN] {
        if let Some(extra) = options.leaf_values(leaf).nth(MAX_DNS_SERVERS_OR_DOMAINS) {
            let fault = InvalidValue::new(
                format!("the list has more than {MAX_DNS_SERVERS_OR_DOMAINS} entries"),
                "remove one",
            );
            findings.error(options.invalid_value_problem(leaf, extra, fault));
        }
    }
}
