//! Carries the packets of sessions that start or end at one of the router's own services.
//!
//! Such a session is either outbound (`outbound.rs`), or a host's flow that a NAT rule redirects to the router. Neither
//! is offloaded, and the router's direction never arrives from a link.

use core::ops::Range;

use session::SegmentKind;
use session::table::SessionMatch;
use types::{Direction, DropReason, Endpoint, FlowKey, Protocol};
use wire::packet::{Frame, parse};
use wire::{Payload, rewrite};

use super::classify::reply_key;
use super::punt::complete_checksum_and_unpad;
use super::session_lookup::classify_tcp_segment;
use super::{Outcome, Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::router_sessions::{
    is_opened_by_router, is_redirected, originating_local_service,
};
use crate::state::steering::SteeringMode;

/// The source ports that redirected flows are translated to before a local service sees them. The range is below the
/// ephemeral ports of common hosts, which avoids collisions with requests sent directly to the service: those have no
/// session.
const REDIRECT_SOURCE_PORTS: Range<u16> = 1_024..32_768;
/// The number of source ports tried for a redirected flow, `REDIRECT_PORT_SEARCH_STRIDE` apart.
const REDIRECT_PORT_TRIES: u16 = 128;
const REDIRECT_PORT_SEARCH_STRIDE: u16 = 241;

impl<O: Outbox> Pipeline<'_, O> {
    pub(super) fn is_local_service_session(&self, hit: SessionMatch) -> bool {
        let session = self.state.table.get(hit.slot);
        session.is_some_and(|it| is_opened_by_router(it) || is_redirected(&self.env.topology, it))
    }

    /// Passes a packet from a link to the local service at the other end of its session.
    ///
    /// Every punted packet must be addressed to a router address. For a session that the router opened, translation
    /// therefore restores only the service's port, and leaves the destination address unchanged.
    pub(super) fn deliver_to_local_service(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let mut leaving = session.translated_key(hit.direction);
        let service = match (is_opened_by_router(session), hit.direction) {
            (true, Direction::Reverse) => {
                leaving.dst.ip = session.key(hit.direction).dst.ip;
                Some(originating_local_service(session).ok_or(DropReason::NoService)?)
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
            Some(service) => self.punt_reply_to_service(service, interface, packet)?,
            None => self.punt_packet_for_router(interface, packet)?,
        };
        if !is_taken {
            return Err(DropReason::NoService);
        }
        self.update_session_unless_icmp_error(packet, hit, segment);
        Ok(Outcome::Consumed)
    }

    /// Translates a local service's packet as its session says, and sends it.
    pub(super) fn send_from_local_service(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let (hop, leaving) = (
            session.hop(hit.direction),
            session.translated_key(hit.direction),
        );
        let outcome = self.transmit_local_service_packet(packet, hop, &leaving)?;
        if outcome == Outcome::Sent {
            self.update_session_unless_icmp_error(packet, hit, segment);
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
        if let Some(elsewhere) = self.hand_to_shard(owner, packet, stage)? {
            return Ok(Some(elsewhere));
        }
        let hit = self.lookup_revalidated_session(key);
        let hit = hit
            .filter(|it| it.direction == Direction::Reverse && self.is_local_service_session(*it));
        let Some(hit) = hit else {
            // The session may still be on its previous shard.
            if env.shared.steering.is_migrating() {
                return Err(DropReason::SessionAwaited);
            }
            return Ok(None);
        };
        if self.is_owned_by_peer(hit) {
            return Err(DropReason::Standby);
        }
        packet.stage = stage;
        let segment = classify_tcp_segment(&packet.ip)?;
        self.send_from_local_service(packet, hit, segment).map(Some)
    }

    /// Allocates a source port for the new flow `key`, which is redirected to the router's endpoint `target`, and adds
    /// its keys to the alias table that steers translated flows to their shard. Returns the flow key of the service's
    /// replies.
    ///
    /// The source port always changes. The replies then have an entry in the alias table, which tells them apart from
    /// the service's other replies without a lookup on another shard.
    pub(super) fn allocate_redirect_reply_key(
        &self,
        key: &FlowKey,
        target: Endpoint,
    ) -> Result<FlowKey, DropReason> {
        if !matches!(key.protocol, Protocol::TCP | Protocol::UDP) {
            return Err(DropReason::UnsupportedProtocol);
        }
        let aliases = &self.env.shared.steering.flow_key_aliases;
        let inside = FlowKey {
            dst: target,
            ..*key
        };
        let count = REDIRECT_SOURCE_PORTS.end - REDIRECT_SOURCE_PORTS.start;
        let offset = |attempt| {
            key.src
                .port
                .wrapping_add(attempt * REDIRECT_PORT_SEARCH_STRIDE)
                % count
        };
        let reply = (0..REDIRECT_PORT_TRIES)
            .map(|attempt| Endpoint::new(key.src.ip, REDIRECT_SOURCE_PORTS.start + offset(attempt)))
            .filter(|source| *source != key.src)
            .map(|source| reply_key(&inside, source))
            .find(|reply| aliases.insert_if_absent(*reply, inside))
            .ok_or(DropReason::NatConflict)?;
        aliases.insert(*key, inside);
        Ok(reply)
    }

    fn update_session_unless_icmp_error(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) {
        if !matches!(packet.ip.payload, Payload::IcmpError(_)) {
            self.record_packet(packet, hit, segment);
        }
    }
}

/// Completes the checksum of `packet`, rewrites its flow to `leaving`, and updates its parsed headers.
pub(super) fn translate_packet(
    packet: &mut Packet<'_>,
    leaving: &FlowKey,
) -> Result<(), DropReason> {
    complete_checksum_and_unpad(packet)?;
    let ip = packet.ip;
    if let Payload::IcmpError(error) = ip.payload {
        // An error from a router on the path keeps its source.
        let is_from_peer = ip.src == error.quoted.key.dst.ip;
        let from = if is_from_peer { leaving.src.ip } else { ip.src };
        let (outer, quoted) = ((from, leaving.dst.ip), (leaving.dst, leaving.src));
        rewrite::translate_icmp_error(packet.frame, &ip, outer, quoted)?;
    } else {
        rewrite::translate(packet.frame, &ip, leaving.src, leaving.dst)?;
    }
    let Frame::Ip(translated) = parse(packet.frame)? else {
        return Err(DropReason::Malformed);
    };
    packet.ip = translated;
    Ok(())
}
