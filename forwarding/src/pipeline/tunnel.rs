//! Carries encrypted packets between the uplinks and the outer link of each tunnel.
//!
//! A tunnel's sessions are outbound sessions of the router, with the outer link as their ingress so that they can be
//! offloaded. A packet from a new remote end reaches the VPN program without a session, within a rate limit, and the
//! program's reply opens one. A flood that the program ignores therefore uses no sessions.

use session::table::{NewSession, SessionMatch};
use session::{SegmentKind, Translation};
use types::{Direction, DropReason, FlowKey, Hop, Protocol, Resource};
use wire::Payload;
use wire::icmp::ErrorCause;
use wire::packet::IcmpError;

use super::Outcome;
use super::output::Output;
use super::output::egress::{MtuCheckResult, check_mtu};
use super::packet::{Packet, classify_tcp_segment};
use super::revalidate::Revalidator;
use super::sessions::{Sessions, forward_direction_match};
use crate::decision::tunnel_path::TunnelPath;
use crate::model::plan::Interface;
use crate::model::tunnel::Tunnel;
use crate::state::env::BatchEnv;
use crate::state::nat_batch::NatUpdateBatch;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::router_sessions::TUNNEL_SESSION_NAME;
use crate::state::steering::SteeringMode;
use crate::state::tunnel_arrivals::{LocalEnd, TunnelArrivals};
use crate::stats::sessions::Ending;

/// The packets per second and the burst that a shard passes to a tunnel from one address without a session.
const SESSIONLESS_RATE_AND_BURST: (u32, u32) = (5_000, 2_000);
/// The age below which a session does not follow its remote end to another uplink. Both ends of WireGuard answer the
/// latest packet's source, so the packets in flight would otherwise move it back and forth.
const MIN_AGE_TO_MOVE_MS: u64 = 1_000;

pub(super) struct Tunnels<'a, 'o, O> {
    env: &'a BatchEnv,
    arrivals: &'a mut TunnelArrivals,
    sessions: &'a mut Sessions,
    revalidator: Revalidator<'a>,
    output: &'a mut Output<'o, O>,
}

/// What remains to be done with a tunnel's packet.
pub(super) enum TunnelAction {
    /// Forward it in this session.
    Forward(SessionMatch),
    ForwardIcmpError(SessionMatch, IcmpError),
    Done(Outcome),
}

impl<'a, 'o, O: Outbox> Tunnels<'a, 'o, O> {
    pub(super) const fn new(
        arrivals: &'a mut TunnelArrivals,
        sessions: &'a mut Sessions,
        revalidator: Revalidator<'a>,
        output: &'a mut Output<'o, O>,
    ) -> Self {
        Self {
            env: output.env,
            arrivals,
            sessions,
            revalidator,
            output,
        }
    }

    /// Handles a packet of the flow `key` if it is from or for a VPN program, and otherwise returns `None`.
    pub(super) fn handle_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<TunnelAction, DropReason>> {
        if let Some(tunnel) = Tunnel::of_link(interface) {
            return Some(self.send_from_tunnel(tunnel, packet, key));
        }
        let env = self.env;
        let tunnel = env.topology.tunnel_receiving(interface, key)?;
        let known = self
            .revalidator
            .lookup_revalidated_session(self.sessions, self.output, key);
        self.sessions
            .may_tunnel_receive(env, known)
            .then(|| self.receive_for_tunnel(tunnel, interface, packet, key, known))
    }

    fn send_from_tunnel(
        &mut self,
        tunnel: Tunnel<'_>,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<TunnelAction, DropReason> {
        let env = self.env;
        if !env.role_on(tunnel.link).is_forwarding() {
            return Err(DropReason::Standby);
        }
        if let Some(hit) = self.find_tunnel_session(tunnel, key)? {
            return Ok(TunnelAction::Forward(hit));
        }
        if let Some(path) = env.decider().path_for_ike_delete(tunnel.plan, key) {
            return self
                .output
                .transmit_local_service_packet(packet, path.hop, key)
                .map(TunnelAction::Done);
        }
        let used = self.arrivals.get(key, env.now);
        let path = env.decider().path_for_tunnel_flow(tunnel, key, used)?;
        // Anyone can cause a SYN-ACK or a reset, so these open no session.
        let segment = classify_tcp_segment(&packet.ip)?;
        if !matches!(segment, Some(SegmentKind::SynAck | SegmentKind::Rst))
            && let Some(hit) = self.open_tunnel_session(tunnel, (key, segment), path)
        {
            return Ok(TunnelAction::Forward(hit));
        }
        let mtu = env.egress_interface_of(path.hop)?.plan.mtu;
        if check_mtu(packet, mtu) == MtuCheckResult::TooBig {
            self.output
                .errors()
                .send_icmp_error(packet, ErrorCause::TooBig { mtu });
            return Err(DropReason::TooBig);
        }
        self.output
            .transmit_local_service_packet(packet, path.hop, &path.inbound_key(key).reversed())
            .map(TunnelAction::Done)
    }

    /// Finds the session of the VPN program's flow `key`. Ends one that the other node has opened on an unshared uplink.
    fn find_tunnel_session(
        &mut self,
        tunnel: Tunnel<'_>,
        key: &FlowKey,
    ) -> Result<Option<SessionMatch>, DropReason> {
        let Some(hit) =
            self.revalidator
                .lookup_revalidated_session(self.sessions, self.output, key)
        else {
            return Ok(None);
        };
        let (topology, session) = (&self.env.topology, self.sessions.table.get(hit.slot));
        let session =
            session.filter(|it| it.ingress_interface(hit.direction) == tunnel.link.plan.giid);
        let session = session.ok_or(DropReason::NatConflict)?;
        if topology.is_router_address(session.key(Direction::Reverse).dst.ip)
            && topology
                .by_giid(session.hop(Direction::Forward).interface)
                .is_some()
            && !self.sessions.is_owned_by_peer(self.env, hit)
        {
            return Ok(Some(hit));
        }
        self.sessions
            .end_session(self.output, hit.slot, Ending::PathDown);
        Ok(None)
    }

    /// Opens a session for the VPN program's flow `key`, unless the program has many: IKE answers forged requests too.
    fn open_tunnel_session(
        &mut self,
        tunnel: Tunnel<'_>,
        (key, first_tcp_segment): (&FlowKey, Option<SegmentKind>),
        path: TunnelPath,
    ) -> Option<SessionMatch> {
        let (env, link) = (self.env, &tunnel.link.plan);
        if self.sessions.table.is_host_with_many_sessions(key.src.ip) {
            return None;
        }
        self.sessions
            .evict_session_if_table_full(self.output, key)
            .ok()?;
        let reverse = path.inbound_key(key);
        NatUpdateBatch::new(&env.shared, env.now).reserve(&Translation::from_keys(*key, reverse));
        let new = NewSession {
            id: self.sessions.session_id_generator.generate(link.group),
            forward: *key,
            reverse,
            ingress: link.giid,
            forward_hop: path.hop,
            reverse_hop: hop_to_vpn_program(tunnel, key),
            service: TUNNEL_SESSION_NAME.into(),
            tenant: None,
            first_tcp_segment,
            // The remote port says nothing about the protocol: a peer may well use that of DNS.
            timeouts: env.topology.plan.policy.timeouts(key.protocol, 0),
            opened_unix_ms: env.unix_ms,
            svr_info: None,
        };
        let opened = self.sessions.insert_router_session(env, new);
        self.sessions
            .record_session_setup_outcome(env, key.protocol, opened.is_ok());
        let hit = forward_direction_match(opened.ok()?);
        self.arrivals.remove(key);
        Some(hit)
    }

    fn receive_for_tunnel(
        &mut self,
        tunnel: Tunnel<'_>,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        known: Option<SessionMatch>,
    ) -> Result<TunnelAction, DropReason> {
        let env = self.env;
        if !env.role_on(tunnel.link).is_forwarding() {
            return self
                .output
                .relay_to_owner_node(interface, packet)
                .map(TunnelAction::Done);
        }
        let Some(hit) = known else {
            let owner = env
                .shared
                .steering
                .owner_shard(&tunnel.plan.outbound_key(key), SteeringMode::Inside);
            let outcome =
                match self
                    .output
                    .hand_to_shard(owner, packet, PipelineStage::AtOwner(*key))?
                {
                    Some(elsewhere) => elsewhere,
                    None => self.receive_without_session(tunnel, interface, packet, key)?,
                };
            return Ok(TunnelAction::Done(outcome));
        };
        let session = self.sessions.matched(hit.slot)?;
        if session.ingress_interface(hit.direction) != interface.plan.giid {
            self.admit_remote_end(tunnel, interface, packet, key)?;
        }
        if let Payload::IcmpError(error) = packet.ip.payload {
            return Ok(TunnelAction::ForwardIcmpError(hit, error));
        }
        Ok(TunnelAction::Forward(hit))
    }

    /// Applies the reverse path check and the firewall rules to a packet for `tunnel`.
    fn admit_remote_end(
        &mut self,
        tunnel: Tunnel<'_>,
        interface: &Interface,
        packet: &Packet<'_>,
        key: &FlowKey,
    ) -> Result<(), DropReason> {
        let (env, decider) = (self.env, self.env.decider());
        decider.check_remote_end(interface, key)?;
        let default = decider.default_tunnel_access(tunnel.plan, interface, key.dst.ip);
        let checked = env.check_firewall_for_local_input(interface, packet, default);
        if checked == Err(DropReason::FirewallRejected) {
            self.output.errors().send_rejection(interface, packet);
        }
        checked
    }

    fn receive_without_session(
        &mut self,
        tunnel: Tunnel<'_>,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        if matches!(packet.ip.payload, Payload::IcmpError(_)) {
            return Err(DropReason::UnsolicitedIcmp);
        }
        self.admit_remote_end(tunnel, interface, packet, key)?;
        let (env, outbound) = (self.env, tunnel.plan.outbound_key(key));
        let limiter = self.arrivals.limiters.entry(tunnel.link.plan.giid);
        let taken =
            limiter
                .or_default()
                .take(env.sender_of(packet), SESSIONLESS_RATE_AND_BURST, env.now);
        env.record_limit_hit(Resource::PuntedPackets, taken.err());
        taken.map_err(|_| DropReason::PuntRateLimited)?;
        if !packet.ip.is_later_fragment() {
            let end = LocalEnd {
                interface: interface.plan.giid,
                address: key.dst.ip,
            };
            self.follow_remote_end(tunnel, &outbound, end);
        }
        self.output.transmit_local_service_packet(
            packet,
            hop_to_vpn_program(tunnel, &outbound),
            &outbound.reversed(),
        )
    }

    /// Makes the flow `outbound` leave by `end`, where a packet of its remote end has arrived.
    fn follow_remote_end(&mut self, tunnel: Tunnel<'_>, outbound: &FlowKey, end: LocalEnd) {
        let env = self.env;
        self.arrivals.insert(*outbound, end, env.now);
        let path = || {
            env.decider()
                .path_for_tunnel_flow(tunnel, outbound, Some(end))
        };
        if let Ok(Some(hit)) = self.find_tunnel_session(tunnel, outbound) {
            let age_ms = self
                .sessions
                .table
                .get(hit.slot)
                .map(|it| it.opened_unix_ms().abs_diff(env.unix_ms));
            if age_ms >= Some(MIN_AGE_TO_MOVE_MS) && path().is_ok_and(|it| it.local_end() == end) {
                self.sessions
                    .end_session(self.output, hit.slot, Ending::Replaced);
                self.sessions.evict_pending_fast_path_flows(self.output.out);
            }
        } else if outbound.protocol == Protocol::ESP
            && tunnel.plan.remote_addresses().is_some()
            && let Ok(path) = path()
        {
            // ESP may flow one way only, and a configured peer has just one such flow.
            self.open_tunnel_session(tunnel, (outbound, None), path);
        }
    }
}

const fn hop_to_vpn_program(tunnel: Tunnel<'_>, outbound: &FlowKey) -> Hop {
    Hop {
        interface: tunnel.link.plan.giid,
        neighbor: outbound.src.ip,
    }
}
