//! Assigns slots in the next-hop map to neighbours, per configuration generation.

use std::net::IpAddr;
use std::sync::Arc;

use ahash::{HashMap, HashSet};
use types::Giid;
use xdp::{NextHop, NextHops, Place};

use super::attachment::Attachments;
use crate::model::plan::{Interface, Topology};
use crate::neighbors::table::{NeighborKey, NeighborMap};

/// Places of the neighbours that flows were taught for. A place is given once in a configuration: a flow that was
/// taught for it must never find another neighbour there. A neighbour has one more for each peer's waypoint behind it, so
/// that one write takes all flows off a path.
pub(super) struct Directory {
    next_hops: NextHops,
    topology: Arc<Topology>,
    places: HashMap<NeighborKey, HashMap<Option<IpAddr>, Place>>,
    /// The peer paths whose places are empty.
    pub(super) diverted: HashSet<(Giid, IpAddr)>,
    free: std::vec::IntoIter<Place>,
    generation: u16,
    /// Looks since this configuration began.
    age: u32,
}

/// Looks, one a second, before places that are all taken are given anew: a flow is decided again then.
const POLLS_BEFORE_RESET: u32 = 600;

impl Directory {
    pub(super) fn new(next_hops: NextHops, topology: Arc<Topology>) -> Self {
        Self {
            next_hops,
            topology,
            places: HashMap::default(),
            diverted: HashSet::default(),
            free: Vec::new().into_iter(),
            generation: 0,
            age: 0,
        }
    }

    /// Adopts `topology` if it only adds interfaces or addresses, so that offloaded flows stay valid.
    pub(super) fn keeps(&mut self, topology: &Arc<Topology>) -> bool {
        let is_kept = |old: &Interface| {
            topology
                .by_giid(old.plan.giid)
                .is_some_and(|new| forwards_alike(old, new))
        };
        let are_kept = self.topology.interfaces.iter().all(is_kept);
        if are_kept {
            self.topology = Arc::clone(topology);
        }
        are_kept
    }

    /// Begins anew: nothing that was taught before counts.
    pub(super) fn begin(&mut self, topology: Arc<Topology>) {
        self.topology = topology;
        // The number between was everybody's who had to wait.
        self.generation = self.generation.wrapping_add(2);
        self.age = 0;
        self.places.clear();
        self.free = Place::all().collect::<Vec<_>>().into_iter();
    }

    /// Places are never given twice, so years of neighbours that come and go use them up. Returns whether it has
    /// begun anew for that.
    pub(super) fn grow_old(&mut self) -> bool {
        self.age = self.age.saturating_add(1);
        let begins = self.free.len() == 0 && self.age >= POLLS_BEFORE_RESET;
        if begins {
            self.begin(Arc::clone(&self.topology));
        }
        begins
    }

    pub(super) const fn generation(&self) -> u16 {
        self.generation
    }

    /// The place of a neighbour, a new one if need be; `None` when there is none left.
    pub(super) fn place(
        &mut self,
        (neighbor, waypoint): (NeighborKey, Option<IpAddr>),
        neighbors: &NeighborMap,
        members: &Attachments,
    ) -> Option<Place> {
        if let Some(place) = self.places.get(&neighbor).and_then(|it| it.get(&waypoint)) {
            return Some(*place);
        }
        let place = self.free.next()?;
        self.places
            .entry(neighbor)
            .or_default()
            .insert(waypoint, place);
        let next_hop = self.next_hop((&neighbor, waypoint), neighbors, members);
        self.next_hops.set(place, next_hop);
        Some(place)
    }

    /// Writes all places again.
    pub(super) fn renew(&mut self, neighbors: &NeighborMap, members: &Attachments) {
        let all = std::mem::take(&mut self.places);
        for (neighbor, places) in &all {
            for (waypoint, place) in places {
                let next_hop = self.next_hop((neighbor, *waypoint), neighbors, members);
                self.next_hops.set(*place, next_hop);
            }
        }
        self.places = all;
    }

    pub(super) fn take_used(&self, neighbor: &NeighborKey) -> bool {
        let places = self
            .places
            .get(neighbor)
            .into_iter()
            .flat_map(|it| it.values());
        places
            .filter(|place| self.next_hops.take_used(**place))
            .count()
            > 0
    }

    fn next_hop(
        &self,
        (neighbor, waypoint): (&NeighborKey, Option<IpAddr>),
        neighbors: &NeighborMap,
        members: &Attachments,
    ) -> Option<NextHop> {
        if waypoint.is_some_and(|it| self.diverted.contains(&(neighbor.interface, it))) {
            return None;
        }
        let interface = self.topology.by_giid(neighbor.interface)?;
        let member = members.get(&neighbor.interface)?.as_ref().ok()?;
        let known = neighbors.get(neighbor)?;
        (!member.is_borrowed).then(|| NextHop {
            egress: member.place,
            xdp_cpus: member.xdp_cpus,
            to_peer: waypoint.is_some(),
            dst: known.mac(),
            src: interface.forwarding_mac(neighbor.ip),
            own: interface.mac,
            mtu: interface.plan.mtu,
        })
    }
}

/// Whether the flows and next hops of `old` are also right for `new`.
fn forwards_alike(old: &Interface, new: &Interface) -> bool {
    let facts = |Interface { plan, mac, .. }: &Interface| {
        let link = (
            plan.vlan,
            plan.mtu,
            *mac,
            plan.virtual_mac_v4,
            plan.virtual_mac_v6,
        );
        (
            link,
            plan.shared,
            plan.group,
            plan.source_nat,
            plan.tenant.clone(),
        )
    };
    facts(old) == facts(new)
        && old
            .plan
            .addresses
            .iter()
            .all(|it| new.plan.addresses.contains(it))
}
