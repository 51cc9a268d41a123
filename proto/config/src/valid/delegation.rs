//! Divides delegated IPv6 prefixes among the LANs of a router (RFC 7084).

use core::fmt;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use types::{InterfaceAddress, Name};

use super::lease::LEASED_ROUTE_DISTANCE;
use super::subnet_reference::host_in;
use super::{
    Address, DelegatedSubnet, NetworkInterface, Node, Origin, Router, StaticRoute,
    StaticRouteTarget,
};

const SUBNET_LENGTH: u8 = 64;

/// Why an interface gets no subnet from a delegated prefix.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum SubnetFault {
    /// The subnet ID is too large for this prefix.
    DoesNotFit(Ipv6Net),
    /// This subnet overlaps one of the named interface.
    InUse(Ipv6Net, Name),
}

impl fmt::Display for SubnetFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::DoesNotFit(prefix) => write!(f, "does not fit the delegated prefix {prefix}"),
            Self::InUse(subnet, interface) => {
                write!(f, "gives {subnet}, which is in use on {interface}")
            }
        }
    }
}

impl DelegatedSubnet {
    /// The interface ID of the router's address in a delegated subnet.
    pub const ROUTER_INTERFACE_ID: u64 = 1;

    /// The /64 with this subnet ID in `prefix`, if there is one.
    pub fn subnet_in(&self, prefix: Ipv6Net) -> Option<Ipv6Net> {
        let offset = u128::from(self.subnet_id) << SUBNET_LENGTH;
        let network = prefix.network().to_bits().checked_add(offset)?;
        Some(Ipv6Net::new_assert(network.into(), SUBNET_LENGTH)).filter(|it| prefix.contains(it))
    }

    /// The router's current address in the subnet.
    pub fn router_address(&self) -> Option<Ipv6Addr> {
        let on_link = self.subnet.filter(|_| !self.is_translate_only)?;
        Some(host_in(on_link, Self::ROUTER_INTERFACE_ID))
    }

    /// Takes the subnet from `prefix`, unless it overlaps one in `used`, and adds it there.
    fn assign(&mut self, prefix: Ipv6Net, interface: &Name, used: &mut Vec<(IpNet, Name)>) {
        let Some(subnet) = self.subnet_in(prefix) else {
            self.fault = Some(SubnetFault::DoesNotFit(prefix));
            return;
        };
        let own = IpAddr::V6(host_in(subnet, Self::ROUTER_INTERFACE_ID));
        // An uplink's single address may be in a LAN's subnet, as it must if the prefix is a /64.
        let overlaps = |other: &IpNet| {
            other.contains(&own) || other.prefix_len() < 128 && IpNet::V6(subnet).contains(other)
        };
        if let Some((_, user)) = used.iter().find(|(it, _)| overlaps(it)) {
            self.fault = Some(SubnetFault::InUse(subnet, user.clone()));
        } else {
            self.subnet = Some(subnet);
            used.push((subnet.into(), interface.clone()));
        }
    }
}

impl NetworkInterface {
    /// Whether the interface has an address from a delegated prefix whenever its uplink has one.
    pub fn expects_delegated_address(&self) -> bool {
        self.delegated_subnets
            .iter()
            .any(|it| !it.is_translate_only)
    }

    /// Whether `ip` is the interface's address in a delegated subnet.
    pub fn is_delegated_address(&self, ip: IpAddr) -> bool {
        let mut addresses = self.addresses.iter();
        addresses.any(|it| it.origin == Origin::Delegated && it.interface.ip == ip)
    }

    fn assign_delegated_subnets(
        &mut self,
        prefixes: &[(Name, Ipv6Net)],
        used: &mut Vec<(IpNet, Name)>,
    ) {
        for entry in &mut self.delegated_subnets {
            if let Some((_, prefix)) = prefixes.iter().find(|(it, _)| *it == entry.uplink) {
                entry.assign(*prefix, &self.name, used);
            }
            self.addresses
                .extend(entry.router_address().map(|ip| Address {
                    interface: InterfaceAddress {
                        ip: ip.into(),
                        prefix_len: SUBNET_LENGTH,
                        utility: None,
                    },
                    gateway: None,
                    origin: Origin::Delegated,
                }));
        }
    }
}

impl Node {
    fn assign_delegated_subnets(&mut self) {
        let (mut prefixes, mut used) = (Vec::new(), Vec::new());
        for interface in self
            .device_interfaces
            .iter()
            .flat_map(|it| &it.network_interfaces)
        {
            let prefix = interface.ipv6_lease.as_ref().and_then(|it| it.prefix);
            prefixes.extend(prefix.map(|it| (interface.name.clone(), it)));
            used.extend(interface.subnets().map(|it| (it, interface.name.clone())));
        }
        let devices = self.device_interfaces.iter_mut();
        for interface in devices.flat_map(|it| &mut it.network_interfaces) {
            interface.assign_delegated_subnets(&prefixes, &mut used);
        }
    }
}

impl Router {
    /// The prefixes that providers delegate to the router now.
    pub fn delegated_prefixes(&self) -> BTreeSet<IpNet> {
        let prefixes = self
            .all_interfaces()
            .filter_map(|it| it.ipv6_lease.as_ref()?.prefix);
        prefixes.map(|it| it.trunc().into()).collect()
    }

    /// The formerly delegated prefixes in which hosts may still have addresses. They can overlap current ones.
    pub fn stale_prefixes(&self) -> BTreeSet<IpNet> {
        let leases = self
            .all_interfaces()
            .filter_map(|it| it.ipv6_lease.as_ref());
        let prefixes = leases.flat_map(|it| &it.stale_prefixes);
        prefixes.map(|it| it.trunc().into()).collect()
    }

    /// Keeps packets for unassigned addresses from going to the provider, which would send them back (RFC 7084 WPD-5).
    fn add_delegation_blackholes(&mut self) {
        for prefix in &self.delegated_prefixes() | &self.stale_prefixes() {
            self.static_routes.push(StaticRoute {
                prefix,
                distance: LEASED_ROUTE_DISTANCE,
                target: StaticRouteTarget::Blackhole,
                is_gateway_tracked: false,
                origin: Origin::Delegated,
            });
        }
    }

    /// Gives the LANs their subnets of the prefixes in the uplinks' leases, and updates the settings that refer to those
    /// subnets.
    pub(super) fn add_delegated_prefixes(&mut self) {
        self.nodes
            .iter_mut()
            .for_each(Node::assign_delegated_subnets);
        self.add_delegation_blackholes();
        self.resolve_subnet_hosts();
    }
}
