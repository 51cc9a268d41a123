//! Sends the packets of encrypted sessions to the peer.
//!
//! Each IP packet travels whole in one UDP datagram. Metadata goes ahead in its own packet.

use session::table::{SessionMatch, Slot};
use svr::Cipher;
use svr::session_handshake::MetadataMessage;
use types::{DropReason, Name, SvrRole};
use wire::build::{FrameParts, TcpHeaderSource, rebuild_frame};
use wire::icmp::{ErrorCause, ReceivedErrorKind};
use wire::svr::multiplex::PREFIX_LEN;
use wire::svr::payload::{ENCRYPTION_OVERHEAD, Secret};
use wire::svr::{ControlType, Header, TcpSeqAck};
use wire::{Payload, build, ethernet, ipv4, ipv6, rewrite, udp};

use super::Peering;
use super::carriage::is_multiplexed_session;
use super::encapsulate::{egress_route, segment_size};
use super::message::VerifiedMetadata;
use super::send::{EgressAndHeaders, tcp_numbers};
use crate::io::port::Offload;
use crate::peers::keys::{KeysByPeer, PayloadSecrets};
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::Outcome;
use crate::pipeline::mss::enforce_mss;
use crate::pipeline::output::egress::{EgressAction, MtuCheckResult, check_mtu};
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

const OUTER_TTL: u8 = 64;

/// The mask that copies only the DSCP bits to the outer header. That header is not ECN-capable, because the receiver
/// discards its marks (RFC 6040 §4.1).
const DSCP_MASK: u8 = 0xfc;
/// The maximum length of an encrypted packet that is duplicated; it leaves space for the duplicate's metadata.
const MAX_PACKET_LEN_TO_DUPLICATE: usize = 1_000;

struct EncryptedPacketRoute<'k> {
    slot: Slot,
    secret: &'k Secret,
    /// The route on the session's own path; `None` if only the duplicate on a second path can be sent.
    primary: Option<EgressAndHeaders>,
    tos: u8,
}

impl<'a, O: Outbox> Peering<'a, '_, O> {
    pub(super) fn is_encrypted_service(&self, service: &Name) -> bool {
        let services = &self
            .env
            .topology
            .plan
            .svr_peers
            .encryption_secrets_by_service;
        services.contains_key(service)
    }

    /// The encryption secrets of the session in `slot` on `path`, given the `negotiated` keys.
    pub(super) fn encryption_secrets<'k>(
        &self,
        (slot, path): (Slot, &PathSnapshot),
        negotiated: &'k KeysByPeer,
    ) -> Result<PayloadSecrets<'k>, DropReason>
    where
        'a: 'k,
    {
        let (env, session) = (self.env, self.sessions.table.get(slot));
        let service = session.ok_or(DropReason::NoRoute)?.service();
        Ok(negotiated.payload_secrets(&env.topology.plan.svr_peers, &path.plan, service))
    }

    /// The secret that encrypts the packets of the session in `slot`. If there is none yet, asks for a key exchange.
    fn sending_secret<'k>(
        &mut self,
        (slot, path): (Slot, &PathSnapshot),
        negotiated: &'k KeysByPeer,
    ) -> Result<&'k Secret, DropReason>
    where
        'a: 'k,
    {
        let secrets = self.encryption_secrets((slot, path), negotiated)?;
        secrets.sending.ok_or_else(|| {
            self.ask_for_keys_of_session(slot, path);
            DropReason::PeerKeysMissing
        })
    }

    /// Encrypts a host's packet or ICMP error, and sends it to the peer.
    pub(super) fn send_encrypted(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<session::SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        let slot = hit.slot;
        let session = self.sessions.table.get(slot);
        let session = session.filter(|it| it.goes_to_peer(hit.direction));
        let session = session.ok_or(DropReason::PayloadForged)?;
        let hop = session.hop(hit.direction);
        let leaving = session.translated_key(hit.direction);
        let path = self.path_of_session(slot).ok_or(DropReason::PeerDown)?;
        let mtu = self.inner_mtu_of(slot, path);
        if check_mtu(packet, mtu) == MtuCheckResult::TooBig {
            self.send_icmp_error(packet, ErrorCause::TooBig { mtu });
            return Err(DropReason::TooBig);
        }
        let negotiated = self.env.shared.svr_keys.load();
        let mut route = EncryptedPacketRoute {
            slot,
            secret: self.sending_secret((slot, path), &negotiated)?,
            primary: None,
            tos: packet.ip.tos & DSCP_MASK,
        };
        let only_copy = self.duplicate_path_of(slot).is_some()
            && packet.ip.ttl > 1
            && packet.ip.ip_len() + ENCRYPTION_OVERHEAD <= MAX_PACKET_LEN_TO_DUPLICATE
            && (hop.is_awaiting_route()
                || self.in_band_route(slot, TcpSeqAck::default()).is_none());
        if !only_copy {
            let mode = self.resolve_egress(packet, hop, path.state.peer_endpoint.ip)?;
            if matches!(mode, EgressAction::AwaitingNeighbor) {
                return Ok(Outcome::Waiting);
            }
            let via = EgressAndHeaders {
                tos: route.tos,
                ..egress_route(packet, mode, leaving)?
            };
            self.send_metadata_before_packet(packet, hit, path, &via)?;
            route.primary = Some(via);
        }
        enforce_mss(&self.env.topology, packet, hop.interface);
        clamp_mss(packet, mtu);
        let mut inner = std::mem::take(&mut self.svr.unencrypted_frame_buffer);
        let sent = self.encrypt_segments(packet, &route, mtu, &mut inner);
        self.svr.unencrypted_frame_buffer = inner;
        sent?;
        if matches!(packet.ip.payload, Payload::IcmpError(_)) {
            return Ok(Outcome::Sent);
        }
        Ok(self.finish_rebuilt_send(packet, hit, segment, route.primary.map(|it| it.egress)))
    }

    fn send_metadata_before_packet(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        path: &PathSnapshot,
        via: &EgressAndHeaders,
    ) -> Result<(), DropReason> {
        match self.step_handshake_for_packet(packet, hit, via) {
            Some(MetadataMessage::Context) => {
                // With the TCP sequence numbers, the responder can reset a connection for which neither router has a
                // session.
                let is_new = self
                    .sessions
                    .peer_session(hit.slot)
                    .is_some_and(|(session, it)| {
                        session.tcp_state().is_some() && it.remote.is_none()
                    });
                let header = Header {
                    control_type: Some(ControlType::KeepAlive),
                    tcp_seq_ack: tcp_numbers(&packet.ip).filter(|_| is_new),
                    ..Header::default()
                };
                self.build_payload((hit.slot, path), MetadataMessage::Context, header, &[])?;
                path.counters.count_many(
                    PathCounter::MetadataAdded,
                    self.send_signed_metadata(via).into(),
                );
            }
            Some(message) => self.send_metadata_separately(packet, hit.slot, message, via),
            None => {}
        }
        Ok(())
    }

    /// Splits a packet into the segments or fragments that fit into `mtu`, and encrypts and sends each.
    fn encrypt_segments(
        &mut self,
        packet: &mut Packet<'_>,
        route: &EncryptedPacketRoute<'_>,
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
            let cut = build::fragment_ipv4(buffer, packet.frame, &ip, mtu, |piece| {
                sent = sent.and_then(|()| self.encrypt_and_send(route, piece));
            });
            return cut.map_or(Err(DropReason::TooBig), |_| sent);
        }
        let key = ip.flow_key().ok_or(DropReason::Malformed)?;
        let (header, all) = ip.split_l4(packet.frame);
        let mut data_offset = 0;
        for data in all.chunks(segment_size(packet, all)) {
            let tcp_header = TcpHeaderSource::Original {
                header,
                data_offset,
                is_last: data_offset + data.len() == all.len(),
            };
            let piece = FrameParts {
                dst_mac: ip.dst_mac,
                src_mac: ip.src_mac,
                key,
                tos: ip.tos,
                ttl: ip.ttl - 1,
                tcp_header,
                data,
            };
            rebuild_frame(buffer, &piece).ok_or(DropReason::Malformed)?;
            self.encrypt_and_send(route, buffer)?;
            data_offset += data.len();
        }
        Ok(())
    }

    /// Encrypts a frame that this router has built, such as an ICMP error, and sends it through the session in `slot`.
    pub(super) fn encrypt_and_send_generated_frame(
        &mut self,
        slot: Slot,
        frame: &[u8],
    ) -> Result<(), DropReason> {
        let primary = self.in_band_route(slot, TcpSeqAck::default());
        let path = self.path_of_session(slot).ok_or(DropReason::PeerDown)?;
        let negotiated = self.env.shared.svr_keys.load();
        let route = EncryptedPacketRoute {
            slot,
            secret: self.sending_secret((slot, path), &negotiated)?,
            primary,
            tos: 0,
        };
        self.encrypt_and_send(&route, frame)
    }

    fn encrypt_and_send(
        &mut self,
        route: &EncryptedPacketRoute<'_>,
        frame: &[u8],
    ) -> Result<(), DropReason> {
        let inner = frame.get(ethernet::HEADER_LEN..);
        let inner = inner.ok_or(DropReason::Malformed)?;
        let sent_us = self.svr.next_timestamp_us(self.env);
        let mut sealed = std::mem::take(&mut self.svr.ciphertext_buffer);
        let cipher = self.sessions.table.svr_cipher(route.slot);
        cipher
            .ok_or(DropReason::NoRoute)?
            .encrypt(route.secret, sent_us, rand::random, inner, &mut sealed)
            .ok_or(DropReason::Malformed)?;
        if let Some(via) = &route.primary {
            let segment = TcpHeaderSource::Generated(via.tcp_numbers);
            self.transmit_to_peer(via, OUTER_TTL, segment, &sealed)?;
        }
        if let Some(second) = self.duplicate_path_of(route.slot) {
            self.send_encrypted_copy(route, second, &sealed)?;
        }
        self.svr.ciphertext_buffer = sealed;
        Ok(())
    }

    /// Sends a duplicate of the encrypted packet `sealed` on the `second` path. Its metadata needs no real sequence
    /// number, because the receiver's replay window discards the later copy.
    fn send_encrypted_copy(
        &mut self,
        route: &EncryptedPacketRoute<'_>,
        second: &PathSnapshot,
        sealed: &[u8],
    ) -> Result<(), DropReason> {
        if sealed.len() > MAX_PACKET_LEN_TO_DUPLICATE {
            second.increment_counter(PathCounter::TooBigToDuplicate);
        } else if let Some(out_of_band) = self.out_of_band_route(second) {
            let header = Header {
                original_ttl: Some(OUTER_TTL),
                ..Header::default()
            };
            let (message, tos) = (MetadataMessage::SequenceNumber(0), route.tos);
            self.build_payload((route.slot, second), message, header, sealed)?;
            let sent = self
                .send_signed_metadata(&EgressAndHeaders { tos, ..out_of_band })
                .into();
            second.counters.count_many(PathCounter::Duplicated, sent);
        }
        Ok(())
    }

    /// Sends an encrypted TCP RST in reply to a peer's metadata about an encrypted connection that has no session here.
    pub(super) fn send_encrypted_reset(
        &mut self,
        packet: &Packet<'_>,
        metadata: &VerifiedMetadata<'_>,
        service: &Name,
    ) -> Option<()> {
        const TCP_RST_FLAG: u8 = 0x04;
        /// The data offset byte of a TCP header without options.
        const TCP_DATA_OFFSET: u8 = 5 << 4;
        let env = self.env;
        let (negotiated, plan) = (env.shared.svr_keys.load(), &env.topology.plan.svr_peers);
        let secrets = negotiated.payload_secrets(plan, &metadata.path.plan, service);
        let secret = secrets.sending?;
        let via = EgressAndHeaders::reply_to(packet, &metadata.key)?;
        let ack = metadata.header.tcp_seq_ack?.ack.to_be_bytes();
        let flags = [TCP_DATA_OFFSET, TCP_RST_FLAG, 0, 0];
        // The TCP header's words: ports, sequence number, acknowledgement, flags and window, checksum.
        let words = [[0; 4], ack, [0; 4], flags, [0; 4]];
        let inside = EgressAndHeaders {
            key: metadata.attributes.forward_key?.reversed(),
            ..via
        };
        let (mut frame, mut sealed) = (Vec::new(), Vec::new());
        let segment = TcpHeaderSource::Original {
            header: words.as_flattened(),
            data_offset: 0,
            is_last: true,
        };
        rebuild_frame(&mut frame, &inside.frame_parts(OUTER_TTL, segment, &[]))?;
        let inner = frame.get(ethernet::HEADER_LEN..)?;
        let sent_us = self.svr.next_timestamp_us(env);
        let mut cipher = Cipher::new(metadata.attributes.uuid?, SvrRole::Responder);
        cipher.encrypt(secret, sent_us, rand::random, inner, &mut sealed)?;
        let segment = TcpHeaderSource::Generated(via.tcp_numbers);
        self.transmit_to_peer(&via, OUTER_TTL, segment, &sealed)
            .ok()
    }

    /// Handles an ICMP error about an encrypted session. An error from the local site is encrypted and sent to the
    /// peer. An error from the WAN is not authenticated, so its only possible effect is to lower the path MTU.
    pub(super) fn encrypted_icmp_error(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        kind: ReceivedErrorKind,
    ) -> Result<Outcome, DropReason> {
        let session = self.sessions.table.get(hit.slot);
        if session.is_some_and(|it| it.goes_to_peer(hit.direction)) {
            return self.send_encrypted(packet, hit, None);
        }
        let (ReceivedErrorKind::TooBig { mtu }, Some(path)) =
            (kind, self.path_of_session(hit.slot))
        else {
            return Err(DropReason::UnsolicitedIcmp);
        };
        // Hosts do not go below these sizes.
        let least = if path.plan.local_ip.is_ipv4() {
            576
        } else {
            1_280
        };
        let mtu = u16::try_from(mtu).unwrap_or(u16::MAX);
        path.mtu
            .lower_to(mtu.max(least + encryption_overhead(path)), self.env.now);
        Ok(Outcome::Consumed)
    }

    /// The longest IP packet that the encrypted session in `slot` can send on its `path`.
    pub(super) fn inner_mtu_of(&self, slot: Slot, path: &PathSnapshot) -> u16 {
        let is_multiplexed = self
            .sessions
            .table
            .get(slot)
            .is_some_and(is_multiplexed_session);
        let prefix = if is_multiplexed { PREFIX_LEN } else { 0 };
        self.inner_mtu(path)
            .saturating_sub(u16::try_from(prefix).unwrap_or_default())
    }

    /// The longest IP packet that `path` carries encrypted, without multiplexing.
    fn inner_mtu(&self, path: &PathSnapshot) -> u16 {
        let interface = self.env.topology.by_giid(path.plan.interface);
        let link = interface.map_or(0, |it| it.plan.mtu);
        link.min(path.mtu.get(self.env.now))
            .saturating_sub(encryption_overhead(path))
    }
}

fn encryption_overhead(path: &PathSnapshot) -> u16 {
    let ip = if path.plan.local_ip.is_ipv4() {
        ipv4::HEADER_LEN
    } else {
        ipv6::HEADER_LEN
    };
    u16::try_from(ip + udp::HEADER_LEN + ENCRYPTION_OVERHEAD).unwrap_or_default()
}

/// Lowers the MSS option of a SYN so that segments fit into `mtu`.
pub(in crate::pipeline) fn clamp_mss(packet: &mut Packet<'_>, mtu: u16) {
    let headers = if packet.ip.src.is_ipv4() { 40 } else { 60 };
    rewrite::clamp_mss(packet.frame, &packet.ip, mtu.saturating_sub(headers));
}
