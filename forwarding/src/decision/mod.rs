//! The policy, route and NAT decision for a flow.
//!
//! It changes nothing, and serves new sessions, peer sessions, revalidation, `trace` and the policy analysis alike.
//! The order is tenant, redirect, destination NAT rule or service, route, firewall rules, access policy, return path and
//! source NAT.
//! `fail_closed.rs` then refuses the paths that would send private traffic to an uplink.

mod classify;
mod destination_nat;
pub(crate) mod fail_closed;
mod hosts;
mod inner_networks;
pub(crate) mod nat_rules;
pub(crate) mod outbound_path;
pub(crate) mod peer_choice;
mod return_path;
mod revalidation;
mod service_path;
mod stale_prefix;
pub(crate) mod tunnel_path;
mod tunnel_routes;

use std::net::IpAddr;

use fib::{Origin, Target};
use session::policy::{
    Classification, Egress, Flow, MatchedRules, NatPool, Policy, PortMode, Refusal,
    SourceNatAddress,
};
use session::table::{Hops, relay_hop};
use session::{AllowVerdict, PolicyIngress, ServiceRouting};
use types::{DropReason, Endpoint, FlowKey, Giid, GroupId, Hop};

use self::hosts::Links;
use self::peer_choice::PeerContext;
use crate::model::plan::{Interface, OwnAddress, Topology};
use crate::model::routing::Routing;
use crate::neighbors::table::NeighborMap;
use crate::state::env::BatchEnv;

pub use classify::{FlowClass, FlowMatcher};
pub use destination_nat::DestinationNatMatch;
pub use fail_closed::hides_direction;
pub use revalidation::RevalidationResult;

/// Decides flows by a plan and its routes.
#[derive(Clone, Copy)]
pub struct ForwardingDecider<'a> {
    pub(crate) links: Links<'a>,
    pub(crate) topology: &'a Topology,
    pub(crate) routing: &'a Routing,
    pub(crate) peers: PeerContext<'a>,
}

/// The forward path that an existing session uses now. When the session is routed again, load sharing prefers this
/// path.
#[derive(Clone, Copy)]
pub(crate) struct CurrentPath {
    pub(crate) hop: Hop,
    /// The destination after translation.
    pub(crate) destination: Endpoint,
}

/// The service and egress path of a flow, before firewall rules and the access policy apply.
#[derive(Clone, Copy)]
pub struct ServiceAndEgress<'a> {
    /// The tenant and the matching service.
    pub classification: Classification<'a>,
    /// The chosen egress path; `None` without a route, and for a service that an SVR peer delivers.
    pub egress: Option<Egress<'a>>,
    /// Why no service delivers the flow. Then only a firewall rule can allow it, and `egress` is from the FIB.
    pub no_service_reason: Option<DropReason>,
    /// A reason to drop the flow even if policy allows it.
    pub drop_reason: Option<DropReason>,
}

pub(crate) struct SessionDecision<'a> {
    pub(crate) verdict: AllowVerdict<'a>,
    /// The name of the service-route that chose the path, if any.
    pub(crate) service_route: Option<&'a types::Name>,
    /// The redundancy group of the egress interface, which owns the session; `None` without a route.
    pub(crate) group: Option<GroupId>,
    /// Whether a NAT rule redirects the flow to the router itself.
    pub(crate) is_for_router: bool,
    /// The session's next hops and NAT, or why it has none. It is `NoRoute` for a service that an SVR peer delivers,
    /// because the session processor chooses that path.
    pub(crate) path: Result<SessionPath, DropReason>,
}

/// The next hops of both directions of a session, and its address translation.
#[derive(Clone, Copy)]
pub struct SessionPath {
    pub(crate) hops: Hops,
    pub(crate) source_nat_address: Option<IpAddr>,
    pub(crate) port_mode: PortMode,
    /// The number of the NAT rule that chose the translation.
    pub(crate) nat_rule_number: Option<u32>,
    /// The destination after translation.
    pub(crate) destination: Endpoint,
    /// Whether the forward path has no known failure.
    pub(crate) has_no_known_failure: bool,
}

impl SessionDecision<'_> {
    /// Whether both ends are behind one interface and untranslated, so that the other direction may bypass the router.
    pub(crate) fn is_one_armed(&self) -> bool {
        !self.is_for_router
            && self.path.is_ok_and(|it| {
                it.hops.forward.interface == it.hops.reverse.interface
                    && it.source_nat_address.is_none()
            })
    }
}

impl CurrentPath {
    pub(crate) fn of_session(session: &session::Session) -> Self {
        Self {
            hop: session.hop(types::Direction::Forward),
            destination: session.key(types::Direction::Reverse).src,
        }
    }
}

impl BatchEnv {
    pub(crate) fn decider(&self) -> ForwardingDecider<'_> {
        ForwardingDecider {
            links: (&*self.neighbors).into(),
            topology: &self.topology,
            routing: &self.routing,
            peers: PeerContext::new(&self.svr_peers),
        }
    }

    /// The next hop and source NAT address of a session from an SVR peer. Fails if the NAT address has no port blocks,
    /// because such sessions support no other kind of source NAT.
    pub(crate) fn egress_for_flow_from_svr_peer(
        &self,
        delivery: &ServiceAndEgress<'_>,
        key: &FlowKey,
    ) -> Result<(Hop, Option<IpAddr>), DropReason> {
        if delivery.goes_to_svr_peer() {
            return Ok((relay_hop(key.dst.ip), None));
        }
        let egress = delivery.egress.filter(|it| it.destination == key.dst);
        let egress = egress.ok_or(DropReason::NoRoute)?;
        let decider = self.decider();
        let external = decider.source_nat_address(delivery, (egress.hop, egress.pool), key)?;
        if external.is_some_and(|it| !self.shared.steering.has_nat_port_blocks(it)) {
            return Err(DropReason::NatNoAddress);
        }
        Ok((egress.hop, external))
    }
}

impl<'a> ForwardingDecider<'a> {
    /// A decider without a running data plane. It knows no MAC addresses, and every peer counts as untried.
    pub const fn offline(topology: &'a Topology, routing: &'a Routing) -> Self {
        Self {
            links: Links::UNKNOWN,
            topology,
            routing,
            peers: PeerContext::UNKNOWN,
        }
    }

    /// Lets the decider recognize named hosts by their entries in `neighbors`.
    #[must_use]
    pub fn with_neighbors(self, neighbors: &'a NeighborMap) -> Self {
        Self {
            links: neighbors.into(),
            ..self
        }
    }

    /// The policy of the plan.
    pub fn policy(self) -> &'a Policy {
        &self.topology.plan.policy
    }

    /// The most specific configured or dynamic route to `address` that bypasses no tunnel.
    pub fn lookup_route(self, address: IpAddr) -> Option<fib::Route<'a>> {
        let configured = &self.topology.plan.fib;
        self.tunnel_route(address)
            .or_else(|| configured.lookup_in_union(&self.routing.fib, address))
    }

    /// Decides policy, route and NAT for the new flow `key`, which arrives on `interface`.
    pub(crate) fn decide(
        self,
        interface: &'a Interface,
        key: &FlowKey,
    ) -> Result<SessionDecision<'a>, Refusal<'a>> {
        self.decide_preferring_current_path(interface, key, None)
    }

    /// Decides policy, route and NAT for the flow `key`, preferring the `current` path of its session if it has one.
    fn decide_preferring_current_path(
        self,
        interface: &'a Interface,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> Result<SessionDecision<'a>, Refusal<'a>> {
        if let Some(redirect) = self.find_redirect(interface, key) {
            return self.decide_redirected_flow(interface, key, redirect);
        }
        let delivery = self.select_delivery(&ingress_of(interface), key, current);
        self.decide_with_delivery(interface, key, &delivery, current)
    }

    /// Decides the flow `key` on the `current` path of its session, even if new sessions take another.
    pub(crate) fn decide_on_current_path(
        self,
        interface: &'a Interface,
        key: &FlowKey,
        current: CurrentPath,
    ) -> Result<SessionDecision<'a>, Refusal<'a>> {
        let CurrentPath { hop, destination } = current;
        let is_current = |it: &Egress<'_>| it.hop == hop && it.destination == destination;
        let best = self.select_delivery(&ingress_of(interface), key, Some(current));
        let Some(other) = best.egress.filter(|it| !is_current(it)) else {
            return self.decide_with_delivery(interface, key, &best, Some(current));
        };
        let all = self.all_possible_egresses(best.classification, &self.key_for_service_match(key));
        let kept = all.into_iter().find(is_current).unwrap_or(Egress {
            service_route_name: None,
            hop,
            destination,
            ..other
        });
        let delivery = ServiceAndEgress {
            egress: Some(kept),
            ..best
        };
        self.decide_with_delivery(interface, key, &delivery, Some(current))
    }

    fn decide_with_delivery(
        self,
        interface: &'a Interface,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'a>,
        current: Option<CurrentPath>,
    ) -> Result<SessionDecision<'a>, Refusal<'a>> {
        let verdict = self.authorize(interface.plan.giid, key, delivery, current)?;
        let path = self.session_path(interface, key, delivery);
        // The replies to a private source would leave by the uplink in the clear.
        if self.is_internet_uplink(interface.plan.giid)
            && self.is_private(key.src.ip)
            && !matches!(path, Err(DropReason::MartianSource))
        {
            return Err(DropReason::EncryptionRequired.into());
        }
        Ok(SessionDecision {
            verdict,
            service_route: delivery.egress.and_then(|it| it.service_route_name),
            group: delivery.egress.map(|it| self.group_of(it.hop)),
            is_for_router: false,
            path,
        })
    }

    /// Decides policy and route, without return path and source NAT, for either end of a session between SVR peers.
    pub(crate) fn decide_svr_flow(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> Result<(AllowVerdict<'a>, ServiceAndEgress<'a>), Refusal<'a>> {
        let mut delivery = self.select_service_and_egress(from, key, current);
        // An existing session waits for a route instead of ending.
        if current.is_some() && self.exposes(key, &delivery) {
            delivery.egress = None;
        }
        let verdict = self.authorize(from.interface, key, &delivery, current)?;
        self.check_peers_client_is_known(key, &delivery)?;
        // Peers agree on a session by its service, so a rule alone cannot open one.
        let matched = delivery
            .classification
            .service
            .ok_or(DropReason::NoService)?;
        let service = &matched.service.name;
        Ok((AllowVerdict { service, ..verdict }, delivery))
    }

    /// Applies the firewall rules to a packet for the router itself, and returns those that allow and limit it.
    /// Without a matching rule, the result is `default`. Only a rule that names the router opens a host service.
    pub(crate) fn authorize_flow_to_router(
        self,
        interface: &'a Interface,
        key: &FlowKey,
        default: Result<(), DropReason>,
    ) -> Result<MatchedRules<'a>, Refusal<'a>> {
        self.check_no_stale_address(key)?;
        let flow = self.flow_to_router(interface, key);
        let rules = self.policy().firewall().evaluate(&flow, key.dst, None);
        Refusal::check(rules.deciding)?;
        let is_opened = rules.deciding.is_some_and(|it| {
            default != Err(DropReason::HostServiceDenied) || it.named.has_router_address(key.dst.ip)
        });
        if !is_opened {
            default?;
        }
        Ok(rules)
    }

    pub(crate) fn flow_to_router(self, interface: &'a Interface, key: &FlowKey) -> Flow<'a> {
        Flow {
            ingress: interface.plan.giid,
            egress: None,
            tenant: self.policy().tenant(&ingress_of(interface), key.src.ip),
            key: *key,
            facts: self.flow_facts(interface.plan.giid, key, None),
        }
    }

    /// Checks whether the router address `own` accepts packets from `interface` by default. Inside addresses are hidden
    /// from uplinks.
    pub fn check_default_local_access(
        self,
        interface: &Interface,
        own: OwnAddress,
    ) -> Result<(), DropReason> {
        let home = self.topology.interface(own.port);
        let is_inner =
            home.is_some_and(|it| it.port != interface.port && !self.is_uplink(it.plan.giid));
        if is_inner && self.leads_outside(interface.plan.giid) {
            return Err(DropReason::UnsolicitedInbound);
        }
        Ok(())
    }

    /// Selects the service of the flow `key` and its best egress path.
    pub(crate) fn select_service_and_egress(
        self,
        from: &PolicyIngress<'a>,
        key: &FlowKey,
        current: Option<CurrentPath>,
    ) -> ServiceAndEgress<'a> {
        let classified = self.key_for_service_match(key);
        let selection = self.policy().classify_flow(from, &classified);
        let selection = self.choose_between_peer_and_local(selection, key, current);
        let egress = self.choose_egress(selection, &classified, current);
        self.service_with_checked_egress(selection, key, egress)
    }

    /// Builds the delivery of the flow `key` over `egress`, after checking that path against the FIB and the 1:1 NAT
    /// mappings.
    pub fn service_with_checked_egress(
        self,
        classification: Classification<'a>,
        key: &FlowKey,
        egress: Option<Egress<'a>>,
    ) -> ServiceAndEgress<'a> {
        let mapped = self.policy().nat().to_inside_address(key.dst.ip);
        let classified = mapped.map_or(*key, |_| self.key_for_service_match(key));
        let mut delivery = ServiceAndEgress {
            classification,
            egress,
            no_service_reason: classification
                .service
                .is_none()
                .then_some(DropReason::NoService),
            drop_reason: None,
        };
        if self.bypasses_tunnel(&delivery, classified.dst) {
            delivery.no_service_reason = Some(DropReason::InnerDestination);
        } else {
            self.apply_fib(&mut delivery, classified.dst);
        }
        if self.leads_to_unshared_network(&delivery)
            || self.enters_other_inner_network(&delivery, &classified)
        {
            delivery.no_service_reason = Some(DropReason::InnerDestination);
        }
        if delivery.no_service_reason.is_some() {
            delivery.egress = self.best_fib_egress(&classified);
        } else if let Some(tunnel) = self.tunnel_in_place_of_uplink(&delivery, &classified) {
            delivery.egress = Some(tunnel);
        }
        if let Some((inner, _)) = mapped {
            delivery.no_service_reason = delivery.no_service_reason.map(|_| DropReason::NoService);
            if delivery.goes_to_svr_peer()
                || delivery.egress.is_some_and(|it| it.hop.interface != inner)
            {
                delivery.drop_reason = Some(DropReason::NoService);
            }
        }
        delivery
    }

    /// Checks the path of a service with fixed next hops or SVR peers against the FIB, which such a service otherwise
    /// ignores.
    ///
    /// A more specific blackhole route removes the egress path. If the FIB places `destination` in an inside network
    /// while the service would send the flow to an uplink, the service does not deliver the flow.
    fn apply_fib(self, delivery: &mut ServiceAndEgress<'a>, destination: Endpoint) {
        let egress = delivery.egress;
        let is_unchecked = |route: &ServiceRouting| {
            matches!(
                route,
                ServiceRouting::ServiceRoutes(_) | ServiceRouting::SvrPeers(_)
            ) && egress.is_none_or(|it| it.destination == destination)
        };
        let matched = delivery.classification.service;
        let Some(matched) = matched.filter(|it| is_unchecked(it.route)) else {
            return;
        };
        let Some(route) = self.lookup_route(destination.ip) else {
            return;
        };
        let is_narrower = route.prefix.prefix_len() > matched.prefix_len;
        let is_connected = route.path.origin() == Origin::Connected;
        match route.path.target() {
            Target::Blackhole if is_narrower => {
                delivery.egress = None;
                delivery.drop_reason = delivery.goes_to_svr_peer().then_some(DropReason::NoRoute);
            }
            Target::Hops(hops) if is_narrower || is_connected => {
                let exit = delivery.egress.map(|it| it.hop.interface);
                let is_inner = |giid| Some(giid) != exit && !self.is_uplink(giid);
                // The next hop of a default service leads out of the site even if it is no uplink.
                let leaves_site = exit
                    .is_some_and(|it| self.is_uplink(it) || self.is_internet_uplink(it))
                    || matched.prefix_len == 0
                        && (is_connected || exit.is_some_and(|it| self.is_tunnel(it)));
                if leaves_site && hops.iter().all(|it| is_inner(it.interface)) {
                    delivery.no_service_reason = Some(DropReason::InnerDestination);
                }
            }
            Target::Blackhole | Target::Hops(_) => {}
        }
    }

    /// Applies the firewall rules and the access policy. A session that has lost its route is evaluated with its
    /// `current` path.
    pub(crate) fn authorize(
        self,
        ingress: Giid,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'a>,
        current: Option<CurrentPath>,
    ) -> Result<AllowVerdict<'a>, Refusal<'a>> {
        self.check_no_stale_address(key)?;
        let routed = delivery.egress.map(|it| (it.hop, it.destination));
        let path = routed.or(current.map(|it| (it.hop, it.destination)));
        let flow = Flow {
            facts: session::policy::FlowFacts {
                is_new_transit: current.is_none(),
                ..self.flow_facts(ingress, key, path.map(|it| it.0))
            },
            ingress,
            egress: path.map(|(hop, _)| hop.interface),
            tenant: delivery.classification.tenant,
            key: path.map_or_else(
                || self.key_for_service_match(key),
                |(_, dst)| FlowKey { dst, ..*key },
            ),
        };
        let (policy, no_service) = (self.policy(), delivery.no_service_reason);
        let verdict = policy.authorize(
            delivery.classification,
            (&flow, key.dst),
            no_service,
            || self.is_for_internet(delivery),
        )?;
        self.check_egress(key, delivery)?;
        let refusal = delivery.drop_reason.map(Refusal::from);
        refusal.map_or(Ok(verdict), Err)
    }

    /// Returns `key` as used for service matching: a 1:1 NAT destination is replaced by its inside address. Otherwise a
    /// service that allows access to the Internet would also allow access to inside hosts through their public
    /// addresses.
    pub fn key_for_service_match(self, key: &FlowKey) -> FlowKey {
        let mapped = self.policy().nat().to_inside_address(key.dst.ip);
        let dst = mapped.map_or(key.dst, |(_, local)| Endpoint::new(local, key.dst.port));
        FlowKey { dst, ..*key }
    }

    /// Adds the return path and source NAT to the egress of `delivery`.
    fn session_path(
        self,
        interface: &Interface,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'_>,
    ) -> Result<SessionPath, DropReason> {
        let rule = self.matching_source_nat_rule(interface.plan.giid, key, delivery);
        let chosen = rule.map(|it| it.action.address);
        Ok(SessionPath {
            port_mode: rule.map_or_default(|it| it.action.port_mode),
            nat_rule_number: rule.map(|it| it.number),
            ..self.session_path_with_nat_source(interface, key, delivery, chosen)?
        })
    }

    /// Builds the next hops and NAT of a session for the flow `key`. `chosen` is the source address that a matching NAT
    /// rule selects; `None` if no rule matches.
    pub fn session_path_with_nat_source(
        self,
        interface: &Interface,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'_>,
        chosen: Option<SourceNatAddress>,
    ) -> Result<SessionPath, DropReason> {
        let egress = delivery.egress.ok_or(DropReason::NoRoute)?;
        let (forward, destination) = (egress.hop, egress.destination);
        let (rules, ingress) = (self.policy().nat(), interface.plan.giid);
        if self.topology.is_broadcast(forward.neighbor) {
            return Err(DropReason::Multicast);
        }
        let is_redirected = destination != key.dst;
        // No host has a NAT address, and a 1:1 prefix may include the router's own address.
        let is_hostless = match self.topology.own_address(destination.ip) {
            Some(_) => is_redirected,
            None => rules.has_proxy_arp_for(forward.interface, destination.ip),
        };
        if is_hostless {
            return Err(DropReason::UnsolicitedInbound);
        }
        let is_pinned =
            is_redirected || self.is_multi_wan(ingress) && !self.is_uplink(forward.interface);
        let reverse = if let Some(hop) = self.return_hop_after_tunnel_failure(interface, key) {
            hop
        } else if is_pinned {
            self.reply_hop(interface, key)?
        } else {
            self.relaxed_rpf_hop(interface, key)?
        };
        let hops = Hops { forward, reverse };
        if !is_redirected
            && self.is_uplink_to_uplink_flow(interface, key, delivery.classification.tenant, hops)
        {
            return Err(DropReason::RelayDenied);
        }
        let external = self.translated_source((ingress, key), (delivery, egress), chosen)?;
        // Reflection: without source NAT the server would answer the client directly (RFC 5382 REQ-8).
        let reflected = (is_redirected && forward.interface == ingress).then_some(key.dst.ip);
        Ok(SessionPath {
            hops,
            source_nat_address: external.or(reflected),
            port_mode: PortMode::Keep,
            nat_rule_number: None,
            destination,
            has_no_known_failure: egress.has_no_known_failure,
        })
    }

    pub(crate) fn group_of(self, forward: Hop) -> GroupId {
        let egress = self.topology.by_giid(forward.interface);
        egress.map_or(GroupId::First, |egress| egress.plan.group)
    }

    /// The source NAT address: from the next hop's pool, the interface's pool, or the interface.
    fn source_nat_address(
        self,
        delivery: &ServiceAndEgress<'_>,
        (hop, pool): (Hop, Option<&NatPool>),
        key: &FlowKey,
    ) -> Result<Option<IpAddr>, DropReason> {
        let egress = self.topology.by_giid(hop.interface);
        let egress = egress.ok_or(DropReason::NoRoute)?;
        if delivery.service().is_some_and(|it| !it.allows_source_nat) {
            return Ok(None);
        }
        let rules = self.policy().nat().interface(hop.interface);
        let address = match pool.or_else(|| rules?.default_pool.as_deref()) {
            Some(pool) => pool
                .address_for(delivery.classification.tenant, key.src.ip)
                .ok_or(DropReason::NatNoPool)?,
            None if egress.plan.masquerades(key.src.ip) => {
                let source = egress.source_via(hop.neighbor, key.dst.ip);
                source.ok_or(DropReason::NatNoAddress)?.ip
            }
            None => return Ok(None),
        };
        Ok(Some(address))
    }
}

impl<'a> ServiceAndEgress<'a> {
    /// The matching service, if it delivers the flow.
    pub fn service(&self) -> Option<&'a session::policy::Service> {
        let matched = self.classification.service?;
        self.no_service_reason.is_none().then_some(matched.service)
    }

    /// Whether an SVR peer delivers the flow.
    pub fn goes_to_svr_peer(&self) -> bool {
        let route = self.classification.service.map(|it| it.route);
        self.no_service_reason.is_none() && matches!(route, Some(ServiceRouting::SvrPeers(_)))
    }
}

/// The policy input (ID and tenant) for packets that arrive on `interface`.
pub const fn ingress_of(interface: &Interface) -> PolicyIngress<'_> {
    PolicyIngress {
        interface: interface.plan.giid,
        tenant: interface.plan.tenant.as_ref(),
    }
}
