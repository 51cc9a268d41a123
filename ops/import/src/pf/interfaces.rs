//! Reads the assigned interfaces with their VLANs, uplink settings, virtual addresses and groups.

use std::rc::Rc;

use ipnet::IpNet;

use super::credentials::decode_base64;
use super::{Reader, description};
use crate::report::ImportError;
use crate::site::Route;
use crate::site::interface::{Interface, secret, wireguard_key};
use crate::source::{Node, is_unprintable};
use crate::statement::Statement;

/// The prefixes of FreeBSD devices that Tandem cannot replace.
const UNSUPPORTED_DEVICES: &str =
    "ovpn openvpn gif gre lo enc ipsec ppp pptp l2tp tun tap tailscale zt vxlan";

/// The prefix in the children `address` and `length` of `node`.
pub(super) fn prefix_of(node: &Node, address: &str, length: &str) -> Option<IpNet> {
    let length = node.parse(length)?;
    IpNet::new(node.parse(address)?, length).ok()
}

impl Reader<'_> {
    pub(super) fn read_interfaces(&mut self) -> Result<(), ImportError> {
        for node in self.root.blocks("interfaces *") {
            if node.flag("virtual") {
                node.mark_read();
            } else if node.flag("enable") {
                self.read_interface(node)?;
            } else {
                self.site.notes.drop_node(node, "it is disabled");
            }
        }
        for node in self.root.blocks("interfaces *") {
            self.read_delegated_subnet(node);
        }
        for node in self.root.blocks("virtualip vip") {
            self.read_virtual_address(node);
        }
        for group in self.root.blocks("ifgroups ifgroupentry") {
            let (name, members) = (group.text("ifname"), group.list("members"));
            for interface in self
                .site
                .interfaces
                .iter_mut()
                .filter(|it| members.contains(&it.id.as_str()))
            {
                interface.groups.push(name.to_owned());
            }
        }
        self.site.remove_unaddressed_interfaces();
        if let Some(origin) = self
            .site
            .interface(self.root.text("hasync pfsyncinterface"))
            .map(|it| Rc::clone(&it.origin))
        {
            self.site.notes.changed(&origin, "Tandem needs no pfsync; to use this device for '--ha-link', delete the interface and its rules");
        }
        Ok(())
    }

    fn read_interface(&mut self, node: &Node) -> Result<(), ImportError> {
        let (id, device) = (node.word(), node.text("if"));
        let addresses = prefix_of(node, "ipaddr", "subnet")
            .into_iter()
            .chain(prefix_of(node, "ipaddrv6", "subnetv6"));
        if self.site.interface(device).is_none()
            && let Some(interface) = self.new_interface(node, device)
        {
            self.site.add_interface(interface)?;
        }
        let Some(interface) = self.site.interface_mut(device) else {
            node.mark_read();
            if device != "lo0" {
                self.site
                    .notes
                    .lose_reachability(&node.origin, "Tandem has no interface of this kind");
            }
            self.site.routes.extend(
                addresses
                    .filter(|it| !it.addr().is_loopback())
                    .map(|it| Route::blackhole(&node.origin, it)),
            );
            return Ok(());
        };
        id.clone_into(&mut interface.id);
        interface.addresses.extend(addresses);
        interface.mac_address = node.value("spoofmac").map(str::to_owned);
        interface.settings.describe(description(node));
        node.copy(&mut interface.settings, &[("mtu", "mtu")]);
        // The field holds the MTU from which pf derives the MSS.
        if let Some(size) = node.parse::<u16>("mss") {
            interface
                .settings
                .set("enforced-mss", &size.saturating_sub(40).to_string());
        }
        read_clients(node, &mut interface.settings);
        for kind in ["ipaddr pptp|l2tp|ppp", "ipaddrv6 6rd|6to4"]
            .into_iter()
            .flat_map(|it| node.all(it))
        {
            self.site
                .notes
                .lose_reachability(&kind.origin, "Tandem has no uplink of this kind");
        }
        Ok(())
    }

    fn new_interface(&mut self, node: &Node, device: &str) -> Option<Interface> {
        let mut interface = Interface::new(node, device);
        if device.starts_with("wg") || device.starts_with("tun_wg") {
            interface
                .settings
                .add_block("wireguard", &[])
                .set("private-key", &wireguard_key("", "private key"));
            interface.groups.extend(self.wireguard_group(device));
            self.site.notes.changed(
                &node.origin,
                "the file has no enabled WireGuard tunnel for it; add the peers",
            );
            return Some(interface);
        }
        interface.name = node.value("descr").unwrap_or(node.word()).to_lowercase();
        let mut device = device;
        if let Some(ppp) = self
            .root
            .blocks("ppps ppp")
            .into_iter()
            .find(|it| it.text("if") == device && it.text("type") == "pppoe")
        {
            device = ppp.text("ports");
            let pppoe = interface.settings.add_block("pppoe", &[]);
            ppp.copy(
                pppoe,
                &[("username", "user-name"), ("provider", "service-name")],
            );
            pppoe.set(
                "password",
                &secret(
                    &decode_base64(ppp.text("password"))
                        .filter(|it| !it.contains(is_unprintable))
                        .unwrap_or_default(),
                    "the PPPoE password",
                ),
            );
            node.ignore("ipaddr");
        }
        let vlan = self
            .root
            .blocks("vlans vlan")
            .into_iter()
            .find(|it| it.text("vlanif") == device);
        let tagged = vlan
            .map(|it| (it.text("if"), it.text("tag")))
            .or(device.rsplit_once("_vlan"));
        let (device, tag) = tagged.or(device.rsplit_once('.')).unwrap_or((device, "0"));
        interface.device = Some((device.to_owned(), tag.parse().ok()?));
        (!UNSUPPORTED_DEVICES
            .split(' ')
            .any(|it| device.starts_with(it)))
        .then_some(interface)
    }

    fn read_delegated_subnet(&mut self, node: &Node) {
        if !node.has("ipaddrv6 track6") && !node.has("ipaddrv6 idassoc6") {
            return;
        }
        let uplink = self
            .site
            .interface(node.text("track6-interface"))
            .filter(|it| it.has_setting("ipv6-client"));
        let Some((uplink, interface)) = uplink
            .map(|it| it.name.clone())
            .zip(self.site.interface_mut(node.word()))
        else {
            return self.site.notes.lose_reachability(
                &node.origin,
                "its IPv6 subnet follows an interface that has no DHCPv6 client",
            );
        };
        interface
            .settings
            .add_block("delegated-subnet", &[&uplink])
            .set("subnet-id", node.value("track6-prefix-id").unwrap_or("0"));
        if self.is_opnsense
            && node.has("ipaddrv6 track6")
            && !node.flag("dhcpd6track6allowoverride")
        {
            interface.settings.set("router-advertisement", "true");
        }
    }

    /// The virtual address that pfSense calls `_vipID`, and OPNsense `INTERFACE_vipVHID`.
    pub(super) fn virtual_address_called(&self, name: &str) -> Option<&Node> {
        let (interface, id) = name.split_once("_vip")?;
        let is_named = |it: &&Node| {
            it.text("uniqid") == id || it.text("interface") == interface && it.text("vhid") == id
        };
        self.root.blocks("virtualip vip").into_iter().find(is_named)
    }

    /// The IDs of the interfaces that `names` mean, directly or by a virtual address.
    pub(super) fn interface_ids(&self, names: &[&str]) -> Vec<String> {
        let id_of = |name: &&str| {
            self.virtual_address_called(name)
                .map_or(*name, |it| it.text("interface"))
                .to_owned()
        };
        names.iter().map(id_of).collect()
    }

    fn read_virtual_address(&mut self, node: &Node) {
        let id = self
            .virtual_address_called(node.text("interface"))
            .unwrap_or(node)
            .text("interface")
            .to_owned();
        if !matches!(node.text("mode"), "carp" | "ipalias") {
            node.mark_read();
            return self.site.notes.lose_reachability(
                &node.origin,
                "Tandem answers ARP for the addresses that NAT uses, and for no others",
            );
        }
        let Some((interface, address)) =
            self.site
                .interface_mut(&id)
                .zip(prefix_of(node, "subnet", "subnet_bits"))
        else {
            return self
                .site
                .notes
                .drop_node(node, "it is not an address of an imported interface");
        };
        node.ignore("type|uniqid");
        if matches!(address, IpNet::V6(it) if it.addr().is_unicast_link_local()) {
            interface
                .settings
                .set_default("link-local-address", &address.addr().to_string());
        }
        if node.text("mode") == "ipalias" {
            return interface.addresses.push(address);
        }
        interface.virtual_addresses.push(address);
        interface.vrid = interface.vrid.or(node.parse("vhid"));
        if let Some(peer) = node
            .parse::<std::net::IpAddr>("peer")
            .filter(|it| address.contains(it))
        {
            interface.peer_addresses.push(peer);
            interface.uses_unicast_vrrp = true;
        }
        node.ignore("password");
        self.site.notes.note_unauthenticated_vrrp(&node.origin);
    }
}

/// Reads the DHCP client and the IPv6 client.
fn read_clients(node: &Node, settings: &mut Statement) {
    if node.has("ipaddr dhcp") {
        settings.set("dhcp", "v4");
        if let Some(name) = node.value("dhcphostname") {
            settings
                .add_block("dhcp-client", &[])
                .set("host-name", name);
        }
    }
    if node.has("ipaddrv6 slaac") {
        let client = settings.add_block("ipv6-client", &[]);
        client.set("address-mode", "slaac");
        client.set("prefix-delegation", "false");
    } else if node.has("ipaddrv6 dhcp6") || node.has("ipaddrv6 dhcpv6") {
        let client = settings.add_block("ipv6-client", &[]);
        client.set("enabled", "true");
        if node.flag("dhcp6prefixonly") {
            client.set("address-mode", "none");
        }
        // The file has the number of subnet bits.
        if let Some(bits @ 1..=32) = node.parse::<u8>("dhcp6-ia-pd-len") {
            client.set("prefix-length-hint", &(64 - bits).to_string());
        }
    }
}
