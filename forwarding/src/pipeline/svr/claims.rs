//! Limits each peer's sessions to the tenants and prefixes that the configuration permits it.

use session::table::{SessionMatch, Slot};
use types::{Direction, DropReason, Name, SvrRole, SvrSessionInfo, TcpState};
use wire::Payload;

use super::message::VerifiedMetadata;
use super::{GLOBAL_TENANT, Peering};
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Checks the session that a peer's `metadata` describes, before it may create, rebuild, move or replace one.
    pub(super) fn check_peer_claims(
        &self,
        metadata: &VerifiedMetadata<'_>,
        session: &SvrSessionInfo,
    ) -> Result<(), DropReason> {
        let trust = &self.env.topology.plan.svr_peers.trust;
        let (peer, flow) = (&session.peer, &session.context);
        let is_permitted = match session.end {
            SvrRole::Responder => {
                let tenant = metadata.attributes.tenant;
                trust.permits_initiator(peer, tenant.filter(|it| *it != GLOBAL_TENANT), flow.src.ip)
            }
            // The tenant is then this router's own decision.
            SvrRole::Initiator => trust.permits_responder(peer, flow.dst.ip),
        };
        is_permitted
            .then_some(())
            .ok_or(DropReason::PeerClaimDenied)
    }

    /// Refuses a responder's SYN in the session `hit`, unless both hosts are opening the connection at once. A peer could
    /// otherwise open a connection into the site by restoring a session that never existed.
    pub(super) fn check_responder_opens_no_connection(
        &self,
        packet: &Packet<'_>,
        hit: SessionMatch,
    ) -> Result<(), DropReason> {
        let is_refused = hit.direction == Direction::Reverse
            && matches!(packet.ip.payload, Payload::Tcp { flags, .. } if flags.syn() && !flags.ack())
            && self
                .sessions
                .table
                .get(hit.slot)
                .and_then(session::Session::tcp_state)
                != Some(TcpState::SynSent);
        (!is_refused)
            .then_some(())
            .ok_or(DropReason::PeerClaimDenied)
    }

    /// Whether the peer may keep the session in `slot` after a commit. An initiator's choice of the peer by its prefixes
    /// is part of path selection.
    pub(super) fn may_peer_keep_session(&self, slot: Slot) -> bool {
        let Some((session, peering)) = self.sessions.peer_session(slot) else {
            return true;
        };
        let (trust, peer) = (&self.env.topology.plan.svr_peers.trust, &peering.peer);
        let tenant = session.tenant().map(Name::as_str);
        !self.env.shared.svr_keys.is_revoked(peer, self.env.now)
            && (peering.end == SvrRole::Initiator
                || trust.permits_initiator(peer, tenant, peering.context.src.ip))
    }
}
