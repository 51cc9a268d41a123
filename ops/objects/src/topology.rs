//! Finds a router's interfaces, uplinks and services for the Internet, and adds and removes its devices.

use std::net::IpAddr;

use config::Entry;
use config::schema::Item;
use config::schema::authority::{
    IP_PROTOCOL, PROTOCOL_AND_PORTS, SERVICE, SERVICE_ADDRESS, SERVICE_ENABLED,
};
use config::schema::interface::{
    ADDRESS, DEVICE_INTERFACE, DEVICE_TYPE, DHCP_CLIENT, EGRESS_NAT_POOL, INTERFACE_TENANT,
    LINUX_DEVICE_NAME, NETWORK_INTERFACE, PER_NODE_IP_ADDRESS, PREFIX_LENGTH, SOURCE_NAT, VRID,
    VRRP, VRRP_ENABLED, VRRP_VLAN,
};
use config::schema::node::{MIRROR, NODE};
use config::schema::redundancy::{MEMBER, REDUNDANCY_GROUP};
use config::schema::routing::{NEXT_HOP_INTERFACE, ROUTING, STATIC_NEXT_HOP, STATIC_ROUTE};
use config::schema::service_route::{NEXT_HOP, SERVICE_NAME, SERVICE_ROUTE};
use config::schema::tunnel::TUNNEL;
use config::schema::uplink::{IPV6_CLIENT, PPPOE};
use ipnet::{IpNet, Ipv4Net};

use crate::Site;
use crate::site::names;

pub(crate) const ALL_IPV4: &str = "0.0.0.0/0";
pub(crate) const ALL_IPV6: &str = "::/0";
/// The name of the network or tenant that `tandem setup` and the importers give the LAN.
const LAN: &str = "lan";

/// A network-interface, with its halves on both nodes.
pub(crate) struct Interface {
    pub(crate) entry: Entry,
    pub(crate) device: Entry,
    /// The halves that have all settings, which is one if the other node is a mirror.
    pub(crate) written: Vec<Entry>,
    /// Also the half in a mirror, which has only that node's own settings.
    pub(crate) halves: Vec<Entry>,
    pub(crate) is_uplink: bool,
}

impl Interface {
    pub(crate) fn name(&self) -> &str {
        self.entry.name()
    }

    /// The first IPv4 address, with its entry.
    pub(crate) fn ipv4(&self) -> Option<(Entry, Ipv4Net)> {
        let mut found = addresses_of(&self.entry).into_iter();
        found.find_map(|(entry, it)| {
            if let IpNet::V4(it) = it {
                Some((entry, it))
            } else {
                None
            }
        })
    }

    pub(crate) fn contains(&self, ip: IpAddr) -> bool {
        addresses_of(&self.entry)
            .iter()
            .any(|it| it.1.contains(&ip))
    }
}

/// The addresses of a network-interface or tunnel, each with its entry.
pub(crate) fn addresses_of(interface: &Entry) -> Vec<(Entry, IpNet)> {
    let list = if interface.is(&TUNNEL) {
        &config::schema::tunnel::TUNNEL_ADDRESS
    } else {
        &ADDRESS
    };
    let read = |it: Entry| {
        let address = format!("{}/{}", it.name(), it.value(&PREFIX_LENGTH)?)
            .parse()
            .ok()?;
        Some((it, address))
    };
    interface.all(list).into_iter().filter_map(read).collect()
}

/// The subnets of a network-interface or tunnel, except link-local IPv6 ones.
pub(crate) fn subnets_of(interface: &Entry) -> Vec<IpNet> {
    let all = addresses_of(interface).into_iter().map(|it| it.1.trunc());
    all.filter(|it| !matches!(it.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local()))
        .collect()
}

pub(crate) fn parse_prefix(text: &str) -> Option<IpNet> {
    text.parse()
        .ok()
        .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}

/// Reads an IPv4 address with its prefix length, which is 24 if it is left out.
pub(crate) fn parse_ipv4_with_length(text: &str) -> Result<Ipv4Net, String> {
    let text: String = text.split_whitespace().collect();
    let parsed = text
        .parse()
        .or_else(|_| format!("{text}/24").parse::<Ipv4Net>())
        .ok();
    parsed.filter(|it| it.prefix_len() > 0).ok_or_else(|| {
        "type an IPv4 address and its prefix length, such as 192.0.2.1/24".to_owned()
    })
}

fn shared_vrid(device: &Entry) -> Option<String> {
    let vrrp = device.child(&VRRP, &[]);
    vrrp.value(&VRID)
        .filter(|_| vrrp.says(&VRRP_ENABLED, "true"))
}

impl Site<'_> {
    /// The nodes that are no mirror.
    fn written_nodes(&self) -> Vec<Entry> {
        self.router()
            .all(&NODE)
            .into_iter()
            .filter(|it| !it.has(&MIRROR))
            .collect()
    }

    /// The network-interfaces, except those of the nodes' own Linux, and those that differ between the nodes.
    pub(crate) fn interfaces(&self) -> Vec<Interface> {
        let mut nodes = self.router().all(&NODE);
        nodes.sort_by_key(|it| it.has(&MIRROR));
        let mut all = Vec::<Interface>::new();
        let mut positions = std::collections::HashMap::new();
        for node in &nodes {
            for device in node.all(&DEVICE_INTERFACE) {
                for entry in device.all(&NETWORK_INTERFACE) {
                    let position = *positions
                        .entry(entry.name().to_owned())
                        .or_insert(all.len());
                    if let Some(known) = all.get_mut(position) {
                        known
                            .written
                            .extend((!node.has(&MIRROR)).then(|| entry.clone()));
                        known.halves.push(entry);
                    } else {
                        let (written, halves) = (vec![entry.clone()], vec![entry.clone()]);
                        all.push(Interface {
                            entry,
                            device: device.clone(),
                            written,
                            halves,
                            is_uplink: false,
                        });
                    }
                }
            }
        }
        all.retain(|it| {
            !it.device.says(&DEVICE_TYPE, "host")
                && (it.written.len() == 1 || shared_vrid(&it.device).is_some())
        });
        let defaults = self.default_routes();
        let mut hops: Vec<_> = self
            .internet_routes()
            .iter()
            .flat_map(|it| it.all(&NEXT_HOP))
            .collect();
        hops.extend(defaults.iter().flat_map(|it| it.all(&NEXT_HOP_INTERFACE)));
        let gateways: Vec<IpAddr> = defaults
            .iter()
            .filter_map(|it| it.value(&STATIC_NEXT_HOP)?.parse().ok())
            .collect();
        for it in &mut all {
            let entry = &it.entry;
            it.is_uplink = entry.says(&SOURCE_NAT, "true")
                || entry.has(&EGRESS_NAT_POOL)
                || entry.says(&DHCP_CLIENT, "v4")
                || [&PPPOE, &IPV6_CLIENT]
                    .iter()
                    .any(|it| entry.child(it, &[]).exists())
                || hops
                    .iter()
                    .any(|hop| hop.keys().last().is_some_and(|it| it == entry.name()))
                || gateways.iter().any(|ip| it.contains(*ip));
        }
        all
    }

    pub(crate) fn interface(&self, name: &str) -> Result<Interface, String> {
        let found = self.interfaces().into_iter().find(|it| it.name() == name);
        found.ok_or_else(|| format!("there is no network {name}"))
    }

    pub(crate) fn networks(&self) -> Vec<Interface> {
        self.interfaces()
            .into_iter()
            .filter(|it| !it.is_uplink)
            .collect()
    }

    pub(crate) fn uplink_names(&self) -> Vec<String> {
        self.interfaces()
            .iter()
            .filter(|it| it.is_uplink)
            .map(|it| it.name().to_owned())
            .collect()
    }

    /// The names of all network-interfaces and tunnels.
    pub(crate) fn interface_names(&self) -> Vec<String> {
        let mut all = names(
            &self
                .router()
                .below(&[&NODE, &DEVICE_INTERFACE, &NETWORK_INTERFACE]),
        );
        all.extend(names(&self.router().all(&TUNNEL)));
        let mut seen = std::collections::HashSet::new();
        all.retain(|it| seen.insert(it.clone()));
        all
    }

    /// The networks that count as the LAN: those called so, or else the one from which the nodes are managed.
    pub(crate) fn lan(&self) -> Vec<Interface> {
        let (named, mut others): (Vec<_>, Vec<_>) = self
            .networks()
            .into_iter()
            .partition(|it| it.name() == LAN || it.entry.says(&INTERFACE_TENANT, LAN));
        others.sort_by_key(|it| {
            !it.entry
                .all(&ADDRESS)
                .iter()
                .any(|it| it.has(&PER_NODE_IP_ADDRESS))
        });
        others.truncate(1);
        if named.is_empty() { others } else { named }
    }

    /// The tenant of the router's LAN.
    pub fn lan_tenant(&self) -> Option<String> {
        self.lan()
            .iter()
            .find_map(|it| it.entry.value(&INTERFACE_TENANT))
    }

    /// The enabled services that take all traffic of an address family.
    pub(crate) fn internet_services(&self) -> Vec<Entry> {
        let mut all = self.authority().all(&SERVICE);
        all.retain(|it| {
            it.values_with_secrets(&SERVICE_ADDRESS)
                .any(|it| it == ALL_IPV4 || it == ALL_IPV6)
                && it.says(&SERVICE_ENABLED, "true")
                && it.all(&PROTOCOL_AND_PORTS).is_empty()
                && it.all(&IP_PROTOCOL).is_empty()
        });
        all
    }

    pub(crate) fn internet_routes(&self) -> Vec<Entry> {
        let services = self.internet_services();
        let mut all = self.router().all(&SERVICE_ROUTE);
        all.retain(|route| {
            services
                .iter()
                .any(|it| route.says(&SERVICE_NAME, it.name()))
        });
        all
    }

    pub(crate) fn default_routes(&self) -> Vec<Entry> {
        let mut all = self.router().below(&[&ROUTING, &STATIC_ROUTE]);
        all.retain(|it| [ALL_IPV4, ALL_IPV6].contains(&it.name()));
        all
    }

    /// The device that `text` means, by its own name or by that of its Linux device.
    pub(crate) fn find_device(&self, text: &str) -> Option<Entry> {
        let all: Vec<_> = self
            .written_nodes()
            .iter()
            .flat_map(|it| it.all(&DEVICE_INTERFACE))
            .collect();
        let named = all.iter().find(|it| it.name() == text);
        named
            .or_else(|| all.iter().find(|it| it.says(&LINUX_DEVICE_NAME, text)))
            .cloned()
    }

    /// Returns the halves of a new network-interface `name` on `device`. An unknown device is taken for a Linux device,
    /// and added under `name`.
    pub(crate) fn new_interface(&mut self, name: &str, device: &str) -> Result<Vec<Entry>, String> {
        if self.interface_names().iter().any(|it| it == name) {
            return Err(format!(
                "Name {name:?}: a network, uplink or tunnel has this name already"
            ));
        }
        let devices = match self.find_device(device) {
            Some(found) if let Some(vrid) = shared_vrid(&found) => {
                let half = |node: &Entry| {
                    let mut shared = node.all(&DEVICE_INTERFACE);
                    shared.retain(|it| shared_vrid(it).as_ref() == Some(&vrid));
                    shared
                        .into_iter()
                        .min_by_key(|it| it.name() != found.name())
                };
                self.written_nodes().iter().filter_map(half).collect()
            }
            Some(found) => vec![found],
            None => self.add_device(name, device)?,
        };
        Ok(devices
            .iter()
            .map(|it| it.child(&NETWORK_INTERFACE, &[name]))
            .collect())
    }

    /// Adds a device that fails over with the first shared one.
    fn add_device(&mut self, name: &str, linux_name: &str) -> Result<Vec<Entry>, String> {
        let existing = self.router().below(&[&NODE, &DEVICE_INTERFACE]);
        if existing.iter().any(|it| it.name() == name) {
            return Err(format!("Name {name:?}: a device has this name already"));
        }
        let used: Vec<u8> = existing
            .iter()
            .filter_map(|it| shared_vrid(it)?.parse().ok())
            .collect();
        let first = used.iter().max().map_or(1, |it| it.saturating_add(1));
        let vrid = (first..=u8::MAX)
            .chain(1..first)
            .find(|it| !used.contains(it))
            .ok_or("all VRIDs are in use")?;
        let mut added = Vec::new();
        for node in self.written_nodes() {
            let device = node.child(&DEVICE_INTERFACE, &[name]);
            self.set(&device, &LINUX_DEVICE_NAME, [linux_name]);
            if let Some(model) = node
                .all(&DEVICE_INTERFACE)
                .iter()
                .find(|it| shared_vrid(it).is_some())
            {
                let [from, to] = [model, &device].map(|it| it.child(&VRRP, &[]));
                for item in from
                    .items()
                    .filter(|it| ![VRID.name, VRRP_VLAN.name].contains(&it.name()))
                {
                    if let Item::Leaf(leaf) = item {
                        self.set(&to, leaf, from.values(leaf));
                    }
                }
                self.set(&to, &VRID, [vrid]);
                let groups = self.router().all(&REDUNDANCY_GROUP);
                if let Some(group) = groups
                    .iter()
                    .find(|it| it.child(&MEMBER, &[node.name(), model.name()]).exists())
                {
                    self.create(&group.child(&MEMBER, &[node.name(), name]));
                }
            }
            added.push(device);
        }
        Ok(added)
    }

    /// Deletes both halves of `interface`, and its device if that has no other.
    pub(crate) fn delete_interface(&mut self, interface: &Interface) {
        interface.halves.iter().for_each(|it| self.delete(it));
        for half in &interface.halves {
            let device = self.parent_of(half);
            let node = self.parent_of(&device);
            let is_override = node.has(&MIRROR) && interface.halves.len() > 1;
            if is_override && device.has_only(&[]) {
                self.delete(&device);
            } else if !is_override && device.all(&NETWORK_INTERFACE).is_empty() {
                let mirrors = self
                    .router()
                    .all(&NODE)
                    .into_iter()
                    .filter(|it| it.says(&MIRROR, node.name()));
                for node in mirrors.chain([node.clone()]) {
                    self.delete(&node.child(&DEVICE_INTERFACE, &[device.name()]));
                    for group in self.router().all(&REDUNDANCY_GROUP) {
                        self.delete(&group.child(&MEMBER, &[node.name(), device.name()]));
                    }
                }
            }
        }
    }
}

/// The Linux name of the device that `text` means.
pub(crate) fn linux_name(site: &Site<'_>, text: String) -> String {
    site.find_device(&text)
        .and_then(|it| it.value(&LINUX_DEVICE_NAME))
        .unwrap_or(text)
}

/// The Linux names of the devices, those of inner networks first.
pub(crate) fn device_names(site: &Site<'_>) -> Vec<String> {
    let mut interfaces = site.lan();
    interfaces.extend(site.networks().into_iter().chain(site.interfaces()));
    let mut seen = std::collections::HashSet::new();
    interfaces
        .iter()
        .filter_map(|it| it.device.value(&LINUX_DEVICE_NAME))
        .filter(|it| seen.insert(it.clone()))
        .collect()
}
