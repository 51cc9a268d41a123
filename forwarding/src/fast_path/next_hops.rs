//! Assigns slots in the next-hop map to neighbours, per configuration generation.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use ahash::{HashMap, HashSet};
use types::{Giid, Host, MacAddr, PacketSender};
use xdp::{NextHop, NextHopSlot, NextHopTable};

use super::attachment::Attachments;
use super::slot_pool::NextHopSlotPool;
use crate::model::plan::{Interface, Topology};
use crate::neighbors::table::{Neighbor, NeighborKey, NeighborMap};

/// Allocates the slots of the next-hop map. A slot is reused only when no offloaded flow refers to it, so a flow never
/// finds another neighbour in it. A neighbour has an extra slot for each SVR waypoint behind it, so that one write
/// diverts all flows of a path.
pub(super) struct NextHopSlots {
    next_hops: NextHopTable,
    topology: Arc<Topology>,
    /// The slots of each neighbour by waypoint, with the host that each is charged to.
    slots: HashMap<NeighborKey, HashMap<Option<IpAddr>, (NextHopSlot, PacketSender)>>,
    /// The SVR paths whose slots are kept empty, so that their flows go to the session processors.
    pub(super) svr_paths_kept_in_user_space: HashSet<(Giid, IpAddr)>,
    pub(super) pool: NextHopSlotPool,
    valid_flow_generation: u16,
    /// The host that was last refused a slot, and the number of refusals that are not reported yet.
    pub(super) last_refused_host_and_count: Option<(Host, u64)>,
}

impl NextHopSlots {
    pub(super) fn new(next_hops: NextHopTable, topology: Arc<Topology>) -> Self {
        Self {
            next_hops,
            topology,
            slots: HashMap::default(),
            svr_paths_kept_in_user_space: HashSet::default(),
            pool: NextHopSlotPool::new(),
            valid_flow_generation: 0,
            last_refused_host_and_count: None,
        }
    }

    /// Adopts `topology` if it only adds interfaces or addresses, so that offloaded flows stay valid.
    pub(super) fn adopt_topology_if_flows_stay_valid(&mut self, topology: &Arc<Topology>) -> bool {
        let is_kept = |old: &Interface| {
            let new = topology.by_giid(old.plan.giid);
            new.is_some_and(|new| are_offloaded_flows_still_valid(old, new))
        };
        let are_kept = self.topology.interfaces.iter().all(is_kept);
        if are_kept {
            self.topology = Arc::clone(topology);
        }
        are_kept
    }

    /// Starts a new generation, which invalidates all offloaded flows and frees all slots.
    pub(super) fn invalidate_flows_and_free_slots(&mut self, topology: Arc<Topology>) {
        self.topology = topology;
        // Skips one number, which `FastPath` uses to suspend all flows during a change.
        self.valid_flow_generation = self.valid_flow_generation.wrapping_add(2);
        self.slots.clear();
        self.pool = NextHopSlotPool::new();
    }

    /// Empties and retires the slots of former neighbours, once more slots are in use than the neighbour table has entries.
    pub(super) fn retire_slots_of_removed_neighbors(&mut self, neighbors: &NeighborMap) {
        if self.pool.unavailable_slot_count() <= neighbor::Settings::MAX_ENTRIES {
            return;
        }
        let absent = self.slots.extract_if(|key, _| neighbors.get(key).is_none());
        for (slot, holder) in absent.flat_map(|(_, it)| it.into_values()) {
            self.next_hops.set(slot, None);
            self.pool.queue_for_reclaim(slot, holder);
        }
    }

    pub(super) const fn valid_flow_generation(&self) -> u16 {
        self.valid_flow_generation
    }

    /// The slot of a neighbour, allocated if necessary; `None` if the neighbour has used its share.
    pub(super) fn slot_for(
        &mut self,
        (mut neighbor, waypoint): (NeighborKey, Option<IpAddr>),
        neighbors: &NeighborMap,
        attachments: &Attachments,
    ) -> Option<NextHopSlot> {
        // All addresses on a PPPoE line or a tunnel have the same next hop, so they share a slot.
        let interface = self.topology.by_giid(neighbor.interface);
        if interface.is_some_and(|it| !it.plan.encapsulation.is_ethernet()) {
            neighbor.ip = Ipv4Addr::UNSPECIFIED.into();
        }
        if let Some((slot, _)) = self.slots.get(&neighbor).and_then(|it| it.get(&waypoint)) {
            return Some(*slot);
        }
        let holder = PacketSender {
            interface: neighbor.interface,
            mac: neighbors
                .get(&neighbor)
                .map_or(MacAddr::ZERO, Neighbor::mac),
            ip: neighbor.ip,
        };
        let slot = match self.pool.allocate(holder) {
            Ok(slot) => slot,
            Err(host) => {
                self.last_refused_host_and_count = Some((
                    host,
                    self.last_refused_host_and_count.map_or(1, |it| it.1 + 1),
                ));
                return None;
            }
        };
        let by_waypoint = self.slots.entry(neighbor).or_default();
        by_waypoint.insert(waypoint, (slot, holder));
        let next_hop = self.next_hop((&neighbor, waypoint), neighbors, attachments);
        self.next_hops.set(slot, next_hop);
        Some(slot)
    }

    pub(super) fn rewrite_all(&mut self, neighbors: &NeighborMap, attachments: &Attachments) {
        let all = std::mem::take(&mut self.slots);
        for (neighbor, slots) in &all {
            for (waypoint, (slot, _)) in slots {
                let next_hop = self.next_hop((neighbor, *waypoint), neighbors, attachments);
                self.next_hops.set(*slot, next_hop);
            }
        }
        self.slots = all;
    }

    pub(super) fn take_neighbor_used_flag(&self, neighbor: &NeighborKey) -> bool {
        let slots = self.slots.get(neighbor).into_iter();
        let slots = slots.flat_map(|it| it.values());
        slots
            .filter(|it| self.next_hops.take_used_flag(it.0))
            .count()
            > 0
    }

    fn next_hop(
        &self,
        (neighbor, waypoint): (&NeighborKey, Option<IpAddr>),
        neighbors: &NeighborMap,
        attachments: &Attachments,
    ) -> Option<NextHop> {
        if waypoint.is_some_and(|it| {
            self.svr_paths_kept_in_user_space
                .contains(&(neighbor.interface, it))
        }) {
            return None;
        }
        let interface = self.topology.by_giid(neighbor.interface)?;
        let attachment = attachments.get(&neighbor.interface)?.as_ref().ok()?;
        let dst_mac = if interface.plan.encapsulation.is_ethernet() {
            neighbors.get(neighbor)?.mac()
        } else {
            interface.plan.encapsulation.remote_mac()?
        };
        (!attachment.uses_peer_link).then(|| NextHop {
            egress: attachment.slot,
            xdp_redirect_cpu_limit: attachment.xdp_redirect_cpu_count,
            is_to_svr_peer: waypoint.is_some(),
            dst_mac,
            src_mac: interface.source_mac_for_forwarding(neighbor.ip),
            device_mac: (!self.topology.forwards_from_one_mac(&interface.plan))
                .then_some(interface.mac),
            mtu: interface.plan.mtu,
        })
    }
}

fn are_offloaded_flows_still_valid(old: &Interface, new: &Interface) -> bool {
    let facts = |Interface { plan, mac, .. }: &Interface| {
        let macs = (
            *mac,
            plan.virtual_mac_v4,
            plan.virtual_mac_v6,
            plan.has_one_mac,
        );
        let role = (plan.shared, plan.group, plan.is_source_nat_enabled);
        let link = (plan.vlan, plan.encapsulation, plan.mtu);
        (link, macs, role, plan.tenant.clone())
    };
    let mut addresses = old.plan.addresses.iter();
    facts(old) == facts(new) && addresses.all(|it| new.plan.addresses.contains(it))
}
