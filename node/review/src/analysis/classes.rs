//! Divides destinations and transports into classes within which services and routes give one result.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use session::policy::{
    Classification, Egress, IPV4_MAPPED_ADDRESS_RANGE, RangeSet, Service, ServiceMatch,
    ServiceRoute, Transport, address_from_key, address_key, match_values_of_protocol,
    transport_key,
};
use session::{PolicyIngress, ServiceRouting};
use types::{Endpoint, FlowKey, Giid, Hop, Protocol};

use super::AnalysisInput;
use super::fields::{SampleFlow, lowest_value};

/// The destination addresses that have the same services and the same route.
#[derive(Debug)]
pub(super) struct EquivalentDestinations<'a> {
    pub(super) addresses: RangeSet,
    pub(super) sample_address: IpAddr,
    /// The number of services that cover these addresses.
    pub(super) service_count: usize,
    /// The number of port ranges of services and denials, through which the pipeline searches one by one.
    pub(super) unindexed_count: usize,
    /// The protocols and ports, as sets of transport keys, each with the service that it selects, if any.
    pub(super) services_by_transport_range: Vec<(RangeSet, Option<ServiceMatch<'a>>)>,
}

/// The addresses that the pipeline refuses as martian or multicast.
pub(super) fn unroutable_addresses() -> RangeSet {
    let v4 = [([0, 0], 8), ([127, 0], 8), ([169, 254], 16), ([224, 0], 3)];
    let v4 = v4.map(|([a, b], length)| Ipv4Net::new_assert(Ipv4Addr::new(a, b, 0, 0), length));
    let v6 = [(0, 127), (0xfe80, 10), (0xff00, 8)];
    let v6 =
        v6.map(|(first, length)| Ipv6Net::new_assert(Ipv6Addr::from_bits(first << 112), length));
    RangeSet::of_prefixes(v4.map(IpNet::V4).into_iter().chain(v6.map(IpNet::V6)))
}

pub(super) fn all_addresses_of_family(is_ipv4: bool) -> RangeSet {
    let ipv4 = RangeSet::from(IPV4_MAPPED_ADDRESS_RANGE);
    if is_ipv4 { ipv4 } else { ipv4.complement() }
}

/// All protocols and ports, as transport keys, that can open an IPv4 or IPv6 session.
pub(super) fn valid_protocols_and_ports(is_ipv4: bool) -> RangeSet {
    let other_icmp = if is_ipv4 {
        Protocol::ICMPV6
    } else {
        Protocol::ICMP
    };
    let port_zero = [Protocol::TCP, Protocol::UDP].map(|it| transport_key(it, 0));
    let unused = [Protocol::VRRP, other_icmp].map(match_values_of_protocol);
    let excluded = unused.into_iter().chain(port_zero.map(|it| (it, it)));
    let all = RangeSet::from((
        match_values_of_protocol(Protocol(1)).0,
        match_values_of_protocol(Protocol(254)).1,
    ));
    all.difference(&excluded.collect())
}

/// Splits a transport key into its IP protocol and port. The port is 0 unless the protocol is TCP or UDP.
pub(super) fn protocol_and_port_of_value(key: u128) -> (Protocol, u16) {
    let [.., number, high, low] = key.to_be_bytes();
    let has_port = matches!(Protocol(number), Protocol::TCP | Protocol::UDP);
    let port = u16::from_be_bytes([high, low]);
    (Protocol(number), if has_port { port } else { 0 })
}

pub(super) fn flow_key(source: IpAddr, destination: IpAddr, transport: u128) -> FlowKey {
    let (protocol, port) = protocol_and_port_of_value(transport);
    FlowKey {
        src: Endpoint::new(source, 0),
        dst: Endpoint::new(destination, port),
        protocol,
    }
}

impl SampleFlow {
    pub(super) fn key(self) -> FlowKey {
        let [source, destination] = [self.source, self.destination].map(address_from_key);
        let mut key = flow_key(source, destination, self.transport);
        if matches!(key.protocol, Protocol::TCP | Protocol::UDP) {
            key.src.port = u16::try_from(self.source_port).unwrap_or(u16::MAX);
        }
        key
    }
}

impl AnalysisInput {
    pub(super) fn own_addresses(&self) -> RangeSet {
        RangeSet::of_prefixes(self.topology.own_addresses().map(IpNet::from))
    }

    /// The addresses that the analysis skips as destinations: broadcast, unroutable and the peer node's addresses.
    pub(super) fn unanalyzed_destinations(&self) -> RangeSet {
        let broadcasts = self.topology.broadcast_addresses().map(IpNet::from);
        let peer = self.peer_node_addresses.difference(&self.own_addresses());
        RangeSet::of_prefixes(broadcasts)
            .union(&unroutable_addresses())
            .union(&peer)
    }

    /// The addresses that cannot belong to a host: the router's own, broadcast and unroutable addresses.
    pub(super) fn non_host_addresses(&self) -> RangeSet {
        self.own_addresses().union(&self.unanalyzed_destinations())
    }

    /// Whether at most a default route is configured for `address`.
    pub(super) fn has_no_specific_route(&self, address: IpAddr) -> bool {
        let route = self.decider().lookup_route(address);
        route.is_none_or(|it| it.prefix.prefix_len() == 0)
    }

    /// The paths to `destination` that a routing protocol may add.
    pub(super) fn learnable_egresses(
        &self,
        destination: Endpoint,
    ) -> impl Iterator<Item = Egress<'_>> + Clone {
        let interfaces = &self.dynamic_route_interfaces;
        let may_learn = !interfaces.is_empty() && self.has_no_specific_route(destination.ip);
        interfaces
            .iter()
            .filter(move |_| may_learn)
            .map(move |&interface| Egress {
                service_route_name: None,
                hop: Hop {
                    interface,
                    neighbor: destination.ip,
                },
                destination,
                pool: None,
                has_no_known_failure: true,
            })
    }

    /// The addresses in internal networks: their route has next hops, is not a default route and uses no uplink.
    pub(super) fn internal_addresses(&self) -> RangeSet {
        let decider = self.decider();
        let is_inner = |address| {
            let route = decider.lookup_route(address);
            route.is_some_and(|it| !it.path.target().hops().is_empty())
                && !decider.is_outside_internal_networks(address)
        };
        let classes = partition_by_prefix(self.routed_prefixes(), &unroutable_addresses());
        let inner = classes
            .iter()
            .filter(|it| lowest_value(it).map(address_from_key).is_some_and(is_inner));
        inner.flat_map(RangeSet::ranges).copied().collect()
    }

    pub(super) fn routed_prefixes(&self) -> impl Iterator<Item = IpNet> {
        let routes = self.topology.plan.fib.iter_union(&self.routing.fib);
        routes.map(|it| it.prefix)
    }

    /// Divides destination addresses into classes with the same services, route and NAT. Returns each class with its
    /// lowest address.
    pub(super) fn destination_classes(&self) -> impl Iterator<Item = (RangeSet, IpAddr)> {
        let (policy, nat) = (self.decider().policy(), self.decider().policy().nat());
        let routes = policy.services().flat_map(service_routes);
        let targets = routes.filter_map(|it| it.target);
        let hosts = targets
            .chain(self.topology.own_addresses())
            .chain(self.topology.broadcast_addresses());
        let interfaces = self.topology.interfaces.iter();
        let proxied = interfaces
            .filter_map(|it| nat.interface(it.plan.giid))
            .flat_map(|it| &it.proxy_arp_and_ndp_prefixes);
        let mut prefixes: BTreeSet<_> = self.routed_prefixes().collect();
        prefixes.extend(policy.named_denial_prefixes());
        let peer_routes = policy.services().filter_map(|it| it.peer_routes.as_ref());
        prefixes.extend(peer_routes.flat_map(|it| it.prefixes().chain(it.shared_networks.clone())));
        prefixes.extend(self.prefixes_of_egress_rule());
        prefixes.extend(hosts.map(IpNet::from).chain(proxied.copied()));
        // Prefixes that subdivide the local side of a 1:1 NAT mapping subdivide its public side too.
        let groups: Vec<_> = policy.service_prefix_groups().collect();
        let (mut all, mut public) = (prefixes.clone(), Vec::new());
        all.extend(groups.iter().flatten());
        for mapping in nat.static_mappings() {
            let [local, remote] =
                [mapping.inside_prefix, mapping.public_prefix].map(|it| address_key(it.network()));
            public.push(mapping.public_prefix);
            let last = IpNet::from(mapping.inside_prefix.broadcast());
            let inside = all.range(mapping.inside_prefix.trunc()..=last);
            public.extend(inside.filter_map(|it| {
                let network = address_from_key(address_key(it.network()) - local + remote);
                IpNet::new(network, it.prefix_len()).ok()
            }));
        }
        let distinct = prefixes.into_iter().chain(public).map(|it| it.trunc());
        let excluded = self.unanalyzed_destinations();
        let classes = partition_by_groups(groups.into_iter(), &distinct.collect(), &excluded);
        let classes = classes.into_iter();
        classes.filter_map(|it| lowest_value(&it).map(|first| (it, address_from_key(first))))
    }

    /// Builds the destination class of `addresses`, grouping its protocols and ports by the service that they select.
    pub(super) fn destination_class(
        &self,
        (addresses, sample_address): (RangeSet, IpAddr),
    ) -> EquivalentDestinations<'_> {
        let (decider, policy) = (self.decider(), self.decider().policy());
        let sample = flow_key(sample_address, sample_address, 0);
        let inside_address = decider.key_for_service_match(&sample).dst.ip;
        let services = policy.services_covering(inside_address);
        let all = valid_protocols_and_ports(sample_address.is_ipv4());
        // The router's own address takes a flow unless a forward matches it before a 1:1 mapping is applied.
        let unmapped =
            (inside_address != sample_address).then(|| policy.services_covering(sample_address));
        let mut starts =
            protocol_and_port_boundaries(&all, services.iter().chain(unmapped.iter().flatten()));
        let denied = policy.denied_transports(inside_address);
        let mut denied_keys = Vec::new();
        for transport in &denied {
            denied_keys.extend_from_slice(transport.to_range_set().ranges());
        }
        starts.extend(denied_keys.iter().flat_map(|it| [it.0, it.1 + 1]));
        let denied_keys = RangeSet::from_iter(denied_keys);
        let anywhere = PolicyIngress {
            interface: Giid(0),
            tenant: None,
        };
        let mut groups = BTreeMap::<_, (Vec<_>, _)>::new();
        let intervals = starts.iter().zip(starts.iter().skip(1));
        for (&first, &next) in intervals.filter(|(it, _)| all.contains(**it)) {
            let key = flow_key(sample_address, inside_address, first);
            let Classification { service, .. } = policy.classify_flow(&anywhere, &key);
            // A forward may translate each port differently, and peers carry no portless protocol.
            let part = match service.map(|it| it.service) {
                Some(it) if it.is_port_forward() => first,
                _ if unmapped.is_some() || denied_keys.contains(first) => first,
                Some(it) if it.has_peers() => key.protocol.is_portless().into(),
                Some(_) | None => 0,
            };
            let identity = (service.map(|it| (&it.service.name, it.prefix_len)), part);
            let (keys, _) = groups.entry(identity).or_insert((Vec::new(), service));
            keys.push((first, next - 1));
        }
        let groups = groups
            .into_values()
            .map(|(keys, service)| (RangeSet::from_iter(keys), service));
        let transports = services.iter().map(|it| it.transport);
        let transports = transports.chain(denied.into_iter().map(Some));
        let unindexed = transports.filter(|it| it.and_then(Transport::single_port).is_none());
        EquivalentDestinations {
            addresses,
            sample_address,
            service_count: services.len(),
            unindexed_count: unindexed.count(),
            services_by_transport_range: groups.collect(),
        }
    }
}

/// The protocol and port values, as transport keys, at which the analysis result may change: the bounds of `all`, of
/// TCP, UDP and ICMP, and of the ports of `services`.
fn protocol_and_port_boundaries<'a>(
    all: &RangeSet,
    services: impl Iterator<Item = &'a ServiceMatch<'a>>,
) -> BTreeSet<u128> {
    let ported = [Protocol::TCP, Protocol::UDP];
    let mut ranges = all.ranges().to_vec();
    ranges.extend(ported.map(match_values_of_protocol));
    ranges.extend([Protocol::ICMP, Protocol::ICMPV6].map(match_values_of_protocol));
    for matched in services {
        if let Some(transport) = matched.transport {
            ranges.extend(transport.to_range_set().ranges());
        }
        let routes = service_routes(matched.service).iter();
        let ports = routes.filter_map(|it| it.nat_target_port);
        let keys = ports.flat_map(|port| ported.map(|it| transport_key(it, port)));
        ranges.extend(keys.map(|it| (it, it)));
    }
    let bounds = |(first, last): (u128, u128)| [first, last + 1];
    ranges.into_iter().flat_map(bounds).collect()
}

pub(super) fn service_routes(service: &Service) -> &[ServiceRoute] {
    match &service.route {
        ServiceRouting::ServiceRoutes(set) => &set.routes,
        ServiceRouting::Fib | ServiceRouting::SvrPeers(_) => &[],
    }
}

/// Partitions the address space by longest match among `prefixes` and both default prefixes, leaving out the `excluded`
/// addresses.
pub(super) fn partition_by_prefix(
    prefixes: impl Iterator<Item = IpNet>,
    excluded: &RangeSet,
) -> Vec<RangeSet> {
    let distinct = prefixes.map(|it| it.trunc()).collect();
    partition_by_groups(std::iter::empty(), &distinct, excluded)
}

/// Like [`partition_by_prefix`], for the prefixes of `groups` and `distinct`. Prefixes of the same groups that lie directly in
/// the same prefix share a class, unless they are also in `distinct`.
pub(super) fn partition_by_groups(
    groups: impl Iterator<Item = Vec<IpNet>>,
    distinct: &BTreeSet<IpNet>,
    excluded: &RangeSet,
) -> Vec<RangeSet> {
    let defaults = [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())];
    let mut sorted = BTreeMap::<_, Option<Vec<_>>>::new();
    for (group, prefixes) in groups.enumerate() {
        for prefix in prefixes {
            let memberships = sorted.entry(prefix).or_default();
            memberships.get_or_insert_default().push(group);
        }
    }
    sorted.extend(distinct.iter().chain(&defaults).map(|it| (*it, None)));
    // In this order, each prefix follows the prefixes that contain it.
    let (mut open, mut closed) = (Vec::<(IpNet, Vec<IpNet>, _)>::new(), Vec::new());
    for (prefix, group) in sorted {
        while let Some(parent) = open.pop_if(|(parent, ..)| !parent.contains(&prefix)) {
            closed.push(parent);
        }
        let parent = open.last_mut().map(|(parent, children, _)| {
            children.push(prefix);
            *parent
        });
        open.push((prefix, Vec::new(), group.zip(parent)));
    }
    let (mut classes, mut shared) = (Vec::new(), BTreeMap::<_, Vec<(u128, u128)>>::new());
    for (prefix, children, group) in closed.into_iter().chain(open) {
        let own = RangeSet::of_prefixes([prefix]).difference(&RangeSet::of_prefixes(children));
        let own = own.difference(excluded);
        match group {
            Some(group) => shared.entry(group).or_default().extend(own.ranges()),
            None => classes.push(own),
        }
    }
    classes.extend(shared.into_values().map(RangeSet::from_iter));
    classes
}
