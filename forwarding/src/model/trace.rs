//! The question and the answer of `tandem trace`.

use std::net::IpAddr;
use std::sync::Arc;

use types::{DropReason, Endpoint, FlowKey, Name, SessionId};

use super::plan::Topology;
use super::routing::Routing;

/// A flow whose first packet is to be evaluated.
#[derive(Clone, Debug)]
pub struct TraceQuery {
    /// The packet.
    pub key: FlowKey,
    /// The name of the ingress interface; `None` for the one that leads to the source.
    pub ingress: Option<Name>,
    /// Replaces the running configuration and its routes.
    pub candidate: Option<(Arc<Topology>, Arc<Routing>)>,
}

/// What is known about a next hop.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NextHopState {
    /// Its MAC address is known.
    Resolved,
    /// The same, but the path fails its probes.
    Failing,
    /// Its MAC address has been requested.
    Resolving,
    /// Its MAC address is unknown, and this node cannot request it.
    Unresolved,
    /// It does not answer, or the link is down.
    Unreachable,
}

/// Where the next hop came from.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TraceRoute {
    /// A service-route with next hops or a NAT target.
    Service(Name),
    /// A FIB entry.
    Fib(ipnet::IpNet, fib::Origin),
    /// A path to this SVR peer.
    Peer {
        /// The other router.
        name: Name,
        /// The service has a `security`.
        is_encrypted: bool,
    },
    /// The service has no service-route for this tenant and address family that resolves.
    Undelivered,
}

/// The steps of the decision, as far as the packet gets.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    /// `None` if the packet is forwarded or delivered.
    pub drop: Option<DropReason>,
    /// The destination is the router itself.
    pub is_local: bool,
    /// The other node handles this flow.
    pub is_standby: bool,
    /// `None` if the query names an unknown interface, or none leads to the source.
    pub ingress: Option<Name>,
    /// `None` is the global tenant.
    pub tenant: Option<Name>,
    /// The tenant is that of the interface, not that of a member prefix.
    pub is_interface_tenant: bool,
    /// The service of the destination.
    pub service: Option<Name>,
    /// The access rule that decides.
    pub rule: Option<Name>,
    /// The first rules of the service that allow some source.
    pub allowing_rules: Vec<Name>,
    /// The route.
    pub route: Option<TraceRoute>,
    /// The egress interface.
    pub egress: Option<Name>,
    /// The neighbour that gets the packet.
    pub next_hop: Option<(IpAddr, NextHopState)>,
    /// The source address after NAT.
    pub nat_source: Option<IpAddr>,
    /// The destination after NAT.
    pub nat_destination: Option<Endpoint>,
    /// The session that the flow has already.
    pub session: Option<SessionId>,
}
