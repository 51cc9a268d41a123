//! Finds paths that cannot come up, and addresses and ports that conflict with a peer's.

use config::valid::{Adjacency, Peer, Router, Service, TransportProtocol};
use plan::site_networks::Site;
use types::Name;
use types::peering::{MIN_WAYPOINT_PORT_COUNT, PeerConnectivity};
use wire::svr::PORT;

use super::{PeeringReview, adjacencies_to, overlaps_any, peer_entry, routes_of, subnets_of};

/// The lowest waypoint port without a `port-range`.
const FIRST_WAYPOINT_PORT: u16 = 16_384;

impl<'a> PeeringReview<'a> {
    pub(super) fn check_paths_to(&mut self, peer: &'a Name) {
        let (subject, ours) = (format!("peer {peer}"), adjacencies_to(self.router, peer));
        for path in &ours {
            if path.remote.is_unspecified() && is_outbound_only(path) {
                let interface = &path.via.interface;
                self.warn(
                    &subject,
                    format!("{interface} is outbound-only and has no address to send to, so the path cannot come up"),
                    "type the peer's address in the adjacency, or delete peer-connectivity",
                );
            }
        }
        for other in self.routers_named(peer) {
            self.check_way_back(&subject, &ours, other);
            self.check_credentials(&subject, &ours, other);
            self.check_subnets_differ(&subject, other);
        }
        let prefixes = peer_entry(self.router, peer)
            .into_iter()
            .flat_map(|it| &it.prefixes);
        for prefix in prefixes {
            let subnets = inner_subnets(&self.site);
            if let Some(subnet) = subnets.iter().find(|it| it.contains(prefix)) {
                self.warn(
                    &subject,
                    format!("its prefix {prefix} is in the local subnet {subnet}, whose hosts do not send such traffic to the router"),
                    "give one of the two sites other addresses",
                );
            }
        }
    }

    fn check_way_back(&mut self, subject: &str, ours: &[&Adjacency], other: &Router) {
        let (own_name, name) = (&self.router.name_known_to_peers, &other.name);
        let theirs = adjacencies_to(other, own_name);
        for path in ours {
            let is_ipv4 = path.remote.is_ipv4();
            let back: Vec<_> = theirs
                .iter()
                .filter(|it| it.remote.is_ipv4() == is_ipv4)
                .collect();
            let family = if is_ipv4 { "IPv4" } else { "IPv6" };
            let (reason, next_step) = if back.is_empty() {
                (
                    format!("router {name} has no {family} path back, so the path cannot come up"),
                    format!("add an adjacency to {own_name} on router {name}"),
                )
            } else if path.remote.is_unspecified()
                && back.iter().all(|it| it.remote.is_unspecified())
            {
                (
                    format!(
                        "both routers wait to learn the other's {family} address, so the path cannot come up"
                    ),
                    "type a fixed address in one of the two adjacencies".to_owned(),
                )
            } else if is_outbound_only(path) && back.iter().all(|it| is_outbound_only(it)) {
                (
                    format!(
                        "both routers are outbound-only in {family}, so the path cannot come up"
                    ),
                    format!(
                        "open UDP port {PORT} at one site and delete its peer-connectivity, or connect both sites to a hub"
                    ),
                )
            } else {
                continue;
            };
            self.warn(subject, reason, next_step);
        }
    }

    fn check_credentials(&mut self, subject: &str, ours: &[&Adjacency], other: &Router) {
        let (own_name, name) = (&self.router.name_known_to_peers, &other.name);
        let theirs = adjacencies_to(other, own_name);
        let has_keys = |it: &&Peer| !it.public_keys.is_empty();
        let for_other = peer_entry(self.router, &other.name_known_to_peers).filter(has_keys);
        let for_us = peer_entry(other, own_name).filter(has_keys);
        let own_key = self
            .router
            .private_key
            .as_ref()
            .map(config::key_pair::PrivateKey::public_key);
        let policy = |path: &Adjacency| {
            let mut all = self.valid.authority().security_policies.iter();
            all.find(|it| it.name == path.security_policy)
        };
        let agree = |one: &Adjacency, other: &Adjacency| {
            policy(one).zip(policy(other)).is_none_or(|(one, other)| {
                one.encrypts_metadata == other.encrypts_metadata
                    && one.has_timestamped_signatures == other.has_timestamped_signatures
                    && one
                        .pre_shared_keys
                        .first()
                        .is_none_or(|it| other.pre_shared_keys.contains(it))
            })
        };
        let has_match =
            |path: &&Adjacency| theirs.is_empty() || theirs.iter().any(|it| agree(path, it));
        let (reason, next_step) = match (for_other, for_us) {
            (None, Some(_)) => (
                format!(
                    "router {name} expects a key pair, but this router has no public-key for it"
                ),
                "add the public-key that 'show peers' prints on that router",
            ),
            (None, None) if !ours.iter().all(has_match) => (
                format!(
                    "router {name} has an inter-router-security with other keys or settings, so the path cannot come up"
                ),
                "name the same security on both interfaces",
            ),
            // A router without a private key is described only in part.
            (Some(_), None) if other.private_key.is_some() && own_key.is_some() => (
                format!(
                    "router {name} has no public-key for {own_name}, so the key exchange fails"
                ),
                "add the public-key that 'show peers' prints on this router",
            ),
            (None | Some(_), None) | (Some(_), Some(_)) => return,
        };
        self.warn(subject, reason, next_step);
    }

    /// Warns if both sites use the same subnet. Routers that share an address or peer on a subnet are on one link.
    fn check_subnets_differ(&mut self, subject: &str, other: &Router) {
        let router = self.router;
        let their_addresses = || other.all_interfaces().flat_map(|it| &it.addresses);
        let mut addresses = router.all_interfaces().flat_map(|it| &it.addresses);
        let is_same_site = addresses.any(|own| {
            let is_virtual = own.interface.utility.is_some();
            is_virtual && their_addresses().any(|it| it.interface.ip == own.interface.ip)
        });
        if is_same_site {
            return;
        }
        let (own, theirs) = (
            inner_subnets(&self.site),
            inner_subnets(&Site::new(self.valid, other)),
        );
        let interfaces = router.all_interfaces().filter(|it| it.tenant.is_some());
        let interfaces = interfaces.filter(|it| {
            router
                .adjacencies
                .iter()
                .all(|path| path.via.giid != it.giid)
        });
        let services = self.valid.authority().services.iter();
        let is_between_sites = |it: &&Service| {
            super::peers_of_service(router, it).any(|peer| *peer == other.name_known_to_peers)
        };
        let used: Vec<_> = services
            .filter(is_between_sites)
            .flat_map(|it| &it.addresses)
            .copied()
            .collect();
        for subnet in interfaces.flat_map(subnets_of) {
            if own.contains(&subnet) && overlaps_any(subnet, &theirs) && overlaps_any(subnet, &used)
            {
                self.warn(
                    subject,
                    format!("router {} uses addresses of the subnet {subnet} too, so hosts cannot tell the sites apart", other.name),
                    "give one of the two sites other addresses",
                );
            }
        }
    }

    /// Warns if `service` is a port forward of the ports that peers use, on the address of a path.
    pub(super) fn check_forward_of_peer_ports(&mut self, service: &Service) {
        let is_forward =
            routes_of(self.router, service).any(|it| it.options.dnat_address.is_some());
        let is_covered = |path: &&Adjacency| {
            service.destination_interfaces.contains(&path.via.interface)
                || service
                    .addresses
                    .iter()
                    .any(|it| it.prefix_len() > 0 && it.contains(&path.local))
        };
        let Some(path) = self
            .router
            .adjacencies
            .iter()
            .find(|it| is_forward && is_covered(it))
        else {
            return;
        };
        let (subject, interface) = (format!("service {}", service.name), &path.via.interface);
        if port_ranges(service, TransportProtocol::Udp)
            .any(|(first, last)| (first..=last).contains(&PORT))
        {
            self.warn(
                &subject,
                format!("it forwards UDP port {PORT} of {interface}, which the router keeps for its peers"),
                "leave that port out of the service",
            );
        }
        let protocols = [TransportProtocol::Tcp, TransportProtocol::Udp].into_iter();
        let mut ranges = protocols.flat_map(|it| port_ranges(service, it));
        if ranges.any(|(first, last)| {
            (first.max(FIRST_WAYPOINT_PORT)..=last).len() >= MIN_WAYPOINT_PORT_COUNT.into()
        }) {
            self.warn(
                &subject,
                format!("it forwards waypoint ports of {interface}, so it does not work from a peer's address, and its target can get packets of peers"),
                format!("forward ports below {FIRST_WAYPOINT_PORT}, or use another address of the interface"),
            );
        }
    }
}

fn is_outbound_only(path: &Adjacency) -> bool {
    path.connectivity == PeerConnectivity::OutboundOnly
}

/// The first and last port of each range that `service` covers in `protocol`.
fn port_ranges(service: &Service, protocol: TransportProtocol) -> impl Iterator<Item = (u16, u16)> {
    let transports = service
        .transports
        .iter()
        .filter(move |it| it.protocol == protocol);
    let has_all = service.transports.is_empty() || transports.clone().any(|it| it.ports.is_empty());
    let ranges = transports
        .flat_map(|it| &it.ports)
        .map(|it| (it.first, it.last));
    ranges.chain(has_all.then_some((0, u16::MAX)))
}

fn inner_subnets(site: &Site<'_>) -> Vec<ipnet::IpNet> {
    site.inner_subnets().map(|(_, subnet)| subnet).collect()
}
