//! `show fib` and `show rib`. Both read immutable snapshots on a blocking thread, because a full table takes
//! long.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use fib::{Fib, Origin, Path, Target};
use ipnet::IpNet;
use ops::{ApiError, CallContext, FibFilter, Handler, RibFilter};
use proto::ops::{FibReply, RibReply, Route, RouteSource, ShowFibRequest, ShowRibRequest};
use routing::{StaticRoute, StaticTarget};
use types::Giid;

use crate::routing::{Routing, RoutingSnapshot};

/// A snapshot of the routing state and the FIB tables, for one query.
pub(crate) struct RouteTables {
    snapshot: RoutingSnapshot,
    /// The data plane's two FIBs: the one compiled from the configuration, and the dynamic one.
    fibs: [Fib; 2],
    interface_names: BTreeMap<Giid, String>,
}

/// A connected or static route, with the reason if it cannot be resolved.
type ConfiguredRoute = (IpNet, Path, Option<String>);

impl Handler<ShowFibRequest> for Routing {
    async fn handle(&self, request: ShowFibRequest, _: &CallContext) -> Result<FibReply, ApiError> {
        let filter = FibFilter::try_from(request).map_err(ApiError::invalid)?;
        read_routes_on_blocking_thread(self, move |routes| routes.fib_reply(filter)).await
    }
}

impl Handler<ShowRibRequest> for Routing {
    async fn handle(&self, request: ShowRibRequest, _: &CallContext) -> Result<RibReply, ApiError> {
        read_routes_on_blocking_thread(self, |routes| routes.rib_reply(&request.into())).await
    }
}

pub(crate) fn route_tables(feature: &Routing) -> RouteTables {
    let interfaces = feature.node.data_plane.interfaces().list().into_iter();
    let names = interfaces.map(|it| (it.giid, it.name.to_string()));
    RouteTables {
        snapshot: feature.snapshot.cloned(),
        fibs: feature
            .node
            .data_plane
            .routes()
            .configured_and_dynamic_fibs(),
        interface_names: names.collect(),
    }
}

async fn read_routes_on_blocking_thread<T: Send + 'static>(
    feature: &Routing,
    read: impl FnOnce(&RouteTables) -> T + Send + 'static,
) -> Result<T, ApiError> {
    let routes = route_tables(feature);
    let reading = tokio::task::spawn_blocking(move || read(&routes));
    reading.await.map_err(|_| ApiError::NotRunning {
        subsystem: "routing actor",
    })
}

impl RouteTables {
    pub(crate) fn fib_reply(&self, filter: FibFilter) -> FibReply {
        let [configured, dynamic] = &self.fibs;
        let rows = |route: fib::Route<'_>| {
            let route = fib::Route {
                path: self.forwarding_path(route.prefix, route.path),
                ..route
            };
            self.route_rows(route.prefix, route.path, |hop| {
                self.staleness_label(route, hop)
            })
        };
        let (routes, address) = match filter {
            FibFilter::First(limit) => {
                let first = configured.iter_union(dynamic).take(limit);
                (first.flat_map(rows).collect(), None)
            }
            FibFilter::Lookup(address) => {
                let found = configured.lookup_in_union(dynamic, address).map(rows);
                (found.unwrap_or_default(), Some(address.to_string()))
            }
        };
        let counts = Origin::ALL.map(|origin| self.fib_route_count(origin));
        FibReply {
            routes,
            total: counts.iter().sum(),
            learnt_checksum: format!("{:016x}", self.snapshot.learned_routes.checksum()),
            address,
            ..FibReply::default()
        }
    }

    pub(crate) fn rib_reply(&self, filter: &RibFilter) -> RibReply {
        let only = filter.origin.as_ref();
        let is_wanted = |origin: Origin| only.is_none_or(|it| it == origin.as_str());
        let configured = self.configured_routes();
        let sources = Origin::ALL.map(|origin| (origin, self.origin_summary(origin, &configured)));
        let wanted = sources.iter().filter(|(origin, _)| is_wanted(*origin));
        let total = wanted.map(|(_, source)| source.routes).sum();
        let stack = self.snapshot.frr_stack.iter();
        let learnt = stack.flat_map(|_| self.snapshot.learned_routes.iter());
        let learnt = learnt.filter(|route| {
            is_wanted(route.path.origin()) && self.staleness_label(*route, None) == "fresh"
        });
        let learnt = learnt
            .take(filter.limit)
            .map(|it| (it.prefix, Path::clone(it.path), None));
        let mut all: Vec<_> = configured
            .into_iter()
            .filter(|(_, path, _)| is_wanted(path.origin()))
            .chain(learnt)
            .collect();
        all.sort_by_key(|(prefix, path, _)| (*prefix, path.distance()));
        let shown = all.iter().take(filter.limit);
        let rows = shown.flat_map(|(prefix, path, obstacle)| {
            let best = self.best_path(*prefix);
            let is_selected =
                best.is_some_and(|it| self.forwarding_path(*prefix, it).eq_ignoring_age(path));
            let state = if is_selected { "selected" } else { "beaten" };
            self.route_rows(*prefix, path, |_| obstacle.as_deref().unwrap_or(state))
        });
        let sources = sources.into_iter().map(|(_, source)| source);
        RibReply {
            routes: rows.collect(),
            total,
            sources: sources.filter(|it| it.routes + it.in_fib > 0).collect(),
            is_elsewhere: self.snapshot.intent.protocols.is_some()
                && self.snapshot.frr_stack.is_none(),
            ..RibReply::default()
        }
    }

    /// The number of routes in the RIB for each origin, such as static or BGP.
    pub(crate) fn rib_route_count_by_origin(&self) -> [(Origin, u64); Origin::ALL.len()] {
        let configured = self.configured_routes();
        Origin::ALL.map(|origin| (origin, self.origin_summary(origin, &configured).routes))
    }

    /// The state of one next hop of `route`, or of the whole route if `hop` is `None`.
    fn staleness_label(&self, route: fib::Route<'_>, hop: Option<&fib::NextHop>) -> &'static str {
        let is_in = |stale: &Arc<Path>| hop.is_none_or(|it| stale.target().hops().contains(it));
        match (route.path.learned_at_unix_s(), &self.snapshot.frr_stack) {
            (Some(_), None) => "copy",
            (Some(_), Some(stack)) if stack.stale_routes.get(route.prefix).is_some_and(is_in) => {
                "stale"
            }
            (Some(_), Some(_)) | (None, _) => "fresh",
        }
    }

    fn best_path(&self, prefix: IpNet) -> Option<&Arc<Path>> {
        let paths = self.fibs.iter().filter_map(|table| table.get(prefix));
        paths.min_by_key(|path| (path.distance(), path.origin()))
    }

    /// The path that packets to `prefix` take: `selected`, or a live backup path if all next hops of `selected` are
    /// down.
    fn forwarding_path<'a>(&'a self, prefix: IpNet, selected: &'a Arc<Path>) -> &'a Arc<Path> {
        let has_live_hop =
            |path: &&Arc<Path>| path.target().hops().iter().any(|hop| self.is_live(hop));
        if has_live_hop(&selected) || *selected.target() == Target::Blackhole {
            return selected;
        }
        let routing = &self.snapshot.routing;
        let tables = [&routing.next_hops.live_routes, &routing.fib];
        let paths = tables.into_iter().filter_map(|it| it.get(prefix));
        let backup = paths.min_by_key(|it| (it.distance(), it.origin()));
        backup.filter(has_live_hop).unwrap_or(selected)
    }

    fn is_live(&self, hop: &fib::NextHop) -> bool {
        self.snapshot.routing.next_hops.is_live(types::Hop {
            interface: hop.interface,
            neighbor: hop.gateway.unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        })
    }

    fn fib_route_count(&self, origin: Origin) -> u64 {
        let [configured, dynamic] = &self.fibs;
        // If both tables have a prefix, count only the preferred route.
        let beaten = configured.iter().filter_map(|route| {
            let both = [route.path, dynamic.get(route.prefix)?].into_iter();
            both.map(|path| (path.distance(), path.origin())).max()
        });
        let beaten = beaten.filter(|(_, its)| *its == origin).count();
        (configured.count_by_origin(origin) + dynamic.count_by_origin(origin) - beaten) as u64
    }

    pub(crate) fn origin_summary(
        &self,
        origin: Origin,
        configured: &[ConfiguredRoute],
    ) -> RouteSource {
        let stack = self.snapshot.frr_stack.as_ref();
        let learnt = stack.and_then(|stack| stack.selected_route_counts.get(&origin).copied());
        let configured = configured.iter().filter(|it| it.1.origin() == origin);
        RouteSource {
            origin: origin.as_str().to_owned(),
            routes: (configured.count() + learnt.unwrap_or_default()) as u64,
            in_fib: self.fib_route_count(origin),
            stale: stack.map_or(0, |stack| stack.stale_routes.count_by_origin(origin) as u64),
        }
    }

    /// All connected and static routes with their resolved paths, whether selected or not.
    fn configured_routes(&self) -> Vec<ConfiguredRoute> {
        let (view, intent) = (&self.snapshot, &self.snapshot.intent);
        let connected = routing::compute(&intent.connected_interfaces, &[]).fib;
        let mut all: Vec<_> = connected
            .iter()
            .map(|it| (it.prefix, Path::clone(it.path), None))
            .collect();
        let dependent = view
            .tracked_and_recursive_routes
            .iter()
            .copied()
            .map(StaticRoute::from);
        for route in intent.plain_static_routes.iter().cloned().chain(dependent) {
            let unresolved = intent.connected_and_static_fib.unresolved.iter();
            let mut unresolved = unresolved.chain(&view.unresolved_routes);
            let failure = unresolved.find(|it| it.route == route);
            let obstacle = failure.map(|it| it.reason.to_string());
            let is_it = |path: &&Arc<Path>| {
                (path.origin(), path.distance()) == (Origin::Static, route.distance)
            };
            let live = view.routing.next_hops.live_routes.get(route.prefix);
            let mut paths = self.best_path(route.prefix).into_iter().chain(live);
            let path = match paths.find(is_it) {
                Some(path) => Path::clone(path),
                None => Path::new(
                    Origin::Static,
                    route.distance,
                    fib_target_of_unresolved_route(route.target),
                ),
            };
            all.push((route.prefix, path, obstacle));
        }
        all
    }

    fn route_rows<'a>(
        &self,
        prefix: IpNet,
        path: &Path,
        state_of: impl Fn(Option<&fib::NextHop>) -> &'a str,
    ) -> Vec<Route> {
        let blackhole = Route {
            prefix: prefix.to_string(),
            via: "blackhole".to_owned(),
            interface: None,
            origin: path.origin().as_str().to_owned(),
            distance: path.distance().into(),
            weight: 1,
            since_unix_ms: path
                .learned_at_unix_s()
                .map(|second| u64::from(second) * 1000),
            state: state_of(None).to_owned(),
        };
        let by = |hop: &fib::NextHop| Route {
            via: hop
                .gateway
                .map_or_else(|| "connected".to_owned(), |it| it.to_string()),
            interface: self.interface_names.get(&hop.interface).cloned(),
            weight: hop.weight.into(),
            state: if hop.gateway.is_none() || self.is_live(hop) {
                state_of(Some(hop))
            } else {
                "dead"
            }
            .to_owned(),
            ..blackhole.clone()
        };
        match path.target() {
            Target::Hops(hops) => hops.iter().map(by).collect(),
            Target::Blackhole => vec![blackhole],
        }
    }
}

/// Converts the configured target of an unresolved static route into a FIB target. Interface ID 0, which is never
/// assigned, means unknown.
fn fib_target_of_unresolved_route(target: StaticTarget) -> Target {
    match target {
        StaticTarget::Gateway { gateway, via } => {
            Target::single_hop(via.unwrap_or(Giid(0)), Some(gateway))
        }
        StaticTarget::OnLink(via) => Target::single_hop(via, None),
        StaticTarget::Blackhole => Target::Blackhole,
    }
}
