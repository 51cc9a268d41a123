//! The RIB of the node that runs FRR, with route retention during a restart.
//!
//! A next hop is *stale* from the loss of its source (the other node, zebra or its protocol daemon) until it is announced
//! again. It still forwards, and no other announcement displaces it. It is released when its own neighbour has returned
//! without it, BFD finds it dead, or the hold of its protocol ends.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fib::{Fib, Origin, Path};
use ipnet::IpNet;
use types::{Giid, Instant};
use wire::fpm::Message;

use crate::convergence::{
    Convergence, ConvergenceProgress, StaleRouteSweep, SweepCause, longest_pause_in_table,
    settling_time,
};
use crate::held::HeldRoutes;
use crate::neighbors::{BgpNeighborLocation, Gateway, Neighbor, Neighbors};
use crate::selected::{RouteAttributes, ZebraSelectedRoutes, origin_of_protocol};

/// How long a hold lasts after a report that paths are being selected. A busy daemon has 20 s to answer the next poll.
const HOLD_AFTER_SELECTION: Duration = Duration::from_secs(30);

/// An input to the RIB.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Event {
    /// Sets the configured protocols, and the maximum hold time of stale routes.
    Configured(BTreeSet<Origin>, Duration),
    /// The routes that the other node had learnt. Those not already in the RIB are added as stale.
    InheritedRoutes(Fib),
    /// Zebra has connected and will resend all routes. The map translates its interface indexes.
    ZebraConnected(BTreeMap<u32, Giid>),
    /// The connection to zebra was lost.
    ZebraDisconnected,
    /// FPM messages from zebra, with their arrival time in seconds of Unix time.
    FpmMessages(Vec<Message>, u32),
    /// A daemon of this protocol has exited.
    DaemonExited(Origin),
    /// The interfaces whose link is down.
    LinksDown(BTreeSet<Giid>),
    /// Where the configured BGP neighbours are.
    BgpNeighborsLocated(Vec<BgpNeighborLocation>),
    /// BFD has found a neighbour unreachable, which releases its stale next hops. FRR withdraws the others.
    NeighborUnreachable(Neighbor),
    /// Lists the neighbours that have sent all their routes to a protocol's daemons. Those in
    /// [`Rib::returned_neighbors`] may be left out.
    NeighborsHeard {
        /// The protocol.
        origin: Origin,
        /// The neighbours.
        neighbors: BTreeSet<Neighbor>,
        /// The number of the protocol's routes that zebra has selected. Irrelevant without neighbours.
        routes: usize,
    },
    /// The convergence progress that a protocol's daemons report.
    ProgressReported(Origin, ConvergenceProgress),
    /// A timer tick, which removes the stale routes whose hold time has expired.
    Tick,
}

/// The routing information base, with stale-route retention.
#[derive(Debug, Default)]
pub struct Rib {
    /// The routes received on the current zebra connection; `None` while disconnected.
    selected: Option<ZebraSelectedRoutes>,
    learnt: Fib,
    held: HeldRoutes,
    neighbors: Neighbors,
    links_down: BTreeSet<Giid>,
    protocols: BTreeMap<Origin, Convergence>,
    /// The number of daemon exits per protocol. A route with a lower count came from an earlier process.
    daemon_exits: BTreeMap<Origin, u32>,
    hold_time: Duration,
    /// When a stale route of each protocol was last advertised again.
    last_refreshed_at: BTreeMap<Origin, Instant>,
    /// When each protocol last reported [`ConvergenceProgress::Selecting`].
    last_selecting_at: BTreeMap<Origin, Instant>,
    /// The number of routes that each protocol has lost during its current hold.
    routes_removed: BTreeMap<Origin, usize>,
}

impl Rib {
    /// All learnt routes that are used for forwarding, including stale ones.
    pub const fn learnt(&self) -> &Fib {
        &self.learnt
    }

    /// The routes that have stale next hops, with only those.
    pub const fn stale(&self) -> &Fib {
        self.held.stale()
    }

    /// The convergence state of each configured protocol.
    pub const fn protocols(&self) -> &BTreeMap<Origin, Convergence> {
        &self.protocols
    }

    /// The number of routes of `origin` that zebra has selected, whether usable or not.
    pub fn selected_route_count(&self, origin: Origin) -> usize {
        let selected = self.selected.as_ref();
        selected.map_or(0, |it| it.count_by_origin(origin))
    }

    /// Whether zebra is connected.
    pub const fn is_zebra_connected(&self) -> bool {
        self.selected.is_some()
    }

    /// When the hold time of some protocol's stale routes next expires.
    pub fn next_deadline(&self) -> Option<Instant> {
        let origins = self.protocols.keys();
        origins.filter_map(|it| self.hold_deadline(*it)).min()
    }

    /// The neighbours that have become unreachable during the current hold of their protocol's stale routes.
    pub const fn unreachable_neighbors(&self) -> &BTreeSet<Neighbor> {
        self.neighbors.unreachable()
    }

    /// The neighbours whose routes have all arrived during the current hold of their protocol.
    pub const fn returned_neighbors(&self) -> &BTreeSet<Neighbor> {
        self.neighbors.returned()
    }

    /// Whether `origin` is configured and its hold has not ended.
    pub fn is_retaining_stale_routes(&self, origin: Origin) -> bool {
        let protocol = self.protocols.get(&origin);
        protocol.is_some_and(|protocol| protocol.stale_routes_held_since().is_some())
    }

    /// When the hold of a protocol's stale routes expires. It lasts while the routes of a large table keep arriving.
    fn hold_deadline(&self, origin: Origin) -> Option<Instant> {
        let usual = self.protocols.get(&origin)?.stale_routes_held_since()? + self.hold_time;
        let pause = longest_pause_in_table(self.selected_route_count(origin));
        let refreshed = self.last_refreshed_at.get(&origin).map(|at| *at + pause);
        let selecting = self.last_selecting_at.get(&origin);
        let selecting = selecting.map(|at| *at + HOLD_AFTER_SELECTION);
        Some(usual).max(refreshed).max(selecting)
    }

    /// Processes one RIB event, and returns a report for each protocol whose hold it ends.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<StaleRouteSweep> {
        match event {
            Event::Configured(configured, hold) => self.configure(&configured, hold, now),
            Event::InheritedRoutes(routes) => {
                self.add_inherited_routes(&routes);
                self.release_answered_next_hops();
            }
            Event::LinksDown(links) => self.set_links_down(links),
            Event::BgpNeighborsLocated(locations) => {
                self.neighbors.bgp_locations = locations;
                self.release_answered_next_hops();
            }
            Event::NeighborUnreachable(neighbor) => {
                if self.is_retaining_stale_routes(neighbor.origin) {
                    self.neighbors.on_unreachable(neighbor);
                    self.release_answered_next_hops();
                }
            }
            Event::NeighborsHeard {
                origin,
                neighbors,
                routes,
            } => self.on_neighbors_heard(origin, &neighbors, routes, now),
            Event::ZebraConnected(devices) => {
                self.mark_all_stale(Some(ZebraSelectedRoutes::new(devices)), now);
            }
            Event::ZebraDisconnected => self.mark_all_stale(None, now),
            Event::FpmMessages(messages, unix_s) => self.apply_messages(messages, unix_s, now),
            Event::DaemonExited(origin) => {
                *self.daemon_exits.entry(origin).or_default() += 1;
                self.neighbors.on_restart(origin);
                if let Some(protocol) = self.protocols.get_mut(&origin) {
                    protocol.restart(now);
                }
            }
            Event::ProgressReported(origin, progress) => {
                if progress == ConvergenceProgress::Selecting {
                    self.last_selecting_at.insert(origin, now);
                }
                let progress = self.with_awaited_gateways(origin, progress);
                let arrived = self.selected.as_ref().map(|it| it.count_by_origin(origin));
                if let Some((protocol, arrived)) = self.protocols.get_mut(&origin).zip(arrived)
                    && protocol.on_progress((origin, progress), arrived, now)
                {
                    return vec![self.sweep_stale_routes(origin, SweepCause::Converged, now)];
                }
            }
            Event::Tick => {}
        }
        self.sweep_overdue_stale_routes(now)
    }

    fn configure(&mut self, configured: &BTreeSet<Origin>, hold_time: Duration, now: Instant) {
        self.hold_time = hold_time;
        for origin in Origin::ALL {
            if configured.contains(&origin) {
                let protocol = self.protocols.entry(origin);
                protocol.or_insert_with(|| Convergence::initial(now));
                continue;
            }
            let was_configured = self.protocols.remove(&origin).is_some();
            if self.learnt.count_by_origin(origin) > 0 {
                // The sweep that follows removes them.
                for route in self.learnt.iter().filter(|it| it.path.origin() == origin) {
                    self.held.hold(route.prefix, route.path);
                }
            } else if was_configured {
                self.sweep_stale_routes(origin, SweepCause::NotConfigured, now);
            }
        }
    }

    fn mark_all_stale(&mut self, selected: Option<ZebraSelectedRoutes>, now: Instant) {
        // Nothing can have been announced while zebra was not connected.
        if core::mem::replace(&mut self.selected, selected).is_some() {
            self.held = HeldRoutes::of(&self.learnt);
        }
        for (origin, protocol) in &mut self.protocols {
            protocol.restart(now);
            self.neighbors.on_restart(*origin);
        }
    }

    fn add_inherited_routes(&mut self, routes: &Fib) {
        if routes.checksum() == self.learnt.checksum() {
            return;
        }
        let is_held =
            |origin| routes.count_by_origin(origin) == 0 || self.is_retaining_stale_routes(origin);
        if self.learnt.is_empty() && Origin::ALL.into_iter().all(is_held) {
            // On a takeover the RIB is empty, so the tables are shared instead of copied.
            (self.learnt, self.held) = (routes.clone(), HeldRoutes::of(routes));
            return;
        }
        for route in routes.iter() {
            if self.is_retaining_stale_routes(route.path.origin())
                && self.learnt.get(route.prefix).is_none()
            {
                self.learnt.set(route.prefix, Some(Arc::clone(route.path)));
                self.held.hold(route.prefix, route.path);
            }
        }
    }

    fn set_links_down(&mut self, links: BTreeSet<Giid>) {
        if links == self.links_down {
            return;
        }
        self.links_down = links;
        for route in self.held.stale().clone().iter() {
            let announced = self.announced_path(route.prefix);
            self.update_learnt(route.prefix, announced);
        }
    }

    fn on_neighbors_heard(
        &mut self,
        origin: Origin,
        neighbors: &BTreeSet<Neighbor>,
        routes: usize,
        now: Instant,
    ) {
        if !self.is_retaining_stale_routes(origin) || self.selected.is_none() {
            return;
        }
        self.neighbors.on_heard(origin, neighbors, now);
        let needed = settling_time(origin, routes);
        let refreshed_at = self.last_refreshed_at.get(&origin);
        if self.selected_route_count(origin) >= routes
            && refreshed_at.is_none_or(|at| now >= *at + needed)
        {
            self.neighbors.settle(origin, needed, now);
        }
        self.release_answered_next_hops();
    }

    /// Releases the stale next hops that are dead, or whose neighbours have returned.
    fn release_answered_next_hops(&mut self) {
        // BGP's next hops may wait for OSPF's.
        for origin in [Origin::Ospf, Origin::Bgp] {
            let gateways = self.held.gateways(origin).map(|(gateway, _)| gateway);
            let answered = gateways.filter(|&gateway| {
                self.neighbors.is_dead(gateway)
                    || self.neighbors.have_suppliers_answered(origin, gateway)
                        && !self.waits_for_ospf(origin, gateway)
            });
            let answered = answered.collect();
            let changed = self.held.release(origin, &answered);
            self.update_released_routes(origin, changed);
        }
    }

    /// Whether the routes of `origin` through `gateway` cannot come back before a neighbour has returned to OSPF.
    fn waits_for_ospf(&self, origin: Origin, gateway: Gateway) -> bool {
        match origin {
            Origin::Ospf => !self.neighbors.was_heard_by_ospf(gateway),
            Origin::Bgp => {
                self.held.holds_gateway(Origin::Ospf, gateway)
                    && self.neighbors.may_resolve_bgp_next_hops(gateway)
            }
            Origin::Connected | Origin::Static | Origin::Isis | Origin::Rip | Origin::Other => {
                false
            }
        }
    }

    /// A restarted OSPF daemon does not know which neighbours it had, so it may report completion without some.
    fn with_awaited_gateways(
        &self,
        origin: Origin,
        progress: ConvergenceProgress,
    ) -> ConvergenceProgress {
        let gateways = self.held.gateways(origin);
        let awaited =
            gateways.filter(|&(it, is_stale)| is_stale && self.waits_for_ospf(origin, it));
        let awaited: Vec<_> = awaited
            .map(|(gateway, _)| format!("OSPF neighbor {}", gateway.address))
            .collect();
        match progress {
            ConvergenceProgress::Complete { .. } if !awaited.is_empty() => {
                ConvergenceProgress::Waiting(awaited)
            }
            ConvergenceProgress::Complete { .. }
            | ConvergenceProgress::Selecting
            | ConvergenceProgress::Waiting(_) => progress,
        }
    }

    fn update_released_routes(&mut self, origin: Origin, prefixes: Vec<IpNet>) {
        let before = self.learnt.count_by_origin(origin);
        let is_configured = self.protocols.contains_key(&origin);
        for prefix in prefixes {
            let announced = self.announced_path(prefix);
            let announced = announced.filter(|it| is_configured || it.origin() != origin);
            self.update_learnt(prefix, announced);
        }
        *self.routes_removed.entry(origin).or_default() +=
            before.saturating_sub(self.learnt.count_by_origin(origin));
    }

    fn announced_path(&mut self, prefix: IpNet) -> Option<Arc<Path>> {
        self.selected.as_mut()?.path_of(prefix)
    }

    /// Sets the route of `prefix` from its stale next hops and the path that zebra has `announced`.
    fn update_learnt(&mut self, prefix: IpNet, announced: Option<Arc<Path>>) {
        let path = self
            .held
            .forwarding_path(prefix, announced, &self.links_down);
        // An unchanged route keeps its age, and causes no update.
        let both = self.learnt.get(prefix).zip(path.as_ref());
        if !both.is_some_and(|(known, path)| known.eq_ignoring_age(path)) {
            self.learnt.set(prefix, path);
        }
    }

    fn apply_messages(&mut self, messages: Vec<Message>, unix_s: u32, now: Instant) {
        let Some(mut selected) = self.selected.take() else {
            return;
        };
        selected.set_timestamp_for_new_routes(unix_s);
        for message in messages {
            match message {
                Message::NextHopUpdate(id, object) => selected.set_next_hop_object(id, object),
                Message::Withdrawal(prefix) => self.withdraw(&mut selected, prefix, now),
                Message::Route {
                    prefix,
                    protocol,
                    via,
                } => match origin_of_protocol(protocol) {
                    None => self.withdraw(&mut selected, prefix, now),
                    Some(origin) => {
                        let attributes = RouteAttributes {
                            origin,
                            daemon_exit_count_when_learnt: self.daemon_exit_count(origin),
                            is_v6: prefix.addr().is_ipv6(),
                            via,
                        };
                        self.hold_if_daemon_exited(prefix, selected.get(prefix));
                        self.install(prefix, selected.insert(prefix, attributes), now);
                    }
                },
            }
        }
        for (prefix, path) in selected.resolve_changed_routes() {
            self.install(prefix, path, now);
        }
        self.selected = Some(selected);
    }

    fn daemon_exit_count(&self, origin: Origin) -> u32 {
        self.daemon_exits.get(&origin).copied().unwrap_or(0)
    }

    /// Holds the route of `prefix` if zebra replaces or withdraws one that came from a daemon that has since exited. No
    /// neighbour has withdrawn its next hops.
    fn hold_if_daemon_exited(&mut self, prefix: IpNet, replaced: Option<&RouteAttributes>) {
        let is_orphaned = replaced.is_some_and(|it| {
            it.daemon_exit_count_when_learnt < self.daemon_exit_count(it.origin)
                && self.is_retaining_stale_routes(it.origin)
        });
        if is_orphaned && let Some(path) = self.learnt.get(prefix) {
            self.held.hold(prefix, path);
        }
    }

    /// Applies zebra's `path` for `prefix`; `None` if it has no usable next hop.
    fn install(&mut self, prefix: IpNet, path: Option<Arc<Path>>, now: Instant) {
        if self.held.confirm(prefix, path.as_deref())
            && let Some(path) = &path
            && let Some(protocol) = self.protocols.get_mut(&path.origin())
        {
            protocol.on_route_refreshed(now);
            self.last_refreshed_at.insert(path.origin(), now);
        }
        self.update_learnt(prefix, path);
    }

    fn withdraw(&mut self, selected: &mut ZebraSelectedRoutes, prefix: IpNet, now: Instant) {
        if let Some(attributes) = selected.remove(prefix) {
            self.hold_if_daemon_exited(prefix, Some(&attributes));
            self.install(prefix, None, now);
        }
    }

    fn sweep_overdue_stale_routes(&mut self, now: Instant) -> Vec<StaleRouteSweep> {
        let mut sweeps = Vec::new();
        for origin in Origin::ALL {
            let cause = match self.protocols.get(&origin) {
                None => {
                    (self.stale().count_by_origin(origin) > 0).then_some(SweepCause::NotConfigured)
                }
                Some(protocol) => self
                    .hold_deadline(origin)
                    .filter(|deadline| now >= *deadline)
                    .map(|_| SweepCause::HoldTimeExpired(protocol.unmet_conditions())),
            };
            sweeps.extend(cause.map(|cause| self.sweep_stale_routes(origin, cause, now)));
        }
        sweeps
    }

    fn sweep_stale_routes(
        &mut self,
        origin: Origin,
        cause: SweepCause,
        now: Instant,
    ) -> StaleRouteSweep {
        let changed = self.held.release_all(origin);
        self.update_released_routes(origin, changed);
        self.neighbors.on_end_of_hold(origin);
        let protocol = self.protocols.get_mut(&origin);
        let before =
            protocol.map(|it| core::mem::replace(it, Convergence::Converged { since: now }));
        let since = before.and_then(|before| before.stale_routes_held_since());
        StaleRouteSweep {
            origin,
            cause,
            retention_time: now.saturating_since(since.unwrap_or(now)),
            routes_removed: self.routes_removed.remove(&origin).unwrap_or_default(),
            routes_kept: self.learnt.count_by_origin(origin),
        }
    }
}
