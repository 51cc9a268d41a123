//! Finds where the configuration leaves open whether traffic is meant to be encrypted, and the routes that an encrypted
//! service never takes.

use std::net::IpAddr;

use config::valid::{DnsDomain, ForwardingMethod, Service, ServiceRoute, SourceNatMode};
use forwarding::model::site_networks::{SiteNetworks, is_internet_wide, is_public};
use ipnet::IpNet;
use session::policy::{RangeSet, address_key};
use types::Protocol;

use super::{
    PeeringReview, local_routes_of, peers_of_route, peers_of_service, routes_of, subnets_of,
};
use crate::plan::policy::compile_transports;
use crate::plan::site_networks;

const DNS_PORT: u16 = 53;

impl PeeringReview<'_> {
    pub(super) fn check_encrypted_services(&mut self) {
        let (router, networks) = (self.router, site_networks::compile(self.valid, self.router));
        let services = self.valid.authority().services.iter();
        let (encrypted, plain): (Vec<&Service>, Vec<&Service>) =
            services.partition(|it| it.security_policy.is_some());
        for service in &encrypted {
            let subject = format!("service {}", service.name);
            self.check_fallback_to_wan(&subject, service, &networks);
            self.check_public_prefixes(&subject, service, &networks);
            self.check_resolvers(&subject, service, &networks);
            for narrower in plain
                .iter()
                .filter(|it| peers_of_service(router, it).next().is_some())
            {
                self.check_unencrypted_part(narrower, service);
            }
        }
        if encrypted
            .iter()
            .any(|it| local_routes_of(router, it).next().is_some())
        {
            for peer in &networks.peers_with_unknown_networks {
                self.warn(
                    &format!("peer {peer}"),
                    "its networks are unknown, so replies to a public client address stay off the WAN only once this node has seen that client".to_owned(),
                    format!("add 'peer {peer} prefix' for each of its networks"),
                );
            }
        }
    }

    fn check_fallback_to_wan(&mut self, subject: &str, service: &Service, networks: &SiteNetworks) {
        let Some(to_peers) =
            routes_of(self.router, service).find(|it| !peers_of_route(it).is_empty())
        else {
            return;
        };
        let is_fallback = |it: &&ServiceRoute| it.options.priority >= to_peers.options.priority;
        for route in local_routes_of(self.router, service).filter(is_fallback) {
            if let ForwardingMethod::NextHops(hops) = &route.forwarding_method
                && let Some(hop) = hops
                    .iter()
                    .find(|it| networks.wan_interfaces.contains(&it.via.giid))
            {
                self.warn(
                    subject,
                    format!("it is encrypted, so it never falls back from a peer to the next-hop on {}", hop.via.interface),
                    "delete that next-hop; if the service is meant for the Internet, give it a lower priority than the peers",
                );
            }
        }
    }

    /// Warns about a public prefix that could be a learned network of the site as well as a part of the Internet.
    fn check_public_prefixes(&mut self, subject: &str, service: &Service, networks: &SiteNetworks) {
        let router = self.router;
        let mut wan = router
            .all_interfaces()
            .filter(|it| networks.wan_interfaces.contains(&it.giid));
        let may_follow_default_route = router.protocols.is_some()
            && service.source_nat == SourceNatMode::NetworkInterface
            && wan.any(|it| it.source_nat || it.egress_nat_pool.is_some())
            && peers_of_service(router, service).next().is_none()
            && routes_of(router, service)
                .any(|it| it.forwarding_method == ForwardingMethod::LearnedRoutes);
        let is_ambiguous = |prefix: &&IpNet| {
            let addresses = RangeSet::of_prefixes([**prefix]);
            is_public(prefix.addr())
                && !is_internet_wide(**prefix)
                && !networks.local_addresses.intersects(&addresses)
                && !networks.remote_addresses.intersects(&addresses)
                && !networks.static_route_prefixes.contains(&prefix.trunc())
        };
        if let Some(prefix) = service
            .addresses
            .iter()
            .find(is_ambiguous)
            .filter(|_| may_follow_default_route)
        {
            self.warn(
                subject,
                format!("it is encrypted, but the public prefix {prefix} leaves by source NAT in the clear while it has no learned route"),
                "for a network of this site, set source-nat disabled in the service; for the Internet, give the service-route a next-hop",
            );
        }
    }

    fn check_resolvers(&mut self, subject: &str, service: &Service, networks: &SiteNetworks) {
        let (router, transports) = (self.router, compile_transports(&service.transports));
        let covers_dns = transports.is_empty()
            || transports
                .iter()
                .any(|it| it.covers(Protocol::UDP, DNS_PORT));
        if !covers_dns || peers_of_service(router, service).next().is_none() {
            return;
        }
        let of_domains = router.dns.domains.values().flat_map(|domain| match domain {
            DnsDomain::Servers(servers) => servers.as_slice(),
            DnsDomain::Local | DnsDomain::Upstream => &[],
        });
        let may_learn_route =
            router.protocols.is_some() && local_routes_of(router, service).next().is_some();
        let is_unreachable = |server: &&IpAddr| {
            service
                .addresses
                .iter()
                .any(|it| !is_internet_wide(*it) && it.contains(*server))
                && !networks
                    .static_route_prefixes
                    .iter()
                    .any(|it| !is_internet_wide(*it) && it.contains(*server))
                && !router
                    .all_interfaces()
                    .flat_map(subnets_of)
                    .any(|it| it.contains(*server))
                && (!may_learn_route || networks.remote_addresses.contains(address_key(**server)))
        };
        for server in router
            .upstream_dns_servers
            .iter()
            .chain(of_domains)
            .filter(is_unreachable)
        {
            self.warn(
                subject,
                format!("it is encrypted and covers the DNS server {server}, which the router cannot ask because its own traffic uses no peers"),
                "give that server to the clients by DHCP, and let the router use another one",
            );
        }
    }

    /// Warns if `plain`, which is routed to a peer, takes precedence over `encrypted` for some of its traffic.
    fn check_unencrypted_part(&mut self, plain: &Service, encrypted: &Service) {
        let [inner, outer] = [plain, encrypted].map(|service| {
            let transports = compile_transports(&service.transports);
            let sets = transports
                .iter()
                .map(session::policy::Transport::to_range_set);
            sets.reduce(|all, it| all.union(&it))
                .unwrap_or_else(RangeSet::all)
        });
        let has_fewer_ports = inner != outer && inner.difference(&outer).is_empty();
        let is_narrower = |prefix: &&IpNet| {
            let mut wider = encrypted
                .addresses
                .iter()
                .filter(|it| !is_internet_wide(**it));
            wider.any(|it| it.contains(*prefix) && (it != *prefix || has_fewer_ports))
        };
        if let Some(prefix) = plain
            .addresses
            .iter()
            .find(is_narrower)
            .filter(|_| inner.intersects(&outer))
        {
            self.warn(
                &format!("service {}", plain.name),
                format!("it takes {prefix} from the encrypted service {}, and sends it to a peer in the clear", encrypted.name),
                "set security in this service too, unless that is intended",
            );
        }
    }
}
