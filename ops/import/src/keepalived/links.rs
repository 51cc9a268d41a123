//! Converts the Linux interfaces that have virtual addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::report::{ImportNotes, NoteKind};
use crate::site::parse_prefix;
use crate::statement::{Statement, placeholder};

pub(super) type Links = BTreeMap<String, Link>;

/// A Linux interface with virtual addresses, which becomes a network-interface and a tenant.
pub(super) struct Link {
    pub(super) name: String,
    pub(super) device_interface: String,
    linux_device: String,
    pub(super) vlan: u16,
    /// The index of the first `vrrp_instance` that has an address on this interface.
    pub(super) first_vrrp_instance_index: usize,
    pub(super) addresses: Vec<IpNet>,
    /// Whether an instance advertises an IPv4 address here, which it does not for an excluded one.
    pub(super) advertises_ipv4: bool,
    /// This machine's own address on the interface, from `static_ipaddress`.
    pub(super) static_address: Option<IpNet>,
}

impl Link {
    fn new(linux: &str, first_vrrp_instance_index: usize) -> Self {
        let parts = linux.rsplit_once('.');
        let tagged = parts.and_then(|(device, tag)| Some((device, tag.parse().ok()?)));
        let (device, vlan) = tagged.unwrap_or((linux, 0));
        let name = |it: &str| it.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
        Self {
            name: name(linux),
            device_interface: name(device),
            linux_device: device.to_owned(),
            vlan,
            first_vrrp_instance_index,
            addresses: Vec::new(),
            advertises_ipv4: false,
            static_address: None,
        }
    }

    /// This link's device-interface block in `node`, which is added if missing.
    pub(super) fn device_block<'a>(&self, node: &'a mut Statement) -> &'a mut Statement {
        node.get_or_add_block("device-interface", &[&self.device_interface])
    }

    pub(super) fn interface_block<'a>(&self, node: &'a mut Statement) -> &'a mut Statement {
        self.device_block(node)
            .get_or_add_block("network-interface", &[&self.name])
    }

    /// Whether the link sends only IPv6 advertisements, which need no utility address.
    pub(super) fn advertises_only_ipv6(&self) -> bool {
        !self.advertises_ipv4 && self.addresses.iter().any(|it| it.addr().is_ipv6())
    }

    /// The prefix length of the subnet that contains `address`. A /32 or /128 address gets that of another address of
    /// this link whose subnet contains it, as on Linux.
    ///
    /// `None` if the link has only such host addresses in that IP family.
    pub(super) fn prefix_length(&self, address: IpNet) -> Option<u8> {
        let all = self.addresses.iter().chain(&self.static_address);
        let same_family = all.filter(|it| it.addr().is_ipv4() == address.addr().is_ipv4());
        let subnets = same_family.filter(|it| it.prefix_len() < it.max_prefix_len());
        let mut subnets = subnets.peekable();
        subnets.peek()?;
        let subnet = subnets.find(|it| it.contains(&address));
        Some(subnet.unwrap_or(&address).prefix_len())
    }
}

/// Replaces each `dev` that names a `use_vmac` device with the interface of its instance.
pub(super) fn resolve_vmac_devices(source: &mut Statement) {
    let mut parents = BTreeMap::new();
    for instance in source.find_all("vrrp_instance") {
        if let Some((name, parent)) = instance
            .child_value("use_vmac")
            .zip(instance.child_value("interface"))
        {
            let vrid = instance
                .child_value("virtual_router_id")
                .unwrap_or_default();
            let name = if name.is_empty() {
                format!("vrrp.{vrid}")
            } else {
                name.to_owned()
            };
            parents.entry(name).or_insert_with(|| parent.to_owned());
        }
    }
    rename_devices(source, &parents);
}

fn rename_devices(statement: &mut Statement, names: &BTreeMap<String, String>) {
    if let Some(device) = statement
        .args
        .iter_mut()
        .skip_while(|it| *it != "dev")
        .nth(1)
        && let Some(name) = names.get(device)
    {
        device.clone_from(name);
    }
    for child in &mut statement.body {
        rename_devices(child, names);
    }
}

fn device_name_of(entry: &Statement) -> Option<&str> {
    entry.words().skip_while(|it| *it != "dev").nth(1)
}

/// Removes the virtual addresses from `source`, and returns them grouped by Linux interface.
pub(super) fn take_addresses_by_link(source: &mut Statement, report: &mut ImportNotes) -> Links {
    let mut links = Links::new();
    for (position, instance) in source.find_all_mut("vrrp_instance").into_iter().enumerate() {
        let lists = ["virtual_ipaddress", "virtual_ipaddress_excluded"]
            .map(|name| instance.take_if(name, |it| it.is_block));
        let entries = lists
            .iter()
            .flatten()
            .flat_map(|list| list.body.iter().map(move |it| (list, it)));
        for (list, entry) in entries {
            let device = device_name_of(entry).or(instance.child_value("interface"));
            let Some((address, linux)) = parse_prefix(&entry.name).zip(device) else {
                let message = "it is not a literal address on a named interface";
                report.add_note(NoteKind::Dropped, entry, message);
                continue;
            };
            if matches!(address.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local()) {
                let message = "Tandem derives its link-local addresses";
                report.add_note(NoteKind::Dropped, entry, message);
                continue;
            }
            if entry.args.len() > device_name_of(entry).map_or(0, |_| 2) {
                let message = "options other than 'dev' are not carried over";
                report.add_note(NoteKind::Changed, entry, message);
            }
            let link = links.entry(linux.to_owned());
            let link = link.or_insert_with(|| Link::new(linux, position));
            link.advertises_ipv4 |= address.addr().is_ipv4() && list.name == "virtual_ipaddress";
            link.addresses.push(address);
        }
    }
    let lists = source.find_all("static_ipaddress");
    let overlap = |a: IpNet, b: IpNet| a.contains(&b.addr()) || b.contains(&a.addr());
    for entry in lists.into_iter().flat_map(|it| &it.body) {
        if let Some(link) = device_name_of(entry).and_then(|it| links.get_mut(it))
            && let Some(own) = parse_prefix(&entry.name)
            && link.addresses.iter().any(|it| overlap(own, *it))
        {
            link.static_address.get_or_insert(own);
        }
    }
    links
}

pub(super) fn write_interfaces(links: &Links, node: &mut Statement) {
    for (linux, link) in links {
        link.device_block(node)
            .set("interface-name", &link.linux_device);
        let interface = link.interface_block(node);
        if link.vlan != 0 {
            interface.set("vlan", &link.vlan.to_string());
        }
        interface.set("tenant", &link.name);
        for address in &link.addresses {
            let length = link.prefix_length(*address).map_or_else(
                || placeholder(&format!("the prefix length of the subnet on {linux}")),
                |it| it.to_string(),
            );
            interface
                .add_block("address", &[&address.addr().to_string()])
                .set("prefix-length", &length);
        }
    }
}
