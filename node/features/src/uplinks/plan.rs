//! Derives the settings of this node's PPPoE and IPv6 clients from the running configuration.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use config::valid::{
    DeviceInterface, Ipv6AddressMode, Ipv6Client, NetworkInterface, Node, Pppoe, Router,
};
use forwarding::model::plan::Topology;
use ipnet::{IpNet, Ipv6Net};
use ipv6_client::AddressMode;
use md5::{Digest as _, Md5};
use plan::network_interfaces;
use plan::virtual_routers::virtual_mac_v6;
use types::{Giid, MacAddr, VlanId};

/// The type code of a DUID that is based on a UUID (RFC 6355).
const DUID_TYPE_UUID: [u8; 2] = [0, 4];
/// The universal and group bits of an interface identifier (RFC 4291 §2.5.1).
const UNIVERSAL_AND_GROUP_BITS: u64 = 0x03 << 56;

/// The settings of the clients on one interface.
#[derive(Clone, Eq, PartialEq)]
pub(super) struct UplinkPlan {
    pub(super) attachment: Attachment,
    pub(super) pppoe: Option<pppoe::Settings>,
    /// Over PPPoE, the session's link-local addresses replace those in these settings.
    pub(super) ipv6: Option<ipv6_client::Settings>,
    /// Whether traffic might take another path while this uplink is down.
    pub(super) has_alternative: bool,
    /// The ID of the PPPoE session that the data plane uses.
    pub(super) installed_session_id: Option<u16>,
}

/// Where an interface is connected to its provider. A PPPoE session cannot survive a change of this.
#[derive(Clone, Eq, PartialEq)]
pub(super) struct Attachment {
    device: String,
    vlan: VlanId,
    virtual_mac: Option<MacAddr>,
}

impl Attachment {
    pub(super) fn of(device: &DeviceInterface, interface: &NetworkInterface) -> Self {
        Self {
            device: device.linux_device_name.clone(),
            vlan: interface.vlan,
            virtual_mac: device.virtual_mac_v4(),
        }
    }
}

pub(super) const fn has_client(interface: &NetworkInterface) -> bool {
    interface.pppoe.is_some() || interface.ipv6_client.is_some()
}

/// The interfaces of `node` that have a PPPoE or IPv6 client, each with its device.
pub(super) fn client_interfaces(
    node: &Node,
) -> impl Iterator<Item = (&DeviceInterface, &NetworkInterface)> {
    node.device_interfaces.iter().flat_map(|device| {
        let interfaces = device.network_interfaces.iter().filter(|it| has_client(it));
        interfaces.map(move |it| (device, it))
    })
}

/// Compiles the plans of a node, given as `committed` and, with its leases, as `leased`.
pub(super) fn compile(
    cluster_name: &str,
    router: &Router,
    (committed, leased): (&Node, &Node),
    topology: &Topology,
) -> BTreeMap<Giid, UplinkPlan> {
    let plan_of = |(device, interface): (&DeviceInterface, &NetworkInterface)| {
        let giid = interface.giid;
        let running = topology.by_giid(giid)?;
        // The data plane has lowered this to what the device can carry.
        let mtu = running.plan.requested_pppoe_mtu.unwrap_or(interface.mtu);
        let mac = virtual_mac_v6(device, interface).unwrap_or(running.mac);
        let interface_id = interface_id(cluster_name, giid);
        let ipv6_settings = |client: &Ipv6Client| ipv6_client::Settings {
            mac,
            link_local: Ipv6Addr::from_bits(0xfe80 << 112 | u128::from(interface_id)),
            duid: duid(cluster_name, client),
            iaid: client.iaid.unwrap_or(giid.0.into()),
            address_mode: address_mode(client.address_mode),
            requests_prefix: client.requests_prefix,
            prefix_length_hint: client.prefix_length_hint,
            ppp_peer: None,
            other_subnets: other_ipv6_subnets(giid, committed, leased),
        };
        let installed = network_interfaces(leased).find(|it| it.giid == giid)?;
        let plan = UplinkPlan {
            attachment: Attachment::of(device, interface),
            has_alternative: has_alternative(router, giid),
            pppoe: interface
                .pppoe
                .as_ref()
                .map(|it| pppoe_settings(it, interface, mac, mtu, interface_id)),
            ipv6: interface.ipv6_client.as_ref().map(ipv6_settings),
            installed_session_id: installed.pppoe_session.as_ref().map(|it| it.id),
        };
        Some((giid, plan))
    };
    client_interfaces(committed).filter_map(plan_of).collect()
}

fn has_alternative(router: &Router, uplink: Giid) -> bool {
    let mut others = router.all_interfaces().filter(|it| it.giid != uplink);
    router.protocols.is_some()
        || others.any(NetworkInterface::is_leased_uplink)
        || router
            .gateways_by_interface()
            .iter()
            .any(|it| it.0 != uplink)
}

fn pppoe_settings(
    client: &Pppoe,
    interface: &NetworkInterface,
    mac: MacAddr,
    mtu: u16,
    interface_id: u64,
) -> pppoe::Settings {
    let password = client.password.as_ref().map_or("", |it| &it.0);
    pppoe::Settings {
        mac,
        user_name: client.user_name.clone(),
        password: pppoe::Password::new(password),
        allows_pap: client.allows_pap,
        allows_chap: client.allows_chap,
        service_name: client.service_name.clone(),
        access_concentrator: client.access_concentrator.clone(),
        mtu,
        ipv6_interface_id: interface.ipv6_client.is_some().then_some(interface_id),
        echo_interval: client.echo_interval,
        echo_failures: client.echo_failures,
    }
}

const fn address_mode(configured: Ipv6AddressMode) -> AddressMode {
    match configured {
        Ipv6AddressMode::Automatic => AddressMode::Automatic,
        Ipv6AddressMode::Slaac => AddressMode::Slaac,
        Ipv6AddressMode::Dhcp => AddressMode::Dhcp,
        Ipv6AddressMode::None => AddressMode::None,
    }
}

/// The configured IPv6 subnets, and the subnets and delegated prefixes of the uplinks other than `uplink`.
fn other_ipv6_subnets(uplink: Giid, committed: &Node, leased: &Node) -> Vec<Ipv6Net> {
    let addresses = network_interfaces(committed).flat_map(|it| &it.addresses);
    let configured = addresses.filter_map(|it| match it.interface.subnet()? {
        IpNet::V6(subnet) => Some(subnet),
        IpNet::V4(_) => None,
    });
    let others = network_interfaces(leased).filter(|it| it.giid != uplink);
    let other_leases = others.filter_map(|it| it.ipv6_lease.as_ref());
    let assigned =
        other_leases.flat_map(|it| it.addresses.iter().map(Ipv6Net::trunc).chain(it.prefix));
    configured.chain(assigned).collect()
}

/// The configured DUID, or else a UUID of version 8 (RFC 9562) that depends only on the cluster's name.
pub(super) fn duid(cluster_name: &str, client: &Ipv6Client) -> Vec<u8> {
    client
        .duid
        .clone()
        .unwrap_or_else(|| default_duid(cluster_name))
}

fn default_duid(cluster_name: &str) -> Vec<u8> {
    let mut uuid: [u8; 16] = Md5::digest(cluster_name).into();
    uuid[6] = 0x80 | uuid[6] & 0x0f;
    uuid[8] = 0x80 | uuid[8] & 0x3f;
    [&DUID_TYPE_UUID[..], &uuid].concat()
}

/// The IPv6 interface identifier of an uplink, which is the same on both nodes whatever their hardware.
fn interface_id(cluster_name: &str, uplink: Giid) -> u64 {
    let hash: [u8; 16] = Md5::digest(format!("{cluster_name}-{}", uplink.0)).into();
    let [a, b, c, d, e, f, g, h, ..] = hash;
    u64::from_be_bytes([a, b, c, d, e, f, g, h]) & !UNIVERSAL_AND_GROUP_BITS
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Another identity would make the provider delegate another prefix after an upgrade.
    #[test]
    fn default_identity_never_changes() {
        let duid = data_encoding::HEXLOWER.encode(&default_duid("office"));
        assert_eq!(duid, "0004e72f4545eb68896cb54f91fc01573517");
        assert_eq!(interface_id("office", Giid(2)), 0x5cc7_35fe_7be8_6dc7);
        assert_ne!(
            interface_id("office", Giid(3)),
            interface_id("office", Giid(2))
        );
    }
}
