//! Connects the `dhcp` crate to the running configuration and the punt path.

mod arp;
mod client;
mod dns;
mod network;
mod resolver_order;

use ::dhcp::Settings;
use forwarding::PuntService;
use runtime::{Clock, Subsystem, watch};

pub(crate) use self::client::DhcpClientDependencies;
use self::dns::DnsDataPlane;
use self::network::DhcpDataPlane;
use crate::configuration::running::RunningConfig;
use crate::plan::network_interfaces;
use crate::process::site::NodeIdentity;

pub(crate) const LEASE_FILE: &str = "dhcp.leases";

pub(crate) type DhcpHandle = ::dhcp::Handle;

pub(crate) fn start(
    settings: Settings,
    (data_plane, site): (forwarding::Handle, NodeIdentity),
    (running, role_changes): (watch::Receiver<RunningConfig>, watch::Receiver<()>),
    dhcp_client_dependencies: DhcpClientDependencies,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> DhcpHandle {
    let punt = data_plane.punt();
    let network = DhcpDataPlane {
        data_plane,
        site,
        running,
        role_changes,
        dhcp_client_dependencies,
        server_frames: punt.subscribe_to_local_packets(PuntService::DhcpServer),
        client_frames: punt.subscribe_to_local_packets(PuntService::DhcpClient),
        arp_socket: None,
    };
    ::dhcp::start(settings, network, DnsDataPlane(punt), clock, subsystem)
}

/// Whether `interface` has a link, on this node or through its peer.
pub(crate) fn has_link(data_plane: &forwarding::Handle, interface: types::Giid) -> bool {
    let link = data_plane.interfaces().link_state(interface);
    let uses_peer_link = || {
        let mut all = data_plane.interfaces().list().into_iter();
        all.any(|it| it.giid == interface && it.role == forwarding::InterfaceRole::ViaPeer)
    };
    link.is_some_and(|it| it.oper_up) || uses_peer_link()
}

/// Returns the text with which `show ha` reports a missing default route, if a DHCP client has no lease and nothing
/// else can provide an IPv4 gateway.
pub(crate) fn missing_default_route_message(
    running: &RunningConfig,
    site: &NodeIdentity,
) -> Option<String> {
    let (router, node) = site.find_router_and_node(&running.valid).ok()?;
    let unbound = network_interfaces(node).find(|it| {
        it.dhcp == config::valid::DhcpRole::Client && !running.leases.dhcp.contains_key(&it.giid)
    })?;
    let has_uplink = crate::plan::interfaces_without_tunnels(node).any(|interface| {
        let mut addresses = interface.addresses.iter();
        addresses
            .any(|it| it.interface.ip.is_ipv4() && (interface.source_nat || it.gateway.is_some()))
    });
    let mut statics = router.static_routes.iter();
    let has_route = statics.any(|it| it.prefix.addr().is_ipv4() && it.prefix.prefix_len() == 0);
    (!has_uplink && !has_route && router.protocols.is_none())
        .then(|| format!("the default route ({} has no DHCP lease)", unbound.name))
}
