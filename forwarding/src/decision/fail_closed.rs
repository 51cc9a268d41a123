//! The egress rule: private traffic never leaves by an uplink in the clear.
//!
//! The plan says which destinations are private, and `tunnel_routes.rs` adds those that were learned through a tunnel.
//! [`ForwardingDecider::check_egress`] applies the rule to transit flows, and [`BatchEnv::check_router_egress`] to the
//! router's own.

use std::net::IpAddr;

use session::policy::{Classification, Egress, ServiceMatch, ServiceRoute, address_key};
use session::{PolicyIngress, ServiceRouting};
use types::{DropReason, Endpoint, FlowKey, Giid, Hop, Name, Protocol};

use super::tunnel_routes::has_hop_on;
use super::{ForwardingDecider, ServiceAndEgress};
use crate::model::site_networks::{SiteNetworks, is_internet_wide, prefix_containing};
use crate::state::env::BatchEnv;
use crate::state::punt::PuntService;

/// Whether the first packet of a flow of `protocol` looks the same as a reply.
pub fn hides_direction(protocol: Protocol) -> bool {
    protocol != Protocol::TCP && !protocol.is_icmp()
}

pub(crate) fn refuse_if(is_exposed: bool) -> Result<(), DropReason> {
    (!is_exposed)
        .then_some(())
        .ok_or(DropReason::EncryptionRequired)
}

fn has_next_hop_on(route: &ServiceRoute, is_wanted: impl Fn(Giid) -> bool) -> bool {
    let mut hops = route.next_hops.iter().flatten();
    hops.any(|it| is_wanted(it.interface))
}

impl<'a> ForwardingDecider<'a> {
    /// The input of the egress rule.
    pub fn site_networks(self) -> &'a SiteNetworks {
        &self.topology.plan.site_networks
    }

    /// Whether `interface` leads to the Internet or to peers, unlike a LAN, a private line or a tunnel.
    pub fn is_internet_uplink(self, interface: Giid) -> bool {
        self.site_networks().uplinks.contains(&interface)
    }

    /// Whether `address` is in an inner network, or in one behind a tunnel or a peer.
    pub(super) fn is_private(self, address: IpAddr) -> bool {
        self.site_networks().private.contains(address_key(address))
            || self
                .tunnel_route(address)
                .is_some_and(|it| !is_internet_wide(it.prefix))
    }

    /// Whether `hop` takes packets for `destination` out of the site in the clear: by an uplink, or by a default route.
    fn leaves_site(self, hop: Hop, destination: IpAddr) -> bool {
        self.is_internet_uplink(hop.interface)
            || !self.is_tunnel(hop.interface)
                && self.lookup_route(destination).is_some_and(|route| {
                    route.prefix.prefix_len() == 0 && has_hop_on(route, |it| it == hop.interface)
                })
    }

    /// Refuses the flow `key` if `delivery` breaks the egress rule.
    pub(super) fn check_egress(
        self,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'_>,
    ) -> Result<(), DropReason> {
        let may_be_reply = hides_direction(key.protocol);
        refuse_if(self.exposes(key, delivery) || may_be_reply && self.delivers_reply(key, delivery))
    }

    /// Whether `delivery` takes the flow `key` out of the site, although its destination is private before or after NAT,
    /// or the flow belongs to a tunnel or a peer.
    pub fn exposes(self, key: &FlowKey, delivery: &ServiceAndEgress<'_>) -> bool {
        let Some((hop, dst)) = delivery.egress.map(|it| (it.hop, it.destination)) else {
            return false;
        };
        let is_addressed_privately = || {
            let addressed = self.key_for_service_match(key).dst.ip;
            self.is_private(addressed) && !self.topology.is_router_address(addressed)
        };
        let is_private =
            self.is_private(dst.ip) || dst.ip != key.dst.ip && is_addressed_privately();
        is_private && self.leaves_site(hop, dst.ip)
            || self.bypasses_encryption(hop, delivery.classification, &FlowKey { dst, ..*key })
    }

    /// Whether `hop` is on an uplink that replaces a default route through a tunnel, or the preferred tunnel or encrypted
    /// peer of a service, even a disabled one, although the configuration does not ask for that.
    fn bypasses_encryption(self, hop: Hop, selection: Classification<'_>, key: &FlowKey) -> bool {
        let (networks, destination) = (self.site_networks(), key.dst.ip);
        let disabled = &networks.disabled_tunnel_services;
        if !self.topology.has_tunnels && !self.has_encrypted_services() && disabled.is_empty()
            || !self.is_internet_uplink(hop.interface)
        {
            return false;
        }
        let is_routed_into_tunnel = self.tunnel_route(destination).is_some();
        let replaces_disabled = self
            .policy()
            .has_disabled_match(selection.service, key, disabled);
        let has_uplink_route = || {
            let route = self.lookup_route(destination);
            route.is_some_and(|it| networks.uplink_prefixes.contains(&it.prefix))
        };
        let Some(matched) = selection.service else {
            return is_routed_into_tunnel || replaces_disabled && !has_uplink_route();
        };
        let service = matched.service;
        let routes = match &service.route {
            ServiceRouting::ServiceRoutes(set) => Some(set.for_tenant(selection.tenant)),
            ServiceRouting::Fib | ServiceRouting::SvrPeers(_) => None,
        };
        let mut routes = routes.into_iter().flatten();
        let own = routes
            .clone()
            .filter(|route| has_next_hop_on(route, |it| it == hop.interface));
        let own = own.min_by_key(|it| it.priority);
        let is_exception = own.map_or_else(has_uplink_route, |it| {
            networks.direct_routes.contains(&it.name)
        });
        let prefers_tunnel = routes.any(|route| {
            own.is_none_or(|own| route.priority <= own.priority)
                && has_next_hop_on(route, |it| self.is_tunnel(it))
        });
        let prefers_peer = service.peer_routes.as_ref().is_some_and(|peers| {
            peers.order.peer_priority <= own.map_or(peers.order.fib_priority, |it| it.priority)
                && peers.lookup(destination).is_some()
                && self.is_service_encrypted(&service.name)
        });
        let is_split = own.is_some_and(|route| {
            !route.tenants.is_empty()
                || matched.transport.is_some()
                || !is_internet_wide(prefix_containing(destination, matched.prefix_len))
        });
        !is_exception
            && (prefers_tunnel
                || prefers_peer
                || replaces_disabled
                || is_routed_into_tunnel && !is_split)
    }

    /// The tunnel that carries the flow `key`, if the egress rule forbids the uplink that its service has chosen.
    pub(super) fn tunnel_in_place_of_uplink(
        self,
        delivery: &ServiceAndEgress<'a>,
        key: &FlowKey,
    ) -> Option<Egress<'a>> {
        let egress = delivery.egress.filter(|it| it.destination == key.dst)?;
        self.tunnel_replacing(egress.hop, delivery.classification, key)
    }

    /// The tunnel of the service or of the FIB for the flow `key`, if `hop` would bypass it.
    pub(super) fn tunnel_replacing(
        self,
        hop: Hop,
        selection: Classification<'a>,
        key: &FlowKey,
    ) -> Option<Egress<'a>> {
        let all = self
            .bypasses_encryption(hop, selection, key)
            .then(|| self.all_possible_egresses(selection, key))?;
        let all = all.into_iter().chain(self.best_fib_egress(key));
        all.filter(|it| self.is_tunnel(it.hop.interface))
            .min_by_key(|it| !it.has_no_known_failure)
    }

    /// Whether any service is encrypted between peers, or carried to them in a tunnel.
    pub fn has_encrypted_services(self) -> bool {
        let plan = &self.topology.plan.svr_peers;
        !plan.encryption_secrets_by_service.is_empty()
            || !plan.key_pair_services.is_empty()
            || !plan.tunnelled_services.is_empty()
    }

    pub(crate) fn is_service_encrypted(self, service: &Name) -> bool {
        let plan = &self.topology.plan.svr_peers;
        plan.encryption_secrets_by_service.contains_key(service)
            || plan.key_pair_services.contains(service)
            || plan.tunnelled_services.contains(service)
    }

    /// Whether `matched` names servers of an encrypted service, to which this router passes sessions.
    pub fn serves_encrypted(self, matched: ServiceMatch<'_>) -> bool {
        let is_local = match &matched.service.route {
            ServiceRouting::Fib => true,
            ServiceRouting::ServiceRoutes(set) => !set.routes.is_empty() && !set.has_nat_target(),
            ServiceRouting::SvrPeers(_) => false,
        };
        is_local && matched.prefix_len > 0 && self.is_service_encrypted(&matched.service.name)
    }

    /// The service that the router's own flow `key` selects. A service that redirects some ports does not apply.
    pub(super) fn classify_router_flow(self, key: &FlowKey) -> Classification<'a> {
        let from_router = PolicyIngress {
            interface: Giid::LOCALLY_ORIGINATED,
            tenant: None,
        };
        let selection = self.policy().classify_flow(&from_router, key);
        if selection
            .service
            .is_none_or(|it| !it.service.is_port_forward())
        {
            return selection;
        }
        let dst = Endpoint::new(key.dst.ip, 0);
        self.policy()
            .classify_flow(&from_router, &FlowKey { dst, ..*key })
    }

    /// Whether the source address and port of `key` are those of a local server of an encrypted service.
    pub(crate) fn is_from_encrypted_server(self, key: &FlowKey) -> bool {
        let service = || self.classify_router_flow(&key.reversed()).service;
        self.has_encrypted_services() && service().is_some_and(|it| self.serves_encrypted(it))
    }

    /// Whether `hop` leaves the site for an `address` that a peer's client may have.
    pub fn exposes_peer_client(self, hop: Hop, address: IpAddr) -> bool {
        let clients = self.site_networks().peer_clients.as_ref();
        clients.is_some_and(|it| it.contains(address_key(address)))
            && self.leaves_site(hop, address)
    }

    /// Whether the flow `key` may be a server's reply to a peer's client whose session is lost, and `hop` leaves the site.
    pub(crate) fn exposes_reply(self, key: &FlowKey, hop: Hop) -> bool {
        self.exposes_peer_client(hop, key.dst.ip) && self.is_from_encrypted_server(key)
    }

    pub(crate) fn delivers_reply(self, key: &FlowKey, delivery: &ServiceAndEgress<'_>) -> bool {
        let path = delivery.egress.map(|it| (it.hop, it.destination));
        path.is_some_and(|(hop, dst)| self.exposes_reply(&FlowKey { dst, ..*key }, hop))
    }

    /// Refuses a peer's flow `key` to an encrypted server, if the router could not recognize the replies without their
    /// session.
    pub(super) fn check_peers_client_is_known(
        self,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'_>,
    ) -> Result<(), DropReason> {
        let (clients, matched) = (
            &self.site_networks().peer_clients,
            delivery.classification.service,
        );
        let is_unknown = self.peers.has_origin()
            && clients
                .as_ref()
                .is_some_and(|it| !it.contains(address_key(key.src.ip)))
            && matched.is_some_and(|it| self.serves_encrypted(it))
            && !delivery.goes_to_svr_peer();
        (!is_unknown)
            .then_some(())
            .ok_or(DropReason::PeerClaimDenied)
    }
}

impl BatchEnv {
    /// Refuses the flow `key` of the router's local `service` if `hop` breaks the egress rule.
    ///
    /// Only the DNS forwarder, which sends the hosts' queries, is bound to a default route through a tunnel. The tunnel
    /// may need the other services to resolve its peer's name.
    pub(crate) fn check_router_egress(
        &self,
        key: &FlowKey,
        hop: Hop,
        service: Option<PuntService>,
    ) -> Result<(), DropReason> {
        let (decider, destination) = (self.decider(), key.dst.ip);
        // Linux sends the traffic of a failed management network here.
        let may_be_for_management = || {
            let is_local = match destination {
                IpAddr::V4(ip) => ip.is_private(),
                IpAddr::V6(ip) => ip.is_unique_local(),
            };
            let has_route = || {
                decider
                    .lookup_route(destination)
                    .is_some_and(|it| it.prefix.prefix_len() > 0)
            };
            service == Some(PuntService::Linux)
                && is_local
                && hop.neighbor != destination
                && !has_route()
        };
        // The plan omits a leased resolver that is in a named private network.
        let is_private = (decider.is_private(destination) || may_be_for_management())
            && self
                .uplinks_of_resolver(key)
                .all(|it| it.plan.giid != hop.interface);
        let bypasses_tunnel = || {
            let mut selection = decider.classify_router_flow(key);
            // The router's flows use no peers.
            selection.service = selection.service.filter(|it| !it.service.has_peers());
            decider.bypasses_encryption(hop, selection, key)
        };
        refuse_if(
            is_private && decider.leaves_site(hop, destination)
                || service == Some(PuntService::Dns)
                    && self.topology.has_tunnels
                    && bypasses_tunnel(),
        )
    }
}
