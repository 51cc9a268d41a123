//! Finds the services for the whole Internet whose next hop has no gateway.

use std::net::IpAddr;

use config::valid::{DhcpRole, NetworkInterface, Node};
use ipnet::IpNet;
use types::{DropReason, Hop, Name};

use super::Routing;

/// How long a dropped packet shows that hosts need the missing gateway.
const DROP_RELEVANCE_MS: u64 = 600_000;

/// A service path on which the router looks for every Internet host by ARP or Neighbor Discovery, and has found none.
pub struct MissingGateway {
    pub interface: Name,
    service: Name,
    /// The interface's subnets of the path's family.
    subnets: Vec<IpNet>,
    address: IpAddr,
}

impl MissingGateway {
    pub fn message(&self) -> String {
        let Self {
            interface,
            service,
            address,
            ..
        } = self;
        format!(
            "{interface} has no gateway for its address {address}, so service {service} reaches only hosts on that link"
        )
    }

    pub fn next_step(&self) -> String {
        let Self {
            interface, address, ..
        } = self;
        format!(
            "name the provider's router in the shell: set network-interface {interface} address {address} gateway IP"
        )
    }

    /// Whether the fault applies to a packet that leaves by `interface` for `destination`.
    pub fn affects(&self, interface: &str, destination: IpAddr) -> bool {
        self.interface.as_str() == interface && self.is_off_link(destination)
    }

    /// Whether the service has recently lost packets for this reason.
    pub(crate) fn has_dropped_packets(&self, feature: &Routing) -> bool {
        let since = feature
            .node
            .clock
            .unix_millis()
            .saturating_sub(DROP_RELEVANCE_MS);
        feature
            .node
            .data_plane
            .flows()
            .recent_drops()
            .iter()
            .any(|it| {
                it.reason == DropReason::NeighborUnreachable
                    && it.unix_ms >= since
                    && it.service.as_ref() == Some(&self.service)
                    && self.is_off_link(it.key.dst.ip)
            })
    }

    fn is_off_link(&self, ip: IpAddr) -> bool {
        ip.is_ipv4() == self.address.is_ipv4()
            && !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local())
            && !self.subnets.iter().any(|it| it.contains(&ip))
    }
}

pub fn missing_gateways(feature: &Routing) -> Vec<MissingGateway> {
    let (valid, routing) = (feature.node.valid_config(), feature.snapshot.get());
    let Ok((_, node)) = feature.node.identity.find_router_and_node(&valid) else {
        return Vec::new();
    };
    let mut paths = routing
        .service_paths
        .iter()
        .filter(|it| it.path.route.target.is_none() && it.hop.is_some_and(Hop::is_awaiting_route))
        .peekable();
    if paths.peek().is_none() {
        return Vec::new();
    }
    let services = valid.authority().services.iter();
    let defaults: Vec<_> = services
        .filter(|it| it.addresses.iter().any(|it| it.prefix_len() == 0))
        .map(|it| &it.name)
        .collect();
    let missing = paths
        .filter(|it| defaults.contains(&&it.path.service))
        .filter_map(|status| {
            let hop = status.hop?;
            let interface = interface_that_needs_a_gateway(node, hop)?;
            let addresses = interface.addresses.iter().map(|it| it.interface);
            let mut addresses = addresses.filter(|it| it.ip.is_ipv4() == hop.neighbor.is_ipv4());
            let missing = MissingGateway {
                interface: interface.name.clone(),
                service: status.path.service.clone(),
                subnets: addresses.clone().filter_map(|it| it.subnet()).collect(),
                address: addresses.next()?.ip,
            };
            let neighbors = feature.node.data_plane.status().neighbors();
            let has_proxy_arp = neighbors
                .iter()
                .any(|it| it.interface == hop.interface && missing.is_off_link(it.ip));
            (!has_proxy_arp).then_some(missing)
        });
    missing.collect()
}

/// The interface of `hop`, unless it is point-to-point or its provider assigns the gateway.
fn interface_that_needs_a_gateway(node: &Node, hop: Hop) -> Option<&NetworkInterface> {
    let devices = node.device_interfaces.iter();
    let ethernet = devices.filter(|it| !it.is_tunnel && it.host_veth_name.is_none());
    let mut interfaces = ethernet.flat_map(|it| &it.network_interfaces);
    let interface = interfaces.find(|it| it.giid == hop.interface)?;
    let is_assigned = if hop.neighbor.is_ipv4() {
        interface.dhcp == DhcpRole::Client
    } else {
        interface.ipv6_client.is_some()
    };
    (!is_assigned && interface.pppoe.is_none()).then_some(interface)
}
