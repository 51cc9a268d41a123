//! What changes without a commit: the routes of the moment, and whom the routing stack speaks with. Swapped whole, and read
//! once a batch.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use fib::Fib;
use types::{FlowKey, Giid, Protocol};
use wire::{IpPacket, Payload};

use crate::handle::Handle;

/// RFC 4271 §8.2.1.
const BGP: u16 = 179;

/// One version.
#[derive(Clone, Debug, Default)]
pub struct Routing {
    /// Routes beside those of the plan; of both, packets take the longer prefix, then the lower distance.
    pub fib: Fib,
    /// `None` while the routing stack does not run here.
    pub speaker: Option<Arc<Speaker>>,
}

/// What reaches the routing stack. Nothing else does, whoever asks.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Speaker {
    /// BGP of these hosts.
    pub bgp: BTreeSet<IpAddr>,
    /// BFD of these.
    pub bfd: BTreeSet<IpAddr>,
    /// OSPF on these interfaces.
    pub ospf: BTreeSet<Giid>,
}

impl Speaker {
    /// Whether it wants what has come in by `interface`, if that is for this router.
    pub(crate) fn hears(&self, interface: Giid, ip: &IpPacket) -> bool {
        match ip.payload {
            Payload::Tcp {
                src_port, dst_port, ..
            } => (src_port == BGP || dst_port == BGP) && self.bgp.contains(&ip.src),
            Payload::Udp { .. } => wire::bfd::is_control(ip) && self.bfd.contains(&ip.src),
            Payload::Other | Payload::LaterFragment => {
                ip.protocol == Protocol::OSPF && self.ospf.contains(&interface)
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

impl Handle {
    /// Puts a version in force; known sessions follow it. Gives the one before: who keeps that until nobody else does spares
    /// the session processors the work of freeing it.
    pub fn route(&self, routing: Routing) -> Arc<Routing> {
        let before = self.0.shared.routing.swap(Arc::new(routing));
        for worker in &self.0.crew.load().workers {
            worker.peer.waker.wake();
        }
        before
    }

    /// The routes in force: those of the plan, and those of the moment.
    pub fn fib(&self) -> [Fib; 2] {
        let configured = Fib::clone(&self.0.live.load().topology.plan.fib);
        [configured, self.0.shared.routing.load().fib.clone()]
    }
}
