//! State that changes without a commit: dynamic routes, next-hop liveness and routing protocol
//! neighbours. It is replaced atomically and read once per batch.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use fib::Fib;
use session::policy::{PathId, ServiceRoute};
use types::{FlowKey, Giid, Hop, Protocol};
use wire::{IpPacket, Payload};

/// RFC 4271 §8.2.1.
const BGP: u16 = 179;

/// A snapshot of the dynamic routing state.
#[derive(Clone, Debug, Default)]
pub struct Routing {
    /// Routes beside those of the plan; of both, packets take the longer prefix, then the lower distance.
    pub fib: Fib,
    /// `None` while the routing stack does not run here.
    pub speaker: Option<Arc<Speaker>>,
    /// Which next hops are usable.
    pub next_hops: Arc<NextHops>,
}

impl Routing {
    /// The next hop of the flow `key` towards `destination`, on an interface that `suits`.
    ///
    /// A dead next hop yields to a live one of the same prefix, never to a shorter prefix: traffic for a private network must
    /// not follow the default route.
    pub fn hop(
        &self,
        configured: &Fib,
        destination: IpAddr,
        key: &FlowKey,
        suits: impl Fn(Giid) -> bool,
    ) -> Option<Hop> {
        let path = configured.path_with(&self.fib, destination)?;
        let is_usable = |hop: Hop| suits(hop.interface) && self.next_hops.is_live(hop);
        let backup = || {
            let backup = self
                .next_hops
                .live_routes
                .lookup_with(&self.fib, destination)?;
            let primary = configured.lookup_with(&self.fib, destination)?;
            let is_down = !path.target().hops().is_empty()
                && path
                    .hop_where(destination, key, |hop| self.next_hops.is_live(hop))
                    .is_none();
            backup
                .path
                .hop_where(destination, key, is_usable)
                .filter(|_| is_down && backup.prefix == primary.prefix)
        };
        path.hop_where(destination, key, is_usable)
            .or_else(backup)
            .or_else(|| path.hop(destination, key, &suits))
    }
}

/// The state of next hops, from links, neighbour probes and tracked addresses.
#[derive(Clone, Debug, Default)]
pub struct NextHops {
    /// The gateways that the neighbour actor probes; see [`crate::RoutesHandle::silent_gateways`].
    pub probed: BTreeSet<Hop>,
    /// Gateways that do not answer or lead nowhere.
    pub dead: BTreeSet<Hop>,
    /// Interfaces without a link.
    pub links_down: BTreeSet<Giid>,
    /// The configured routes whose next hops are live.
    pub live_routes: Fib,
    /// The addresses to ping, with the seconds between two probes; see [`crate::RoutesHandle::probe_results`].
    pub probe_targets: BTreeMap<ProbeTarget, u16>,
    /// Service paths that fail their reachability probes.
    pub failed_paths: BTreeSet<PathId>,
}

/// An address that is pinged through one next hop.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ProbeTarget {
    /// The destination of the echo requests.
    pub address: IpAddr,
    /// Their next hop.
    pub hop: Hop,
}

/// What this node's probes of one target have found.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct ProbeResult {
    /// Unanswered probes since the last reply.
    pub misses: u8,
    /// The round-trip time of the last reply; `None` before the first.
    pub round_trip: Option<core::time::Duration>,
}

impl NextHops {
    /// Whether no failure of `hop` is known.
    #[must_use]
    pub fn is_live(&self, hop: Hop) -> bool {
        !self.links_down.contains(&hop.interface) && !self.dead.contains(&hop)
    }

    /// Whether `hop` is live and passes the probes of `route`.
    #[must_use]
    pub fn is_path_live(&self, route: &ServiceRoute, hop: Hop) -> bool {
        self.is_live(hop)
            && (self.failed_paths.is_empty() || !self.failed_paths.contains(&route.path_id(hop)))
    }
}

impl PartialEq for NextHops {
    fn eq(&self, other: &Self) -> bool {
        (
            &self.probed,
            &self.dead,
            &self.links_down,
            &self.probe_targets,
            &self.failed_paths,
            self.live_routes.checksum(),
        ) == (
            &other.probed,
            &other.dead,
            &other.links_down,
            &other.probe_targets,
            &other.failed_paths,
            other.live_routes.checksum(),
        )
    }
}

/// What reaches the routing stack. Nothing else does, whoever asks.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Speaker {
    /// BGP of these hosts.
    pub bgp: BTreeSet<IpAddr>,
    /// Those of them whose connection attempts are refused, to avoid a collision with FRR's own.
    pub outgoing_only: BTreeSet<IpAddr>,
    /// FRR's addresses that are on no interface.
    pub loopbacks: BTreeSet<IpAddr>,
    /// The interfaces and source addresses on which OSPF is restarting, and must send no Hello without neighbours.
    pub restarting: BTreeSet<(Giid, IpAddr)>,
    /// BFD of these.
    pub bfd: BTreeSet<IpAddr>,
    /// OSPF on these interfaces.
    pub ospf: BTreeSet<Giid>,
    /// PIM on these interfaces.
    pub pim: BTreeSet<Giid>,
}

impl Speaker {
    /// Whether it wants what has come in by `interface`, if that is for this router.
    pub(crate) fn hears(&self, interface: Giid, ip: &IpPacket) -> bool {
        match ip.payload {
            Payload::Tcp {
                src_port,
                dst_port,
                flags,
                ..
            } => {
                (src_port == BGP || dst_port == BGP)
                    && self.bgp.contains(&ip.src)
                    && !(dst_port == BGP && flags.syn() && self.outgoing_only.contains(&ip.src))
            }
            Payload::Udp { .. } => wire::bfd::is_control(ip) && self.bfd.contains(&ip.src),
            Payload::Other | Payload::LaterFragment => {
                ip.protocol == Protocol::OSPF && self.ospf.contains(&interface)
                    || ip.protocol == Protocol::PIM && self.pim.contains(&interface)
            }
            // For the path's MTU.
            Payload::IcmpError(error) => {
                let FlowKey { src, dst, protocol } = error.embedded.key;
                let is_bgp = protocol == Protocol::TCP && (src.port == BGP || dst.port == BGP);
                is_bgp && src.ip == ip.dst && self.bgp.contains(&dst.ip)
            }
            Payload::Echo { .. } | Payload::Ndp(_) | Payload::OtherIcmp | Payload::Vrrp => false,
        }
    }
}
