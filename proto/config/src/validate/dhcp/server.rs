//! Validates the pools and static assignments of DHCP servers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

use super::options;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::dhcp::{
    ADDRESS_POOL, ASSIGNED_ADDRESS, END_ADDRESS, START_ADDRESS, STATIC_ASSIGNMENT,
    client_identity_of, dhcp_server_entries, server_subnet,
};
use crate::valid::{DhcpOptions, DhcpServer};
use crate::validate::view::Router;

/// The maximum number of addresses in all DHCP pools of a node, which bounds the size of the lease file.
const MAX_POOL_ADDRESSES: u64 = 65_536;
/// The maximum number of static routes for one DHCP client, so that a reply fits into one packet.
const MAX_CLIENT_ROUTES: usize = 24;
const MAX_CUSTOM_OPTION_BYTES: usize = 400;

pub(super) fn check_dhcp_servers(router: &Router<'_>, findings: &mut Findings) {
    let addresses = router.interfaces().flat_map(|it| &it.addresses);
    let reserved: BTreeSet<IpAddr> = addresses
        .flat_map(|it| [it.ip, it.per_node_ip, it.gateway])
        .flatten()
        .collect();
    for node in &router.nodes {
        let mut total = 0;
        let interfaces = node.interfaces();
        for (address, entry) in interfaces.flat_map(|it| dhcp_server_entries(it.block)) {
            let Ok(subnet) =
                server_subnet(address, entry).map_err(|problem| findings.error(problem))
            else {
                continue;
            };
            if entry.block(&ADDRESS_POOL).is_none() && entry.block(&STATIC_ASSIGNMENT).is_none() {
                let reason = "it has no address to lease";
                let next_step = "add an address-pool or a static-assignment";
                findings.error(entry.block_problem(reason, next_step));
            }
            options::check_dhcp_options(entry, subnet, findings);
            check_assignments(entry, subnet, &reserved, findings);
            total += check_pools_and_count_addresses(entry, subnet, &reserved, findings);
            let is_too_long = |it: DhcpOptions| {
                let custom_bytes: usize = it
                    .custom_by_code
                    .values()
                    .map(|value| value.len() + 2)
                    .sum();
                it.routes.len() > MAX_CLIENT_ROUTES || custom_bytes > MAX_CUSTOM_OPTION_BYTES
            };
            if DhcpServer::from_block(entry, address)
                .is_ok_and(|server| server.all_option_sets().any(is_too_long))
            {
                findings.error(entry.block_problem(format!("a client would get more than {MAX_CLIENT_ROUTES} routes or {MAX_CUSTOM_OPTION_BYTES} bytes of custom options"), "remove some"));
            }
        }
        if total > MAX_POOL_ADDRESSES {
            let reason = format!("its DHCP pools have {total} addresses");
            let next_step = format!("reduce them to {MAX_POOL_ADDRESSES}");
            findings.error(node.block.block_problem(reason, next_step));
        }
    }
}

/// Checks that a DHCP server's pools are in its subnet and overlap neither each other nor `reserved`, and returns their
/// total number of addresses.
fn check_pools_and_count_addresses(
    entry: &Block,
    subnet: Ipv4Net,
    reserved: &BTreeSet<IpAddr>,
    findings: &mut Findings,
) -> u64 {
    let mut ranges = BTreeMap::<Ipv4Addr, Ipv4Addr>::new();
    for pool in entry.blocks(&ADDRESS_POOL) {
        options::check_dhcp_options(pool, subnet, findings);
        options::check_on_link(pool, &START_ADDRESS, subnet, findings);
        options::check_on_link(pool, &END_ADDRESS, subnet, findings);
        let ends = [&START_ADDRESS, &END_ADDRESS].map(|it| pool.get_if_valid::<Ipv4Addr>(it));
        let [Some(first), Some(last)] = ends else {
            continue;
        };
        if last < first {
            let reason = "it is below the start-address";
            findings.error(pool.leaf_problem(&END_ADDRESS, reason, "swap the two"));
        } else if let Some(ip) = reserved.range(IpAddr::V4(first)..=IpAddr::V4(last)).next() {
            let reason = format!("it contains {ip}, an address of the router or a gateway");
            findings.error(pool.block_problem(reason, "shorten or split the pool"));
        } else if let Some((other, _)) = ranges
            .range(..=last)
            .next_back()
            .filter(|(_, end)| **end >= first)
        {
            let reason = format!("it overlaps address-pool {other}");
            findings.error(pool.block_problem(reason, "shorten one of the two"));
        } else if subnet.contains(&first) && subnet.contains(&last) {
            ranges.insert(first, last);
        }
    }
    ranges
        .iter()
        .map(|(first, last)| u64::from(last.to_bits() - first.to_bits()) + 1)
        .sum()
}

fn check_assignments(
    entry: &Block,
    subnet: Ipv4Net,
    reserved: &BTreeSet<IpAddr>,
    findings: &mut Findings,
) {
    let (mut addresses, mut hosts) = (BTreeSet::new(), BTreeMap::new());
    let parents = entry.blocks(&ADDRESS_POOL).chain([entry]);
    for block in parents.flat_map(|it| it.blocks(&STATIC_ASSIGNMENT)) {
        options::check_dhcp_options(block, subnet, findings);
        options::check_on_link(block, &ASSIGNED_ADDRESS, subnet, findings);
        let address = block.get_if_valid::<IpAddr>(&ASSIGNED_ADDRESS);
        if address.is_some_and(|ip| reserved.contains(&ip) || !addresses.insert(ip)) {
            let reason = "the router, a gateway or another assignment has this address";
            findings.error(block.block_problem(reason, "choose a free address"));
        }
        match client_identity_of(block).map(|host| hosts.insert(host, block.key())) {
            Ok(None) => {}
            Ok(Some(other)) => findings.error(block.block_problem(
                format!("static-assignment {other} is for the same host"),
                "keep one of the two",
            )),
            Err(problem) => findings.error(problem),
        }
    }
}
