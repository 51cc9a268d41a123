//! Connects the `dhcp` crate to the running configuration, the punt path and the peer.

mod arp;
mod dns;
mod network;

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use ::dhcp::{Plan, Settings};
use forwarding::{PuntService, Subscription};
use runtime::{Clock, Subsystem, watch};

use self::network::DataPlane;
use crate::configuration::running::RunningConfig;
use crate::peer::rpc::PeerClient;
use crate::process::site::NodeIdentity;

/// The name of the lease file in the data directory.
pub(crate) const LEASE_FILE: &str = "dhcp.leases";

/// The running DHCP and DNS services.
pub(crate) type Dhcp = Arc<::dhcp::Handle<DataPlane>>;

pub(crate) fn start(
    settings: Settings,
    (handle, peer): (forwarding::Handle, PeerClient),
    mut running: watch::Receiver<RunningConfig>,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> Dhcp {
    let site = peer.site.clone();
    let (plans, plan) = watch::channel(compile(&running.get_and_update(), &site, &[]));
    let [mut server, mut client] =
        [PuntService::DhcpServer, PuntService::DhcpClient].map(|it| handle.punt().subscribe(it));
    set_filters(&server, &client, &plan.get());
    let network = DataPlane {
        handle,
        peer,
        plan: plan.clone(),
        arp: OnceLock::new(),
    };
    let services = Arc::new(::dhcp::start(settings, plan, network, clock, subsystem));
    let (receiver, mut shutdown) = (Arc::clone(&services), subsystem.shutdown());
    subsystem.spawn("dhcp", async move {
        let mut resolvers = receiver.last_resolvers();
        resolvers.mark_changed();
        loop {
            let changed = async {
                tokio::select! {
                    result = running.changed() => result,
                    result = resolvers.changed() => result,
                }
            };
            // Cancel safe: a frame is taken only when its branch wins.
            tokio::select! {
                punted = server.next() => receiver.deliver(punted.interface, &punted.frame),
                punted = client.next() => receiver.deliver(punted.interface, &punted.frame),
                Ok(()) = changed => {
                    let last = resolvers.get_and_update();
                    let plan = Arc::new(compile(&running.get_and_update(), &site, &last));
                    set_filters(&server, &client, &plan);
                    plans.send_shared(plan);
                }
                () = shutdown.requested() => return,
            }
        }
    });
    services
}

/// Describes the default route for `show ha`, if a DHCP client lacks a lease and nothing else can
/// provide an IPv4 gateway.
pub(crate) fn missing_default_route(
    running: &RunningConfig,
    site: &NodeIdentity,
) -> Option<String> {
    let (router, node) = crate::plan::locate(&running.valid, &site.router, &site.node).ok()?;
    let mut interfaces = node
        .device_interfaces
        .iter()
        .flat_map(|it| &it.network_interfaces);
    let unbound = interfaces.clone().find(|it| {
        it.dhcp == config::valid::Dhcp::Client && !running.leases.contains_key(&it.giid)
    })?;
    let has_uplink = interfaces.any(|interface| {
        interface
            .addresses
            .iter()
            .any(|it| it.interface.ip.is_ipv4() && (interface.source_nat || it.gateway.is_some()))
    });
    let has_route = router
        .static_routes
        .iter()
        .any(|it| it.prefix.addr().is_ipv4() && it.prefix.prefix_len() == 0);
    (!has_uplink && !has_route && router.protocols.is_none())
        .then(|| format!("the default route ({} has no DHCP lease)", unbound.name))
}

fn compile(running: &RunningConfig, site: &NodeIdentity, last_resolvers: &[IpAddr]) -> Plan {
    let located = crate::plan::locate(&running.valid, &site.router, &site.node);
    located
        .map(|(router, node)| Plan::new(router, node, last_resolvers))
        .unwrap_or_default()
}

fn set_filters(server: &Subscription, client: &Subscription, current: &Arc<Plan>) {
    let plan = Arc::clone(current);
    server.set_filter(move |packet| {
        let (giid, ip) = (packet.interface.giid, packet.ip);
        let is_request = packet.is_active
            && (plan.servers.contains_key(&giid) || plan.relays.contains_key(&giid));
        let is_reply = || {
            plan.relays
                .values()
                .any(|it| it.address == ip.dst && it.servers.iter().any(|server| *server == ip.src))
        };
        (packet.is_local && (is_request || is_reply())).into()
    });
    let plan = Arc::clone(current);
    client.set_filter(move |packet| {
        let is_unbound = || packet.interface.addresses.iter().all(|it| it.ip.is_ipv6());
        (packet.is_active
            && plan.clients.contains_key(&packet.interface.giid)
            && (packet.is_local || is_unbound()))
        .into()
    });
}
