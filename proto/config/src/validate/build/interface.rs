//! Ports, virtual routers, addresses.

use types::{Giid, InterfaceAddress, VlanId, Vrid};

use super::authority::build_all;
use crate::candidate::Block;
use crate::problem::Problem;
use crate::schema::authority::NAME;
use crate::schema::dhcp::DNS_FORWARDER;
use crate::schema::interface::{
    ACCEPT_MODE, ADDRESS, ADVERTISEMENT_INTERVAL, ENFORCED_MSS, GATEWAY, GLOBAL_ID, INTERFACE_NAME,
    INTERFACE_TENANT, IP_ADDRESS, MAX_GARP_INTERVAL, MTU, NEIGHBORHOOD, NETWORK_INTERFACE,
    PEER_ADDRESS, PREEMPT, PREFIX_LENGTH, PRIORITY, SHARED_PHYS_ADDRESS, SOURCE_NAT, UNICAST_PEER,
    USE_PHYSICAL_ADDRESS, USE_UPTIME_TIEBREAKER, UTILITY_IP_ADDRESS, VLAN, VRID, VRRP_VLAN,
};
use crate::valid::{Address, DeviceInterface, NetworkInterface, Vrrp};
use crate::validate::view;

pub(super) fn build_device(device: &view::Device<'_>) -> Result<DeviceInterface, Problem> {
    let block = device.block;
    let peers = device.vrrp.iter().flat_map(|it| it.blocks(&UNICAST_PEER));
    let mut interface_name = block.get(&INTERFACE_NAME)?;
    let host = device.interfaces.first().filter(|it| it.is_host_type);
    let host_device = host.and_then(|it| it.giid).map(|giid| {
        let veth = format!("{}{giid}", DeviceInterface::HOST_PREFIX);
        core::mem::replace(&mut interface_name, veth)
    });
    Ok(DeviceInterface {
        name: block.get(&NAME)?,
        interface_name,
        host_device,
        shared_phys_address: block.find(&SHARED_PHYS_ADDRESS)?,
        vrrp: device.vrrp.map(build_vrrp).transpose()?,
        unicast_peers: build_all(peers, |peer| peer.get(&PEER_ADDRESS))?,
        network_interfaces: block.map_blocks(&NETWORK_INTERFACE, network_interface)?,
    })
}

fn build_vrrp(block: &Block) -> Result<Vrrp, Problem> {
    Ok(Vrrp {
        vrid: Vrid::new(block.get(&VRID)?).ok_or_else(|| block.missing_leaf_problem(&VRID))?,
        vlan: block.find(&VRRP_VLAN)?.map(VlanId),
        priority: block.get(&PRIORITY)?,
        interval: block.get_millis(&ADVERTISEMENT_INTERVAL)?,
        preempt: block.get(&PREEMPT)?,
        use_physical_address: block.get(&USE_PHYSICAL_ADDRESS)?,
        max_garp_interval: block.get_seconds(&MAX_GARP_INTERVAL)?,
        use_uptime_tiebreaker: block.get(&USE_UPTIME_TIEBREAKER)?,
        accept_mode: block.get(&ACCEPT_MODE)?,
    })
}

fn network_interface(block: &Block) -> Result<NetworkInterface, Problem> {
    Ok(NetworkInterface {
        name: block.get(&NAME)?,
        giid: Giid(block.get(&GLOBAL_ID)?),
        vlan: VlanId(block.get(&VLAN)?),
        enforced_mss: block.get(&ENFORCED_MSS)?,
        mtu: block.get(&MTU)?,
        dhcp: crate::validate::dhcp::build_dhcp_role(block)?,
        dhcp_client: crate::validate::dhcp::client::build_dhcp_client(block)?,
        dns_forwarder: block.get(&DNS_FORWARDER)?,
        mdns_groups: block.get_all(&crate::schema::mdns::MDNS_RELAY)?,
        leased_resolvers: Vec::new(),
        tenant: block.find(&INTERFACE_TENANT)?,
        host_services: super::host_service::host_services(block)?,
        router_advertisement: super::router_advertisement::build_ra_settings(block)?,
        neighborhoods: block.get_each(&NEIGHBORHOOD, &NAME)?,
        source_nat: block.get(&SOURCE_NAT)?,
        egress_pool: block.find(&crate::schema::nat::EGRESS_POOL)?,
        bidirectional_nat: super::nat::build_nat_mappings(block)?,
        addresses: block.map_blocks(&ADDRESS, build_address)?,
    })
}

fn build_address(block: &Block) -> Result<Address, Problem> {
    Ok(Address {
        interface: InterfaceAddress {
            ip: block.get(&IP_ADDRESS)?,
            prefix_len: block.get(&PREFIX_LENGTH)?,
            utility: block.find(&UTILITY_IP_ADDRESS)?,
        },
        gateway: block.find(&GATEWAY)?,
    })
}
