//! Ports, virtual routers, addresses.

use types::{Giid, InterfaceAddress, VlanId, Vrid};

use super::authority::try_map_to_vec;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::authority::NAME;
use crate::schema::dhcp::DNS_FORWARDER;
use crate::schema::interface::{
    ACCEPT_MODE, ADDRESS, ADVERTISEMENT_INTERVAL, CUSTOM_VIRTUAL_MAC, GATEWAY, GLOBAL_INTERFACE_ID,
    INTERFACE_TENANT, IP_ADDRESS, LINUX_DEVICE_NAME, MAX_GARP_INTERVAL, NEIGHBORHOOD,
    NETWORK_INTERFACE, OTHER_ROUTER, OTHER_ROUTER_ADDRESS, PER_NODE_IP_ADDRESS, PREEMPT,
    PREFIX_LENGTH, SOURCE_NAT, UNICAST_PEER, USE_PHYSICAL_MAC, USE_UPTIME_TIEBREAKER, VLAN, VRID,
    VRRP_PRIORITY, VRRP_UNICAST_PEER_ADDRESS, VRRP_VLAN,
};
use crate::valid::{Address, DeviceInterface, NetworkInterface, Vrrp};
use crate::validate::{uplink, view};

pub(super) fn build_device(device: &view::Device<'_>) -> Result<DeviceInterface, Problem> {
    let block = device.block;
    let peers = device.vrrp.iter().flat_map(|it| it.blocks(&UNICAST_PEER));
    let others = device.vrrp.iter().flat_map(|it| it.blocks(&OTHER_ROUTER));
    let mut linux_device_name = block.get(&LINUX_DEVICE_NAME)?;
    let host = device.interfaces.first().filter(|it| it.is_host_veth);
    let host_veth_name = host.and_then(|it| it.giid).map(|giid| {
        let veth = format!("{}{giid}", DeviceInterface::DATA_PLANE_VETH_PREFIX);
        core::mem::replace(&mut linux_device_name, veth)
    });
    Ok(DeviceInterface {
        name: block.get(&NAME)?,
        linux_device_name,
        host_veth_name,
        is_tunnel: view::is_tunnel(block),
        custom_virtual_mac: block.find(&CUSTOM_VIRTUAL_MAC)?,
        vrrp: device.vrrp.map(build_vrrp).transpose()?,
        unicast_peers: try_map_to_vec(peers, |peer| peer.get(&VRRP_UNICAST_PEER_ADDRESS))?,
        other_routers: try_map_to_vec(others, |other| other.get(&OTHER_ROUTER_ADDRESS))?,
        network_interfaces: block.map_blocks(&NETWORK_INTERFACE, network_interface)?,
    })
}

fn build_vrrp(block: &Block) -> Result<Vrrp, Problem> {
    Ok(Vrrp {
        vrid: Vrid::new(block.get(&VRID)?).ok_or_else(|| block.missing_leaf_problem(&VRID))?,
        vlan: block.find(&VRRP_VLAN)?.map(VlanId),
        priority: block.get(&VRRP_PRIORITY)?,
        interval: block.get_millis(&ADVERTISEMENT_INTERVAL)?,
        preempt: block.get(&PREEMPT)?,
        use_physical_mac: block.get(&USE_PHYSICAL_MAC)?,
        max_garp_interval: block.get_seconds(&MAX_GARP_INTERVAL)?,
        use_uptime_tiebreaker: block.get(&USE_UPTIME_TIEBREAKER)?,
        accept_mode: block.get(&ACCEPT_MODE)?,
    })
}

fn network_interface(block: &Block) -> Result<NetworkInterface, Problem> {
    Ok(NetworkInterface {
        name: block.get(&NAME)?,
        giid: Giid(block.get(&GLOBAL_INTERFACE_ID)?),
        vlan: VlanId(block.get(&VLAN)?),
        enforced_mss: uplink::build_enforced_mss(block)?,
        mtu: uplink::build_mtu(block)?,
        dhcp: crate::validate::dhcp::build_dhcp_role(block)?,
        dhcp_client: crate::validate::dhcp::client::build_dhcp_client(block)?,
        pppoe: uplink::build_pppoe(block)?,
        pppoe_session: None,
        ipv6_client: uplink::build_ipv6_client(block)?,
        ipv6_lease: None,
        delegated_subnets: crate::validate::delegation::build_delegated_subnets(block)?,
        shaping: super::shaping::build_shaping(block)?,
        dns_forwarder: block.get(&DNS_FORWARDER)?,
        mdns_relay_groups: block.get_all(&crate::schema::mdns::MDNS_RELAY)?,
        dns_servers_from_dhcp: Vec::new(),
        dhcp_provider_addresses: std::collections::BTreeSet::new(),
        tenant: block.find(&INTERFACE_TENANT)?,
        host_services: super::host_service::host_services(block)?,
        router_advertisement: super::router_advertisement::build_ra_settings(block)?,
        neighborhoods: block.value_in_each_entry(&NEIGHBORHOOD, &NAME)?,
        source_nat: block.get(&SOURCE_NAT)?,
        egress_nat_pool: block.find(&crate::schema::nat::EGRESS_NAT_POOL)?,
        bidirectional_nat: super::nat::build_nat_mappings(block)?,
        addresses: block.map_blocks(&ADDRESS, build_address)?,
    })
}

fn build_address(block: &Block) -> Result<Address, Problem> {
    Ok(Address {
        interface: InterfaceAddress {
            ip: block.get(&IP_ADDRESS)?,
            prefix_len: block.get(&PREFIX_LENGTH)?,
            utility: block.find(&PER_NODE_IP_ADDRESS)?,
        },
        gateway: block.find(&GATEWAY)?,
    })
}
