//! Validates services and session-types: access policies, and that no two match the same packets.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;
use types::ClusterVersion;

use crate::candidate::Block;
use crate::findings::Findings;
use crate::schema::authority::{
    ACCESS_POLICY, ACCESS_SOURCE, ALLOW_OR_DENY, END_PORT, IP_PROTOCOL, PORT_RANGE, PROTOCOL,
    PROTOCOL_AND_PORTS, PROTOCOL_NUMBER, SERVICE, SERVICE_ADDRESS, SERVICE_DEFAULT_ACCESS,
    SERVICE_ENABLED, SERVICE_POLICY, SERVICE_POLICY_REF, SESSION_TYPE, START_PORT, TENANT,
};
use crate::schema::firewall::{DESTINATION, FIREWALL, RULE, RULE_ACTION, RuleAction};
use crate::schema::router::ROUTER;
use crate::schema::service_route::{DNAT_ADDRESS, SERVICE_NAME, SERVICE_ROUTE};
use crate::text::parse_prefix;
use crate::valid::{AccessSource, DefaultAccess, Permission, TransportProtocol};

pub(super) fn check_services(authority: &Block, findings: &mut Findings) {
    let tenants: BTreeSet<&str> = authority.blocks(&TENANT).map(Block::key).collect();
    let policies: BTreeSet<&str> = authority.blocks(&SERVICE_POLICY).map(Block::key).collect();
    let opened = forwards_named_by_rules(authority);
    for service in authority.blocks(&SERVICE) {
        check_transports(service, findings);
        check_service_access_policies(service, &tenants, opened.contains(service.key()), findings);
        if !service.has(&SERVICE_ADDRESS)
            && !service.has(&crate::schema::authority::PORT_FORWARD_INTERFACE)
        {
            findings.error(service.missing_leaf_problem(&SERVICE_ADDRESS));
        }
        let policy = service.first_value(&SERVICE_POLICY_REF);
        if policy.is_some_and(|policy| !policies.contains(policy.text.as_str())) {
            findings.add_error_with(|| {
                let known = policies.iter().copied();
                service.unknown_reference(&SERVICE_POLICY_REF, "service-policy", known)
            });
        }
    }
    let services = authority.blocks(&SERVICE);
    let named = services.flat_map(|it| it.value_texts(&SERVICE_POLICY_REF));
    let named: BTreeSet<&str> = named.collect();
    for policy in authority.blocks(&SERVICE_POLICY) {
        if !named.contains(policy.key()) {
            let reason = "it has no effect: no service names it";
            let next_step = "name it in a service, or remove it";
            findings.add_warning(policy.block_problem(reason, next_step));
        }
    }
    check_duplicate_services(authority, findings);
    for kind in authority.blocks(&SESSION_TYPE) {
        check_transports(kind, findings);
        if has_no_protocol_filter(kind) {
            let reason = "it has no transport, so it covers nothing";
            let next_step = "add a transport such as tcp, with or without port-range";
            findings.error(kind.block_problem(reason, next_step));
        }
    }
    check_duplicate_session_types(authority, findings);
}

fn has_no_protocol_filter(block: &Block) -> bool {
    block.block(&PROTOCOL_AND_PORTS).is_none() && block.block(&IP_PROTOCOL).is_none()
}

pub(super) fn check_transports(block: &Block, findings: &mut Findings) {
    for entry in block.blocks(&IP_PROTOCOL) {
        let (problem, fix) = match entry.get_if_valid::<u8>(&PROTOCOL_NUMBER) {
            Some(1 | 58) => ("this number is ICMP", "use 'transport icmp'"),
            Some(6) => ("this number is TCP", "use 'transport tcp'"),
            Some(17) => ("this number is UDP", "use 'transport udp'"),
            Some(43 | 44 | 60) => (
                "this number is an IPv6 extension header",
                "name the protocol that follows it",
            ),
            Some(112) => ("VRRP is never forwarded", "remove the entry"),
            Some(_) | None => continue,
        };
        findings.error(entry.block_problem(problem, fix));
    }
    for transport in block.blocks(&PROTOCOL_AND_PORTS) {
        let icmp = transport.get_if_valid(&PROTOCOL) == Some(TransportProtocol::Icmp);
        for range in transport.blocks(&PORT_RANGE) {
            if icmp {
                findings.error(range.block_problem("ICMP has no ports", "remove the port-range"));
            }
            let first: Option<u16> = range.get_if_valid(&START_PORT);
            let last: Option<u16> = range.get_if_valid(&END_PORT);
            if first.zip(last).is_some_and(|(first, last)| last < first) {
                let reason = "the range ends before it starts";
                let next_step = "type an end-port that is not below start-port";
                findings.error(range.leaf_problem(&END_PORT, reason, next_step));
            }
        }
    }
}

/// Checks the access-policies of `service`, and returns whether any of them allows a source.
pub(super) fn check_access_sources(
    service: &Block,
    tenants: &BTreeSet<&str>,
    findings: &mut Findings,
) -> bool {
    let mut allows_any = false;
    let mut sources: BTreeMap<(Option<types::Name>, Option<IpNet>), &str> = BTreeMap::new();
    for access in service.blocks(&ACCESS_POLICY) {
        allows_any |= access.get_if_valid(&ALLOW_OR_DENY) == Some(Permission::Allow);
        let Some(source) = access.get_if_valid::<AccessSource>(&ACCESS_SOURCE) else {
            continue;
        };
        if let Some(tenant) = &source.tenant
            && !tenants.contains(tenant.as_str())
        {
            findings.add_error_with(|| {
                access.unknown_reference(&ACCESS_SOURCE, "tenant", tenants.iter().copied())
            });
        }
        if let Some(first) = sources.insert((source.tenant, source.prefix), access.key()) {
            let reason = format!("the access-policy {first} has the same source");
            findings.error(access.leaf_problem(&ACCESS_SOURCE, reason, "keep one of the two"));
        }
    }
    allows_any
}

/// Whether `service` exists to block traffic: it is private, and all of its access-policies deny.
pub(super) fn is_deny_only_service(service: &Block) -> bool {
    service.get_if_valid(&SERVICE_DEFAULT_ACCESS) == Some(DefaultAccess::Private)
        && service.block(&ACCESS_POLICY).is_some()
        && service
            .blocks(&ACCESS_POLICY)
            .all(|it| it.get_if_valid(&ALLOW_OR_DENY) == Some(Permission::Deny))
}

/// The services whose server is the destination of an `allow` rule, which can open a private port forward.
fn forwards_named_by_rules(authority: &Block) -> BTreeSet<&str> {
    let rules = authority.child_or_self(&FIREWALL).blocks(&RULE);
    let servers: BTreeSet<_> = rules
        .filter(|it| it.get_if_valid(&RULE_ACTION) == Some(RuleAction::Allow))
        .flat_map(|it| it.value_texts(&DESTINATION))
        .collect();
    let routes = authority
        .blocks(&ROUTER)
        .flat_map(|it| it.blocks(&SERVICE_ROUTE));
    routes
        .filter(|route| {
            route
                .value_texts(&DNAT_ADDRESS)
                .any(|it| servers.contains(it))
        })
        .flat_map(|it| it.value_texts(&SERVICE_NAME))
        .collect()
}

fn check_service_access_policies(
    service: &Block,
    tenants: &BTreeSet<&str>,
    is_opened_by_rule: bool,
    findings: &mut Findings,
) {
    let allows_any = check_access_sources(service, tenants, findings);
    let scope = service.get_if_valid(&SERVICE_DEFAULT_ACCESS);
    if scope == Some(DefaultAccess::Rules) {
        findings.require_cluster_version(ClusterVersion::V18, service, "scope rules");
    }
    if scope == Some(DefaultAccess::Public) && allows_any {
        check_public_internet_service(service, findings);
    }
    let private = scope == Some(DefaultAccess::Private) && !is_opened_by_rule;
    if private && !allows_any && !is_deny_only_service(service) && service.is_true(&SERVICE_ENABLED)
    {
        let reason = "it is private and no access-policy allows any source, so it is unusable";
        let next_step = "add an access-policy with a tenant, or set scope public";
        findings.add_warning(service.block_problem(reason, next_step));
    }
}

/// Refuses allowed sources on a public service for all destinations, which they would not restrict. Beside a denial
/// they are exceptions.
fn check_public_internet_service(service: &Block, findings: &mut Findings) {
    let is_everything = |it: &str| parse_prefix(it).is_some_and(|it| it.prefix_len() == 0);
    let is_deliberate = |it: &Block| {
        is_everything(it.key()) || it.get_if_valid(&ALLOW_OR_DENY) == Some(Permission::Deny)
    };
    if service.value_texts(&SERVICE_ADDRESS).any(is_everything)
        && !service.blocks(&ACCESS_POLICY).any(is_deliberate)
    {
        let reason =
            "it admits everybody, so the allowed sources of its access-policy have no effect";
        let next_step = "write 'scope private' to admit only those sources, or delete them";
        findings.error(service.leaf_problem(&SERVICE_DEFAULT_ACCESS, reason, next_step));
    }
}

/// A protocol with its first and last port.
pub(super) type ProtocolPorts = (TransportProtocol, u16, u16);

/// The protocols and port ranges that a block matches; `None` stands for all traffic.
pub(super) fn matched_protocols_and_ports(block: &Block) -> Vec<Option<ProtocolPorts>> {
    let mut matched = Vec::new();
    for transport in block.blocks(&PROTOCOL_AND_PORTS) {
        let Some(protocol) = transport.get_if_valid(&PROTOCOL) else {
            continue;
        };
        if transport.block(&PORT_RANGE).is_none() {
            matched.push(Some((protocol, 0, u16::MAX)));
        }
        for range in transport.blocks(&PORT_RANGE) {
            if let Some(first) = range.get_if_valid(&START_PORT) {
                let last = range.get_if_valid(&END_PORT).unwrap_or(first);
                matched.push(Some((protocol, first, last)));
            }
        }
    }
    let numbers = block
        .blocks(&IP_PROTOCOL)
        .filter_map(|it| it.get_if_valid(&PROTOCOL_NUMBER));
    matched.extend(numbers.map(|it| Some((TransportProtocol::Other(it), 0, u16::MAX))));
    if has_no_protocol_filter(block) {
        matched.push(None);
    }
    matched
}

/// Reports services with the same prefix, protocol and port range, since one would never match. Of overlapping ranges,
/// the narrower wins.
fn check_duplicate_services(authority: &Block, findings: &mut Findings) {
    let mut taken: BTreeMap<(IpNet, Option<ProtocolPorts>), &str> = BTreeMap::new();
    let enabled = |service: &&Block| service.is_true(&SERVICE_ENABLED);
    for service in authority.blocks(&SERVICE).filter(enabled) {
        let addresses = service.value_texts(&SERVICE_ADDRESS);
        let prefixes: BTreeSet<_> = addresses.filter_map(parse_prefix).collect();
        let all = matched_protocols_and_ports(service);
        for prefix in prefixes {
            let other = all.iter().find_map(|ports| {
                let first = *taken.entry((prefix, *ports)).or_insert(service.key());
                (first != service.key()).then_some(first)
            });
            if let Some(other) = other {
                let reason =
                    format!("service {other} offers {prefix} for the same transport already");
                let next_step = "merge the two, or give one of them other addresses or ports";
                findings.error(service.block_problem(reason, next_step));
            }
        }
    }
}

fn check_duplicate_session_types(authority: &Block, findings: &mut Findings) {
    let mut taken: BTreeMap<ProtocolPorts, &str> = BTreeMap::new();
    for kind in authority.blocks(&SESSION_TYPE) {
        for ports in matched_protocols_and_ports(kind).into_iter().flatten() {
            let first = *taken.entry(ports).or_insert(kind.key());
            if first != kind.key() {
                let reason = format!("session-type {first} covers the same ports already");
                let next_step = "remove the transport from one of the two";
                findings.error(kind.block_problem(reason, next_step));
            }
        }
    }
}
