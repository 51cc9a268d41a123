//! Writes outgoing metadata and generates control packets.
//!
//! A control packet uses the session's waypoints if a stateful firewall would pass it: always for
//! UDP, and for TCP when sequence numbers are available. Otherwise it goes out of band, to the
//! peer's hello port.

use session::table::{Session, Slot};
use svr::session_handshake::MetadataMessage;
use svr::waypoint::is_virtual;
use types::{DropReason, FlowKey, Hop, MacAddr, SvrRole};
use wire::build::{FrameParts, TcpHeaderSource, rebuild_frame};
use wire::svr::multiplex::MultiplexedPorts;
use wire::svr::{Attributes, ControlType, Header, TcpSeqAck};
use wire::{IpPacket, Payload};

use super::carriage::EncryptionReason;
use super::{GLOBAL_TENANT, Peering};
use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::state::svr::SvrState;

/// The TTL of packets with signed SVR metadata. It differs from that of every forwarded packet, so that a receiver's
/// GRO never merges the two kinds and puts metadata in the middle of a stream.
pub(super) const SIGNED_METADATA_TTL: u8 = 255;
/// The TOS byte of out-of-band packets: internetwork control (CS6).
const TOS_NETWORK_CONTROL: u8 = 0xc0;

/// The egress interface and header fields of a packet that this router builds for an SVR peer.
#[derive(Clone, Copy)]
pub(super) struct EgressAndHeaders {
    pub(super) egress: PortIndex,
    pub(super) dst_mac: MacAddr,
    pub(super) src_mac: MacAddr,
    pub(super) key: FlowKey,
    pub(super) tcp_numbers: TcpSeqAck,
    pub(super) tos: u8,
}

impl EgressAndHeaders {
    /// The headers and egress of a reply to `packet`, whose real or virtual flow key is `key`. `None` for a TCP SYN or
    /// RST, which has no usable sequence numbers, and for a non-first fragment.
    pub(super) fn reply_to(packet: &Packet<'_>, key: &FlowKey) -> Option<Self> {
        let ip = &packet.ip;
        Some(Self {
            egress: packet.ingress,
            dst_mac: ip.src_mac,
            src_mac: ip.dst_mac,
            key: key.reversed(),
            tcp_numbers: tcp_numbers(ip)?.reversed(),
            tos: ip.tos,
        })
    }

    /// Describes a frame with this route's addresses and the given content.
    pub(super) const fn frame_parts<'d>(
        &self,
        ttl: u8,
        tcp_header: TcpHeaderSource<'d>,
        data: &'d [u8],
    ) -> FrameParts<'d> {
        FrameParts {
            dst_mac: self.dst_mac,
            src_mac: self.src_mac,
            key: self.key,
            tos: self.tos,
            ttl,
            tcp_header,
            data,
        }
    }
}

/// The sequence and acknowledgement numbers of a mid-stream TCP packet, or zeros for other protocols. `None` for SYN,
/// RST and non-first fragments.
pub(super) fn tcp_numbers(ip: &IpPacket) -> Option<TcpSeqAck> {
    if let Payload::Tcp {
        flags, seq, ack, ..
    } = ip.payload
    {
        return (!flags.syn() && !flags.rst()).then_some(TcpSeqAck { seq, ack });
    }
    (!ip.is_later_fragment()).then(TcpSeqAck::default)
}

/// The idle timeout of `session` in seconds, if both routers have known the session.
fn idle_timeout_s_if_confirmed(session: &Session) -> Option<u32> {
    let seconds = u32::try_from(session.idle_timeout().as_secs()).ok();
    seconds.filter(|_| session.is_confirmed_by_peer())
}

impl SvrState {
    /// Appends signed SVR metadata, followed by `data`, to the outgoing payload buffer.
    pub(super) fn append_signed_metadata(
        &mut self,
        (env, path): (&BatchEnv, &PathSnapshot),
        (header, attributes): (Header<'_>, &Attributes<'_>),
        data: &[u8],
    ) -> Result<(), DropReason> {
        let header = Header {
            sender_name: Some(env.topology.plan.svr_peers.peering_name.as_str()),
            receiver_name: Some(path.plan.peer.as_str()),
            sent_at_unix_us: Some(self.next_timestamp_us(env)),
            ..header
        };
        let buffer = &mut self.payload_buffer;
        env.sign_for_peer(&path.plan, buffer, (&header, attributes), data)
    }
}

impl<O: Outbox> Peering<'_, '_, O> {
    /// Fills the payload buffer with signed SVR metadata of the kind `message` about a session, followed by `data`.
    /// `header` has the per-packet fields.
    pub(super) fn build_payload(
        &mut self,
        (slot, path): (Slot, &PathSnapshot),
        message: MetadataMessage,
        mut header: Header<'_>,
        data: &[u8],
    ) -> Result<(), DropReason> {
        let session = self.sessions.matched(slot)?;
        let peering = &session.svr_state().ok_or(DropReason::NoRoute)?.peering;
        let view = session.svr_waypoints(peering.end);
        header.responder_port = Some(view.responder_port(peering.end));
        let mut attributes = Attributes {
            uuid: Some(peering.uuid),
            is_payload_encrypted: peering.encrypted,
            endpoint_change_count: Some(peering.moves),
            ..Attributes::default()
        };
        // Out of band, only this flow key identifies the session.
        match peering.end {
            SvrRole::Initiator => attributes.forward_key = Some(peering.context),
            SvrRole::Responder => attributes.reverse_key = Some(peering.context.reversed()),
        }
        attributes.endpoints_seen_by_receiver = peering.remote.map(|remote| remote.view);
        attributes.endpoints_seen_by_sender = Some(view);
        attributes.translated_source = match peering.end {
            SvrRole::Initiator => peering.remote.and_then(|remote| remote.translated),
            SvrRole::Responder => session.source_nat_mapping().map(|(_, outside)| outside),
        };
        match message {
            MetadataMessage::Context => {
                attributes.tenant =
                    Some(session.tenant().map_or(GLOBAL_TENANT, types::Name::as_str));
                attributes.service = Some(session.service().as_str());
                attributes.source_router =
                    Some(self.env.topology.plan.svr_peers.peering_name.as_str());
                attributes.security_policy = Some(path.plan.security.name.as_str());
                attributes.peer_path_name = Some(path.plan.interface_name.as_str());
                attributes.session_idle_time_left_s = idle_timeout_s_if_confirmed(session);
                attributes.packet_duplication_path = peering.duplicate_path;
                let is_opening = session.tcp_state() == Some(types::TcpState::SynSent);
                attributes.tcp_syn_flag = (peering.encrypted && is_opening).then_some(());
                attributes.tunnelled_flag = (self.encryption_reason(session)
                    == Some(EncryptionReason::Tunnel))
                .then_some(());
            }
            MetadataMessage::Acknowledgement => {
                header.control_type = Some(ControlType::DisableMetadata);
            }
            MetadataMessage::Check(check) => header.health_check = Some(check),
            MetadataMessage::SessionExists => {
                header.control_type = Some(ControlType::SessionExists);
            }
            MetadataMessage::EnableMetadata => {
                header.control_type = Some(ControlType::EnableMetadata);
            }
            MetadataMessage::SequenceNumber(number) => {
                header.duplicated_packet_seq = Some(number);
                attributes.endpoint_change_count = None;
                (
                    attributes.endpoints_seen_by_sender,
                    attributes.endpoints_seen_by_receiver,
                ) = (None, None);
            }
        }
        let svr = &mut *self.svr;
        svr.payload_buffer.clear();
        svr.append_signed_metadata((self.env, path), (header, &attributes), data)
    }

    /// Sends metadata about a session in a generated packet. Returns whether it was sent.
    pub(super) fn send_metadata(
        &mut self,
        (slot, path): (Slot, &PathSnapshot),
        message: MetadataMessage,
        route: &EgressAndHeaders,
    ) -> bool {
        let header = Header {
            control_type: Some(ControlType::KeepAlive),
            tcp_seq_ack: (message == MetadataMessage::EnableMetadata).then_some(route.tcp_numbers),
            ..Header::default()
        };
        let built = self.build_payload((slot, path), message, header, &[]);
        let is_sent = built.is_ok() && self.send_signed_metadata(route);
        if is_sent {
            path.increment_counter(PathCounter::MetadataAdded);
        }
        is_sent
    }

    /// Sends the payload buffer, which holds signed SVR metadata, in a new frame. Returns whether the frame could be
    /// built.
    pub(super) fn send_signed_metadata(&mut self, route: &EgressAndHeaders) -> bool {
        let payload = std::mem::take(&mut self.svr.payload_buffer);
        let segment = TcpHeaderSource::Generated(route.tcp_numbers);
        let sent = self.transmit_to_peer(route, SIGNED_METADATA_TTL, segment, &payload);
        self.svr.payload_buffer = payload;
        sent.is_ok()
    }

    /// Like [`Self::send_signed_metadata`], for an out-of-band packet that must get through a saturated link.
    pub(super) fn send_ahead_of_traffic(&mut self, route: &EgressAndHeaders) -> bool {
        let segment = TcpHeaderSource::Generated(route.tcp_numbers);
        let parts = route.frame_parts(SIGNED_METADATA_TTL, segment, &self.svr.payload_buffer);
        let (frame, out) = (&mut *self.output.frame_buffer, &mut *self.output.out);
        let is_built = rebuild_frame(frame, &parts).is_some();
        if is_built {
            out.transmit_control(route.egress, frame, Offload::None);
        }
        is_built
    }

    /// Builds and sends a frame to a peer. A datagram between virtual waypoints goes into the UDP flow of their path.
    pub(super) fn transmit_to_peer(
        &mut self,
        route: &EgressAndHeaders,
        ttl: u8,
        segment: TcpHeaderSource<'_>,
        data: &[u8],
    ) -> Result<(), DropReason> {
        let mut frame = route.frame_parts(ttl, segment, data);
        let path = is_virtual(route.key.dst.ip).then(|| self.multiplexed_path(route.key.dst.ip));
        if let Some(path) = path {
            let ports = MultiplexedPorts {
                source: route.key.src.port,
                destination: route.key.dst.port,
            };
            let datagram = &mut self.svr.multiplexed_datagram_buffer;
            datagram.clear();
            datagram.extend(ports.to_prefix());
            datagram.extend_from_slice(data);
            frame.key = path.ok_or(DropReason::PeerDown)?.control_flow_key();
            frame.data = datagram;
        }
        rebuild_frame(self.output.frame_buffer, &frame).ok_or(DropReason::Malformed)?;
        self.output.transmit_built_frame(route.egress);
        Ok(())
    }

    /// The out-of-band route of a path, between the two routers' SVR control ports.
    pub(super) fn out_of_band_route(&mut self, path: &PathSnapshot) -> Option<EgressAndHeaders> {
        let key = path.control_flow_key();
        let mut route = self.resolve_route(self.next_hop_on_path(path, &key)?, key)?;
        route.tos = TOS_NETWORK_CONTROL;
        Some(route)
    }

    /// The in-band route of a session, between its waypoints.
    pub(super) fn in_band_route(
        &mut self,
        slot: Slot,
        tcp_numbers: TcpSeqAck,
    ) -> Option<EgressAndHeaders> {
        let (session, peering) = self.sessions.peer_session(slot)?;
        let direction = peering.end.direction_to_peer();
        let (hop, key) = (session.hop(direction), session.translated_key(direction));
        let mut route = self.resolve_route(hop, key)?;
        route.tcp_numbers = tcp_numbers;
        Some(route)
    }

    /// The route for packets with `key` through `hop`. If the neighbour is unresolved, requests its resolution and
    /// returns `None`.
    pub(super) fn resolve_route(&mut self, hop: Hop, key: FlowKey) -> Option<EgressAndHeaders> {
        let egress = self.env.topology.by_giid(hop.interface)?;
        let Some(known) = self.env.neighbors.get(&hop.into()) else {
            self.output
                .neighbors()
                .request_neighbor_resolution(hop.into());
            return None;
        };
        let mac = egress.source_mac_for_forwarding(hop.neighbor);
        Some(EgressAndHeaders {
            egress: egress.port,
            dst_mac: known.mac_and_mark_used(),
            src_mac: self.env.source_mac(egress, mac),
            key,
            tcp_numbers: TcpSeqAck::default(),
            tos: 0,
        })
    }
}
