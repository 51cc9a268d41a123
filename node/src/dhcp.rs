//! Connects the `dhcp` crate to the running configuration and the punt path.

mod arp;
mod client;
mod dns;
mod network;

use ::dhcp::Settings;
use forwarding::PuntService;
use runtime::{Clock, Subsystem, watch};

pub(crate) use self::client::ClientInputs;
use self::dns::DnsDataPlane;
use self::network::DhcpDataPlane;
use crate::configuration::running::RunningConfig;
use crate::plan::network_interfaces;
use crate::process::site::NodeIdentity;

pub(crate) const LEASE_FILE: &str = "dhcp.leases";

pub(crate) type DhcpHandle = ::dhcp::Handle;

pub(crate) fn start(
    settings: Settings,
    (handle, site): (forwarding::Handle, NodeIdentity),
    (running, role_changes): (watch::Receiver<RunningConfig>, watch::Receiver<()>),
    clients: ClientInputs,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> DhcpHandle {
    let punt = handle.punt();
    let network = DhcpDataPlane {
        handle,
        site,
        running,
        role_changes,
        clients,
        server_frames: punt.subscribe(PuntService::DhcpServer),
        client_frames: punt.subscribe(PuntService::DhcpClient),
        arp_socket: None,
    };
    ::dhcp::start(settings, network, DnsDataPlane(punt), clock, subsystem)
}

/// Describes the default route for `show ha`, if a DHCP client lacks a lease and nothing else can
/// provide an IPv4 gateway.
pub(crate) fn missing_default_route(
    running: &RunningConfig,
    site: &NodeIdentity,
) -> Option<String> {
    let (router, node) = site.find_router_and_node(&running.valid).ok()?;
    let unbound = network_interfaces(node).find(|it| {
        it.dhcp == config::valid::Dhcp::Client && !running.leases.contains_key(&it.giid)
    })?;
    let has_uplink = network_interfaces(node).any(|interface| {
        let mut addresses = interface.addresses.iter();
        addresses
            .any(|it| it.interface.ip.is_ipv4() && (interface.source_nat || it.gateway.is_some()))
    });
    let mut statics = router.static_routes.iter();
    let has_route = statics.any(|it| it.prefix.addr().is_ipv4() && it.prefix.prefix_len() == 0);
    (!has_uplink && !has_route && router.protocols.is_none())
        .then(|| format!("the default route ({} has no DHCP lease)", unbound.name))
}
