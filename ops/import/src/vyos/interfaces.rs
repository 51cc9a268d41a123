//! Reads interfaces, VLANs, uplink settings and VRRP groups.

use std::net::IpAddr;

use ipnet::IpNet;

use super::{Reader, entry};
use crate::report::ImportError;
use crate::site::interface::{Interface, secret};
use crate::site::{Domain, Route, parse_prefix};
use crate::source::Node;
use crate::statement::Statement;

impl<'a> Reader<'a> {
    pub(super) fn read_interfaces(&mut self) -> Result<(), ImportError> {
        for node in self.enabled(self.root.all("interfaces ethernet|bonding|bridge *")) {
            let device = node.word();
            if node.has("member") {
                self.site.notes.changed(
                    &node.origin,
                    "create this bond or bridge in Linux on both nodes",
                );
            }
            self.add_ethernet(node, device, device)?;
            for vif in self.enabled(node.all("vif *")) {
                let id = format!("{device}.{}", vif.word());
                self.add_ethernet(vif, &id, &id)?;
            }
        }
        for node in self.enabled(self.root.all("interfaces pppoe *")) {
            self.add_ethernet(node, node.word(), node.text("source-interface"))?;
        }
        for group in self.enabled(self.root.all("high-availability vrrp group *")) {
            self.read_vrrp_group(group);
        }
        self.read_tunnels()?;
        for (id, node) in self.interface_nodes.clone() {
            self.read_delegation(&id, node);
        }
        self.site
            .interfaces
            .iter_mut()
            .for_each(keep_link_local_address);
        self.site.remove_unaddressed_interfaces();
        self.remove_addresses_below_pppoe();
        let tunnels = self.enabled(self.root.all("interfaces macsec|sstpc *"));
        self.site.notes.drop_restrictions(
            tunnels,
            "this tunnel is left out, and its traffic may leave unencrypted",
        );
        for node in self.root.all("interfaces loopback|dummy *") {
            for address in node.parse_all::<IpNet>("address") {
                self.add_loopback_address(node, address);
            }
        }
        self.drop_other_interfaces();
        Ok(())
    }

    /// Whether a default route leaves by `interface`.
    pub(super) fn leads_outside(&self, interface: &Interface) -> bool {
        let gateways = self
            .root
            .parse_all("protocols static route|route6 0.0.0.0/0|::/0 next-hop");
        interface.is_uplink() || gateways.into_iter().any(|it| interface.is_on_link(it))
    }

    /// A loopback address of Tandem serves only BGP, so any other becomes a further address of an inner interface.
    fn add_loopback_address(&mut self, node: &Node, address: IpNet) {
        let (ip, family) = (address.addr(), Domain::of(address.addr()));
        if self.site.interfaces.iter().any(|it| it.has_address(ip)) {
            return;
        }
        let is_inner = |it: &Interface| {
            it.device.is_some() && it.has_family(family) && !self.leads_outside(it)
        };
        if !self.root.has("protocols bgp")
            && let Some(position) = self.site.interfaces.iter().position(is_inner)
            && let Some(inner) = self.site.interfaces.get_mut(position)
        {
            inner.addresses.push(ip.into());
            let message = format!(
                "{ip} is now an address of {}; only ping reaches it from other interfaces",
                inner.name
            );
            return self.site.notes.lose_reachability(&node.origin, &message);
        }
        self.site
            .notes
            .lose_reachability(&node.origin, "its addresses serve only BGP");
        let loopback = self
            .site
            .routing()
            .add_block("interface", &[&loopback_name(address.addr())]);
        loopback.set("ip-address", &address.addr().to_string());
    }

    /// Blackholes the subnets of the interfaces that are not imported, so that their traffic stays off the uplinks.
    fn drop_other_interfaces(&mut self) {
        let mut others = self
            .root
            .all("interfaces ethernet|bonding * vif-s * vif-c *");
        others.extend(self.root.all("interfaces ethernet|bonding * vif-s *"));
        others.extend(
            self.root
                .all("interfaces *")
                .into_iter()
                .flat_map(|it| &it.children)
                .filter(|it| !it.is_read()),
        );
        for node in others {
            self.site.routes.extend(
                node.parse_all("address")
                    .into_iter()
                    .map(|it| Route::blackhole(&node.origin, it)),
            );
            self.drop_reachability(
                [node],
                "Tandem has no interface of this kind; its subnets are blackhole routes",
            );
        }
    }

    fn remove_addresses_below_pppoe(&mut self) {
        let site = &mut self.site;
        let lines: Vec<_> = site
            .interfaces
            .iter()
            .filter(|it| it.has_setting("pppoe"))
            .map(|it| it.device.clone())
            .collect();
        for interface in site.interfaces.extract_if(.., |it| {
            !it.has_setting("pppoe") && lines.contains(&it.device)
        }) {
            site.notes.lose_reachability(
                &interface.origin,
                "an interface that carries PPPoE cannot have other addresses",
            );
            site.routes.extend(
                interface
                    .all_addresses()
                    .map(|it| Route::blackhole(&interface.origin, it)),
            );
        }
    }

    /// `link` is the Ethernet interface or VLAN that carries the interface `id`.
    fn add_ethernet(&mut self, node: &'a Node, id: &str, link: &str) -> Result<(), ImportError> {
        let mut interface = Interface::new(node, id);
        let tagged = link
            .rsplit_once('.')
            .and_then(|(device, tag)| Some((device, tag.parse().ok()?)));
        let (device, vlan) = tagged.unwrap_or((link, 0));
        interface.device = Some((device.to_owned(), vlan));
        interface.mac_address = node.value("mac").map(str::to_owned);
        node.ignore("duplex|speed|smp-affinity auto");
        if id != link {
            let pppoe = interface.settings.add_block("pppoe", &[]);
            node.copy(
                pppoe,
                &[
                    ("authentication user|username", "user-name"),
                    ("service-name", "service-name"),
                    ("access-concentrator", "access-concentrator"),
                ],
            );
            pppoe.set(
                "password",
                &secret(node.text("authentication password"), "the PPPoE password"),
            );
        }
        read_clients(node, &mut interface.settings);
        let suppressed = [
            "no-default-route",
            "dhcp-options no-default-route",
            "default-route none",
        ]
        .into_iter()
        .filter_map(|it| node.get(it));
        self.site
            .notes
            .drop_restrictions(suppressed, "the provider's default route is used");
        self.add_interface(node, interface)
    }

    /// Adds `interface` with the settings that all kinds share.
    pub(super) fn add_interface(
        &mut self,
        node: &'a Node,
        mut interface: Interface,
    ) -> Result<(), ImportError> {
        interface.settings.describe(node.text("description"));
        interface
            .addresses
            .extend(node.parse_all::<IpNet>("address"));
        node.ignore("hw-id|offload|ring-buffer");
        node.ignore("ip|ipv6 source-validation");
        self.read_shaping(&mut interface);
        node.copy(&mut interface.settings, &[("mtu", "mtu")]);
        let old = self.root.list(&format!(
            "firewall options interface {} adjust-mss|adjust-mss6",
            interface.id
        ));
        let sizes = node.list("ip|ipv6 adjust-mss").into_iter().chain(old);
        if let Some(size) = sizes.min_by_key(|it| it.parse().unwrap_or(u16::MAX)) {
            interface.settings.set(
                "enforced-mss",
                if size == "clamp-mss-to-pmtu" {
                    "automatic"
                } else {
                    size
                },
            );
        }
        let restrictions = [
            "ip|ipv6 disable-forwarding",
            "member interface * isolated",
            "vrf",
        ]
        .map(|it| node.all(it))
        .concat();
        self.site.notes.drop_restrictions(
            restrictions,
            "the interface forwards without this restriction",
        );
        self.interface_nodes.push((interface.id.clone(), node));
        self.site.add_interface(interface)
    }

    /// Reads the rate of the egress policy. Its classes are not converted.
    fn read_shaping(&self, interface: &mut Interface) {
        let attached =
            entry(self.root, "qos interface", &interface.id).filter(|_| interface.device.is_some());
        let policy = attached.and_then(|it| {
            entry(
                self.root,
                "qos policy shaper|cake|rate-control",
                it.text("egress"),
            )
        });
        let is_rate = |it: &&str| {
            ["kbit", "mbit", "gbit"]
                .iter()
                .any(|unit| it.to_lowercase().ends_with(unit))
        };
        if let Some(rate) = policy.and_then(|it| it.value("bandwidth")).filter(is_rate) {
            interface
                .settings
                .add_block("shaping", &[])
                .set("upload-rate", &rate.to_lowercase());
        }
    }

    fn read_delegation(&mut self, id: &str, node: &Node) {
        let Some(uplink) = self.site.interface(id).map(|it| it.name.clone()) else {
            return;
        };
        for (position, lan) in node
            .all("dhcpv6-options pd * interface *")
            .into_iter()
            .enumerate()
        {
            match self.site.interface_mut(lan.word()) {
                Some(interface) => {
                    lan.ignore("address 1");
                    interface
                        .settings
                        .add_block("delegated-subnet", &[&uplink])
                        .set(
                            "subnet-id",
                            &lan.parse("sla-id").unwrap_or(position).to_string(),
                        );
                }
                None => self.drop_reachability([lan], "this interface is not imported"),
            }
        }
    }

    fn read_vrrp_group(&mut self, group: &Node) {
        for node in group.all("address|virtual-address|excluded-address|virtual-address-excluded *")
        {
            let id = node.value("interface").unwrap_or(group.text("interface"));
            let Some((interface, address)) =
                self.site.interface_mut(id).zip(parse_prefix(node.word()))
            else {
                self.drop_reachability([node], "it is not an address of an imported interface");
                continue;
            };
            interface.virtual_addresses.push(address);
            interface.vrid = interface.vrid.or(group.parse("vrid"));
            interface
                .peer_addresses
                .extend(group.parse::<IpAddr>("peer-address"));
            interface.uses_unicast_vrrp |= group.has("peer-address");
            // With `rfc3768-compatibility`, traffic arrives on a device of this name.
            if group.has("rfc3768-compatibility") {
                let (vrid, version) = (
                    group.text("vrid"),
                    if address.addr().is_ipv4() { 4 } else { 6 },
                );
                interface
                    .groups
                    .extend([format!("{id}v{vrid}"), format!("{id}v{vrid}v{version}")]);
            }
        }
        if let Some(node) = group.get("authentication") {
            node.mark_read();
            self.site.notes.note_unauthenticated_vrrp(&node.origin);
        }
    }
}

/// Keeps a link-local address such as `fe80::1`, which hosts may have as their gateway. A virtual one comes first.
fn keep_link_local_address(interface: &mut Interface) {
    let is_link_local = |it: &IpNet| matches!(it.addr(), IpAddr::V6(ip) if ip.segments().starts_with(&[0xfe80, 0, 0, 0]));
    let address = interface.all_addresses().find(is_link_local);
    if let Some(address) =
        address.filter(|_| interface.device.is_some() && !interface.is_client(Domain::Ipv6))
    {
        interface
            .settings
            .set("link-local-address", &address.addr().to_string());
    }
}

pub(super) fn loopback_name(address: IpAddr) -> String {
    format!("loopback-{address}").replace(['.', ':'], "-")
}

/// Reads the DHCP client and the IPv6 client.
fn read_clients(node: &Node, settings: &mut Statement) {
    if node.has("address dhcp") {
        settings.set("dhcp", "v4");
        if let Some(options) = node.get("dhcp-options") {
            options.copy(
                settings.add_block("dhcp-client", &[]),
                &[
                    ("client-id", "client-identifier"),
                    ("host-name", "host-name"),
                    ("vendor-class-id", "vendor-class"),
                ],
            );
        }
    }
    let [has_dhcp, has_slaac, has_prefix] = [
        "address dhcpv6",
        "ipv6 address autoconf",
        "dhcpv6-options pd",
    ]
    .map(|it| node.has(it));
    if has_dhcp || has_slaac || has_prefix {
        let client = settings.add_block("ipv6-client", &[]);
        client.set("prefix-delegation", &has_prefix.to_string());
        node.copy(
            client,
            &[
                ("dhcpv6-options pd * length", "prefix-length-hint"),
                ("dhcpv6-options duid", "duid"),
            ],
        );
    }
}
