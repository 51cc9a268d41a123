//! Decides whether a PPPoE uplink may use an address from the subnet of an inner interface.

use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpNet, Ipv4Net};
use types::Giid;

use super::{NetworkInterface, Router};

/// The shared address space of carrier-grade NAT (RFC 6598).
const SHARED_ADDRESS_SPACE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);

impl Router {
    /// Whether the PPPoE interface `uplink` may use `ip` although other subnets contain it. A provider that routes a
    /// public block to the site may take the session's address from that block. It must not take an address of a
    /// private network, a tunnel or another uplink, or one that the configuration gives to a host or a node.
    pub(super) fn may_use_address_of_routed_block(&self, uplink: Giid, ip: Ipv4Addr) -> bool {
        let is_pppoe = |it: &NetworkInterface| it.giid == uplink && it.pppoe.is_some();
        let is_routed_block = |interface: &NetworkInterface, subnet: IpNet| {
            let is_broadcast = subnet.prefix_len() < 31 && subnet.broadcast() == ip;
            !(is_broadcast
                || interface.source_nat
                || interface.leases_ipv4()
                || interface.addresses.iter().any(|it| it.gateway.is_some())
                || self.is_tunnel(interface.giid))
        };
        self.all_interfaces().any(is_pppoe)
            && !(ip.is_private() || ip.is_link_local() || SHARED_ADDRESS_SPACE.contains(&ip))
            && self.all_interfaces().all(|interface| {
                let subnets = interface.subnets();
                let mut containing = subnets.filter(|it| it.contains(&IpAddr::V4(ip)));
                containing.all(|subnet| is_routed_block(interface, subnet))
            })
            && !self.is_address_of_host(ip)
            && !self.is_address_of_one_node(ip.into())
    }

    /// Whether `ip` is a gateway, the target of a port forward or a domain's DNS server, or the DHCP server may lease it.
    fn is_address_of_host(&self, ip: Ipv4Addr) -> bool {
        let mut servers = self.all_interfaces().filter_map(|it| it.dhcp.server());
        let mut routes = self.service_routes.iter();
        self.gateways_by_interface().iter().any(|it| it.1 == ip)
            || self.dns.is_domain_server(ip.into())
            || routes.any(|it| it.options.dnat_address == Some(ip.into()))
            || servers.any(|server| {
                server.static_assignments.contains_key(&ip)
                    || server.pools.iter().any(|it| it.range.contains(&ip))
            })
    }

    /// Whether `ip` stays with one node of a pair, whatever its role.
    fn is_address_of_one_node(&self, ip: IpAddr) -> bool {
        let mut devices = self.nodes.iter().flat_map(|it| &it.device_interfaces);
        devices.any(|device| {
            let is_per_node = self.nodes.len() > 1 && !device.is_shared();
            let interfaces = device.network_interfaces.iter();
            let mut addresses = interfaces.flat_map(|it| &it.addresses);
            addresses
                .any(|it| it.interface.utility == Some(ip) || is_per_node && it.interface.ip == ip)
        })
    }
}
