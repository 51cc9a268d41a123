//! Forwards the packets and ICMP errors of peer sessions. Those that keep their length are translated like any other.

use std::net::IpAddr;

use session::SegmentKind;
use session::table::{Session, SessionMatch};
use types::{DropReason, Hop};
use wire::icmp::ErrorCause;
use wire::packet::IcmpError;

use super::Peering;
use crate::pipeline::Outcome;
use crate::pipeline::forward::{Forwarder, IcmpErrorTranslation};
use crate::pipeline::mss::enforce_mss;
use crate::pipeline::output::egress::EgressAction;
use crate::pipeline::packet::Packet;
use crate::pipeline::ping::is_ping_reply;
use crate::state::outbox::{Outbox, PipelineStage};

impl<O: Outbox> Peering<'_, '_, O> {
    /// Sends a packet of a peer session, in either direction.
    pub(in crate::pipeline) fn forward(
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
        if session.is_encrypted() {
            return self.send_encrypted(packet, hit, segment);
        }
        self.check_needs_no_encryption(session)?;
        if session.relays(hit.direction) {
            return self.relay_translated_packet(packet, hit);
        }
        if is_ping_reply(&leaving) && self.env.consume_ping_response(packet, &leaving, 0) {
            return Ok(Outcome::Consumed);
        }
        if self.try_send_duplicate_only(packet, hit, hop)? {
            return Ok(self.finish_rebuilt_send(packet, hit, segment, None));
        }
        let mode = self.resolve_egress(packet, hop, leaving.dst.ip)?;
        if matches!(mode, EgressAction::AwaitingNeighbor) {
            return Ok(Outcome::Waiting);
        }
        enforce_mss(&self.env.topology, packet, hop.interface);
        self.enforce_path_mtu(packet, hit)?;
        if self.try_send_rebuilt(packet, hit, mode)? {
            return Ok(self.finish_rebuilt_send(packet, hit, segment, mode.egress()));
        }
        Forwarder::new(self.sessions, self.output)
            .translate_and_send(packet, hit, segment, &arrived, &leaving, mode)
    }

    /// Forwards an ICMP error that travels in the direction `hit` of a peer session.
    pub(in crate::pipeline) fn forward_icmp_error_of_session(
        &mut self,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        hit: SessionMatch,
    ) -> Result<Outcome, DropReason> {
        self.output
            .apply_session_marking(&mut self.sessions.table, packet, hit)?;
        let session = self.sessions.table.get(hit.slot);
        let session = session.ok_or(DropReason::UnsolicitedIcmp)?;
        if session.is_encrypted() {
            return self.encrypted_icmp_error(packet, hit, error.kind);
        }
        self.check_needs_no_encryption(session)?;
        let translation = IcmpErrorTranslation::new(session, hit.direction, packet)?;
        if session.relays(hit.direction) {
            translation.apply(packet)?;
            return self.relay_to_other_leg(packet, hit);
        }
        Forwarder::new(self.sessions, self.output).translate_and_send_icmp_error(
            packet,
            error,
            &translation,
        )
    }

    /// Sends an ICMP error about the unmodified `packet`. If that was relayed, the error returns through its leg.
    pub(in crate::pipeline) fn send_icmp_error(&mut self, packet: &Packet<'_>, cause: ErrorCause) {
        if let PipelineStage::Relayed(key) = packet.stage {
            self.send_icmp_error_through_leg(packet, &key, cause);
        } else {
            self.output.errors().send_icmp_error(packet, cause);
        }
    }

    /// Checks TTL and MTU, and resolves `hop` for a packet whose translated destination is `dst`.
    pub(super) fn resolve_egress(
        &mut self,
        packet: &Packet<'_>,
        hop: Hop,
        dst: IpAddr,
    ) -> Result<EgressAction, DropReason> {
        let resolved = self.output.resolve_egress(self.sessions, packet, hop, dst);
        resolved.map_err(|it| it.report(|cause| self.send_icmp_error(packet, cause)))
    }

    /// Fails if a commit has enabled encryption, and revalidation has not ended the unencrypted `session` yet.
    fn check_needs_no_encryption(&self, session: &Session) -> Result<(), DropReason> {
        if self.is_encrypted_service(session.service()) {
            return Err(DropReason::EncryptionMismatch);
        }
        Ok(())
    }
}
