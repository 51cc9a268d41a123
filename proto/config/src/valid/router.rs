//! A logical router: redundancy, routes, nodes.

use core::time::Duration;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use types::{Giid, Name};

use super::interface::DeviceInterface;
use super::monitoring::Monitoring;
use super::peer::Adjacency;
use super::routing::Protocols;

/// One logical router: one node, or two of them acting as one.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Router {
    /// The router's name.
    pub name: Name,
    /// The one by which its peers know it.
    pub peering_name: Name,
    /// The paths to them, of all its nodes.
    pub adjacencies: Vec<Adjacency>,
    /// Somebody works on it.
    pub maintenance_mode: bool,
    /// Limits of the session table.
    pub session_limits: types::SessionLimits,
    /// Idle timeout of DNS over UDP.
    pub dns_timeout: core::time::Duration,
    /// Upstream DNS resolvers.
    pub resolvers: Vec<IpAddr>,
    /// What shares fate; at most one in this release, and every shared device-interface is in it.
    pub redundancy_groups: Vec<RedundancyGroup>,
    /// How services are delivered; those of disabled services are left out.
    pub service_routes: Vec<ServiceRoute>,
    /// Source NAT pools.
    pub nat_pools: Vec<super::NatPool>,
    /// Routes typed by hand.
    pub static_routes: Vec<StaticRoute>,
    /// The routing protocols; `None` if it speaks none.
    pub protocols: Option<Protocols>,
    /// The IGMP and MLD interfaces.
    pub membership_interfaces: Vec<super::MembershipInterface>,
    /// What it keeps about itself, and when it complains.
    pub monitoring: Monitoring,
    /// How it is looked at over HTTPS.
    pub api: super::Api,
    /// Where its telemetry goes.
    pub collector: Option<super::Collector>,
    /// One or two nodes.
    pub nodes: Vec<Node>,
}

impl Router {
    /// The node that `node.toml` names.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name.as_str() == name)
    }
}

/// Device-interfaces of both nodes that move together.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct RedundancyGroup {
    /// The group's name.
    pub name: Name,
    /// Its device-interfaces, each with its half on the other node.
    pub members: Vec<Member>,
    /// The neighbours that its active node should reach.
    pub tracked: Vec<Tracked>,
    /// How its two nodes speak BFD with each other; `None` for not at all.
    pub bfd: Option<Bfd>,
    /// What else a node is worth less without, each with its weight: 1 to 253.
    pub conditions: Vec<(Condition, u8)>,
    /// Whether and when the better node gets the role back; `None` for never.
    pub revert: Option<Revert>,
    /// After so many days without a takeover by the standby somebody is asked to try one.
    pub drill_interval: Option<u16>,
    /// When the standby forwards flooded frames.
    pub forward_flooded: ForwardFlooded,
}

/// When the standby forwards frames for the virtual MAC address.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ForwardFlooded {
    /// It drops them (RFC 9568 §6.4.2).
    Never,
    /// While the active node's heartbeat is overdue.
    Suspect,
    /// Whenever they arrive.
    Always,
}

/// What is tracked of a node itself.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Condition {
    /// Its routing stack can run, and has routes where it should; of no concern without protocols.
    Routing,
    /// It has all sessions.
    Sessions,
    /// This interface has a link; of no concern to the other node.
    Interface(Member),
    /// A process of this name runs.
    Process(Name),
}

/// Whether and when the node with the higher priority gets the role back.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Revert {
    /// When.
    pub policy: RevertPolicy,
    /// How long it must have been ready.
    pub hold_time: Duration,
    /// The window's first hour of the day in UTC, 0 to 23.
    pub window_start: u8,
    /// How many hours it is open, 1 to 24.
    pub window_hours: u8,
}

/// When the role goes back.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum RevertPolicy {
    /// Not by itself.
    Never,
    /// When an operator says so.
    Manual,
    /// As soon as the better node could take it.
    Immediate,
    /// When it has lacked nothing for the hold time.
    WhenReady,
    /// The same, in a window of the day.
    AtWindow,
}

/// A neighbour on a shared interface, or a host behind one, which a node must reach to be worth its whole priority.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Tracked {
    /// Its address, in a subnet of a member unless there is a gateway.
    pub address: IpAddr,
    /// The neighbour behind which it is; in a subnet of a member.
    pub gateway: Option<IpAddr>,
    /// The service that has to accept connections there.
    pub tcp_port: Option<u16>,
    /// The page that it has to serve.
    pub http_path: Option<String>,
    /// What is taken from the priority without it, 1 to 253.
    pub weight: u8,
    /// How BFD is spoken with it; `None` for not at all.
    pub bfd: Option<Bfd>,
    /// It is the other router of the same virtual addresses, and its weight does not count; there is BFD then.
    pub is_other_router: bool,
}

/// A BFD session (RFC 5880) with a neighbour.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Bfd {
    /// Time between two packets of ours, if the neighbour can take them so often.
    pub desired_tx_interval: Duration,
    /// Time between two packets of the neighbour, if it is willing.
    pub required_min_rx_interval: Duration,
    /// Packets of ours that the neighbour may miss in a row.
    pub multiplier: u8,
}

/// A device-interface in a redundancy-group.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Member {
    /// The node.
    pub node: Name,
    /// The device-interface on it.
    pub device_interface: Name,
}

/// How this router delivers a service.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ServiceRoute {
    /// The service-route's name.
    pub name: Name,
    /// The service it delivers.
    pub service: Name,
    /// Where its sessions go.
    pub delivery: Delivery,
    /// Its rank, NAT target and probes.
    pub options: super::RouteOptions,
}

/// The one way in which a service-route delivers.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Delivery {
    /// Where the FIB says.
    LearnedRoutes,
    /// Through these interfaces; each node uses the entries that carry its name, in order.
    NextHops(Vec<NextHop>),
    /// By these routers, in order.
    Peers(Vec<Name>),
}

/// One way out for a service.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NextHop {
    /// The interface to leave by.
    pub via: NodeInterface,
    /// Who gets IPv4 packets: `gateway-ip`, else the interface's gateway; `None` means the
    /// destination itself is on link.
    pub gateway_v4: Option<Ipv4Addr>,
    /// The same for IPv6.
    pub gateway_v6: Option<Ipv6Addr>,
    /// The pool that replaces the interface's source NAT.
    pub pool: Option<Name>,
}

/// A network-interface of one node.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NodeInterface {
    /// The node.
    pub node: Name,
    /// The network-interface on it.
    pub interface: Name,
    /// Its global id.
    pub giid: Giid,
}

/// A route typed by hand.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct StaticRoute {
    /// The destination; host bits are zero.
    pub prefix: IpNet,
    /// Administrative distance, 1 to 255; the lowest wins.
    pub distance: u8,
    /// Where its packets go.
    pub target: StaticTarget,
    /// It holds only while its gateway, which a redundancy-group tracks, answers.
    pub is_tracked: bool,
}

/// Where a static route's packets go.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StaticTarget {
    /// To a neighbour on link.
    Gateway {
        /// The neighbour.
        gateway: IpAddr,
        /// The interface whose subnet it is in, one for each node that has one.
        via: Vec<NodeInterface>,
    },
    /// To where another route to this host leads.
    Recursive(IpAddr),
    /// To the destination itself, on this interface's link, one for each node.
    OnLink(Vec<NodeInterface>),
    /// Nowhere.
    Blackhole,
}

/// One machine of a router.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Node {
    /// The node's name.
    pub name: Name,
    /// How many session processors it runs.
    pub session_processors: SessionProcessors,
    /// Where it serves the API over HTTPS, if it does.
    pub api_address: Option<IpAddr>,
    /// Its ports; those with `enabled false` are left out.
    pub device_interfaces: Vec<DeviceInterface>,
    /// The Linux devices of the ports with `enabled false`, except host interfaces and devices that an enabled port uses.
    pub disabled_devices: Vec<String>,
}

/// How many session processors a node runs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SessionProcessors {
    /// As many as the machine's cores allow.
    Automatic,
    /// This many; at least one.
    Manual(u8),
}
