//! Renders `show interfaces` and the SSR-style `show device-interface` and `show network-interface`. A
//! device-interface has exactly one network-interface, so the two share their counters.

use proto::ops::{Interface, InterfacesReply};

use crate::failure::Failure;
use crate::render::{Table, UNKNOWN, property_block};
use crate::view::{View, ViewOptions};

impl View for InterfacesReply {
    fn body(&self, options: ViewOptions) -> String {
        let row = |interface: &Interface| {
            [
                format!("{}:{}", self.node, interface.name),
                interface.device.clone(),
                interface.giid.to_string(),
                interface.admin.clone(),
                interface.oper.clone(),
                interface.redundancy.clone(),
                interface.mac.clone(),
                interface.addresses.join("\n"),
                interface.port.clone(),
                fast_path(interface),
                interface.rx_packets.to_string(),
                interface.rx_bytes.clone(),
                interface.tx_packets.to_string(),
                interface.tx_bytes.clone(),
                interface.drops.to_string(),
            ]
        };
        let titles = [
            "Name",
            "Device",
            "GIID",
            "Admin Status",
            "Oper Status",
            "Redundancy Status",
            "MAC Address",
            "Address",
            "Port",
            "Fast Path",
            "Rx Packets",
            "Rx Bytes",
            "Tx Packets",
            "Tx Bytes",
            "Drops",
        ];
        let table = Table::with_rows(titles, self.interfaces.iter().map(row)).render(options.rows);
        let notes = self.interfaces.iter().flat_map(notes);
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
    let known: Vec<_> = reply
        .interfaces
        .iter()
        .map(|it| it.device_interface.as_str())
        .collect();
    if !known.contains(&name.as_str()) {
        return Err(Failure::CommandFailed(format!(
            "there is no device-interface {name}; available: {}",
            known.join(", ")
        )));
    }
    reply.interfaces.retain(|it| it.device_interface == *name);
    Ok(reply)
}

pub(crate) fn device_summary(reply: &InterfacesReply, options: ViewOptions) -> String {
    let row = |it: &Interface| {
        let name = format!("{}:{}", reply.node, it.device_interface);
        [&name, &it.admin, &it.oper, &it.redundancy, &it.mac].map(String::clone)
    };
    let titles = [
        "Name",
        "Admin Status",
        "Oper Status",
        "Redundancy Status",
        "MAC Address",
    ];
    Table::with_rows(titles, reply.interfaces.iter().map(row)).render(options.rows)
}

fn device_type(interface: &Interface) -> &'static str {
    if interface
        .device
        .starts_with(config::valid::DeviceInterface::HOST_PREFIX)
    {
        "host"
    } else {
        "ethernet"
    }
}

pub(crate) fn devices(reply: &InterfacesReply, _: ViewOptions) -> String {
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
    reply
        .interfaces
        .iter()
        .map(one)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Renders `show network-interface`. The constant columns are SSR settings of which Tandem supports only one value.
pub(crate) fn network_interfaces(reply: &InterfacesReply, options: ViewOptions) -> String {
    let row = |it: &Interface| {
        let gateways = Some(it.gateways.join("\n")).filter(|it| !it.is_empty());
        [
            &reply.router,
            &reply.node,
            &it.device_interface,
            &it.name,
            "true",
            "0",
            device_type(it),
            "external",
            "disabled",
            &it.addresses.join("\n"),
            gateways.as_deref().unwrap_or(UNKNOWN),
            UNKNOWN,
            &it.admin,
            &it.oper,
            &it.giid.to_string(),
        ]
        .map(str::to_owned)
    };
    let titles = [
        "Router",
        "Node",
        "Device",
        "Name",
        "Forwarding",
        "VLAN",
        "Device Type",
        "Type",
        "DHCP",
        "Address",
        "Gateway",
        "Hostname",
        "Admin Status",
        "Oper Status",
        "GIID",
    ];
    Table::with_rows(titles, reply.interfaces.iter().map(row)).render(options.rows)
}

/// Formats the fast path level and the percentage of received packets that the fast path forwarded.
fn fast_path(interface: &Interface) -> String {
    let level = &interface.fast_path;
    match interface
        .fast_path_packets
        .saturating_mul(100)
        .checked_div(interface.rx_packets)
    {
        Some(percent) if level != "no" => format!("{level} {percent}%"),
        Some(_) | None => level.clone(),
    }
}

/// Explains why an interface is out of service, or lacks the fast path, XDP or `AF_XDP`.
fn notes(interface: &Interface) -> Vec<String> {
    let Interface {
        name,
        fast_path_missing,
        fast_path_reason,
        port,
        port_reason,
        ..
    } = interface;
    if port == "none" {
        return vec![format!("{name}: out of service: {port_reason}\n")];
    }
    let why = [
        ("fast path", fast_path_missing),
        ("XDP", fast_path_reason),
        ("af-xdp", port_reason),
    ];
    let mut why: Vec<_> = why.into_iter().filter(|(_, why)| !why.is_empty()).collect();
    // Print a shared reason only once.
    why.dedup_by_key(|(_, why)| *why);
    why.iter()
        .map(|(what, why)| format!("{name}: no {what}: {why}\n"))
        .collect()
}
