//! Validates the DHCP role and the DNS forwarder of each network-interface.

mod client;
mod options;
mod server;

use std::net::IpAddr;

use super::address::unusable_address_reason;
use super::uplink::leases_any_address;
use super::view::{Interface, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{ACCESS_POLICY, PROTOCOL_AND_PORTS};
use crate::schema::dhcp::{DHCP_SERVER, DHCP_SERVER_SETTINGS, dhcp_server_entries, is_client};
use crate::schema::dns::{DNS, DNS_SERVER, DNS_TLS_SERVER};
use crate::schema::host_service::{HOST_SERVICE_ENABLED, host_service_entries};
use crate::schema::interface::{DHCP_CLIENT, DHCP_RELAY, DNS_FORWARDER, SOURCE_NAT};
use crate::schema::{Item, Leaf};

/// The maximum number of addresses in one list of DHCP relay targets, DNS resolvers or DHCP option values.
const MAX_SERVERS_PER_LIST: usize = 8;

pub(super) fn check_dhcp_and_dns(router: &Router<'_>, findings: &mut Findings) {
    let dns = router.block.child_or_self(&DNS);
    check_server_addresses(router, dns, &DNS_SERVER, findings);
    let has_resolvers = dns.has(&DNS_SERVER)
        || dns.block(&DNS_TLS_SERVER).is_some()
        || router.interfaces().any(|it| leases_any_address(it.block));
    for interface in router.interfaces() {
        let block = interface.block;
        check_single_dhcp_role(interface, findings);
        client::check_dhcp_client(block, findings);
        check_server_addresses(router, block, &DHCP_RELAY, findings);
        options::check_ipv4(block, &DHCP_RELAY, findings);
        reject_other_service_type_settings(block, findings);
        if !block.is_true(&DNS_FORWARDER) {
            continue;
        }
        if !has_resolvers {
            let reason = "the router has no upstream resolver";
            let next_step = "add dns server to the router";
            findings.add_warning(block.leaf_problem(&DNS_FORWARDER, reason, next_step));
        }
        if leases_any_address(block) || block.is_true(&SOURCE_NAT) {
            let reason = "on an uplink it is an open resolver";
            let next_step = "enable it on internal interfaces only";
            findings.add_warning(block.leaf_problem(&DNS_FORWARDER, reason, next_step));
        }
    }
    server::check_dhcp_servers(router, findings);
}

fn check_single_dhcp_role(interface: &Interface<'_>, findings: &mut Findings) {
    let block = interface.block;
    let has_ipv4 = interface.has_static_address_of_family(true);
    if is_client(block) && has_ipv4 {
        let reason = "the interface also has an IPv4 address";
        findings.error(block.leaf_problem(&DHCP_CLIENT, reason, "remove one of the two"));
    }
    if block.has(&DHCP_RELAY) && !has_ipv4 {
        let reason = "the interface has no fixed IPv4 address";
        findings.error(block.leaf_problem(&DHCP_RELAY, reason, "add an address"));
    }
    for (_, entry) in dhcp_server_entries(block).skip(usize::from(!block.has(&DHCP_RELAY))) {
        let reason = "the interface already has a DHCP server or relay";
        let next_step = "keep one per network-interface";
        findings.error(entry.block_problem(reason, next_step));
    }
}

pub(super) fn check_server_addresses(
    router: &Router<'_>,
    block: &Block,
    leaf: &'static Leaf,
    findings: &mut Findings,
) {
    options::check_server_count(block, leaf, findings);
    for ip in block
        .get_all_if_valid::<IpAddr>(leaf)
        .into_iter()
        .take(MAX_SERVERS_PER_LIST)
    {
        let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
        if unusable_address_reason(ip).is_some() || is_link_local || router.has_own_address(ip) {
            let reason = format!("{ip} is not a routable address of another host");
            let next_step = "type the server's address";
            findings.error(block.leaf_problem(leaf, reason, next_step));
        }
    }
}

fn reject_other_service_type_settings(interface: &Block, findings: &mut Findings) {
    for (_, entry) in host_service_entries(interface) {
        let foreign: &[Item] = if entry.key() == DHCP_SERVER {
            &[
                Item::Branch(&PROTOCOL_AND_PORTS),
                Item::Branch(&ACCESS_POLICY),
            ]
        } else {
            DHCP_SERVER_SETTINGS.items
        };
        let is_set = |item: &&Item| match item {
            Item::Leaf(leaf) => entry.has(leaf),
            Item::Branch(branch) => entry.block(branch).is_some(),
        };
        for item in foreign.iter().filter(is_set) {
            let reason = format!("{} does not apply to {}", item.name(), entry.key());
            findings.error(entry.block_problem(reason, "remove it"));
        }
        if entry.key() == "dns"
            && entry.is_true(&HOST_SERVICE_ENABLED)
            && interface.is_true(&DNS_FORWARDER)
        {
            let reason = "dns-forwarder already answers on port 53";
            findings.error(entry.block_problem(reason, "keep one of the two"));
        }
    }
}
