//! Finds the service of a destination.
//!
//! Each prefix carries its own services, in the order in which they are to be tried. Single ports are indexed, so a
//! lookup is one search and a walk over the port ranges for each prefix that covers the destination.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use prefix_trie::joint::map::JointPrefixMap;
use types::{Endpoint, Name, Protocol};

use super::access::ServiceAccessList;
use super::input::{MidFlowTcpHandling, ServiceInput, ServiceRouting, Transport};
use super::peer_routes::PeerRoutes;
use super::rule::RuleLabel;

/// A compiled service.
#[derive(Clone, Debug)]
pub struct Service {
    /// The service's name.
    pub name: Name,
    /// The service's access policy.
    pub access: ServiceAccessList,
    /// The labels of the service's access rules in order of precedence, with the default last.
    pub rules: Vec<RuleLabel>,
    /// Whether the service's sessions may be source-translated.
    pub allows_source_nat: bool,
    /// How the service's sessions are routed. If it has both peers and local routes, these are the local ones.
    pub route: ServiceRouting,
    /// The service's peers by destination, if they have prefixes or the service also has local routes.
    pub peer_routes: Option<PeerRoutes>,
    /// How a mid-flow TCP packet without a session is handled.
    pub mid_flow_tcp_handling: MidFlowTcpHandling,
}

/// A service, with the prefix and transport by which it matches a destination.
#[derive(Clone, Copy, Debug)]
pub struct ServiceMatch<'a> {
    /// The matching service.
    pub service: &'a Service,
    /// The length of the matching prefix.
    pub prefix_len: u8,
    /// The matching transport; `None` if the service covers all transports.
    pub transport: Option<&'a Transport>,
    /// How the flow is routed: [`Service::route`], until the caller has chosen among [`Service::peer_routes`].
    pub route: &'a ServiceRouting,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Services {
    entries: Vec<Service>,
    prefixes: JointPrefixMap<IpNet, ServicesForPrefix>,
    has_port_forwards: bool,
    /// The single public ports that port forwards translate to each target with a `port-target`.
    public_ports: BTreeMap<Endpoint, BTreeSet<u16>>,
}

/// The services that can match one destination prefix, each with its position in the order of precedence.
#[derive(Clone, Debug, Default)]
struct ServicesForPrefix {
    single_ports: BTreeMap<(Protocol, u16), (usize, ServiceCandidate)>,
    port_ranges: Vec<(usize, ServiceCandidate)>,
}

impl FromIterator<ServiceCandidate> for ServicesForPrefix {
    fn from_iter<I: IntoIterator<Item = ServiceCandidate>>(ordered: I) -> Self {
        let mut all = Self::default();
        for (position, candidate) in ordered.into_iter().enumerate() {
            let transport = candidate.transport.as_ref();
            if let Some(port) = transport.and_then(Transport::single_port) {
                let entry = all.single_ports.entry(port);
                entry.or_insert((position, candidate));
            } else {
                all.port_ranges.push((position, candidate));
            }
        }
        all
    }
}

impl Service {
    /// The entry of the access policy that decides for a sender.
    pub fn matching_rule(&self, tenant: Option<&Name>, source: IpAddr) -> Option<&RuleLabel> {
        let index = self.access.deciding_position(tenant, source);
        self.rules.get(index)
    }

    /// Whether the service routes at least some flows to SVR peers.
    pub const fn has_peers(&self) -> bool {
        self.peer_routes.is_some() || matches!(self.route, ServiceRouting::SvrPeers(_))
    }

    /// Whether the service is a port forward, which translates the destination.
    pub fn is_port_forward(&self) -> bool {
        matches!(&self.route, ServiceRouting::ServiceRoutes(routes) if routes.has_nat_target())
    }
}

impl ServiceMatch<'_> {
    /// Whether the service publishes a server. One for all destinations redirects outbound traffic instead.
    pub fn is_port_forward(&self) -> bool {
        self.prefix_len > 0 && self.service.is_port_forward()
    }

    /// Whether a match by a prefix of `prefix_len` bits and by `transport` would take precedence.
    pub(super) fn is_outranked_by(&self, prefix_len: u8, transport: Option<&Transport>) -> bool {
        (prefix_len, Reverse(width_of(transport)))
            > (self.prefix_len, Reverse(width_of(self.transport)))
    }
}

/// Orders transports from narrow to wide, with "all" last.
fn width_of(transport: Option<&Transport>) -> u32 {
    transport.map_or(u32::MAX, |it| it.port_range_width().into())
}

/// One prefix and transport by which a service can match. A `transport` of `None` matches all.
#[derive(Clone, Debug)]
struct ServiceCandidate {
    transport: Option<Transport>,
    service_index: usize,
    prefix_len: u8,
}

impl Services {
    pub(crate) fn new(mut inputs: Vec<ServiceInput>) -> Self {
        // Sorting by name breaks ties independently of the configuration order.
        inputs.sort_by(|a, b| a.name.cmp(&b.name));
        let own = candidates_by_prefix(&inputs).into_iter();
        let prefixes = own
            .map(|(prefix, list)| (prefix, list.into_iter().collect()))
            .collect();
        let public_ports = public_ports_by_target(&inputs);
        let services: Vec<_> = inputs.into_iter().map(compile_service).collect();
        Self {
            public_ports,
            has_port_forwards: services.iter().any(Service::is_port_forward),
            entries: services,
            prefixes,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Service> {
        self.entries.iter()
    }

    pub(crate) fn set_peer_routes(&mut self, mut by_service: BTreeMap<Name, PeerRoutes>) {
        for service in &mut self.entries {
            service.peer_routes = by_service.remove(&service.name);
        }
    }

    pub(crate) fn by_name(&self, name: &Name) -> Option<&Service> {
        self.entries
            .get(self.entries.binary_search_by(|it| it.name.cmp(name)).ok()?)
    }

    pub(crate) fn find(
        &self,
        destination: IpAddr,
        protocol: Protocol,
        port: u16,
    ) -> Option<ServiceMatch<'_>> {
        self.to_service_match(self.most_specific_match(destination, protocol, port)?)
    }

    /// All prefixes, in groups that have the same length and the same services.
    pub(crate) fn prefix_groups(&self) -> impl Iterator<Item = Vec<IpNet>> {
        group_prefixes(self.prefixes.iter().map(|(prefix, list)| {
            let services = list.iter().map(|(_, it)| it.service_index);
            (prefix, services.collect())
        }))
    }

    /// The services that cover `destination`, in order of precedence.
    pub(crate) fn covering(&self, destination: IpAddr) -> Vec<ServiceMatch<'_>> {
        let destination = IpNet::from(destination);
        let mut all: Vec<_> = self
            .prefixes
            .cover(&destination)
            .flat_map(|(_, it)| it.iter())
            .collect();
        all.sort_unstable_by_key(|(position, it)| (Reverse(it.prefix_len), *position));
        let matches = all.iter().filter_map(|(_, it)| self.to_service_match(it));
        matches.collect()
    }

    fn to_service_match<'a>(&'a self, candidate: &'a ServiceCandidate) -> Option<ServiceMatch<'a>> {
        let service = self.entries.get(candidate.service_index)?;
        Some(ServiceMatch {
            service,
            route: &service.route,
            prefix_len: candidate.prefix_len,
            transport: candidate.transport.as_ref(),
        })
    }

    /// The size minus one of the port range of the port forward that matches `protocol` and `to`, if any.
    pub(crate) fn port_forward_range_width(&self, protocol: Protocol, to: Endpoint) -> Option<u16> {
        let find = || self.most_specific_match(to.ip, protocol, to.port);
        let found = self.has_port_forwards.then(find)??;
        let transport = found.transport.as_ref();
        let width = transport.map_or(u16::MAX, Transport::port_range_width);
        let service = self.entries.get(found.service_index)?;
        service.is_port_forward().then_some(width)
    }

    pub(crate) fn public_port_forwarded_to(
        &self,
        protocol: Protocol,
        target: Endpoint,
        public: IpAddr,
    ) -> Option<u16> {
        if !self.has_port_forwards || !matches!(protocol, Protocol::TCP | Protocol::UDP) {
            return None;
        }
        let leads_to_target = |port: &u16| {
            // A service for all destinations redirects outbound traffic, and publishes no port.
            let found = self.find(public, protocol, *port);
            let found = found.filter(|it| it.prefix_len > 0);
            let Some(ServiceRouting::ServiceRoutes(set)) = found.map(|it| &it.service.route) else {
                return false;
            };
            let mut forwards = set.routes.iter().filter(|it| it.target.is_some());
            forwards
                .any(|it| it.translate_destination(Endpoint::new(public, *port)) == Some(target))
        };
        let others = self.public_ports.get(&target).into_iter().flatten();
        core::iter::once(target.port)
            .chain(others.copied())
            .find(leads_to_target)
    }

    fn most_specific_match(
        &self,
        destination: IpAddr,
        protocol: Protocol,
        port: u16,
    ) -> Option<&ServiceCandidate> {
        // `cover` goes from wide to narrow.
        let destination = IpNet::from(destination);
        let covering = self.prefixes.cover(&destination);
        covering
            .filter_map(|(_, it)| it.first_match(protocol, port))
            .last()
    }
}

impl ServicesForPrefix {
    fn iter(&self) -> impl Iterator<Item = &(usize, ServiceCandidate)> {
        self.port_ranges.iter().chain(self.single_ports.values())
    }

    fn first_match(&self, protocol: Protocol, port: u16) -> Option<&ServiceCandidate> {
        let other = self.port_ranges.iter().find(|(_, candidate)| {
            let transport = candidate.transport.as_ref();
            transport.is_none_or(|transport| transport.covers(protocol, port))
        });
        let single = self.single_ports.get(&(protocol, port));
        let both = other.into_iter().chain(single);
        both.min_by_key(|(position, _)| position).map(|(_, it)| it)
    }
}

/// Groups the prefixes that have the same family, length and indexes of services.
pub(super) fn group_prefixes(
    all: impl Iterator<Item = (IpNet, Vec<usize>)>,
) -> impl Iterator<Item = Vec<IpNet>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (prefix, services) in all {
        let group = groups.entry((prefix.addr().is_ipv4(), prefix.prefix_len(), services));
        group.or_default().push(prefix);
    }
    groups.into_values()
}

/// For each prefix, the services configured with exactly that prefix: narrow port ranges first, all transports last.
fn candidates_by_prefix(inputs: &[ServiceInput]) -> JointPrefixMap<IpNet, Vec<ServiceCandidate>> {
    let mut own: JointPrefixMap<IpNet, Vec<ServiceCandidate>> = JointPrefixMap::new();
    for (service_index, input) in inputs.iter().enumerate() {
        for prefix in &input.prefixes {
            let list = own.entry(prefix.trunc()).or_default();
            let candidate = |transport| ServiceCandidate {
                transport,
                service_index,
                prefix_len: prefix.prefix_len(),
            };
            list.extend(input.transports.is_empty().then(|| candidate(None)));
            list.extend(input.transports.iter().cloned().map(Some).map(candidate));
        }
    }
    for list in own.iter_mut().map(|(_, list)| list) {
        list.sort_by_key(|it| width_of(it.transport.as_ref()));
    }
    own
}

fn public_ports_by_target(inputs: &[ServiceInput]) -> BTreeMap<Endpoint, BTreeSet<u16>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for input in inputs {
        let ServiceRouting::ServiceRoutes(set) = &input.routing else {
            continue;
        };
        for (ip, port) in set
            .routes
            .iter()
            .filter_map(|it| it.target.zip(it.nat_target_port))
        {
            let single = input
                .transports
                .iter()
                .filter(|it| it.port_range_width() == 0);
            let ports = all.entry(Endpoint::new(ip, port)).or_default();
            ports.extend(single.map(|it| *it.ports.start()));
        }
    }
    all
}

pub(super) fn compile_service(input: ServiceInput) -> Service {
    let access = ServiceAccessList::new(input.access, input.default_access);
    Service {
        rules: access.rule_labels_with_default(&input.name),
        name: input.name,
        access,
        allows_source_nat: input.allows_source_nat,
        route: input.routing,
        peer_routes: None,
        mid_flow_tcp_handling: input.mid_flow_tcp_handling,
    }
}
