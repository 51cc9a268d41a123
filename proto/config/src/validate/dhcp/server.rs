//! Validates and builds the pools and static assignments of DHCP servers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;

use super::{dhcp_server_entries, options};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::problem::Problem;
use crate::schema::dhcp::{
    ADDRESS_POOL, ASSIGNED_ADDRESS, ASSIGNED_HOST_NAME, CLIENT_IDENTIFIER, END_ADDRESS,
    LINK_LAYER_ADDRESS, MAX_LEASE_TIME, MAX_LEASES_PER_HOST, SERVER_NAME, START_ADDRESS,
    STATIC_ASSIGNMENT,
};
use crate::schema::interface::{IP_ADDRESS, PREFIX_LENGTH};
use crate::valid::{DhcpAssignment, DhcpClientIdentity, DhcpOptions, DhcpPool, DhcpServer};
use crate::validate::view::Router;

/// The maximum number of addresses in all DHCP pools of a node, which bounds the size of the lease file.
const MAX_POOL_ADDRESSES: u64 = 65_536;
/// The maximum number of static routes for one DHCP client, so that a reply fits into one packet.
const MAX_CLIENT_ROUTES: usize = 24;
const MAX_CUSTOM_OPTION_BYTES: usize = 400;

pub(super) fn build_dhcp_server(address: &Block, entry: &Block) -> Result<DhcpServer, Problem> {
    let (mut pools, mut static_assignments) = (Vec::new(), BTreeMap::new());
    let mut assign = |parent: &Block, inherited: &DhcpOptions| {
        for block in parent.blocks(&STATIC_ASSIGNMENT) {
            let assignment = DhcpAssignment {
                host: client_identity_of(block)?,
                host_name: block.find(&ASSIGNED_HOST_NAME)?,
                options: inherited.overridden_by(&options::build_dhcp_options(block)?),
            };
            static_assignments.insert(block.get(&ASSIGNED_ADDRESS)?, assignment);
        }
        Ok::<_, Problem>(())
    };
    assign(entry, &DhcpOptions::default())?;
    for pool in entry.blocks(&ADDRESS_POOL) {
        let options = options::build_dhcp_options(pool)?;
        assign(pool, &options)?;
        pools.push(DhcpPool {
            range: pool.get(&START_ADDRESS)?..=pool.get(&END_ADDRESS)?,
            options,
        });
    }
    Ok(DhcpServer {
        address: server_subnet(address, entry)?,
        lease_seconds: entry.get(&MAX_LEASE_TIME)?,
        max_leases_per_host: entry.find(&MAX_LEASES_PER_HOST)?,
        name: entry.find(&SERVER_NAME)?,
        options: options::build_dhcp_options(entry)?,
        pools,
        static_assignments,
    })
}

fn server_subnet(address: &Block, entry: &Block) -> Result<Ipv4Net, Problem> {
    let net = address
        .get_if_valid(&IP_ADDRESS)
        .zip(address.get_if_valid(&PREFIX_LENGTH))
        .and_then(|(ip, length)| Ipv4Net::new(ip, length).ok());
    net.ok_or_else(|| {
        entry.block_problem(
            "a DHCP server needs an IPv4 subnet",
            "put it below an IPv4 address with a prefix-length",
        )
    })
}

fn client_identity_of(assignment: &Block) -> Result<DhcpClientIdentity, Problem> {
    let identifier = assignment.get_if_valid::<String>(&CLIENT_IDENTIFIER);
    match (assignment.get_if_valid(&LINK_LAYER_ADDRESS), identifier) {
        (Some(mac), None) => Ok(DhcpClientIdentity::Mac(mac)),
        (None, Some(id)) => Ok(DhcpClientIdentity::Identifier(
            options::parse_hex_bytes(&id)
                .filter(|bytes| bytes.len() > 1)
                .unwrap_or_else(|| id.into_bytes()),
        )),
        _ => Err(assignment.block_problem(
            "it must identify one host",
            "set either link-layer-address or client-identifier",
        )),
    }
}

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
            if build_dhcp_server(address, entry)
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
