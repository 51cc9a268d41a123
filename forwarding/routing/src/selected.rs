//! The selected routes and next-hop objects received on one zebra connection. Object and device IDs
//! are valid only for that connection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fib::{NextHop, Origin, Path, Target};
use ipnet::IpNet;
use types::Giid;
use wire::fpm::{Hop, Object, Protocol, Via};

/// Next hops of one route that are used; the most that FRR is built for.
const MOST_HOPS: usize = 256;

/// The attributes that many routes share.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct RouteAttributes {
    pub(crate) origin: Origin,
    /// How often a daemon of that protocol had ended before.
    pub(crate) life: u32,
    pub(crate) is_v6: bool,
    pub(crate) via: Via,
}

#[derive(Debug, Default)]
pub(crate) struct Selected {
    devices: BTreeMap<u32, Giid>,
    routes: BTreeMap<IpNet, Arc<RouteAttributes>>,
    counts: BTreeMap<Origin, usize>,
    objects: BTreeMap<u32, Object>,
    /// Objects that are not what they were when routes were last resolved.
    changed: BTreeSet<u32>,
    /// Every advice once, with its path if that was made in this second.
    advices: BTreeMap<Arc<RouteAttributes>, Option<Arc<Path>>>,
    unix_s: u32,
}

impl Selected {
    /// Nothing said yet, by a zebra whose devices are these interfaces.
    pub(crate) fn new(devices: BTreeMap<u32, Giid>) -> Self {
        Self {
            devices,
            ..Self::default()
        }
    }

    /// Routes of `origin`, whether they can be used or not.
    pub(crate) fn len_of(&self, origin: Origin) -> usize {
        self.counts.get(&origin).map_or(0, |count| *count)
    }

    /// What comes now is learnt in this second.
    pub(crate) fn begin(&mut self, unix_s: u32) {
        if core::mem::replace(&mut self.unix_s, unix_s) != unix_s {
            self.advices.retain(|advice, path| {
                *path = None;
                Arc::strong_count(advice) > 1
            });
        }
    }

    /// Takes a route; gives its path, if it leads anywhere.
    pub(crate) fn insert(&mut self, prefix: IpNet, advice: RouteAttributes) -> Option<Arc<Path>> {
        let known = self.advices.get_key_value(&advice);
        let advice = known.map_or_else(|| Arc::new(advice), |(known, _)| Arc::clone(known));
        *self.counts.entry(advice.origin).or_default() += 1;
        let before = self.routes.insert(prefix, Arc::clone(&advice));
        self.uncount(before.as_deref());
        self.path(&advice)
    }

    pub(crate) fn get(&self, prefix: IpNet) -> Option<&RouteAttributes> {
        self.routes.get(&prefix).map(Arc::as_ref)
    }

    /// Where the route of `prefix` leads, if there is one and it does.
    pub(crate) fn path_of(&mut self, prefix: IpNet) -> Option<Arc<Path>> {
        let advice = Arc::clone(self.routes.get(&prefix)?);
        self.path(&advice)
    }

    pub(crate) fn remove(&mut self, prefix: IpNet) -> Option<Arc<RouteAttributes>> {
        let before = self.routes.remove(&prefix);
        self.uncount(before.as_deref());
        before
    }

    fn uncount(&mut self, advice: Option<&RouteAttributes>) {
        if let Some(count) = advice.and_then(|advice| self.counts.get_mut(&advice.origin)) {
            *count -= 1;
        }
    }

    pub(crate) fn set_object(&mut self, id: u32, object: Option<Object>) {
        if self.objects.get(&id) != object.as_ref() {
            self.changed.insert(id);
        }
        match object {
            Some(object) => self.objects.insert(id, object),
            None => self.objects.remove(&id),
        };
    }

    /// The routes whose objects have changed, with the paths that they have now.
    pub(crate) fn resolve_again(&mut self) -> Vec<(IpNet, Option<Arc<Path>>)> {
        let changed = core::mem::take(&mut self.changed);
        let is_changed = |id: &u32| match self.objects.get(id) {
            _ if changed.contains(id) => true,
            Some(Object::Group(members)) => members.iter().any(|(id, _)| changed.contains(id)),
            Some(Object::Hop(_) | Object::Blackhole) | None => false,
        };
        let mut paths = BTreeMap::new();
        for advice in self.advices.keys().filter(|_| !changed.is_empty()) {
            if matches!(&advice.via, Via::Object(id) if is_changed(id)) {
                let is_used = Arc::strong_count(advice) > 1;
                paths.insert(Arc::clone(advice), (self.resolve(advice), is_used));
            }
        }
        for (advice, (path, _)) in &paths {
            self.advices.insert(Arc::clone(advice), path.clone());
        }
        // Most objects come before their first route and go after their last one: then no route is looked at.
        if !paths.values().any(|(_, is_used)| *is_used) {
            return Vec::new();
        }
        let routes = self.routes.iter();
        let again =
            routes.filter_map(|(prefix, advice)| Some((*prefix, paths.get(advice)?.0.clone())));
        again.collect()
    }

    fn path(&mut self, advice: &Arc<RouteAttributes>) -> Option<Arc<Path>> {
        if let Some(Some(path)) = self.advices.get(advice) {
            return Some(Arc::clone(path));
        }
        let path = self.resolve(advice);
        self.advices.insert(Arc::clone(advice), path.clone());
        path
    }

    fn resolve(&self, advice: &RouteAttributes) -> Option<Arc<Path>> {
        let hops = match &advice.via {
            Via::Blackhole => None,
            Via::Hops(hops) => Some(hops.clone()),
            Via::Object(id) => match self.objects.get(id)? {
                Object::Blackhole => None,
                Object::Hop(hop) => Some(vec![*hop]),
                Object::Group(members) => Some(self.members(members)),
            },
        };
        let target = match hops {
            None => Target::Blackhole,
            Some(hops) => {
                let usable = hops.iter().filter_map(|hop| self.usable(hop, advice));
                let usable: Vec<_> = usable.take(MOST_HOPS).collect();
                (!usable.is_empty()).then_some(Target::Hops(usable))?
            }
        };
        let path = Path::new(advice.origin, distance(advice.origin), target);
        Some(Arc::new(path.learnt_at(self.unix_s)))
    }

    /// Those that are there already.
    fn members(&self, members: &[(u32, u16)]) -> Vec<Hop> {
        let hop = |&(id, weight): &(u32, u16)| match self.objects.get(&id)? {
            Object::Hop(hop) => Some(Hop { weight, ..*hop }),
            Object::Blackhole | Object::Group(_) => None,
        };
        members.iter().filter_map(hop).collect()
    }

    /// By an interface of ours, to a neighbour of the route's own family.
    fn usable(&self, hop: &Hop, advice: &RouteAttributes) -> Option<NextHop> {
        let suits = hop.gateway.is_none_or(|it| it.is_ipv6() == advice.is_v6);
        suits.then_some(NextHop {
            interface: *self.devices.get(&hop.device)?,
            gateway: hop.gateway,
            weight: hop.weight,
        })
    }
}

/// `None` of what the node knows better itself.
pub(crate) const fn origin(protocol: Protocol) -> Option<Origin> {
    match protocol {
        Protocol::KERNEL | Protocol::STATIC => None,
        Protocol::BGP => Some(Origin::Bgp),
        Protocol::OSPF => Some(Origin::Ospf),
        Protocol::ISIS => Some(Origin::Isis),
        Protocol::RIP | Protocol::RIPNG => Some(Origin::Rip),
        Protocol(_) => Some(Origin::Other),
    }
}

/// Zebra does not say it, so these are the least that each protocol has. It knows the static routes, and sends no route that
/// one of them beats.
const fn distance(origin: Origin) -> u8 {
    match origin {
        Origin::Connected | Origin::Static | Origin::Other => 1,
        Origin::Bgp => 20,
        Origin::Ospf => 110,
        Origin::Isis => 115,
        Origin::Rip => 120,
    }
}
