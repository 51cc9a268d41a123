//! Rebuilds packets whose length changes: packets with metadata, ICMP echoes, and payloads that
//! start like metadata.

use session::table::{SessionMatch, Slot};
use svr::session_handshake::{Event, MetadataMessage};
use types::{Direction, DropReason, FlowKey, Protocol};
use wire::build::{TcpHeaderSource, rebuild_frame};
use wire::icmp::ErrorCause;
use wire::svr::{EMPTY_METADATA, Header, TcpSeqAck, has_cookie};
use wire::{Payload, icmp, ipv6, udp};

use super::Peering;
use super::send::{EgressAndHeaders, SIGNED_METADATA_TTL, tcp_numbers};
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::Outcome;
use crate::pipeline::output::egress::EgressAction;
use crate::pipeline::packet::{Packet, classify_tcp_segment};
use crate::state::outbox::Outbox;

/// Metadata is added to a packet only if the result fits in this many bytes, the IPv6 minimum MTU (RFC 8200 §5).
/// Otherwise it is sent first in a separate packet, so metadata never causes fragmentation or an ICMP error.
const MAX_PACKET_LEN_WITH_METADATA: usize = 1_280;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Rebuilds and sends a packet of an SVR session if it needs metadata, escaping or echo encapsulation. Returns
    /// `false` if the caller should translate it normally.
    pub(super) fn try_send_rebuilt(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        mode: EgressAction,
    ) -> Result<bool, DropReason> {
        let session = self.sessions.matched(hit.slot)?;
        let is_echo = session.original_key().protocol.is_icmp();
        let via = egress_route(packet, mode, session.translated_key(hit.direction))?;
        let (_, data) = packet.ip.split_l4(packet.frame);
        if is_echo && packet.ip.fragment.is_some() {
            return Err(DropReason::TooBig);
        }
        if !session.goes_to_peer(hit.direction) {
            if is_echo {
                self.deliver_payload(packet, hit.direction, &via, data)?;
            }
            return Ok(is_echo);
        }
        let message = self.step_handshake_for_packet(packet, hit, &via);
        let is_sent = match (message, self.duplicate_path_of(hit.slot)) {
            (message, Some(second)) => {
                if let Some(message) = message {
                    self.send_metadata_separately(packet, hit.slot, message, &via);
                }
                self.send_with_duplicate(packet, hit.slot, (&via, second))?
            }
            (Some(message), None) => self.attach_metadata(packet, hit.slot, message, &via)?,
            (None, None) => false,
        };
        if is_sent {
            return Ok(true);
        }
        let size = segment_size(packet, data);
        let looks_signed = packet.ip.fragment.is_none() && data.chunks(size).any(has_cookie);
        if is_echo || looks_signed {
            self.escape_cookie_and_send(packet, &via, size)?;
        }
        if let Some(path) = self.path_of_session(hit.slot).filter(|_| looks_signed) {
            path.increment_counter(PathCounter::FalsePositive);
        }
        Ok(is_echo || looks_signed)
    }

    /// Advances the handshake for a packet to the peer. Returns the metadata that the packet needs.
    pub(super) fn step_handshake_for_packet(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        via: &EgressAndHeaders,
    ) -> Option<MetadataMessage> {
        let is_syn =
            matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack());
        if is_syn && hit.direction == Direction::Forward {
            // A new SYN on the same ports: the responder may have removed the previous connection's session.
            let table = &mut self.sessions.table;
            table.update_replicated_svr_info(hit.slot, |it| it.remote = None);
            self.step_handshake(hit.slot, Event::Moved);
        }
        let message = self.step_handshake(hit.slot, Event::Sending);
        if let Some(message) = message
            && let Some(handshake) = self.sessions.table.handshake_mut(hit.slot)
            && let Some(separate) = handshake.extra_out_of_band_message(message)
        {
            self.send_metadata_separately(packet, hit.slot, separate, via);
        }
        message
    }

    /// Updates the session and counters after a rebuilt packet was sent through `egress`, or only its duplicate was
    /// sent.
    pub(super) fn finish_rebuilt_send(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        segment: Option<session::SegmentKind>,
        egress: Option<PortIndex>,
    ) -> Outcome {
        self.sessions.record_packet(self.env, packet, hit, segment);
        self.env
            .counters
            .packets_forwarded
            .add(packet.volume().packets);
        self.output.report_first_packet_of_epoch(packet.ingress);
        if let Some(egress) = egress {
            self.output.report_first_packet_of_epoch(egress);
        }
        Outcome::Sent
    }

    pub(super) fn forward_data_after_metadata(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        data: core::ops::Range<usize>,
    ) -> Result<Outcome, DropReason> {
        let segment = classify_tcp_segment(&packet.ip)?;
        let session = self.sessions.matched(hit.slot)?;
        if session.relays(hit.direction) {
            return self.relay_payload(packet, hit, data);
        }
        let leaving = session.translated_key(hit.direction);
        if self.env.consume_ping_response(packet, &leaving, data.start) {
            return Ok(Outcome::Consumed);
        }
        let mode = self.resolve_egress(packet, session.hop(hit.direction), leaving.dst.ip)?;
        if matches!(mode, EgressAction::AwaitingNeighbor) {
            return Ok(Outcome::Waiting);
        }
        self.enforce_path_mtu(packet, hit)?;
        self.output
            .apply_session_marking(&mut self.sessions.table, packet, hit)?;
        let via = egress_route(packet, mode, leaving)?;
        let (_, payload) = packet.ip.split_l4(packet.frame);
        let data = payload.get(data).ok_or(DropReason::Malformed)?;
        self.deliver_payload(packet, hit.direction, &via, data)?;
        Ok(self.finish_rebuilt_send(packet, hit, segment, Some(via.egress)))
    }

    fn deliver_payload(
        &mut self,
        packet: &Packet<'_>,
        direction: Direction,
        via: &EgressAndHeaders,
        data: &[u8],
    ) -> Result<(), DropReason> {
        verify_checksum(packet)?;
        let protocol = via.key.protocol;
        let is_request = direction == Direction::Forward;
        if protocol.is_icmp() && !icmp::is_echo(protocol, data, is_request) {
            return Err(DropReason::UnsolicitedIcmp);
        }
        self.build_and_send_frame(via, packet.ip.ttl - 1, original_tcp_header(packet), data)
    }

    /// Sends metadata inside a packet if it fits, and otherwise in a separate packet before it. Returns whether the
    /// packet itself was sent.
    fn attach_metadata(
        &mut self,
        packet: &Packet<'_>,
        slot: Slot,
        message: MetadataMessage,
        via: &EgressAndHeaders,
    ) -> Result<bool, DropReason> {
        if message != MetadataMessage::EnableMetadata {
            let of = (
                slot,
                self.path_of_session(slot).ok_or(DropReason::PeerDown)?,
            );
            let (_, data) = packet.ip.split_l4(packet.frame);
            if is_neither_fragment_nor_gso(packet)
                && self.send_with_metadata(packet, of, message, via, data)?
            {
                return Ok(true);
            }
            if tcp_numbers(&packet.ip).is_none() {
                // A SYN with too much data is sent without the data, which the sender retransmits (RFC 7413 §4.2.2).
                return Ok(is_neither_fragment_nor_gso(packet)
                    && self.send_with_metadata(packet, of, message, via, &[])?);
            }
        }
        self.send_metadata_separately(packet, slot, message, via);
        Ok(false)
    }

    /// Sends metadata in a separate packet: on the session's waypoints, or out of band if it reports that they are
    /// unusable.
    pub(super) fn send_metadata_separately(
        &mut self,
        packet: &Packet<'_>,
        slot: Slot,
        message: MetadataMessage,
        via: &EgressAndHeaders,
    ) {
        let mode = if message == MetadataMessage::EnableMetadata {
            let peering = self.sessions.peer_session(slot).map(|(_, it)| it);
            let other = peering.and_then(|it| self.peers().usable_paths(it.peer.as_str()).next());
            other.and_then(|other| Some((other, self.out_of_band_route(other)?)))
        } else {
            self.path_of_session(slot).map(|path| (path, *via))
        };
        if let Some(((path, mut via), numbers)) = mode.zip(tcp_numbers(&packet.ip)) {
            via.tcp_numbers = numbers;
            self.send_metadata((slot, path), message, &via);
        }
    }

    /// Sends a packet with metadata in front of `data`. Returns `false` if that would be too large.
    pub(super) fn send_with_metadata(
        &mut self,
        packet: &Packet<'_>,
        (slot, path): (Slot, &PathSnapshot),
        message: MetadataMessage,
        via: &EgressAndHeaders,
        data: &[u8],
    ) -> Result<bool, DropReason> {
        let (transport, _) = packet.ip.split_l4(packet.frame);
        let max_payload = MAX_PACKET_LEN_WITH_METADATA
            .saturating_sub(ipv6::HEADER_LEN + transport.len().max(udp::HEADER_LEN));
        if data.len() >= max_payload {
            return Ok(false);
        }
        verify_checksum(packet)?;
        let header = Header {
            original_ttl: Some(packet.ip.ttl - 1),
            ..Header::default()
        };
        self.build_payload((slot, path), message, header, data)?;
        let payload = std::mem::take(&mut self.svr.payload_buffer);
        let fits = payload.len() <= max_payload;
        let segment = original_tcp_header(packet);
        let sent =
            fits.then(|| self.build_and_send_frame(via, SIGNED_METADATA_TTL, segment, &payload));
        self.svr.payload_buffer = payload;
        if fits {
            path.increment_counter(PathCounter::MetadataAdded);
        }
        sent.transpose().map(|sent| sent.is_some())
    }

    /// Sends a packet's data in pieces of at most `size` bytes, and escapes each piece that starts with the SVR
    /// metadata cookie, so that the peer does not parse it as metadata. For TCP, the piece's first byte is sent in a
    /// segment of its own. A datagram gets empty metadata in front of it.
    fn escape_cookie_and_send(
        &mut self,
        packet: &Packet<'_>,
        via: &EgressAndHeaders,
        size: usize,
    ) -> Result<(), DropReason> {
        verify_checksum(packet)?;
        let (header, data) = packet.ip.split_l4(packet.frame);
        let ttl = packet.ip.ttl - 1;
        if via.key.protocol != Protocol::TCP {
            for piece in data.chunks(size) {
                let marker: &[u8] = if has_cookie(piece) {
                    &EMPTY_METADATA
                } else {
                    &[]
                };
                let added = marker.len() + udp::HEADER_LEN - header.len();
                let length = packet.ip.ip_len() - data.len() + piece.len();
                self.check_mtu_with_overhead(packet, via, length, added)?;
                let escaped = [marker, piece].concat();
                self.build_and_send_frame(via, ttl, original_tcp_header(packet), &escaped)?;
            }
            return Ok(());
        }
        let mut data_offset = 0;
        while let Some(rest) = data.get(data_offset..).filter(|rest| !rest.is_empty()) {
            let length = if has_cookie(rest) {
                1
            } else {
                size.min(rest.len())
            };
            let segment = TcpHeaderSource::Original {
                header,
                data_offset,
                is_last: length == rest.len(),
            };
            self.build_and_send_frame(via, ttl, segment, rest.get(..length).unwrap_or_default())?;
            data_offset += length;
        }
        Ok(())
    }

    fn check_mtu_with_overhead(
        &mut self,
        packet: &Packet<'_>,
        via: &EgressAndHeaders,
        length: usize,
        added: usize,
    ) -> Result<(), DropReason> {
        let egress = self.env.topology.interface(via.egress);
        let mtu = usize::from(egress.map_or(0, |it| it.plan.mtu)).saturating_sub(added);
        if length <= mtu {
            return Ok(());
        }
        let mtu = u16::try_from(mtu).unwrap_or(u16::MAX);
        self.send_icmp_error(packet, ErrorCause::TooBig { mtu });
        Err(DropReason::TooBig)
    }

    fn build_and_send_frame(
        &mut self,
        via: &EgressAndHeaders,
        ttl: u8,
        segment: TcpHeaderSource<'_>,
        data: &[u8],
    ) -> Result<(), DropReason> {
        let frame = &mut *self.output.frame_buffer;
        rebuild_frame(frame, &via.frame_parts(ttl, segment, data)).ok_or(DropReason::Malformed)?;
        self.output.transmit_built_frame(via.egress);
        Ok(())
    }
}

pub(super) fn egress_route(
    packet: &Packet<'_>,
    mode: EgressAction,
    key: FlowKey,
) -> Result<EgressAndHeaders, DropReason> {
    match mode {
        EgressAction::Transmit {
            egress, dst, src, ..
        } => Ok(EgressAndHeaders {
            egress,
            dst_mac: dst,
            src_mac: src,
            key,
            tcp_numbers: TcpSeqAck::default(),
            tos: packet.ip.tos,
        }),
        EgressAction::Hairpin(_) | EgressAction::AwaitingNeighbor => Err(DropReason::NoRoute),
    }
}

pub(super) fn original_tcp_header<'p>(packet: &'p Packet<'_>) -> TcpHeaderSource<'p> {
    TcpHeaderSource::Original {
        header: packet.ip.split_l4(packet.frame).0,
        data_offset: 0,
        is_last: true,
    }
}

pub(super) fn is_neither_fragment_nor_gso(packet: &Packet<'_>) -> bool {
    let (_, data) = packet.ip.split_l4(packet.frame);
    packet.ip.fragment.is_none() && segment_size(packet, data) >= data.len()
}

/// The number of bytes of `data` in each packet on the wire: the segment size of a GSO frame, or else all of it. At
/// least 1.
pub(super) fn segment_size(packet: &Packet<'_>, data: &[u8]) -> usize {
    match packet.offload {
        Offload::Segments(segments) => usize::from(segments.segment_payload_bytes()),
        Offload::None | Offload::ChecksumMissing => data.len(),
    }
    .max(1)
}

/// Verifies the transport checksum before a packet is rebuilt, because the new checksum would hide corruption.
pub(super) fn verify_checksum(packet: &Packet<'_>) -> Result<(), DropReason> {
    let is_offloaded = packet.offload != Offload::None;
    let is_intact = is_offloaded || packet.ip.has_valid_checksum(packet.frame);
    is_intact.then_some(()).ok_or(DropReason::BadChecksum)
}
