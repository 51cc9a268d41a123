//! Rebuilds packets whose length changes: packets with metadata, ICMP echoes, and payloads that
//! start like metadata.

use session::table::{Hit, Slot};
use svr::dialogue::{Event, Say};
use types::{Direction, DropReason, FlowKey, Protocol};
use wire::build::{Segment, remake};
use wire::icmp::{self, Cause};
use wire::svr::{Header, MARKER, Numbers, has_cookie};
use wire::{Payload, ipv6, udp};

use super::send::{Channel, SIGNED_TTL, numbers};
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::peers::{Count, KnownPath};
use crate::pipeline::egress::EgressMode;
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::state::outbox::Outbox;

/// A packet is given metadata if it stays within what every path carries (RFC 8200 §5). Else the metadata goes before it in a
/// packet of its own: nothing is ever fragmented for it, and no sender is told to send less.
const ROOMY: usize = 1_280;

impl<O: Outbox> Pipeline<'_, O> {
    /// A packet without metadata of a session that has a peer, which may go on by `way`. Says whether it has been sent in
    /// another form; if not, it is to be translated like any other.
    pub(in crate::pipeline) fn sends_rebuilt(
        &mut self,
        packet: &Packet<'_>,
        hit: Hit,
        way: EgressMode,
    ) -> Result<bool, DropReason> {
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let is_echo = session.context().protocol.is_icmp();
        let by = channel(packet, way, session.outgoing(hit.direction))?;
        let (_, data) = packet.ip.split(packet.frame);
        if is_echo && packet.ip.fragment.is_some() {
            return Err(DropReason::TooBig);
        }
        if !session.goes_to_peer(hit.direction) {
            if is_echo {
                self.deliver(packet, hit.direction, &by, data)?;
            }
            return Ok(is_echo);
        }
        let say = self.next_metadata(packet, hit, &by);
        let has_gone = match (say, self.second_of(hit.slot)) {
            (say, Some(second)) => {
                if let Some(say) = say {
                    self.say_before(packet, hit.slot, say, &by);
                }
                self.send_twice(packet, hit.slot, (&by, second))?
            }
            (Some(say), None) => self.attach(packet, hit.slot, say, &by)?,
            (None, None) => false,
        };
        if has_gone {
            return Ok(true);
        }
        let size = piece_size(packet, data);
        let looks_signed = packet.ip.fragment.is_none() && data.chunks(size).any(has_cookie);
        if is_echo || looks_signed {
            self.disguise(packet, &by, size)?;
        }
        if let Some(path) = self.path_of(hit.slot).filter(|_| looks_signed) {
            path.tally.count(Count::FalsePositive);
        }
        Ok(is_echo || looks_signed)
    }

    /// Advances the handshake for a packet to the peer. Returns the metadata that the packet needs.
    pub(super) fn next_metadata(
        &mut self,
        packet: &Packet<'_>,
        hit: Hit,
        by: &Channel,
    ) -> Option<Say> {
        let is_syn =
            matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack());
        if is_syn && hit.direction == Direction::Forward {
            // The same ports once more: the responder may have forgotten the former connection.
            self.state
                .table
                .amend(hit.slot, |peering| peering.far = None);
            self.converse(hit.slot, Event::Moved);
        }
        let say = self.converse(hit.slot, Event::Sending);
        if let Some(beside) = say.and_then(|it| self.state.table.dialogue(hit.slot)?.beside(it)) {
            self.say_before(packet, hit.slot, beside, by);
        }
        say
    }

    /// A packet of a session has been sent in another form: by `egress`, or only its copy by another way.
    pub(in crate::pipeline) fn has_gone(
        &mut self,
        packet: &Packet<'_>,
        hit: Hit,
        segment: Option<session::Segment>,
        egress: Option<PortIndex>,
    ) -> Outcome {
        let bytes = packet.ip.ip_len();
        let _progress = self.state.table.touch(hit, segment, bytes, self.env.now);
        self.env.counters.forwarded.add(1);
        self.note_first(packet.ingress);
        if let Some(egress) = egress {
            self.note_first(egress);
        }
        Outcome::Sent
    }

    /// Sends on the `data` that a peer's packet has behind its metadata.
    pub(super) fn pass_on(
        &mut self,
        packet: &mut Packet<'_>,
        hit: Hit,
        data: core::ops::Range<usize>,
    ) -> Result<Outcome, DropReason> {
        let segment = crate::pipeline::session_lookup::segment(&packet.ip)?;
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let leaving = session.outgoing(hit.direction);
        if self.env.take_ping_response(packet, &leaving, data.start) {
            return Ok(Outcome::Consumed);
        }
        let way = self.way(packet, session.hop(hit.direction), leaving.dst.ip)?;
        if matches!(way, EgressMode::Waits) {
            return Ok(Outcome::Waiting);
        }
        let by = channel(packet, way, leaving)?;
        let (_, payload) = packet.ip.split(packet.frame);
        let data = payload.get(data).ok_or(DropReason::Malformed)?;
        self.deliver(packet, hit.direction, &by, data)?;
        Ok(self.has_gone(packet, hit, segment, Some(by.egress)))
    }

    fn deliver(
        &mut self,
        packet: &Packet<'_>,
        direction: Direction,
        by: &Channel,
        data: &[u8],
    ) -> Result<(), DropReason> {
        check_intact(packet)?;
        let protocol = by.key.protocol;
        let is_request = direction == Direction::Forward;
        if protocol.is_icmp() && !icmp::is_echo(protocol, data, is_request) {
            return Err(DropReason::UnsolicitedIcmp);
        }
        self.send_piece(by, packet.ip.ttl - 1, whole(packet), data)
    }

    /// Says something with a packet, or before it; whether the packet has gone with it.
    fn attach(
        &mut self,
        packet: &Packet<'_>,
        slot: Slot,
        say: Say,
        by: &Channel,
    ) -> Result<bool, DropReason> {
        if say != Say::Enable {
            let of = (slot, self.path_of(slot).ok_or(DropReason::PeerDown)?);
            let (_, data) = packet.ip.split(packet.frame);
            if is_whole(packet) && self.send_with(packet, of, say, by, data)? {
                return Ok(true);
            }
            if numbers(&packet.ip).is_none() {
                // A SYN with much data: the connection begins without it, and its sender sends that again (RFC 7413 §4.2.2).
                return Ok(is_whole(packet) && self.send_with(packet, of, say, by, &[])?);
            }
        }
        self.say_before(packet, slot, say, by);
        Ok(false)
    }

    /// Says it in a packet of its own: `by` the waypoints, unless it is that those are of no use.
    pub(super) fn say_before(&mut self, packet: &Packet<'_>, slot: Slot, say: Say, by: &Channel) {
        let way = if say == Say::Enable {
            let peering = self.peered(slot).map(|(_, it)| it);
            let other = peering.and_then(|it| self.peers().usable(it.peer.as_str()).next());
            other.and_then(|other| Some((other, self.beside(other)?)))
        } else {
            self.path_of(slot).map(|path| (path, *by))
        };
        if let Some(((path, by), numbers)) = way.zip(numbers(&packet.ip)) {
            self.say((slot, path), say, &Channel { numbers, ..by });
        }
    }

    /// Sends a packet with metadata in front of `data`, if there is room.
    pub(super) fn send_with(
        &mut self,
        packet: &Packet<'_>,
        (slot, path): (Slot, &KnownPath),
        say: Say,
        by: &Channel,
        data: &[u8],
    ) -> Result<bool, DropReason> {
        let (transport, _) = packet.ip.split(packet.frame);
        let room = ROOMY.saturating_sub(ipv6::HEADER_LEN + transport.len().max(udp::HEADER_LEN));
        if data.len() >= room {
            return Ok(false);
        }
        check_intact(packet)?;
        let header = Header {
            ttl: Some(packet.ip.ttl - 1),
            ..Header::default()
        };
        self.compose((slot, path), say, header, data)?;
        let payload = std::mem::take(&mut self.state.svr.payload);
        let fits = payload.len() <= room;
        let sent = fits.then(|| self.send_piece(by, SIGNED_TTL, whole(packet), &payload));
        self.state.svr.payload = payload;
        if fits {
            path.tally.count(Count::Added);
        }
        sent.transpose().map(|sent| sent.is_some())
    }

    /// Sends a packet's data in pieces of `size`, none of which begins like metadata: of TCP the first byte goes by itself, a
    /// datagram gets the marker.
    fn disguise(
        &mut self,
        packet: &Packet<'_>,
        by: &Channel,
        size: usize,
    ) -> Result<(), DropReason> {
        check_intact(packet)?;
        let (header, data) = packet.ip.split(packet.frame);
        let ttl = packet.ip.ttl - 1;
        if by.key.protocol != Protocol::TCP {
            for piece in data.chunks(size) {
                let marker: &[u8] = if has_cookie(piece) { &MARKER } else { &[] };
                let added = marker.len() + udp::HEADER_LEN - header.len();
                self.check_room(
                    packet,
                    by,
                    packet.ip.ip_len() - data.len() + piece.len(),
                    added,
                )?;
                self.send_piece(by, ttl, whole(packet), &[marker, piece].concat())?;
            }
            return Ok(());
        }
        let mut skipped = 0;
        while let Some(rest) = data.get(skipped..).filter(|rest| !rest.is_empty()) {
            let length = if has_cookie(rest) {
                1
            } else {
                size.min(rest.len())
            };
            let segment = Segment::Piece {
                header,
                skipped,
                is_last: length == rest.len(),
            };
            self.send_piece(by, ttl, segment, rest.get(..length).unwrap_or_default())?;
            skipped += length;
        }
        Ok(())
    }

    fn check_room(
        &mut self,
        packet: &Packet<'_>,
        by: &Channel,
        length: usize,
        added: usize,
    ) -> Result<(), DropReason> {
        let egress = self.env.topology.interface(by.egress);
        let mtu = usize::from(egress.map_or(0, |it| it.plan.mtu)).saturating_sub(added);
        if length <= mtu {
            return Ok(());
        }
        let mtu = u16::try_from(mtu).unwrap_or(u16::MAX);
        self.send_icmp_error(packet, Cause::TooBig { mtu });
        Err(DropReason::TooBig)
    }

    pub(super) fn send_piece(
        &mut self,
        by: &Channel,
        ttl: u8,
        segment: Segment<'_>,
        data: &[u8],
    ) -> Result<(), DropReason> {
        let frame = &mut self.state.scratch;
        remake(frame, &by.frame(ttl, segment, data)).ok_or(DropReason::Malformed)?;
        self.out.transmit(by.egress, frame, Offload::None);
        Ok(())
    }
}

pub(super) fn channel(
    packet: &Packet<'_>,
    way: EgressMode,
    key: FlowKey,
) -> Result<Channel, DropReason> {
    match way {
        EgressMode::Out {
            egress, dst, src, ..
        } => Ok(Channel {
            egress,
            dst_mac: dst,
            src_mac: src,
            key,
            numbers: Numbers::default(),
            tos: packet.ip.tos,
        }),
        EgressMode::Hairpin { .. } | EgressMode::Waits => Err(DropReason::NoRoute),
    }
}

fn whole<'p>(packet: &'p Packet<'_>) -> Segment<'p> {
    Segment::Piece {
        header: packet.ip.split(packet.frame).0,
        skipped: 0,
        is_last: true,
    }
}

/// Whether it is one packet on the wire, and all of one.
pub(super) fn is_whole(packet: &Packet<'_>) -> bool {
    let (_, data) = packet.ip.split(packet.frame);
    packet.ip.fragment.is_none() && piece_size(packet, data) >= data.len()
}

/// Bytes of `data` in each packet that it is on the wire; at least 1.
pub(super) fn piece_size(packet: &Packet<'_>, data: &[u8]) -> usize {
    match packet.offload {
        Offload::Segments(segments) => usize::from(segments.size()),
        Offload::None | Offload::ChecksumMissing => data.len(),
    }
    .max(1)
}

/// What is written anew gets a new checksum, which must not hide that the old one was wrong.
fn check_intact(packet: &Packet<'_>) -> Result<(), DropReason> {
    let is_ours_to_sum = packet.offload != Offload::None;
    let is_intact = is_ours_to_sum || packet.ip.is_intact(packet.frame);
    is_intact.then_some(()).ok_or(DropReason::BadChecksum)
}
