//! Looks up router addresses in the zone of an interface (RFC 4007).

use std::net::IpAddr;

use types::InterfaceAddress;

use super::plan::{AddressKind, Interface, OwnAddress, Topology};

pub(crate) const fn is_link_local_v6(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

pub(crate) const fn is_link_local_v4(address: IpAddr) -> bool {
    matches!(address, IpAddr::V4(ip) if ip.is_link_local())
}

impl Interface {
    /// Whether `address` is link-local, and valid on this interface. Only tunnels use 169.254.0.0/16.
    pub(crate) const fn is_link_scoped(&self, address: IpAddr) -> bool {
        is_link_local_v6(address) || self.plan.is_tunnel && is_link_local_v4(address)
    }
}

impl Topology {
    /// The source address of the router's own packets to `destination` through `neighbor` on `egress`. A tunnel without
    /// a routable address uses that of the first LAN, so that hosts beyond the far end can reply.
    pub(crate) fn router_source(
        &self,
        egress: &Interface,
        neighbor: IpAddr,
        destination: IpAddr,
    ) -> Option<InterfaceAddress> {
        let own = egress.source_via(neighbor, destination);
        if !egress.plan.is_tunnel || egress.is_link_scoped(destination) {
            return own;
        }
        let lans = self
            .ethernet_interfaces()
            .filter(|it| it.plan.tenant.is_some() && !self.has_source_nat(it));
        let others = core::iter::once(egress)
            .chain(lans)
            .flat_map(|it| &it.plan.addresses);
        let is_routable = |it: &&InterfaceAddress| {
            it.ip.is_ipv4() == destination.is_ipv4() && !egress.is_link_scoped(it.ip)
        };
        let routable = own.iter().chain(others).find(is_routable);
        // The standby cannot use a tunnel.
        routable
            .map(|it| InterfaceAddress {
                utility: None,
                ..*it
            })
            .or(own)
    }

    pub(crate) fn is_own_on(&self, interface: &Interface, address: IpAddr) -> bool {
        self.own_address_on(interface, address).is_some()
    }

    /// Looks up `address` among the router's own addresses, scoping an IPv6 link-local one to `interface`. Several
    /// interfaces can have the same link-local address, and one interface's can belong to a neighbour on another. An
    /// address that `interface` shares with a PPPoE uplink counts as its own.
    pub fn own_address_on(&self, interface: &Interface, address: IpAddr) -> Option<OwnAddress> {
        if !is_link_local_v6(address) {
            let mut own = self.own_address(address)?;
            let is_on_pppoe = self
                .interface(own.port)
                .is_some_and(|it| it.plan.encapsulation.is_pppoe());
            if is_on_pppoe && interface.plan.addresses.iter().any(|it| it.ip == address) {
                own.port = interface.port;
            }
            return Some(own);
        }
        let mut addresses = interface.plan.addresses.iter();
        let found = addresses.find(|it| it.ip == address || it.utility == Some(address))?;
        let kind = if interface.plan.shared && found.ip == address {
            AddressKind::Virtual
        } else {
            AddressKind::Local
        };
        Some(OwnAddress {
            port: interface.port,
            kind,
            is_nat_address: false,
        })
    }
}
