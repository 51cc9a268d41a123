//! Hash tables that find a path in constant time, whatever the number of peers.

use std::net::IpAddr;

use ahash::{HashMap, HashSet};
use svr::Status;
use types::{Endpoint, Giid, Name};
use wire::svr::Capabilities;

use super::PathSnapshot;

/// The positions of a snapshot's paths and of its plan's adjacencies, by each key under which they are looked up.
#[derive(Debug, Default)]
pub(super) struct PathIndex {
    /// The interface and local address of each adjacency, even if it has no path yet.
    pub(super) waypoint_addresses: HashSet<(Giid, IpAddr)>,
    pub(super) adjacencies_by_peer: HashMap<Name, Vec<usize>>,
    pub(super) by_peer: HashMap<Name, Vec<usize>>,
    /// The paths by interface, local address and the source of the peer's hellos.
    pub(super) by_source: HashMap<(Giid, IpAddr, Endpoint), usize>,
    /// The paths by interface, local address and the peer's observed or configured address.
    pub(super) by_remote_address: HashMap<(Giid, IpAddr, IpAddr), usize>,
    pub(super) by_stable_id: HashMap<u64, usize>,
}

impl PathIndex {
    pub(super) fn new(plan: &svr::Plan, paths: &[PathSnapshot]) -> Self {
        let mut index = Self::default();
        for (position, adjacency) in plan.paths.iter().enumerate() {
            let of_peer = index.adjacencies_by_peer.entry(adjacency.peer.clone());
            of_peer.or_default().push(position);
            let local = (adjacency.interface, adjacency.local_ip);
            let local = adjacency.has_local_address().then_some(local);
            index.waypoint_addresses.extend(local);
        }
        let mut ranked: Vec<_> = paths.iter().enumerate().collect();
        for (position, path) in &ranked {
            let of_peer = index.by_peer.entry(path.plan.peer.clone());
            of_peer.or_default().push(*position);
            index
                .by_stable_id
                .entry(path.stable_id)
                .or_insert(*position);
        }
        // Two paths have one endpoint while a NAT reassigns it, or if a peer forges another's address. The later
        // insertion wins, so a working path keeps its endpoint until its own hellos come from elsewhere.
        ranked.sort_by_key(|(_, it)| {
            (
                it.state.status != Status::Down,
                it.state.capabilities != Capabilities::default(),
                core::cmp::Reverse(it.state.peer_endpoint_since),
            )
        });
        for (position, PathSnapshot { plan, state, .. }) in ranked {
            let (interface, local, source) = (plan.interface, plan.local_ip, state.peer_endpoint);
            index.by_source.insert((interface, local, source), position);
            let by_address = &mut index.by_remote_address;
            by_address.insert((interface, local, source.ip), position);
            if !plan.is_learned() {
                let configured = by_address.entry((interface, local, plan.remote_ip));
                configured.or_insert(position);
            }
        }
        index
    }
}
