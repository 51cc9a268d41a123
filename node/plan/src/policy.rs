//! Tenants, services, access policies and service-routes, compiled for one node.

use std::sync::Arc;
use std::time::Duration;

use config::valid::{
    AccessPolicy, Authority, DefaultAccess, Firewall, IdleTimeouts, Node, Permission,
    ProtocolPortMatch, Router, Service, SessionTypes, SourceNatMode, Tenant, TenantMember,
    TransportProtocol, TransportStateEnforcement,
};
use session::policy as to;
use types::Protocol;

use super::firewall::{FirewallCompiler, RuleInputs};
use super::service_routes::ServiceResolver;

/// Compiles the part of the policy that needs no fetched address-set: all but the firewall and NAT rules.
pub(crate) fn compile_services(
    authority: &Authority,
    router: &Router,
    node: &Node,
) -> session::Policy {
    let resolver = ServiceResolver::new(authority, router, node);
    let services = authority.services.iter();
    let services: Vec<_> = services.map(|it| compile_service(it, &resolver)).collect();
    let disabled = authority.disabled_services.iter();
    let disabled: Vec<_> = disabled.map(|it| compile_service(it, &resolver)).collect();
    let tenants = authority.tenants.iter().map(|it| compile_tenant(it, node));
    let nat = super::nat::compile(&resolver, router, &services);
    let types = &authority.session_types;
    let policy = session::Policy::new(to::PolicyInput {
        services,
        tenants: tenants.collect(),
        session_types: with_dns_session_type(session_types(types), router.dns_session_idle_timeout),
        default_timeouts: default_timeouts(types),
    });
    policy
        .with_disabled_services(&disabled)
        .with_peer_routes(resolver.compile_peer_routes())
        .with_nat(nat)
        .with_stale_addresses(super::delegation::stale_addresses(router))
}

/// Compiles the firewall and NAT rules into `policy`.
pub(crate) fn with_rules(
    policy: session::Policy,
    firewall: &Firewall,
    router: &Router,
    inputs: &Arc<RuleInputs>,
) -> session::Policy {
    let (compiler, rules) = (
        FirewallCompiler::with_inputs(firewall, router, inputs),
        &firewall.rules,
    );
    let (source_rules, redirects) =
        super::nat::compile_snat_and_redirect_rules(&compiler, &router.nat_rules);
    let of_nat = router.nat_rules.iter().map(|it| &it.conditions);
    let names_hosts = compiler.names_hosts(rules.iter().map(|it| &it.conditions).chain(of_nat));
    policy
        .with_named_hosts(names_hosts)
        .with_source_nat_and_redirects(source_rules, redirects)
        .with_destination_nat(super::nat::compile_destination_nat_rules(
            &compiler,
            &router.nat_rules,
        ))
        .with_firewall(compiler.compile_rules(rules))
}

fn compile_tenant(from: &Tenant, node: &Node) -> to::TenantInput {
    let members = from.members.iter();
    let members = members.flat_map(|it| expand_tenant_member(it, node));
    to::TenantInput {
        name: from.name.clone(),
        source_prefixes: members.collect(),
    }
}

/// Expands a tenant member's neighborhood into one entry for each interface in it and each prefix.
fn expand_tenant_member(from: &TenantMember, node: &Node) -> Vec<to::TenantPrefixInput> {
    super::network_interfaces(node)
        .filter(|interface| interface.neighborhoods.contains(&from.neighborhood))
        .flat_map(|interface| {
            from.prefixes.iter().map(|prefix| to::TenantPrefixInput {
                interface: Some(interface.giid),
                prefix: *prefix,
            })
        })
        .collect()
}

fn compile_service(from: &Service, resolver: &ServiceResolver<'_>) -> to::ServiceInput {
    to::ServiceInput {
        name: from.name.clone(),
        default_access: default_access(from, &from.access_policies),
        prefixes: resolver.destination_prefixes(from),
        transports: compile_transports(&from.transports),
        access: from
            .access_policies
            .iter()
            .map(compile_access_rule)
            .chain(resolver.denials_of_unshared_networks(from))
            .collect(),
        allows_source_nat: matches!(from.source_nat, SourceNatMode::NetworkInterface),
        routing: resolver.compile_route(from),
        mid_flow_tcp_handling: match from.transport_state_enforcement {
            TransportStateEnforcement::Reset => to::MidFlowTcpHandling::Reset,
            TransportStateEnforcement::Block => to::MidFlowTcpHandling::Block,
            TransportStateEnforcement::Allow => to::MidFlowTcpHandling::Allow,
        },
    }
}

/// The access of senders that match none of `entries`. Allowed senders make a service private, unless it covers all
/// destinations.
pub fn default_access(service: &Service, entries: &[AccessPolicy]) -> to::DefaultAccess {
    let is_restricted = service.addresses.iter().all(|it| it.prefix_len() > 0)
        && entries.iter().any(|it| it.permission == Permission::Allow);
    match service.default_access {
        DefaultAccess::Public if !is_restricted => to::DefaultAccess::Public,
        DefaultAccess::Rules if !is_restricted => to::DefaultAccess::Rules,
        DefaultAccess::Private | DefaultAccess::Public | DefaultAccess::Rules => {
            to::DefaultAccess::Private
        }
    }
}

/// Compiles the `entries` of one of the access policies of `service`.
pub fn access_list(service: &Service, entries: &[AccessPolicy]) -> to::ServiceAccessList {
    let rules = entries.iter().map(compile_access_rule);
    to::ServiceAccessList::new(rules.collect(), default_access(service, entries))
}

pub fn compile_access_rule(from: &AccessPolicy) -> to::AccessRule {
    to::AccessRule {
        tenant: from.source.tenant.clone(),
        prefix: from.source.prefix,
        allow: matches!(from.permission, Permission::Allow),
    }
}

/// Compiles configured transports into one policy entry per protocol and port range.
pub fn compile_transports(from: &[ProtocolPortMatch]) -> Vec<to::Transport> {
    from.iter().flat_map(split_by_port_range).collect()
}

fn split_by_port_range(from: &ProtocolPortMatch) -> Vec<to::Transport> {
    let protocol = match from.protocol {
        TransportProtocol::Tcp => Protocol::TCP,
        TransportProtocol::Udp => Protocol::UDP,
        TransportProtocol::Icmp => Protocol::ICMP,
        TransportProtocol::Other(number) => Protocol(number),
    };
    if from.ports.is_empty() {
        return vec![to::Transport::all_ports(protocol)];
    }
    let transports = from.ports.iter().map(|range| to::Transport {
        protocol,
        ports: range.first..=range.last,
    });
    transports.collect()
}

fn session_types(from: &SessionTypes) -> Vec<to::SessionTypeTimeoutsInput> {
    let types = from
        .configured_types
        .iter()
        .map(|kind| to::SessionTypeTimeoutsInput {
            name: kind.name.clone(),
            transports: compile_transports(&kind.transports),
            timeouts: compile_timeouts(kind.timeouts),
        });
    types.collect()
}

/// Adds a session type for DNS with the router's `dns-timeout`, unless a configured session-type covers DNS.
fn with_dns_session_type(
    mut types: Vec<to::SessionTypeTimeoutsInput>,
    timeout: Duration,
) -> Vec<to::SessionTypeTimeoutsInput> {
    const DNS_PORT: u16 = 53;
    let mut configured = types.iter().flat_map(|it| &it.transports);
    if !configured.any(|it| it.covers(Protocol::UDP, DNS_PORT)) {
        types.push(to::SessionTypeTimeoutsInput {
            name: "dns".into(),
            transports: vec![to::Transport {
                protocol: Protocol::UDP,
                ports: DNS_PORT..=DNS_PORT,
            }],
            timeouts: to::Timeouts {
                until_established_ms: saturating_millis(timeout),
                established_ms: saturating_millis(timeout),
            },
        });
    }
    types
}

fn default_timeouts(from: &SessionTypes) -> to::DefaultTimeouts {
    to::DefaultTimeouts {
        tcp: compile_timeouts(from.tcp),
        udp: compile_timeouts(from.udp),
        icmp: compile_timeouts(from.icmp),
    }
}

fn compile_timeouts(from: IdleTimeouts) -> to::Timeouts {
    to::Timeouts {
        until_established_ms: saturating_millis(from.unestablished_idle),
        established_ms: saturating_millis(from.idle),
    }
}

/// Converts a duration to milliseconds, saturating at `u32::MAX` (about seven weeks).
fn saturating_millis(from: Duration) -> u32 {
    u32::try_from(from.as_millis()).unwrap_or(u32::MAX)
}
