//! Tracks the state of every service path: one next hop of a service-route, in one address family.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use config::valid::{
    Authority, DhcpRole, Node, ReachabilityDetection, Router, Service, SourceNatMode,
};
use forwarding::{NextHopLiveness, ProbeResult, ProbeTarget};
use plan::network_interfaces;
use plan::service_routes::ServiceResolver;
use session::policy::{NextHop, ServiceRoute, ServiceRoutePathId, ServiceRouting};
use types::{Giid, Hop, Instant, Name};

use super::failback::FailbackTimers;
use super::reachability::{ProbeVerdict, probe_targets};

/// The maximum number of port forward servers that get ARP requests or neighbour solicitations every second.
const MAX_PROBED_SERVERS: usize = 256;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PathFault {
    NoRoute,
    NoAddress,
    LinkDown,
    GatewayDown,
    ServerDown,
    ProbeFailed,
    HoldDown,
    Unanswered,
}

impl PathFault {
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::NoRoute => "no-route",
            Self::NoAddress => "no-address",
            Self::LinkDown => "link-down",
            Self::GatewayDown => "gateway-down",
            Self::ServerDown => "server-down",
            Self::ProbeFailed => "probe-failed",
            Self::HoldDown => "hold-down",
            Self::Unanswered => "unanswered",
        }
    }
}

/// A configured service path: one next hop of a service-route, in one address family.
#[derive(Debug, PartialEq)]
pub struct ServicePath {
    pub service: Name,
    pub route: ServiceRoute,
    /// The path's IP family, given as that family's unspecified address.
    pub(crate) ip_family_marker: IpAddr,
    /// The path's configured next hop; `None` if the FIB provides it, or if the route has next hops only on the other
    /// node.
    hop: Option<Hop>,
    /// Whether the path should lead to the Internet, but its provider has assigned no router, or no prefix that it needs.
    has_incomplete_lease: bool,
    /// Whether the service is for all destinations of the path's family.
    is_default: bool,
    /// Whether another route of the service could serve this route's tenants without its NAT target.
    has_other_server: bool,
    reachability: Option<ReachabilityDetection>,
    /// If set, sessions leave the path once a preferred one has been up for this long.
    pub(super) failback_delay: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct PathStatus {
    pub path: Arc<ServicePath>,
    /// The path's resolved next hop. Without a gateway, its neighbour is the unspecified address.
    pub hop: Option<Hop>,
    pub fault: Option<PathFault>,
    /// Whether the path is usable: it has no fault, or one for which it is not left.
    pub is_up: bool,
    /// Whether new sessions of at least one tenant use this path.
    pub(crate) is_selected: bool,
    pub(crate) probe_results: Vec<(IpAddr, Option<ProbeResult>)>,
}

impl ServicePath {
    /// The NAT target as a neighbour, if `hop` has no gateway and ARP or Neighbor Discovery decides whether the target
    /// is up. A route with reachability probes is judged by those alone.
    fn server_to_probe(&self, hop: Hop) -> Option<Hop> {
        let neighbor = self.route.target?;
        (self.has_other_server && self.reachability.is_none() && hop.is_awaiting_route())
            .then_some(Hop { neighbor, ..hop })
    }
}

/// The inputs for one evaluation of the service paths: probe results, the peer's failures and a route lookup.
pub(super) struct PathObservations<'a> {
    pub(super) now: Instant,
    pub(super) probe_results: BTreeMap<ProbeTarget, ProbeResult>,
    /// The interfaces on which this node is standby, so that only the peer sends probes.
    pub(super) standby_interfaces: &'a BTreeSet<Giid>,
    /// The IDs of the failed paths and gateways in the peer's last status message.
    pub(super) peer_reported_failure_ids: &'a BTreeSet<u64>,
    pub(super) lookup_route: &'a dyn Fn(IpAddr) -> Option<Hop>,
}

/// All configured service paths of this node, with their state.
#[derive(Default)]
pub(super) struct ServicePaths {
    /// The service paths, grouped by service and IP family, and then in configuration order.
    paths: Vec<Arc<ServicePath>>,
    /// Interfaces that have an address, each with whether it is IPv4.
    addressed_interfaces: BTreeSet<(Giid, bool)>,
    /// The probe verdict of each path whose probes have failed and that has not recovered yet. The verdicts are kept
    /// when the configuration changes.
    failed_verdicts: BTreeMap<ServiceRoutePathId, ProbeVerdict>,
    failback: FailbackTimers,
    pub(super) statuses: Arc<Vec<PathStatus>>,
    /// Services for which some tenant or family has no path that is up.
    pub(super) unreachable_services: BTreeSet<String>,
}

impl ServicePaths {
    pub(super) fn configure(&mut self, authority: &Authority, router: &Router, node: &Node) {
        let resolver = ServiceResolver::new(authority, router, node);
        let families = network_interfaces(node).flat_map(|it| {
            let addresses = it.addresses.iter();
            addresses.map(|address| (it.giid, address.interface.ip.is_ipv4()))
        });
        self.addressed_interfaces = families.collect();
        let without_router: BTreeSet<_> = network_interfaces(node)
            .filter(|it| it.dhcp == DhcpRole::Client && router.has_source_nat_but_no_route(it))
            .map(|it| it.giid)
            .collect();
        self.paths.clear();
        for service in &authority.services {
            let ServiceRouting::ServiceRoutes(set) = resolver.compile_route(service) else {
                continue;
            };
            let prefixes = resolver.destination_prefixes(service);
            for ip_family_marker in [
                IpAddr::from(Ipv4Addr::UNSPECIFIED),
                Ipv6Addr::UNSPECIFIED.into(),
            ] {
                let is_of_family = |ip: IpAddr| ip.is_ipv4() == ip_family_marker.is_ipv4();
                let is_offered = prefixes.iter().any(|it| is_of_family(it.addr()));
                let is_default = prefixes
                    .iter()
                    .any(|it| it.prefix_len() == 0 && is_of_family(it.addr()));
                let is_usable = |it: &&ServiceRoute| it.target.map_or(is_offered, is_of_family);
                for route in set.routes.iter().filter(is_usable) {
                    let mut candidates = resolver.routes_of(service).iter();
                    let configured = candidates.find(|it| it.name == route.name);
                    let mut others = set.routes.iter().filter(is_usable);
                    let has_other_server =
                        others.any(|it| it.target != route.target && have_common_tenant(it, route));
                    for hop in route_next_hops(route, ip_family_marker, node) {
                        self.paths.push(Arc::new(ServicePath {
                            service: service.name.clone(),
                            route: route.clone(),
                            ip_family_marker,
                            hop,
                            has_incomplete_lease: hop.is_some_and(|it| {
                                is_default
                                    && ip_family_marker.is_ipv4()
                                    && without_router.contains(&it.interface)
                                    || lacks_advertised_router(it, node)
                                    || lacks_delegated_prefix(it, service, node)
                            }),
                            is_default,
                            has_other_server,
                            reachability: configured.and_then(|it| it.options.reachability.clone()),
                            failback_delay: configured.and_then(|it| it.options.failback_delay),
                        }));
                    }
                }
            }
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub(super) fn hops(&self) -> impl Iterator<Item = &Hop> {
        self.paths.iter().filter_map(|it| it.hop.as_ref())
    }

    /// The next hops of the paths without a NAT target, each with whether its service is for all destinations.
    pub(super) fn outbound_hops(&self) -> impl Iterator<Item = (Hop, bool)> {
        let outbound = self.paths.iter().filter(|it| it.route.target.is_none());
        outbound.filter_map(|it| Some((it.hop?, it.is_default)))
    }

    /// The next hops through which some path has a probe address.
    pub(super) fn hops_with_probes(&self) -> BTreeSet<Hop> {
        let probed = |path: &Arc<ServicePath>| {
            let (hop, mut probes) = (path.hop?, path.reachability.as_ref()?.probes.iter());
            probes
                .any(|it| probe_targets(it, hop).next().is_some())
                .then_some(hop)
        };
        self.paths.iter().filter_map(probed).collect()
    }

    /// The servers of port forwards that are probed like gateways, as of the last [`ServicePaths::update`].
    pub(super) fn servers_to_probe(&self) -> BTreeSet<Hop> {
        let statuses = self.statuses.iter();
        let servers = statuses.filter_map(|it| it.path.server_to_probe(it.hop?));
        let distinct: BTreeSet<_> = servers.collect();
        distinct.into_iter().take(MAX_PROBED_SERVERS).collect()
    }

    /// The IDs of the paths that do not pass their probes, for the status message to the peer.
    pub(super) fn failed_path_ids(&self) -> impl Iterator<Item = u64> {
        self.failed_verdicts.keys().map(|it| it.0)
    }

    /// Whether slow polling suffices: no probe that this node sends can change a path's state within two rounds.
    pub(super) fn are_probe_results_stable(&self, standby: &BTreeSet<Giid>) -> bool {
        let is_own = |it: &&PathStatus| it.hop.is_some_and(|hop| !standby.contains(&hop.interface));
        self.statuses.iter().filter(is_own).all(|status| {
            let mut profiles = status.path.reachability.iter().flat_map(|it| &it.probes);
            let mut results = status.probe_results.iter().map(|(_, result)| result);
            status.fault != Some(PathFault::HoldDown)
                && profiles.all(|it| it.max_missed_probes > 2)
                && results.all(|it| it.is_some_and(|it| it.misses == 0))
        })
    }

    /// Evaluates all paths, and adds their probe targets and failures to `state`.
    pub(super) fn update(&mut self, state: &mut NextHopLiveness, seen: &PathObservations<'_>) {
        let before = std::mem::take(&mut self.failed_verdicts);
        let unprobed = |it| self.status_ignoring_probes(it, state, seen);
        let mut statuses: Vec<_> = self.paths.iter().map(unprobed).collect();
        for status in &mut statuses {
            let unusable = status.hop.filter(|_| status.path.has_incomplete_lease);
            let id = unusable.map(|it| status.path.route.path_id(it));
            state.failed_paths.extend(id);
            self.failed_verdicts
                .extend(apply_probes(status, &before, state, seen));
        }
        let are_alternatives = |a: &PathStatus, b: &PathStatus| {
            (&a.path.service, a.path.ip_family_marker) == (&b.path.service, b.path.ip_family_marker)
        };
        let groups = statuses.chunk_by(are_alternatives);
        state.paths_to_leave_for_failback = self.failback.update(groups, seen.now);
        self.unreachable_services.clear();
        for group in statuses.chunk_by_mut(are_alternatives) {
            if !mark_selected_paths(group)
                && let Some(PathStatus { path, .. }) = group.first()
            {
                // A service's IPv4 paths come first.
                let name = path.service.to_string();
                let is_only_ipv6 =
                    path.ip_family_marker.is_ipv6() && !self.unreachable_services.contains(&name);
                self.unreachable_services.insert(if is_only_ipv6 {
                    format!("{name} (IPv6)")
                } else {
                    name
                });
            }
        }
        self.statuses = Arc::new(statuses);
    }

    fn status_ignoring_probes(
        &self,
        path: &Arc<ServicePath>,
        state: &NextHopLiveness,
        seen: &PathObservations<'_>,
    ) -> PathStatus {
        let hop = path.hop.or_else(|| {
            let route = &path.route;
            let target = route.target.filter(|_| route.next_hops.is_none())?;
            let hop = (seen.lookup_route)(target)?;
            let is_on_link = hop.neighbor == target;
            Some(if is_on_link {
                hop.without_neighbor()
            } else {
                hop
            })
        });
        let (is_ipv4, addressed) = (path.ip_family_marker.is_ipv4(), &self.addressed_interfaces);
        let fault = match hop {
            None => Some(PathFault::NoRoute),
            Some(hop) if state.links_down.contains(&hop.interface) => Some(PathFault::LinkDown),
            Some(hop) if !addressed.contains(&(hop.interface, is_ipv4)) => {
                Some(PathFault::NoAddress)
            }
            Some(_) if path.has_incomplete_lease => Some(PathFault::NoRoute),
            Some(hop) if state.unanswered_uplinks.contains(&hop) => Some(PathFault::Unanswered),
            Some(hop) if !state.is_live(hop) => Some(PathFault::GatewayDown),
            Some(hop) => {
                let silent = path.server_to_probe(hop).filter(|it| !state.is_live(*it));
                silent.map(|_| PathFault::ServerDown)
            }
        };
        PathStatus {
            path: Arc::clone(path),
            hop,
            fault,
            is_up: fault.is_none()
                || fault == Some(PathFault::Unanswered) && hop.is_some_and(|it| state.is_live(it)),
            is_selected: false,
            probe_results: Vec::new(),
        }
    }
}

/// Whether `hop` is the IPv6 next hop of an uplink that has not learned a router from its provider.
fn lacks_advertised_router(hop: Hop, node: &Node) -> bool {
    hop.neighbor == Ipv6Addr::UNSPECIFIED
        && network_interfaces(node).any(|it| it.giid == hop.interface && it.ipv6_client.is_some())
}

/// Whether the LANs have no source address for `service` on the IPv6 next hop `hop`: its uplink has no prefix to give
/// them, and no source NAT.
fn lacks_delegated_prefix(hop: Hop, service: &Service, node: &Node) -> bool {
    let uplink = network_interfaces(node).find(|it| it.giid == hop.interface);
    uplink.is_some_and(|uplink| {
        let mut subnets = network_interfaces(node).flat_map(|it| &it.delegated_subnets);
        hop.neighbor.is_ipv6()
            && uplink
                .ipv6_lease
                .as_ref()
                .is_some_and(|it| it.prefix.is_none())
            && !(uplink.source_nat && service.source_nat == SourceNatMode::NetworkInterface)
            && subnets.any(|it| it.uplink == uplink.name)
    })
}

/// Whether some tenant can use both service-routes.
pub(super) fn have_common_tenant(one: &ServiceRoute, other: &ServiceRoute) -> bool {
    one.tenants == other.tenants || one.tenants.iter().any(|it| other.tenants.contains(it))
}

/// The next hops of `route` in `family`, or a single `None` if it has none. Interfaces that neither have nor lease
/// an address of that family are omitted, so they cause no fault.
fn route_next_hops(route: &ServiceRoute, family: IpAddr, node: &Node) -> Vec<Option<Hop>> {
    let Some(next_hops) = route.next_hops.as_ref().filter(|it| !it.is_empty()) else {
        return vec![None];
    };
    let has_family = |hop: &&NextHop| {
        let interface = network_interfaces(node).find(|it| it.giid == hop.interface);
        interface.is_some_and(|it| {
            let mut addresses = it.addresses.iter();
            family.is_ipv4() && it.leases_ipv4()
                || family.is_ipv6() && it.ipv6_client.is_some()
                || addresses.any(|address| address.interface.ip.is_ipv4() == family.is_ipv4())
        })
    };
    let hops = next_hops.iter().filter(has_family).map(|it| Hop {
        interface: it.interface,
        neighbor: it.gateway_or_destination(family),
    });
    hops.map(Some).collect()
}

/// Adds one service path's probe targets to `state`, and applies their results to `status`. Returns the path's ID and
/// verdict, unless it passes.
fn apply_probes(
    status: &mut PathStatus,
    before: &BTreeMap<ServiceRoutePathId, ProbeVerdict>,
    state: &mut NextHopLiveness,
    seen: &PathObservations<'_>,
) -> Option<(ServiceRoutePathId, ProbeVerdict)> {
    let settings = status.path.reachability.as_ref()?;
    let has_address = status.fault != Some(PathFault::NoAddress);
    let hop = status.hop.filter(|_| has_address)?;
    for probe in &settings.probes {
        for target in probe_targets(probe, hop) {
            let entry = state.probe_interval_s_by_target.entry(target);
            let interval = entry.or_insert(probe.interval_s);
            *interval = probe.interval_s.min(*interval);
            let result = seen.probe_results.get(&target).copied();
            status.probe_results.push((target.address, result));
        }
    }
    let id = status.path.route.path_id(hop);
    let verdict = if seen.standby_interfaces.contains(&hop.interface) {
        let has_failed = seen.peer_reported_failure_ids.contains(&id.0);
        has_failed.then_some(ProbeVerdict::Failed)?
    } else {
        let last = before.get(&id).copied().unwrap_or_default();
        last.after_probe_results(settings, hop, &seen.probe_results, seen.now)
    };
    status.fault.get_or_insert(match verdict {
        ProbeVerdict::Passing => return None,
        ProbeVerdict::Failed => PathFault::ProbeFailed,
        ProbeVerdict::Recovering(_) => PathFault::HoldDown,
    });
    if settings.disables_failed_path {
        status.is_up = false;
        state.failed_paths.insert(id);
    }
    Some((id, verdict))
}

/// Marks which `paths` of one service and IP family new sessions use. Returns whether every tenant has a usable path.
fn mark_selected_paths(paths: &mut [PathStatus]) -> bool {
    let users = |path: &ServicePath| {
        let named = path.route.tenants.iter().cloned().map(Some);
        let all = path.route.tenants.is_empty().then_some(None);
        named.chain(all).collect::<Vec<_>>()
    };
    let mut best = BTreeMap::new();
    for status in &*paths {
        for tenant in users(&status.path) {
            let priority = best.entry(tenant).or_insert(u32::MAX);
            if status.is_up {
                *priority = status.path.route.priority.min(*priority);
            }
        }
    }
    for next_hops in paths.chunk_by_mut(|a, b| a.path.route.name == b.path.route.name) {
        if let Some(first) = next_hops.iter_mut().find(|it| it.is_up) {
            let (tenants, priority) = (users(&first.path), first.path.route.priority);
            first.is_selected = tenants.iter().any(|it| best.get(it) == Some(&priority));
        }
    }
    best.values().all(|priority| *priority < u32::MAX)
}
