//! Sends and handles "enable metadata" requests. The requester has a packet but no session, so the
//! request names only the flow.

use session::table::{Session, Slot};
use svr::session_handshake::{Event, MetadataMessage};
use svr::waypoint::WaypointPort;
use types::{FlowKey, Protocol, SvrSessionInfo};
use wire::svr::{Attributes, ControlType, Header, WaypointPair};

use super::Peering;
use super::message::VerifiedMetadata;
use super::send::EgressAndHeaders;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Requests metadata from a peer whose packet matches no session here.
    pub(super) fn request_metadata(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        path: &PathSnapshot,
    ) {
        let (now, svr) = (self.env.now, &mut *self.svr);
        let route = EgressAndHeaders::reply_to(packet, key);
        let Some(route) = route.filter(|_| svr.may_request_metadata(&path.plan.peer, key, now))
        else {
            return;
        };
        let header = Header {
            control_type: Some(ControlType::EnableMetadata),
            responder_port: WaypointPort::of_arriving_packet(key).map(WaypointPort::get),
            tcp_seq_ack: (key.protocol == Protocol::TCP).then_some(route.tcp_numbers),
            ..Header::default()
        };
        let attributes = Attributes {
            endpoints_seen_by_sender: Some(WaypointPair::from_inbound_key(key)),
            ..Attributes::default()
        };
        svr.payload_buffer.clear();
        let sealed = svr.append_signed_metadata((self.env, path), (header, &attributes), &[]);
        if sealed.is_ok() && self.send_signed_metadata(&route) {
            path.increment_counter(PathCounter::SentEnableMetadata);
        }
    }

    /// Whether `metadata` is an enable-metadata request about another flow than this session's. Many sessions share a
    /// waypoint port, and a spoofed packet can make the peer sign such a request.
    pub(super) fn is_request_for_other_flow(
        &self,
        slot: Slot,
        metadata: &VerifiedMetadata<'_>,
        event: Event,
    ) -> bool {
        let matches_session = |(_, it): (&Session, &SvrSessionInfo)| {
            let is_tcp = it.tunnel_protocol() == Protocol::TCP;
            it.remote
                .is_none_or(|far| Some(far.view) == metadata.attributes.endpoints_seen_by_sender)
                && metadata.header.tcp_seq_ack.is_some() == is_tcp
        };
        (event, metadata.attributes.uuid) == (Event::EnableMetadata, None)
            && !self
                .sessions
                .peer_session(slot)
                .is_some_and(matches_session)
    }

    /// Sends the session's original addresses and ports to a peer router that asks for the metadata of a flow with
    /// other ones. Changes no state. The flow may still be this session's: a NAT may have changed its port, or this
    /// router's other node may have moved the session to another path without the peer router knowing.
    pub(super) fn reply_with_session_context(
        &mut self,
        packet: &Packet<'_>,
        metadata: &VerifiedMetadata<'_>,
        slot: Slot,
    ) {
        let may_match = |(session, it): (&Session, &SvrSessionInfo)| {
            it.peer == metadata.path.plan.peer && metadata.is_newest_for_session(session)
        };
        if self.peers().is_lost_session_recovery_enabled()
            && self.sessions.peer_session(slot).is_some_and(may_match)
            && let Some(route) = EgressAndHeaders::reply_to(packet, &metadata.key)
            && self.may_request_metadata(&metadata.path.plan.peer, &metadata.key)
        {
            self.send_metadata((slot, metadata.path), MetadataMessage::Context, &route);
        }
    }
}
