//! Answers pings that another site's hosts send to this router's inner addresses.

use session::table::SessionMatch;
use types::{Direction, DropReason, FlowKey};
use wire::packet::parse;
use wire::{Frame, build};

use super::Peering;
use super::message::VerifiedMetadata;
use crate::model::plan::AddressKind;
use crate::pipeline::Outcome;
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Whether the session `context` in a peer's `metadata` may end at the router, once the policy has allowed it. Only
    /// the encrypted pings of a peer with a key pair may.
    pub(super) fn may_peer_reach_router(
        &self,
        metadata: &VerifiedMetadata<'_>,
        context: &FlowKey,
    ) -> bool {
        let topology = &self.env.topology;
        let accepts_pings = topology.own_address(context.dst.ip).is_some_and(|own| {
            let home = topology.interface(own.port);
            own.kind == AddressKind::Local || home.is_some_and(|it| it.plan.vrrp_accept_mode)
        });
        accepts_pings
            && context.protocol.is_icmp()
            && metadata.attributes.forward_key.is_some()
            && metadata.attributes.is_payload_encrypted
            && self.is_key_pair_peer(&metadata.path.plan.peer)
    }

    /// Replies to the decrypted echo request `packet` through its session `hit`.
    pub(super) fn answer_ping_from_peer(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
    ) -> Result<Outcome, DropReason> {
        if !self.env.topology.is_router_address(packet.ip.dst) {
            return Err(DropReason::Malformed);
        }
        build::echo_reply_in_place(packet.frame, &packet.ip)?;
        self.sessions.record_packet(self.env, packet, hit, None);
        let Frame::Ip(reply) = parse(packet.frame)? else {
            return Err(DropReason::Malformed);
        };
        packet.ip = reply;
        let direction = Direction::Reverse;
        self.send_encrypted(packet, SessionMatch { direction, ..hit }, None)
    }
}
