//! Warns about peering settings that are valid one by one but cannot work together.
//!
//! A check that needs the other router's settings applies only if that router is in the same configuration.

mod encryption;
mod paths;
mod services;

use std::collections::BTreeSet;

use config::valid::{Adjacency, ForwardingMethod, Peer, Router, Service, ServiceRoute};
use config::{Problem, Valid};
use ipnet::IpNet;
use plan::site_networks::{Site, overlap, routable_subnets as subnets_of};
use types::Name;

/// Returns the warnings about the peers of `router`.
pub(super) fn peering_warnings(valid: &Valid, router: &Router) -> Vec<Problem> {
    let mut review = PeeringReview {
        valid,
        router,
        site: Site::new(valid, router),
        warnings: Vec::new(),
    };
    let peers: BTreeSet<_> = router.adjacencies.iter().map(|it| &it.peer).collect();
    if peers.is_empty() {
        return Vec::new();
    }
    for peer in peers {
        review.check_paths_to(peer);
    }
    for service in &valid.authority().services {
        review.check_forward_of_peer_ports(service);
        review.check_service(service);
        review.check_resolvers(service);
    }
    review.warnings
}

struct PeeringReview<'a> {
    valid: &'a Valid,
    router: &'a Router,
    site: Site<'a>,
    warnings: Vec<Problem>,
}

impl<'a> PeeringReview<'a> {
    /// Adds a warning about `subject`, a path below the router such as `peer hub`.
    fn warn(&mut self, subject: &str, reason: String, next_step: impl Into<String>) {
        let path = format!("router {} {subject}", self.router.name);
        super::push_if_absent(
            &mut self.warnings,
            super::messages::warning(&path, reason, next_step),
        );
    }

    /// The routers in the configuration that have the peering name `peer`.
    fn routers_named(&self, peer: &'a Name) -> impl Iterator<Item = &'a Router> + use<'a> {
        let routers = self.valid.routers().iter();
        routers.filter(move |it| it.name_known_to_peers == *peer)
    }
}

fn adjacencies_to<'a>(router: &'a Router, peer: &Name) -> Vec<&'a Adjacency> {
    router
        .adjacencies
        .iter()
        .filter(|it| it.peer == *peer)
        .collect()
}

fn peer_entry<'a>(router: &'a Router, peer: &Name) -> Option<&'a Peer> {
    router.peers.iter().find(|it| it.name == *peer)
}

fn routes_of<'a>(
    router: &'a Router,
    service: &'a Service,
) -> impl Iterator<Item = &'a ServiceRoute> {
    router
        .service_routes
        .iter()
        .filter(|it| it.service == service.name)
}

fn peers_of_route(route: &ServiceRoute) -> &[Name] {
    match &route.forwarding_method {
        ForwardingMethod::Peers(peers) => peers,
        ForwardingMethod::LearnedRoutes | ForwardingMethod::NextHops(_) => &[],
    }
}

/// The peers to which `router` sends `service`.
fn peers_of_service<'a>(
    router: &'a Router,
    service: &'a Service,
) -> impl Iterator<Item = &'a Name> {
    routes_of(router, service).flat_map(peers_of_route)
}

/// The routes by which `router` delivers `service` without a peer.
fn local_routes_of<'a>(
    router: &'a Router,
    service: &'a Service,
) -> impl Iterator<Item = &'a ServiceRoute> {
    routes_of(router, service).filter(|it| peers_of_route(it).is_empty())
}

fn overlaps_any(prefix: IpNet, others: &[IpNet]) -> bool {
    others.iter().any(|it| overlap(*it, prefix))
}

#[cfg(test)]
mod tests;
