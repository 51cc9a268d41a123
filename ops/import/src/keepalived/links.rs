//! Converts the Linux interfaces that have virtual addresses.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::IpNet;

use crate::report::{NoteKind, Report};
use crate::statement::{Statement, placeholder};

/// Links by their Linux name.
pub(super) type Links = BTreeMap<String, Link>;

/// A Linux interface, which becomes a network-interface and a tenant.
pub(super) struct Link {
    pub(super) name: String,
    /// The name of its device-interface.
    pub(super) device: String,
    linux_device: String,
    pub(super) vlan: u16,
    /// The position of the first instance that has an address here.
    pub(super) instance: usize,
    pub(super) addresses: Vec<IpNet>,
    /// This machine's address, from `static_ipaddress`.
    pub(super) own: Option<IpNet>,
}

impl Link {
    fn new(linux: &str, instance: usize) -> Self {
        let tagged = linux
            .rsplit_once('.')
            .and_then(|(device, tag)| Some((device, tag.parse().ok()?)));
        let (device, vlan) = tagged.unwrap_or((linux, 0));
        let name = |it: &str| it.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");
        Self {
            name: name(linux),
            device: name(device),
            linux_device: device.to_owned(),
            vlan,
            instance,
            addresses: Vec::new(),
            own: None,
        }
    }

    /// Its device-interface on `node`.
    pub(super) fn device_of<'a>(&self, node: &'a mut Statement) -> &'a mut Statement {
        node.enter("device-interface", &[&self.device])
    }

    /// Its network-interface on `node`.
    pub(super) fn interface_of<'a>(&self, node: &'a mut Statement) -> &'a mut Statement {
        self.device_of(node)
            .enter("network-interface", &[&self.name])
    }

    /// Linux takes the subnet of a /32 virtual address from another address, which the file may not show.
    pub(super) fn prefix_length(&self, address: IpNet) -> Option<u8> {
        let mut subnets = self
            .addresses
            .iter()
            .chain(&self.own)
            .filter(|it| {
                it.prefix_len() < it.max_prefix_len()
                    && it.addr().is_ipv4() == address.addr().is_ipv4()
            })
            .peekable();
        subnets.peek()?;
        let subnet = subnets.find(|it| it.contains(&address));
        Some(subnet.unwrap_or(&address).prefix_len())
    }
}

pub(super) fn prefix(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

fn device(entry: &Statement) -> Option<&str> {
    entry.words().skip_while(|it| *it != "dev").nth(1)
}

/// Takes the addresses out of `source`.
pub(super) fn collect(source: &mut Statement, report: &mut Report) -> Links {
    let mut links = Links::new();
    for (position, instance) in source.all_mut("vrrp_instance").into_iter().enumerate() {
        let lists = ["virtual_ipaddress", "virtual_ipaddress_excluded"]
            .map(|name| instance.take_if(name, |it| it.is_block));
        for entry in lists.iter().flatten().flat_map(|it| &it.body) {
            let Some((address, linux)) =
                prefix(&entry.name).zip(device(entry).or(instance.value("interface")))
            else {
                let message = "it is not a literal address on a named interface";
                report.note(NoteKind::Dropped, entry, message);
                continue;
            };
            if matches!(address.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local()) {
                let message = "Tandem derives its link-local addresses";
                report.note(NoteKind::Dropped, entry, message);
                continue;
            }
            if entry.args.len() > device(entry).map_or(0, |_| 2) {
                let message = "options other than 'dev' are not carried over";
                report.note(NoteKind::Changed, entry, message);
            }
            links
                .entry(linux.to_owned())
                .or_insert_with(|| Link::new(linux, position))
                .addresses
                .push(address);
        }
    }
    let lists = source.all("static_ipaddress");
    for entry in lists.into_iter().flat_map(|it| &it.body) {
        if let Some(link) = device(entry).and_then(|it| links.get_mut(it))
            && let Some(own) = prefix(&entry.name)
            && link
                .addresses
                .iter()
                .any(|it| own.contains(&it.addr()) || it.contains(&own.addr()))
        {
            link.own.get_or_insert(own);
        }
    }
    links
}

pub(super) fn write(links: &Links, node: &mut Statement) {
    for (linux, link) in links {
        link.device_of(node)
            .set("interface-name", &link.linux_device);
        let interface = link.interface_of(node);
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
                .add("address", &[&address.addr().to_string()])
                .set("prefix-length", &length);
        }
    }
}
