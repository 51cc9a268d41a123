//! A logical router: redundancy, routes, nodes.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use types::{Giid, Name};

use super::interface::DeviceInterface;
use super::monitoring::Monitoring;
use super::peer::Adjacency;
use super::routing::RoutingProtocols;

/// One logical router: one node, or two of them acting as one.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Router {
    /// The router's name.
    pub name: Name,
    /// The name by which peer routers refer to this router.
    pub name_known_to_peers: Name,
    /// The key with which this router authenticates to peers; `None` if this configuration lacks it.
    pub private_key: Option<crate::key_pair::PrivateKey>,
    /// The public keys and permissions of peer routers.
    pub peers: Vec<super::Peer>,
    /// The paths to peer routers, of all nodes.
    pub adjacencies: Vec<Adjacency>,
    /// Whether the router is marked as under maintenance.
    pub maintenance_mode: bool,
    /// Limits of the session table.
    pub session_limits: types::SessionLimits,
    /// Idle timeout of DNS over UDP.
    pub dns_session_idle_timeout: core::time::Duration,
    /// Upstream DNS resolvers.
    pub upstream_dns_servers: Vec<IpAddr>,
    /// The DNS forwarder's domains and static records.
    pub dns: super::DnsOverrides,
    /// The groups of interfaces that fail over together. Every shared device-interface is in one of them.
    pub redundancy_groups: Vec<RedundancyGroup>,
    /// The service-routes, which determine where each service's sessions go; routes of disabled services are left out.
    pub service_routes: Vec<ServiceRoute>,
    /// The service-routes of disabled services.
    pub disabled_service_routes: Vec<ServiceRoute>,
    /// The subnets of the disabled ports' network-interfaces that have neither source NAT nor a gateway, each with its
    /// interface's name.
    pub disabled_inner_subnets: Vec<(Name, IpNet)>,
    /// Source NAT pools.
    pub nat_pools: Vec<super::NatPool>,
    /// The enabled NAT rules, in ascending order of their numbers.
    pub nat_rules: Vec<super::NatRule>,
    /// The VPN tunnels, including disabled ones.
    pub tunnels: Vec<super::Tunnel>,
    /// The static routes.
    pub static_routes: Vec<StaticRoute>,
    /// The routing protocols; `None` if none is configured.
    pub protocols: Option<RoutingProtocols>,
    /// The IGMP and MLD interfaces.
    pub igmp_mld_interfaces: Vec<super::IgmpMldInterface>,
    /// Alarm thresholds and metric retention.
    pub monitoring: Monitoring,
    /// The HTTPS API settings.
    pub api: super::Api,
    /// The settings of the SNMP agent.
    pub snmp: super::Snmp,
    /// The OpenTelemetry collector, if one is configured.
    pub otlp_collector: Option<super::Collector>,
    /// The router's one or two nodes.
    pub nodes: Vec<Node>,
}

impl Router {
    /// Finds a node by name, as given in `node.toml`.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name.as_str() == name)
    }
}

/// Device-interfaces of both nodes that fail over together.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RedundancyGroup {
    /// The group's name.
    pub name: Name,
    /// The group's device-interfaces, on both nodes.
    pub members: Vec<RedundancyGroupMember>,
    /// The hosts that the group's active node should be able to reach.
    pub tracked_hosts: Vec<TrackedHost>,
    /// The timers of BFD between the two nodes; `None` if it is disabled.
    pub bfd: Option<Bfd>,
    /// Tracked local conditions, each with the priority penalty (1 to 253) that applies while it is not met.
    pub tracked_condition_penalties: Vec<(TrackedCondition, u8)>,
    /// When the active role reverts to the higher-priority node; `None` for never.
    pub revert: Option<RevertSettings>,
    /// The number of days without a takeover after which a drill (a test failover) is recommended.
    pub failover_drill_interval_days: Option<u16>,
    /// When the standby forwards frames for the virtual MAC address that a switch floods to it.
    pub standby_flood_forwarding: StandbyFloodForwarding,
}

/// When the standby forwards frames for the virtual MAC address.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StandbyFloodForwarding {
    /// The standby drops frames for the virtual MAC address (RFC 9568 §6.4.2).
    Never,
    /// The standby forwards frames for the virtual MAC address while the active node's heartbeat is overdue.
    Suspect,
    /// The standby always forwards frames for the virtual MAC address.
    Always,
}

/// A tracked local condition; the node's priority is reduced while it is not met.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TrackedCondition {
    /// The node's routing stack can run and has the expected routes. Ignored if no routing protocol is configured.
    Routing,
    /// The node has all replicated sessions.
    Sessions,
    /// The link of this interface is up. Applies only to the interface's node.
    Interface(RedundancyGroupMember),
    /// A process of this name runs.
    Process(Name),
}

/// Whether and when the active role returns to the node with the higher priority after a takeover.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RevertSettings {
    /// When the active role reverts.
    pub policy: RevertPolicy,
    /// How long the higher-priority node must have been ready before the active role returns to it.
    pub revert_delay: Duration,
    /// The hour of the day in UTC, 0 to 23, at which the daily revert window opens.
    pub window_start_utc_hour: u8,
    /// The length of the daily revert window in hours, 1 to 24.
    pub window_hours: u8,
}

/// When the active role reverts to the node with the higher priority.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RevertPolicy {
    /// The active role never reverts automatically.
    Never,
    /// The active role reverts only on an operator's request.
    Manual,
    /// The active role reverts as soon as the higher-priority node can become active.
    Immediate,
    /// The active role reverts when the higher-priority node has been ready for the hold time.
    WhenReady,
    /// Like `WhenReady`, but only within a daily time window.
    AtWindow,
}

/// A tracked neighbour on a shared interface, or a host behind one. A node's priority is reduced while it cannot reach
/// the host.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct TrackedHost {
    /// The host's address. Unless `gateway` is set, it is on the link of a member interface.
    pub address: IpAddr,
    /// The gateway to the host, on the link of a member interface.
    pub gateway: Option<IpAddr>,
    /// The TCP port on which the host must accept connections.
    pub tcp_port: Option<u16>,
    /// The HTTP path that the host must serve.
    pub http_path: Option<String>,
    /// The priority penalty while the host is unreachable, 1 to 253.
    pub priority_penalty: u8,
    /// The timers of BFD with the host; `None` if BFD is not used.
    pub bfd: Option<Bfd>,
    /// Whether the host is the other VRRP router for the same virtual addresses. If so, `weight` is ignored and `bfd`
    /// is set.
    pub is_vrrp_peer: bool,
}

/// The timers of a BFD session (RFC 5880) with a neighbour.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Bfd {
    /// The desired interval between packets sent to the neighbour.
    pub desired_tx_interval: Duration,
    /// The minimum interval between packets received from the neighbour.
    pub required_min_rx_interval: Duration,
    /// How many consecutive packets the neighbour may miss before it declares the session down.
    pub multiplier: u8,
}

/// A device-interface in a redundancy-group.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RedundancyGroupMember {
    /// The name of the node that has the device-interface.
    pub node: Name,
    /// The name of the device-interface on that node.
    pub device_interface: Name,
}

/// A service-route, which determines where this router forwards a service's sessions.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ServiceRoute {
    /// The service-route's name.
    pub name: Name,
    /// The name of the service that the route forwards.
    pub service: Name,
    /// Where the route forwards its sessions.
    pub forwarding_method: ForwardingMethod,
    /// The route's priority, weight, NAT target and probes.
    pub options: super::ServiceRouteOptions,
}

/// Where a service-route forwards its sessions.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ForwardingMethod {
    /// Sessions are forwarded according to the FIB.
    LearnedRoutes,
    /// Sessions leave by these next hops; each node uses the entries that carry its name, in order.
    NextHops(Vec<NextHop>),
    /// Sessions go to these peer routers, in order of preference.
    Peers(Vec<Name>),
}

/// An egress interface and gateway of a service-route.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NextHop {
    /// The egress interface.
    pub via: NodeInterface,
    /// The IPv4 gateway: `gateway-ip`, or else the interface's gateway. `None` means that the destination is on-link.
    pub gateway_v4: Option<Ipv4Addr>,
    /// The routes of the interface's DHCP lease, which take precedence over `gateway_v4`.
    pub leased_routes: super::LeasedRoutes,
    /// The IPv6 gateway, chosen like `gateway_v4`.
    pub gateway_v6: Option<Ipv6Addr>,
    /// The name of the NAT pool that replaces the interface's source NAT.
    pub nat_pool: Option<Name>,
}

/// A network-interface of one node.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NodeInterface {
    /// The name of the node that has the network-interface.
    pub node: Name,
    /// The name of the network-interface on that node.
    pub interface: Name,
    /// The global interface ID.
    pub giid: Giid,
}

/// A static route.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct StaticRoute {
    /// The destination; host bits are zero.
    pub prefix: IpNet,
    /// Administrative distance, 1 to 255; the lowest wins.
    pub distance: u8,
    /// Where the static route sends its packets.
    pub target: StaticRouteTarget,
    /// Whether the route is withdrawn while its gateway, which a redundancy-group tracks, is unreachable.
    pub is_gateway_tracked: bool,
}

/// Where a static route's packets go.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StaticRouteTarget {
    /// Packets go to an on-link gateway.
    Gateway {
        /// The gateway's IP address.
        gateway: IpAddr,
        /// For each node, the interface on whose link the gateway is, if the node has one. The gateway may be outside
        /// that interface's subnets.
        via: Vec<NodeInterface>,
    },
    /// Packets go to this next hop, which is resolved through another route.
    Recursive(IpAddr),
    /// Packets go directly to their destination, on these interfaces; one per node.
    OnLink(Vec<NodeInterface>),
    /// The packets are dropped.
    Blackhole,
}

/// One machine of a router.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Node {
    /// The node's name.
    pub name: Name,
    /// How many session processors the node runs.
    pub session_processor_count: SessionProcessorCount,
    /// The address on which the node serves the HTTPS API, if any.
    pub api_address: Option<IpAddr>,
    /// The node's ports; those with `enabled false` are left out.
    pub device_interfaces: Vec<DeviceInterface>,
    /// The Linux devices of the ports with `enabled false`, except host interfaces and devices that an enabled port uses.
    pub disabled_linux_devices: Vec<String>,
}

/// How many session processors a node runs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SessionProcessorCount {
    /// The node runs as many session processors as the machine's cores allow.
    Automatic,
    /// The node runs this many session processors; at least one.
    Manual(u8),
}
