//! Relays a connection from one peer to another.
//!
//! ```text
//!  peer A ◄─► responder leg ◄─ the hosts' own packets ─► onward leg (initiator) ◄─► peer B
//! ```
//!
//! Each leg is an ordinary peer session, which moves and recovers on its own. Both are on one shard, and each has the
//! hosts' flow key of one direction, by which the other finds it. The policy applies to the responder leg, whose packets
//! open the onward one. If both hosts open a flow at once, two responder legs can form the pair.

use core::ops::Range;

use session::table::{Session, SessionMatch, Slot};
use session::{SegmentKind, ServiceRouting};
use svr::session_handshake::Event;
use types::{Direction, DropReason, FlowKey, Protocol, SvrRole};
use wire::build::{FrameParts, rebuild_frame};
use wire::icmp::ErrorCause;
use wire::packet::parse;
use wire::{Frame, Payload, build, icmp, rewrite};

use super::Peering;
use super::encapsulate::{original_tcp_header, verify_checksum};
use crate::io::port::Offload;
use crate::model::martian::check_source_not_martian;
use crate::pipeline::Outcome;
use crate::pipeline::packet::{Packet, classify_tcp_segment};
use crate::pipeline::revalidate::Revalidator;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::stats::sessions::Ending;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Relays a peer's packet that has neither metadata nor encryption.
    pub(super) fn relay_translated_packet(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
    ) -> Result<Outcome, DropReason> {
        let key = self.key_between_legs(hit)?;
        if key.protocol.is_icmp() {
            if packet.ip.fragment.is_some() {
                return Err(DropReason::TooBig);
            }
            let length = packet.ip.split_l4(packet.frame).1.len();
            return self.relay_payload(packet, hit, 0..length);
        }
        if packet.offload == Offload::ChecksumMissing {
            rewrite::complete_l4_checksum(packet.frame, &packet.ip)?;
            packet.offload = Offload::None;
        }
        rewrite::translate(packet.frame, &packet.ip, key.src, key.dst)?;
        self.relay_to_other_leg(packet, hit)
    }

    /// Relays the range `data` of the payload of a peer's unencrypted packet.
    pub(super) fn relay_payload(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        data: Range<usize>,
    ) -> Result<Outcome, DropReason> {
        verify_checksum(packet)?;
        let (key, ip) = (self.key_between_legs(hit)?, packet.ip);
        let data = ip.split_l4(packet.frame).1.get(data);
        let data = data.ok_or(DropReason::Malformed)?;
        let is_request = hit.direction == Direction::Forward;
        if key.protocol.is_icmp() && !icmp::is_echo(key.protocol, data, is_request) {
            return Err(DropReason::UnsolicitedIcmp);
        }
        let parts = FrameParts {
            dst_mac: ip.dst_mac,
            src_mac: ip.src_mac,
            key,
            tos: ip.tos,
            ttl: ip.ttl,
            tcp_header: original_tcp_header(packet),
            data,
        };
        let pool = &self.env.shared.buffer_pool;
        let mut frame = pool.copy_into_pooled_buffer(&[]);
        rebuild_frame(&mut frame, &parts).ok_or(DropReason::Malformed)?;
        let mut rebuilt = Packet {
            frame: &mut frame,
            ip,
            ingress: packet.ingress,
            offload: Offload::None,
            stage: packet.stage,
        };
        let outcome = self.relay_to_other_leg(&mut rebuilt, hit);
        pool.recycle(frame);
        outcome
    }

    /// Passes a packet from the leg `hit` to the other leg. Its frame must have the hosts' addresses again, and is parsed
    /// again. Only the other leg decrements the TTL.
    pub(super) fn relay_to_other_leg(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
    ) -> Result<Outcome, DropReason> {
        let key = self.key_between_legs(hit)?;
        let Frame::Ip(ip) = parse(packet.frame)? else {
            return Err(DropReason::Malformed);
        };
        let mut packet = Packet {
            frame: &mut *packet.frame,
            ip,
            ingress: packet.ingress,
            offload: packet.offload,
            stage: PipelineStage::Relayed(key),
        };
        let is_error = matches!(ip.payload, Payload::IcmpError(_));
        let segment = classify_tcp_segment(&ip)?;
        let other = match self.find_other_leg(hit.slot, &key)? {
            Some(other) => other,
            None if is_error => return Err(DropReason::UnsolicitedIcmp),
            None => self.open_onward_leg(hit.slot, segment)?,
        };
        if !is_error {
            self.sessions.record_packet(self.env, &packet, hit, segment);
        }
        self.send_on_leg(&mut packet, other)
    }

    /// Sends a packet of the flow `key` to the peer of the leg that has this key. No other kind of session can get it.
    pub(in crate::pipeline) fn send_relayed_packet(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let table = &self.sessions.table;
        let is_leg = |hit: &SessionMatch| {
            let session = table.get(hit.slot);
            session.is_some_and(|it| it.is_relayed() && it.goes_to_peer(hit.direction))
        };
        let hit = table.lookup(key).filter(is_leg);
        let hit = hit.ok_or(DropReason::NoRoute)?;
        if self.sessions.is_owned_by_peer(self.env, hit) {
            return Err(DropReason::Standby);
        }
        self.send_on_leg(packet, hit)
    }

    /// Sends an ICMP error about a relayed packet of the flow `key` back through the leg that it came from.
    pub(super) fn send_icmp_error_through_leg(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        cause: ErrorCause,
    ) -> Option<Outcome> {
        build::check_icmp_error_allowed(packet.frame, &packet.ip).ok()?;
        let ingress = self.env.topology.interface(packet.ingress)?;
        // A router that tunnels IPv6 over IPv4 may have no IPv6 address, and must still report its MTU.
        let own = ingress.source_for(packet.ip.src).map(|it| it.ip);
        let own = own.filter(|it| check_source_not_martian(*it).is_ok());
        let source = own.unwrap_or(packet.ip.dst);
        self.output
            .errors()
            .may_send_icmp_error(packet)
            .then_some(())?;
        let mut frame = Vec::new();
        build::icmp_error(&mut frame, packet.frame, &packet.ip, cause, source).ok()?;
        let Frame::Ip(ip) = parse(&frame).ok()? else {
            return None;
        };
        let mut error = Packet {
            frame: &mut frame,
            ip,
            ingress: packet.ingress,
            offload: Offload::None,
            stage: PipelineStage::Relayed(key.reversed()),
        };
        self.send_relayed_packet(&mut error, &key.reversed()).ok()
    }

    /// Whether the missing leg for the flow `key` may still come from its peer, or from another shard.
    pub(super) fn may_missing_leg_arrive(&self, key: &FlowKey) -> bool {
        self.env.shared.steering.is_migrating() || self.env.may_peer_restore_flow(key)
    }

    fn key_between_legs(&self, hit: SessionMatch) -> Result<FlowKey, DropReason> {
        let session = self.sessions.matched(hit.slot)?;
        Ok(session.translated_key(hit.direction))
    }

    fn send_on_leg(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
    ) -> Result<Outcome, DropReason> {
        if let Payload::IcmpError(error) = packet.ip.payload {
            return self.forward_icmp_error_of_session(packet, &error, hit);
        }
        let segment = classify_tcp_segment(&packet.ip)?;
        self.forward(packet, hit, segment)
    }

    /// Finds the leg that continues the flow `key` of the leg in `slot`. Ends an outdated session that has the key, and
    /// fails if any other has it.
    fn find_other_leg(
        &mut self,
        slot: Slot,
        key: &FlowKey,
    ) -> Result<Option<SessionMatch>, DropReason> {
        let Some(other) =
            Revalidator::new(self.svr).lookup_revalidated_session(self.sessions, self.output, key)
        else {
            return Ok(None);
        };
        let table = &self.sessions.table;
        let both = table.get(slot).zip(table.get(other.slot));
        let (own, holder) = both.ok_or(DropReason::NoRoute)?;
        if holder.goes_to_peer(other.direction) && self.are_legs_of_one_connection(own, holder) {
            return Ok(Some(other));
        }
        // The holder is the onward leg of an earlier responder leg, or was rebuilt as if its source were on the Internet.
        let is_outdated = !own.is_onward_leg()
            && holder.goes_to_peer(Direction::Forward)
            && holder.original_key() == *key
            && (holder.is_onward_leg()
                || self.env.decider().is_outside_internal_networks(key.src.ip));
        if !is_outdated {
            return Err(DropReason::WaypointConflict);
        }
        self.sessions
            .end_session(self.output, other.slot, Ending::Replaced);
        Ok(None)
    }

    fn are_legs_of_one_connection(&self, own: &Session, other: &Session) -> bool {
        let peers = [own, other].map(|it| it.svr_state().map(|it| &it.peering.peer));
        let are_both_responders = !own.is_onward_leg() && !other.is_onward_leg();
        other.is_relayed()
            && matches!(peers, [Some(one), Some(another)] if one != another)
            && (other.is_encrypted() || !self.is_encrypted_service(own.service()))
            && (are_both_responders || own.tenant() == other.tenant())
    }

    /// Opens the onward leg for a packet of the leg in `slot`, if that is a responder.
    fn open_onward_leg(
        &mut self,
        slot: Slot,
        segment: Option<SegmentKind>,
    ) -> Result<SessionMatch, DropReason> {
        let (session, peering) = self
            .sessions
            .peer_session(slot)
            .ok_or(DropReason::NoRoute)?;
        let (context, is_established) = (peering.context, session.is_established());
        if peering.end == SvrRole::Initiator
            || is_established && self.may_missing_leg_arrive(&context)
        {
            return Err(DropReason::SessionAwaited);
        }
        // What has arrived encrypted leaves encrypted, even if this router's service has no `security`.
        let was_encrypted = session.is_encrypted();
        self.sessions
            .make_room_for_onward_leg(self.output, &context)?;
        // The eviction may have taken the responder leg itself.
        let origin = self.origin_of_relayed_flow(&context);
        let origin = origin.ok_or(DropReason::SessionTableFull)?;
        let decider = self.env.decider().for_session(origin.peers());
        let (verdict, _) = decider.decide_svr_flow(&origin.ingress(), &context, None)?;
        let ServiceRouting::SvrPeers(preference) = verdict.service_routing else {
            return Err(DropReason::NoRoute);
        };
        let preference = origin.peers().without_origin(preference);
        let encryption = self.encryption_of_service(verdict.service, was_encrypted);
        let setup =
            self.setup_initiator_session(&context, &preference, encryption, origin.reverse)?;
        let is_in_udp = setup.reverse.protocol == Protocol::UDP;
        let is_tcp = context.protocol == Protocol::TCP;
        let first = segment.or(is_tcp.then_some(SegmentKind::Ack));
        let slot = self
            .sessions
            .insert_session(self.env, setup, &verdict, first)?;
        // The client may send nothing more until the server has, so the context must be retransmitted.
        if is_established && is_in_udp {
            self.step_handshake(slot, Event::DatagramSessionMoved);
        }
        let direction = Direction::Forward;
        Ok(SessionMatch { slot, direction })
    }
}
