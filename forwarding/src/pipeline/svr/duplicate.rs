//! Implements `session-resiliency packet-duplication`. Each datagram gets a sequence number, and a
//! copy is sent out of band on a second path. The peer delivers the first to arrive.

use core::ops::Range;

use session::table::{SessionMatch, Slot};
use svr::session_handshake::{MessageTimestamp, MetadataMessage};
use svr::{PathFailoverMode, PathPreference};
use types::peering::PathId;
use types::{DropReason, FlowKey, Hop, Protocol};
use wire::svr::{Capabilities, TcpSeqAck};

use super::Peering;
use super::encapsulate::is_neither_fragment_nor_gso;
use super::send::EgressAndHeaders;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::Outcome;
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

impl<'a, O: Outbox> Peering<'a, '_, O> {
    /// Chooses the path for a session's duplicates, if duplication applies: the best path other than `first` to the
    /// same peer.
    pub(super) fn choose_duplicate_path(
        &self,
        preference: &PathPreference,
        context: &FlowKey,
        first: &PathSnapshot,
    ) -> Option<PathId> {
        if preference.resiliency != PathFailoverMode::PacketDuplication
            || context.protocol == Protocol::TCP
        {
            return None;
        }
        let is_candidate = |it: &PathSnapshot| {
            it.plan.peer == first.plan.peer
                && it.plan.local_ip.is_ipv4() == first.plan.local_ip.is_ipv4()
                && !it.plan.is_same_path(&first.plan)
                && it.state.capabilities.has(Capabilities::PACKET_DUPLICATION)
        };
        self.best_path(preference, context, is_candidate)
            .map(PathSnapshot::id)
    }

    /// The current path for a session's duplicates. `None` until the peer has replied, because it could not match
    /// duplicates to the session before that.
    pub(super) fn duplicate_path_of(&self, slot: Slot) -> Option<&'a PathSnapshot> {
        let (_, peering) = self.sessions.peer_session(slot)?;
        let id = peering.remote.and(peering.duplicate_path)?;
        let mut paths = self.peers().usable_paths(peering.peer.as_str());
        paths.find(|it| it.id() == id)
    }

    /// Sends a packet on the session's own path and a duplicate on the `second` path. Returns `false`, having sent
    /// nothing, if a sequence number does not fit.
    pub(super) fn send_with_duplicate(
        &mut self,
        packet: &Packet<'_>,
        slot: Slot,
        (route, second): (&EgressAndHeaders, &PathSnapshot),
    ) -> Result<bool, DropReason> {
        let first = self.path_of_session(slot).ok_or(DropReason::PeerDown)?;
        let message = self.next_sequence_number(slot)?;
        let (_, data) = packet.ip.split_l4(packet.frame);
        if !(is_neither_fragment_nor_gso(packet)
            && self.send_with_metadata(packet, (slot, first), message, route, data)?)
        {
            second.increment_counter(PathCounter::TooBigToDuplicate);
            return Ok(false);
        }
        self.send_duplicate(packet, (slot, second), message)?;
        Ok(true)
    }

    /// Sends only the duplicate of a packet whose own next `hop` is unusable or unresolved. Returns whether it was
    /// sent.
    pub(super) fn try_send_duplicate_only(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        hop: Hop,
    ) -> Result<bool, DropReason> {
        let Some(second) = self.duplicate_path_of(hit.slot) else {
            return Ok(false);
        };
        let session = self.sessions.matched(hit.slot)?;
        let may_go = session.goes_to_peer(hit.direction)
            && packet.ip.ttl > 1
            && is_neither_fragment_nor_gso(packet);
        let numbers = TcpSeqAck::default();
        if !may_go || !hop.is_awaiting_route() && self.in_band_route(hit.slot, numbers).is_some() {
            return Ok(false);
        }
        let message = self.next_sequence_number(hit.slot)?;
        self.send_duplicate(packet, (hit.slot, second), message)
    }

    fn next_sequence_number(&mut self, slot: Slot) -> Result<MetadataMessage, DropReason> {
        let sequence = self.sessions.table.duplication_sequence(slot);
        let sequence = sequence.ok_or(DropReason::NoRoute)?;
        let number = sequence.next_number(self.env.unix_ms);
        Ok(MetadataMessage::SequenceNumber(number))
    }

    fn send_duplicate(
        &mut self,
        packet: &Packet<'_>,
        (slot, second): (Slot, &PathSnapshot),
        message: MetadataMessage,
    ) -> Result<bool, DropReason> {
        let Some(out_of_band) = self.out_of_band_route(second) else {
            return Ok(false);
        };
        let ((_, data), tos) = (packet.ip.split_l4(packet.frame), packet.ip.tos);
        let route = EgressAndHeaders { tos, ..out_of_band };
        let is_sent = self.send_with_metadata(packet, (slot, second), message, &route, data)?;
        if is_sent {
            second.increment_counter(PathCounter::Duplicated);
        }
        Ok(is_sent)
    }

    /// Forwards the `data` of a peer's packet, unless a packet with the same sequence `number` was already forwarded.
    pub(super) fn forward_unless_duplicate(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        (number, stamp): (u64, MessageTimestamp),
        data: Range<usize>,
    ) -> Result<Outcome, DropReason> {
        let sequence = self.sessions.table.duplication_sequence(hit.slot);
        if !sequence.is_some_and(|it| it.is_new(number, stamp)) {
            if let Some(path) = self.path_of_session(hit.slot) {
                path.increment_counter(PathCounter::DuplicateEliminated);
            }
            return Ok(Outcome::Consumed);
        }
        let outcome = self.forward_data_after_metadata(packet, hit, data)?;
        // A packet that is queued for its neighbour passes here again, so it is recorded only once sent.
        if outcome == Outcome::Sent
            && let Some(sequence) = self.sessions.table.duplication_sequence(hit.slot)
        {
            sequence.mark_delivered(number, stamp);
        }
        Ok(outcome)
    }
}
