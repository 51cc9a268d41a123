//! The RIB of the node that runs FRR, with route retention during a restart.
//!
//! A route is *stale* from the loss of its source (the other node, zebra or its protocol daemon) until it is advertised
//! again. Stale routes still forward. They are removed when their protocol converges, the hold time expires or BFD finds
//! their gateway unreachable.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use fib::{Fib, NextHop, Origin, Path, Target};
use ipnet::IpNet;
use types::{Giid, Instant};
use wire::fpm::Message;

use crate::convergence::{
    Convergence, ConvergenceProgress, StaleRouteSweep, SweepCause, longest_pause_in_table,
};
use crate::selected::{RouteAttributes, ZebraSelectedRoutes, origin_of_protocol};

/// A routing neighbour whose BFD session has failed.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct UnreachableNeighbor {
    /// The protocol whose neighbour it is.
    pub origin: Origin,
    /// The neighbour's address.
    pub address: IpAddr,
    /// The link to the neighbour; `None` if the session is multihop.
    pub interface: Option<Giid>,
}

impl UnreachableNeighbor {
    fn is_gateway_of(&self, hop: &NextHop) -> bool {
        hop.gateway == Some(self.address) && self.interface.is_none_or(|it| it == hop.interface)
    }
}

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
    /// A neighbour is unreachable, so no stale route of its protocol may use it. FRR withdraws the other routes.
    NeighborUnreachable(UnreachableNeighbor),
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
    /// The learnt routes that are stale: their source was lost, and they have not been advertised again.
    stale: Fib,
    protocols: BTreeMap<Origin, Convergence>,
    /// The number of daemon exits per protocol. A route with a lower count came from an earlier process.
    daemon_exits: BTreeMap<Origin, u32>,
    hold_time: Duration,
    /// When a stale route of each protocol was last advertised again.
    last_refreshed_at: BTreeMap<Origin, Instant>,
    unreachable_neighbors: BTreeSet<UnreachableNeighbor>,
}

impl Rib {
    /// All learnt routes that are used for forwarding, including stale ones.
    pub const fn learnt(&self) -> &Fib {
        &self.learnt
    }

    /// The learnt routes that are stale.
    pub const fn stale(&self) -> &Fib {
        &self.stale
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
    pub const fn unreachable_neighbors(&self) -> &BTreeSet<UnreachableNeighbor> {
        &self.unreachable_neighbors
    }

    /// When the hold of a protocol's stale routes expires. It lasts while the routes of a large table keep arriving.
    fn hold_deadline(&self, origin: Origin) -> Option<Instant> {
        let usual = self.protocols.get(&origin)?.stale_routes_held_since()? + self.hold_time;
        let pause = longest_pause_in_table(self.selected_route_count(origin));
        let refreshed_at = self.last_refreshed_at.get(&origin);
        Some(refreshed_at.map_or(usual, |at| usual.max(*at + pause)))
    }

    /// Processes one RIB event, and returns a report for each protocol whose stale routes it removes.
    pub fn handle(&mut self, event: Event, now: Instant) -> Vec<StaleRouteSweep> {
        match event {
            Event::Configured(configured, hold) => {
                self.hold_time = hold;
                self.protocols.retain(|it, _| configured.contains(it));
                for origin in configured {
                    let protocol = self.protocols.entry(origin);
                    protocol.or_insert_with(|| Convergence::initial(now));
                }
                let all = Origin::ALL.into_iter();
                let removed: Vec<_> = all.filter(|it| !self.protocols.contains_key(it)).collect();
                for origin in removed {
                    self.mark_stale(origin);
                }
            }
            Event::InheritedRoutes(routes) => {
                self.add_inherited_routes(&routes);
                for neighbor in self.unreachable_neighbors.clone() {
                    self.remove_gateway_from_stale_routes(neighbor);
                }
            }
            Event::NeighborUnreachable(neighbor) => {
                if self.is_retaining_stale_routes(neighbor.origin) {
                    self.unreachable_neighbors.insert(neighbor);
                    self.remove_gateway_from_stale_routes(neighbor);
                }
            }
            Event::ZebraConnected(devices) => {
                self.mark_all_stale(Some(ZebraSelectedRoutes::new(devices)), now);
            }
            Event::ZebraDisconnected => self.mark_all_stale(None, now),
            Event::FpmMessages(messages, unix_s) => self.apply_messages(messages, unix_s, now),
            Event::DaemonExited(origin) => {
                *self.daemon_exits.entry(origin).or_default() += 1;
                if let Some(protocol) = self.protocols.get_mut(&origin) {
                    protocol.restart(now);
                }
            }
            Event::ProgressReported(origin, progress) => {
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

    fn mark_all_stale(&mut self, selected: Option<ZebraSelectedRoutes>, now: Instant) {
        self.selected = selected;
        self.stale = self.learnt.clone();
        for protocol in self.protocols.values_mut() {
            protocol.restart(now);
        }
    }

    fn is_retaining_stale_routes(&self, origin: Origin) -> bool {
        let protocol = self.protocols.get(&origin);
        protocol.is_some_and(|protocol| protocol.stale_routes_held_since().is_some())
    }

    fn add_inherited_routes(&mut self, routes: &Fib) {
        if routes.checksum() == self.learnt.checksum() {
            return;
        }
        let is_held =
            |origin| routes.count_by_origin(origin) == 0 || self.is_retaining_stale_routes(origin);
        if self.learnt.is_empty() && Origin::ALL.into_iter().all(is_held) {
            // On a takeover the RIB is empty, so the tables are shared instead of copied.
            (self.learnt, self.stale) = (routes.clone(), routes.clone());
            return;
        }
        for route in routes.iter() {
            if self.is_retaining_stale_routes(route.path.origin())
                && self.learnt.get(route.prefix).is_none()
            {
                self.learnt.set(route.prefix, Some(Arc::clone(route.path)));
                self.stale.set(route.prefix, Some(Arc::clone(route.path)));
            }
        }
    }

    /// Removes `neighbor` from the next hops of its protocol's stale routes, and removes those that have no other.
    fn remove_gateway_from_stale_routes(&mut self, neighbor: UnreachableNeighbor) {
        let (origin, stale) = (neighbor.origin, self.stale.clone());
        // The routes share a few paths.
        let mut reduced_paths = BTreeMap::new();
        for route in stale.iter().filter(|it| it.path.origin() == origin) {
            let (hops, distance) = (route.path.target().hops(), route.path.distance());
            let other_hops = || hops.iter().filter(|it| !neighbor.is_gateway_of(it));
            match other_hops().count() {
                count if count == hops.len() => {}
                0 => self.remove_stale_route(route.prefix, origin),
                _ => {
                    let path = reduced_paths.entry((hops, distance)).or_insert_with(|| {
                        let target = Target::Hops(other_hops().copied().collect());
                        Arc::new(Path::new(origin, distance, target))
                    });
                    self.stale.set(route.prefix, Some(Arc::clone(path)));
                    self.learnt.set(route.prefix, Some(Arc::clone(path)));
                }
            }
        }
    }

    /// Replaces a stale route of `origin` by the route of another protocol that it has hidden, if there is one.
    fn remove_stale_route(&mut self, prefix: IpNet, origin: Origin) {
        let next_best = self.selected.as_mut().and_then(|it| it.path_of(prefix));
        self.stale.set(prefix, None);
        let next_best = next_best.filter(|path| path.origin() != origin);
        self.learnt.set(prefix, next_best);
    }

    /// Marks all routes of a protocol that is not configured as stale, so that they are swept.
    fn mark_stale(&mut self, origin: Origin) {
        if self.learnt.count_by_origin(origin) == 0 {
            return;
        }
        for route in self.learnt.iter().filter(|it| it.path.origin() == origin) {
            self.stale.set(route.prefix, Some(Arc::clone(route.path)));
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
                Message::Withdrawal(prefix) => self.withdraw(&mut selected, prefix),
                Message::Route {
                    prefix,
                    protocol,
                    via,
                } => match origin_of_protocol(protocol) {
                    None => self.withdraw(&mut selected, prefix),
                    Some(origin) => {
                        let attributes = RouteAttributes {
                            origin,
                            daemon_exit_count_when_learnt: self.daemon_exit_count(origin),
                            is_v6: prefix.addr().is_ipv6(),
                            via,
                        };
                        // This route may only be replacing one whose daemon has exited.
                        let before = selected.get(prefix);
                        if before
                            .is_some_and(|it| it.origin != origin && self.is_from_exited_daemon(it))
                        {
                            self.withdraw(&mut selected, prefix);
                        }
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

    /// Whether a route came from a daemon that has since exited, while the restarted daemon has not converged.
    fn is_from_exited_daemon(&self, attributes: &RouteAttributes) -> bool {
        attributes.daemon_exit_count_when_learnt < self.daemon_exit_count(attributes.origin)
            && self.is_retaining_stale_routes(attributes.origin)
    }

    fn install(&mut self, prefix: IpNet, path: Option<Arc<Path>>, now: Instant) {
        let Some(path) = path else {
            // Keep a stale route, because the new route's next hops may still arrive.
            if self.stale.get(prefix).is_none() {
                self.learnt.set(prefix, None);
            }
            return;
        };
        // Do not replace a stale BGP route with an OSPF route just because OSPF has reconverged first.
        let stale = self.stale.get(prefix);
        if stale.is_some_and(|stale| stale.distance() < path.distance()) {
            return;
        }
        if self.stale.set(prefix, None).is_some()
            && let Some(protocol) = self.protocols.get_mut(&path.origin())
        {
            protocol.on_route_refreshed(now);
            self.last_refreshed_at.insert(path.origin(), now);
        }
        // An unchanged route keeps its age, and causes no update.
        let known = self.learnt.get(prefix);
        if !known.is_some_and(|known| known.eq_ignoring_age(&path)) {
            self.learnt.set(prefix, Some(path));
        }
    }

    fn withdraw(&mut self, selected: &mut ZebraSelectedRoutes, prefix: IpNet) {
        let Some(attributes) = selected.remove(prefix) else {
            return;
        };
        if self.is_from_exited_daemon(&attributes) {
            // Zebra withdraws the routes of a daemon that has exited. Retain them: no neighbour has withdrawn them.
            self.stale.set(prefix, self.learnt.get(prefix).cloned());
        } else if self.stale.get(prefix).is_none() {
            self.learnt.set(prefix, None);
        }
    }

    fn sweep_overdue_stale_routes(&mut self, now: Instant) -> Vec<StaleRouteSweep> {
        let mut sweeps = Vec::new();
        for origin in Origin::ALL {
            let cause = match self.protocols.get(&origin) {
                None => {
                    (self.stale.count_by_origin(origin) > 0).then_some(SweepCause::NotConfigured)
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
        let stale = self.stale.clone();
        for route in stale.iter().filter(|route| route.path.origin() == origin) {
            self.remove_stale_route(route.prefix, origin);
        }
        self.unreachable_neighbors.retain(|it| it.origin != origin);
        let protocol = self.protocols.get_mut(&origin);
        let before =
            protocol.map(|it| core::mem::replace(it, Convergence::Converged { since: now }));
        let since = before.and_then(|before| before.stale_routes_held_since());
        StaleRouteSweep {
            origin,
            cause,
            retention_time: now.saturating_since(since.unwrap_or(now)),
            routes_removed: stale.count_by_origin(origin),
            routes_kept: self.learnt.count_by_origin(origin),
        }
    }
}
