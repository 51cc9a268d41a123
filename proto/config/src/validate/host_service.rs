//! Validates host services: their ports, access policies and prerequisites.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::service::{check_access_sources, check_transports};
use super::view::{Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::keyword;
use crate::schema::authority::{PROTOCOL, PROTOCOL_AND_PORTS, TENANT};
use crate::schema::host_service::{HOST_SERVICE_ENABLED, host_service_entries};
use crate::schema::interface::SERVES_NTP;
use crate::schema::node::API_ADDRESS;
use crate::valid::{HostService, HostServiceType, TransportProtocol};

fn node_host_services<'a>(node: &Node<'a>) -> impl Iterator<Item = &'a Block> {
    let interfaces = node.interfaces().map(|it| it.block);
    interfaces.flat_map(host_service_entries).map(|it| it.1)
}

pub(super) fn check_host_services(authority: &Block, router: &Router<'_>, findings: &mut Findings) {
    let tenants: BTreeSet<&str> = authority.blocks(&TENANT).map(Block::key).collect();
    for node in &router.nodes {
        check_reserved_prefix_overlap(node, findings);
        for entry in node_host_services(node) {
            let Some(kind) = keyword::parse_keyword(entry.key()) else {
                continue;
            };
            check_ports(entry, kind, findings);
            let is_open = check_access_sources(entry, &tenants, findings);
            if !entry.is_true(&HOST_SERVICE_ENABLED) {
                continue;
            }
            if !is_open {
                let reason = "no access-policy allows any source, so the service is closed";
                let next_step = "add an access-policy with a tenant or prefix";
                findings.add_warning(entry.block_problem(reason, next_step));
            }
            if kind == HostServiceType::Web && !node.block.has(&API_ADDRESS) {
                let reason = format!(
                    "node {} has no api-address, so its web server is off",
                    node.name
                );
                let next_step = "set an api-address on each node; 127.0.0.1 is enough";
                findings.error(entry.block_problem(reason, next_step));
            }
        }
    }
}

fn check_ports(entry: &Block, kind: HostServiceType, findings: &mut Findings) {
    check_transports(entry, findings);
    let is_custom = kind == HostServiceType::Custom;
    if is_custom && entry.block(&PROTOCOL_AND_PORTS).is_none() {
        let reason = "it has no transport";
        let next_step = "add transport tcp or udp with a port-range";
        findings.error(entry.block_problem(reason, next_step));
    }
    for transport in entry.blocks(&PROTOCOL_AND_PORTS) {
        if !is_custom {
            let reason = format!("the ports of {} are fixed", entry.key());
            let next_step = "use host-service custom for other ports";
            findings.error(transport.block_problem(reason, next_step));
        } else if transport.get_if_valid(&PROTOCOL) == Some(TransportProtocol::Icmp) {
            findings.error(
                transport.block_problem("the router answers ICMP itself", "remove the transport"),
            );
        }
    }
}

fn check_reserved_prefix_overlap(node: &Node<'_>, findings: &mut Findings) {
    let is_known = |it: &Block| keyword::parse_keyword::<HostServiceType>(it.key()).is_some();
    if !node_host_services(node).any(is_known)
        && !node.interfaces().any(|it| it.block.is_true(&SERVES_NTP))
    {
        return;
    }
    for address in node.interfaces().flat_map(|it| &it.addresses) {
        for prefix in HostService::INTERNAL_PREFIXES {
            let overlaps = |net: IpNet| net.contains(&prefix) || prefix.contains(&net);
            if address.subnet.is_some_and(overlaps) {
                let reason =
                    format!("its subnet overlaps {prefix}, which host services use internally");
                let next_step = "use another subnet";
                findings.error(address.block.block_problem(reason, next_step));
            }
        }
    }
}
