//! Decides whose next hop a gateway is, and whether that neighbour is still awaited.
//!
//! Zebra does not say which neighbour announced a route, so the gateway has to identify it.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use fib::{NextHop, Origin};
use types::{Giid, Instant};

use crate::compute::is_link_local;

/// A BGP or OSPF neighbour.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Neighbor {
    /// The protocol whose neighbour it is.
    pub origin: Origin,
    /// The neighbour's address.
    pub address: IpAddr,
    /// The link to the neighbour. A BGP neighbour needs none.
    pub interface: Option<Giid>,
}

/// A router on a link.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Gateway {
    /// The link.
    pub interface: Giid,
    /// The router's address on that link.
    pub address: IpAddr,
}

/// Where a BGP neighbour is, and so which next hops it can have supplied.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BgpNeighborLocation {
    /// The neighbour's address.
    pub address: IpAddr,
    /// Whether the neighbour is internal or multihop, so that other routes resolve its next hops.
    pub is_indirect: bool,
    /// The neighbour's own addresses on its link, or else the gateways that lead to it.
    pub gateways: BTreeSet<Gateway>,
}

/// The state of the neighbours during the current hold of each protocol.
#[derive(Debug, Default)]
pub(crate) struct Neighbors {
    pub(crate) bgp_locations: Vec<BgpNeighborLocation>,
    /// The neighbours that have sent their routes to the daemon, and since when. Some routes may not have arrived here.
    settling: BTreeMap<Neighbor, Instant>,
    returned: BTreeSet<Neighbor>,
    unreachable: BTreeSet<Neighbor>,
}

impl Gateway {
    pub(crate) fn of(hop: &NextHop) -> Option<Self> {
        Some(Self {
            interface: hop.interface,
            address: hop.gateway?,
        })
    }

    const fn as_ospf_neighbor(self) -> Neighbor {
        Neighbor {
            origin: Origin::Ospf,
            address: self.address,
            interface: Some(self.interface),
        }
    }
}

impl Neighbor {
    fn is_at(&self, address: IpAddr, interface: Option<Giid>) -> bool {
        self.address == address && self.interface.zip(interface).is_none_or(|(a, b)| a == b)
    }
}

impl BgpNeighborLocation {
    /// Whether the neighbour can supply a gateway that does not lead to itself, as a route server or reflector does.
    fn can_name(&self, gateway: Gateway) -> bool {
        let mut links = self.gateways.iter().map(|it| it.interface);
        self.address.is_ipv6() == gateway.address.is_ipv6()
            && (links.any(|it| it == gateway.interface)
                || self.is_indirect && !is_link_local(gateway.address))
    }
}

impl Neighbors {
    pub(crate) const fn returned(&self) -> &BTreeSet<Neighbor> {
        &self.returned
    }

    pub(crate) const fn unreachable(&self) -> &BTreeSet<Neighbor> {
        &self.unreachable
    }

    pub(crate) fn on_unreachable(&mut self, neighbor: Neighbor) {
        let is_other = |it: &Neighbor| {
            it.origin != neighbor.origin || !it.is_at(neighbor.address, neighbor.interface)
        };
        self.settling.retain(|it, _| is_other(it));
        self.returned.retain(is_other);
        self.unreachable.insert(neighbor);
    }

    /// Records which neighbours of `origin` have now sent their routes to its daemons.
    pub(crate) fn on_heard(&mut self, origin: Origin, heard: &BTreeSet<Neighbor>, now: Instant) {
        self.settling
            .retain(|it, _| it.origin != origin || heard.contains(it));
        for neighbor in heard.difference(&self.returned) {
            self.settling.entry(*neighbor).or_insert(now);
        }
    }

    /// Counts the neighbours of `origin` as returned that were heard at least `settling_time` ago.
    pub(crate) fn settle(&mut self, origin: Origin, settling_time: Duration, now: Instant) {
        self.settling.retain(|neighbor, since| {
            let has_returned = neighbor.origin == origin && now >= *since + settling_time;
            if has_returned {
                self.returned.insert(*neighbor);
                self.unreachable.retain(|it| {
                    it.origin != origin || !it.is_at(neighbor.address, neighbor.interface)
                });
            }
            !has_returned
        });
    }

    /// Awaits all neighbours of `origin` again, except the unreachable ones.
    pub(crate) fn on_restart(&mut self, origin: Origin) {
        self.settling.retain(|it, _| it.origin != origin);
        self.returned.retain(|it| it.origin != origin);
    }

    pub(crate) fn on_end_of_hold(&mut self, origin: Origin) {
        self.on_restart(origin);
        self.unreachable.retain(|it| it.origin != origin);
    }

    pub(crate) fn is_dead(&self, gateway: Gateway) -> bool {
        let mut unreachable = self.unreachable.iter();
        unreachable.any(|it| it.is_at(gateway.address, Some(gateway.interface)))
    }

    /// Whether `gateway` is an OSPF neighbour that has sent its routes to the daemon.
    pub(crate) fn was_heard_by_ospf(&self, gateway: Gateway) -> bool {
        let neighbor = gateway.as_ospf_neighbor();
        self.settling.contains_key(&neighbor) || self.returned.contains(&neighbor)
    }

    /// Whether BGP's next hops through `gateway` may be the result of resolving others.
    pub(crate) fn may_resolve_bgp_next_hops(&self, gateway: Gateway) -> bool {
        let all = self.bgp_locations.iter();
        let mut same_family = all.filter(|it| it.address.is_ipv6() == gateway.address.is_ipv6());
        same_family.clone().all(|it| it.address != gateway.address)
            && same_family.any(|it| it.is_indirect)
    }

    /// Whether every neighbour that can have supplied `gateway` to `origin` has returned or is unreachable. `false` if
    /// none is known.
    pub(crate) fn have_suppliers_answered(&self, origin: Origin, gateway: Gateway) -> bool {
        if origin != Origin::Bgp {
            return origin == Origin::Ospf && self.returned.contains(&gateway.as_ospf_neighbor());
        }
        let all = self.bgp_locations.iter();
        let owners = all.clone().filter(|it| it.gateways.contains(&gateway));
        let mut suppliers: Vec<_> = owners.collect();
        if suppliers.is_empty() {
            suppliers.extend(all.filter(|it| it.can_name(gateway)));
        }
        let has_answered = |supplier: &&BgpNeighborLocation| {
            let mut answered = self.returned.iter().chain(&self.unreachable);
            answered.any(|it| it.origin == origin && it.address == supplier.address)
        };
        !suppliers.is_empty() && suppliers.iter().all(has_answered)
    }
}
