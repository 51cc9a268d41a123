//! Lists the private networks of a router, and resolves them against the prefixes that it places on its uplinks.

use std::collections::BTreeMap;

use config::valid::{ForwardingMethod, Peer, StaticRouteTarget};
use forwarding::model::site_networks::{PRIVATE_PREFIXES, is_internet_wide};
use ipnet::IpNet;
use session::policy::{RangeSet, address_key};

use super::{RoutedService, Site, interfaces_of_route, overlap, routable_subnets};

/// How firmly the configuration places a prefix. Of two equal prefixes, the later variant decides.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Placement {
    /// A private-use range that is reserved for sites, and may also hold a provider's modem and resolvers.
    Reserved,
    /// A private network that follows from a service, a disabled port or another router.
    Derived,
    /// A configured subnet or static route of an uplink.
    Uplink,
    /// A private network of an interface, a route, a tunnel or a peer.
    Declared,
}

/// A prefix that no uplink may carry.
#[derive(Clone, Debug)]
pub struct PrivateNetwork {
    pub prefix: IpNet,
    /// The entry that makes it private, such as `tunnel cloud`.
    pub owner: String,
    placement: Placement,
}

impl PrivateNetwork {
    /// Whether the prefix names a network, rather than a range for future sites.
    pub fn is_named(&self) -> bool {
        self.placement != Placement::Reserved
    }
}

#[derive(Default)]
struct Networks(Vec<PrivateNetwork>);

impl Networks {
    fn add(
        &mut self,
        placement: Placement,
        owner: &str,
        prefixes: impl IntoIterator<Item = IpNet>,
    ) {
        let specific = prefixes
            .into_iter()
            .filter(|it| !is_internet_wide(*it) && !it.addr().is_multicast());
        self.0.extend(specific.map(|prefix| PrivateNetwork {
            prefix: prefix.trunc(),
            owner: owner.to_owned(),
            placement,
        }));
    }
}

/// Whether `prefix` is a whole range of RFC 1918, or one half of that of RFC 4193.
fn is_whole_range(prefix: &IpNet) -> bool {
    let parent = prefix.supernet().filter(|it| it.addr().is_ipv6());
    PRIVATE_PREFIXES
        .iter()
        .any(|it| it == prefix || Some(*it) == parent)
}

impl<'a> Site<'a> {
    /// Every private network. A longer prefix on an uplink may take a part of one.
    pub fn private_networks(&self) -> Vec<PrivateNetwork> {
        let mut all = self.own_networks();
        for peer in &self.router.peers {
            self.add_peer(peer, &mut all);
        }
        for routed in &self.services {
            self.add_service(routed, &mut all);
        }
        for other in self.other_sites() {
            let owner = format!("router {}", other.router.name);
            let prefixes = other.own_networks().0.into_iter().map(|it| it.prefix);
            all.add(Placement::Derived, &owner, prefixes);
        }
        all.0
    }

    /// The addresses of `networks`, without those that a longer prefix places on an uplink.
    pub fn addresses_of<'n>(&self, networks: impl Iterator<Item = &'n PrivateNetwork>) -> RangeSet {
        let exceptions = self.uplink_prefixes().map(|it| (it, Placement::Uplink));
        let mut layers = BTreeMap::<_, Vec<_>>::new();
        for (prefix, placement) in networks
            .map(|it| (it.prefix, it.placement))
            .chain(exceptions)
        {
            layers
                .entry((prefix.prefix_len(), placement))
                .or_default()
                .push(prefix);
        }
        layers
            .into_iter()
            .fold(RangeSet::default(), |all, ((_, placement), prefixes)| {
                let layer = RangeSet::of_prefixes(prefixes);
                if placement == Placement::Uplink {
                    all.difference(&layer)
                } else {
                    all.union(&layer)
                }
            })
    }

    /// The networks of the inner interfaces and the tunnels, and those that static routes place behind them.
    fn own_networks(&self) -> Networks {
        let (router, mut all) = (self.router, Networks::default());
        for (interface, subnet) in self.inner_subnets() {
            all.add(
                Placement::Declared,
                &format!("interface {}", interface.name),
                [subnet],
            );
        }
        for (interface, subnet) in &router.disabled_inner_subnets {
            let routable = Some(*subnet).filter(|it| !crate::is_link_local(it.addr()));
            all.add(
                Placement::Derived,
                &format!("interface {interface}"),
                routable,
            );
        }
        for tunnel in &router.tunnels {
            let interfaces = router.all_interfaces().filter(|it| it.giid == tunnel.giid);
            let peers = tunnel
                .wireguard()
                .into_iter()
                .flat_map(|it| it.peers.iter().chain(&it.disabled_peers));
            let remote = peers
                .flat_map(|it| &it.allowed_ips)
                .copied()
                .chain(tunnel.named_remote_networks());
            let remote = remote.filter(|it| !crate::is_link_local(it.addr()));
            let prefixes = interfaces.flat_map(routable_subnets).chain(remote);
            all.add(
                Placement::Declared,
                &format!("tunnel {}", tunnel.name),
                prefixes,
            );
        }
        let direct = self.addresses_of(all.0.iter());
        for route in &router.static_routes {
            let has_private_gateway = matches!(
                route.target,
                StaticRouteTarget::Recursive(gateway) | StaticRouteTarget::Gateway { gateway, .. }
                    if direct.contains(address_key(gateway))
            );
            let via: Vec<_> = interfaces_of_route(route).collect();
            if via.iter().any(|it| !self.uplinks.contains(it))
                || via.is_empty() && has_private_gateway
            {
                all.add(Placement::Declared, "a static-route", [route.prefix]);
            }
        }
        all
    }

    /// Adds the prefixes of `peer`. `tandem peer join` gives a hub whole ranges, and its service leaves out the parts
    /// that are not the sites', so the service decides within such a range.
    fn add_peer(&self, peer: &Peer, all: &mut Networks) {
        let routed = self
            .services
            .iter()
            .filter(|it| it.has_peer(|it| *it == peer.name));
        let addresses = routed.flat_map(|it| &it.service.addresses);
        let owner = format!("peer {}", peer.name);
        for prefix in &peer.prefixes {
            if !is_whole_range(prefix) {
                all.add(Placement::Declared, &owner, [*prefix]);
            } else if !addresses
                .clone()
                .any(|it| overlap(*it, *prefix) && !is_internet_wide(*it))
            {
                all.add(Placement::Reserved, &owner, [*prefix]);
            }
        }
    }

    /// Adds the addresses of a service that is encrypted or leads to a peer, a tunnel or an inner gateway, unless it
    /// also uses an uplink on purpose.
    fn add_service(&self, entry: &RoutedService<'a>, all: &mut Networks) {
        let (router, service) = (self.router, entry.service);
        let is_remote =
            entry.has_peer(|_| true) || entry.has_next_hop_on(|it| router.is_tunnel(it));
        // An interface without a tenant may lead to a provider that announces a default route.
        let is_lan = |giid| {
            let mut interfaces = router.all_interfaces();
            self.is_inner(giid)
                && (router.protocols.is_none()
                    || interfaces.any(|it| it.giid == giid && it.tenant.is_some()))
        };
        let is_inner = service.transports.is_empty() && entry.has_next_hop_on(is_lan);
        let chooses_uplink = || {
            entry.routes.iter().any(|it| {
                self.uplink_hop(it).is_some() && self.encrypted_route_before(entry, it).is_none()
            })
        };
        if !(is_remote || is_inner || service.security_policy.is_some()) || chooses_uplink() {
            return;
        }
        let (owner, mut prefixes) = (
            format!("service {}", service.name),
            router.prefixes_of_service(service),
        );
        let follows_fib = entry
            .routes
            .iter()
            .any(|it| it.forwarding_method == ForwardingMethod::LearnedRoutes);
        if service.security_policy.is_some() && follows_fib && entry.is_internet_wide() {
            all.add(
                Placement::Reserved,
                &owner,
                PRIVATE_PREFIXES.iter().copied(),
            );
        }
        // The servers of a router with one interface are on its uplink.
        prefixes.retain(|prefix| {
            is_remote
                || self
                    .uplink_subnets()
                    .all(|(_, subnet, is_leased)| is_leased || !subnet.contains(prefix))
        });
        let placement = if prefixes.iter().any(is_whole_range) {
            Placement::Reserved
        } else {
            Placement::Derived
        };
        all.add(placement, &owner, prefixes);
    }
}
