//! Finds the service of a destination.
//!
//! Each prefix carries one flat list of candidates: its own services and those of every wider prefix,
//! in the order in which they are to be tried. Single ports are indexed, so a
//! lookup is one longest match, one search and a walk over the port ranges.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;
use prefix_trie::joint::map::JointPrefixMap;
use types::{Endpoint, Name, Protocol};

use super::access::Access;
use super::input::{Route, ServiceInput, Transport, TransportEnforcement};
use super::rule::Rule;

/// A compiled service.
#[derive(Clone, Debug)]
pub struct Service {
    /// The service's name.
    pub name: Name,
    /// The service's access policy.
    pub access: Access,
    /// The entries of `access` in order of precedence, with the default last.
    pub rules: Vec<Rule>,
    /// Whether the service's sessions may be source-translated.
    pub source_nat: bool,
    /// How the service's sessions are routed.
    pub route: Route,
    /// How a mid-flow TCP packet without a session is handled.
    pub enforcement: TransportEnforcement,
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
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Services {
    entries: Vec<Service>,
    prefixes: JointPrefixMap<IpNet, Candidates>,
    has_forwards: bool,
}

/// The candidates of one prefix, each with its position in the order of precedence.
#[derive(Clone, Debug, Default)]
struct Candidates {
    single_ports: BTreeMap<(Protocol, u16), (usize, Candidate)>,
    others: Vec<(usize, Candidate)>,
}

impl FromIterator<Candidate> for Candidates {
    fn from_iter<I: IntoIterator<Item = Candidate>>(ordered: I) -> Self {
        let mut all = Self::default();
        for (position, candidate) in ordered.into_iter().enumerate() {
            match &candidate.transport {
                Some(it) if it.width() == 0 && !it.protocol.is_icmp() => {
                    all.single_ports
                        .entry((it.protocol, *it.ports.start()))
                        .or_insert((position, candidate));
                }
                Some(_) | None => all.others.push((position, candidate)),
            }
        }
        all
    }
}

impl Service {
    /// The first entry of the access policy that matches a sender.
    pub fn rule(&self, tenant: Option<&Name>, source: IpAddr) -> Option<&Rule> {
        self.rules.get(self.access.position(tenant, source))
    }

    /// Whether the service is a port forward, which translates the destination.
    pub fn is_port_forward(&self) -> bool {
        matches!(&self.route, Route::Hops(routes) if routes.has_target())
    }
}

/// One prefix and transport by which a service can match. A `transport` of `None` matches all.
#[derive(Clone, Debug)]
struct Candidate {
    transport: Option<Transport>,
    service: usize,
    prefix_len: u8,
}

impl Services {
    pub(crate) fn new(mut inputs: Vec<ServiceInput>) -> Self {
        // Sorting by name breaks ties independently of the configuration order.
        inputs.sort_by(|a, b| a.name.cmp(&b.name));
        let own = own_candidates(&inputs);
        let mut prefixes = JointPrefixMap::new();
        for (prefix, _) in &own {
            // `cover` goes from wide to narrow; the narrow ones are tried first.
            let mut lists: Vec<_> = own.cover(&prefix).map(|(_, list)| list).collect();
            lists.reverse();
            prefixes.insert(prefix, lists.into_iter().flatten().cloned().collect());
        }
        let services: Vec<_> = inputs.into_iter().map(compile).collect();
        Self {
            has_forwards: services.iter().any(Service::is_port_forward),
            entries: services,
            prefixes,
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Service> {
        self.entries.iter()
    }

    pub(crate) fn named(&self, name: &Name) -> Option<&Service> {
        self.entries
            .get(self.entries.binary_search_by(|it| it.name.cmp(name)).ok()?)
    }

    pub(crate) fn find(
        &self,
        destination: IpAddr,
        protocol: Protocol,
        port: u16,
    ) -> Option<ServiceMatch<'_>> {
        self.resolve(self.candidate(destination, protocol, port)?)
    }

    pub(crate) fn prefixes(&self) -> impl Iterator<Item = IpNet> {
        self.prefixes.iter().map(|(prefix, _)| prefix)
    }

    /// The services that cover `destination`, in order of precedence.
    pub(crate) fn covering(&self, destination: IpAddr) -> Vec<ServiceMatch<'_>> {
        let found = self.prefixes.get_lpm(&IpNet::from(destination));
        let mut all: Vec<_> = found
            .into_iter()
            .flat_map(|(_, it)| it.others.iter().chain(it.single_ports.values()))
            .collect();
        all.sort_unstable_by_key(|(position, _)| *position);
        all.iter().filter_map(|(_, it)| self.resolve(it)).collect()
    }

    fn resolve<'a>(&'a self, candidate: &'a Candidate) -> Option<ServiceMatch<'a>> {
        Some(ServiceMatch {
            service: self.entries.get(candidate.service)?,
            prefix_len: candidate.prefix_len,
            transport: candidate.transport.as_ref(),
        })
    }

    /// The width of the port range, if the matching service is a port forward.
    pub(crate) fn forwarded_width(&self, protocol: Protocol, to: Endpoint) -> Option<u16> {
        let found = self
            .has_forwards
            .then(|| self.candidate(to.ip, protocol, to.port))??;
        let width = found.transport.as_ref().map_or(u16::MAX, Transport::width);
        let service = self.entries.get(found.service)?;
        service.is_port_forward().then_some(width)
    }

    fn candidate(&self, destination: IpAddr, protocol: Protocol, port: u16) -> Option<&Candidate> {
        let (_, candidates) = self.prefixes.get_lpm(&IpNet::from(destination))?;
        let other = candidates.others.iter().find(|(_, candidate)| {
            let transport = candidate.transport.as_ref();
            transport.is_none_or(|transport| transport.covers(protocol, port))
        });
        let single = candidates.single_ports.get(&(protocol, port));
        let both = other.into_iter().chain(single);
        both.min_by_key(|(position, _)| position).map(|(_, it)| it)
    }
}

/// The candidates of each prefix itself: narrow port ranges first, services for all transports last.
fn own_candidates(inputs: &[ServiceInput]) -> JointPrefixMap<IpNet, Vec<Candidate>> {
    let mut own: JointPrefixMap<IpNet, Vec<Candidate>> = JointPrefixMap::new();
    for (service, input) in inputs.iter().enumerate() {
        for prefix in &input.prefixes {
            let list = own.entry(prefix.trunc()).or_default();
            let candidate = |transport| Candidate {
                transport,
                service,
                prefix_len: prefix.prefix_len(),
            };
            list.extend(input.transports.is_empty().then(|| candidate(None)));
            list.extend(input.transports.iter().cloned().map(Some).map(candidate));
        }
    }
    for list in own.iter_mut().map(|(_, list)| list) {
        list.sort_by_key(|candidate| {
            let transport = candidate.transport.as_ref();
            (transport.is_none(), transport.map_or(0, Transport::width))
        });
    }
    own
}

fn compile(input: ServiceInput) -> Service {
    let access = Access::new(input.access, input.scope);
    Service {
        rules: access.named(&input.name),
        name: input.name,
        access,
        source_nat: input.source_nat,
        route: input.route,
        enforcement: input.enforcement,
    }
}
