//! Where neighbours stand in the program's list, and since which configuration.

use std::sync::Arc;

use ahash::HashMap;
use types::Giid;
use xdp::{NextHop, NextHops, Place};

use super::member::Member;
use crate::neighbors::NeighborMap;
use crate::pending::NeighborKey;
use crate::plan::Topology;

type Members = HashMap<Giid, Result<Member, String>>;

/// Places of the neighbours that flows were taught for. A place is given once in a configuration: a flow that was
/// taught for it must never find another neighbour there.
pub(super) struct Directory {
    next_hops: NextHops,
    topology: Arc<Topology>,
    places: HashMap<NeighborKey, Place>,
    free: std::vec::IntoIter<Place>,
    generation: u16,
    /// Looks since this configuration began.
    age: u32,
}

/// Looks, one a second, before places that are all taken are given anew: a flow is decided again then.
const PATIENCE: u32 = 600;

impl Directory {
    pub(super) fn new(next_hops: NextHops, topology: Arc<Topology>) -> Self {
        Self {
            next_hops,
            topology,
            places: HashMap::default(),
            free: Vec::new().into_iter(),
            generation: 0,
            age: 0,
        }
    }

    /// Goes on with `topology` if its interfaces are those that there were.
    pub(super) fn keeps(&mut self, topology: &Arc<Topology>) -> bool {
        let is_same = self.topology.interfaces == topology.interfaces;
        if is_same {
            self.topology = Arc::clone(topology);
        }
        is_same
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
        let begins = self.free.len() == 0 && self.age >= PATIENCE;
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
        neighbor: NeighborKey,
        neighbors: &NeighborMap,
        members: &Members,
    ) -> Option<Place> {
        if let Some(place) = self.places.get(&neighbor) {
            return Some(*place);
        }
        let place = self.free.next()?;
        self.places.insert(neighbor, place);
        let next_hop = self.next_hop(&neighbor, neighbors, members);
        self.next_hops.set(place, next_hop);
        Some(place)
    }

    /// Writes all places again.
    pub(super) fn renew(&mut self, neighbors: &NeighborMap, members: &Members) {
        let places = std::mem::take(&mut self.places);
        for (neighbor, place) in &places {
            let next_hop = self.next_hop(neighbor, neighbors, members);
            self.next_hops.set(*place, next_hop);
        }
        self.places = places;
    }

    pub(super) fn take_used(&self, neighbor: &NeighborKey) -> bool {
        let place = self.places.get(neighbor);
        place.is_some_and(|place| self.next_hops.take_used(*place))
    }

    fn next_hop(
        &self,
        neighbor: &NeighborKey,
        neighbors: &NeighborMap,
        members: &Members,
    ) -> Option<NextHop> {
        let interface = self.topology.by_giid(neighbor.interface)?;
        let member = members.get(&neighbor.interface)?.as_ref().ok()?;
        let known = neighbors.get(neighbor)?;
        Some(NextHop {
            egress: member.place,
            takes: member.takes?,
            dst: known.mac(),
            src: interface.forwarding_mac(neighbor.ip),
            own: interface.mac,
            mtu: interface.plan.mtu,
        })
    }
}
