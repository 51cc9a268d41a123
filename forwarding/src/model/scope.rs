//! Looks up router addresses in the zone of an interface (RFC 4007).

use std::net::IpAddr;

use super::plan::{Interface, Own, OwnRole, Topology};

impl Topology {
    /// Like [`Self::own`] for a packet on `interface`. Several interfaces can have the same IPv6 link-local address, and
    /// that of one interface can be a neighbour's on another.
    pub fn own_on(&self, interface: &Interface, address: IpAddr) -> Option<Own> {
        if !matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local()) {
            return self.own(address);
        }
        let mut addresses = interface.plan.addresses.iter();
        let found = addresses.find(|it| it.ip == address || it.utility == Some(address))?;
        let role = if interface.plan.shared && found.ip == address {
            OwnRole::Virtual
        } else {
            OwnRole::Local
        };
        Some(Own {
            port: interface.port,
            role,
            translated: false,
        })
    }
}
