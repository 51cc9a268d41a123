//! Reads the router advertisements of radvd and dnsmasq.

use std::net::Ipv6Addr;

use super::Reader;
use crate::site::Domain;
use crate::source::Node;

const NO_DHCPV6: &str =
    "hosts choose their IPv6 addresses by SLAAC, because Tandem has no DHCPv6 server";

impl Reader<'_> {
    pub(super) fn read_advertisements(&mut self) {
        for node in self.root.blocks("dhcpdv6 *") {
            match node.text("ramode") {
                "" | "disabled" => {}
                mode => self.advertise(node, node.word(), matches!(mode, "managed" | "router")),
            }
            self.report_reservations(node.blocks("staticmap"));
        }
        for node in self.enabled_entries("OPNsense radvd entries") {
            self.advertise(
                node,
                node.text("interface"),
                matches!(node.text("mode"), "managed" | "router"),
            );
        }
        if self.root.flag("OPNsense Kea dhcp6 general enabled") {
            self.report_reservations(
                self.root
                    .blocks("OPNsense Kea dhcp6 reservations|pd_pools *"),
            );
        }
        let Some(dnsmasq) = self.root.get("dnsmasq").filter(|it| it.flag("enable")) else {
            return;
        };
        for range in dnsmasq.blocks("dhcp_ranges") {
            let Some(start) = range.parse::<Ipv6Addr>("start_addr") else {
                continue;
            };
            let modes = range.list("ra_mode");
            let on_link = self
                .site
                .interfaces
                .iter()
                .find(|it| it.is_on_link(start.into()));
            let id = range
                .value("constructor")
                .or(on_link.map(|it| it.id.as_str()));
            let id = id.unwrap_or(range.text("interface")).to_owned();
            if dnsmasq.flag("dhcp enable_ra") || !modes.is_empty() {
                self.advertise(
                    range,
                    &id,
                    modes.is_empty() && range.value("end_addr").is_some(),
                );
            }
        }
    }

    fn report_reservations(&mut self, reservations: Vec<&Node>) {
        for node in reservations {
            node.mark_read();
            self.site.notes.lose_reachability(&node.origin, NO_DHCPV6);
        }
    }

    fn advertise(&mut self, node: &Node, id: &str, lacks_slaac: bool) {
        let interface = self.site.interface_mut(id);
        let Some(interface) =
            interface.filter(|it| it.device.is_some() && it.has_family(Domain::Ipv6))
        else {
            return self
                .site
                .notes
                .drop_node(node, "its interface has no IPv6 subnet");
        };
        interface.settings.set("router-advertisement", "true");
        let options = interface
            .settings
            .get_or_add_block("router-advertisement-options", &[]);
        node.copy(
            options,
            &[
                ("rapriority|AdvDefaultPreference|ra_priority", "preference"),
                (
                    "ramaxinterval|ramaxrtradvinterval|MaxRtrAdvInterval|ra_interval",
                    "max-interval",
                ),
                (
                    "raadvdefaultlifetime|AdvDefaultLifetime|ra_router_lifetime",
                    "router-lifetime",
                ),
            ],
        );
        node.copy_lists(
            options,
            &[
                ("radnsserver|RDNSS", "dns-server"),
                ("DNSSL", "dns-search-domain"),
            ],
        );
        interface
            .settings
            .take_if("router-advertisement-options", |it| it.body.is_empty());
        if lacks_slaac {
            self.site.notes.lose_reachability(&node.origin, NO_DHCPV6);
        }
    }
}
