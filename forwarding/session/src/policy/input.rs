//! The inputs from which a policy is compiled: plain values, resolved for this node.

use std::ops::RangeInclusive;

use ipnet::IpNet;
use types::{Giid, Name, Protocol};

use super::ranges::{RangeSet, match_values_of_protocol, transport_key};
use super::routes::ServiceRouteSet;

/// The configuration from which a `Policy` is compiled.
#[derive(Clone, Debug, Default)]
pub struct PolicyInput {
    /// The configured services.
    pub services: Vec<ServiceInput>,
    /// The tenants, with their member prefixes.
    pub tenants: Vec<TenantInput>,
    /// Idle timeouts that override the protocol's defaults.
    pub session_types: Vec<SessionTypeTimeoutsInput>,
    /// The idle timeouts of traffic that no session-type covers.
    pub default_timeouts: DefaultTimeouts,
}

/// One configured service, with its route on this router.
#[derive(Clone, Debug)]
pub struct ServiceInput {
    /// The service's name.
    pub name: Name,
    /// The default access for senders that match no access rule.
    pub default_access: DefaultAccess,
    /// The destination prefixes that the service covers.
    pub prefixes: Vec<IpNet>,
    /// The protocols and ports that the service covers; empty means all.
    pub transports: Vec<Transport>,
    /// The access rules, in any order.
    pub access: Vec<AccessRule>,
    /// Whether the service's sessions may be source-translated at an egress interface with NAT.
    pub allows_source_nat: bool,
    /// How the service's sessions are routed.
    pub routing: ServiceRouting,
    /// How a mid-flow TCP packet without a session is handled.
    pub mid_flow_tcp_handling: MidFlowTcpHandling,
}

/// A service's default access, for senders that match no access rule.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum DefaultAccess {
    /// Deny by default.
    Private,
    /// Allow by default.
    Public,
    /// Deny by default, but let any `allow` rule admit the sender, even to a port forward.
    Rules,
}

/// A protocol with a range of destination ports.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Transport {
    /// The IP protocol; ICMP covers ICMPv6 too.
    pub protocol: Protocol,
    /// Destination ports; ignored for ICMP.
    pub ports: RangeInclusive<u16>,
}

impl Transport {
    /// A protocol with all its ports.
    pub const fn all_ports(protocol: Protocol) -> Self {
        Self {
            protocol,
            ports: 0..=u16::MAX,
        }
    }

    /// The protocol and the port, if the transport covers only one.
    pub fn single_port(&self) -> Option<(Protocol, u16)> {
        let is_single = self.port_range_width() == 0 && !self.protocol.is_icmp();
        is_single.then_some((self.protocol, *self.ports.start()))
    }

    /// Whether this transport matches `protocol` and the destination `port`.
    pub fn covers(&self, protocol: Protocol, port: u16) -> bool {
        match protocol {
            Protocol::ICMP | Protocol::ICMPV6 => {
                matches!(self.protocol, Protocol::ICMP | Protocol::ICMPV6)
            }
            other => self.protocol == other && self.ports.contains(&port),
        }
    }

    /// The protocol and port range of this transport, as a set of the numbers that `transport_key` produces.
    pub fn to_range_set(&self) -> RangeSet {
        let key = |port: &u16| transport_key(self.protocol, *port);
        match self.protocol {
            Protocol::TCP | Protocol::UDP => {
                (key(self.ports.start()), key(self.ports.end())).into()
            }
            Protocol::ICMP | Protocol::ICMPV6 => [Protocol::ICMP, Protocol::ICMPV6]
                .into_iter()
                .map(match_values_of_protocol)
                .collect(),
            other => match_values_of_protocol(other).into(),
        }
    }

    /// Whether the transport is limited to some ports of its protocol.
    pub(crate) fn has_ports(&self) -> bool {
        matches!(self.protocol, Protocol::TCP | Protocol::UDP) && self.port_range_width() < u16::MAX
    }

    /// The size of the port range minus one. A smaller range is more specific.
    pub(crate) fn port_range_width(&self) -> u16 {
        self.ports.end().saturating_sub(*self.ports.start())
    }
}

/// One entry of a service's access list. Both tenant and prefix must match; an entry with neither matches every sender.
#[derive(Clone, Debug)]
pub struct AccessRule {
    /// The tenant, including its descendants; `None` matches any, also the global tenant.
    pub tenant: Option<Name>,
    /// The source prefix; `None` matches any address.
    pub prefix: Option<IpNet>,
    /// Whether matching senders are allowed rather than denied.
    pub allow: bool,
}

/// How a service's sessions are routed.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ServiceRouting {
    /// Sessions are routed by service-routes, which name next hops or a NAT target.
    ServiceRoutes(ServiceRouteSet),
    /// Sessions are routed by the FIB.
    Fib,
    /// Sessions are routed to an SVR peer, over a path chosen by this preference.
    SvrPeers(svr::PathPreference),
}

/// How a mid-flow TCP packet without a session is handled (`transport-state-enforcement`).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum MidFlowTcpHandling {
    /// Reply with a RST, so that the sender reconnects.
    #[default]
    Reset,
    /// Drop the packet.
    Block,
    /// Open a session for the packet.
    Allow,
}

/// A configured tenant: a named group of senders.
#[derive(Clone, Debug)]
pub struct TenantInput {
    /// The tenant's name. Dots separate the levels, with the parent last: `staff.corp` is a child of `corp`.
    pub name: Name,
    /// The source prefixes that belong to the tenant, on interfaces without a configured tenant.
    pub source_prefixes: Vec<TenantPrefixInput>,
}

/// A source prefix that belongs to a tenant.
#[derive(Clone, Debug)]
pub struct TenantPrefixInput {
    /// The ingress interface on which the prefix belongs to the tenant; `None` means any.
    pub interface: Option<Giid>,
    /// The source prefix.
    pub prefix: IpNet,
}

/// A configured session-type, which sets the idle timeouts for some protocols and ports.
#[derive(Clone, Debug)]
pub struct SessionTypeTimeoutsInput {
    /// The session-type's name.
    pub name: Name,
    /// The transports to which the timeouts apply.
    pub transports: Vec<Transport>,
    /// The idle timeouts.
    pub timeouts: Timeouts,
}

/// The idle timeouts of a session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Timeouts {
    /// The timeout until the session is established, in milliseconds.
    pub until_established_ms: u32,
    /// The timeout once the session is established, in milliseconds.
    pub established_ms: u32,
}

/// Idle timeouts by protocol.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DefaultTimeouts {
    /// The timeouts of TCP sessions.
    pub tcp: Timeouts,
    /// The timeouts of UDP sessions.
    pub udp: Timeouts,
    /// The timeouts of ICMP sessions, in IPv4 and IPv6.
    pub icmp: Timeouts,
}

/// The default idle timeouts: 10 s until established; then 2 h 4 min for TCP (RFC 5382 REQ-5), 180 s for UDP and 10 s
/// for ICMP.
impl Default for DefaultTimeouts {
    fn default() -> Self {
        let established = |established_ms| Timeouts {
            until_established_ms: 10_000,
            established_ms,
        };
        Self {
            tcp: established(7_440_000),
            udp: established(180_000),
            icmp: established(10_000),
        }
    }
}
