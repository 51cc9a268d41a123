//! Resolves references to the subnets of an interface, and to hosts in them.

use core::fmt;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use ipnet::{IpNet, Ipv6Net};
use types::Name;

use super::{DnsRecord, NetworkInterface, Router, Service};

/// The current subnets of a network-interface (`subnet:lan`), or one host in each of its IPv6 /64 subnets
/// (`subnet:lan::80`).
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct SubnetReference {
    /// The name of the network-interface.
    pub interface: Name,
    /// The last 64 bits of the host's addresses, which are not all zero.
    pub interface_id: Option<u64>,
}

impl SubnetReference {
    /// The text with which every reference starts.
    pub(crate) const MARKER: &str = "subnet:";

    /// What the reference selects from one `subnet` of its interface.
    pub fn select_from(&self, subnet: IpNet) -> Option<IpNet> {
        let Some(id) = self.interface_id else {
            return Some(subnet);
        };
        Some(IpAddr::V6(host_in(as_slaac_subnet(subnet)?, id)).into())
    }
}

impl fmt::Display for SubnetReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::MARKER, self.interface)?;
        let Some(id) = self.interface_id else {
            return Ok(());
        };
        // `Ipv6Addr` would print some IDs as IPv4-mapped addresses.
        f.write_str(":")?;
        let groups = Ipv6Addr::from_bits(id.into()).segments().into_iter();
        groups
            .skip_while(|it| *it == 0)
            .try_for_each(|it| write!(f, ":{it:x}"))
    }
}

pub(super) fn host_in(subnet: Ipv6Net, interface_id: u64) -> Ipv6Addr {
    Ipv6Addr::from_bits(subnet.network().to_bits() | u128::from(interface_id))
}

/// `subnet` if it is a routable IPv6 /64.
pub(crate) fn as_slaac_subnet(subnet: IpNet) -> Option<Ipv6Net> {
    let IpNet::V6(subnet) = subnet else {
        return None;
    };
    (subnet.prefix_len() == 64 && !subnet.addr().is_unicast_link_local()).then(|| subnet.trunc())
}

impl NetworkInterface {
    /// The subnets of the interface's addresses, the configured ones first.
    pub fn subnets(&self) -> impl Iterator<Item = IpNet> {
        self.addresses.iter().filter_map(|it| it.interface.subnet())
    }

    /// The interface's routable IPv6 /64 subnets, the configured ones first.
    pub fn slaac_subnets(&self) -> impl Iterator<Item = Ipv6Net> {
        self.subnets().filter_map(as_slaac_subnet)
    }
}

impl Router {
    /// The prefixes that `reference` stands for now, without repetitions.
    pub fn resolve_subnet(&self, reference: &SubnetReference) -> Vec<IpNet> {
        let named = self
            .all_interfaces()
            .filter(|it| it.name == reference.interface);
        let (subnets, mut seen) = (named.flat_map(NetworkInterface::subnets), BTreeSet::new());
        let selected = subnets.filter_map(|it| reference.select_from(it));
        selected.filter(|it| seen.insert(*it)).collect()
    }

    /// The prefixes that the `address` lines of `service` stand for on this router.
    pub fn prefixes_of_service(&self, service: &Service) -> Vec<IpNet> {
        let resolved = service
            .subnets
            .iter()
            .flat_map(|it| self.resolve_subnet(it));
        let further = resolved.filter(|it| !service.addresses.contains(it));
        service.addresses.iter().copied().chain(further).collect()
    }

    /// Gives NAT targets and DNS records the addresses of the hosts that they refer to.
    pub(crate) fn resolve_subnet_hosts(&mut self) {
        let mut routes = core::mem::take(&mut self.service_routes);
        for options in routes.iter_mut().map(|it| &mut it.options) {
            if let Some(host) = &options.dnat_host
                && let Some(first) = self.resolve_subnet(host).first()
            {
                options.dnat_address = Some(first.addr());
            }
        }
        self.service_routes = routes;
        for (name, host) in &self.dns.subnet_hosts {
            for address in self.resolve_subnet(host) {
                let record = DnsRecord::Address(address.addr());
                let records = self.dns.records.entry(name.clone()).or_default();
                if !records.contains(&record) {
                    records.push(record);
                }
            }
        }
    }
}
