//! Compiles a configuration for the policy analysis, with placeholders for the addresses that are known only at run
//! time.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use config::Valid;
use config::valid::{AddressSet, Node, Router, RuleAction};
use forwarding::model::plan::Topology;
use forwarding::{NextHopLiveness, Routing};
use ipnet::IpNet;
use plan::firewall::FetchedAddresses;
use plan::forwarding::{DataPlaneProcessSettings, PlanInputs};
use plan::host_services::HostServices;
use plan::redundancy::GroupAssignment;
use plan::routes::ConfiguredRouting;
use session::policy::{
    DefaultAccess, FlowMatch, RangeSet, ServiceAccessList, interface_key, transport_key,
};
use types::{Giid, MacAddr, Name, Protocol};

use super::hosts::HostPlaceholders;
use super::leases::LeasePlaceholders;
use crate::analysis::{AnalysisInput, FlowFormatter, RouterHostedService};

/// The base of the placeholder IPv4 addresses for fetched address-sets. They must count as ordinary Internet hosts, so
/// this block is unrouted but not in the usual bogon lists.
const ADDRESS_SET_PLACEHOLDER_BASE_V4: Ipv4Addr = Ipv4Addr::new(44, 128, 0, 0);
const ADDRESS_SET_PLACEHOLDER_BASE_V6: Ipv6Addr = Ipv6Addr::new(0x2ffe, 0, 0, 0, 0, 0, 0, 0);

const DNS_PORT: u16 = 53;

/// Identifies a fetched address-set by its name, URL and host names, so that a change of source counts as a change of
/// access.
type AddressSetIdentity = (Name, Option<String>, Vec<String>);

/// Which of the scheduled rules an analysis takes for active. The policy at any time lies between the two.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum ScheduleExtreme {
    /// Only those that allow.
    MostAllowed,
    /// Only those that refuse.
    LeastAllowed,
}

/// Placeholder addresses for the policy analysis: one per IP family for each fetched address-set, and a lease for each
/// uplink.
pub(super) struct AddressPlaceholders {
    set_addresses: BTreeMap<AddressSetIdentity, Arc<RangeSet>>,
    leases: LeasePlaceholders,
    hosts: HostPlaceholders,
}

impl AddressPlaceholders {
    pub(super) fn new<'a>(configurations: impl Iterator<Item = &'a Valid>, router: &str) -> Self {
        let (mut set_addresses, mut leases) = (BTreeMap::new(), LeasePlaceholders::default());
        let configurations: Vec<_> = configurations.collect();
        for valid in &configurations {
            let sets = &valid.authority().firewall.address_sets;
            for set in sets.iter().filter(|it| it.has_url_or_host_names()) {
                let offset = u32::try_from(set_addresses.len() + 1).unwrap_or_default();
                let v4 = Ipv4Addr::from_bits(ADDRESS_SET_PLACEHOLDER_BASE_V4.to_bits() + offset);
                let v6 = Ipv6Addr::from_bits(
                    ADDRESS_SET_PLACEHOLDER_BASE_V6.to_bits() + u128::from(offset),
                );
                let addresses =
                    RangeSet::of_prefixes([IpAddr::V4(v4), IpAddr::V6(v6)].map(IpNet::from));
                set_addresses
                    .entry(address_set_identity(set))
                    .or_insert(Arc::new(addresses));
            }
            leases.add_configuration(valid, router);
        }
        Self {
            set_addresses,
            leases,
            hosts: HostPlaceholders::new(&configurations, router),
        }
    }

    /// Returns `router` with a placeholder lease on each DHCP, PPPoE and IPv6 client.
    pub(super) fn with_placeholder_leases<'a>(&self, router: &'a Router) -> Cow<'a, Router> {
        if self.leases.is_empty() {
            return Cow::Borrowed(router);
        }
        Cow::Owned(self.leases.apply_to(router))
    }

    pub(super) fn for_fetched_address_sets(&self, valid: &Valid) -> FetchedAddresses {
        let sets = valid.authority().firewall.address_sets.iter();
        let members =
            |set: &AddressSet| self.set_addresses.get(&address_set_identity(set)).cloned();
        sets.filter_map(|it| Some((it.name.clone(), members(it)?)))
            .chain(self.hosts.of(valid))
            .collect()
    }

    /// A formatter for `sites` that prints each placeholder as what it stands for.
    pub(super) fn formatter(&self, sites: &[&AnalysisInput]) -> FlowFormatter {
        let members = self.set_addresses.iter();
        let members = members
            .map(|((name, ..), set)| ((**set).clone(), format!("the fetched members of {name}")));
        let names = members
            .chain(self.hosts.descriptions())
            .chain(self.leases.descriptions());
        FlowFormatter::new(sites, names.collect(), self.hosts.by_neighbor.clone())
    }

    /// Whether `conditions` refer to a host or a fetched address-set, whose real addresses could change what they match.
    pub(super) fn uses_fetched_address_set(&self, conditions: &FlowMatch) -> bool {
        let sources = conditions.source.include.iter();
        let mut sets = sources.chain(&conditions.destination.include);
        conditions.dynamic.is_some()
            || sets.any(|set| self.set_addresses.values().any(|it| Arc::ptr_eq(it, set)))
    }

    /// Compiles `node` for the policy analysis. `router` must already have the placeholder leases.
    pub(super) fn analysis_input(
        &self,
        valid: &Valid,
        router: &Router,
        node: &Node,
    ) -> AnalysisInput {
        self.analysis_input_at(ScheduleExtreme::MostAllowed, valid, router, node)
    }

    pub(super) fn analysis_input_at(
        &self,
        extreme: ScheduleExtreme,
        valid: &Valid,
        router: &Router,
        node: &Node,
    ) -> AnalysisInput {
        let mut fetched = self.for_fetched_address_sets(valid);
        plan::schedules::mark_inactive_rules(&mut fetched, &valid.authority().firewall, |rule| {
            (rule.action == RuleAction::Allow) == (extreme == ScheduleExtreme::LeastAllowed)
        });
        let inputs = PlanInputs {
            process: DataPlaneProcessSettings::FOR_OFFLINE_ANALYSIS,
            grouping: &GroupAssignment::of(router, node),
            committed: valid,
            router,
            node,
            fetched: &fetched,
        };
        let (plan, _) = inputs.compile();
        let intent = ConfiguredRouting::of(router, node);
        let dependent: Vec<_> = intent
            .recursive_and_tracked_routes
            .iter()
            .map(|it| it.0)
            .collect();
        let routing = Routing {
            fib: routing::add_tracked_and_recursive_routes(
                &plan.fib,
                &fib::Fib::default(),
                &dependent,
            )
            .fib,
            learned_tunnel_networks: fib::Fib::default(),
            frr_packet_filter: None,
            next_hops: Arc::new(NextHopLiveness {
                live_routes: floating_static_route_fib(&intent),
                ..NextHopLiveness::default()
            }),
        };
        let macs = vec![MacAddr::PUNT_INTERFACE; plan.interfaces.len()];
        let topology = Topology::new(plan, &macs);
        let mut assertions = valid.authority().firewall.assertions.iter();
        AnalysisInput {
            peer_node_addresses: plan::firewall::own_addresses(router),
            local_services: local_services(router, node, &topology),
            dynamic_route_interfaces: route_learning_interfaces(router, &topology),
            distinguishes_egresses: assertions
                .any(|it| !it.conditions.egress_interfaces.is_empty()),
            topology,
            routing,
        }
    }
}

fn address_set_identity(set: &AddressSet) -> AddressSetIdentity {
    (set.name.clone(), set.url.clone(), set.host_names.clone())
}

/// The nodes of `router` that need separate analysis: all if any has an unshared interface, otherwise only the first.
pub(super) fn nodes_to_analyze(router: &Router) -> impl Iterator<Item = &Node> {
    let has_own = |node: &Node| {
        let mut devices = node.device_interfaces.iter();
        devices.any(|it| !it.is_shared() && !it.is_created_by_node())
    };
    let differ = router.nodes.iter().any(has_own);
    let count = if differ { usize::MAX } else { 1 };
    router.nodes.iter().take(count)
}

/// A FIB of the prefixes that have several static routes, each with the next hops of all of them.
fn floating_static_route_fib(intent: &ConfiguredRouting) -> fib::Fib {
    let mut counts = BTreeMap::<_, usize>::new();
    for route in &intent.plain_static_routes {
        *counts.entry(route.prefix).or_default() += 1;
    }
    let mut hops = BTreeMap::<_, Vec<_>>::new();
    let routes = intent.plain_static_routes.iter();
    for route in routes.filter(|it| counts.get(&it.prefix) > Some(&1)) {
        let alone = routing::compute(&intent.connected_interfaces, std::slice::from_ref(route)).fib;
        let path = alone.get(route.prefix.trunc());
        hops.entry(route.prefix.trunc())
            .or_default()
            .extend(path.iter().flat_map(|it| it.target().hops()));
    }
    let mut all = fib::Fib::default();
    for (prefix, hops) in hops.into_iter().filter(|(_, hops)| !hops.is_empty()) {
        let path = fib::Path::new(fib::Origin::Static, 1, fib::Target::Hops(hops));
        all.insert_if_better(prefix, path);
    }
    all
}

/// The interfaces on which routes can be learned: those with non-passive OSPF or a route to a BGP neighbour.
fn route_learning_interfaces(router: &Router, topology: &Topology) -> Vec<Giid> {
    let protocols = router.protocols.iter();
    let instances = protocols.clone().flat_map(|it| &it.ospf);
    let ospf = instances.flat_map(|it| &it.interfaces);
    let ospf = ospf.filter(|it| !it.is_passive).map(|it| it.giid);
    let speakers = protocols.flat_map(|it| &it.bgp);
    let neighbors = speakers.flat_map(|it| &it.neighbors);
    let paths = neighbors.filter_map(|it| topology.plan.fib.lookup(it.address));
    let hops = paths.flat_map(|it| it.path.target().hops());
    let mut all: Vec<_> = ospf.chain(hops.map(|it| it.interface)).collect();
    all.retain(|it| topology.by_giid(*it).is_some());
    all.sort_unstable();
    all.dedup();
    all
}

/// The services on the router's own addresses, in the order that the punt path checks them: the DNS forwarder, then the
/// host services.
fn local_services(router: &Router, node: &Node, topology: &Topology) -> Vec<RouterHostedService> {
    let single = |key| (key, key);
    let forwarders = ::dhcp::Plan::new(router, node, &[]);
    let key_of = |giid: Giid| single(interface_key(Some(giid)));
    let interfaces: RangeSet = forwarders
        .dns_listen_addresses
        .keys()
        .copied()
        .map(key_of)
        .collect();
    let interfaces = Arc::new(interfaces);
    let dns_ports = [Protocol::TCP, Protocol::UDP].map(|it| single(transport_key(it, DNS_PORT)));
    let dns = forwarders.all_dns_listen_addresses().into_iter();
    let dns = dns.map(|address| RouterHostedService {
        address,
        protocols_and_ports: RangeSet::from_iter(dns_ports),
        interfaces: Arc::clone(&interfaces),
        allows_port_reuse_on_other_interfaces: true,
        access: ServiceAccessList::new(Vec::new(), DefaultAccess::Public),
    });
    let host = HostServices::compile(router, node, topology);
    let host = host
        .addresses()
        .flat_map(|address| host.services_on(address).map(move |it| (address, it)));
    let host = host.map(|(address, service)| RouterHostedService {
        address,
        protocols_and_ports: service
            .transports
            .iter()
            .fold(RangeSet::default(), |all, it| all.union(&it.to_range_set())),
        interfaces: Arc::new(RangeSet::from_iter(
            service.is_enabled.then(|| key_of(service.interface)),
        )),
        allows_port_reuse_on_other_interfaces: false,
        access: service.access_policy.clone(),
    });
    dns.chain(host).collect()
}
