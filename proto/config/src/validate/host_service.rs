//! Validates host services: their ports, access policies and prerequisites.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::service::{check_access_sources, check_transports};
use super::view::{Node, Router};
use crate::candidate::Block;
use crate::findings::Findings;
use crate::keyword;
use crate::schema::api::API_ADDRESS;
use crate::schema::authority::{PROTOCOL, TENANT, TRANSPORT};
use crate::schema::host_service::{ADDRESS_HOST_SERVICE, HOST_SERVICE, HOST_SERVICE_ENABLED};
use crate::schema::interface::{ADDRESS, IP_ADDRESS};
use crate::valid::{HostService, HostServiceType, TransportProtocol};

/// The `host-service` entries of a network-interface, each with the address that it is limited to, if any.
pub(super) fn host_service_entries(
    interface: &Block,
) -> impl Iterator<Item = (Option<IpAddr>, &Block)> {
    let of_addresses = interface.blocks(&ADDRESS).flat_map(|address| {
        address
            .blocks(&ADDRESS_HOST_SERVICE)
            .map(|entry| (address.peek(&IP_ADDRESS), entry))
    });
    of_addresses.chain(interface.blocks(&HOST_SERVICE).map(|entry| (None, entry)))
}

pub(super) fn check_host_services(authority: &Block, router: &Router<'_>, findings: &mut Findings) {
    let tenants: BTreeSet<&str> = authority.blocks(&TENANT).map(Block::key).collect();
    for node in &router.nodes {
        check_internal_prefixes(node, findings);
        for (_, entry) in node
            .interfaces()
            .flat_map(|it| host_service_entries(it.block))
        {
            let Some(kind) = keyword::parse_keyword(entry.key()) else {
                continue;
            };
            check_ports(entry, kind, findings);
            let is_open = check_access_sources(entry, &tenants, findings);
            if !entry.is_true(&HOST_SERVICE_ENABLED) {
                continue;
            }
            if !is_open {
                findings.warning(entry.block_problem(
                    "no access-policy allows any source, so the service is closed",
                    "add an access-policy with a tenant or prefix",
                ));
            }
            if kind == HostServiceType::Web && !node.block.has(&API_ADDRESS) {
                findings.error(entry.block_problem(
                    format!(
                        "node {} has no api-address, so its web server is off",
                        node.name
                    ),
                    "set an api-address on each node; 127.0.0.1 is enough",
                ));
            }
        }
    }
}

fn check_ports(entry: &Block, kind: HostServiceType, findings: &mut Findings) {
    check_transports(entry, findings);
    let is_custom = kind == HostServiceType::Custom;
    if is_custom && entry.block(&TRANSPORT).is_none() {
        findings.error(entry.block_problem(
            "it has no transport",
            "add transport tcp or udp with a port-range",
        ));
    }
    for transport in entry.blocks(&TRANSPORT) {
        if !is_custom {
            findings.error(transport.block_problem(
                format!("the ports of {} are fixed", entry.key()),
                "use host-service custom for other ports",
            ));
        } else if transport.peek(&PROTOCOL) == Some(TransportProtocol::Icmp) {
            findings.error(
                transport.block_problem("the router answers ICMP itself", "remove the transport"),
            );
        }
    }
}

fn check_internal_prefixes(node: &Node<'_>, findings: &mut Findings) {
    let mut services = node
        .interfaces()
        .flat_map(|it| host_service_entries(it.block));
    if !services.any(|(_, entry)| keyword::parse_keyword::<HostServiceType>(entry.key()).is_some())
    {
        return;
    }
    for address in node.interfaces().flat_map(|it| &it.addresses) {
        for prefix in HostService::INTERNAL_PREFIXES {
            if address
                .subnet
                .is_some_and(|net| net.contains(&prefix) || prefix.contains(&net))
            {
                findings.error(address.block.block_problem(
                    format!("its subnet overlaps {prefix}, which host services use internally"),
                    "use another subnet",
                ));
            }
        }
    }
}
