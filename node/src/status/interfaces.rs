//! `show interfaces`.

use config::valid::{Address, DhcpRole, NetworkInterface, Node};
use forwarding::{FastPathState, InterfaceRole, InterfaceStatus};
use ops::ApiError;
use proto::ops::{
    Interface, InterfacesReply, NeighborsReply, ShowInterfacesRequest, ShowNeighborsRequest,
};

use super::{NodeView, Query};

impl Query for ShowInterfacesRequest {
    async fn answer(self, ctx: &NodeView) -> Result<InterfacesReply, ApiError> {
        Ok(answer_interfaces(ctx))
    }
}

pub(crate) fn answer_interfaces(ctx: &NodeView) -> InterfacesReply {
    let interfaces = ctx.data_plane.interfaces().list();
    let rows = interfaces.iter().map(|it| interface_row(ctx, it));
    InterfacesReply {
        interfaces: rows.collect(),
        ..InterfacesReply::default()
    }
}

fn interface_row(ctx: &NodeView, status: &InterfaceStatus) -> Interface {
    let redundancy = match status.role {
        InterfaceRole::Unshared => "non-redundant",
        InterfaceRole::Active => "vrrp-active",
        InterfaceRole::ViaPeer => "vrrp-active, by the other node",
        InterfaceRole::Standby => "vrrp-standby",
        InterfaceRole::ServingPeer => "vrrp-standby, lent",
    };
    let (groups, giid) = (ctx.roles.statuses(), status.giid);
    let is_isolated = groups.iter().any(|it| it.link_checks.is_isolated(giid));
    let answers_virtually = matches!(status.role, InterfaceRole::Active | InterfaceRole::ViaPeer);
    let virtual_mac = status.virtual_mac.filter(|_| answers_virtually);
    let mac = virtual_mac.unwrap_or(status.mac);
    let (fast_path, fast_path_missing) = match &status.fast_path {
        FastPathState::Fast(mode) => (mode.as_str(), String::new()),
        FastPathState::Slow(why) => ("no", why.clone()),
    };
    let valid = ctx.valid_config();
    let node = ctx.identity.find_router_and_node(&valid).ok();
    let (device_name, configured) = node
        .and_then(|(_, node)| device_name_and_settings(node, giid))
        .unzip();
    let addresses = configured.map_or_default(|it| it.addresses.as_slice());
    let gateways = addresses.iter().filter_map(|it| it.gateway);
    Interface {
        device_interface: device_name.unwrap_or_default(),
        vlan: configured.map_or(0, |it| it.vlan.0.into()),
        dhcp_client: configured.is_some_and(|it| it.dhcp == DhcpRole::Client),
        gateways: gateways.map(|it| it.to_string()).collect(),
        tx_errors: status.traffic.tx_drops,
        fast_path: fast_path.to_owned(),
        fast_path_reason: status.tc_fallback_reason.clone(),
        fast_path_packets: status.traffic.fast_path_packets,
        fast_path_missing,
        name: status.name.to_string(),
        device: status.device.clone(),
        giid: u32::from(status.giid.0),
        admin: up_or_down(status.link.admin_up),
        oper: up_or_down(status.link.oper_up),
        redundancy: [redundancy, if is_isolated { ", isolated" } else { "" }].concat(),
        mac: mac.to_string(),
        addresses: addresses.iter().map(address_text).collect(),
        port: status.receive_backend.to_owned(),
        port_reason: status.af_xdp_fallback_reason.clone(),
        rx_packets: status.traffic.rx_packets,
        rx_bytes: status.traffic.rx_bytes.to_string(),
        tx_packets: status.traffic.tx_packets,
        tx_bytes: status.traffic.tx_bytes.to_string(),
        drops: status.traffic.rx_drops,
    }
}

/// The name of the interface's device-interface, and its settings.
fn device_name_and_settings(node: &Node, giid: types::Giid) -> Option<(String, &NetworkInterface)> {
    node.device_interfaces.iter().find_map(|device| {
        let mut networks = device.network_interfaces.iter();
        let interface = networks.find(|it| it.giid == giid)?;
        Some((device.name.to_string(), interface))
    })
}

fn address_text(configured: &Address) -> String {
    let address = configured.interface;
    let (ip, prefix_len) = (address.ip, address.prefix_len);
    match address.utility {
        Some(utility) => format!("{ip}/{prefix_len} (here {utility})"),
        None => format!("{ip}/{prefix_len}"),
    }
}

fn up_or_down(up: bool) -> String {
    if up { "up" } else { "down" }.to_owned()
}

impl Query for ShowNeighborsRequest {
    async fn answer(self, ctx: &NodeView) -> Result<NeighborsReply, ApiError> {
        let records = ctx.data_plane.status().neighbors();
        let name = |giid| ctx.interface_name(giid);
        Ok(ops::view::neighbors_reply(records, name))
    }
}
