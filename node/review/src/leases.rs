//! Placeholders for what providers assign to uplinks, and their names in the messages of a review.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use config::Valid;
use config::valid::{
    AddressMatch, DelegatedSubnet, Ipv6Lease, LeasedAddress, NetworkInterface, PppoeSession,
    Router, SubnetReference, UplinkLeases,
};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use session::policy::RangeSet;
use types::{MacAddr, Name};

/// The placeholders must count as Internet addresses, so their blocks are unrouted but not in the usual bogon lists.
const IPV4_BASE: Ipv4Addr = Ipv4Addr::new(44, 128, 1, 0);
const IPV6_FIRST_GROUP: u16 = 0x2ffc;

/// A placeholder lease for each uplink, which is the same in all configurations of a review.
#[derive(Default)]
pub(super) struct LeasePlaceholders {
    uplink_numbers: BTreeMap<Name, u16>,
    descriptions: BTreeMap<IpNet, String>,
}

impl LeasePlaceholders {
    pub(super) fn is_empty(&self) -> bool {
        self.uplink_numbers.is_empty()
    }

    pub(super) fn add_configuration(&mut self, valid: &Valid, router: &str) {
        let Some(router) = valid.router(router) else {
            return;
        };
        for uplink in router
            .all_interfaces()
            .filter(|it| it.is_leased_uplink() || router.is_openvpn_client(it.giid))
        {
            self.add_uplink(uplink, router.is_openvpn_client(uplink.giid));
        }
        let hosts = referenced_hosts(valid, router);
        for lan in router.all_interfaces() {
            for entry in &lan.delegated_subnets {
                self.add_subnet(&lan.name, entry, &hosts);
            }
        }
    }

    fn add_uplink(&mut self, uplink: &NetworkInterface, is_tunnel: bool) {
        let name = &uplink.name;
        let next = u16::try_from(self.uplink_numbers.len()).unwrap_or_default();
        let number = *self.uplink_numbers.entry(name.clone()).or_insert(next);
        if uplink.leases_ipv4() || is_tunnel {
            let address = IpNet::V4(ipv4_lease(number).address);
            self.descriptions.extend([
                (
                    address.addr().into(),
                    format!("the leased address of {name}"),
                ),
                (address.trunc(), format!("the leased subnet of {name}")),
            ]);
        }
        if uplink.ipv6_client.is_some() {
            self.descriptions.extend([
                (
                    IpAddr::V6(ipv6_address(number)).into(),
                    format!("the IPv6 address of {name}"),
                ),
                (
                    delegated_prefix(number).into(),
                    format!("the unassigned prefix of {name}"),
                ),
            ]);
        }
    }

    fn add_subnet(
        &mut self,
        lan: &Name,
        entry: &DelegatedSubnet,
        hosts: &BTreeSet<&SubnetReference>,
    ) {
        let number = self.uplink_numbers.get(&entry.uplink);
        let Some(subnet) = number.and_then(|it| entry.subnet_in(delegated_prefix(*it))) else {
            return;
        };
        let (subnet, uplink) = (IpNet::V6(subnet), &entry.uplink);
        self.descriptions
            .insert(subnet, format!("subnet:{lan} of {uplink}'s prefix"));
        let router = SubnetReference {
            interface: lan.clone(),
            interface_id: Some(DelegatedSubnet::ROUTER_INTERFACE_ID),
        };
        for host in hosts
            .iter()
            .copied()
            .filter(|it| it.interface == *lan)
            .chain([&router])
        {
            let address = host.select_from(subnet);
            self.descriptions
                .extend(address.map(|it| (it, format!("{host} of {uplink}'s prefix"))));
        }
    }

    /// Returns `router` with the placeholder leases on its uplinks.
    pub(super) fn apply_to(&self, router: &Router) -> Router {
        let mut leases = UplinkLeases::default();
        for uplink in router.all_interfaces() {
            let Some(&number) = self.uplink_numbers.get(&uplink.name) else {
                continue;
            };
            if uplink.pppoe.is_some() {
                leases
                    .pppoe
                    .insert(uplink.giid, pppoe_session(number, uplink.mtu));
            } else if uplink.leases_ipv4() {
                leases.dhcp.insert(uplink.giid, ipv4_lease(number));
            } else if router.is_openvpn_client(uplink.giid) {
                leases
                    .tunnel_addresses
                    .insert(uplink.giid, vec![ipv4_lease(number).address.addr().into()]);
            }
            if let Some(client) = &uplink.ipv6_client {
                leases
                    .ipv6
                    .insert(uplink.giid, ipv6_lease(number, client.requests_prefix));
            }
        }
        router.with_leases(&leases)
    }

    /// The addresses of each placeholder without those of narrower ones, and its description.
    pub(super) fn descriptions(&self) -> impl Iterator<Item = (RangeSet, String)> {
        self.descriptions.iter().map(|(prefix, text)| {
            let following = self.descriptions.range(prefix..).skip(1).map(|(it, _)| *it);
            let narrower = RangeSet::of_prefixes(following.take_while(|it| prefix.contains(it)));
            (
                RangeSet::of_prefixes([*prefix]).difference(&narrower),
                text.clone(),
            )
        })
    }
}

/// The hosts that the policy of `router` names by their interface ID.
fn referenced_hosts<'a>(valid: &'a Valid, router: &'a Router) -> BTreeSet<&'a SubnetReference> {
    let firewall = &valid.authority().firewall;
    let conditions = (firewall.rules.iter().map(|it| &it.conditions))
        .chain(firewall.assertions.iter().map(|it| &it.conditions))
        .chain(router.nat_rules.iter().map(|it| &it.conditions));
    let terms = conditions.flat_map(|it| it.sources.iter().chain(&it.destinations));
    let members = firewall.address_sets.iter().flat_map(|it| &it.addresses);
    let mut all = BTreeSet::new();
    for value in terms.map(|it| &it.value).chain(members) {
        if let AddressMatch::Subnets(reference) = value {
            all.insert(reference);
        }
    }
    all.extend(valid.authority().services.iter().flat_map(|it| &it.subnets));
    all.extend(
        router
            .service_routes
            .iter()
            .flat_map(|it| &it.options.dnat_host),
    );
    all.retain(|it| it.interface_id.is_some());
    all
}

fn ipv4_lease(number: u16) -> LeasedAddress {
    let network = IPV4_BASE.to_bits() + 4 * u32::from(number);
    LeasedAddress {
        address: Ipv4Net::new_assert((network + 1).into(), 30),
        gateway: Some((network + 2).into()),
        ..LeasedAddress::default()
    }
}

fn pppoe_session(number: u16, mtu: u16) -> PppoeSession {
    let mut lease = ipv4_lease(number);
    lease.address = lease.address.addr().into();
    PppoeSession {
        id: 1,
        magic_number: 0,
        concentrator: MacAddr::PUNT_INTERFACE,
        mtu,
        ipv4: Some(lease),
    }
}

const fn ipv6_address(number: u16) -> Ipv6Addr {
    Ipv6Addr::new(IPV6_FIRST_GROUP, number, 2, 0, 0, 0, 0, 1)
}

/// A /48, which every subnet ID fits.
const fn delegated_prefix(number: u16) -> Ipv6Net {
    Ipv6Net::new_assert(
        Ipv6Addr::new(IPV6_FIRST_GROUP, number, 0, 0, 0, 0, 0, 0),
        48,
    )
}

fn ipv6_lease(number: u16, has_prefix: bool) -> Ipv6Lease {
    let link_local = |host| Ipv6Addr::new(0xfe80, 0, 0, 0, IPV6_FIRST_GROUP, number, 0, host);
    Ipv6Lease {
        link_local: link_local(1),
        router: Some(link_local(2)),
        addresses: vec![ipv6_address(number).into()],
        prefix: has_prefix.then(|| delegated_prefix(number)),
        stale_prefixes: Vec::new(),
        resolvers: Vec::new(),
        mtu: None,
    }
}
