//! Decrypts a peer's packets and delivers them.
//!
//! A decrypted packet must not enter a queue or the usual ICMP path: both treat it as received from the WAN, and an error
//! would quote it there. So it waits for its neighbour while still encrypted, and errors return through the session.

use core::ops::Range;
use std::net::IpAddr;

use session::table::SessionMatch;
use svr::session_handshake::{Event, MessageTimestamp};
use types::{Direction, DropReason, FlowKey, Hop, SvrSessionInfo};
use wire::icmp::ErrorCause;
use wire::packet::parse;
use wire::svr::{PORT, has_cookie};
use wire::{Frame, Payload, build, ethernet, rewrite};

use super::Peering;
use super::encrypt::clamp_mss;
use crate::io::port::Offload;
use crate::neighbors::table::NeighborKey;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::Outcome;
use crate::pipeline::forward::snat_ip_id_offset;
use crate::pipeline::mss::enforce_mss;
use crate::pipeline::output::egress::{EgressAction, MtuCheckResult, check_mtu};
use crate::pipeline::packet::{Packet, classify_tcp_segment};
use crate::pipeline::ping::is_ping_reply;
use crate::state::outbox::Outbox;

/// The session of an encrypted packet, and its next hop.
struct DecryptedPacketRoute<'p> {
    hit: SessionMatch,
    path: &'p PathSnapshot,
    hop: Hop,
    egress_key: FlowKey,
    is_relayed: bool,
    /// Whether the session is a ping of the router itself.
    is_for_router: bool,
}

impl<O: Outbox> Peering<'_, '_, O> {
    /// Delivers the encrypted packet in the range `data` of the UDP payload.
    pub(super) fn receive_encrypted(
        &mut self,
        packet: &Packet<'_>,
        hit: SessionMatch,
        data: Range<usize>,
    ) -> Result<Outcome, DropReason> {
        let session = self.sessions.matched(hit.slot)?;
        let hop = session.hop(hit.direction);
        let egress_key = session.translated_key(hit.direction);
        let path = self.path_of_session(hit.slot).ok_or(DropReason::PeerDown)?;
        let is_relayed = session.relays(hit.direction);
        if hop.is_awaiting_route() && !is_relayed {
            return Err(DropReason::NoRoute);
        }
        let neighbor = NeighborKey::from(hop);
        // The source address of a service-ping need not exist.
        let is_for_router = egress_key.protocol.is_icmp()
            && hit.direction == Direction::Forward
            && self.env.topology.is_router_address(egress_key.dst.ip);
        let needs_neighbor = !is_relayed && !is_for_router && !is_ping_reply(&egress_key);
        if needs_neighbor && self.env.neighbors.get(&neighbor).is_none() {
            return self.output.neighbors().queue_for_neighbor(neighbor, packet);
        }
        let target = DecryptedPacketRoute {
            hit,
            path,
            hop,
            egress_key,
            is_relayed,
            is_for_router,
        };
        let (_, payload) = packet.ip.split_l4(packet.frame);
        let payload = payload.get(data).ok_or(DropReason::Malformed)?;
        if payload.is_empty() {
            return Err(DropReason::PayloadForged);
        }
        let mut buffer = std::mem::take(&mut self.svr.unencrypted_frame_buffer);
        let result = self.decrypt(packet, &target, payload, &mut buffer);
        self.svr.unencrypted_frame_buffer = buffer;
        result
    }

    fn decrypt(
        &mut self,
        outer: &Packet<'_>,
        to: &DecryptedPacketRoute<'_>,
        sealed: &[u8],
        frame: &mut Vec<u8>,
    ) -> Result<Outcome, DropReason> {
        let slot = to.hit.slot;
        let negotiated = self.env.shared.svr_keys.load();
        let secrets = self.encryption_secrets((slot, to.path), &negotiated)?;
        let horizon = MessageTimestamp {
            peer_process_seen_at: to.path.state.peer_process_first_seen_at,
            sent_us: self.oldest_accepted_timestamp_us(to.path),
        };
        frame.clear();
        inner_ethernet_header(outer, &to.egress_key).write(frame);
        let cipher = self
            .sessions
            .table
            .svr_cipher(slot)
            .ok_or(DropReason::NoRoute)?;
        let opened = cipher.decrypt(secrets.receiving, horizon, sealed, frame);
        if opened == Err(DropReason::PayloadForged) {
            // The peer may use keys that it has negotiated with the other node.
            self.ask_for_keys_of_session(slot, to.path);
            if secrets.sending.is_none() {
                return Err(DropReason::PeerKeysMissing);
            }
        }
        let is_duplicated = |it: &SvrSessionInfo| it.duplicate_path.is_some();
        if opened == Err(DropReason::PayloadReplayed)
            && self.svr_session_info(slot).is_some_and(is_duplicated)
        {
            to.path.increment_counter(PathCounter::DuplicateEliminated);
            return Ok(Outcome::Consumed);
        }
        opened?;
        // An out-of-band duplicate does not prove that the session's waypoints work.
        let is_out_of_band = matches!(outer.ip.payload, Payload::Udp { dst_port: PORT, .. })
            && has_cookie(outer.ip.split_l4(outer.frame).1);
        if !is_out_of_band {
            self.step_handshake(slot, Event::PlainPacket);
        }
        let Frame::Ip(ip) = parse(frame)? else {
            return Err(DropReason::Malformed);
        };
        let mut inner = Packet {
            frame,
            ip,
            ingress: outer.ingress,
            offload: Offload::None,
            stage: outer.stage,
        };
        self.deliver_decrypted(&mut inner, to)
    }

    fn deliver_decrypted(
        &mut self,
        packet: &mut Packet<'_>,
        to: &DecryptedPacketRoute<'_>,
    ) -> Result<Outcome, DropReason> {
        let env = self.env;
        self.check_responder_opens_no_connection(packet, to.hit)?;
        if to.is_for_router {
            return self.answer_ping_from_peer(packet, to.hit);
        }
        if to.is_relayed {
            clamp_mss(packet, self.inner_mtu_of(to.hit.slot, to.path));
            let size = MtuCheckResult::Fits;
            rewrite_to_session_endpoints(packet, &to.egress_key, to.hit.direction, size)?;
            return self.relay_to_other_leg(packet, to.hit);
        }
        if env.consume_ping_response(packet, &to.egress_key, 0) {
            return Ok(Outcome::Consumed);
        }
        self.output
            .apply_session_marking(&mut self.sessions.table, packet, to.hit)?;
        let route = self.resolve_route(to.hop, to.egress_key);
        let route = route.ok_or(DropReason::NeighborPending)?;
        let egress = env.topology.interface(route.egress);
        let egress = egress.ok_or(DropReason::NoRoute)?;
        let (mtu, segment) = (egress.plan.mtu, classify_tcp_segment(&packet.ip)?);
        let size = check_mtu(packet, mtu);
        if packet.ip.ttl <= 1 {
            self.send_encrypted_icmp_error(packet, to, ErrorCause::TtlExceeded);
            return Err(DropReason::TtlExceeded);
        }
        if size == MtuCheckResult::TooBig {
            self.send_encrypted_icmp_error(packet, to, ErrorCause::TooBig { mtu });
            return Err(DropReason::TooBig);
        }
        enforce_mss(&env.topology, packet, egress.plan.giid);
        clamp_mss(packet, self.inner_mtu_of(to.hit.slot, to.path));
        rewrite_to_session_endpoints(packet, &route.key, to.hit.direction, size)?;
        // A shaping queue would split merged segments again.
        let mark = self
            .output
            .shaping
            .mark(&env.topology, route.egress, packet.frame);
        let is_tcp = matches!(packet.ip.payload, Payload::Tcp { .. });
        if size == MtuCheckResult::Fits && is_tcp && mark.is_none() {
            rewrite::decrement_ttl(packet.frame, &packet.ip)?;
            rewrite::set_macs(packet.frame, route.dst_mac, route.src_mac);
            self.output
                .out
                .transmit_mergeable(route.egress, packet.frame_without_padding()?);
            return Ok(self.finish_rebuilt_send(packet, to.hit, segment, Some(route.egress)));
        }
        if !matches!(packet.ip.payload, Payload::IcmpError(_)) {
            self.sessions.record_packet(env, packet, to.hit, segment);
        }
        let mode = EgressAction::Transmit {
            egress: route.egress,
            dst: route.dst_mac,
            src: route.src_mac,
            size,
        };
        self.output.send(packet, mode)
    }

    fn send_encrypted_icmp_error(
        &mut self,
        packet: &Packet<'_>,
        to: &DecryptedPacketRoute<'_>,
        cause: ErrorCause,
    ) -> Option<()> {
        build::check_icmp_error_allowed(packet.frame, &packet.ip).ok()?;
        let egress = self.env.topology.by_giid(to.hop.interface)?;
        let source = egress.source_for(to.egress_key.dst.ip)?.ip;
        self.output
            .errors()
            .may_send_icmp_error(packet)
            .then_some(())?;
        let mut error = Vec::new();
        build::icmp_error(&mut error, packet.frame, &packet.ip, cause, source).ok()?;
        self.encrypt_and_send_generated_frame(to.hit.slot, &error)
            .ok()
    }
}

/// The Ethernet header for the content of the encrypted packet `outer`. The hosts' flow `key` may have another IP family
/// than the path.
const fn inner_ethernet_header(outer: &Packet<'_>, key: &FlowKey) -> ethernet::Header {
    ethernet::Header {
        dst: outer.ip.dst_mac,
        src: outer.ip.src_mac,
        ether_type: match key.dst.ip {
            IpAddr::V4(_) => ethernet::EtherType::IPV4,
            IpAddr::V6(_) => ethernet::EtherType::IPV6,
        },
    }
}

/// Rewrites a decrypted packet to the endpoints of its session. This applies source NAT, and keeps a peer from reaching
/// other hosts or ports.
fn rewrite_to_session_endpoints(
    packet: &mut Packet<'_>,
    key: &FlowKey,
    direction: Direction,
    size: MtuCheckResult,
) -> Result<(), DropReason> {
    let (ip, FlowKey { src, dst, protocol }) = (packet.ip, *key);
    let belongs = match ip.payload {
        Payload::IcmpError(error) if error.quoted.key.protocol == protocol => {
            let sender = if error.quoted.key.dst.ip == src.ip {
                ip.src
            } else {
                src.ip
            };
            rewrite::translate_icmp_error(packet.frame, &ip, (sender, dst.ip), (dst, src))?;
            return Ok(());
        }
        Payload::Tcp { .. } | Payload::Udp { .. } => true,
        // A smaller offset could overwrite the flags of a TCP header (RFC 1858).
        Payload::LaterFragment => {
            protocol != types::Protocol::TCP || ip.fragment.is_some_and(|it| it.offset > 8)
        }
        Payload::Echo { request, .. } => request == (direction == Direction::Forward),
        Payload::IcmpError(_)
        | Payload::Ndp(_)
        | Payload::OtherIcmp
        | Payload::Vrrp
        | Payload::Other => false,
    };
    if !belongs || ip.protocol != protocol {
        return Err(DropReason::Malformed);
    }
    if ip.flow_key() != Some(*key) {
        rewrite::translate(packet.frame, &ip, src, dst)?;
    }
    if let IpAddr::V4(inside) = ip.src
        && src.ip != inside
        && (ip.fragment.is_some() || size == MtuCheckResult::NeedsFragmentation)
    {
        rewrite::add_to_ipv4_id(packet.frame, &ip, snat_ip_id_offset(inside))?;
    }
    Ok(())
}
