//! Looks up router addresses in the zone of an interface (RFC 4007).

use std::net::IpAddr;

use super::plan::{AddressKind, Interface, OwnAddress, Topology};

pub(crate) const fn is_link_local_v6(address: IpAddr) -> bool {
    matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local())
}

impl Topology {
    pub(crate) fn is_own_on(&self, interface: &Interface, address: IpAddr) -> bool {
        self.own_address_on(interface, address).is_some()
    }

    /// Looks up `address` among the router's own addresses, scoping an IPv6 link-local one to `interface`. Several
    /// interfaces can have the same link-local address, and one interface's can belong to a neighbour on another.
    pub fn own_address_on(&self, interface: &Interface, address: IpAddr) -> Option<OwnAddress> {
        if !is_link_local_v6(address) {
            return self.own_address(address);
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
