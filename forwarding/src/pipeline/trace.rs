//! Evaluates a first packet with the pipeline's own checks, without opening a session.

use session::{ServiceRouting, SessionMatch, Shortage};
use types::{DropReason, Endpoint, FlowKey, Hop, Protocol};
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload};

use super::output::Output;
use super::output::punt::is_subject_to_firewall;
use super::sessions::Sessions;
use super::sessions::admission::drop_reason_of;
use super::sessions::port_choice::SourcePortChoice;
use super::svr::Peering;
use crate::decision::nat_rules::Redirect;
use crate::decision::{
    CurrentPath, FlowClass, FlowMatcher, SessionDecision, SessionPath, ingress_of,
};
use crate::model::flow::{DHCP_SERVER_PORT, reply_key};
use crate::model::martian::check_addresses;
use crate::model::plan::{AddressKind, Interface, OwnAddress, Topology};
use crate::model::trace::{NextHopState, Trace, TraceQuery, TraceRoute};
use crate::model::tunnel::Tunnel;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::state::punt::{PuntCandidate, PuntService, PuntVerdict};
use crate::state::steering::SteeringMode;
use crate::state::svr::SvrState;

const MAX_ALLOWING_RULES_IN_TRACE: usize = 5;

pub(crate) struct Tracer<'a, 'o, O> {
    env: &'a BatchEnv,
    /// Only for the choice of a path and its waypoints.
    svr: &'a mut SvrState,
    sessions: &'a mut Sessions,
    output: &'a mut Output<'o, O>,
}

impl<'a, 'o, O: Outbox> Tracer<'a, 'o, O> {
    pub(super) const fn new(
        svr: &'a mut SvrState,
        sessions: &'a mut Sessions,
        output: &'a mut Output<'o, O>,
    ) -> Self {
        Self {
            env: output.env,
            svr,
            sessions,
            output,
        }
    }

    const fn peering(&mut self) -> Peering<'_, 'o, O> {
        Peering::new(self.svr, self.sessions, self.output)
    }

    /// Evaluates how the first packet of the queried flow would be handled; `None` if another shard owns the flow. If
    /// the query has a candidate configuration, `self.env` must hold it.
    pub(crate) fn trace(&mut self, query: &TraceQuery, running: &Topology) -> Option<Trace> {
        let (env, key) = (self.env, &query.key);
        let Some(interface) = env.ingress_for_query(query) else {
            return Some(Trace::default());
        };
        let known = self.sessions.table.lookup(key);
        if known.is_none() && !self.is_owner_shard_of_new_flow(interface, key) {
            return None;
        }
        let policy = &env.topology.plan.policy;
        let mut trace = Trace {
            ingress: Some(interface.plan.name.clone()),
            tenant: policy.tenant(&ingress_of(interface), key.src.ip).cloned(),
            is_tenant_from_interface: interface.plan.tenant.is_some(),
            is_standby: !env.roles.is_any_forwarding()
                || env.would_be_owned_by_peer(interface, key),
            session: known.and_then(|hit| Some(self.sessions.table.get(hit.slot)?.id())),
            ..Trace::default()
        };
        let matchers = if self.sessions.may_tunnel_receive(env, known) {
            &FlowMatcher::ORDER
        } else {
            FlowMatcher::after_tunnels()
        };
        let class = env.classify_flow(interface, key, matchers);
        if let FlowClass::Tunnel(tunnel) = class {
            let result = env.trace_flow_to_tunnel(tunnel, interface, key, &mut trace);
            trace.drop_reason = result.err();
            return Some(trace);
        }
        let is_reply = known.is_some_and(|hit| hit.direction == types::Direction::Reverse);
        let redirect = env.decider().find_redirect(interface, key);
        if let Some(redirect) = redirect.filter(|_| !is_reply) {
            trace.is_for_router = true;
            let result = self.trace_redirect(interface, key, redirect, &mut trace);
            trace.drop_reason = result.err();
            return Some(trace);
        }
        let hop = match (known.filter(|_| query.uncommitted_config.is_none()), class) {
            (Some(hit), _) if self.sessions.is_local_service_session(env, hit) => {
                let session = self.sessions.table.get(hit.slot);
                trace.service = session.map(|it| it.service().clone());
                let checked = self.sessions.check_arrival_interface(env, hit, interface);
                trace.drop_reason = checked.err();
                trace.is_for_router = true;
                return Some(trace);
            }
            (Some(hit), _) => self.trace_existing_session(interface, hit, &mut trace),
            (None, FlowClass::Router(own)) => {
                let result = env.trace_flow_to_router(interface, key, own, &mut trace);
                trace.drop_reason = result.err();
                trace.is_for_router = true;
                return Some(trace);
            }
            (None, _) => self.trace_new_transit_flow(interface, key, &mut trace),
        };
        let result = hop.and_then(|hop| self.trace_next_hop(hop, running, &mut trace));
        trace.drop_reason = result.err();
        Some(trace)
    }

    fn is_owner_shard_of_new_flow(&self, interface: &Interface, key: &FlowKey) -> bool {
        let steering = &self.env.shared.steering;
        let decision = self.env.decider().decide(interface, key).ok();
        let path = decision.and_then(|it| it.path.ok());
        let owner = match path.map(|it| it.destination) {
            Some(dst) if dst != key.dst => {
                steering.owner_shard(&FlowKey { dst, ..*key }, SteeringMode::Inside)
            }
            Some(_) | None => steering.owner_shard(key, self.env.steering_mode_for(interface, key)),
        };
        owner == self.env.shard_index
    }

    /// Fills `trace` from an existing session. Returns the session's next hop, and whether that is live.
    fn trace_existing_session(
        &self,
        interface: &Interface,
        hit: SessionMatch,
        trace: &mut Trace,
    ) -> Result<(Hop, bool), DropReason> {
        let session = self.sessions.matched(hit.slot)?;
        if session.is_relayed() {
            self.trace_sender_of_relayed_flow(hit, trace);
        } else {
            self.sessions
                .check_arrival_interface(self.env, hit, interface)?;
        }
        let key = session.key(hit.direction);
        let leaving = session.translated_key(hit.direction);
        trace.service = Some(session.service().clone());
        let (decider, current) = (self.env.decider(), CurrentPath::of_session(session));
        if hit.direction == types::Direction::Forward
            && !session.is_relayed()
            && let Ok(decision) = decider.decide_on_current_path(interface, &key, current)
        {
            trace.deciding_rule = Some(decision.verdict.allowing_rule.text.clone());
            let translation = self.env.trace_destination_nat(interface, &key, trace);
            trace.route = self
                .env
                .route_for_trace(&decision, &translation.unwrap_or(key));
            // A session keeps its translation when a later rule would give it another.
            let address = session.source_nat_mapping().map(|(_, outside)| outside.ip);
            let path = decision
                .path
                .ok()
                .filter(|it| it.source_nat_address == address);
            trace.nat_rule_number = trace
                .nat_rule_number
                .or(path.and_then(|it| it.nat_rule_number));
        }
        if let Some(peered) = session.svr_state() {
            trace.route = Some(TraceRoute::Peer {
                name: peered.peering.peer.clone(),
                is_encrypted: peered.peering.encrypted,
            });
        } else {
            trace.source_after_nat = (leaving.src != key.src).then_some(leaving.src.ip);
            trace.destination_after_nat = (leaving.dst != key.dst).then_some(leaving.dst);
        }
        let hop = session.hop(hit.direction);
        Ok((hop, self.env.routing.next_hops.is_live(hop)))
    }

    /// Sets the tenant and the ingress interface of a flow that comes from one peer and goes to another.
    fn trace_sender_of_relayed_flow(&self, hit: SessionMatch, trace: &mut Trace) -> Option<()> {
        let table = &self.sessions.table;
        trace.tenant = table.get(hit.slot)?.tenant().cloned();
        trace.is_tenant_from_interface = false;
        let other = table.get(self.sessions.other_leg_of(hit.slot)?)?;
        let from_peer = other.svr_state()?.peering.end.direction_from_peer();
        let ingress = self
            .env
            .topology
            .by_giid(other.ingress_interface(from_peer));
        trace.ingress = Some(ingress?.plan.name.clone());
        Some(())
    }

    fn trace_redirect(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        redirect: Redirect<'_>,
        trace: &mut Trace,
    ) -> Result<(), DropReason> {
        let env = self.env;
        trace.nat_rule_number = Some(redirect.rule.number);
        trace.destination_after_nat = redirect.to;
        check_addresses(key.src.ip, key.dst.ip)?;
        if env.topology.is_router_address(key.src.ip) {
            return Err(DropReason::MartianSource);
        }
        let decision = env.decider().decide(interface, key);
        let decision = decision
            .inspect_err(|it| trace.deciding_rule = it.rule.map(|it| it.label.text.clone()))?;
        let dst = decision.path?.destination;
        if trace.session.is_none() {
            self.predict_session_limit_drop(key)?;
        }
        let own = env.topology.own_address(dst.ip);
        let own = own.ok_or(DropReason::NatNoAddress)?;
        env.trace_flow_to_router(interface, &FlowKey { dst, ..*key }, own, trace)
    }

    /// Fills `trace` for a new transit flow, with the checks of `Pipeline::open_session` in the same order. Returns
    /// the next hop, and whether it is live.
    fn trace_new_transit_flow(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        trace: &mut Trace,
    ) -> Result<(Hop, bool), DropReason> {
        let (env, policy) = (self.env, &self.env.topology.plan.policy);
        if key.protocol == Protocol::VRRP {
            return Err(DropReason::UnsupportedProtocol);
        }
        check_addresses(key.src.ip, key.dst.ip)?;
        if env.topology.is_router_address(key.src.ip) {
            return Err(DropReason::MartianSource);
        }
        let selection = policy.classify_flow(
            &ingress_of(interface),
            &env.decider().key_for_service_match(key),
        );
        let translation = env.trace_destination_nat(interface, key, trace);
        let decision = env.decider().decide(interface, key);
        let denial = decision.as_ref().err().and_then(|it| it.denial);
        let selected = selection.service.filter(|_| translation.is_none());
        let service = denial.map(|it| it.0).or(selected.map(|it| it.service));
        trace.service = service.map(|it| it.name.clone());
        let rules = service.into_iter().flat_map(|it| &it.rules);
        let allowing = rules
            .filter(|it| it.allows)
            .take(MAX_ALLOWING_RULES_IN_TRACE);
        trace.service_allow_rules = allowing.map(|it| it.text.clone()).collect();
        let access_rule = service.and_then(|it| it.matching_rule(selection.tenant, key.src.ip));
        let access_rule = denial.map(|it| it.1).or(access_rule);
        let rule = match &decision {
            Ok(decision) => Some(decision.verdict.allowing_rule),
            Err(refusal) if refusal.reason == DropReason::StalePrefix => None,
            Err(refusal) => refusal.rule.map(|it| &it.label).or(access_rule),
        };
        trace.deciding_rule = rule.map(|it| it.text.clone());
        let decision = decision?;
        trace.service = Some(decision.verdict.service.clone());
        trace.limiting_rule_number = decision.verdict.limiting_rule.map(|it| it.number);
        if let ServiceRouting::SvrPeers(preference) = decision.verdict.service_routing {
            if key.protocol.is_portless() {
                return Err(DropReason::UnsupportedProtocol);
            }
            self.predict_session_limit_drop(key)?;
            let (mut peering, service) = (self.peering(), decision.verdict.service);
            let setup = peering.setup_peer_session(interface, key, preference, service)?;
            trace.route = setup.svr_info.map(|it| TraceRoute::Peer {
                name: it.peer.clone(),
                is_encrypted: it.encrypted,
            });
            return Ok((setup.hops.forward, true));
        }
        trace.route = env.route_for_trace(&decision, &translation.unwrap_or(*key));
        let path = decision.path?;
        trace.nat_rule_number = trace.nat_rule_number.or(path.nat_rule_number);
        trace.source_after_nat = path.source_nat_address;
        trace.destination_after_nat = Some(path.destination).filter(|it| *it != key.dst);
        if trace.session.is_none() {
            self.predict_session_limit_drop(key)?;
            self.check_nat_available(key, path)?;
        }
        Ok((path.hops.forward, path.has_no_known_failure))
    }

    fn predict_session_limit_drop(&mut self, key: &FlowKey) -> Result<(), DropReason> {
        let shortage = self.sessions.table.exceeded_limit(key.src.ip);
        let shortage =
            shortage.filter(|it| !self.sessions.can_evict_session_for(self.env, key, *it));
        shortage.map(drop_reason_of).map_or(Ok(()), Err)
    }

    fn check_nat_available(&mut self, key: &FlowKey, path: SessionPath) -> Result<(), DropReason> {
        let Some(external) = path.source_nat_address else {
            return Ok(());
        };
        let (shared, dst) = (&self.env.shared, path.destination);
        let inside = FlowKey { dst, ..*key };
        if !shared.steering.has_nat_port_blocks(external) {
            let reply = reply_key(&inside, Endpoint::new(external, 0));
            let is_taken = key.protocol.is_portless()
                && shared.steering.flow_key_aliases.get(&reply).is_some();
            return (!is_taken).then_some(()).ok_or(DropReason::NatConflict);
        }
        let checked = SourcePortChoice::new(self.env, &inside, external, path.port_mode)
            .check_port_available();
        if checked == Err(DropReason::NatExhausted)
            && self
                .sessions
                .can_evict_session_for(self.env, &inside, Shortage::NatPorts(external))
        {
            return Ok(());
        }
        checked
    }

    /// Records the egress interface and the state of the next hop in `trace`. Starts resolving an unknown neighbour, as
    /// a real packet would.
    fn trace_next_hop(
        &mut self,
        (hop, is_live): (Hop, bool),
        running: &Topology,
        trace: &mut Trace,
    ) -> Result<(), DropReason> {
        let (env, interface, ip) = (self.env, hop.interface, hop.neighbor);
        if hop.is_awaiting_route() {
            return Err(DropReason::NoRoute);
        }
        let egress = env.egress_interface_of(hop)?;
        trace.egress = Some(egress.plan.name.clone());
        // A hairpinned packet does not leave.
        if env.topology.is_router_address(ip) {
            return Ok(());
        }
        trace.next_hop = Some((ip, NextHopState::Unreachable));
        if env.routing.next_hops.links_down.contains(&interface) {
            return Err(DropReason::EgressDown);
        }
        if egress.plan.encapsulation == crate::model::plan::Encapsulation::Pppoe(None) {
            return Err(DropReason::PppoeDown);
        }
        let is_known = env.neighbors.get(&hop.into()).is_some();
        if env.shared.unresponsive_gateways.lock().contains(&hop) || !(is_known || is_live) {
            return Err(DropReason::NeighborUnreachable);
        }
        let is_running = |it: &Interface| it.plan.addresses == egress.plan.addresses;
        let can_ask = env.role_on(egress).is_forwarding()
            && running.by_giid(interface).is_some_and(is_running);
        let state = match (is_known, is_live) {
            (true, true) => NextHopState::Resolved,
            (true, false) => NextHopState::Failing,
            (false, _) if can_ask => {
                self.output
                    .neighbors()
                    .request_neighbor_resolution(hop.into());
                NextHopState::Resolving
            }
            (false, _) => NextHopState::Unresolved,
        };
        trace.next_hop = Some((ip, state));
        Ok(())
    }
}

impl BatchEnv {
    fn ingress_for_query(&self, query: &TraceQuery) -> Option<&Interface> {
        let mut all = self.topology.interfaces.iter();
        if let Some(name) = &query.ingress {
            return all.find(|it| it.plan.name == *name);
        }
        let key = &query.key;
        let back = self.decider().route(key.src.ip, key, |_| true);
        back.and_then(|hop| self.topology.by_giid(hop.interface))
            .or_else(|| all.find(|it| self.decider().is_uplink(it.plan.giid)))
    }

    /// Records the `destination-nat` rule of the flow `key` in `trace`, and returns the translated flow.
    fn trace_destination_nat(
        &self,
        interface: &Interface,
        key: &FlowKey,
        trace: &mut Trace,
    ) -> Option<FlowKey> {
        let found = self
            .decider()
            .find_destination_nat(&ingress_of(interface), key)?;
        trace.nat_rule_number = Some(found.rule_number);
        trace.destination_after_nat = Some(found.to);
        Some(FlowKey {
            dst: found.to,
            ..*key
        })
    }

    fn route_for_trace(&self, decision: &SessionDecision<'_>, key: &FlowKey) -> Option<TraceRoute> {
        let key = self.decider().key_for_service_match(key);
        match decision.verdict.service_routing {
            ServiceRouting::ServiceRoutes(_) => {
                let name = decision.service_route.cloned();
                Some(name.map_or(TraceRoute::NoServiceRoute, TraceRoute::Service))
            }
            ServiceRouting::Fib => {
                let entry = self.decider().lookup_route(key.dst.ip)?;
                Some(TraceRoute::Fib(entry.prefix, entry.path.origin()))
            }
            ServiceRouting::SvrPeers(_) => None,
        }
    }

    fn trace_flow_to_tunnel(
        &self,
        tunnel: Tunnel<'_>,
        interface: &Interface,
        key: &FlowKey,
        trace: &mut Trace,
    ) -> Result<(), DropReason> {
        let decider = self.decider();
        trace.is_for_router = true;
        trace.is_standby = !self.role_on(tunnel.link).is_forwarding();
        trace.receiving_tunnel = Some(tunnel.link.plan.name.clone());
        decider.check_remote_end(interface, key)?;
        let default = decider.default_tunnel_access(tunnel.plan, interface, key.dst.ip);
        let decision = decider.authorize_flow_to_router(interface, key, default);
        let rule = decision.map_or_else(|it| it.rule, |it| it.deciding);
        trace.deciding_rule = rule.map(|it| it.label.text.clone());
        decision.map(drop).map_err(DropReason::from)
    }

    /// Predicts the result of `LocalDelivery::handle_packet_for_router` on the active node for a flow to one of the router's own
    /// addresses.
    fn trace_flow_to_router(
        &self,
        interface: &Interface,
        key: &FlowKey,
        own: OwnAddress,
        trace: &mut Trace,
    ) -> Result<(), DropReason> {
        let decider = self.decider();
        let mut rules = |default| {
            let decision = decider.authorize_flow_to_router(interface, key, default);
            let rule = decision.map_or_else(|it| it.rule, |it| it.deciding);
            trace.deciding_rule = rule.map(|it| it.label.text.clone());
            trace.limiting_rule_number = decision.ok().and_then(|it| Some(it.limiting?.number));
            decision.map(drop).map_err(DropReason::from)
        };
        let punted = synthesize_packet(interface, key)
            .and_then(|ip| self.trace_punt(interface, key, &ip, &mut rules));
        if let Some(result) = punted {
            return result;
        }
        let home = self.topology.interface(own.port);
        if own.kind == AddressKind::Virtual && home.is_some_and(|it| !it.plan.vrrp_accept_mode) {
            return Err(DropReason::NotAccepted);
        }
        if key.protocol != Protocol::VRRP {
            rules(decider.check_default_local_access(interface, own))?;
        }
        match key.protocol {
            Protocol::ICMP | Protocol::ICMPV6 | Protocol::VRRP => Ok(()),
            _ if own.is_nat_address => Err(DropReason::UnsolicitedInbound),
            Protocol::TCP | Protocol::UDP => Err(DropReason::NoService),
            _ => Err(DropReason::UnsupportedProtocol),
        }
    }

    /// Evaluates the punt filters of FRR and the local services for a traced packet; `None` if none of them matches.
    fn trace_punt(
        &self,
        interface: &Interface,
        key: &FlowKey,
        ip: &IpPacket,
        rules: &mut impl FnMut(Result<(), DropReason>) -> Result<(), DropReason>,
    ) -> Option<Result<(), DropReason>> {
        let filter = self.routing.frr_packet_filter.as_ref();
        let policy = &self.topology.plan.policy;
        if filter.is_some_and(|it| it.accepts(interface.plan.giid, ip)) {
            return Some(Ok(()));
        }
        let candidate = PuntCandidate {
            interface: &interface.plan,
            ip,
            ports: Some((key.src.port, key.dst.port)),
            is_local: true,
            is_node_active_on_ingress: true,
            tenant: policy.tenant(&ingress_of(interface), key.src.ip),
        };
        let services: &[_] = match (key.protocol, key.dst.port) {
            (Protocol::UDP, DHCP_SERVER_PORT) if key.dst.ip.is_ipv4() => {
                &[PuntService::DhcpServer, PuntService::Host]
            }
            (Protocol::TCP | Protocol::UDP, _) => &[PuntService::Dns, PuntService::Host],
            _ => &[],
        };
        let subscribers = self.shared.punt_dispatcher.subscribers.load();
        services.iter().find_map(|service| {
            let subscriber = subscribers.get(service);
            let subscriber = subscriber.filter(|it| !it.queue.is_closed())?;
            let denied = Err(DropReason::HostServiceDenied);
            let mut result = match (subscriber.filter)(&candidate) {
                PuntVerdict::Ignore => return None,
                PuntVerdict::Deny => return Some(rules(denied).and(denied)),
                PuntVerdict::AcceptIfRuleAllows(_) => denied,
                PuntVerdict::Accept | PuntVerdict::AcceptClass(_) => Ok(()),
            };
            if is_subject_to_firewall(*service, key) {
                result = rules(result);
            }
            Some(result.and(self.decider().reply_hop(interface, key).map(drop)))
        })
    }
}

/// Builds the parsed headers of a synthetic first packet of the flow `key`, for the punt filters of local services.
fn synthesize_packet(interface: &Interface, key: &FlowKey) -> Option<IpPacket> {
    let (mut frame, src_port, dst_port) = (Vec::new(), key.src.port, key.dst.port);
    let [from, to] = [key.src, key.dst].map(|it| (interface.mac, it.ip));
    wire::build::tcp_syn(&mut frame, from, to, (src_port, dst_port), 0)?;
    let Frame::Ip(syn) = parse(&frame).ok()? else {
        return None;
    };
    let payload = match key.protocol {
        Protocol::TCP => syn.payload,
        Protocol::UDP => Payload::Udp {
            src_port,
            dst_port,
            payload_len: 0,
        },
        _ => Payload::Other,
    };
    Some(IpPacket {
        protocol: key.protocol,
        payload,
        ..syn
    })
}
