//! The request and the result of `tandem trace`.

use std::net::IpAddr;
use std::sync::Arc;

use types::{DropReason, Endpoint, FlowKey, Name, SessionId};

use super::plan::Topology;
use super::routing::Routing;

/// A request to trace how the data plane would handle the first packet of a flow.
#[derive(Clone, Debug)]
pub struct TraceQuery {
    /// The addresses, ports and protocol of the traced packet.
    pub key: FlowKey,
    /// The name of the ingress interface; `None` selects the interface of the route to the source address.
    pub ingress: Option<Name>,
    /// A candidate (uncommitted) configuration and its routes, to evaluate instead of the running ones.
    pub uncommitted_config: Option<(Arc<Topology>, Arc<Routing>)>,
}

/// The address resolution and probe state of a traced packet's next hop.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum NextHopState {
    /// The next hop's MAC address is known.
    Resolved,
    /// The next hop's MAC address is known, but the path through it fails its probes.
    Failing,
    /// The next hop's MAC address has been requested, and no reply has arrived yet.
    Resolving,
    /// The next hop's MAC address is unknown, and this node cannot request it.
    Unresolved,
    /// The next hop does not reply, or its link is down.
    Unreachable,
}

/// The kind of route that determined a traced packet's next hop.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TraceRoute {
    /// A service-route with next hops or a NAT target.
    Service(Name),
    /// A FIB entry.
    Fib(ipnet::IpNet, fib::Origin),
    /// A path to this SVR peer.
    Peer {
        /// The name of the SVR peer router.
        name: Name,
        /// Whether the service has a `security` setting, so that its payload is encrypted.
        is_encrypted: bool,
    },
    /// The service has no service-route for this tenant and address family that resolves.
    NoServiceRoute,
}

/// The result of a trace: each step of the forwarding decision for a packet, up to its delivery or drop.
#[derive(Clone, Debug, Default)]
pub struct Trace {
    /// Why the packet is dropped; `None` if it is forwarded or delivered.
    pub drop_reason: Option<DropReason>,
    /// Whether the destination is the router itself.
    pub is_for_router: bool,
    /// The tunnel whose port the packet addresses.
    pub receiving_tunnel: Option<Name>,
    /// Whether this node is standby for the flow, so that the peer handles it.
    pub is_standby: bool,
    /// The ingress interface; `None` if the query names an unknown interface, or no route leads to the source.
    pub ingress: Option<Name>,
    /// The tenant of the packet's source; `None` for the global tenant.
    pub tenant: Option<Name>,
    /// Whether the tenant comes from the ingress interface, rather than from a member prefix.
    pub is_tenant_from_interface: bool,
    /// The service that matches the packet's destination, if any.
    pub service: Option<Name>,
    /// The firewall rule or access-policy entry that allows or denies the packet.
    pub deciding_rule: Option<Name>,
    /// The number of the firewall rule that limits the rate of such flows.
    pub limiting_rule_number: Option<u32>,
    /// The first access-policy entries of the matched service that allow some source.
    pub service_allow_rules: Vec<Name>,
    /// The route that determined the next hop, if one was found.
    pub route: Option<TraceRoute>,
    /// The egress interface.
    pub egress: Option<Name>,
    /// The address of the next hop, and whether it is resolved and reachable.
    pub next_hop: Option<(IpAddr, NextHopState)>,
    /// The number of the NAT rule that decides the translation.
    pub nat_rule_number: Option<u32>,
    /// The source address after NAT.
    pub source_after_nat: Option<IpAddr>,
    /// The destination after NAT.
    pub destination_after_nat: Option<Endpoint>,
    /// The flow's existing session, if it has one.
    pub session: Option<SessionId>,
}
