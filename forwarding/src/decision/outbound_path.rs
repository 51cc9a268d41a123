//! Chooses the next hop and source address of a flow that the router itself opens.
//!
//! The order is the sender's own choice of uplink, the DNS forwarder's tunnel, the uplink that leased a DNS resolver, a
//! route more specific than the default, the service-routes of the destination, and any uplink.

use std::net::IpAddr;

use session::policy::{FirewallRule, Flow, FlowFacts, ServiceRouteSet};
use session::table::{Hops, Session};
use types::{Direction, DropReason, Endpoint, FlowKey, Giid, GroupId, Hop, Protocol};

use super::ForwardingDecider;
use super::revalidation::RevalidationResult;
use crate::model::flow::{DHCP_CLIENT_PORT, DNS_PORT};
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::punt::PuntService;
use crate::state::router_sessions::{LocalFlowOrigin, originating_local_service};

#[derive(Clone, Copy)]
pub(crate) struct RouterOriginatedPath {
    pub(crate) next_hop: Hop,
    pub(crate) source_ip: IpAddr,
    /// The redundancy group of the flow's session; `None` on a standby, which opens no sessions.
    pub(crate) group: Option<GroupId>,
}

impl BatchEnv {
    /// The next hop of `flow`, if the DHCP client sends it. Its server is on its uplink, even with a private address.
    pub(crate) fn next_hop_of_dhcp_client(&self, flow: &FlowKey) -> Option<Hop> {
        let is_client = (flow.protocol, flow.src.port) == (Protocol::UDP, DHCP_CLIENT_PORT);
        let home = is_client.then(|| self.topology.interface_with_address(flow.src.ip))??;
        self.decider()
            .hop_outside_tunnels(home.plan.giid, flow.dst.ip)
    }

    /// The next hop for a packet that a local service sends. Prefers the interface of the source address, so that a
    /// reply leaves by the uplink of its request.
    pub(crate) fn next_hop_for_local_packet(&self, flow: &FlowKey) -> Option<Hop> {
        let (topology, decider) = (&self.topology, self.decider());
        let through = |interface| decider.reply_hop(interface, &flow.reversed()).ok();
        let home = topology.interface_with_address(flow.src.ip);
        home.and_then(through).or_else(|| {
            let routed = decider.next_hop_from_fib(flow);
            let is_live = |hop: &Hop| self.routing.next_hops.is_live(*hop);
            let uplinks = topology
                .interfaces
                .iter()
                .filter(|it| it.plan.is_source_nat_enabled && !it.plan.is_tunnel);
            let preferred = decider
                .uplink_hop_for_router_flow(flow)
                .into_iter()
                .chain(routed);
            let mut hops = preferred.chain(uplinks.filter_map(through));
            hops.clone().find(is_live).or_else(|| hops.next())
        })
    }

    /// The path of the new flow `key` of `sender`.
    pub(crate) fn path_for_router_flow(
        &self,
        key: &FlowKey,
        sender: LocalFlowOrigin,
    ) -> Result<RouterOriginatedPath, DropReason> {
        let next_hop = match sender.uplink {
            Some(giid) => self.next_hop_via_interface(giid, key),
            None => self
                .decider()
                .required_tunnel_hop(sender.service, key)
                .or_else(|| self.next_hop_for_router_flow(key)),
        };
        let next_hop = next_hop.ok_or(DropReason::NoRoute)?;
        self.check_router_egress(key, next_hop, Some(sender.service))?;
        let egress = self.egress_interface_of(next_hop)?;
        let address = self
            .topology
            .router_source(egress, next_hop.neighbor, key.dst.ip);
        let address = address.ok_or(DropReason::NatNoAddress)?;
        let is_forwarding = |group: &GroupId| self.roles[*group].is_forwarding();
        let source_ip = if egress.plan.shared && !is_forwarding(&egress.plan.group) {
            address.utility.ok_or(DropReason::Standby)?
        } else {
            address.ip
        };
        let mut groups = core::iter::once(egress.plan.group).chain(GroupId::ALL);
        let group = groups.find(is_forwarding);
        Ok(RouterOriginatedPath {
            next_hop,
            source_ip,
            group,
        })
    }

    /// The rule that decides the flow `key` of `service`, which leaves from `source_ip` by `hop`.
    ///
    /// The node's own services obey only the rules with `source router`, and no list that is missing: that would stop its
    /// own download, and the notification about it.
    pub(crate) fn rule_for_router_flow(
        &self,
        service: PuntService,
        key: &FlowKey,
        (source_ip, hop): (IpAddr, Hop),
        is_new: bool,
    ) -> Option<&FirewallRule> {
        let (firewall, is_of_linux) = (
            self.topology.plan.policy.firewall(),
            service == PuntService::Linux,
        );
        if !is_of_linux && !firewall.has_rules_for_router() {
            return None;
        }
        let (ingress, src) = (
            Giid::LOCALLY_ORIGINATED,
            Endpoint::new(source_ip, key.src.port),
        );
        let flow = Flow {
            ingress,
            egress: Some(hop.interface),
            tenant: None,
            key: FlowKey { src, ..*key },
            facts: FlowFacts {
                is_new_transit: is_new && is_of_linux,
                ..self.decider().flow_facts(ingress, key, Some(hop))
            },
        };
        if is_of_linux {
            firewall.evaluate(&flow, key.dst, None).deciding
        } else {
            firewall.first_match_for_router(&flow)
        }
    }

    /// The interfaces whose DHCP lease names the destination of `key` as a DNS resolver.
    pub(crate) fn uplinks_of_resolver(&self, key: &FlowKey) -> impl Iterator<Item = &Interface> {
        let (server, interfaces) = (key.dst, self.topology.interfaces.iter());
        interfaces.filter(move |it| {
            server.port == DNS_PORT && it.plan.dhcp_dns_resolvers.contains(&server.ip)
        })
    }

    /// The next hop of the router's own flow `key`, if the local service has not bound the flow to an uplink.
    ///
    /// A DNS resolver learned by DHCP is reached through the uplink of its lease. If that uplink has failed, another
    /// one is used only as a last resort, when no uplink can reach a resolver from its own lease. That can work if the
    /// resolver is a public one.
    fn next_hop_for_router_flow(&self, key: &FlowKey) -> Option<Hop> {
        let preferred = self.next_hop_for_local_packet(key);
        if self.uplinks_of_resolver(key).next().is_none() {
            return preferred;
        }
        let working_hop = |interface: &Interface| {
            let hop = self.next_hop_via_interface(interface.plan.giid, key);
            hop.filter(|it| self.decider().is_hop_live_and_passing_probes(*it, key))
        };
        let is_other = |hop: &Hop| preferred.is_none_or(|it| it.interface != hop.interface);
        let own = self.uplinks_of_resolver(key).filter_map(working_hop);
        own.min_by_key(is_other).or_else(|| {
            let all = self.topology.interfaces.iter();
            let mut leasing = all.filter(|it| !it.plan.dhcp_dns_resolvers.is_empty());
            let has_alternative = leasing.any(|it| self.can_reach_dhcp_dns_server(it, key));
            preferred.filter(|_| !has_alternative)
        })
    }

    /// Whether a query like `key` can reach a resolver that `interface` has leased.
    fn can_reach_dhcp_dns_server(&self, interface: &Interface, key: &FlowKey) -> bool {
        interface.plan.dhcp_dns_resolvers.iter().any(|resolver| {
            let dst = Endpoint::new(*resolver, DNS_PORT);
            let key = FlowKey { dst, ..*key };
            let hop = self.next_hop_via_interface(interface.plan.giid, &key);
            hop.is_some_and(|it| self.decider().is_hop_live_and_passing_probes(it, &key))
        })
    }

    /// The next hop of `key` on the interface `giid`: by a route through it, or else its gateway.
    fn next_hop_via_interface(&self, giid: Giid, key: &FlowKey) -> Option<Hop> {
        let interface = self.topology.by_giid(giid)?;
        let hop = self.decider().reply_hop(interface, &key.reversed());
        hop.ok().filter(|it| it.interface == giid)
    }

    pub(crate) fn egress_still_has_source_ip(&self, session: &Session) -> bool {
        let source = session.key(Direction::Reverse).dst.ip;
        let home = self.topology.interface_with_address(source);
        let egress = session.hop(Direction::Forward).interface;
        // A tunnel may use the address of a LAN.
        home.is_some_and(|it| it.plan.giid == egress || self.decider().is_tunnel(egress))
    }

    /// Revalidates a session that the router opened. The session ends if its uplink loses the session's source address,
    /// fails while there is another choice, or is replaced by a required tunnel; otherwise it keeps its uplink. After it
    /// ends, the local service's next packet opens a new session.
    pub(crate) fn revalidate_router_session(&self, session: &Session) -> RevalidationResult {
        let (key, current) = (session.key(Direction::Forward), session.hops());
        let giid = current.forward.interface;
        let service = originating_local_service(session);
        let tunnel = service.and_then(|it| self.decider().required_tunnel_hop(it, &key));
        if tunnel.is_some_and(|it| it.interface != giid) {
            return RevalidationResult::Ended;
        }
        let best = tunnel.or_else(|| self.next_hop_for_router_flow(&key));
        let kept = best.filter(|it| it.interface == giid);
        let kept = kept.or_else(|| self.next_hop_via_interface(giid, &key));
        let kept = kept.filter(|it| self.check_router_egress(&key, *it, service).is_ok());
        let source_ip = session.key(Direction::Reverse).dst.ip;
        let kept = kept.filter(|hop| {
            let rule = service
                .and_then(|it| self.rule_for_router_flow(it, &key, (source_ip, *hop), false));
            rule.is_none_or(|it| it.action.drop_reason().is_none())
        });
        let may_stay = |hop: &Hop| {
            self.decider().is_hop_live_and_passing_probes(*hop, &key)
                || best.is_some_and(|it| !self.decider().is_hop_live_and_passing_probes(it, &key))
        };
        match kept.filter(|it| self.egress_still_has_source_ip(session) && may_stay(it)) {
            Some(forward) => {
                RevalidationResult::reroute_if_changed(current, Hops { forward, ..current })
            }
            None => RevalidationResult::Ended,
        }
    }
}

impl<'a> ForwardingDecider<'a> {
    /// The service-routes for the router's own flow `key`. A service that translates the destination, such as a DNS
    /// redirect, does not apply to the router. The service that covers all ports of the destination address is then
    /// used instead.
    pub(super) fn routes_for_router_flow(self, key: &FlowKey) -> Option<&'a ServiceRouteSet> {
        let is_plain = |routes: &&ServiceRouteSet| {
            let mut own = routes.for_tenant(None).peekable();
            !routes.has_nat_target() || own.peek().is_some() && own.all(|it| it.target.is_none())
        };
        let dst = Endpoint::new(key.dst.ip, 0);
        let wider = || self.policy().service_routes_for(&FlowKey { dst, ..*key });
        let routes = Some(self.policy().service_routes_for(key)?).filter(is_plain);
        routes.or_else(|| wider().filter(is_plain))
    }

    /// The tunnel to which the routes send the flow `key` of the DNS forwarder, even if that tunnel is down.
    ///
    /// The forwarder sends the hosts' queries, which must not bypass the tunnel. The other local services may use an
    /// uplink instead, because a tunnel can need them to resolve its peer's name or to publish the router's address.
    fn required_tunnel_hop(self, service: PuntService, key: &FlowKey) -> Option<Hop> {
        if service != PuntService::Dns || !self.topology.has_tunnels {
            return None;
        }
        let hop = self.uplink_hop_for_router_flow(key);
        let hop = hop.or_else(|| self.next_hop_from_fib(key))?;
        if self.is_tunnel(hop.interface) {
            return Some(hop);
        }
        let selection = self.classify_router_flow(key);
        Some(self.tunnel_replacing(hop, selection, key)?.hop)
    }

    /// Whether `hop` is live, and passes the probes of the service-routes of `key`.
    pub(super) fn is_hop_live_and_passing_probes(self, hop: Hop, key: &FlowKey) -> bool {
        let (state, routes) = (&self.routing.next_hops, self.routes_for_router_flow(key));
        let mut routes = routes.into_iter().flat_map(|it| it.for_tenant(None));
        state.is_live(hop) && routes.all(|it| state.is_path_live(it, hop))
    }
}
