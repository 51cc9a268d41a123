//! The selected routes and next-hop objects received on one zebra connection. Object and device IDs
//! are valid only for that connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fib::{NextHop, Origin, Path, Target};
use ipnet::IpNet;
use types::Giid;
use wire::fpm::{Hop, NextHopObject, RouteNextHops, RouteProtocol};

/// The maximum number of next hops used per route, which is FRR's own build limit.
const MAX_NEXT_HOPS: usize = 256;

/// The protocol and next hops of a route from zebra, interned because many routes share them.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct RouteAttributes {
    pub(crate) origin: Origin,
    pub(crate) daemon_exit_count_when_learnt: u32,
    pub(crate) is_v6: bool,
    pub(crate) via: RouteNextHops,
}

#[derive(Debug, Default)]
pub(crate) struct ZebraSelectedRoutes {
    devices: BTreeMap<u32, Giid>,
    routes: BTreeMap<IpNet, Arc<RouteAttributes>>,
    routes_per_origin: BTreeMap<Origin, usize>,
    next_hop_objects: BTreeMap<u32, NextHopObject>,
    /// The next-hop objects that have changed since routes were last resolved.
    changed_objects: BTreeSet<u32>,
    /// The interned attribute sets, each with its path if that was resolved in the current second.
    interned: BTreeMap<Arc<RouteAttributes>, Option<Arc<Path>>>,
    unix_s: u32,
}

impl ZebraSelectedRoutes {
    /// Creates an empty table for a zebra connection. `devices` maps its interface indexes to interfaces.
    pub(crate) fn new(devices: BTreeMap<u32, Giid>) -> Self {
        Self {
            devices,
            ..Self::default()
        }
    }

    /// The number of routes of `origin`, whether usable or not.
    pub(crate) fn count_by_origin(&self, origin: Origin) -> usize {
        self.routes_per_origin.get(&origin).copied().unwrap_or(0)
    }

    /// Sets the timestamp for the routes inserted next. If it has changed, clears the cached paths and removes unused
    /// attribute sets.
    pub(crate) fn set_timestamp_for_new_routes(&mut self, unix_s: u32) {
        if core::mem::replace(&mut self.unix_s, unix_s) != unix_s {
            self.interned.retain(|attributes, path| {
                *path = None;
                Arc::strong_count(attributes) > 1
            });
        }
    }

    /// Inserts a route, and returns its path if it has a usable next hop.
    pub(crate) fn insert(
        &mut self,
        prefix: IpNet,
        attributes: RouteAttributes,
    ) -> Option<Arc<Path>> {
        let known = self.interned.get_key_value(&attributes);
        let attributes = known.map_or_else(|| Arc::new(attributes), |(known, _)| Arc::clone(known));
        *self.routes_per_origin.entry(attributes.origin).or_default() += 1;
        let before = self.routes.insert(prefix, Arc::clone(&attributes));
        self.decrement_route_count(before.as_deref());
        self.cached_path(&attributes)
    }

    pub(crate) fn get(&self, prefix: IpNet) -> Option<&RouteAttributes> {
        self.routes.get(&prefix).map(Arc::as_ref)
    }

    /// The path of the route for `prefix`, if there is one with a usable next hop.
    pub(crate) fn path_of(&mut self, prefix: IpNet) -> Option<Arc<Path>> {
        let attributes = Arc::clone(self.routes.get(&prefix)?);
        self.cached_path(&attributes)
    }

    pub(crate) fn remove(&mut self, prefix: IpNet) -> Option<Arc<RouteAttributes>> {
        let before = self.routes.remove(&prefix);
        self.decrement_route_count(before.as_deref());
        before
    }

    fn decrement_route_count(&mut self, attributes: Option<&RouteAttributes>) {
        if let Some(count) = attributes.and_then(|it| self.routes_per_origin.get_mut(&it.origin)) {
            *count -= 1;
        }
    }

    pub(crate) fn set_next_hop_object(&mut self, id: u32, object: Option<NextHopObject>) {
        if self.next_hop_objects.get(&id) != object.as_ref() {
            self.changed_objects.insert(id);
        }
        match object {
            Some(object) => self.next_hop_objects.insert(id, object),
            None => self.next_hop_objects.remove(&id),
        };
    }

    /// Resolves the routes whose next-hop objects have changed, and returns their new paths.
    pub(crate) fn resolve_changed_routes(&mut self) -> Vec<(IpNet, Option<Arc<Path>>)> {
        let changed = core::mem::take(&mut self.changed_objects);
        let is_changed = |id: &u32| match self.next_hop_objects.get(id) {
            _ if changed.contains(id) => true,
            Some(NextHopObject::Group(members)) => {
                members.iter().any(|(id, _)| changed.contains(id))
            }
            Some(NextHopObject::Hop(_) | NextHopObject::Blackhole) | None => false,
        };
        let mut paths = BTreeMap::new();
        for attributes in self.interned.keys().filter(|_| !changed.is_empty()) {
            if matches!(&attributes.via, RouteNextHops::Object(id) if is_changed(id)) {
                let is_used = Arc::strong_count(attributes) > 1;
                paths.insert(Arc::clone(attributes), (self.resolve(attributes), is_used));
            }
        }
        for (attributes, (path, _)) in &paths {
            self.interned.insert(Arc::clone(attributes), path.clone());
        }
        // Most objects are added before their first route and removed after their last, so the routes need no scan.
        if !paths.values().any(|(_, is_used)| *is_used) {
            return Vec::new();
        }
        let routes = self.routes.iter();
        let again = routes
            .filter_map(|(prefix, attributes)| Some((*prefix, paths.get(attributes)?.0.clone())));
        again.collect()
    }

    fn cached_path(&mut self, attributes: &Arc<RouteAttributes>) -> Option<Arc<Path>> {
        if let Some(Some(path)) = self.interned.get(attributes) {
            return Some(Arc::clone(path));
        }
        let path = self.resolve(attributes);
        self.interned.insert(Arc::clone(attributes), path.clone());
        path
    }

    fn resolve(&self, attributes: &RouteAttributes) -> Option<Arc<Path>> {
        let hops = match &attributes.via {
            RouteNextHops::Blackhole => None,
            RouteNextHops::Hops(hops) => Some(hops.clone()),
            RouteNextHops::Object(id) => match self.next_hop_objects.get(id)? {
                NextHopObject::Blackhole => None,
                NextHopObject::Hop(hop) => Some(vec![*hop]),
                NextHopObject::Group(members) => Some(self.group_next_hops(members)),
            },
        };
        let target = match hops {
            None => Target::Blackhole,
            Some(hops) => {
                let usable = hops
                    .iter()
                    .filter_map(|hop| self.convert_to_fib_next_hop(hop, attributes));
                let usable: Vec<_> = usable.take(MAX_NEXT_HOPS).collect();
                (!usable.is_empty()).then_some(Target::Hops(usable))?
            }
        };
        let origin = attributes.origin;
        let path = Path::new(origin, default_distance(origin), target);
        Some(Arc::new(path.with_learned_time(self.unix_s)))
    }

    /// The members of a next-hop group that have been received so far.
    fn group_next_hops(&self, members: &[(u32, u16)]) -> Vec<Hop> {
        let hop = |&(id, weight): &(u32, u16)| match self.next_hop_objects.get(&id)? {
            NextHopObject::Hop(hop) => Some(Hop { weight, ..*hop }),
            NextHopObject::Blackhole | NextHopObject::Group(_) => None,
        };
        members.iter().filter_map(hop).collect()
    }

    /// Converts a next hop from zebra into a FIB next hop; `None` if its interface is unknown or its gateway is of
    /// another address family than the route.
    fn convert_to_fib_next_hop(&self, hop: &Hop, attributes: &RouteAttributes) -> Option<NextHop> {
        let gateway = hop.gateway;
        let suits = gateway.is_none_or(|it| it.is_ipv6() == attributes.is_v6);
        suits.then_some(NextHop {
            interface: *self.devices.get(&hop.ifindex)?,
            gateway,
            weight: hop.weight,
        })
    }
}

/// The origin of a zebra route; `None` for kernel and static routes, which the node computes itself.
pub(crate) const fn origin_of_protocol(protocol: RouteProtocol) -> Option<Origin> {
    match protocol {
        RouteProtocol::KERNEL | RouteProtocol::STATIC => None,
        RouteProtocol::BGP => Some(Origin::Bgp),
        RouteProtocol::OSPF => Some(Origin::Ospf),
        RouteProtocol::ISIS => Some(Origin::Isis),
        RouteProtocol::RIP | RouteProtocol::RIPNG => Some(Origin::Rip),
        RouteProtocol(_) => Some(Origin::Other),
    }
}

/// The lowest default administrative distance of a protocol, used because FPM does not carry the real one. Zebra has
/// the static routes too, and sends no route that a static one beats.
const fn default_distance(origin: Origin) -> u8 {
    match origin {
        Origin::Connected | Origin::Static | Origin::Other => 1,
        Origin::Bgp => 20,
        Origin::Ospf => 110,
        Origin::Isis => 115,
        Origin::Rip => 120,
    }
}
