//! Authenticated metadata from a peer.

use svr::session_handshake::{Event, MessageTimestamp};
use svr::waypoint::{is_virtual, virtual_waypoints};
use types::peering::{PathId, RemoteRouterSessionView, WaypointPair};
use types::{Endpoint, FlowKey, Protocol, SvrRole};
use wire::svr::{Attributes, ControlType, Header, PORT};

use crate::peers::PathSnapshot;
use crate::peers::inventory::short_session_id;
use crate::peers::replay::TimestampAndSessionId;

pub(super) struct VerifiedMetadata<'w> {
    pub(super) header: Header<'w>,
    pub(super) attributes: Attributes<'w>,
    pub(super) path: &'w PathSnapshot,
    /// The flow key of the packet that carried the metadata.
    pub(super) key: FlowKey,
}

impl VerifiedMetadata<'_> {
    /// Whether the metadata arrived out of band, on the SVR control port instead of the session's waypoints.
    pub(super) const fn is_out_of_band(&self) -> bool {
        self.key.dst.port == PORT
    }

    /// Whether the packet is a datagram with a sequence number for packet duplication.
    pub(super) fn has_sequence_number(&self) -> bool {
        let is_datagram = |(_, it): (SvrRole, FlowKey)| it.protocol != Protocol::TCP;
        self.header.duplicated_packet_seq.is_some()
            && self.local_role_and_original_flow().is_some_and(is_datagram)
    }

    /// Whether the metadata is a full session context, which is enough to open the session.
    pub(super) const fn has_session_context(&self) -> bool {
        self.attributes.service.is_some()
    }

    pub(super) const fn claims_session_established(&self) -> bool {
        self.attributes.session_idle_time_left_s.is_some()
    }

    /// This router's role in the session, initiator or responder, and the initiator's original flow key.
    pub(super) fn local_role_and_original_flow(&self) -> Option<(SvrRole, FlowKey)> {
        match (self.attributes.forward_key, self.attributes.reverse_key) {
            (Some(forward), None) => Some((SvrRole::Responder, forward)),
            (None, Some(reverse)) => Some((SvrRole::Initiator, reverse.reversed())),
            (None, None) | (Some(_), Some(_)) => None,
        }
    }

    /// The session's waypoints as this router sees them.
    pub(super) fn waypoints(&self) -> Option<WaypointPair> {
        if !self.is_out_of_band() {
            return Some(WaypointPair::from_inbound_key(&self.key));
        }
        let peer_view = self.attributes.endpoints_seen_by_sender?;
        if self.describes_multiplexed_session() {
            let (own, peer) = (peer_view.peer.port, peer_view.own.port);
            return Some(virtual_waypoints(self.path.stable_id(), own, peer));
        }
        let mirrored = WaypointPair {
            own: Endpoint::new(self.path.plan.local_ip, peer_view.peer.port),
            peer: Endpoint::new(self.key.src.ip, peer_view.own.port),
        };
        Some(self.waypoints_echoed_by_peer().unwrap_or(mirrored))
    }

    /// Whether [`VerifiedMetadata::waypoints`] is inferred from the waypoints that the peer sees, which is wrong if
    /// there is a NAT on the path.
    pub(super) fn are_waypoints_from_peers_view(&self) -> bool {
        self.is_out_of_band()
            && !self.describes_multiplexed_session()
            && self.waypoints_echoed_by_peer().is_none()
    }

    /// Whether the sender's waypoints for the session are virtual.
    fn describes_multiplexed_session(&self) -> bool {
        let view = self.attributes.endpoints_seen_by_sender;
        view.is_some_and(|it| is_virtual(it.own.ip))
    }

    /// This router's earlier view of the waypoints, as echoed by the peer, unless the session has since moved to
    /// another path.
    fn waypoints_echoed_by_peer(&self) -> Option<WaypointPair> {
        let is_here = |it: &WaypointPair| {
            it.own.ip == self.path.plan.local_ip && self.path.has_remote_address(it.peer.ip)
        };
        self.attributes.endpoints_seen_by_receiver.filter(is_here)
    }

    /// The ID for replay protection, if the metadata is a session context.
    pub(super) fn replay_detection_id(&self) -> Option<TimestampAndSessionId> {
        let uuid = self
            .attributes
            .uuid
            .filter(|_| self.has_session_context())?;
        Some((self.message_timestamp().sent_us, short_session_id(uuid)))
    }

    /// Whether the peer sent this metadata after all other metadata that `session` has received.
    pub(super) fn is_newest_for_session(&self, session: &session::Session) -> bool {
        let state = session.svr_state();
        state.is_some_and(|it| it.handshake.is_newest(self.message_timestamp()))
    }

    pub(super) fn message_timestamp(&self) -> MessageTimestamp {
        MessageTimestamp {
            peer_process_seen_at: self.path.state.peer_process_first_seen_at,
            sent_us: self.header.sent_at_unix_us.unwrap_or_default(),
        }
    }

    /// The session's waypoints as the peer sees them. If this router's role `end` is the initiator, also includes the
    /// source endpoint after the peer's NAT.
    pub(super) fn peer_session_view(&self, end: SvrRole) -> Option<RemoteRouterSessionView> {
        let translated = self.attributes.translated_source;
        Some(RemoteRouterSessionView {
            view: self.attributes.endpoints_seen_by_sender?,
            translated: translated.filter(|_| end == SvrRole::Initiator),
        })
    }

    /// The second path for packet duplication that the metadata names; `None` for a TCP session.
    pub(super) fn packet_duplication_path(&self) -> Option<PathId> {
        let (_, context) = self.local_role_and_original_flow()?;
        let path = self.attributes.packet_duplication_path;
        path.filter(|_| context.protocol != Protocol::TCP)
    }

    pub(super) fn handshake_event(&self) -> Option<Event> {
        let (header, attributes) = (&self.header, &self.attributes);
        let says_stop = header
            .stop_forward_metadata
            .or(attributes.stop_forward_metadata);
        match (header.control_type, header.health_check) {
            // Out of band, an initiator uses this request to report that it has left the waypoints.
            (Some(ControlType::EnableMetadata), _)
                if self.is_out_of_band() && self.attributes.forward_key.is_some() =>
            {
                Some(Event::WaypointsAbandoned)
            }
            (Some(ControlType::EnableMetadata), _) => Some(Event::EnableMetadata),
            (Some(ControlType::DisableMetadata), _) => Some(Event::Acknowledged),
            (Some(ControlType::SessionExists), _) => Some(Event::SessionExists),
            (Some(ControlType::Other(_)), _) => None,
            (Some(ControlType::KeepAlive) | None, Some(_)) => Some(Event::HealthCheckReceived),
            (control, None)
                if self.has_session_context()
                    && (control.is_some() || self.claims_session_established()) =>
            {
                Some(Event::ContextNeedsAck)
            }
            (_, None) if self.has_session_context() => Some(Event::ContextReceived),
            (None, None) if self.has_sequence_number() => Some(Event::PlainPacket),
            (_, None) => says_stop.map(|()| Event::Acknowledged),
        }
    }
}
