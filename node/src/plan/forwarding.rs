//! Compiles this node's data-plane plan.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use config::bootstrap::{FastPathChoice, SocketKindChoice};
use config::valid::{
    Address, Authority, DeviceInterface, NetworkInterface, Node, Router, SessionProcessors,
};
use forwarding::{FastPathPreference, InterfacePlan, Plan, PortKind};
use routing::UnresolvedRoute;
use types::{GroupId, InterfaceAddress, NodeId};

use super::firewall::FetchedAddresses;
use super::redundancy::GroupAssignment;
use super::{is_link_local, peers, policy, routes};

/// The maximum number of session processors when their count is set to `automatic`.
const MAX_AUTOMATIC_WORKERS: usize = 16;
/// The number of cores left for the heartbeat thread, Raft and the API when the session processor count is `automatic`.
const RESERVED_CORES: usize = 2;
/// The universal/local bit of an IPv6 interface identifier (RFC 4291 §2.5.1).
const UNIVERSAL_LOCAL_BIT: u128 = 1 << 57;

/// Inputs of the data-plane plan that come from this process and node.toml instead of the configuration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProcessParams {
    pub(crate) node: NodeId,
    /// A random seed, different at each start.
    pub(crate) seed: u64,
    pub(crate) cores: usize,
    pub(crate) port: SocketKindChoice,
    /// Whether and how established sessions are offloaded to XDP or TC.
    pub(crate) fast_path: FastPathChoice,
}

impl ProcessParams {
    /// Placeholder values for a plan that is only analysed and never run. Threads and sockets do not affect policy
    /// decisions.
    pub(crate) const OFFLINE: Self = Self {
        node: NodeId(1),
        seed: 0,
        cores: 1,
        port: SocketKindChoice::Raw,
        fast_path: FastPathChoice::Off,
    };
}

/// Compiles the data-plane plan. Also returns the static routes that could not be resolved into its FIB.
pub(crate) fn compile(
    (process, grouping): (ProcessParams, &GroupAssignment),
    (authority, fetched): (&Authority, &FetchedAddresses),
    router: &Router,
    node: &Node,
) -> (Plan, Vec<UnresolvedRoute>) {
    let computed = routes::RoutingIntent::of(router, node).configured_routes;
    let mut plan = Plan {
        node: process.node,
        seed: process.seed,
        workers: worker_count(node.session_processors, process.cores),
        port_kind: match process.port {
            SocketKindChoice::Raw => PortKind::Raw,
            SocketKindChoice::Pnet => PortKind::Pnet,
        },
        fast_path: match process.fast_path {
            FastPathChoice::Auto => Some(FastPathPreference::Auto),
            FastPathChoice::Xdp => Some(FastPathPreference::Xdp),
            FastPathChoice::Tc => Some(FastPathPreference::Tc),
            FastPathChoice::Untagged => Some(FastPathPreference::Untagged),
            FastPathChoice::Off => None,
        },
        interfaces: interfaces_with_link_local(router, node, grouping),
        disabled_devices: node.disabled_devices.clone(),
        policy: Arc::new(policy::compile((authority, fetched), router, node)),
        fib: Arc::new(computed.fib),
        peers: Arc::new(peers::compile(authority, router, node)),
        limits: router.session_limits,
    };
    super::nat::set_announced_addresses(&mut plan.interfaces, plan.policy.nat());
    for interface in &mut plan.interfaces {
        super::mdns::join_groups(node, interface);
        if super::multicast::is_enabled(router, interface.giid) {
            interface.group_macs.push(types::MacAddr::ALL_MULTICAST);
        }
    }
    (plan, computed.unresolved)
}

fn worker_count(configured: SessionProcessors, cores: usize) -> usize {
    match configured {
        SessionProcessors::Automatic => cores
            .saturating_sub(RESERVED_CORES)
            .clamp(1, MAX_AUTOMATIC_WORKERS),
        SessionProcessors::Manual(count) => usize::from(count),
    }
}

/// Explains to operators how the number of session processors was chosen.
pub(crate) fn worker_count_reason(configured: SessionProcessors, cores: usize) -> String {
    match configured {
        SessionProcessors::Automatic => format!(
            "automatic: the cores ({cores}) less {RESERVED_CORES} for heartbeats, Raft and the API, at least 1 and \
             at most {MAX_AUTOMATIC_WORKERS}"
        ),
        SessionProcessors::Manual(_) => "set in the configuration".to_owned(),
    }
}

/// Cores that this process may use.
pub(crate) fn available_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// Compiles a data-plane plan for each network-interface of `node`.
pub(crate) fn interface_plans<'a>(
    node: &'a Node,
    grouping: &'a GroupAssignment,
) -> impl Iterator<Item = InterfacePlan> + 'a {
    node.device_interfaces.iter().flat_map(move |device| {
        let networks = device.network_interfaces.iter();
        networks
            .map(move |network| interface_plan(device, network, grouping.group_of(network.giid)))
    })
}

/// The interface plans, with the link-local address that routing protocols, router advertisements and link-local
/// gateways need. An interface without one derives it from the interface identifier of its first IPv6 address.
pub(super) fn interfaces_with_link_local(
    router: &Router,
    node: &Node,
    grouping: &GroupAssignment,
) -> Vec<InterfacePlan> {
    let mut all: Vec<_> = interface_plans(node, grouping).collect();
    let advertising: Vec<_> = super::network_interfaces(node)
        .filter(|it| it.router_advertisement.is_some())
        .map(|it| it.giid)
        .collect();
    let mut gateways = routes::configured_gateways(router);
    gateways.retain(|(_, it)| is_link_local(*it));
    let needs_one = |giid| {
        router.protocols.is_some()
            || advertising.contains(&giid)
            || gateways.iter().any(|it| it.0 == giid)
    };
    for interface in all.iter_mut().filter(|it| needs_one(it.giid)) {
        let mut ips = interface.addresses.iter().map(|it| it.ip);
        if !ips.clone().any(is_link_local)
            && let Some(IpAddr::V6(first)) = ips.find(IpAddr::is_ipv6)
        {
            let mut ip =
                Ipv6Addr::from_bits(0xfe80 << 112 | first.to_bits() & u128::from(u64::MAX));
            // The router and its gateway may both have the interface identifier 1.
            if gateways.contains(&(interface.giid, ip.into())) {
                ip = Ipv6Addr::from_bits(ip.to_bits() ^ UNIVERSAL_LOCAL_BIT);
            }
            interface.addresses.push(link_local_address(ip));
        }
    }
    all
}

fn interface_plan(
    device: &DeviceInterface,
    network: &NetworkInterface,
    group: GroupId,
) -> InterfacePlan {
    InterfacePlan {
        giid: network.giid,
        name: network.name.clone(),
        device: device.interface_name.clone(),
        vlan: network.vlan,
        enforced_mss: network.enforced_mss,
        shared: device.is_shared(),
        group,
        accept_mode: device.vrrp.is_none_or(|vrrp| vrrp.accept_mode),
        virtual_mac_v4: device.virtual_mac_v4(),
        virtual_mac_v6: device.virtual_mac_v6(),
        addresses: interface_addresses(device, network),
        gateway_sources: network
            .addresses
            .iter()
            .filter_map(gateway_source)
            .collect(),
        mtu: network.mtu,
        tenant: network.tenant.clone(),
        source_nat: network.source_nat,
        nat_addresses: Vec::new(),
        group_macs: Vec::new(),
        leased_resolvers: network.leased_resolvers.clone(),
    }
}

/// The gateway of `address` and the address itself, if the subnet does not already connect the two.
fn gateway_source(address: &Address) -> Option<(IpAddr, IpAddr)> {
    let (gateway, subnet) = (address.gateway?, address.interface.subnet()?);
    (!subnet.contains(&gateway)).then_some((gateway, address.interface.ip))
}

/// The configured addresses, followed by the link-local address that the virtual router advertises (RFC 9568 §5.2.9),
/// so that hosts can resolve it.
fn interface_addresses(
    device: &DeviceInterface,
    network: &NetworkInterface,
) -> Vec<InterfaceAddress> {
    let configured = network.addresses.iter().map(|address| address.interface);
    let mut addresses: Vec<_> = configured.collect();
    let has_v6 = addresses.iter().any(|it| it.ip.is_ipv6());
    let has_link_local = addresses.iter().any(|it| is_link_local(it.ip));
    if let Some(vrrp) = device.vrrp.filter(|_| has_v6 && !has_link_local) {
        addresses.push(link_local_address(vrrp::virtual_link_local(vrrp.vrid)));
    }
    addresses
}

const fn link_local_address(ip: Ipv6Addr) -> InterfaceAddress {
    InterfaceAddress {
        ip: IpAddr::V6(ip),
        prefix_len: 64,
        utility: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn automatic_worker_count_reserves_two_cores_and_stays_within_limits() {
        let automatic = |cores| worker_count(SessionProcessors::Automatic, cores);
        assert_eq!([1, 2, 3, 8, 64].map(automatic), [1, 1, 1, 6, 16]);
        assert_eq!(worker_count(SessionProcessors::Manual(3), 2), 3);
    }
}
