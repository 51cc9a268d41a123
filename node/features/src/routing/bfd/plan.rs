//! Derives from the configuration which routing neighbours have BFD, with which timers and from which address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ::bfd::SessionKey;
use config::valid::{BgpNeighbor, OspfVersion, RoutingPlacement};
use fib::Fib;
use frr::PuntInterface;
use ipnet::IpNet;
use plan::routes::ConfiguredRouting;
use types::Giid;

/// The transmit and receive interval of a session, and its multiplier.
pub(super) type IntervalAndMultiplier = (Duration, u8);

#[derive(Clone, Copy, Debug)]
struct PlannedBgpNeighbor {
    loopback: Option<IpAddr>,
    timers: Option<IntervalAndMultiplier>,
}

/// This node's routing neighbours. It includes those without `bfd`, whose sessions may outlast the setting.
#[derive(Debug, Default)]
pub(super) struct BfdPlan {
    /// Which nodes run the routing protocols; `None` if there are none.
    pub(super) placement: Option<RoutingPlacement>,
    bgp_neighbors: BTreeMap<SessionKey, PlannedBgpNeighbor>,
    ospf_interfaces: BTreeMap<(Giid, OspfVersion), Option<IntervalAndMultiplier>>,
    interfaces: Vec<PuntInterface>,
    /// The addresses that the routing protocols use on this node, including loopbacks.
    pub(super) local_addresses: BTreeSet<IpAddr>,
    configured_routes: Fib,
}

impl BfdPlan {
    pub(super) fn of(routing: ConfiguredRouting) -> Self {
        let Some(protocols) = &routing.protocols else {
            return Self::default();
        };
        let interfaces = routing.punt_interfaces;
        let mut bgp_neighbors = BTreeMap::new();
        if let Some(bgp) = &protocols.bgp {
            for neighbor in bgp.neighbors.iter().filter(|it| !it.is_shut_down) {
                let planned = PlannedBgpNeighbor {
                    loopback: neighbor.local_address,
                    timers: neighbor.bfd_interval_and_multiplier,
                };
                let key = bgp_session_key(neighbor, bgp.local_as, &interfaces);
                bgp_neighbors.extend(key.map(|key| (key, planned)));
            }
        }
        let ospf_interfaces = protocols.ospf.iter().flat_map(|ospf| {
            let active = ospf.interfaces.iter().filter(|it| !it.is_passive);
            active.map(|it| ((it.giid, ospf.version), it.bfd_interval_and_multiplier))
        });
        let addresses = interfaces.iter().flat_map(|it| &it.addresses);
        let loopbacks = protocols.loopbacks.iter().copied();
        Self {
            placement: Some(protocols.daemon_placement),
            bgp_neighbors,
            ospf_interfaces: ospf_interfaces.collect(),
            local_addresses: addresses.map(IpNet::addr).chain(loopbacks).collect(),
            interfaces,
            configured_routes: routing.connected_and_static_fib.fib,
        }
    }

    /// Whether any BGP neighbour or OSPF interface has `bfd`.
    pub(super) fn has_bfd(&self) -> bool {
        self.bgp_neighbors_with_bfd().next().is_some()
            || self.ospf_interfaces.values().any(Option::is_some)
    }

    pub(super) fn bgp_neighbors_with_bfd(&self) -> impl Iterator<Item = SessionKey> {
        let neighbors = self.bgp_neighbors.iter();
        neighbors.filter_map(|(key, it)| it.timers.map(|_| *key))
    }

    pub(super) fn is_bgp_neighbor(&self, key: SessionKey) -> bool {
        self.bgp_neighbors.contains_key(&key)
    }

    pub(super) fn is_on_ospf_interface(&self, key: SessionKey) -> bool {
        ospf_interface_of(key).is_some_and(|it| self.ospf_interfaces.contains_key(&it))
    }

    pub(super) fn bgp_timers(&self, key: SessionKey) -> Option<IntervalAndMultiplier> {
        self.bgp_neighbors.get(&key)?.timers
    }

    pub(super) fn ospf_timers(&self, key: SessionKey) -> Option<IntervalAndMultiplier> {
        *self.ospf_interfaces.get(&ospf_interface_of(key)?)?
    }

    /// The address from which this node reaches a neighbour: its loopback, or else one on the interface towards it.
    pub(super) fn source_address(&self, key: SessionKey, learned_routes: &Fib) -> Option<IpAddr> {
        if let Some(loopback) = self.bgp_neighbors.get(&key).and_then(|it| it.loopback) {
            return Some(loopback);
        }
        let neighbor = key.neighbor;
        let (giid, gateway) = if let Some(giid) = key.interface {
            (giid, neighbor)
        } else {
            let configured = &self.configured_routes;
            let path = configured.lookup_path_in_union(learned_routes, neighbor)?;
            let hop = path.target().hops().first()?;
            (hop.interface, hop.gateway.unwrap_or(neighbor))
        };
        let interface = self.interfaces.iter().find(|it| it.giid == giid)?;
        let candidates = interface.addresses.iter().filter(|it| {
            it.addr().is_ipv4() == neighbor.is_ipv4()
                && is_link_local_v6(it.addr()) == is_link_local_v6(neighbor)
        });
        let preferred = candidates.min_by_key(|it| !it.contains(&gateway));
        preferred.map(IpNet::addr)
    }
}

/// The session of a BGP neighbour; `None` if this node cannot reach it. As in FRR, `multihop-ttl` makes the session with
/// an external neighbour multihop even on a connected subnet.
fn bgp_session_key(
    neighbor: &BgpNeighbor,
    local_as: u32,
    interfaces: &[PuntInterface],
) -> Option<SessionKey> {
    let address = neighbor.address;
    let is_near = |it: &&PuntInterface| it.addresses.iter().any(|net| net.contains(&address));
    let connected = interfaces.iter().find(is_near).map(|it| it.giid);
    let interface = match neighbor.multihop_ttl {
        None => Some(connected?),
        Some(_) => connected.filter(|_| neighbor.remote_as == local_as),
    };
    Some(SessionKey {
        neighbor: address,
        interface,
    })
}

fn ospf_interface_of(key: SessionKey) -> Option<(Giid, OspfVersion)> {
    let version = match key.neighbor {
        IpAddr::V4(_) => OspfVersion::V2,
        IpAddr::V6(_) => OspfVersion::V3,
    };
    Some((key.interface?, version))
}

fn is_link_local_v6(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local())
}
