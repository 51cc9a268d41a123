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
use super::punt::finalize_frame;
use super::session_lookup::tcp_segment;
use super::{Outcome, Packet, Pipeline};
use crate::model::plan::Interface;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::router_sessions::{is_outbound, is_redirected, outbound_service};
use crate::state::steering::SteeringMode;

/// The source ports of redirected flows, as the local service sees them. They are below the ephemeral ports of common
/// hosts, whose direct requests to the service have no session.
const REDIRECT_PORTS: Range<u16> = 1_024..32_768;
/// The number of source ports tried for a redirected flow, `REDIRECT_PORT_STEP` apart.
const REDIRECT_PORT_TRIES: u16 = 128;
const REDIRECT_PORT_STEP: u16 = 241;

impl<O: Outbox> Pipeline<'_, O> {
    /// Whether one end of the session is a service of the router.
    pub(super) fn has_local_end(&self, hit: SessionMatch) -> bool {
        let session = self.state.table.get(hit.slot);
        session.is_some_and(|it| is_outbound(it) || is_redirected(&self.env.topology, it))
    }

    /// Passes a packet from a link to the local service at the other end of its session.
    ///
    /// The packet is addressed to a router address, as all punted packets are. An outbound session therefore restores
    /// only the service's port.
    pub(super) fn deliver_in_session(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let mut leaving = session.outgoing_key(hit.direction);
        let service = match (is_outbound(session), hit.direction) {
            (true, Direction::Reverse) => {
                leaving.dst.ip = session.key(hit.direction).dst.ip;
                Some(outbound_service(session).ok_or(DropReason::NoService)?)
            }
            (false, Direction::Forward) if session.hop(hit.direction).is_unrouted() => {
                return Err(DropReason::NoRoute);
            }
            (false, Direction::Forward) => None,
            (true, Direction::Forward) | (false, Direction::Reverse) => {
                return Err(DropReason::MartianSource);
            }
        };
        translate_packet(packet, &leaving)?;
        let is_taken = match service {
            Some(service) => self.punt_to_service(service, interface, packet)?,
            None => self.punt_local(interface, packet)?,
        };
        if !is_taken {
            return Err(DropReason::NoService);
        }
        self.record_unless_error(packet, hit, segment);
        Ok(Outcome::Consumed)
    }

    /// Translates a local service's packet as its session says, and sends it.
    pub(super) fn send_in_session(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let (hop, leaving) = (
            session.hop(hit.direction),
            session.outgoing_key(hit.direction),
        );
        let outcome = self.transmit_local(packet, hop, &leaving)?;
        if outcome == Outcome::Sent {
            self.record_unless_error(packet, hit, segment);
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
        let Some(inside) = env.shared.steering.aliases.get(key) else {
            return Ok(None);
        };
        let owner = env
            .shared
            .steering
            .owner_shard(&inside, SteeringMode::Inside);
        if let Some(elsewhere) = self.hand_to_shard(owner, packet, stage)? {
            return Ok(Some(elsewhere));
        }
        let hit = self.lookup_current_session(key);
        let hit = hit.filter(|it| it.direction == Direction::Reverse && self.has_local_end(*it));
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
        let segment = tcp_segment(&packet.ip)?;
        self.send_in_session(packet, hit, segment).map(Some)
    }

    /// Claims the steering aliases of the new flow `key`, which is redirected to the router's endpoint `target`, and
    /// returns the flow key of the service's replies.
    ///
    /// The source port always changes. The replies then have an alias, by which they are told apart from the service's
    /// other replies without a lookup on another shard.
    pub(super) fn allocate_redirect(
        &self,
        key: &FlowKey,
        target: Endpoint,
    ) -> Result<FlowKey, DropReason> {
        if !matches!(key.protocol, Protocol::TCP | Protocol::UDP) {
            return Err(DropReason::UnsupportedProtocol);
        }
        let aliases = &self.env.shared.steering.aliases;
        let inside = FlowKey {
            dst: target,
            ..*key
        };
        let count = REDIRECT_PORTS.end - REDIRECT_PORTS.start;
        let offset = |attempt| key.src.port.wrapping_add(attempt * REDIRECT_PORT_STEP) % count;
        let reply = (0..REDIRECT_PORT_TRIES)
            .map(|attempt| Endpoint::new(key.src.ip, REDIRECT_PORTS.start + offset(attempt)))
            .filter(|source| *source != key.src)
            .map(|source| reply_key(&inside, source))
            .find(|reply| aliases.insert_if_absent(*reply, inside))
            .ok_or(DropReason::NatConflict)?;
        aliases.insert(*key, inside);
        Ok(reply)
    }

    /// Counts a packet in its session. An ICMP error does not refresh the session.
    fn record_unless_error(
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
    finalize_frame(packet)?;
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
