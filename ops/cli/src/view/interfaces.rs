//! Renders `show interfaces` and the SSR-style `show device-interface` and `show network-interface`. A
//! device-interface has exactly one network-interface, so the two share their counters.

use config::valid::DeviceInterface;
use proto::ops::{Interface, InterfacesReply};

use crate::failure::Failure;
use crate::render::{TableBuilder, UNKNOWN_CELL, property_block};
use crate::view::{View, ViewOptions};

impl View for InterfacesReply {
    fn render_body(&self, options: ViewOptions) -> String {
        let table = TableBuilder::new(&self.interfaces)
            .column("Name", |it| format!("{}:{}", self.node, it.name))
            .column("Device", |it| &it.device)
            .column("GIID", |it| it.giid)
            .column("Admin Status", |it| &it.admin)
            .column("Oper Status", |it| &it.oper)
            .column("Redundancy Status", |it| &it.redundancy)
            .column("MAC Address", |it| &it.mac)
            .column("Address", |it| it.addresses.join("\n"))
            .column("Port", |it| &it.port)
            .column("Fast Path", fast_path_cell)
            .column("Rx Packets", |it| it.rx_packets)
            .column("Rx Bytes", |it| &it.rx_bytes)
            .column("Tx Packets", |it| it.tx_packets)
            .column("Tx Bytes", |it| &it.tx_bytes)
            .column("Drops", |it| it.drops)
            .render(options.rows);
        let notes = self.interfaces.iter().flat_map(interface_notes);
        [table].into_iter().chain(notes).collect()
    }
}

/// Keeps only the device-interface `name` in `reply`, if a name is given.
pub(crate) fn filter_by_device(
    mut reply: InterfacesReply,
    name: Option<&String>,
) -> Result<InterfacesReply, Failure> {
    let Some(name) = name else {
        return Ok(reply);
    };
    let interfaces = reply.interfaces.iter();
    let known: Vec<_> = interfaces.map(|it| it.device_interface.as_str()).collect();
    if !known.contains(&name.as_str()) {
        let known = known.join(", ");
        let why = format!("there is no device-interface {name}; available: {known}");
        return Err(Failure::command(why));
    }
    reply.interfaces.retain(|it| it.device_interface == *name);
    Ok(reply)
}

pub(crate) fn device_summary(reply: &InterfacesReply, options: ViewOptions) -> String {
    TableBuilder::new(&reply.interfaces)
        .column("Name", |it| {
            format!("{}:{}", reply.node, it.device_interface)
        })
        .column("Admin Status", |it| &it.admin)
        .column("Oper Status", |it| &it.oper)
        .column("Redundancy Status", |it| &it.redundancy)
        .column("MAC Address", |it| &it.mac)
        .render(options.rows)
}

fn device_type(interface: &Interface) -> &'static str {
    let is_host = interface
        .device
        .starts_with(DeviceInterface::DATA_PLANE_VETH_PREFIX);
    if is_host {
        "host"
    } else if interface
        .device
        .starts_with(config::valid::Tunnel::INNER_DEVICE_PREFIX)
    {
        "tunnel"
    } else {
        "ethernet"
    }
}

pub(crate) fn device_details(reply: &InterfacesReply, _: ViewOptions) -> String {
    let one = |it: &Interface| {
        let lines = [
            ("Type", device_type(it).to_owned()),
            ("Forwarding", "true".to_owned()),
            ("Interface Name", it.device.clone()),
            ("MAC Address", it.mac.clone()),
            ("Admin Status", it.admin.clone()),
            ("Operational Status", it.oper.clone()),
            ("Redundancy Status", it.redundancy.clone()),
            ("in-octets", it.rx_bytes.clone()),
            ("in-pkts", it.rx_packets.to_string()),
            ("in-discards", it.drops.to_string()),
            ("out-octets", it.tx_bytes.clone()),
            ("out-pkts", it.tx_packets.to_string()),
            ("out-errors", it.tx_errors.to_string()),
        ];
        property_block(&format!("{}:{}", reply.node, it.device_interface), &lines)
    };
    let blocks: Vec<_> = reply.interfaces.iter().map(one).collect();
    blocks.join("\n")
}

/// Renders `show network-interface`. The constant columns are SSR settings of which Tandem supports only one value.
pub(crate) fn network_interfaces(reply: &InterfacesReply, options: ViewOptions) -> String {
    TableBuilder::new(&reply.interfaces)
        .column("Router", |_| &reply.router)
        .column("Node", |_| &reply.node)
        .column("Device", |it| &it.device_interface)
        .column("Name", |it| &it.name)
        .column("Forwarding", |_| "true")
        .column("VLAN", |it| it.vlan)
        .column("Device Type", device_type)
        .column("Type", |_| "external")
        .column("DHCP", |it| if it.dhcp_client { "v4" } else { "disabled" })
        .column("Address", |it| it.addresses.join("\n"))
        .optional_column("Gateway", |it| {
            Some(it.gateways.join("\n")).filter(|it| !it.is_empty())
        })
        .column("Hostname", |_| UNKNOWN_CELL)
        .column("Admin Status", |it| &it.admin)
        .column("Oper Status", |it| &it.oper)
        .column("GIID", |it| it.giid)
        .render(options.rows)
}

/// Formats the fast path level and the percentage of received packets that the fast path forwarded.
fn fast_path_cell(interface: &Interface) -> String {
    let level = &interface.fast_path;
    let scaled = interface.fast_path_packets.saturating_mul(100);
    match scaled.checked_div(interface.rx_packets) {
        Some(percent) if level != "no" => format!("{level} {percent}%"),
        Some(_) | None => level.clone(),
    }
}

/// Explains why an interface is out of service, or lacks the fast path, XDP or `AF_XDP`.
fn interface_notes(interface: &Interface) -> Vec<String> {
    let (name, port_reason) = (&interface.name, &interface.port_reason);
    if interface.port == "none" {
        return vec![format!("{name}: out of service: {port_reason}\n")];
    }
    let why = [
        ("fast path", &interface.fast_path_missing),
        ("XDP", &interface.fast_path_reason),
        ("af-xdp", port_reason),
    ];
    let mut why: Vec<_> = why.into_iter().filter(|(_, why)| !why.is_empty()).collect();
    // Print a shared reason only once.
    why.dedup_by_key(|(_, why)| *why);
    why.iter()
        .map(|(what, why)| format!("{name}: no {what}: {why}\n"))
        .collect()
}
