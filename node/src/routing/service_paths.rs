//! Tracks the state of every service path: one next hop of a service-route, in one address family.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use config::valid::{Authority, Node, Reachability, Router};
use forwarding::{NextHops, ProbeResult, ProbeTarget};
use session::policy::{NextHop, PathId, Route, ServiceRoute};
use types::{Giid, Hop, Instant, Name};

use super::reachability::{Verdict, targets};
use crate::plan::service_routes::Resolver;
use crate::process::site::network_interfaces;

/// Why a path is not used.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Fault {
    NoRoute,
    NoAddress,
    LinkDown,
    GatewayDown,
    ProbeFailed,
    HoldDown,
}

impl Fault {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::NoRoute => "no-route",
            Self::NoAddress => "no-address",
            Self::LinkDown => "link-down",
            Self::GatewayDown => "gateway-down",
            Self::ProbeFailed => "probe-failed",
            Self::HoldDown => "hold-down",
        }
    }
}

/// A path as it is configured.
#[derive(Debug, PartialEq)]
pub(crate) struct Path {
    pub(crate) service: Name,
    pub(crate) route: ServiceRoute,
    /// The unspecified address of its family.
    pub(crate) family: IpAddr,
    /// `None` if the FIB provides it, or if the route has next hops only on the other node.
    hop: Option<Hop>,
    reachability: Option<Reachability>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PathStatus {
    pub(crate) path: Arc<Path>,
    /// Without a gateway, the neighbour is the unspecified address.
    pub(crate) hop: Option<Hop>,
    pub(crate) fault: Option<Fault>,
    /// There is no fault, or only a failed probe that is not enforced.
    pub(crate) is_up: bool,
    /// New sessions of some tenant take it.
    pub(crate) is_selected: bool,
    pub(crate) probes: Vec<(IpAddr, Option<ProbeResult>)>,
}

/// What one update reads.
pub(super) struct Observations<'a> {
    pub(super) now: Instant,
    pub(super) results: BTreeMap<ProbeTarget, ProbeResult>,
    /// The interfaces that only the peer probes.
    pub(super) standby: &'a BTreeSet<Giid>,
    /// The failures in the peer's last status message.
    pub(super) peer_failures: &'a BTreeSet<u64>,
    pub(super) route: &'a dyn Fn(IpAddr) -> Option<Hop>,
}

/// The paths of one configuration.
#[derive(Default)]
pub(super) struct ServicePaths {
    /// Grouped by service and family, and then in configuration order.
    paths: Vec<Arc<Path>>,
    /// Interfaces that have an address, each with whether it is IPv4.
    addressed: BTreeSet<(Giid, bool)>,
    /// The paths that do not pass their probes. A commit keeps them.
    failed: BTreeMap<PathId, Verdict>,
    pub(super) statuses: Arc<Vec<PathStatus>>,
    /// Services for which some tenant or family has no path that is up.
    pub(super) unreachable: BTreeSet<Name>,
}

impl ServicePaths {
    pub(super) fn configure(&mut self, authority: &Authority, router: &Router, node: &Node) {
        let resolver = Resolver::new(authority, router, node);
        let families = network_interfaces(node).flat_map(|it| {
            let addresses = it.addresses.iter();
            addresses.map(|address| (it.giid, address.interface.ip.is_ipv4()))
        });
        self.addressed = families.collect();
        self.paths.clear();
        for service in &authority.services {
            let Route::Hops(set) = resolver.route(service) else {
                continue;
            };
            let prefixes = resolver.prefixes(service);
            for family in [
                IpAddr::from(Ipv4Addr::UNSPECIFIED),
                Ipv6Addr::UNSPECIFIED.into(),
            ] {
                let is_of_family = |ip: IpAddr| ip.is_ipv4() == family.is_ipv4();
                let is_offered = prefixes.iter().any(|it| is_of_family(it.addr()));
                let is_usable = |it: &&ServiceRoute| it.target.map_or(is_offered, is_of_family);
                for route in set.routes.iter().filter(is_usable) {
                    let mut candidates = resolver.routes_of(service).iter();
                    let configured = candidates.find(|it| it.name == route.name);
                    for hop in hops(route, family, node) {
                        self.paths.push(Arc::new(Path {
                            service: service.name.clone(),
                            route: route.clone(),
                            family,
                            hop,
                            reachability: configured.and_then(|it| it.options.reachability.clone()),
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

    /// The paths that do not pass their probes, for the peer.
    pub(super) fn failures(&self) -> impl Iterator<Item = u64> {
        self.failed.keys().map(|it| it.0)
    }

    /// Whether no probe that this node sends can change the state of a path within two rounds.
    pub(super) fn is_steady(&self, standby: &BTreeSet<Giid>) -> bool {
        let is_own = |it: &&PathStatus| it.hop.is_some_and(|hop| !standby.contains(&hop.interface));
        self.statuses.iter().filter(is_own).all(|status| {
            let mut profiles = status.path.reachability.iter().flat_map(|it| &it.probes);
            let mut results = status.probes.iter().map(|(_, result)| result);
            status.fault != Some(Fault::HoldDown)
                && profiles.all(|it| it.attempts > 2)
                && results.all(|it| it.is_some_and(|it| it.misses == 0))
        })
    }

    /// Evaluates all paths, and adds their probe targets and failures to `state`.
    pub(super) fn update(&mut self, state: &mut NextHops, seen: &Observations<'_>) {
        let before = std::mem::take(&mut self.failed);
        let unprobed = |it| self.unprobed_status(it, state, seen);
        let mut statuses: Vec<_> = self.paths.iter().map(unprobed).collect();
        for status in &mut statuses {
            self.failed
                .extend(apply_probes(status, &before, state, seen));
        }
        self.unreachable.clear();
        for group in statuses.chunk_by_mut(|a, b| {
            (&a.path.service, a.path.family) == (&b.path.service, b.path.family)
        }) {
            if !select(group) {
                self.unreachable
                    .extend(group.first().map(|it| it.path.service.clone()));
            }
        }
        self.statuses = Arc::new(statuses);
    }

    fn unprobed_status(
        &self,
        path: &Arc<Path>,
        state: &NextHops,
        seen: &Observations<'_>,
    ) -> PathStatus {
        let hop = path.hop.or_else(|| {
            let route = &path.route;
            let target = route.target.filter(|_| route.next_hops.is_none())?;
            let hop = (seen.route)(target)?;
            let is_on_link = hop.neighbor == target;
            Some(if is_on_link { hop.closed() } else { hop })
        });
        let is_ipv4 = path.family.is_ipv4();
        let fault = match hop {
            None => Some(Fault::NoRoute),
            Some(hop) if state.links_down.contains(&hop.interface) => Some(Fault::LinkDown),
            Some(hop) if !self.addressed.contains(&(hop.interface, is_ipv4)) => {
                Some(Fault::NoAddress)
            }
            Some(hop) => (!state.is_live(hop)).then_some(Fault::GatewayDown),
        };
        PathStatus {
            path: Arc::clone(path),
            hop,
            fault,
            is_up: fault.is_none(),
            is_selected: false,
            probes: Vec::new(),
        }
    }
}

/// The next hops of `route`. An interface that is not configured for `family` is no path, and so no fault.
fn hops(route: &ServiceRoute, family: IpAddr, node: &Node) -> Vec<Option<Hop>> {
    let Some(next_hops) = route.next_hops.as_ref().filter(|it| !it.is_empty()) else {
        return vec![None];
    };
    let has_family = |hop: &&NextHop| {
        let interface = network_interfaces(node).find(|it| it.giid == hop.interface);
        interface.is_some_and(|it| {
            let mut addresses = it.addresses.iter();
            family.is_ipv4() && it.addresses.is_empty()
                || addresses.any(|address| address.interface.ip.is_ipv4() == family.is_ipv4())
        })
    };
    let hops = next_hops.iter().filter(has_family).map(|it| Hop {
        interface: it.interface,
        neighbor: it.neighbor(family),
    });
    hops.map(Some).collect()
}

/// Requests the probes of one path and applies their results. Returns the verdict unless the path passes.
fn apply_probes(
    status: &mut PathStatus,
    before: &BTreeMap<PathId, Verdict>,
    state: &mut NextHops,
    seen: &Observations<'_>,
) -> Option<(PathId, Verdict)> {
    let settings = status.path.reachability.as_ref()?;
    let hop = status
        .hop
        .filter(|_| status.fault != Some(Fault::NoAddress))?;
    for probe in &settings.probes {
        for target in targets(probe, hop) {
            let entry = state.probe_targets.entry(target);
            let interval = entry.or_insert(probe.interval_s);
            *interval = probe.interval_s.min(*interval);
            let result = seen.results.get(&target).copied();
            status.probes.push((target.address, result));
        }
    }
    let id = status.path.route.path_id(hop);
    let verdict = if seen.standby.contains(&hop.interface) {
        seen.peer_failures
            .contains(&id.0)
            .then_some(Verdict::Failed)?
    } else {
        let last = before.get(&id).copied().unwrap_or_default();
        last.next(settings, hop, &seen.results, seen.now)
    };
    status.fault.get_or_insert(match verdict {
        Verdict::Passing => return None,
        Verdict::Failed => Fault::ProbeFailed,
        Verdict::Recovering(_) => Fault::HoldDown,
    });
    if settings.is_enforced {
        status.is_up = false;
        state.failed_paths.insert(id);
    }
    Some((id, verdict))
}

/// Marks the paths of one service and family that new sessions take. Returns whether every tenant has one.
fn select(paths: &mut [PathStatus]) -> bool {
    let users = |path: &Path| {
        let named = path.route.tenants.iter().cloned().map(Some);
        named
            .chain(path.route.tenants.is_empty().then_some(None))
            .collect::<Vec<_>>()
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
            first.is_selected = users(&first.path)
                .iter()
                .any(|it| best.get(it) == Some(&first.path.route.priority));
        }
    }
    best.values().all(|priority| *priority < u32::MAX)
}
