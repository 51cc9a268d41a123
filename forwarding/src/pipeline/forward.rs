//! Translates the packets and ICMP errors of a session, and sends them.

use std::net::IpAddr;

use session::SegmentKind;
use session::table::{Session, SessionMatch};
use types::{Direction, DropReason, FlowKey, Hop};
use wire::packet::IcmpError;
use wire::{Payload, rewrite};

use super::Outcome;
use super::mss::enforce_mss;
use super::output::Output;
use super::output::egress::{EgressAction, MtuCheckResult};
use super::packet::Packet;
use super::ping::is_ping_reply;
use super::sessions::Sessions;
use crate::io::gso::write_pseudo_header_checksum;
use crate::io::port::Offload;
use crate::model::flow::portless_key;
use crate::model::martian::check_martian;
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

pub(super) struct Forwarder<'a, 'o, O> {
    env: &'a BatchEnv,
    sessions: &'a mut Sessions,
    output: &'a mut Output<'o, O>,
}

/// The addresses and next hop with which an ICMP error about a session leaves.
pub(super) struct IcmpErrorTranslation {
    /// The flow in whose direction the error travels, after translation.
    leaving: FlowKey,
    outer_src: IpAddr,
    hop: Hop,
}

impl<'a, 'o, O: Outbox> Forwarder<'a, 'o, O> {
    pub(super) const fn new(sessions: &'a mut Sessions, output: &'a mut Output<'o, O>) -> Self {
        Self {
            env: output.env,
            sessions,
            output,
        }
    }

    /// Translates and sends a packet of a session that has no SVR peer.
    pub(super) fn forward(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        self.output
            .apply_session_marking(&mut self.sessions.table, packet, hit)?;
        let session = self.sessions.matched(hit.slot)?;
        let arrived = session.key(hit.direction);
        let leaving = session.translated_key(hit.direction);
        let hop = session.hop(hit.direction);
        if is_ping_reply(&leaving) && self.env.consume_ping_response(packet, &leaving, 0) {
            return Ok(Outcome::Consumed);
        }
        let mode = self.resolve_egress(packet, hop, leaving.dst.ip)?;
        if matches!(mode, EgressAction::AwaitingNeighbor) {
            return Ok(Outcome::Waiting);
        }
        enforce_mss(&self.env.topology, packet, hop.interface);
        self.translate_and_send(packet, hit, segment, &arrived, &leaving, mode)
    }

    /// Rewrites a packet from the flow `arrived` to the flow `leaving`, updates and offloads its session, and sends it.
    #[inline]
    pub(super) fn translate_and_send(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
        arrived: &FlowKey,
        leaving: &FlowKey,
        mode: EgressAction,
    ) -> Result<Outcome, DropReason> {
        if packet.offload == Offload::ChecksumMissing {
            rewrite::complete_l4_checksum(packet.frame, &packet.ip)?;
        }
        // After a move to another uplink, a reply may still arrive for the session's former public address.
        if arrived != leaving || packet.ip.dst != leaving.dst.ip {
            rewrite::translate(packet.frame, &packet.ip, leaving.src, leaving.dst)?;
            adjust_fragment_id(packet, mode, arrived.src.ip, leaving.src.ip)?;
        }
        if let Offload::Segments(segments) = packet.offload {
            let addresses = (leaving.src.ip, leaving.dst.ip);
            write_pseudo_header_checksum(packet.frame, &packet.ip, addresses, segments)?;
        }
        self.sessions.record_packet(self.env, packet, hit, segment);
        // The fast path would deliver later replies of a service-ping to the host.
        if matches!(mode, EgressAction::Transmit { .. }) && !is_ping_reply(leaving) {
            self.sessions
                .offload(self.env, self.output.out)
                .offload_flow(packet, hit);
        }
        self.output.send(packet, mode)
    }

    /// Translates and forwards an ICMP error that travels in the direction `hit` of a session without an SVR peer.
    pub(super) fn forward_icmp_error_of_session(
        &mut self,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        hit: SessionMatch,
    ) -> Result<Outcome, DropReason> {
        self.output
            .apply_session_marking(&mut self.sessions.table, packet, hit)?;
        let session = self.sessions.table.get(hit.slot);
        let session = session.ok_or(DropReason::UnsolicitedIcmp)?;
        let translation = IcmpErrorTranslation::new(session, hit.direction, packet)?;
        self.translate_and_send_icmp_error(packet, error, &translation)
    }

    pub(super) fn translate_and_send_icmp_error(
        &mut self,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        translation: &IcmpErrorTranslation,
    ) -> Result<Outcome, DropReason> {
        let FlowKey { src, dst, .. } = translation.leaving;
        if self
            .env
            .consume_ping_response(packet, &translation.leaving, 0)
        {
            return Ok(Outcome::Consumed);
        }
        let mode = self.resolve_egress(packet, translation.hop, dst.ip)?;
        if matches!(mode, EgressAction::AwaitingNeighbor) {
            return Ok(Outcome::Waiting);
        }
        let (quoted, outer) = (error.quoted.key, (translation.outer_src, dst.ip));
        if (dst, src) != (quoted.src, quoted.dst) || outer != (packet.ip.src, packet.ip.dst) {
            translation.apply(packet)?;
        }
        self.output.send(packet, mode)
    }

    /// Like [`Output::resolve_egress`], and sends its ICMP error.
    #[inline]
    fn resolve_egress(
        &mut self,
        packet: &Packet<'_>,
        hop: Hop,
        dst: IpAddr,
    ) -> Result<EgressAction, DropReason> {
        let resolved = self.output.resolve_egress(self.sessions, packet, hop, dst);
        resolved
            .map_err(|it| it.report(|cause| self.output.errors().send_icmp_error(packet, cause)))
    }

    /// Forwards an ICMP error about a flow that bypassed the router, between two hosts behind one interface.
    pub(super) fn forward_same_interface_icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let (env, ip) = (self.env, packet.ip);
        let key = portless_key(ip.src, ip.dst, ip.protocol);
        let is_transit = !env.topology.is_router_address(ip.src)
            && !env.topology.is_router_address(ip.dst)
            && check_martian(&ip).is_ok();
        let decision = env.decider().decide(interface, &key).ok();
        let decision = decision.filter(|it| is_transit && it.is_one_armed());
        let path = decision.ok_or(DropReason::UnsolicitedIcmp)?.path?;
        if let Payload::IcmpError(error) = ip.payload
            && env
                .decider()
                .exposes_reply(&error.quoted.key.reversed(), path.hops.forward)
        {
            return Err(DropReason::EncryptionRequired);
        }
        let mode = self.resolve_egress(packet, path.hops.forward, ip.dst)?;
        self.output.send(packet, mode)
    }
}

impl IcmpErrorTranslation {
    pub(super) fn new(
        session: &Session,
        direction: Direction,
        packet: &Packet<'_>,
    ) -> Result<Self, DropReason> {
        let (key, leaving) = (session.key(direction), session.translated_key(direction));
        // An echo is carried to an SVR peer in UDP, and an error about that UDP packet does not apply to the echo.
        if leaving.protocol != key.protocol {
            return Err(DropReason::UnsolicitedIcmp);
        }
        let translated = match direction {
            Direction::Forward => session.translation().translated_source,
            Direction::Reverse => session.translation().destination_before_dnat,
        };
        // Routers on a translated side appear under the translated address (RFC 5508 REQ-5). Others keep their own.
        let hidden = translated.is_some() || session.goes_to_peer(direction);
        let outer_src = if hidden || packet.ip.src == key.src.ip {
            leaving.src.ip
        } else {
            packet.ip.src
        };
        Ok(Self {
            leaving,
            outer_src,
            hop: session.hop(direction),
        })
    }

    pub(super) fn apply(&self, packet: &mut Packet<'_>) -> Result<(), DropReason> {
        let FlowKey { src, dst, .. } = self.leaving;
        rewrite::translate_icmp_error(
            packet.frame,
            &packet.ip,
            (self.outer_src, dst.ip),
            (dst, src),
        )?;
        Ok(())
    }
}

/// Adds [`snat_ip_id_offset`] to the IPv4 identification of a source-translated packet that leaves in fragments.
fn adjust_fragment_id(
    packet: &mut Packet<'_>,
    mode: EgressAction,
    inside: IpAddr,
    outside: IpAddr,
) -> Result<(), DropReason> {
    let will_fragment = match mode {
        EgressAction::Transmit { size, .. } => size == MtuCheckResult::NeedsFragmentation,
        EgressAction::Hairpin(_) | EgressAction::AwaitingNeighbor => false,
    };
    if let IpAddr::V4(inside) = inside
        && (packet.ip.fragment.is_some() || will_fragment)
        && outside != inside
    {
        rewrite::add_to_ipv4_id(packet.frame, &packet.ip, snat_ip_id_offset(inside))?;
    }
    Ok(())
}

/// The value that source NAT adds to the IPv4 identification of packets from `inside`, so that the fragments of
/// different hosts stay apart (RFC 6864 §5.3.1). It is unique within a /16, and the same for all fragments and on both
/// nodes.
pub(super) const fn snat_ip_id_offset(inside: std::net::Ipv4Addr) -> u16 {
    let [a, b, c, d] = inside.octets();
    u16::from_be_bytes([a ^ c, b ^ d]).wrapping_mul(0x9e37)
}
