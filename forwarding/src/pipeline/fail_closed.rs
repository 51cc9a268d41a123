//! Keeps the traffic of encrypted services from crossing the WAN in the clear.
//!
//! A packet without a session may be part of such a service in two ways. Its destination selects the service, or its
//! source does and it is a server's reply whose session is lost. `decision.rs` applies both checks.

use std::net::IpAddr;

use fib::Origin;
use ipnet::IpNet;
use session::policy::{
    Classification, Egress, RangeSet, Service, ServiceMatch, address_key, is_redirect_service,
};
use session::{AllowVerdict, PolicyIngress, ServiceRouting};
use types::{DropReason, FlowKey, Giid, Hop, Name, Protocol};
use wire::Payload;

use super::decision::{ForwardingDecider, ServiceAndEgress};
use super::punt::{DHCP_CLIENT_PORT, DHCP_SERVER_PORT};
use super::{Packet, Pipeline};
use crate::model::site_networks::{
    SiteNetworks, client_network_of, is_internet_wide, is_private, is_public, prefix_containing,
};
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

/// Whether the first packet of a flow of `protocol` looks the same as a reply.
pub(crate) fn hides_direction(protocol: Protocol) -> bool {
    protocol != Protocol::TCP && !protocol.is_icmp()
}

impl<'a> ForwardingDecider<'a> {
    pub(crate) fn site_networks(self) -> &'a SiteNetworks {
        &self.topology.plan.site_networks
    }

    pub(crate) fn has_encrypted_services(self) -> bool {
        let plan = &self.topology.plan.svr_peers;
        !plan.encryption_secrets_by_service.is_empty()
    }

    pub(crate) fn is_service_encrypted(self, service: &Name) -> bool {
        let plan = &self.topology.plan.svr_peers;
        plan.encryption_secrets_by_service.contains_key(service)
    }

    /// Whether `service` is encrypted, and this router passes some of its sessions to the servers.
    pub(crate) fn serves_encrypted(self, service: &Service) -> bool {
        let is_local = match &service.route {
            ServiceRouting::Fib => true,
            ServiceRouting::ServiceRoutes(set) => !set.routes.is_empty(),
            ServiceRouting::SvrPeers(_) => false,
        };
        is_local && self.is_service_encrypted(&service.name)
    }

    /// Whether `delivery` would send a flow of an encrypted service to the WAN, although the configuration does not ask
    /// for that. `destination` is the address that selected the service.
    pub(super) fn exposes_encrypted_service(
        self,
        delivery: &ServiceAndEgress<'_>,
        destination: IpAddr,
    ) -> bool {
        let matched = delivery.classification.service;
        matched.is_some_and(|it| self.is_service_encrypted(&it.service.name))
            && self.is_unintended_wan_egress(delivery, destination)
    }

    /// Like [`Self::exposes_encrypted_service`], for a session of a peer. The peer may have encrypted it under a wider
    /// service than the one that matches here.
    pub(super) fn exposes_decrypted_flow(
        self,
        delivery: &ServiceAndEgress<'_>,
        destination: IpAddr,
    ) -> bool {
        let encrypted = &self.site_networks().encrypted_addresses;
        encrypted.contains(address_key(destination))
            && self.is_unintended_wan_egress(delivery, destination)
    }

    /// Whether a `destination-nat` rule would send the flow `key` to the WAN over `egress`, although its old or new
    /// destination is an address of an encrypted service.
    pub(super) fn exposes_translated_flow(self, key: &FlowKey, egress: Egress<'_>) -> bool {
        let (encrypted, target) = (
            &self.site_networks().encrypted_addresses,
            egress.destination.ip,
        );
        let is_encrypted = |address| encrypted.contains(address_key(address));
        (is_encrypted(key.dst.ip) || is_encrypted(target)) && self.leaves_site(egress.hop, target)
    }

    fn is_unintended_wan_egress(
        self,
        delivery: &ServiceAndEgress<'_>,
        destination: IpAddr,
    ) -> bool {
        let Classification { tenant, service } = delivery.classification;
        service
            .zip(delivery.egress)
            .is_some_and(|(matched, egress)| {
                egress.destination.ip == destination
                    && self.leaves_site(egress.hop, destination)
                    && !self.is_meant_for_wan((matched, tenant), egress.hop, destination)
            })
    }

    /// Whether the configuration places `destination`, an address of the service `matched`, beyond the WAN hop `hop`.
    fn is_meant_for_wan(
        self,
        (matched, tenant): (ServiceMatch<'_>, Option<&Name>),
        hop: Hop,
        destination: IpAddr,
    ) -> bool {
        let (networks, service) = (self.site_networks(), matched.service);
        let next_hop_priority = priority_of_next_hop(service, tenant, hop.interface);
        let prefers_peer = service.peer_routes.as_ref().is_some_and(|peers| {
            peers.lookup(destination).is_some()
                && peers.order.peer_priority
                    <= next_hop_priority.unwrap_or(peers.order.fib_priority)
        });
        if prefers_peer
            || matches!(service.route, ServiceRouting::SvrPeers(_))
            || networks.remote_addresses.contains(address_key(destination))
        {
            return false;
        }
        let prefix = prefix_containing(destination, matched.prefix_len);
        if next_hop_priority.is_some() || self.has_static_route_within(prefix, destination) {
            return true;
        }
        if is_internet_wide(prefix) {
            return !is_private(destination);
        }
        let egress = self.topology.by_giid(hop.interface);
        is_public(destination)
            && service.allows_source_nat
            && egress.is_some_and(|it| self.topology.has_source_nat(it))
            && !networks
                .local_addresses
                .intersects(&RangeSet::of_prefixes([prefix]))
    }

    /// Whether the route to `destination` is a configured static one that is no wider than `prefix`, and no default
    /// route. A wider route would also catch the traffic of a withdrawn one.
    fn has_static_route_within(self, prefix: IpNet, destination: IpAddr) -> bool {
        self.lookup_route(destination).is_some_and(|route| {
            route.path.origin() == Origin::Static
                && route.prefix.prefix_len() >= prefix.prefix_len().max(1)
                && self
                    .site_networks()
                    .static_route_prefixes
                    .contains(&route.prefix)
        })
    }

    /// Whether packets to `destination` leave the site through `hop`. A host on the link itself is the end of the way.
    fn leaves_site(self, hop: Hop, destination: IpAddr) -> bool {
        let route = self.lookup_route(destination);
        if hop.neighbor == destination
            && self.is_in_connected_subnet(destination)
            && !self.is_other_sites_address_on_wan(hop.interface, destination)
        {
            return false;
        }
        // An inner interface can have source NAT too. Its networks have routes of their own.
        let is_unrouted = route.is_none_or(|it| it.prefix.prefix_len() == 0);
        self.site_networks().wan_interfaces.contains(&hop.interface)
            || self.is_multi_wan(hop.interface)
            || is_unrouted && hop.neighbor != destination && self.is_uplink(hop.interface)
    }

    /// Whether `address`, which is in a subnet of `interface`, is an encrypted service's address at another site. A DHCP
    /// lease can put any subnet on the WAN.
    pub(super) fn is_other_sites_address_on_wan(self, interface: Giid, address: IpAddr) -> bool {
        let networks = self.site_networks();
        networks.wan_interfaces.contains(&interface)
            && networks.remote_addresses.contains(address_key(address))
            && networks.encrypted_addresses.contains(address_key(address))
    }

    fn is_in_connected_subnet(self, address: IpAddr) -> bool {
        let route = self.lookup_route(address);
        route.is_some_and(|it| it.path.origin() == Origin::Connected)
    }

    /// The service that a flow to the destination of `key` selects.
    fn service_of(self, key: &FlowKey) -> Option<ServiceMatch<'a>> {
        let from_router = PolicyIngress {
            interface: Giid::LOCALLY_ORIGINATED,
            tenant: None,
        };
        self.policy().classify_flow(&from_router, key).service
    }

    /// Whether the source address and port of `key` are those of a local server of an encrypted service.
    pub(super) fn is_from_encrypted_server(self, key: &FlowKey) -> bool {
        self.has_encrypted_services()
            && self
                .service_of(&key.reversed())
                .is_some_and(|it| self.serves_encrypted(it.service))
    }

    /// Whether `delivery` would send to the WAN what may be a server's reply to a remote client of an encrypted service.
    pub(super) fn exposes_reply(self, key: &FlowKey, delivery: &ServiceAndEgress<'_>) -> bool {
        self.is_from_encrypted_server(key) && self.sends_to_remote_client_in_clear(delivery)
    }

    /// Whether `delivery` leaves the site, for an address that a peer's client may have.
    pub(crate) fn sends_to_remote_client_in_clear(self, delivery: &ServiceAndEgress<'_>) -> bool {
        delivery.egress.is_some_and(|egress| {
            let client = egress.destination.ip;
            self.goes_to_wan_or_internet(delivery) && self.may_be_remote_client(client)
        })
    }

    /// Whether `delivery` leaves the site, or is routed like traffic for the Internet.
    fn goes_to_wan_or_internet(self, delivery: &ServiceAndEgress<'_>) -> bool {
        delivery.egress.is_some_and(|egress| {
            let (destination, matched) = (egress.destination.ip, delivery.classification.service);
            let route = self.lookup_route(destination);
            self.leaves_site(egress.hop, destination)
                || route.is_none_or(|it| it.prefix.prefix_len() == 0)
                    && matched.is_none_or(|it| it.prefix_len == 0)
        })
    }

    fn may_be_remote_client(self, address: IpAddr) -> bool {
        let networks = self.site_networks();
        let is_unrouted = || {
            let route = self.lookup_route(address);
            route.is_none_or(|it| it.prefix.prefix_len() == 0)
        };
        let was_seen = || {
            let seen = self.seen_client_networks.map(runtime::watch::Sender::get);
            seen.is_some_and(|seen| {
                let peer = seen.get(&client_network_of(address));
                peer.is_some_and(|it| networks.peers_without_prefixes.contains(it))
            })
        };
        networks.remote_addresses.contains(address_key(address))
            || !networks.peers_with_unknown_networks.is_empty()
                && is_private(address)
                && is_unrouted()
            || !networks.peers_without_prefixes.is_empty() && was_seen()
    }

    /// Whether a flow from `source` that arrives on `ingress` has crossed the WAN in the clear to an encrypted service,
    /// if that source belongs to another site. The server's replies would return in the clear.
    pub(crate) fn enters_encrypted_service_from_wan(
        self,
        (ingress, source): (Giid, IpAddr),
        delivery: &ServiceAndEgress<'_>,
    ) -> bool {
        self.site_networks().wan_interfaces.contains(&ingress)
            && delivery
                .service()
                .is_some_and(|it| self.is_service_encrypted(&it.name) && !it.is_port_forward())
            && !self.is_in_connected_subnet(source)
    }

    /// Refuses the flow `key` of another site if it has reached an encrypted service without passing its peer router.
    pub(super) fn check_remote_client_uses_peer(
        self,
        ingress: Giid,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'_>,
    ) -> Result<(), DropReason> {
        let (remote, source) = (&self.site_networks().remote_addresses, key.src.ip);
        if remote.contains(address_key(source))
            && self.enters_encrypted_service_from_wan((ingress, source), delivery)
        {
            return Err(DropReason::EncryptionRequired);
        }
        Ok(())
    }

    /// Whether an ICMP error that leaves through `hop` would quote a packet of an encrypted service on the WAN. `quoted`
    /// is the flow of that packet.
    pub(super) fn exposes_quoted_packet(self, quoted: &FlowKey, hop: Hop) -> bool {
        let is_encrypted = |key: &FlowKey| {
            let matched = self.service_of(key);
            matched.is_some_and(|it| self.is_service_encrypted(&it.service.name))
        };
        self.has_encrypted_services()
            && self.leaves_site(hop, quoted.src.ip)
            && (is_encrypted(quoted) || is_encrypted(&quoted.reversed()))
    }

    /// Whether the router's own flow `key` would reach an encrypted service through the WAN hop `hop`. Its flows use no
    /// peers, so it keeps its own way to the Internet.
    fn exposes_router_flow(self, key: &FlowKey, hop: Hop) -> bool {
        let destination = key.dst.ip;
        let is_exposed = |matched: ServiceMatch<'_>| {
            self.is_service_encrypted(&matched.service.name)
                && !is_internet_wide(prefix_containing(destination, matched.prefix_len))
                && self.leaves_site(hop, destination)
                && !self.is_meant_for_wan((matched, None), hop, destination)
        };
        self.has_encrypted_services() && self.service_of(key).is_some_and(is_exposed)
    }
}

/// The best priority of the routes of `service` that give `tenant` a next hop on `interface`.
fn priority_of_next_hop(service: &Service, tenant: Option<&Name>, interface: Giid) -> Option<u32> {
    let ServiceRouting::ServiceRoutes(set) = &service.route else {
        return None;
    };
    let routes = set.for_tenant(tenant);
    let routes = routes.filter(|it| {
        it.next_hops
            .iter()
            .flatten()
            .any(|it| it.interface == interface)
    });
    routes.map(|it| it.priority).min()
}

impl BatchEnv {
    /// Refuses the router's own flow `key` if it would reach an encrypted service through `hop` in the clear. The DHCP
    /// server and the resolvers of a lease belong to the provider, whatever their addresses.
    pub(super) fn check_router_flow_stays_private(
        &self,
        key: &FlowKey,
        hop: Hop,
    ) -> Result<(), DropReason> {
        if self.decider().exposes_router_flow(key, hop)
            && (key.protocol, key.src.port) != (Protocol::UDP, DHCP_CLIENT_PORT)
            && self.uplinks_of_resolver(key).next().is_none()
        {
            return Err(DropReason::EncryptionRequired);
        }
        Ok(())
    }

    /// Like [`Self::check_router_flow_stays_private`], for a packet that a local service sends without a session. A
    /// reply from the address of the WAN interface itself passes, because its request has arrived there.
    pub(super) fn check_local_packet_stays_private(
        &self,
        flow: &FlowKey,
        hop: Hop,
    ) -> Result<(), DropReason> {
        let home = self.topology.interface_with_address(flow.src.ip);
        let is_relayed_dhcp = flow.dst.port == DHCP_SERVER_PORT;
        if home.is_some_and(|it| it.plan.giid == hop.interface) && !is_relayed_dhcp {
            return Ok(());
        }
        self.check_router_flow_stays_private(flow, hop)
    }
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Refuses a `packet` that the forwarding decision allows with `verdict`, if it may be the reply of a lost session
    /// of an encrypted service. The decision sees only the flow `key`, and takes TCP and ICMP for new connections.
    pub(super) fn check_possible_reply(
        &self,
        (packet, key): (&Packet<'_>, &FlowKey),
        from: &PolicyIngress<'_>,
        verdict: &AllowVerdict<'_>,
    ) -> Result<(), DropReason> {
        let decider = self.env.decider();
        let is_request = matches!(packet.ip.payload, Payload::Echo { request: true, .. })
            || matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack());
        if is_request
            || !decider.is_from_encrypted_server(key)
            || is_redirect_service(verdict.service)
        {
            return Ok(());
        }
        if matches!(verdict.service_routing, ServiceRouting::SvrPeers(_)) {
            // UDP is tunnelled instead.
            let is_clear =
                key.protocol == Protocol::TCP && !decider.is_service_encrypted(verdict.service);
            return (!is_clear)
                .then_some(())
                .ok_or(DropReason::EncryptionRequired);
        }
        let delivery = decider.select_delivery(from, key, None);
        if decider.sends_to_remote_client_in_clear(&delivery) {
            return Err(DropReason::EncryptionRequired);
        }
        if key.protocol == Protocol::UDP
            && self.may_peers_resend_sessions()
            && decider.goes_to_wan_or_internet(&delivery)
            && self.has_peer_with_unseen_clients()
        {
            return Err(DropReason::SessionAwaited);
        }
        Ok(())
    }

    /// Whether the clients of some peer could have any address, because neither the configuration nor a session has
    /// named one.
    fn has_peer_with_unseen_clients(&self) -> bool {
        let seen = self.env.shared.seen_client_networks.get();
        let networks = &self.env.topology.plan.site_networks;
        let mut peers = networks.peers_with_unknown_networks.iter();
        peers.any(|peer| !seen.values().any(|it| it == peer))
    }
}
