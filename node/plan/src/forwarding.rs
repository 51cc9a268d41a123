//! Compiles this node's data-plane plan.

use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;

use config::bootstrap::{BpfFastPathSetting, PacketSocketSetting};
use config::valid::{
    Address, DelegatedSubnet, DeviceInterface, NetworkInterface, Node, Router,
    SessionProcessorCount, Valid,
};
use forwarding::{Encapsulation, FastPathPreference, InterfacePlan, Plan, PortKind};
use routing::UnresolvedRoute;
use types::{GroupId, InterfaceAddress, NodeId};

use super::firewall::{FetchedAddresses, RuleInputs};
use super::redundancy::GroupAssignment;
use super::{is_link_local, peers, policy, routes};

const MAX_AUTOMATIC_WORKERS: usize = 16;
/// The number of cores left for the heartbeat thread, Raft and the API when the session processor count is `automatic`.
const RESERVED_CORES: usize = 2;
/// The universal/local bit of an IPv6 interface identifier (RFC 4291 §2.5.1).
const UNIVERSAL_LOCAL_BIT: u128 = 1 << 57;
/// The interface identifier of the router in a delegated subnet, as an address.
const DELEGATED_INTERFACE_ID: IpAddr = IpAddr::V6(Ipv6Addr::from_bits(
    DelegatedSubnet::ROUTER_INTERFACE_ID as u128,
));

/// Inputs of the data-plane plan that come from this process and node.toml instead of the configuration.
#[derive(Clone, Copy, Debug)]
pub struct DataPlaneProcessSettings {
    pub node: NodeId,
    /// A random seed, different at each start.
    pub random_seed: u64,
    pub cores: usize,
    pub socket_kind: PacketSocketSetting,
    /// Whether and how established sessions are offloaded to XDP or TC.
    pub fast_path: BpfFastPathSetting,
}

impl DataPlaneProcessSettings {
    /// Placeholder values for a plan that is only analysed and never run. Threads and sockets do not affect policy
    /// decisions.
    pub const FOR_OFFLINE_ANALYSIS: Self = Self {
        node: NodeId(1),
        random_seed: 0,
        cores: 1,
        socket_kind: PacketSocketSetting::Raw,
        fast_path: BpfFastPathSetting::Off,
    };

    const fn port_kind(self) -> PortKind {
        match self.socket_kind {
            PacketSocketSetting::Raw => PortKind::Raw,
            PacketSocketSetting::Pnet => PortKind::Pnet,
        }
    }

    const fn fast_path_preference(self) -> Option<FastPathPreference> {
        match self.fast_path {
            BpfFastPathSetting::Auto => Some(FastPathPreference::Auto),
            BpfFastPathSetting::Xdp => Some(FastPathPreference::Xdp),
            BpfFastPathSetting::Tc => Some(FastPathPreference::Tc),
            BpfFastPathSetting::Untagged => Some(FastPathPreference::Untagged),
            BpfFastPathSetting::Off => None,
        }
    }
}

/// The parts of an earlier plan whose inputs have not changed.
#[derive(Clone, Copy, Default)]
pub(crate) struct UnchangedParts<'a> {
    /// The plan, if the router has the same leases.
    pub(crate) network: Option<&'a Plan>,
    pub(crate) peers: Option<&'a Arc<svr::Plan>>,
    /// The policy, if the [`RuleInputs`] are the same.
    pub(crate) rules: Option<&'a session::Policy>,
}

/// Everything that a data-plane plan is compiled from.
#[derive(Clone, Copy)]
pub struct PlanInputs<'a> {
    pub process: DataPlaneProcessSettings,
    pub grouping: &'a GroupAssignment,
    pub committed: &'a Valid,
    /// A router of `committed`, with its leases.
    pub router: &'a Router,
    /// A node of `router`.
    pub node: &'a Node,
    pub fetched: &'a FetchedAddresses,
}

impl PlanInputs<'_> {
    /// Compiles the whole plan. Also returns the static routes that could not be resolved into its FIB.
    pub fn compile(self) -> (Plan, Vec<UnresolvedRoute>) {
        self.compile_except(UnchangedParts::default(), &self.rule_inputs())
    }

    pub(crate) fn rule_inputs(self) -> Arc<RuleInputs> {
        let firewall = &self.committed.authority().firewall;
        Arc::new(RuleInputs::new(firewall, self.router, self.fetched))
    }

    pub(crate) fn compile_except(
        self,
        unchanged: UnchangedParts<'_>,
        rule_inputs: &Arc<RuleInputs>,
    ) -> (Plan, Vec<UnresolvedRoute>) {
        let (mut plan, unresolved) = match unchanged.network {
            Some(plan) => (plan.clone(), Vec::new()),
            None => compile_network(self, unchanged.peers),
        };
        let services = Arc::unwrap_or_clone(plan.policy);
        let firewall = &self.committed.authority().firewall;
        plan.policy = Arc::new(match unchanged.rules {
            Some(rules) => services.with_rules_of(rules),
            None => policy::with_rules(services, firewall, self.router, rule_inputs),
        });
        let outer_link =
            |it| super::tunnels::outer_link(it, self.node, self.grouping, self.fetched);
        plan.interfaces.retain(|it| it.outer_link_of.is_none());
        plan.interfaces
            .extend(self.router.tunnels.iter().map(outer_link));
        (plan, unresolved)
    }
}

/// Compiles the parts that need no fetched address-set: all but the rules and the outer links of tunnels.
fn compile_network(
    inputs: PlanInputs<'_>,
    unchanged_peers: Option<&Arc<svr::Plan>>,
) -> (Plan, Vec<UnresolvedRoute>) {
    let PlanInputs {
        process,
        grouping,
        committed,
        router,
        node,
        ..
    } = inputs;
    let authority = committed.authority();
    let mut computed = routes::ConfiguredRouting::of(router, node).connected_and_static_fib;
    // The subnet of a disabled port must not follow a shorter route, such as one through a tunnel.
    for (_, subnet) in &router.disabled_inner_subnets {
        let path = fib::Path::new(fib::Origin::Static, u8::MAX, fib::Target::Blackhole);
        if !is_link_local(subnet.addr()) {
            computed.fib.insert_if_better(subnet.trunc(), path);
        }
    }
    let mut interfaces = interfaces_with_link_local(router, node, grouping);
    super::mdns::join_relayed_groups(router, &mut interfaces);
    let site_networks = super::site_networks::Site::new(committed, router).compile(&mut interfaces);
    let mut plan = Plan {
        node: process.node,
        seed: process.random_seed,
        workers: worker_count(node.session_processor_count, process.cores),
        port_kind: process.port_kind(),
        fast_path_preference: process.fast_path_preference(),
        interfaces,
        disabled_devices: node.disabled_linux_devices.clone(),
        policy: Arc::new(policy::compile_services(authority, router, node)),
        client_scope: Arc::new(super::clients::client_scope(router, &computed.fib)),
        fib: Arc::new(computed.fib),
        svr_peers: unchanged_peers.map_or_else(
            || Arc::new(peers::compile(authority, router, node)),
            Arc::clone,
        ),
        site_networks: Arc::new(site_networks),
        limits: router.session_limits,
    };
    super::nat::set_announced_addresses(&mut plan.interfaces, plan.policy.nat());
    super::mdns::join_mdns_multicast_groups(node, &mut plan.interfaces);
    for interface in &mut plan.interfaces {
        if super::multicast::is_enabled(router, interface.giid) {
            interface
                .extra_multicast_macs
                .push(types::MacAddr::MULTICAST_WILDCARD);
        }
    }
    (plan, computed.unresolved)
}

fn worker_count(configured: SessionProcessorCount, cores: usize) -> usize {
    match configured {
        SessionProcessorCount::Automatic => cores
            .saturating_sub(RESERVED_CORES)
            .clamp(1, MAX_AUTOMATIC_WORKERS),
        SessionProcessorCount::Manual(count) => usize::from(count),
    }
}

pub fn worker_count_reason(configured: SessionProcessorCount, cores: usize) -> String {
    match configured {
        SessionProcessorCount::Automatic => format!(
            "automatic: the cores ({cores}) less {RESERVED_CORES} for heartbeats, Raft and the API, at least 1 and \
             at most {MAX_AUTOMATIC_WORKERS}"
        ),
        SessionProcessorCount::Manual(_) => "set in the configuration".to_owned(),
    }
}

pub fn available_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

pub fn interface_plans<'a>(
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
    super::shaping::number_shaped_uplinks(router, &mut all);
    let advertising: Vec<_> = super::network_interfaces(node)
        .filter(|it| it.router_advertisement.is_some())
        .map(|it| it.giid)
        .collect();
    let delegated: Vec<_> = super::network_interfaces(node)
        .filter(|it| it.expects_delegated_address())
        .map(|it| it.giid)
        .collect();
    let mut gateways = router.gateways_by_interface();
    gateways.retain(|(_, it)| is_link_local(*it));
    let needs_one = |giid| {
        router.protocols.is_some()
            || advertising.contains(&giid)
            || gateways.iter().any(|it| it.0 == giid)
    };
    for interface in all.iter_mut().filter(|it| needs_one(it.giid)) {
        // An interface that waits for a prefix already has the interface identifier of its future address.
        let awaited = delegated
            .contains(&interface.giid)
            .then_some(DELEGATED_INTERFACE_ID);
        let mut ips = interface.addresses.iter().map(|it| it.ip).chain(awaited);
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
        device: device.linux_device_name.clone(),
        vlan: network.vlan,
        encapsulation: if device.is_tunnel {
            Encapsulation::PointToPoint
        } else {
            encapsulation_of(network)
        },
        is_tunnel: device.is_tunnel,
        outer_link_of: None,
        enforced_mss: network.enforced_mss,
        shaping: super::shaping::shaping_plan(network),
        shared: device.is_shared() || device.is_tunnel,
        group,
        vrrp_accept_mode: device.vrrp.is_none_or(|vrrp| vrrp.accept_mode),
        virtual_mac_v4: device.virtual_mac_v4(),
        virtual_mac_v6: super::virtual_routers::virtual_mac_v6(device, network),
        has_one_mac: network.pppoe.is_none()
            && super::virtual_routers::provider_mac(device, network).is_some(),
        addresses: interface_addresses(device, network),
        gateway_sources: network
            .addresses
            .iter()
            .filter_map(off_subnet_gateway_and_source)
            .collect(),
        mtu: network.mtu,
        requested_pppoe_mtu: network.pppoe.as_ref().map(|it| it.requested_mtu),
        tenant: network.tenant.clone(),
        is_source_nat_enabled: network.source_nat,
        translates_global_ipv6: network.translates_global_ipv6,
        extra_nat_addresses: Vec::new(),
        extra_multicast_macs: Vec::new(),
        dhcp_dns_resolvers: network.dns_servers_from_dhcp.clone(),
        is_ipv6_client: network.ipv6_client.is_some(),
        delegated_prefix: network
            .ipv6_lease
            .as_ref()
            .and_then(|it| Some(it.prefix?.into())),
    }
}

pub(super) fn encapsulation_of(network: &NetworkInterface) -> Encapsulation {
    if network.pppoe.is_none() {
        return Encapsulation::Ethernet;
    }
    Encapsulation::Pppoe(
        network
            .pppoe_session
            .as_ref()
            .map(|it| wire::pppoe::Session {
                id: it.id,
                concentrator: it.concentrator,
                magic_number: it.magic_number,
            }),
    )
}

/// Returns the gateway of `address` and the interface's own IP address, if the gateway is outside that address's
/// subnet.
fn off_subnet_gateway_and_source(address: &Address) -> Option<(IpAddr, IpAddr)> {
    let (gateway, subnet) = (address.gateway?, address.interface.subnet()?);
    (!subnet.contains(&gateway)).then_some((gateway, address.interface.ip))
}

/// The configured addresses, followed by the link-local address of the IPv6 client or of the virtual router
/// (RFC 9568 §5.2.9), so that hosts can resolve it.
fn interface_addresses(
    device: &DeviceInterface,
    network: &NetworkInterface,
) -> Vec<InterfaceAddress> {
    let configured = network.addresses.iter().map(|address| address.interface);
    let mut addresses: Vec<_> = configured.collect();
    let lease = network.ipv6_lease.as_ref();
    addresses.extend(
        lease
            .map(|it| it.link_local)
            .or(network.link_local_address)
            .map(link_local_address),
    );
    // Without a prefix, the LAN still needs its link-local address to withdraw the old one.
    let has_v6 = network.expects_delegated_address() || addresses.iter().any(|it| it.ip.is_ipv6());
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
        let automatic = |cores| worker_count(SessionProcessorCount::Automatic, cores);
        assert_eq!([1, 2, 3, 8, 64].map(automatic), [1, 1, 1, 6, 16]);
        assert_eq!(worker_count(SessionProcessorCount::Manual(3), 2), 3);
    }
}
