//! Validates the DHCP options of a server, pool or assignment.

use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net};

use super::MAX_SERVERS_PER_LIST;
use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::Leaf;
use crate::schema::dhcp::{
    ADDRESS_LIST_OPTIONS, BOOT_FILE, BOOT_FILE_BY_CLIENT_TYPE, CLIENT_BOOT_FILE, CLIENT_ROUTE,
    CUSTOM_OPTION, CUSTOM_OPTION_CODE, DEFAULT_ROUTERS, NEXT_SERVER, ROUTE_DESTINATION,
    ROUTE_GATEWAY, encode_custom_option,
};

/// The length of the `file` field of a DHCP message, without its final zero byte.
const MAX_BOOT_FILE_BYTES: usize = 127;

pub(super) fn check_dhcp_options(block: &Block, subnet: Ipv4Net, findings: &mut Findings) {
    for (_, leaf) in ADDRESS_LIST_OPTIONS {
        check_server_count(block, leaf, findings);
        check_ipv4(block, leaf, findings);
    }
    check_on_link(block, &DEFAULT_ROUTERS, subnet, findings);
    check_ipv4(block, &NEXT_SERVER, findings);
    check_boot_file(block, &BOOT_FILE, findings);
    for client in block.blocks(&BOOT_FILE_BY_CLIENT_TYPE) {
        check_boot_file(client, &CLIENT_BOOT_FILE, findings);
    }
    for route in block.blocks(&CLIENT_ROUTE) {
        check_on_link(route, &ROUTE_GATEWAY, subnet, findings);
        if let Some(IpNet::V6(_)) = route.get_if_valid(&ROUTE_DESTINATION) {
            findings
                .error(route.block_problem("DHCP carries only IPv4 routes", "type an IPv4 prefix"));
        }
    }
    for custom in block.blocks(&CUSTOM_OPTION) {
        if let Some(1 | 3 | 6 | 15 | 26 | 42 | 50..=59 | 61 | 69 | 70 | 82 | 121) =
            custom.get_if_valid::<u8>(&CUSTOM_OPTION_CODE)
        {
            let reason = "the server sets this option itself";
            let next_step = "use the option's own setting, if it has one";
            findings.error(custom.block_problem(reason, next_step));
        } else if let Err(problem) = encode_custom_option(custom) {
            findings.error(problem);
        }
    }
}

fn check_boot_file(block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
    if block
        .value_texts(leaf)
        .any(|it| !(1..=MAX_BOOT_FILE_BYTES).contains(&it.len()))
    {
        let reason = format!("it must have 1 to {MAX_BOOT_FILE_BYTES} bytes");
        findings.error(block.leaf_problem(leaf, reason, "type a name such as pxelinux.0"));
    }
}

pub(super) fn check_server_count(block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
    if block.leaf_values(leaf).count() > MAX_SERVERS_PER_LIST {
        let reason = format!("it has more than {MAX_SERVERS_PER_LIST} values");
        findings.error(block.leaf_problem(leaf, reason, "remove some"));
    }
}

pub(super) fn check_ipv4(block: &Block, leaf: &'static Leaf, findings: &mut Findings) {
    let is_unusable = |ip: &IpAddr| ip.is_ipv6() || ip.is_unspecified();
    if let Some(ip) = block.get_all_if_valid(leaf).into_iter().find(is_unusable) {
        let reason = format!("{ip} is not the IPv4 address of a host");
        let next_step = "type one such as 192.0.2.53";
        findings.error(block.leaf_problem(leaf, reason, next_step));
    }
}

pub(super) fn check_on_link(
    block: &Block,
    leaf: &'static Leaf,
    subnet: Ipv4Net,
    findings: &mut Findings,
) {
    let is_host = |ip: &IpAddr| matches!(ip, IpAddr::V4(ip) if subnet.network() < *ip && *ip < subnet.broadcast());
    if let Some(ip) = block.get_all_if_valid(leaf).iter().find(|ip| !is_host(ip)) {
        let reason = format!("{ip} is not a host address of {}", subnet.trunc());
        let next_step = "type an address of that subnet";
        findings.error(block.leaf_problem(leaf, reason, next_step));
    }
}
