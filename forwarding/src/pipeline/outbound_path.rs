//! Chooses the next hop and source address of a flow that the router itself opens.
//!
//! The order is the sender's own choice of uplink, the uplink that leased a DNS resolver, a route more specific than
//! the default, the service-routes of the destination, and any uplink.

use std::net::IpAddr;

use session::policy::RouteSet;
use session::table::{Hops, Session};
use types::{Direction, DropReason, Endpoint, FlowKey, Giid, GroupId, Hop};

use super::RevalidationResult;
use super::decision::Decider;
use super::punt::DNS_PORT;
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;

/// How a flow of the router leaves this node.
#[derive(Clone, Copy)]
pub(super) struct OutboundPath {
    pub(super) hop: Hop,
    pub(super) source: IpAddr,
    /// The redundancy group of the flow's session; `None` on a standby, which opens no sessions.
    pub(super) group: Option<GroupId>,
}

impl<'a> Decider<'a> {
    /// The service-routes for the router's own flow `key`. A redirect does not apply to the router, so the service that
    /// covers all ports of the destination takes its place.
    pub(super) fn outbound_routes(self, key: &FlowKey) -> Option<&'a RouteSet> {
        let is_plain = |routes: &&RouteSet| {
            let mut own = routes.for_tenant(None).peekable();
            !routes.has_nat_target() || own.peek().is_some() && own.all(|it| it.target.is_none())
        };
        let dst = Endpoint::new(key.dst.ip, 0);
        let wider = || self.policy().service_routes_for(&FlowKey { dst, ..*key });
        let routes = Some(self.policy().service_routes_for(key)?).filter(is_plain);
        routes.or_else(|| wider().filter(is_plain))
    }
}

impl BatchEnv {
    /// The path of the new flow `key`, which is bound to `uplink` if there is one.
    pub(super) fn outbound_path(
        &self,
        key: &FlowKey,
        uplink: Option<Giid>,
    ) -> Result<OutboundPath, DropReason> {
        let hop = match uplink {
            Some(giid) => self.hop_through(giid, key),
            None => self.outbound_hop(key),
        };
        let hop = hop.ok_or(DropReason::NoRoute)?;
        let egress = self.egress_of(hop)?;
        let address = egress.source_via(hop.neighbor, key.dst.ip);
        let address = address.ok_or(DropReason::NatNoAddress)?;
        let is_forwarding = |group: &GroupId| self.roles[*group].is_forwarding();
        let source = if egress.plan.shared && !is_forwarding(&egress.plan.group) {
            address.utility.ok_or(DropReason::Standby)?
        } else {
            address.ip
        };
        let mut groups = core::iter::once(egress.plan.group).chain(GroupId::ALL);
        let group = groups.find(is_forwarding);
        Ok(OutboundPath { hop, source, group })
    }

    /// The interfaces whose DHCP lease names the destination of `key` as a DNS resolver.
    pub(super) fn uplinks_of_resolver(&self, key: &FlowKey) -> impl Iterator<Item = &Interface> {
        let (server, interfaces) = (key.dst, self.topology.interfaces.iter());
        interfaces.filter(move |it| {
            server.port == DNS_PORT && it.plan.leased_resolvers.contains(&server.ip)
        })
    }

    /// The next hop of a flow that its sender has not bound to an uplink.
    ///
    /// A leased resolver whose uplink has failed is reached through another one only as a last resort, when no uplink
    /// with leased resolvers works. It may be a public resolver.
    fn outbound_hop(&self, key: &FlowKey) -> Option<Hop> {
        let preferred = self.next_hop_for_local_packet(key);
        if self.uplinks_of_resolver(key).next().is_none() {
            return preferred;
        }
        let working_hop = |interface: &Interface| {
            let hop = self.hop_through(interface.plan.giid, key);
            hop.filter(|it| self.is_working(*it, key))
        };
        let is_other = |hop: &Hop| preferred.is_none_or(|it| it.interface != hop.interface);
        let own = self.uplinks_of_resolver(key).filter_map(working_hop);
        own.min_by_key(is_other).or_else(|| {
            let all = self.topology.interfaces.iter();
            let mut leasing = all.filter(|it| !it.plan.leased_resolvers.is_empty());
            let has_alternative = leasing.any(|it| self.reaches_own_resolver(it, key));
            preferred.filter(|_| !has_alternative)
        })
    }

    /// Whether a query like `key` can reach a resolver that `interface` has leased.
    fn reaches_own_resolver(&self, interface: &Interface, key: &FlowKey) -> bool {
        interface.plan.leased_resolvers.iter().any(|resolver| {
            let dst = Endpoint::new(*resolver, DNS_PORT);
            let key = FlowKey { dst, ..*key };
            let hop = self.hop_through(interface.plan.giid, &key);
            hop.is_some_and(|it| self.is_working(it, &key))
        })
    }

    /// The next hop of `key` on the interface `giid`: by a route through it, or else its gateway.
    fn hop_through(&self, giid: Giid, key: &FlowKey) -> Option<Hop> {
        let interface = self.topology.by_giid(giid)?;
        let hop = self.decider().reply_hop(interface, &key.reversed());
        hop.ok().filter(|it| it.interface == giid)
    }

    /// Whether `hop` is live, and passes the probes of the service-routes of `key`.
    fn is_working(&self, hop: Hop, key: &FlowKey) -> bool {
        let (state, routes) = (&self.routing.next_hops, self.decider().outbound_routes(key));
        let mut routes = routes.into_iter().flat_map(|it| it.for_tenant(None));
        state.is_live(hop) && routes.all(|it| state.is_path_live(it, hop))
    }

    /// Whether the egress interface of the router's own `session` still has the session's source address.
    pub(super) fn has_outbound_source(&self, session: &Session) -> bool {
        let source = session.key(Direction::Reverse).dst.ip;
        let home = self.topology.interface_with_address(source);
        home.is_some_and(|it| it.plan.giid == session.hop(Direction::Forward).interface)
    }

    /// Revalidates a session that the router opened. It keeps its uplink until that loses the address, or fails while
    /// there is another choice. The sender's next packet then opens a new session.
    pub(super) fn revalidate_outbound(&self, session: &Session) -> RevalidationResult {
        let (key, current) = (session.key(Direction::Forward), session.hops());
        let giid = current.forward.interface;
        let best = self.outbound_hop(&key);
        let kept = best.filter(|it| it.interface == giid);
        let kept = kept.or_else(|| self.hop_through(giid, &key));
        let may_stay = |hop: &Hop| {
            self.is_working(*hop, &key) || best.is_some_and(|it| !self.is_working(it, &key))
        };
        match kept.filter(|it| self.has_outbound_source(session) && may_stay(it)) {
            Some(forward) => {
                RevalidationResult::reroute_if_changed(current, Hops { forward, ..current })
            }
            None => RevalidationResult::Ended,
        }
    }
}
