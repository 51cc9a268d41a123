//! Carries the packets of sessions that start or end at one of the router's own services.
//!
//! Such a session is either outbound (`outbound.rs`), or a host's flow that a NAT rule redirects to the router. Neither
//! is offloaded, and the router's direction never arrives from a link.

use session::SegmentKind;
use session::table::SessionMatch;
use types::{Direction, DropReason, FlowKey};

use super::{LocalDelivery, LocalSender};
use crate::model::plan::Interface;
use crate::pipeline::Outcome;
use crate::pipeline::packet::{Packet, classify_tcp_segment, translate_packet};
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::router_sessions::{is_opened_by_router, originating_local_service};
use crate::state::steering::SteeringMode;

impl<O: Outbox> LocalDelivery<'_, '_, O> {
    /// Passes a packet from a link to the local service at the other end of its session.
    ///
    /// Every punted packet must be addressed to a router address. For a session that the router opened, translation
    /// therefore restores only the service's port, and leaves the destination address unchanged.
    pub(in crate::pipeline) fn deliver_to_local_service(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        let session = self.sessions.matched(hit.slot)?;
        let mut leaving = session.translated_key(hit.direction);
        let service = match (is_opened_by_router(session), hit.direction) {
            (true, Direction::Reverse) => {
                let internal =
                    std::mem::replace(&mut leaving.dst.ip, session.key(hit.direction).dst.ip);
                Some((
                    originating_local_service(session).ok_or(DropReason::NoService)?,
                    internal,
                ))
            }
            (false, Direction::Forward) if session.hop(hit.direction).is_awaiting_route() => {
                return Err(DropReason::NoRoute);
            }
            (false, Direction::Forward) => None,
            (true, Direction::Forward) | (false, Direction::Reverse) => {
                return Err(DropReason::MartianSource);
            }
        };
        translate_packet(packet, &leaving)?;
        let is_taken = match service {
            Some(service) => self
                .output
                .punt()
                .punt_reply_to_service(service, interface, packet)?,
            None => self
                .output
                .punt()
                .punt_packet_for_router(interface, packet)?,
        };
        if !is_taken {
            return Err(DropReason::NoService);
        }
        self.sessions
            .update_session_unless_icmp_error(self.env, packet, hit, segment);
        Ok(Outcome::Consumed)
    }
}

impl<O: Outbox> LocalSender<'_, '_, O> {
    /// Translates a local service's packet as its session says, and sends it.
    pub(super) fn send_from_local_service(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        let session = self.sessions.matched(hit.slot)?;
        let (hop, leaving) = (
            session.hop(hit.direction),
            session.translated_key(hit.direction),
        );
        let outcome = self
            .output
            .transmit_local_service_packet(packet, hop, &leaving)?;
        if outcome == Outcome::Sent {
            self.sessions
                .update_session_unless_icmp_error(self.env, packet, hit, segment);
        }
        Ok(outcome)
    }

    /// Sends a local service's reply `key` in the session of a redirected flow, on the shard that owns it. Returns
    /// `None` if the flow is not redirected.
    pub(super) fn send_redirected_reply(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Option<Outcome>, DropReason> {
        let (env, stage) = (self.env, PipelineStage::RedirectedReply(*key));
        let Some(inside) = env.shared.steering.flow_key_aliases.get(key) else {
            return Ok(None);
        };
        let owner = env
            .shared
            .steering
            .owner_shard(&inside, SteeringMode::Inside);
        if let Some(elsewhere) = self.output.hand_to_shard(owner, packet, stage)? {
            return Ok(Some(elsewhere));
        }
        let hit = self
            .revalidator
            .lookup_revalidated_session(self.sessions, self.output, key);
        let hit = hit.filter(|it| {
            it.direction == Direction::Reverse && self.sessions.is_local_service_session(env, *it)
        });
        let Some(hit) = hit else {
            // The session may still be on its previous shard.
            if env.shared.steering.is_migrating() {
                return Err(DropReason::SessionAwaited);
            }
            return Ok(None);
        };
        if self.sessions.is_owned_by_peer(env, hit) {
            return Err(DropReason::Standby);
        }
        packet.stage = stage;
        let segment = classify_tcp_segment(&packet.ip)?;
        self.send_from_local_service(packet, hit, segment).map(Some)
    }
}
