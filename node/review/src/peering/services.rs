//! Finds services that are routed to or from a peer, but whose sessions cannot arrive.

use std::collections::BTreeSet;

use config::valid::{
    Adjacency, ForwardingMethod, NatAction, NetworkInterface, Peer, PoolPortAllocation, Service,
    SourceNatMode, TransportProtocol,
};
use forwarding::model::site_networks::is_internet_wide;
use ipnet::IpNet;
use plan::policy::access_list;
use session::policy::RangeSet;
use types::Name;

use super::{
    PeeringReview, adjacencies_to, local_routes_of, overlaps_any, peer_entry, peers_of_service,
    subnets_of,
};

/// The smallest IPv4 path MTU that carries an IPv6 packet of 1,280 bytes.
const MIN_MTU_FOR_IPV6_OVER_IPV4: u16 = 1_353;

impl<'a> PeeringReview<'a> {
    pub(super) fn check_service(&mut self, service: &'a Service) {
        let subject = format!("service {}", service.name);
        self.check_source_nat_of_peer_sessions(&subject, service);
        if peers_of_service(self.router, service).next().is_none() {
            return;
        }
        for transport in &service.transports {
            if let TransportProtocol::Other(number) = transport.protocol {
                self.warn(
                    &subject,
                    format!("it is routed to a peer, and peers carry no IP protocol {number}"),
                    "use the UDP encapsulation of that protocol, and remove the ip-protocol",
                );
            }
        }
        if self.has_only_looping_routes(service) {
            self.warn(
                &subject,
                "its routers only pass it to each other, so its sessions reach no server"
                    .to_owned(),
                "set use-learned-routes true or a next-hop on the servers' router",
            );
        }
        self.check_addresses_are_remote(&subject, service);
        for peer in peers_of_service(self.router, service) {
            self.check_paths_carry_service(&subject, service, peer);
            for other in self.routers_named(peer) {
                if let Some(entry) = peer_entry(other, &self.router.name_known_to_peers) {
                    self.check_clients_are_permitted(&subject, service, (&other.name, entry));
                }
            }
        }
    }

    /// Whether all routers that `service` can reach are in the configuration, and each sends it only to peers.
    fn has_only_looping_routes(&self, service: &'a Service) -> bool {
        let (mut visited, mut pending) = (BTreeSet::new(), vec![self.router]);
        while let Some(router) = pending.pop() {
            let mut peers = peers_of_service(router, service).peekable();
            if local_routes_of(router, service).next().is_some() || peers.peek().is_none() {
                return false;
            }
            for peer in peers.filter(|it| visited.insert(*it)) {
                let known = pending.len();
                pending.extend(self.routers_named(peer));
                if pending.len() == known {
                    return false;
                }
            }
        }
        true
    }

    fn check_addresses_are_remote(&mut self, subject: &str, service: &Service) {
        if local_routes_of(self.router, service).next().is_some() {
            return;
        }
        let wan = self.site.uplinks.clone();
        let inner = self
            .router
            .all_interfaces()
            .filter(|it| !wan.contains(&it.giid));
        for subnet in inner.flat_map(subnets_of) {
            if let Some(prefix) = service.addresses.iter().find(|it| subnet.contains(*it)) {
                self.warn(
                    subject,
                    format!("it is routed to a peer, but {prefix} is in the local subnet {subnet}"),
                    "give one of the two sites other addresses, or add use-learned-routes true",
                );
            }
        }
    }

    fn check_paths_carry_service(&mut self, subject: &str, service: &Service, peer: &Name) {
        let (router, paths) = (self.router, adjacencies_to(self.router, peer));
        let prefixes = peer_entry(router, peer).map(|it| it.prefixes.as_slice());
        let prefixes = prefixes.filter(|it| !it.is_empty());
        if prefixes.is_some_and(|all| !service.addresses.iter().any(|it| overlaps_any(*it, all))) {
            self.warn(
                subject,
                format!("it is routed to peer {peer}, but none of its addresses is in a prefix of that peer"),
                format!("add 'peer {peer} prefix' for the service's addresses, or remove the peer from the route"),
            );
        }
        let policies = self.valid.authority().service_policies.iter();
        let policies = policies.filter(|it| Some(&it.name) == service.service_policy.as_ref());
        let costs: Vec<_> = policies
            .flat_map(|it| &it.path_policy.cost_by_path_label)
            .collect();
        let is_excluded = |path: &&Adjacency| {
            costs
                .iter()
                .any(|(label, cost)| cost.is_none() && Some(label) == path.path_label.as_ref())
        };
        if paths.iter().all(is_excluded) {
            self.warn(
                subject,
                format!("its service-policy excludes the vectors of all paths to peer {peer}"),
                "delete 'never true' for one of these vectors",
            );
        }
        let is_too_small = |path: &&Adjacency| {
            let mut interfaces = router.all_interfaces();
            path.remote.is_ipv4()
                && interfaces
                    .any(|it| it.giid == path.via.giid && it.mtu < MIN_MTU_FOR_IPV6_OVER_IPV4)
        };
        if service.addresses.iter().any(|it| it.addr().is_ipv6()) && paths.iter().all(is_too_small)
        {
            self.warn(
                subject,
                format!("its IPv6 traffic needs an MTU of {MIN_MTU_FOR_IPV6_OVER_IPV4} on the IPv4 paths to peer {peer}"),
                "raise the interface's mtu, or add an IPv6 path",
            );
        }
    }

    /// Warns about local clients that may use `service`, but that the `entry` for this router on router `other` refuses.
    fn check_clients_are_permitted(
        &mut self,
        subject: &str,
        service: &Service,
        (other, entry): (&Name, &Peer),
    ) {
        let wan = self.site.uplinks.clone();
        let inner = self
            .router
            .all_interfaces()
            .filter(|it| !wan.contains(&it.giid));
        for (interface, tenant) in inner.filter_map(|it| Some((it, it.tenant.as_ref()?))) {
            // A delegated subnet is a placeholder here, so the real one may be among the peer's prefixes.
            let is_delegated = |subnet| {
                interface
                    .delegated_subnets
                    .iter()
                    .any(|it| it.subnet.map(IpNet::V6) == Some(subnet))
            };
            for subnet in subnets_of(interface).filter(|it| may_use(service, tenant, *it)) {
                let (kind, value) = if !entry.tenants.is_empty() && !entry.tenants.contains(tenant)
                {
                    ("tenant", tenant.to_string())
                } else if !entry.prefixes.is_empty()
                    && !is_delegated(subnet)
                    && !overlaps_any(subnet, &entry.prefixes)
                {
                    ("prefix", subnet.to_string())
                } else {
                    continue;
                };
                self.warn(
                    subject,
                    format!("router {other} does not permit the {kind} {value} for this router, so it refuses these clients"),
                    format!("add 'peer {} {kind} {value}' to router {other}", entry.name),
                );
            }
        }
    }

    /// Warns about the kinds of source NAT that do not apply to the sessions of `service` from peers.
    fn check_source_nat_of_peer_sessions(&mut self, subject: &str, service: &'a Service) {
        let router = self.router;
        let sends_here =
            |it| peers_of_service(it, service).any(|peer| *peer == router.name_known_to_peers);
        let is_used_by_peers =
            service.security_policy.is_some() || self.valid.routers().iter().any(sends_here);
        if !is_used_by_peers || service.source_nat != SourceNatMode::NetworkInterface {
            return;
        }
        for (interface, pool) in self.exits_of(service) {
            let name = &interface.name;
            let pools = router.nat_pools.iter().filter(|it| Some(&it.name) == pool);
            let mut entries = pools.flat_map(|it| &it.entries);
            if entries.any(|it| it.port_allocation != PoolPortAllocation::Dynamic) {
                self.warn(
                    subject,
                    format!("it leaves by {name} with a static NAT pool, so the sessions of peers are dropped"),
                    "use a dynamic pool, or source-nat true on the interface",
                );
            }
            let mut rules = router
                .nat_rules
                .iter()
                .filter(|it| it.action == NatAction::SourceNat);
            let rule = rules.find(|rule| {
                let conditions = &rule.conditions;
                conditions.ingress_interfaces.is_empty()
                    && conditions.sources.is_empty()
                    && conditions
                        .egress_interfaces
                        .iter()
                        .any(|it| !it.is_negated && it.value == *name)
            });
            if let Some(rule) = rule.filter(|_| !interface.source_nat && pool.is_none()) {
                self.warn(
                    subject,
                    format!("it leaves by {name}, and nat-rule {} does not translate the sessions of peers", rule.number),
                    "set source-nat true on the interface, or name a source in the rule",
                );
            }
        }
    }

    /// The interfaces by which `service` leaves without a learned route, each with its NAT pool.
    fn exits_of(&self, service: &'a Service) -> Vec<(&'a NetworkInterface, Option<&'a Name>)> {
        let (router, mut exits) = (self.router, Vec::new());
        let is_internet = service.addresses.iter().any(|it| is_internet_wide(*it));
        for route in local_routes_of(router, service) {
            if let ForwardingMethod::NextHops(hops) = &route.forwarding_method {
                for hop in hops {
                    let interface = router.all_interfaces().find(|it| it.giid == hop.via.giid);
                    exits.extend(
                        interface
                            .map(|it| (it, hop.nat_pool.as_ref().or(it.egress_nat_pool.as_ref()))),
                    );
                }
                continue;
            }
            let wan = &self.site.uplinks;
            let reached = router.all_interfaces().filter(|it| {
                if wan.contains(&it.giid) {
                    is_internet
                } else {
                    subnets_of(it).any(|subnet| overlaps_any(subnet, &service.addresses))
                }
            });
            exits.extend(reached.map(|it| (it, it.egress_nat_pool.as_ref())));
        }
        exits
    }
}

/// Whether the access policy of `service` admits some host of `tenant` in `subnet`.
fn may_use(service: &Service, tenant: &Name, subnet: IpNet) -> bool {
    let access = access_list(service, &service.access_policies);
    let (hosts, sources) = (
        RangeSet::of_prefixes([subnet]),
        access.first_match_sources_per_rule(Some(tenant)),
    );
    let mut by_rule = sources.iter().enumerate();
    service
        .addresses
        .iter()
        .any(|it| it.addr().is_ipv4() == subnet.addr().is_ipv4())
        && by_rule.any(|(position, it)| access.is_allow_rule(position) && it.intersects(&hosts))
}
