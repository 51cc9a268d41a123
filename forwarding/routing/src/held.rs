//! The routes that have lost their source, and which of their next hops are still stale.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fib::{Fib, NextHop, Origin, Path, Target};
use ipnet::IpNet;
use types::Giid;

use crate::neighbors::Gateway;

/// The three tables start as clones of one, and share its nodes.
#[derive(Debug, Default)]
pub(crate) struct HeldRoutes {
    /// The routes as they were when their source was lost.
    copies: Fib,
    /// The next hops of `copies` that have been neither announced again nor released.
    stale: Fib,
    /// The routes of `copies` for whose prefix nothing has been announced.
    unannounced: Fib,
    /// The gateways of `copies` that have not been released, each with the number of routes in which it is stale.
    gateways: BTreeMap<(Origin, Gateway), usize>,
    reduced_paths: ReducedPaths,
}

/// The paths that were made by leaving out next hops. The routes of a full table share a few.
#[derive(Debug, Default)]
struct ReducedPaths(BTreeSet<Arc<Path>>);

impl HeldRoutes {
    /// Holds all `routes`.
    pub(crate) fn of(routes: &Fib) -> Self {
        let mut held = Self {
            copies: routes.clone(),
            stale: routes.clone(),
            unannounced: routes.clone(),
            ..Self::default()
        };
        for route in routes.iter() {
            held.count_gateways(route.path, 1);
        }
        held
    }

    pub(crate) fn hold(&mut self, prefix: IpNet, path: &Arc<Path>) {
        self.copies.set(prefix, Some(Arc::clone(path)));
        self.unannounced.set(prefix, Some(Arc::clone(path)));
        self.set_stale(prefix, Some(Arc::clone(path)));
    }

    pub(crate) const fn stale(&self) -> &Fib {
        &self.stale
    }

    /// The gateways of `origin` that have not been released, each with whether it is still stale in some route.
    pub(crate) fn gateways(&self, origin: Origin) -> impl Iterator<Item = (Gateway, bool)> {
        let own = self
            .gateways
            .iter()
            .filter(move |((of, _), _)| *of == origin);
        own.map(|((_, gateway), routes)| (*gateway, *routes > 0))
    }

    pub(crate) fn holds_gateway(&self, origin: Origin, gateway: Gateway) -> bool {
        self.gateways.contains_key(&(origin, gateway))
    }

    /// Records zebra's path for `prefix`, whose next hops are not stale. Returns whether that is progress of the hold:
    /// the first announcement of a held prefix or next hop.
    pub(crate) fn confirm(&mut self, prefix: IpNet, announced: Option<&Path>) -> bool {
        let Some(copy) = self.copies.get(prefix) else {
            return false;
        };
        let is_first = announced.is_some() && self.unannounced.set(prefix, None).is_some();
        let (origin, stale) = (copy.origin(), self.stale.get(prefix));
        // OSPF computes a next hop from the LSAs of other routers, so it can come and go before its neighbour returns.
        let is_provisional = origin == Origin::Ospf && !copy.target().hops().is_empty();
        let Some(open) = is_provisional.then_some(copy).or(stale) else {
            return false;
        };
        let announced = announced.filter(|it| it.origin() == origin);
        let is_unanswered = |hop: &NextHop| {
            stale.is_some_and(|it| has_hop(it, hop))
                || Gateway::of(hop).is_some_and(|it| self.gateways.contains_key(&(origin, it)))
        };
        let left = match announced {
            Some(announced) if announced.eq_ignoring_age(open) => None,
            Some(_) | None => self.reduced_paths.reduce(open, |hop| {
                is_unanswered(hop) && !announced.is_some_and(|it| has_hop(it, hop))
            }),
        };
        let (was_stale, is_changed) = (stale.is_some(), left.as_ref() != stale);
        if is_changed {
            self.set_stale(prefix, left);
        }
        was_stale && (is_first || is_changed && !is_provisional)
    }

    /// Gives up the stale next hops of `origin` through `gateways`, in at most one pass. Returns the changed prefixes.
    pub(crate) fn release(&mut self, origin: Origin, gateways: &BTreeSet<Gateway>) -> Vec<IpNet> {
        let counts = gateways
            .iter()
            .filter_map(|it| self.gateways.get(&(origin, *it)));
        let mut changed = Vec::new();
        if counts.sum::<usize>() > 0 {
            let is_kept = |hop: &NextHop| Gateway::of(hop).is_none_or(|it| !gateways.contains(&it));
            let stale = self.stale.clone();
            for route in stale.iter().filter(|it| it.path.origin() == origin) {
                if !route.path.target().hops().iter().all(is_kept) {
                    let left = self.reduced_paths.reduce(route.path, is_kept);
                    self.set_stale(route.prefix, left);
                    changed.push(route.prefix);
                }
            }
        }
        for gateway in gateways {
            self.gateways.remove(&(origin, *gateway));
        }
        changed
    }

    /// Gives up all that is stale of `origin`, and returns the changed prefixes.
    pub(crate) fn release_all(&mut self, origin: Origin) -> Vec<IpNet> {
        let own = self.stale.iter().filter(|it| it.path.origin() == origin);
        let changed: Vec<_> = own.map(|it| it.prefix).collect();
        for prefix in &changed {
            self.stale.set(*prefix, None);
        }
        self.gateways.retain(|(of, _), _| *of != origin);
        if self.stale.is_empty() && self.gateways.is_empty() {
            *self = Self::default();
        } else {
            for route in self
                .copies
                .clone()
                .iter()
                .filter(|it| it.path.origin() == origin)
            {
                self.copies.set(route.prefix, None);
            }
        }
        changed
    }

    /// The path that forwards to `prefix`, given zebra's current one.
    ///
    /// While a next hop is stale, zebra may have selected a mere backup. So the route keeps to the next hops of its copy
    /// that are stale or announced, unless all their links are down.
    pub(crate) fn forwarding_path(
        &mut self,
        prefix: IpNet,
        announced: Option<Arc<Path>>,
        links_down: &BTreeSet<Giid>,
    ) -> Option<Arc<Path>> {
        let Some(stale) = self.stale.get(prefix).cloned() else {
            return announced;
        };
        let copy = Arc::clone(self.copies.get(prefix).unwrap_or(&stale));
        let confirming = announced.as_ref().filter(|it| it.origin() == copy.origin());
        let held = self.reduced_paths.reduce(&copy, |hop| {
            has_hop(&stale, hop) || confirming.is_some_and(|it| has_hop(it, hop))
        })?;
        let hops = held.target().hops();
        let is_down = !hops.is_empty() && hops.iter().all(|it| links_down.contains(&it.interface));
        announced.filter(|_| is_down).or(Some(held))
    }

    fn set_stale(&mut self, prefix: IpNet, path: Option<Arc<Path>>) {
        if let Some(path) = &path {
            self.count_gateways(path, 1);
        }
        if let Some(before) = self.stale.set(prefix, path) {
            self.count_gateways(&before, -1);
        }
    }

    fn count_gateways(&mut self, path: &Path, change: isize) {
        for gateway in path.target().hops().iter().filter_map(Gateway::of) {
            let routes = self.gateways.entry((path.origin(), gateway)).or_default();
            *routes = routes.saturating_add_signed(change);
        }
    }
}

impl ReducedPaths {
    /// `path` with only the next hops that `is_kept` accepts; `None` if it loses the last one.
    fn reduce(
        &mut self,
        path: &Arc<Path>,
        is_kept: impl Fn(&NextHop) -> bool,
    ) -> Option<Arc<Path>> {
        let hops = path.target().hops();
        if hops.iter().all(&is_kept) {
            return Some(Arc::clone(path));
        }
        let kept: Vec<_> = hops.iter().copied().filter(is_kept).collect();
        if kept.is_empty() {
            return None;
        }
        let reduced = Path::new(path.origin(), path.distance(), Target::Hops(kept))
            .with_learned_time(path.learned_at_unix_s().unwrap_or_default());
        if let Some(known) = self.0.get(&reduced) {
            return Some(Arc::clone(known));
        }
        let reduced = Arc::new(reduced);
        self.0.insert(Arc::clone(&reduced));
        Some(reduced)
    }
}

/// Returns `routes` without the next hops on `interfaces`, and without the routes that have no other.
pub fn without_next_hops_on(interfaces: &[Giid], routes: &Fib) -> Fib {
    let (mut usable, mut paths) = (routes.clone(), ReducedPaths::default());
    if interfaces.is_empty() {
        return usable;
    }
    for route in routes.iter() {
        let left = paths.reduce(route.path, |hop| !interfaces.contains(&hop.interface));
        if left.as_ref() != Some(route.path) {
            usable.set(route.prefix, left);
        }
    }
    usable
}

/// Whether `path` has the next hop `hop`, at any weight.
fn has_hop(path: &Path, hop: &NextHop) -> bool {
    let key = |it: &NextHop| (it.interface, it.gateway);
    let hops = path.target().hops();
    hops.binary_search_by_key(&key(hop), key).is_ok()
}
