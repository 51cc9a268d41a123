//! Generates each daemon's configuration, and the commands that change one configuration into another.

mod bgp;
mod ospf;
mod pim;
mod route_map;
mod stanza;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use config::valid::{BgpNeighbor, OspfVersion, RouteSource, RoutingProtocols};
use ipnet::IpNet;
use routing::{StaticRoute, StaticTarget};
use types::{Giid, Name};

use crate::daemon::{Daemon, has_ospf_with_bfd};
use crate::installation::Version;
pub(crate) use ospf::GracefulRestartLink;
pub(crate) use stanza::{Stanza, full_update_commands, minimal_update_commands, render_commands};

/// The veth that represents a network-interface in FRR's namespace.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct PuntInterface {
    /// The interface's ID. FRR's device is named `g` followed by this number.
    pub giid: Giid,
    /// The IP MTU.
    pub mtu: u16,
    /// The addresses that FRR uses on this interface, with their prefix lengths.
    pub addresses: Vec<IpNet>,
    /// The next hops that BGP advertises in these subnets: the virtual addresses, if FRR itself uses others.
    pub advertised_next_hops: Vec<IpNet>,
}

/// The inputs from which FRR's configuration is generated.
#[derive(Clone, Copy, Debug)]
pub struct PlanInputs<'a> {
    /// The configured routing protocols.
    pub protocols: &'a RoutingProtocols,
    /// The veths that represent this node's interfaces in FRR's namespace.
    pub interfaces: &'a [PuntInterface],
    /// The configured name of each interface, for use in status messages.
    pub interface_names: &'a BTreeMap<Giid, Name>,
    /// The static routes, except those whose gateway is down.
    pub static_routes: &'a [StaticRoute],
    /// Whether this node is the standby.
    pub is_standby: bool,
    /// The installed FRR version.
    pub version: Version,
}

/// The generated FRR setup: the daemons to run, their configuration, and the expected OSPF adjacencies.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Plan {
    pub(crate) configs: BTreeMap<Daemon, Vec<Stanza>>,
    pub(crate) ospf_adjacency_interface_names: BTreeMap<(OspfVersion, Giid), String>,
    pub(crate) graceful_restart_links: BTreeMap<Daemon, Vec<GracefulRestartLink>>,
    pub(crate) loopback_addresses: BTreeSet<IpAddr>,
}

impl Plan {
    /// Generates the configuration of each required FRR daemon from `inputs`.
    pub fn new(inputs: PlanInputs<'_>) -> Self {
        let protocols = inputs.protocols;
        let mut configs = zebra_staticd_mgmtd_configs(inputs);
        if let Some(config) = &protocols.bgp {
            configs.insert(Daemon::Bgp, bgp::bgpd_config(inputs, config));
        }
        if has_ospf_with_bfd(protocols) {
            configs.insert(Daemon::Bfd, Vec::new());
        }
        if let Some(config) = &protocols.pim {
            configs.insert(Daemon::Pim, pim::pimd_config(inputs, config));
        }
        let mut graceful_restart_links = BTreeMap::new();
        for config in &protocols.ospf {
            let daemon = Daemon::for_ospf(config.version);
            configs.insert(daemon, ospf::ospf_config(inputs, config));
            graceful_restart_links.insert(daemon, ospf::graceful_restart_links(inputs, config));
        }
        let named = |(version, giid)| ((version, giid), inputs.interface_name(giid));
        Self {
            configs,
            ospf_adjacency_interface_names: inputs.active_ospf_interfaces().map(named).collect(),
            graceful_restart_links,
            loopback_addresses: protocols.loopbacks.iter().copied().collect(),
        }
    }

    pub(crate) fn daemons(&self) -> impl Iterator<Item = Daemon> {
        self.configs.keys().copied()
    }
}

impl<'a> PlanInputs<'a> {
    /// The BGP neighbours that this node can reach: multihop ones, and those in a connected subnet.
    pub fn reachable_bgp_neighbors(self) -> impl Iterator<Item = &'a BgpNeighbor> {
        let all = self.protocols.bgp.iter().flat_map(|bgp| &bgp.neighbors);
        all.filter(move |it| {
            it.multihop_ttl.is_some() || self.interface_towards(it.address).is_some()
        })
    }

    /// The interfaces on which each version of OSPF forms adjacencies on this node.
    pub fn active_ospf_interfaces(self) -> impl Iterator<Item = (OspfVersion, Giid)> {
        self.protocols.ospf.iter().flat_map(move |ospf| {
            let interfaces = ospf.interfaces.iter();
            let spoken = interfaces.filter(move |it| !it.is_passive && self.has_interface(it.giid));
            spoken.map(|interface| (ospf.version, interface.giid))
        })
    }

    fn interface_name(self, giid: Giid) -> String {
        let name = self.interface_names.get(&giid);
        name.map_or_else(|| frr_device_name(giid), ToString::to_string)
    }

    fn has_interface(self, giid: Giid) -> bool {
        self.interfaces.iter().any(|it| it.giid == giid)
    }

    fn interface_towards(self, neighbor: IpAddr) -> Option<&'a PuntInterface> {
        let is_near = |it: &&PuntInterface| it.addresses.iter().any(|net| net.contains(&neighbor));
        self.interfaces.iter().find(is_near)
    }
}

/// Generates the configuration of zebra, staticd and mgmtd. Which daemon takes a command depends on the FRR version.
fn zebra_staticd_mgmtd_configs(inputs: PlanInputs<'_>) -> BTreeMap<Daemon, Vec<Stanza>> {
    // zebra reconnects whenever this line is repeated.
    let fpm = format!("fpm address 127.0.0.1 port {}", wire::fpm::PORT);
    let mut zebra = vec![Stanza::line(fpm).changed_only_by_restart()];
    let mut routes = static_route_stanzas(inputs.static_routes, inputs.interfaces);
    // A multihop neighbour may be behind the default route.
    let tracking = ["ip", "ipv6"]
        .map(|ip| Stanza::line(format!("{ip} nht resolve-via-default")).changed_only_by_restart());
    let filters = inputs
        .protocols
        .ospf
        .iter()
        .flat_map(ospf::inbound_route_map_stanzas);
    let moved = tracking.into_iter().chain(filters);
    if inputs.version.major >= 10 {
        routes.extend(moved);
    } else {
        zebra.extend(moved);
    }
    let mut configs = BTreeMap::from([(Daemon::Zebra, zebra), (Daemon::Static, Vec::new())]);
    if inputs.version.has_mgmtd() {
        configs.insert(Daemon::Mgmt, routes);
    } else {
        configs.insert(Daemon::Static, routes);
    }
    configs
}

/// The device name of an interface in FRR's namespace, such as `g1`.
pub(crate) fn frr_device_name(giid: Giid) -> String {
    format!("g{}", giid.0)
}

/// Parses the interface ID from a device name in FRR's namespace, such as `g1`.
pub(crate) fn giid_of_device(device: &str) -> Option<Giid> {
    device.strip_prefix('g')?.parse().ok().map(Giid)
}

/// The index of FRR's device for an interface. It is the OSPFv3 interface ID, which must survive a takeover (RFC 5187).
pub(crate) fn frr_device_ifindex(giid: Giid) -> u32 {
    // The kernel numbers the other devices from 1.
    0x1_0000 + u32::from(giid.0)
}

/// The commands for static routes. FRR keeps one distance per prefix and next hop, so the lowest is used.
fn static_route_stanzas(routes: &[StaticRoute], interfaces: &[PuntInterface]) -> Vec<Stanza> {
    let mut lowest = BTreeMap::new();
    for route in routes {
        let command = static_route_command(route, interfaces);
        let distance = lowest.entry(command).or_insert(route.distance);
        *distance = route.distance.min(*distance);
    }
    let line = |(line, distance)| {
        Stanza::line(line)
            .with_trailing_value(&distance)
            .removed_last()
    };
    lowest.into_iter().map(line).collect()
}

fn static_route_command(route: &StaticRoute, interfaces: &[PuntInterface]) -> String {
    let is_in_subnet = |gateway: IpAddr, via: Giid| {
        let named = interfaces.iter().filter(|it| it.giid == via);
        let mut subnets = named.flat_map(|it| it.addresses.iter().chain(&it.advertised_next_hops));
        subnets.any(|it| it.contains(&gateway))
    };
    let target = match route.target {
        StaticTarget::Gateway { gateway, via } => match via {
            Some(via) if is_in_subnet(gateway, via) => {
                format!("{gateway} {}", frr_device_name(via))
            }
            Some(via) => format!("{gateway} {} onlink", frr_device_name(via)),
            None => gateway.to_string(),
        },
        StaticTarget::OnLink(via) => frr_device_name(via),
        StaticTarget::Blackhole => "blackhole".to_owned(),
    };
    let (ip, prefix) = (ip_keyword(route.prefix.addr()), route.prefix);
    format!("{ip} route {prefix} {target}")
}

const fn route_source_keyword(source: RouteSource, is_v6: bool) -> &'static str {
    match source {
        RouteSource::Connected => "connected",
        RouteSource::Static => "static",
        RouteSource::Bgp => "bgp",
        RouteSource::Ospf if is_v6 => "ospf6",
        RouteSource::Ospf => "ospf",
    }
}

/// The keyword (`ip` or `ipv6`) that starts commands for this address family.
const fn ip_keyword(family: IpAddr) -> &'static str {
    match family {
        IpAddr::V4(_) => "ip",
        IpAddr::V6(_) => "ipv6",
    }
}

#[cfg(test)]
mod tests;
