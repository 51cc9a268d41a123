//! Compiles the NAT settings of a node's interfaces, and the router's ordered NAT rules.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use config::valid::{
    self, AddressMatch, NatAction, NetworkInterface, PoolPortAllocation, Router, StaticRouteTarget,
};
use forwarding::InterfacePlan;
use ipnet::IpNet;
use session::policy::{
    DestinationNatAction, FlowMatch, IPV4_MAPPED_ADDRESS_RANGE, InterfaceNatRules, NatRule,
    NatRules, PortMode, RangeSet, RedirectAction, ServiceInput, ServiceRouting, SourceNatAction,
    SourceNatAddress, StaticMapping, addresses_of,
};
use types::Giid;

use super::firewall::FirewallCompiler;
use super::host_services::service_transports;
use super::service_routes::{ServiceResolver, is_on_link};

/// The maximum number of NAT addresses that one interface announces by gratuitous ARP or neighbour advertisement. It
/// still answers requests for the others.
const MAX_GRATUITOUS_ARP_NA_ADDRESSES: usize = 256;

/// Gateways with their interfaces, ordered by the length of the prefix that they serve.
type GatewaysByPrefixLength = BTreeSet<(u8, Giid, IpAddr)>;

pub(super) fn compile(
    resolver: &ServiceResolver<'_>,
    router: &Router,
    services: &[ServiceInput],
) -> NatRules {
    let mappings = static_mappings(resolver);
    let mut public: BTreeSet<IpNet> = mappings.iter().map(|it| it.public_prefix).collect();
    for service in services {
        if matches!(&service.routing, ServiceRouting::ServiceRoutes(set) if set.has_nat_target()) {
            let prefixes = service.prefixes.iter();
            public.extend(prefixes.filter(|it| it.network() == it.broadcast()));
        }
    }
    let mut gateways = static_gateways(router);
    let mut rules = rules_from_service_routes(services, &mut gateways);
    for interface in resolver.interfaces.values() {
        let entry = rules.entry(interface.giid).or_default();
        let pool = interface.egress_nat_pool.as_ref();
        entry.default_pool = pool.and_then(|it| resolver.nat_pools.get(it)).cloned();
        entry.pools.extend(entry.default_pool.clone());
        let addresses = interface.addresses.iter();
        entry.gateways = addresses.filter_map(|it| it.gateway).collect();
        let routers = gateways.iter().filter(|it| it.1 == interface.giid);
        // A router on an inner interface does not lead to the Internet.
        let upstream = routers
            .clone()
            .filter(|(length, ..)| *length == 0 || interface.source_nat);
        entry.gateways.extend(upstream.map(|(.., ip)| ip));
        let is_router = |ip| entry.gateways.contains(&ip) || routers.clone().any(|it| it.2 == ip);
        let prefixes = public
            .iter()
            .copied()
            .chain(public_addresses_of_rules(router, interface));
        let on_link = prefixes.filter(|it| is_on_link(interface, *it) && !is_router(it.addr()));
        let pooled = entry.pools.iter().flat_map(|it| &it.0).map(|it| it.prefix);
        let mapped = mappings
            .iter()
            .filter(|it| it.outside_interface == Some(interface.giid))
            .map(|it| it.public_prefix);
        let chosen = extra_source_nat_addresses(router, interface).map(IpNet::from);
        let sources: Vec<_> = pooled.chain(mapped).chain(chosen).collect();
        // The validation of a commit cannot know the addresses in a lease.
        let provider = &interface.dhcp_provider_addresses;
        let is_source = |ip: &IpAddr| sources.iter().any(|it| it.contains(ip));
        entry.dhcp_provider_conflicts = provider.iter().copied().filter(is_source).collect();
        let proxied = on_link.chain(sources);
        entry.proxy_arp_and_ndp_prefixes = proxied
            .flat_map(|it| split_to_exclude_addresses(it, provider))
            .collect();
        entry.prefix_translations = super::delegation::outbound_translations(resolver, interface);
        entry.host_service_ports = host_service_ports(interface, router.api.port);
    }
    NatRules::new(rules, &mappings)
        .with_inbound_mappings(&super::delegation::inbound_mappings(resolver))
}

/// Returns the prefixes that together cover `prefix` without the `excluded` addresses.
fn split_to_exclude_addresses(prefix: IpNet, excluded: &BTreeSet<IpAddr>) -> Vec<IpNet> {
    if !excluded.iter().any(|it| prefix.contains(it)) {
        return vec![prefix];
    }
    // A single address has no halves.
    let halves = prefix
        .subnets(prefix.prefix_len() + 1)
        .into_iter()
        .flatten();
    halves
        .flat_map(|it| split_to_exclude_addresses(it, excluded))
        .collect()
}

/// The source addresses that NAT rules use on `interface`, other than its own.
fn extra_source_nat_addresses(
    router: &Router,
    interface: &NetworkInterface,
) -> impl Iterator<Item = IpAddr> {
    let rules = router.nat_rules.iter().filter(|rule| {
        let mut egress = rule.conditions.egress_interfaces.iter();
        egress.any(|it| !it.is_negated && it.value == interface.name)
    });
    let addresses = rules.filter_map(|it| it.to_address);
    addresses.filter(|ip| interface.addresses.iter().all(|it| it.interface.ip != *ip))
}

/// The single destination addresses of the `destination-nat` rules that apply on `interface`.
fn public_addresses_of_rules(
    router: &Router,
    interface: &NetworkInterface,
) -> impl Iterator<Item = IpNet> {
    let rules = router.nat_rules.iter().filter(|rule| {
        let ingress = &rule.conditions.ingress_interfaces;
        let named = ingress.iter().find(|it| it.value == interface.name);
        rule.action == NatAction::DestinationNat
            && named.map_or_else(
                || ingress.iter().all(|it| it.is_negated),
                |it| !it.is_negated,
            )
    });
    let destinations = rules.flat_map(|it| &it.conditions.destinations);
    destinations.filter_map(|it| {
        let AddressMatch::Prefix(prefix) = it.value else {
            return None;
        };
        (!it.is_negated && prefix.network() == prefix.broadcast()).then_some(prefix)
    })
}

fn host_service_ports(interface: &NetworkInterface, web_port: u16) -> RangeSet {
    let enabled = interface.host_services.iter().filter(|it| it.is_enabled);
    let transports = enabled.flat_map(|it| service_transports(it, web_port));
    transports.fold(RangeSet::default(), |all, it| all.union(&it.to_range_set()))
}

/// Compiles the configured NAT rules, in order, into a list of source NAT rules and a list of redirect rules.
pub(super) fn compile_snat_and_redirect_rules(
    compiler: &FirewallCompiler<'_>,
    rules: &[valid::NatRule],
) -> (Vec<NatRule<SourceNatAction>>, Vec<NatRule<RedirectAction>>) {
    let (mut source_rules, mut redirects) = (Vec::new(), Vec::new());
    for rule in rules {
        let mut conditions = compiler.flow_match(&rule.conditions);
        let address = match (rule.action, rule.to_address) {
            (NatAction::Redirect, _) => {
                let action = RedirectAction { port: rule.to_port };
                redirects.push(NatRule::new(rule.number, conditions, action));
                continue;
            }
            (NatAction::DestinationNat, _) => continue,
            (NatAction::NoNat, _) => SourceNatAddress::Original,
            (NatAction::SourceNat, None) => SourceNatAddress::Egress,
            (NatAction::SourceNat, Some(address)) => {
                exclude_other_family(&mut conditions, address);
                SourceNatAddress::Fixed(address)
            }
        };
        let port_mode = match rule.source_port_mode {
            valid::SourcePortMode::Keep => PortMode::Keep,
            valid::SourcePortMode::Static => PortMode::Static,
            valid::SourcePortMode::Random => PortMode::Random,
        };
        let action = SourceNatAction { address, port_mode };
        source_rules.push(NatRule::new(rule.number, conditions, action));
    }
    (source_rules, redirects)
}

pub(super) fn compile_destination_nat_rules(
    compiler: &FirewallCompiler<'_>,
    rules: &[valid::NatRule],
) -> Vec<NatRule<DestinationNatAction>> {
    let compile = |rule: &valid::NatRule| {
        let (address, port) = (rule.to_address?, rule.to_port);
        let mut conditions = compiler.forwarding_match(&rule.conditions);
        exclude_other_family(&mut conditions, address);
        Some(NatRule::new(
            rule.number,
            conditions,
            DestinationNatAction { address, port },
        ))
    };
    rules
        .iter()
        .filter(|it| it.action == NatAction::DestinationNat)
        .filter_map(compile)
        .collect()
}

fn exclude_other_family(conditions: &mut FlowMatch, address: IpAddr) {
    let ipv4 = RangeSet::from(IPV4_MAPPED_ADDRESS_RANGE);
    let other = if address.is_ipv4() {
        ipv4.complement()
    } else {
        ipv4
    };
    conditions.source.exclude.push(Arc::new(other));
}

/// Builds each interface's NAT rules from the pools and uplinks in service-routes, and adds those routes' gateways to
/// `gateways`.
fn rules_from_service_routes(
    services: &[ServiceInput],
    gateways: &mut GatewaysByPrefixLength,
) -> BTreeMap<Giid, InterfaceNatRules> {
    let mut rules = BTreeMap::<Giid, InterfaceNatRules>::new();
    for service in services {
        let ServiceRouting::ServiceRoutes(set) = &service.routing else {
            continue;
        };
        let lengths = service.prefixes.iter().map(IpNet::prefix_len);
        let length = lengths.min().unwrap_or(u8::MAX);
        let routes = set.routes.iter();
        for hop in routes.flat_map(|it| it.next_hops.iter().flatten()) {
            let entry = rules.entry(hop.interface).or_default();
            entry.is_multi_wan |= length == 0 && set.routes.len() > 1 && !set.has_nat_target();
            let new_pool = hop.pool.clone().filter(|it| !entry.pools.contains(it));
            entry.pools.extend(new_pool);
            let v4 = hop.gateway_v4.map(IpAddr::V4);
            let both = v4.into_iter().chain(hop.gateway_v6.map(IpAddr::V6));
            gateways.extend(both.map(|ip| (length, hop.interface, ip)));
        }
    }
    rules
}

fn static_gateways(router: &Router) -> GatewaysByPrefixLength {
    let mut all = BTreeSet::new();
    for route in &router.static_routes {
        if let StaticRouteTarget::Gateway { gateway, via } = &route.target {
            let length = route.prefix.prefix_len();
            all.extend(via.iter().map(|it| (length, it.giid, *gateway)));
        }
    }
    all
}

fn static_mappings(resolver: &ServiceResolver<'_>) -> Vec<StaticMapping> {
    let mut all = Vec::new();
    for inner in resolver.interfaces.values() {
        for mapping in &inner.bidirectional_nat {
            let mut interfaces = resolver.interfaces.values();
            let outer = match &mapping.egress_interface {
                Some(name) => resolver.interfaces.get(name),
                None => interfaces.find(|it| is_on_link(it, mapping.public_prefix)),
            };
            all.push(StaticMapping {
                inside_interface: inner.giid,
                outside_interface: outer.map(|it| it.giid),
                inside_prefix: mapping.internal_prefix,
                public_prefix: mapping.public_prefix,
            });
        }
    }
    all
}

/// Sets the NAT addresses that each interface announces, from the addresses that it proxies in `rules`.
pub(super) fn set_announced_addresses(interfaces: &mut [InterfacePlan], rules: &NatRules) {
    for interface in interfaces {
        let rules = rules.interface(interface.giid);
        let proxied = rules
            .into_iter()
            .flat_map(|it| &it.proxy_arp_and_ndp_prefixes);
        let is_extra = |ip: &IpAddr| interface.addresses.iter().all(|it| it.ip != *ip);
        let extra = proxied.copied().flat_map(addresses_of).filter(is_extra);
        interface.extra_nat_addresses = extra.take(MAX_GRATUITOUS_ARP_NA_ADDRESSES).collect();
    }
}

/// The addresses of the router's dynamic NAT pools, which need port blocks.
pub fn dynamic_nat_pool_addresses(router: &Router) -> impl Iterator<Item = IpAddr> {
    let entries = router.nat_pools.iter().flat_map(|it| &it.entries);
    let dynamic = entries.filter(|it| it.port_allocation == PoolPortAllocation::Dynamic);
    dynamic.flat_map(|it| addresses_of(it.prefix))
}
