//! Finds the DNS servers that the router cannot ask, because they are behind a peer.

use std::net::IpAddr;

use config::valid::{DnsDomain, Service};
use forwarding::model::site_networks::is_internet_wide;
use ipnet::IpNet;
use plan::policy::compile_transports;
use types::Protocol;

use super::{PeeringReview, local_routes_of, peer_entry, peers_of_service};

const DNS_PORT: u16 = 53;

impl PeeringReview<'_> {
    pub(super) fn check_resolvers(&mut self, service: &Service) {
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
            let covers = |prefix: &IpNet| !is_internet_wide(*prefix) && prefix.contains(*server);
            let mut peers =
                peers_of_service(router, service).filter_map(|it| peer_entry(router, it));
            service.addresses.iter().any(covers)
                && !router.static_routes.iter().any(|it| covers(&it.prefix))
                && !router
                    .all_interfaces()
                    .any(|it| it.subnets().any(|it| covers(&it)))
                && (!may_learn_route || peers.any(|it| it.prefixes.iter().any(covers)))
        };
        let servers = router.upstream_dns_servers.iter().chain(of_domains);
        for server in servers.filter(is_unreachable) {
            self.warn(
                &format!("service {}", service.name),
                format!("it is routed to a peer and covers the DNS server {server}, which the router cannot ask because its own traffic uses no peers"),
                "give that server to the clients by DHCP, and let the router use another one",
            );
        }
    }
}
