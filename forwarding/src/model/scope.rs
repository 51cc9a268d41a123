//! Looks up router addresses in the zone of an interface (RFC 4007).

use std::net::IpAddr;

use super::plan::{AddressKind, Interface, OwnAddress, Topology};

impl Topology {
    /// Like [`Self::own_address`] for a packet on `interface`. Several interfaces can have the same IPv6 link-local address, and
    /// that of one interface can be a neighbour's on another.
    pub fn own_on(&self, interface: &Interface, address: IpAddr) -> Option<OwnAddress> {
        if !matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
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
