//! Divides senders, destinations and transports into classes within which services and routes give one result.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use session::policy::{
    IPV4, RangeSet, Selection, ServiceMatch, address_key, key_address, protocol_keys, transport_key,
};
use session::{Ingress, Route};
use types::{Endpoint, FlowKey, Giid, Hop, Name, Protocol};

use super::Site;
use crate::model::plan::Interface;
use crate::pipeline::policy_ingress;

/// The source addresses on one interface that share a family, a tenant and the kind of their return path.
#[derive(Debug)]
pub(super) struct Sender<'a> {
    pub(super) interface: &'a Interface,
    pub(super) tenant: Option<&'a Name>,
    pub(super) sources: RangeSet,
    pub(super) sample: IpAddr,
    /// Only a learned route could lead back to them.
    pub(super) is_learned: bool,
}

/// The destination addresses that have the same services and the same route.
#[derive(Debug)]
pub(super) struct Destination<'a> {
    pub(super) addresses: RangeSet,
    pub(super) sample: IpAddr,
    /// Its services in order of precedence.
    pub(super) services: Vec<ServiceMatch<'a>>,
    /// The transport keys that each of them takes, or none of them.
    pub(super) groups: Vec<(RangeSet, Option<ServiceMatch<'a>>)>,
}

/// The addresses that the pipeline refuses as martian or multicast.
pub(super) fn unroutable() -> RangeSet {
    let v4 = [([0, 0], 8), ([127, 0], 8), ([169, 254], 16), ([224, 0], 3)];
    let v4 = v4.map(|([a, b], length)| Ipv4Net::new_assert(Ipv4Addr::new(a, b, 0, 0), length));
    let v6 = [(0, 127), (0xfe80, 10), (0xff00, 8)];
    let v6 =
        v6.map(|(first, length)| Ipv6Net::new_assert(Ipv6Addr::from_bits(first << 112), length));
    RangeSet::of_prefixes(v4.map(IpNet::V4).into_iter().chain(v6.map(IpNet::V6)))
}

/// The addresses of one family.
pub(super) fn family(is_ipv4: bool) -> RangeSet {
    let ipv4 = RangeSet::from(IPV4);
    if is_ipv4 { ipv4 } else { ipv4.complement() }
}

/// The transport keys that can open a session in one family.
pub(super) fn transports(is_ipv4: bool) -> RangeSet {
    let other_icmp = if is_ipv4 {
        Protocol::ICMPV6
    } else {
        Protocol::ICMP
    };
    let port_zero = [Protocol::TCP, Protocol::UDP].map(|it| transport_key(it, 0));
    let unused = [Protocol::VRRP, other_icmp].map(protocol_keys);
    let excluded = unused.into_iter().chain(port_zero.map(|it| (it, it)));
    let all = RangeSet::from((protocol_keys(Protocol(1)).0, protocol_keys(Protocol(254)).1));
    all.difference(&excluded.collect())
}

/// The protocol and port of a transport key.
pub(super) fn transport_of(key: u128) -> (Protocol, u16) {
    let [.., number, high, low] = key.to_be_bytes();
    let has_port = matches!(Protocol(number), Protocol::TCP | Protocol::UDP);
    let port = u16::from_be_bytes([high, low]);
    (Protocol(number), if has_port { port } else { 0 })
}

pub(super) fn flow_key(source: IpAddr, destination: IpAddr, transport: u128) -> FlowKey {
    let (protocol, port) = transport_of(transport);
    FlowKey {
        src: Endpoint::new(source, 0),
        dst: Endpoint::new(destination, port),
        protocol,
    }
}

pub(super) fn lowest(set: &RangeSet) -> Option<u128> {
    set.ranges().first().map(|(first, _)| *first)
}

impl Site {
    /// The addresses that belong to this node.
    pub(super) fn own_addresses(&self) -> RangeSet {
        RangeSet::of_prefixes(self.topology.own_addresses().map(IpNet::from))
    }

    /// The addresses that belong neither to a host nor to this node.
    pub(super) fn ignored(&self) -> RangeSet {
        let broadcasts = self.topology.broadcast_addresses().map(IpNet::from);
        let peer = self.peer_addresses.difference(&self.own_addresses());
        RangeSet::of_prefixes(broadcasts)
            .union(&unroutable())
            .union(&peer)
    }

    /// The addresses that no host has.
    pub(super) fn hostless(&self) -> RangeSet {
        self.own_addresses().union(&self.ignored())
    }

    /// Whether at most a default route is configured for `address`.
    pub(super) fn is_unrouted(&self, address: IpAddr) -> bool {
        let route = self.decider().lookup(address);
        route.is_none_or(|it| it.prefix.prefix_len() == 0)
    }

    /// The addresses whose route has next hops, is not a default route and uses no uplink.
    pub(super) fn inner_addresses(&self) -> RangeSet {
        let decider = self.decider();
        let is_inner = |address| {
            let route = decider.lookup(address);
            route.is_some_and(|it| !it.path.target().hops().is_empty())
                && !decider.is_external(address)
        };
        let classes = classes(self.routed_prefixes(), &unroutable());
        let inner = classes
            .iter()
            .filter(|it| lowest(it).map(key_address).is_some_and(is_inner));
        inner.flat_map(RangeSet::ranges).copied().collect()
    }

    fn routed_prefixes(&self) -> impl Iterator<Item = IpNet> {
        let routes = self.topology.plan.fib.iter_with(&self.routing.fib);
        routes.map(|it| it.prefix)
    }

    /// The address classes of sources, each with one host address and the position of its 1:1 mapping.
    fn source_classes(&self) -> Vec<(IpAddr, Option<usize>, RangeSet)> {
        let policy = self.decider().policy();
        let mapped = || policy.nat().mappings().map(|it| it.local);
        // A gateway is its own return hop, like a host on the link.
        let routes = self.topology.plan.fib.iter_with(&self.routing.fib);
        let gateways = routes
            .flat_map(|it| it.path.target().hops())
            .filter_map(|it| it.gateway);
        let prefixes = self
            .routed_prefixes()
            .chain(policy.member_prefixes())
            .chain(mapped());
        let classes = classes(prefixes.chain(gateways.map(IpNet::from)), &self.hostless());
        let sampled = classes.into_iter().filter_map(|it| {
            let sample = key_address(lowest(&it)?);
            Some((sample, mapped().position(|net| net.contains(&sample)), it))
        });
        sampled.collect()
    }

    pub(super) fn senders(&self) -> Vec<Sender<'_>> {
        let (decider, policy) = (self.decider(), self.decider().policy());
        let (sampled, mut senders) = (self.source_classes(), BTreeMap::new());
        for interface in &self.topology.interfaces {
            let is_learning = self.learning.contains(&interface.plan.giid);
            for (sample, mapping, sources) in &sampled {
                let key = flow_key(*sample, *sample, 0);
                let kind = |hop: Hop| (hop.interface, hop.neighbor == *sample);
                let reply = decider.reply_hop(interface, &key).ok().map(kind);
                let is_learnable = is_learning && self.is_unrouted(*sample);
                if reply.is_none() && !is_learnable {
                    continue;
                }
                let back = decider.return_hop(interface, &key).ok().map(kind);
                let tenant = policy.tenant(&policy_ingress(interface), *sample);
                let is_learned = is_learnable && back.is_none();
                let identity = (
                    interface.port.0,
                    tenant,
                    sample.is_ipv6(),
                    reply,
                    back,
                    *mapping,
                    is_learned,
                );
                let (_, ranges) = senders.entry(identity).or_insert_with(|| {
                    let sender = Sender {
                        interface,
                        tenant,
                        sources: RangeSet::default(),
                        sample: *sample,
                        is_learned,
                    };
                    (sender, Vec::new())
                });
                ranges.extend_from_slice(sources.ranges());
            }
        }
        let complete = |(sender, ranges)| Sender {
            sources: RangeSet::from_iter(ranges),
            ..sender
        };
        senders.into_values().map(complete).collect()
    }

    /// The address classes of destinations, each with its lowest address.
    pub(super) fn destination_classes(&self) -> impl Iterator<Item = (RangeSet, IpAddr)> {
        let (policy, nat) = (self.decider().policy(), self.decider().policy().nat());
        let routes = policy.services().flat_map(service_routes);
        let hosts = routes
            .filter_map(|it| it.target)
            .chain(self.topology.own_addresses());
        let hosts = hosts.chain(self.topology.broadcast_addresses());
        let interfaces = self.topology.interfaces.iter();
        let proxied = interfaces
            .filter_map(|it| nat.interface(it.plan.giid))
            .flat_map(|it| &it.proxied);
        let mut prefixes: BTreeSet<_> = self.routed_prefixes().collect();
        prefixes.extend(policy.service_prefixes());
        prefixes.extend(hosts.map(IpNet::from).chain(proxied.copied()));
        // What divides the local side of a 1:1 mapping divides its public side too.
        let mut public = Vec::new();
        for mapping in nat.mappings() {
            let [local, remote] =
                [mapping.local, mapping.remote].map(|it| address_key(it.network()));
            public.push(mapping.remote);
            let inside = prefixes.iter().filter(|it| mapping.local.contains(*it));
            public.extend(inside.filter_map(|it| {
                let network = key_address(address_key(it.network()) - local + remote);
                IpNet::new(network, it.prefix_len()).ok()
            }));
        }
        let classes = classes(prefixes.into_iter().chain(public), &self.ignored()).into_iter();
        classes.filter_map(|it| lowest(&it).map(|first| (it, key_address(first))))
    }

    /// Divides the transports of one address class by service.
    pub(super) fn destination(&self, (addresses, sample): (RangeSet, IpAddr)) -> Destination<'_> {
        let (decider, policy) = (self.decider(), self.decider().policy());
        let seen = decider.service_key(&flow_key(sample, sample, 0)).dst.ip;
        let (services, all) = (policy.services_covering(seen), transports(sample.is_ipv4()));
        // The router's own address takes a flow unless a forward matches it before a 1:1 mapping is applied.
        let unmapped = (seen != sample).then(|| policy.services_covering(sample));
        let starts = transport_boundaries(&all, services.iter().chain(unmapped.iter().flatten()));
        let anywhere = Ingress {
            interface: Giid(0),
            tenant: None,
        };
        let mut groups = BTreeMap::<_, (Vec<_>, _)>::new();
        let intervals = starts.iter().zip(starts.iter().skip(1));
        for (&first, &next) in intervals.filter(|(it, _)| all.contains(**it)) {
            let key = flow_key(sample, seen, first);
            let Selection { service, .. } = policy.select(&anywhere, &key);
            // A forward may translate each port differently, and peers carry no portless protocol.
            let part = match service.map(|it| it.service) {
                Some(it) if it.is_port_forward() => first,
                _ if unmapped.is_some() => first,
                Some(it) if matches!(it.route, Route::Peers(_)) => {
                    key.protocol.is_portless().into()
                }
                Some(_) | None => 0,
            };
            let identity = (service.map(|it| (&it.service.name, it.prefix_len)), part);
            let (keys, _) = groups.entry(identity).or_insert((Vec::new(), service));
            keys.push((first, next - 1));
        }
        let groups = groups
            .into_values()
            .map(|(keys, service)| (RangeSet::from_iter(keys), service));
        Destination {
            addresses,
            sample,
            services,
            groups: groups.collect(),
        }
    }
}

/// The transport keys at which `all`, the kind of protocol, a service or a translated port begins or ends.
fn transport_boundaries<'a>(
    all: &RangeSet,
    services: impl Iterator<Item = &'a ServiceMatch<'a>>,
) -> BTreeSet<u128> {
    let ported = [Protocol::TCP, Protocol::UDP];
    let mut ranges = all.ranges().to_vec();
    ranges.extend(ported.map(protocol_keys));
    ranges.extend([Protocol::ICMP, Protocol::ICMPV6].map(protocol_keys));
    for matched in services {
        if let Some(transport) = matched.transport {
            ranges.extend(transport.keys().ranges());
        }
        let routes = service_routes(matched.service).iter();
        let ports = routes.filter_map(|it| it.target_port);
        let keys = ports.flat_map(|port| ported.map(|it| transport_key(it, port)));
        ranges.extend(keys.map(|it| (it, it)));
    }
    ranges
        .into_iter()
        .flat_map(|(first, last)| [first, last + 1])
        .collect()
}

pub(super) fn service_routes(
    service: &session::policy::Service,
) -> &[session::policy::ServiceRoute] {
    match &service.route {
        Route::Hops(set) => &set.routes,
        Route::Learned | Route::Peers(_) => &[],
    }
}

/// For each prefix and both default prefixes, the addresses whose longest match it is, without `excluded`.
fn classes(prefixes: impl Iterator<Item = IpNet>, excluded: &RangeSet) -> Vec<RangeSet> {
    let defaults = [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())];
    let prefixes = prefixes
        .chain(defaults)
        .map(|it| (it.network(), it.prefix_len(), it.trunc()));
    let sorted: BTreeSet<_> = prefixes.collect();
    // In this order, each prefix follows the prefixes that contain it.
    let (mut open, mut closed) = (Vec::<(IpNet, Vec<IpNet>)>::new(), Vec::new());
    for (.., prefix) in sorted {
        while let Some(parent) = open.pop_if(|(parent, _)| !parent.contains(&prefix)) {
            closed.push(parent);
        }
        if let Some((_, children)) = open.last_mut() {
            children.push(prefix);
        }
        open.push((prefix, Vec::new()));
    }
    closed.append(&mut open);
    let included = excluded.complement();
    let class = |(prefix, children)| {
        let own = RangeSet::of_prefixes([prefix]).difference(&RangeSet::of_prefixes(children));
        own.intersection(&included)
    };
    closed.into_iter().map(class).collect()
}
