//! Rebuilds packets whose length changes: packets with metadata, ICMP echoes, and payloads that
//! start like metadata.

use session::table::{SessionMatch, Slot};
use svr::session_handshake::{Event, MetadataMessage};
use types::{Direction, DropReason, FlowKey, Protocol};
use wire::build::{TcpHeaderSource, rebuild_frame};
use wire::icmp::{self, ErrorCause};
use wire::svr::{EMPTY_METADATA, Header, TcpSeqAck, has_cookie};
use wire::{Payload, ipv6, udp};

use super::send::{PacketRoute, SIGNED_METADATA_TTL, tcp_numbers};
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::egress::EgressMode;
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::state::outbox::Outbox;

/// Metadata is added to a packet only if the result fits in this many bytes, the IPv6 minimum MTU (RFC 8200 §5).
/// Otherwise it is sent first in a separate packet, so metadata never causes fragmentation or an ICMP error.
const MAX_LEN_WITH_METADATA: usize = 1_280;

impl<O: Outbox> Pipeline<'_, O> {
    /// Rebuilds and sends a packet of an SVR session if it needs metadata, escaping or echo encapsulation. Returns
    /// `false` if the caller should translate it normally.
    pub(in crate::pipeline) fn try_send_rebuilt(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        mode: EgressMode,
    ) -> Result<bool, DropReason> {
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let is_echo = session.original_key().protocol.is_icmp();
        let via = egress_route(packet, mode, session.outgoing_key(hit.direction))?;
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
        let message = self.next_metadata(packet, hit, &via);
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
            self.send_escaped(packet, &via, size)?;
        }
        if let Some(path) = self.path_of(hit.slot).filter(|_| looks_signed) {
            path.count(PathCounter::FalsePositive);
        }
        Ok(is_echo || looks_signed)
    }

    /// Advances the handshake for a packet to the peer. Returns the metadata that the packet needs.
    pub(super) fn next_metadata(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        via: &PacketRoute,
    ) -> Option<MetadataMessage> {
        let is_syn =
            matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack());
        if is_syn && hit.direction == Direction::Forward {
            // A new SYN on the same ports: the responder may have removed the previous connection's session.
            let table = &mut self.state.table;
            table.update_peering(hit.slot, |it| it.remote = None);
            self.step_handshake(hit.slot, Event::Moved);
        }
        let message = self.step_handshake(hit.slot, Event::Sending);
        if let Some(message) = message
            && let Some(handshake) = self.state.table.handshake_mut(hit.slot)
            && let Some(separate) = handshake.out_of_band_message(message)
        {
            self.send_metadata_separately(packet, hit.slot, separate, via);
        }
        message
    }

    /// Updates the session and counters after a rebuilt packet was sent through `egress`, or only its duplicate was
    /// sent.
    pub(in crate::pipeline) fn finish_rebuilt_send(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        segment: Option<session::SegmentKind>,
        egress: Option<PortIndex>,
    ) -> Outcome {
        self.record_packet(packet, hit, segment);
        self.env.counters.forwarded.add(packet.volume().packets);
        self.report_first_packet(packet.ingress);
        if let Some(egress) = egress {
            self.report_first_packet(egress);
        }
        Outcome::Sent
    }

    /// Forwards the `data` that follows the metadata in a peer's packet.
    pub(super) fn forward_payload(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        data: core::ops::Range<usize>,
    ) -> Result<Outcome, DropReason> {
        let segment = crate::pipeline::session_lookup::tcp_segment(&packet.ip)?;
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let leaving = session.outgoing_key(hit.direction);
        if self.env.take_ping_response(packet, &leaving, data.start) {
            return Ok(Outcome::Consumed);
        }
        let mode = self.resolve_egress(packet, session.hop(hit.direction), leaving.dst.ip)?;
        if matches!(mode, EgressMode::AwaitingNeighbor) {
            return Ok(Outcome::Waiting);
        }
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
        via: &PacketRoute,
        data: &[u8],
    ) -> Result<(), DropReason> {
        verify_checksum(packet)?;
        let protocol = via.key.protocol;
        let is_request = direction == Direction::Forward;
        if protocol.is_icmp() && !icmp::is_echo(protocol, data, is_request) {
            return Err(DropReason::UnsolicitedIcmp);
        }
        self.send_payload(via, packet.ip.ttl - 1, as_single_segment(packet), data)
    }

    /// Sends metadata inside a packet if it fits, and otherwise in a separate packet before it. Returns whether the
    /// packet itself was sent.
    fn attach_metadata(
        &mut self,
        packet: &Packet<'_>,
        slot: Slot,
        message: MetadataMessage,
        via: &PacketRoute,
    ) -> Result<bool, DropReason> {
        if message != MetadataMessage::EnableMetadata {
            let of = (slot, self.path_of(slot).ok_or(DropReason::PeerDown)?);
            let (_, data) = packet.ip.split_l4(packet.frame);
            if is_single_packet(packet)
                && self.send_with_metadata(packet, of, message, via, data)?
            {
                return Ok(true);
            }
            if tcp_numbers(&packet.ip).is_none() {
                // A SYN with too much data is sent without the data, which the sender retransmits (RFC 7413 §4.2.2).
                return Ok(is_single_packet(packet)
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
        via: &PacketRoute,
    ) {
        let mode = if message == MetadataMessage::EnableMetadata {
            let peering = self.peer_session(slot).map(|(_, it)| it);
            let other = peering.and_then(|it| self.peers().usable_paths(it.peer.as_str()).next());
            other.and_then(|other| Some((other, self.out_of_band_route(other)?)))
        } else {
            self.path_of(slot).map(|path| (path, *via))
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
        via: &PacketRoute,
        data: &[u8],
    ) -> Result<bool, DropReason> {
        let (transport, _) = packet.ip.split_l4(packet.frame);
        let max_payload = MAX_LEN_WITH_METADATA
            .saturating_sub(ipv6::HEADER_LEN + transport.len().max(udp::HEADER_LEN));
        if data.len() >= max_payload {
            return Ok(false);
        }
        verify_checksum(packet)?;
        let header = Header {
            ttl: Some(packet.ip.ttl - 1),
            ..Header::default()
        };
        self.build_payload((slot, path), message, header, data)?;
        let payload = std::mem::take(&mut self.state.svr.payload_buffer);
        let fits = payload.len() <= max_payload;
        let segment = as_single_segment(packet);
        let sent = fits.then(|| self.send_payload(via, SIGNED_METADATA_TTL, segment, &payload));
        self.state.svr.payload_buffer = payload;
        if fits {
            path.count(PathCounter::MetadataAdded);
        }
        sent.transpose().map(|sent| sent.is_some())
    }

    /// Sends a packet's data in pieces of `size`, so that none starts like metadata. For TCP the first byte is sent
    /// separately; a datagram gets the escape marker.
    fn send_escaped(
        &mut self,
        packet: &Packet<'_>,
        via: &PacketRoute,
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
                self.check_added_length(packet, via, length, added)?;
                let escaped = [marker, piece].concat();
                self.send_payload(via, ttl, as_single_segment(packet), &escaped)?;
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
            self.send_payload(via, ttl, segment, rest.get(..length).unwrap_or_default())?;
            data_offset += length;
        }
        Ok(())
    }

    fn check_added_length(
        &mut self,
        packet: &Packet<'_>,
        via: &PacketRoute,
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

    pub(super) fn send_payload(
        &mut self,
        via: &PacketRoute,
        ttl: u8,
        segment: TcpHeaderSource<'_>,
        data: &[u8],
    ) -> Result<(), DropReason> {
        let frame = &mut self.state.frame_buffer;
        rebuild_frame(frame, &via.frame_parts(ttl, segment, data)).ok_or(DropReason::Malformed)?;
        self.out.transmit(via.egress, frame, Offload::None);
        Ok(())
    }
}

pub(super) fn egress_route(
    packet: &Packet<'_>,
    mode: EgressMode,
    key: FlowKey,
) -> Result<PacketRoute, DropReason> {
    match mode {
        EgressMode::Transmit {
            egress, dst, src, ..
        } => Ok(PacketRoute {
            egress,
            dst_mac: dst,
            src_mac: src,
            key,
            tcp_numbers: TcpSeqAck::default(),
            tos: packet.ip.tos,
        }),
        EgressMode::Hairpin(_) | EgressMode::AwaitingNeighbor => Err(DropReason::NoRoute),
    }
}

fn as_single_segment<'p>(packet: &'p Packet<'_>) -> TcpHeaderSource<'p> {
    TcpHeaderSource::Original {
        header: packet.ip.split_l4(packet.frame).0,
        data_offset: 0,
        is_last: true,
    }
}

/// Whether the packet is neither a fragment nor a GSO frame with several segments.
pub(super) fn is_single_packet(packet: &Packet<'_>) -> bool {
    let (_, data) = packet.ip.split_l4(packet.frame);
    packet.ip.fragment.is_none() && segment_size(packet, data) >= data.len()
}

/// The number of bytes of `data` in each packet on the wire: the segment size of a GSO frame, or else all of it. At
/// least 1.
pub(super) fn segment_size(packet: &Packet<'_>, data: &[u8]) -> usize {
    match packet.offload {
        Offload::Segments(segments) => usize::from(segments.size()),
        Offload::None | Offload::ChecksumMissing => data.len(),
    }
    .max(1)
}

/// Verifies the transport checksum before a packet is rebuilt, because the new checksum would hide corruption.
fn verify_checksum(packet: &Packet<'_>) -> Result<(), DropReason> {
    let is_offloaded = packet.offload != Offload::None;
    let is_intact = is_offloaded || packet.ip.has_valid_checksum(packet.frame);
    is_intact.then_some(()).ok_or(DropReason::BadChecksum)
}
