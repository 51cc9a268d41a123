//! Checks the first packet of a flow and opens its session.
//!
//! [`crate::decision`] decides the flow. A policy denial is silent unless a rule rejects; a missing route
//! causes an ICMP error. Under overload, permitted first packets are queued.

use session::policy::{ServiceRouting, is_redirect_service};
use session::table::SessionMatch;
use session::{AllowVerdict, PolicyIngress, SegmentKind};
use types::{Direction, DropReason, Endpoint, FlowKey, Protocol};
use wire::Payload;
use wire::icmp::ErrorCause;

use super::Pipeline;
use super::packet::Packet;
use super::sessions::open::SessionSetup;
use crate::decision::fail_closed::{hides_direction, refuse_if};
use crate::decision::{SessionDecision, SessionPath, ingress_of};
use crate::model::martian::check_martian;
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::steering::SteeringMode;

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
        env.check_first_packet_source(packet, key)?;
        let (decider, from) = (
            env.decider().sent_by(packet.ip.src_mac),
            ingress_of(interface),
        );
        if decider.policy().names_hosts()
            && self.output.neighbors().await_destination_host(
                packet,
                &from,
                key,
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
        let must_wait = self.sessions.is_overloaded && packet.stage != PipelineStage::Hairpin;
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
        env.check_possible_reply(packet, key, &ingress_of(interface), &verdict)?;
        // The SVR peer may still have the session, and applies the mid-flow check itself if it does not.
        let peer_decides = matches!(verdict.service_routing, ServiceRouting::SvrPeers(_))
            && env.svr_peers.is_lost_session_recovery_enabled();
        if !peer_decides && !is_one_armed {
            self.sessions.check_tcp_without_session(
                &mut self.output,
                interface,
                (packet, key),
                segment,
                (&verdict, group),
            )?;
        }
        if must_wait {
            self.sessions
                .queue_first_packet_under_overload(env, packet, key, verdict.tenant)?;
            return Ok(None);
        }
        env.check_rate_limit(interface.plan.giid, key, &verdict)?;
        let setup = self.allocate_session(interface, packet, key, &verdict, path)?;
        let slot = self
            .sessions
            .insert_session(env, setup, &verdict, segment)?;
        let direction = Direction::Forward;
        Ok(Some(SessionMatch { slot, direction }))
    }

    /// Applies the session limits, and allocates the waypoints or the NAT port of a session that policy allows.
    fn allocate_session(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
        key: &FlowKey,
        verdict: &AllowVerdict<'_>,
        path: Result<SessionPath, DropReason>,
    ) -> Result<SessionSetup, DropReason> {
        if let ServiceRouting::SvrPeers(preference) = verdict.service_routing {
            if key.protocol.is_portless() {
                return Err(DropReason::UnsupportedProtocol);
            }
            self.sessions.check_session_limits(&self.output, key)?;
            return self
                .peering()
                .setup_peer_session(interface, key, preference, verdict.service);
        }
        if matches!(path, Err(DropReason::NoRoute)) && !self.env.may_peer_restore_session_of(packet)
        {
            self.output
                .errors()
                .send_icmp_error(packet, ErrorCause::NoRoute);
        }
        self.sessions
            .setup_non_svr_session(&self.output, interface, key, path?)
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
        let outcome = self
            .output
            .hand_to_shard(owner, packet, PipelineStage::AtOwner(*key))?;
        Ok(outcome.is_some())
    }
}

impl BatchEnv {
    /// Refuses martian addresses, and a source that is one of the router's own.
    #[inline]
    fn check_first_packet_source(
        &self,
        packet: &Packet<'_>,
        key: &FlowKey,
    ) -> Result<(), DropReason> {
        check_martian(&packet.ip)?;
        if self.topology.is_router_address(key.src.ip) {
            return Err(DropReason::MartianSource);
        }
        Ok(())
    }

    /// Refuses a `packet` that the forwarding decision allows with `verdict`, if it may be the reply of a lost session
    /// of an encrypted service. The decision sees only the flow `key`, and takes TCP and ICMP for new connections.
    fn check_possible_reply(
        &self,
        packet: &Packet<'_>,
        key: &FlowKey,
        from: &PolicyIngress<'_>,
        verdict: &AllowVerdict<'_>,
    ) -> Result<(), DropReason> {
        let decider = self.decider();
        let is_request = matches!(packet.ip.payload, Payload::Echo { request: true, .. })
            || matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack());
        // The decision has checked the other protocols, and a path to a peer tunnels UDP.
        if is_request
            || hides_direction(key.protocol)
            || !decider.is_from_encrypted_server(key)
            || is_redirect_service(verdict.service)
        {
            return Ok(());
        }
        refuse_if(
            if matches!(verdict.service_routing, ServiceRouting::SvrPeers(_)) {
                key.protocol == Protocol::TCP && !decider.is_service_encrypted(verdict.service)
            } else {
                decider.delivers_reply(key, &decider.select_delivery(from, key, None))
            },
        )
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
