//! Classifies the first packet of a flow and opens its session.
//!
//! `decision.rs` decides the flow. A policy denial is silent unless a rule rejects; a missing route
//! causes an ICMP error. Under overload, permitted first packets are queued.

use std::net::IpAddr;

use session::SegmentKind;
use session::policy::MidFlowTcpHandling::{Allow, Block, Reset};
use session::policy::{AllowVerdict, ServiceRouting};
use session::table::{Hops, NewSession, SessionMatch, Slot};
use types::{
    Direction, DropReason, Endpoint, FlowKey, GroupId, Name, Protocol, SessionSyncState, SvrRole,
    SvrSessionInfo,
};
use wire::icmp::ErrorCause;
use wire::{Payload, build};

use super::decision::{SessionDecision, SessionPath, ingress_of};
use super::ingress::check_martian;
use super::{Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::outbox::{Outbox, PipelineStage, QueuedFrame};
use crate::state::steering::SteeringMode;
use crate::stats::sessions::{PendingSetupTiming, Transport};

/// The ingress interface, flow keys and next hops of a new session.
pub(super) struct SessionSetup {
    pub(super) ingress: types::Giid,
    pub(super) forward: FlowKey,
    pub(super) reverse: FlowKey,
    pub(super) hops: Hops,
    pub(super) svr_info: Option<Box<SvrSessionInfo>>,
}

impl<O: Outbox> Pipeline<'_, O> {
    /// Opens a session for the first packet of a flow. Returns `None` if the packet was queued or handed to another
    /// shard.
    pub(super) fn open_session(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        segment: Option<SegmentKind>,
    ) -> Result<Option<SessionMatch>, DropReason> {
        let env = self.env;
        self.check_first_packet_source(packet, key)?;
        let (decider, from) = (env.decider().sent_by(packet), ingress_of(interface));
        if decider.policy().names_hosts()
            && self.await_destination_host(
                (packet, &from, key),
                &decider.select_delivery(&from, key, None),
            )?
        {
            return Ok(None);
        }
        let decision = decider.decide(interface, key);
        if let Ok(SessionDecision { path: Ok(path), .. }) = &decision {
            if self.try_pass_to_shard_after_dnat(packet, key, path.destination)? {
                return Ok(None);
            }
            if let Some(moved) = self.find_session_that_left_uplink(interface, key, path)? {
                return Ok(Some(moved));
            }
        }
        let is_one_armed = decision.as_ref().is_ok_and(SessionDecision::is_one_armed);
        let must_wait = self.state.is_overloaded && packet.stage != PipelineStage::Hairpin;
        // The first fragment may be queued. A later one follows it, and is checked when it leaves the queue.
        if !(must_wait && decision.is_ok() && packet.ip.is_later_fragment()) {
            check_first_packet(packet, is_one_armed)?;
        }
        let SessionDecision {
            verdict,
            group,
            path,
            ..
        } = decision.map_err(|it| env.record_refusal(&ingress_of(interface), key, it))?;
        self.check_possible_reply((packet, key), &ingress_of(interface), &verdict)?;
        // The SVR peer may still have the session, and applies the mid-flow check itself if it does not.
        let peer_decides = matches!(verdict.service_routing, ServiceRouting::SvrPeers(_))
            && env.svr_peers.is_lost_session_recovery_enabled();
        if !peer_decides && !is_one_armed {
            self.check_tcp_without_session(interface, (packet, key), segment, (&verdict, group))?;
        }
        if must_wait {
            self.queue_first_packet_under_overload(packet, key, verdict.tenant)?;
            return Ok(None);
        }
        env.check_rate_limit(interface.plan.giid, key, &verdict)?;
        let setup = if let ServiceRouting::SvrPeers(preference) = verdict.service_routing {
            if key.protocol.is_portless() {
                return Err(DropReason::UnsupportedProtocol);
            }
            self.check_session_limits(key)?;
            self.setup_peer_session(interface, key, preference, verdict.service)?
        } else {
            if matches!(path, Err(DropReason::NoRoute)) && !self.may_peer_restore_session_of(packet)
            {
                self.send_icmp_error(packet, ErrorCause::NoRoute);
            }
            self.setup_non_svr_session(interface, key, path?)?
        };
        let slot = self.insert_session(setup, &verdict, segment)?;
        let direction = Direction::Forward;
        Ok(Some(SessionMatch { slot, direction }))
    }

    /// Refuses martian addresses, and a source that is one of the router's own.
    fn check_first_packet_source(
        &self,
        packet: &Packet<'_>,
        key: &FlowKey,
    ) -> Result<(), DropReason> {
        check_martian(&packet.ip)?;
        if self.env.topology.is_router_address(key.src.ip) {
            return Err(DropReason::MartianSource);
        }
        Ok(())
    }

    /// Hands the packet to another shard if that shard owns the flow once destination NAT has changed its destination
    /// to `dst`. This is known only after the forwarding decision. Returns whether the packet was handed over.
    fn try_pass_to_shard_after_dnat(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        dst: Endpoint,
    ) -> Result<bool, DropReason> {
        if dst == key.dst {
            return Ok(false);
        }
        let steering = &self.env.shared.steering;
        let owner = steering.owner_shard(&FlowKey { dst, ..*key }, SteeringMode::Inside);
        let outcome = self.hand_to_shard(owner, packet, PipelineStage::AtOwner(*key))?;
        Ok(outcome.is_some())
    }

    pub(super) fn setup_non_svr_session(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        path: SessionPath,
    ) -> Result<SessionSetup, DropReason> {
        self.check_session_limits(key)?;
        let target = path.destination;
        let reverse = if target != key.dst && self.env.topology.is_router_address(target.ip) {
            self.allocate_redirect_reply_key(key, target)?
        } else {
            self.allocate_translation(key, path)?
        };
        Ok(SessionSetup {
            ingress: interface.plan.giid,
            forward: *key,
            reverse,
            hops: path.hops,
            svr_info: None,
        })
    }

    /// Inserts a session into the table. On failure, releases its NAT mapping.
    pub(super) fn insert_session(
        &mut self,
        setup: SessionSetup,
        verdict: &AllowVerdict<'_>,
        first_tcp_segment: Option<SegmentKind>,
    ) -> Result<Slot, DropReason> {
        let original = match setup.svr_info.as_deref() {
            None => Some(setup.forward),
            Some(peering) => (peering.end == SvrRole::Responder).then_some(peering.context),
        };
        let context = setup.svr_info.as_deref().map(|it| it.context);
        let protocol = context.unwrap_or(setup.forward).protocol;
        let group = self.env.decider().group_of(setup.hops.forward);
        let new = NewSession {
            id: self.state.session_id_generator.generate(group),
            forward: setup.forward,
            reverse: setup.reverse,
            ingress: setup.ingress,
            forward_hop: setup.hops.forward,
            reverse_hop: setup.hops.reverse,
            service: self.state.names.copy_of(verdict.service),
            tenant: verdict.tenant.map(|it| self.state.names.copy_of(it)),
            first_tcp_segment,
            timeouts: verdict.timeouts,
            opened_unix_ms: self.env.unix_ms,
            svr_info: setup.svr_info,
        };
        let opened = self.state.table.open(new, self.env.now);
        match (opened, original) {
            (Ok(slot), _) => {
                let session = self.state.table.get(slot);
                self.env.log_session_start(session, verdict);
                self.env.counters.sessions_opened.add(1);
                self.record_session_setup_outcome(protocol, true);
            }
            (Err(_), Some(key)) => self.release_translation(key, setup.reverse),
            (Err(_), None) => {}
        }
        opened
    }

    /// Records the outcome of a session setup. The worker measures its duration at the end of the loop iteration.
    pub(super) fn record_session_setup_outcome(&mut self, protocol: Protocol, is_opened: bool) {
        self.state.pending_setup_timings.push(PendingSetupTiming {
            transport: Transport::of(protocol),
            is_opened,
            started_at: self.env.now,
        });
    }

    /// Queues a first packet in its tenant's queue, under overload.
    pub(super) fn queue_first_packet_under_overload(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        tenant: Option<&Name>,
    ) -> Result<(), DropReason> {
        let is_heavy = self.state.table.is_host_with_many_sessions(key.src.ip);
        if !self.state.first_packet_queue.has_capacity(tenant, is_heavy) {
            return Err(DropReason::QueueFull);
        }
        let input = self.copy_for_queue(packet, key);
        self.state.first_packet_queue.push(tenant, is_heavy, input);
        Ok(())
    }

    /// Copies a packet for later processing in this shard.
    pub(super) fn copy_for_queue(&self, packet: &Packet<'_>, key: &FlowKey) -> QueuedFrame {
        QueuedFrame {
            ingress: packet.ingress,
            frame: self
                .env
                .shared
                .buffer_pool
                .copy_into_pooled_buffer(packet.frame),
            offload: packet.offload,
            stage: PipelineStage::AtOwner(*key),
            queued_at: self.env.now,
        }
    }

    /// Applies `transport-state-enforcement` to a TCP packet that has no session and is not a SYN.
    pub(super) fn check_tcp_without_session(
        &mut self,
        interface: &Interface,
        (packet, key): (&Packet<'_>, &FlowKey),
        segment: Option<SegmentKind>,
        (verdict, group): (&AllowVerdict<'_>, Option<GroupId>),
    ) -> Result<(), DropReason> {
        if matches!(segment, None | Some(SegmentKind::Syn)) {
            return Ok(());
        }
        if self.env.shared.aborted_connections.contains(key) {
            return self.send_tcp_reset(interface, packet);
        }
        // A node that has released the active role does not have the new active node's sessions.
        let group = group.unwrap_or(interface.plan.group);
        let sync_state = if self.env.roles[group].is_active() && !self.may_peers_resend_sessions() {
            self.env.shared.sync_state(group)
        } else {
            SessionSyncState::CatchingUp
        };
        if sync_state != SessionSyncState::CatchingUp
            && self.state.sessionless_tcp_connections.insert(key)
        {
            self.env.counters.sessionless_tcp_connections.add(1);
        }
        match (verdict.mid_flow_tcp_handling, sync_state) {
            // The session may still arrive by replication. A new one would get another NAT port, and a reset would end
            // the connection.
            (Allow | Reset, SessionSyncState::CatchingUp) | (Reset, SessionSyncState::Severed) => {
                Err(DropReason::SessionAwaited)
            }
            // An isolated node cannot expect the session, so it opens a new one if policy allows.
            (Allow, SessionSyncState::Complete | SessionSyncState::Severed) => Ok(()),
            (Block, _) => Err(DropReason::MidFlowTcp),
            (Reset, SessionSyncState::Complete) if self.may_peer_restore_flow(key) => {
                Err(DropReason::SessionAwaited)
            }
            (Reset, SessionSyncState::Complete) => self.send_tcp_reset(interface, packet),
        }
    }

    /// Resets the sender of a refused TCP segment if this node has aborted its connection. The client of a removed port
    /// forward would otherwise get no reply.
    pub(super) fn reset_if_connection_aborted(
        &mut self,
        interface: &Interface,
        (packet, key): (&Packet<'_>, &FlowKey),
        segment: Option<SegmentKind>,
    ) {
        if !matches!(segment, None | Some(SegmentKind::Syn))
            && self.env.shared.aborted_connections.contains(key)
        {
            let _already_refused = self.send_tcp_reset(interface, packet);
        }
    }

    /// Answers `packet` with a TCP RST if one is allowed, and returns `MidFlowTcp` as its drop reason.
    fn send_tcp_reset(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<(), DropReason> {
        if build::tcp_reset(&mut self.state.frame_buffer, &packet.ip) {
            self.send_generated_frame(interface);
        }
        Err(DropReason::MidFlowTcp)
    }

    /// Forwards an ICMP error about a flow that bypassed the router, between two hosts behind one interface.
    pub(super) fn forward_same_interface_icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<super::Outcome, DropReason> {
        let (env, ip) = (self.env, packet.ip);
        let key = portless_key(ip.src, ip.dst, ip.protocol);
        let is_transit = !env.topology.is_router_address(ip.src)
            && !env.topology.is_router_address(ip.dst)
            && check_martian(&ip).is_ok();
        let decision = env.decider().decide(interface, &key).ok();
        let decision = decision.filter(|it| is_transit && it.is_one_armed());
        let path = decision.ok_or(DropReason::UnsolicitedIcmp)?.path?;
        if let Payload::IcmpError(error) = ip.payload
            && env
                .decider()
                .exposes_reply(&error.quoted.key.reversed(), path.hops.forward)
        {
            return Err(DropReason::EncryptionRequired);
        }
        let mode = self.resolve_egress(packet, path.hops.forward, ip.dst)?;
        self.send(packet, mode)
    }
}

/// The flow key of replies to `key`, when its source is translated to `source`.
pub(super) const fn reply_key(key: &FlowKey, source: Endpoint) -> FlowKey {
    FlowKey {
        src: key.dst,
        dst: source,
        protocol: key.protocol,
    }
}

pub(crate) const fn portless_key(src: IpAddr, dst: IpAddr, protocol: Protocol) -> FlowKey {
    FlowKey {
        src: Endpoint::new(src, 0),
        dst: Endpoint::new(dst, 0),
        protocol,
    }
}

/// Checks that a packet may open a session. Non-first fragments, which have no ports, and unsolicited ICMP may not.
fn check_first_packet(packet: &Packet<'_>, is_one_armed: bool) -> Result<(), DropReason> {
    match packet.ip.payload {
        Payload::Tcp { .. }
        | Payload::Udp { .. }
        | Payload::Echo { request: true, .. }
        | Payload::Other => Ok(()),
        // On a one-armed path, the echo request bypassed the router.
        Payload::Echo { .. } if is_one_armed => Ok(()),
        Payload::LaterFragment => Err(DropReason::FragmentWithoutFirst),
        Payload::Echo { request: false, .. }
        | Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp => Err(DropReason::UnsolicitedIcmp),
        Payload::Vrrp => Err(DropReason::UnsupportedProtocol),
    }
}
