//! State that changes without a commit: dynamic routes, next-hop liveness and routing protocol
//! neighbours. It is replaced atomically and read once per batch.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use fib::Fib;
use session::policy::{ServiceRoute, ServiceRoutePathId};
use session::table::{Destination, ObservedUplinks};
use types::{FlowKey, Giid, Hop, Protocol};
use wire::ospf::AnnouncedRestart;
use wire::{IpPacket, Payload};

/// The TCP port of BGP (RFC 4271 §8.2.1).
const BGP_PORT: u16 = 179;

/// A snapshot of the dynamic routing state.
#[derive(Clone, Debug, Default)]
pub struct Routing {
    /// The dynamic routes. They compete with the configured routes by longest prefix, then by lowest distance.
    pub fib: Fib,
    /// A blackhole route for each prefix that a dynamic route has led through a tunnel. It applies where the best route
    /// would bypass the tunnel.
    pub learned_tunnel_networks: Fib,
    /// The filter for packets punted to FRR; `None` while FRR does not run on this node.
    pub frr_packet_filter: Option<Arc<FrrPacketFilter>>,
    /// Which next hops are usable.
    pub next_hops: Arc<NextHopLiveness>,
}

impl Routing {
    /// Whether both snapshots give every flow the same next hop.
    pub fn has_same_routes(&self, other: &Self) -> bool {
        self.fib.checksum() == other.fib.checksum()
            && self.learned_tunnel_networks.checksum() == other.learned_tunnel_networks.checksum()
            && self.next_hops == other.next_hops
    }

    /// The next hop of the flow `key` towards `destination`, on an interface for which `is_allowed` is true.
    ///
    /// A dead next hop is replaced by a live one of the same prefix, never of a shorter prefix: traffic for a private
    /// network must not follow the default route.
    pub fn next_hop(
        &self,
        configured: &Fib,
        destination: IpAddr,
        key: &FlowKey,
        is_allowed: impl Fn(Giid) -> bool,
    ) -> Option<Hop> {
        let path = configured.lookup_path_in_union(&self.fib, destination)?;
        let is_usable = |hop: Hop| is_allowed(hop.interface) && self.next_hops.is_live(hop);
        let backup = || {
            let live_routes = &self.next_hops.live_routes;
            let backup = live_routes.lookup_in_union(&self.fib, destination)?;
            let primary = configured.lookup_in_union(&self.fib, destination)?;
            let is_live = |hop| self.next_hops.is_live(hop);
            let is_down = !path.target().hops().is_empty()
                && path
                    .select_hop_among_allowed(destination, key, is_live)
                    .is_none();
            let hop = backup
                .path
                .select_hop_among_allowed(destination, key, is_usable);
            hop.filter(|_| is_down && backup.prefix == primary.prefix)
        };
        path.select_hop_among_allowed(destination, key, is_usable)
            .or_else(backup)
            .or_else(|| path.select_hop_on_allowed_interface(destination, key, &is_allowed))
    }
}

/// The state of next hops, from links, neighbour probes and tracked addresses.
#[derive(Clone, Debug, Default)]
pub struct NextHopLiveness {
    /// The gateways that the neighbour actor probes; see [`crate::RoutesHandle::unresponsive_gateways`].
    pub probed_gateways: BTreeSet<Hop>,
    /// The members of `probed_gateways` that are servers of port forwards, and the gateway of no route.
    pub probed_servers: BTreeSet<Hop>,
    /// Gateways that do not reply, or through which a tracked address is unreachable.
    pub dead_gateways: BTreeSet<Hop>,
    /// Interfaces without a link, and tunnels that are down.
    pub links_down: BTreeSet<Giid>,
    /// The configured routes whose next hops are live.
    pub live_routes: Fib,
    /// The addresses to ping, with the seconds between two probes; see [`crate::RoutesHandle::probe_results`].
    pub probe_interval_s_by_target: BTreeMap<ProbeTarget, u16>,
    /// Service paths that fail their reachability probes.
    pub failed_paths: BTreeSet<ServiceRoutePathId>,
    /// Service paths that translated sessions must leave, because a preferred path is up again.
    pub paths_to_leave_for_failback: BTreeSet<ServiceRoutePathId>,
    /// The next hops whose sessions are sampled; see [`crate::RoutesHandle::take_uplink_samples`].
    pub observed_uplinks: ObservedUplinks,
    /// Those through which sessions get no answer.
    pub unanswered_uplinks: BTreeSet<Hop>,
    /// Those that count as dead for that reason.
    pub avoided_uplinks: BTreeSet<Hop>,
}

/// A request to open one session with another next-hop state, if that makes it take or avoid `hop`.
#[derive(Debug)]
pub struct UplinkTrial {
    /// The next hop under test.
    pub hop: Hop,
    /// The session must be for one of these.
    pub destinations: BTreeSet<Destination>,
    /// The state with which the session is routed.
    pub next_hops: Arc<NextHopLiveness>,
}

/// An address that is pinged through one next hop.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ProbeTarget {
    /// The destination of the echo requests.
    pub address: IpAddr,
    /// The next hop through which the echo requests are sent.
    pub hop: Hop,
}

/// The result of this node's probes of one target.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ProbeResult {
    /// The number of unanswered probes since the last reply.
    pub misses: u8,
    /// The round-trip time of the last reply; `None` before the first.
    pub round_trip: Option<core::time::Duration>,
}

impl NextHopLiveness {
    /// Whether no failure of `hop` is known.
    #[must_use]
    pub fn is_live(&self, hop: Hop) -> bool {
        !self.links_down.contains(&hop.interface)
            && !self.dead_gateways.contains(&hop)
            && !self.avoided_uplinks.contains(&hop)
    }

    /// Whether `hop` is live and passes the probes of `route`.
    #[must_use]
    pub fn is_path_live(&self, route: &ServiceRoute, hop: Hop) -> bool {
        self.is_live(hop)
            && (self.failed_paths.is_empty() || !self.failed_paths.contains(&route.path_id(hop)))
    }
}

impl PartialEq for NextHopLiveness {
    fn eq(&self, other: &Self) -> bool {
        self.probed_gateways == other.probed_gateways
            && self.probed_servers == other.probed_servers
            && self.dead_gateways == other.dead_gateways
            && self.links_down == other.links_down
            && self.probe_interval_s_by_target == other.probe_interval_s_by_target
            && self.failed_paths == other.failed_paths
            && self.paths_to_leave_for_failback == other.paths_to_leave_for_failback
            && self.observed_uplinks == other.observed_uplinks
            && self.unanswered_uplinks == other.unanswered_uplinks
            && self.avoided_uplinks == other.avoided_uplinks
            && self.live_routes.checksum() == other.live_routes.checksum()
    }
}

/// The filter for routing protocol packets that are punted to FRR. No other packet reaches FRR.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct FrrPacketFilter {
    /// The BGP neighbours whose packets are punted.
    pub bgp_neighbors: BTreeSet<IpAddr>,
    /// The BGP neighbours whose incoming connections are refused, to avoid a collision with FRR's outgoing one.
    pub outgoing_only_bgp_neighbors: BTreeSet<IpAddr>,
    /// FRR's loopback addresses, which belong to no interface.
    pub loopbacks: BTreeSet<IpAddr>,
    /// The interfaces and source addresses on which OSPF is restarting gracefully. Some outgoing packets are
    /// dropped there.
    pub restarting_ospf_links: BTreeMap<(Giid, IpAddr), AnnouncedRestart>,
    /// The interfaces on which OSPF packets are punted.
    pub ospf_interfaces: BTreeSet<Giid>,
    /// The interfaces on which PIM packets are punted.
    pub pim_interfaces: BTreeSet<Giid>,
}

impl FrrPacketFilter {
    /// Whether a packet for this router, received on `interface`, is punted to FRR.
    pub(crate) fn accepts(&self, interface: Giid, ip: &IpPacket) -> bool {
        match ip.payload {
            Payload::Tcp {
                src_port,
                dst_port,
                flags,
                ..
            } => {
                (src_port == BGP_PORT || dst_port == BGP_PORT)
                    && self.bgp_neighbors.contains(&ip.src)
                    && !(dst_port == BGP_PORT
                        && flags.syn()
                        && self.outgoing_only_bgp_neighbors.contains(&ip.src))
            }
            Payload::Other | Payload::LaterFragment => {
                ip.protocol == Protocol::OSPF && self.ospf_interfaces.contains(&interface)
                    || ip.protocol == Protocol::PIM && self.pim_interfaces.contains(&interface)
            }
            // ICMP errors about a BGP connection are needed for path MTU discovery.
            Payload::IcmpError(error) => {
                let FlowKey { src, dst, protocol } = error.quoted.key;
                let is_bgp =
                    protocol == Protocol::TCP && (src.port == BGP_PORT || dst.port == BGP_PORT);
                is_bgp && src.ip == ip.dst && self.bgp_neighbors.contains(&dst.ip)
            }
            Payload::Udp { .. }
            | Payload::Echo { .. }
            | Payload::Ndp(_)
            | Payload::OtherIcmp
            | Payload::Vrrp => false,
        }
    }
}
