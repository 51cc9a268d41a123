//! Sends the packets of encrypted sessions to the peer.
//!
//! Each IP packet travels whole in one UDP datagram. Metadata goes ahead in its own packet.

use session::table::{SessionMatch, Slot};
use svr::Cipher;
use svr::session_handshake::MetadataMessage;
use types::{DropReason, Name, SvrRole};
use wire::build::{self, FrameParts, Segment, remake};
use wire::icmp::{Cause, ErrorKind};
use wire::svr::payload::{OVERHEAD, Secret};
use wire::svr::{Control, Header, TcpNumbers};
use wire::{Payload, ethernet, ipv4, ipv6, rewrite, udp};

use super::encapsulate::{egress_channel, piece_size};
use super::message::VerifiedMetadata;
use super::send::{PacketRoute, tcp_numbers};
use crate::io::port::Offload;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::egress::{EgressMode, MtuFit, mtu_fit};
use crate::pipeline::{Outcome, Packet, Pipeline, mss};
use crate::state::outbox::Outbox;

const OUTER_TTL: u8 = 64;
/// The outer header is not ECN-capable, because the receiver discards its marks (RFC 6040 §4.1).
const DSCP: u8 = 0xfc;
/// The longest encrypted packet that leaves room for the metadata of a copy.
const MAX_DUPLICATED: usize = 1_000;

/// Where the encrypted packets of a session go.
struct Route {
    slot: Slot,
    /// `None` if only the copy can be sent.
    by: Option<PacketRoute>,
    tos: u8,
}

impl<'a, O: Outbox> Pipeline<'a, O> {
    /// Whether the configuration requires encryption for `service`.
    pub(in crate::pipeline) fn encrypts(&self, service: &Name) -> bool {
        self.env.topology.plan.peers.encrypted.contains_key(service)
    }

    /// The secrets of a session's service; the first one encrypts.
    pub(super) fn secrets(&self, slot: Slot) -> Result<&'a [Secret], DropReason> {
        let (env, session) = (self.env, self.state.table.get(slot));
        let secrets = session.and_then(|it| env.topology.plan.peers.encrypted.get(it.service()));
        secrets
            .map(|it| &**it)
            .ok_or(DropReason::EncryptionMismatch)
    }

    /// Encrypts a host's packet or ICMP error, and sends it to the peer.
    pub(in crate::pipeline) fn send_encrypted(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<session::Segment>,
    ) -> Result<Outcome, DropReason> {
        let slot = hit.slot;
        let session = self.state.table.get(slot);
        let session = session.filter(|it| it.goes_to_peer(hit.direction));
        let session = session.ok_or(DropReason::PayloadForged)?;
        let hop = session.hop(hit.direction);
        let leaving = session.outgoing_key(hit.direction);
        let path = self.path_of(slot).ok_or(DropReason::PeerDown)?;
        let mtu = self.inner_mtu(path);
        if mtu_fit(packet, mtu) == MtuFit::TooBig {
            self.send_icmp_error(packet, Cause::TooBig { mtu });
            return Err(DropReason::TooBig);
        }
        let mut route = Route {
            slot,
            by: None,
            tos: packet.ip.tos & DSCP,
        };
        let only_copy = self.duplicate_path_of(slot).is_some()
            && packet.ip.ttl > 1
            && packet.ip.ip_len() + OVERHEAD <= MAX_DUPLICATED
            && (hop.is_closed() || self.in_band_route(slot, TcpNumbers::default()).is_none());
        if !only_copy {
            let mode = self.resolve_egress(packet, hop, leaving.dst.ip)?;
            if matches!(mode, EgressMode::AwaitingNeighbor) {
                return Ok(Outcome::Waiting);
            }
            let by = PacketRoute {
                tos: route.tos,
                ..egress_channel(packet, mode, leaving)?
            };
            self.send_metadata_ahead(packet, hit, path, &by)?;
            route.by = Some(by);
        }
        mss::enforce(&self.env.topology, packet, hop.interface);
        clamp_mss(packet, mtu);
        let mut inner = std::mem::take(&mut self.state.svr.inner);
        let sent = self.seal_pieces(packet, &route, mtu, &mut inner);
        self.state.svr.inner = inner;
        sent?;
        if matches!(packet.ip.payload, Payload::IcmpError(_)) {
            return Ok(Outcome::Sent);
        }
        Ok(self.finish_rebuilt_send(packet, hit, segment, route.by.map(|it| it.egress)))
    }

    fn send_metadata_ahead(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        path: &PathSnapshot,
        by: &PacketRoute,
    ) -> Result<(), DropReason> {
        match self.next_metadata(packet, hit, by) {
            Some(MetadataMessage::Context) => {
                // With these the responder can reset a connection that neither router knows.
                let is_new = self.peer_session(hit.slot).is_some_and(|(session, it)| {
                    session.tcp_state().is_some() && it.remote.is_none()
                });
                let header = Header {
                    control: Some(Control::KeepAlive),
                    numbers: tcp_numbers(&packet.ip).filter(|_| is_new),
                    ..Header::default()
                };
                self.build_payload((hit.slot, path), MetadataMessage::Context, header, &[])?;
                path.counters
                    .count_many(PathCounter::MetadataAdded, self.send_signed(by).into());
            }
            Some(message) => self.send_metadata_separately(packet, hit.slot, message, by),
            None => {}
        }
        Ok(())
    }

    /// Cuts a packet into the segments or fragments that fit into `mtu`, and sends each.
    fn seal_pieces(
        &mut self,
        packet: &mut Packet<'_>,
        route: &Route,
        mtu: u16,
        buffer: &mut Vec<u8>,
    ) -> Result<(), DropReason> {
        let ip = packet.ip;
        if !matches!(packet.offload, Offload::Segments(_)) {
            if packet.offload == Offload::ChecksumMissing {
                rewrite::complete_l4_checksum(packet.frame, &ip)?;
            }
            rewrite::decrement_ttl(packet.frame, &ip)?;
            let mut sent = Ok(());
            let cut = build::fragments(buffer, packet.frame, &ip, mtu, |piece| {
                sent = sent.and_then(|()| self.seal_frame(route, piece));
            });
            return cut.map_or(Err(DropReason::TooBig), |_| sent);
        }
        let key = ip.flow_key().ok_or(DropReason::Malformed)?;
        let (header, all) = ip.split(packet.frame);
        let mut skipped = 0;
        for data in all.chunks(piece_size(packet, all)) {
            let segment = Segment::Piece {
                header,
                skipped,
                is_last: skipped + data.len() == all.len(),
            };
            let piece = FrameParts {
                dst_mac: ip.dst_mac,
                src_mac: ip.src_mac,
                key,
                tos: ip.tos,
                ttl: ip.ttl - 1,
                segment,
                data,
            };
            remake(buffer, &piece).ok_or(DropReason::Malformed)?;
            self.seal_frame(route, buffer)?;
            skipped += data.len();
        }
        Ok(())
    }

    /// Sends a frame that this router has built through an encrypted session.
    pub(super) fn seal_own(&mut self, slot: Slot, frame: &[u8]) -> Result<(), DropReason> {
        let by = self.in_band_route(slot, TcpNumbers::default());
        self.seal_frame(&Route { slot, by, tos: 0 }, frame)
    }

    fn seal_frame(&mut self, route: &Route, frame: &[u8]) -> Result<(), DropReason> {
        let secrets = self.secrets(route.slot)?;
        let secret = secrets.first().ok_or(DropReason::EncryptionMismatch)?;
        let inner = frame.get(ethernet::HEADER_LEN..);
        let inner = inner.ok_or(DropReason::Malformed)?;
        let sent_us = self.state.svr.next_timestamp(self.env);
        let mut sealed = std::mem::take(&mut self.state.svr.sealed);
        let cipher = self.state.table.cipher(route.slot);
        cipher
            .ok_or(DropReason::NoRoute)?
            .seal(secret, sent_us, rand::random, inner, &mut sealed)
            .ok_or(DropReason::Malformed)?;
        if let Some(by) = &route.by {
            self.send_piece(by, OUTER_TTL, Segment::Own(by.numbers), &sealed)?;
        }
        if let Some(second) = self.duplicate_path_of(route.slot) {
            self.send_sealed_copy(route, second, &sealed)?;
        }
        self.state.svr.sealed = sealed;
        Ok(())
    }

    /// The receiver's replay window eliminates the later of the two, so the metadata needs no real number.
    fn send_sealed_copy(
        &mut self,
        route: &Route,
        second: &PathSnapshot,
        sealed: &[u8],
    ) -> Result<(), DropReason> {
        if sealed.len() > MAX_DUPLICATED {
            second.counters.count(PathCounter::TooBigToDuplicate);
        } else if let Some(beside) = self.out_of_band_route(second) {
            let header = Header {
                ttl: Some(OUTER_TTL),
                ..Header::default()
            };
            let (message, tos) = (MetadataMessage::SequenceNumber(0), route.tos);
            self.build_payload((route.slot, second), message, header, sealed)?;
            let sent = self.send_signed(&PacketRoute { tos, ..beside }).into();
            second.counters.count_many(PathCounter::Duplicated, sent);
        }
        Ok(())
    }

    /// Answers the context of an unknown encrypted TCP connection with an encrypted RST.
    pub(super) fn reset_encrypted(
        &mut self,
        packet: &Packet<'_>,
        metadata: &VerifiedMetadata<'_>,
        service: &Name,
    ) -> Option<()> {
        const RST: u8 = 0x04;
        /// The data offset of a header without options.
        const LEN: u8 = 5 << 4;
        let env = self.env;
        let secret = env.topology.plan.peers.encrypted.get(service)?.first()?;
        let by = PacketRoute::reply_to(packet.ingress, &packet.ip)?;
        let [a, b, c, d] = metadata.header.numbers?.ack.to_be_bytes();
        let header = &[
            0, 0, 0, 0, a, b, c, d, 0, 0, 0, 0, LEN, RST, 0, 0, 0, 0, 0, 0,
        ];
        let inside = PacketRoute {
            key: metadata.attributes.forward?.reversed(),
            ..by
        };
        let (mut frame, mut sealed) = (Vec::new(), Vec::new());
        let segment = Segment::Piece {
            header,
            skipped: 0,
            is_last: true,
        };
        remake(&mut frame, &inside.frame(OUTER_TTL, segment, &[]))?;
        let inner = frame.get(ethernet::HEADER_LEN..)?;
        let sent_us = self.state.svr.next_timestamp(env);
        Cipher::new(metadata.attributes.uuid?, SvrRole::Responder).seal(
            secret,
            sent_us,
            rand::random,
            inner,
            &mut sealed,
        )?;
        self.send_piece(&by, OUTER_TTL, Segment::Own(by.numbers), &sealed)
            .ok()
    }

    /// Handles an ICMP error about an encrypted session. One from the WAN is not authenticated, and can only lower the MTU.
    pub(in crate::pipeline) fn encrypted_icmp_error(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        kind: ErrorKind,
    ) -> Result<Outcome, DropReason> {
        let session = self.state.table.get(hit.slot);
        if session.is_some_and(|it| it.goes_to_peer(hit.direction)) {
            return self.send_encrypted(packet, hit, None);
        }
        let (ErrorKind::TooBig { mtu }, Some(path)) = (kind, self.path_of(hit.slot)) else {
            return Err(DropReason::UnsolicitedIcmp);
        };
        // Hosts do not go below these sizes.
        let least = if path.plan.local.is_ipv4() {
            576
        } else {
            1_280
        };
        let mtu = u16::try_from(mtu).unwrap_or(u16::MAX);
        path.mtu
            .lower(mtu.max(least + overhead(path)), self.env.now);
        Ok(Outcome::Consumed)
    }

    /// The longest IP packet that `path` carries encrypted.
    pub(super) fn inner_mtu(&self, path: &PathSnapshot) -> u16 {
        let interface = self.env.topology.by_giid(path.plan.interface);
        let link = interface.map_or(0, |it| it.plan.mtu);
        link.min(path.mtu.get(self.env.now))
            .saturating_sub(overhead(path))
    }
}

fn overhead(path: &PathSnapshot) -> u16 {
    let ip = if path.plan.local.is_ipv4() {
        ipv4::HEADER_LEN
    } else {
        ipv6::HEADER_LEN
    };
    u16::try_from(ip + udp::HEADER_LEN + OVERHEAD).unwrap_or_default()
}

/// Lowers the MSS option of a SYN so that segments fit into `mtu`.
pub(super) fn clamp_mss(packet: &mut Packet<'_>, mtu: u16) {
    let headers = if packet.ip.src.is_ipv4() { 40 } else { 60 };
    rewrite::clamp_mss(packet.frame, &packet.ip, mtu.saturating_sub(headers));
}
