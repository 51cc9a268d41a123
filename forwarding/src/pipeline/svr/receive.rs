//! Authenticates packets from peers, rejects replays and finds their session.

use session::table::{SessionMatch, Slot};
use svr::LostSessionDetection;
use svr::session_handshake::{Event, MessageTimestamp, MetadataMessage};
use svr::waypoint::{WaypointPort, is_virtual};
use types::{DropReason, FlowKey, Protocol, SvrRole};
use wire::svr::{ControlType, EMPTY_METADATA, Header, MetadataBlock, PORT, has_cookie};

use super::Peering;
use super::message::VerifiedMetadata;
use super::multiplex::{is_multiplexed, prefix_len, session_payload};
use super::send::EgressAndHeaders;
use crate::model::plan::Interface;
use crate::peers::replay::{ReplayGuard, TimestampAndSessionId};
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::Outcome;
use crate::pipeline::packet::Packet;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::steering::SteeringMode;

impl<'a, O: Outbox> Peering<'a, '_, O> {
    /// Handles a packet that has metadata, is encrypted, or arrives on waypoints without a session. Returns `None` for
    /// all other packets.
    pub(in crate::pipeline) fn handle_peer_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        known: Option<SessionMatch>,
    ) -> Option<Result<Outcome, DropReason>> {
        if is_virtual(key.dst.ip) {
            return Some(self.handle_multiplexed_packet(interface, packet, key, known));
        }
        if let Some(hit) = known.filter(|hit| self.sessions.peer_session(hit.slot).is_some()) {
            return self.handle_peer_session_packet(interface, packet, key, hit);
        }
        let peers = self.peers();
        peers
            .is_waypoint_address(interface.plan.giid, key.dst.ip)
            .then_some(())?;
        let is_whole = packet.ip.fragment.is_none();
        // The SVR control port takes precedence, even if source NAT has allocated the same port.
        if (key.protocol, key.dst.port) == (Protocol::UDP, PORT) && is_whole {
            return self.steer_out_of_band_packet(interface, packet, key);
        }
        if known.is_some() {
            return None;
        }
        self.env.hash_bucket_of_waypoint_port(interface, key)?;
        if let Some(elsewhere) = self.steer_if_nat_mapped(packet, key).transpose() {
            return Some(elsewhere);
        }
        let (_, payload) = packet.ip.split_l4(packet.frame);
        if is_whole && has_cookie(payload) && !payload.starts_with(&EMPTY_METADATA) {
            return Some(self.receive_session_metadata(interface, packet, key, None));
        }
        let path = peers.path_with_remote_address(interface.plan.giid, key.dst.ip, key.src.ip);
        if path.is_none() {
            self.ask_unknown_source_for_keys(packet, key);
        }
        Some(self.handle_sessionless_peer_packet(packet, key, path?))
    }

    /// Handles a packet whose flow key is virtual.
    fn handle_multiplexed_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        known: Option<SessionMatch>,
    ) -> Result<Outcome, DropReason> {
        if !is_multiplexed(packet, key) {
            return Err(DropReason::MartianDestination);
        }
        if has_cookie(session_payload(packet, key)) {
            return self.receive_session_metadata(interface, packet, key, known.map(|it| it.slot));
        }
        if let Some(hit) = known {
            let (_, payload) = packet.ip.split_l4(packet.frame);
            return self.receive_encrypted(packet, hit, prefix_len(key)..payload.len());
        }
        let path = self.multiplexed_path(key.src.ip);
        self.handle_sessionless_peer_packet(packet, key, path.ok_or(DropReason::UnknownPeer)?)
    }

    /// Handles a packet of an SVR session. Returns `None` if it travels towards the peer, or needs only normal
    /// translation.
    fn handle_peer_session_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        hit: SessionMatch,
    ) -> Option<Result<Outcome, DropReason>> {
        self.sessions
            .check_arrival_interface(self.env, hit, interface)
            .ok()?;
        if self
            .sessions
            .table
            .get(hit.slot)?
            .goes_to_peer(hit.direction)
        {
            return None;
        }
        let (_, payload) = packet.ip.split_l4(packet.frame);
        let is_marked = packet.ip.fragment.is_none() && has_cookie(payload);
        if is_marked && !payload.starts_with(&EMPTY_METADATA) {
            return Some(self.receive_session_metadata(interface, packet, key, Some(hit.slot)));
        }
        if self.sessions.table.get(hit.slot)?.is_encrypted() {
            return Some(self.receive_encrypted(packet, hit, 0..payload.len()));
        }
        if let Err(reason) = self.check_responder_opens_no_connection(packet, hit) {
            return Some(Err(reason));
        }
        self.step_handshake(hit.slot, Event::PlainPacket);
        let data = EMPTY_METADATA.len()..payload.len();
        is_marked.then(|| self.forward_data_after_metadata(packet, hit, data))
    }

    /// Handles a peer's packet that has neither metadata nor a session. Requests the metadata if that is configured. A
    /// non-TCP packet is queued, in case it has overtaken the metadata that opens its session.
    fn handle_sessionless_peer_packet(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        path: &PathSnapshot,
    ) -> Result<Outcome, DropReason> {
        self.ask_for_keys_if_missing((packet, key), path);
        if self.peers().plan.lost_session_detection == LostSessionDetection::PacketBased {
            self.request_metadata(packet, key, path);
        }
        if key.protocol == Protocol::TCP || !self.svr.reorder_queue.has_capacity() {
            return Err(DropReason::UnknownWaypoint);
        }
        let input = self.env.copy_for_queue(packet, key);
        self.svr.reorder_queue.hold(input);
        Ok(Outcome::Waiting)
    }

    /// Steers a packet by its NAT mapping if it belongs to an ordinary session with the peer's address, whose NAT port
    /// is in the waypoint range.
    fn steer_if_nat_mapped(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Option<Outcome>, DropReason> {
        let steering = &self.env.shared.steering;
        let (_, payload) = packet.ip.split_l4(packet.frame);
        if has_cookie(payload) || steering.inside_endpoint_of(key).is_none() {
            return Ok(None);
        }
        let owner = steering.owner_shard(key, SteeringMode::Outside);
        self.output
            .hand_to_shard(owner, packet, PipelineStage::AtOwner(*key))
    }

    /// Steers an out-of-band packet: to the first shard if it concerns a path, otherwise to the shard of its waypoint
    /// port.
    fn steer_out_of_band_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        if let Some(outcome) = self.intercept_key_exchange(packet, key) {
            return Some(outcome);
        }
        let (_, payload) = packet.ip.split_l4(packet.frame);
        let block = MetadataBlock::read(payload).ok();
        let Some(port) = block.and_then(|it| WaypointPort::new(it.header.responder_port?)) else {
            return self.handle_path_packet(interface, packet, key);
        };
        let steering = &self.env.shared.steering;
        // The session may be migrating between shards. The peer retransmits.
        if steering.is_migrating() {
            return Some(Err(DropReason::SessionAwaited));
        }
        let owner = steering.owner_shard(key, SteeringMode::Waypoint(port.hash_bucket()));
        match self
            .output
            .hand_to_shard(owner, packet, PipelineStage::AtOwner(*key))
        {
            Ok(None) => Some(self.receive_session_metadata(interface, packet, key, None)),
            elsewhere => elsewhere.transpose(),
        }
    }

    /// Handles a packet with signed session metadata. `matched` is the session on whose waypoints it arrived, if any.
    fn receive_session_metadata(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        matched: Option<Slot>,
    ) -> Result<Outcome, DropReason> {
        let mut plaintext = std::mem::take(&mut self.svr.decrypted_attributes_buffer);
        let processed = self.process_metadata((interface, packet), key, matched, &mut plaintext);
        self.svr.decrypted_attributes_buffer = plaintext;
        let (step, context) = processed?;
        let outcome = match step {
            MetadataOutcome::Data { hit, data, .. }
                if self
                    .svr_session_info(hit.slot)
                    .is_some_and(|it| it.encrypted) =>
            {
                self.receive_encrypted(packet, hit, data)
            }
            MetadataOutcome::Data {
                hit,
                ttl,
                sequence,
                data,
            } => {
                packet.ip.ttl = ttl;
                let checked = self.check_responder_opens_no_connection(packet, hit);
                checked.and_then(|()| match sequence {
                    Some(sequence) => self.forward_unless_duplicate(packet, hit, sequence, data),
                    None => self.forward_data_after_metadata(packet, hit, data),
                })
            }
            MetadataOutcome::Done(outcome) => Ok(outcome),
        };
        // A queued packet is processed again later, so its context must not enter the replay guard yet.
        if let Some((guard, id)) = context.filter(|_| outcome != Ok(Outcome::Waiting)) {
            guard.record(id);
        }
        outcome
    }

    /// Finds the peer path on which unverified metadata arrived, and applies the checks that need no signature
    /// verification.
    fn path_of_sender(
        &self,
        interface: &Interface,
        header: &Header<'_>,
        key: &FlowKey,
        matched: Option<Slot>,
    ) -> Result<&'a PathSnapshot, DropReason> {
        let sender = self.sender_name(header).ok_or(DropReason::UnknownPeer)?;
        let local = (interface.plan.giid, key.dst.ip);
        let path = if is_virtual(key.dst.ip) {
            let path = self.multiplexed_path(key.src.ip);
            path.filter(|it| it.plan.peer.as_str() == sender)
        } else {
            self.peers().path_between(local, (sender, key.src.ip))
        };
        let path = path.ok_or(DropReason::UnknownPeer)?;
        // The cheapest check comes first, because it stops a flood of forged requests.
        if header.control_type == Some(ControlType::EnableMetadata)
            && matched.is_none()
            && key.dst.port != PORT
        {
            path.increment_counter(PathCounter::Stale);
            return Err(DropReason::MetadataStale);
        }
        // Otherwise an eavesdropper could deliver a copy first, or open the session from another address.
        if matched.is_none() && !path.is_source_of(key) {
            path.increment_counter(PathCounter::Stale);
            return Err(DropReason::UnknownPeer);
        }
        Ok(path)
    }

    fn process_metadata(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        key: &FlowKey,
        matched: Option<Slot>,
        plaintext: &mut Vec<u8>,
    ) -> Result<(MetadataOutcome, Option<PendingReplayGuardEntry<'a>>), DropReason> {
        let payload = session_payload(packet, key);
        let block = MetadataBlock::read(payload).map_err(|_| DropReason::MetadataMalformed)?;
        let header = block.header;
        self.check_for_key_request(&header, matched)?;
        let path = self.path_of_sender(interface, &header, key, matched)?;
        self.check_key_is_known(packet, key, &header)?;
        let env = self.env;
        let opened = env.verify_peer_metadata(&path.plan, payload, &block, plaintext);
        let (attributes, data) =
            opened.inspect_err(|_| path.increment_counter(PathCounter::Forged))?;
        let metadata = VerifiedMetadata {
            header,
            attributes,
            path,
            key: *key,
        };
        let context = metadata.replay_detection_id();
        let is_inventory = header.control_type == Some(ControlType::SESSION_INVENTORY);
        let is_old = metadata.message_timestamp().sent_us < self.oldest_accepted_timestamp_us(path);
        if is_inventory && is_old
            || context.is_some_and(|it| is_old || path.replay_guard.has_seen(it))
        {
            path.increment_counter(PathCounter::Stale);
            return Err(DropReason::MetadataStale);
        }
        if is_inventory {
            let svr = &mut *self.svr;
            svr.inventory.receive(&path.plan.peer, data, env.now);
            svr.extend_session_monitoring(env.now);
            return Ok((MetadataOutcome::Done(Outcome::Consumed), None));
        }
        let slot = self.apply_metadata((interface, packet), &metadata, matched);
        if slot == Err(DropReason::MetadataStale) {
            path.increment_counter(PathCounter::Stale);
        }
        let Some(slot) = slot? else {
            return Ok((MetadataOutcome::Done(Outcome::Waiting), None));
        };
        path.increment_counter(PathCounter::MetadataRemoved);
        let end = self.svr_session_info(slot).map(|it| it.end);
        let carries = header.control_type.is_none()
            && (!metadata.is_out_of_band() || metadata.has_sequence_number());
        let begin = prefix_len(key) + payload.len() - block.following_bytes.len();
        let step = match end.zip(header.original_ttl).filter(|_| carries) {
            Some((end, ttl)) => {
                let direction = end.direction_from_peer();
                MetadataOutcome::Data {
                    hit: SessionMatch { slot, direction },
                    ttl,
                    sequence: header
                        .duplicated_packet_seq
                        .map(|it| (it, metadata.message_timestamp())),
                    data: begin..begin + data.len(),
                }
            }
            None => MetadataOutcome::Done(Outcome::Consumed),
        };
        Ok((step, context.map(|it| (&*path.replay_guard, it))))
    }

    /// Applies verified metadata to its session, and returns that session; `None` if the packet was queued under
    /// overload.
    fn apply_metadata(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        metadata: &VerifiedMetadata<'_>,
        matched: Option<Slot>,
    ) -> Result<Option<Slot>, DropReason> {
        let event = metadata.handshake_event();
        let event = event.ok_or(DropReason::MetadataMalformed)?;
        let named = metadata.header.responder_port.and_then(WaypointPort::new);
        if !metadata.is_out_of_band() && named != WaypointPort::of_arriving_packet(&metadata.key) {
            return Err(DropReason::MetadataStale);
        }
        if let Some(slot) =
            matched.filter(|slot| self.is_request_for_other_flow(*slot, metadata, event))
        {
            self.reply_with_session_context(packet, metadata, slot);
            return Err(DropReason::MetadataStale);
        }
        let slot = if metadata.has_session_context() {
            let Some(slot) = self.accept_session_context((interface, packet), metadata, matched)?
            else {
                return Ok(None);
            };
            let queue = &mut self.svr.reorder_queue;
            queue.release(&metadata.key, &mut self.output.state.requeued_frames);
            slot
        } else if let Some(slot) = self.find_referenced_session(metadata, matched, event) {
            slot
        } else {
            let is_packet_based =
                self.peers().plan.lost_session_detection == LostSessionDetection::PacketBased;
            if event == Event::HealthCheckReceived
                && self.peers().is_lost_session_recovery_enabled()
                || event == Event::PlainPacket && is_packet_based && !metadata.is_out_of_band()
            {
                self.request_metadata(packet, &metadata.key, metadata.path);
                return Err(DropReason::UnknownWaypoint);
            }
            return Err(DropReason::MetadataStale);
        };
        if event == Event::PlainPacket {
            // An out-of-band duplicate does not prove that the session's waypoints work.
            if !metadata.is_out_of_band() {
                self.step_handshake(slot, event);
            }
            return Ok(Some(slot));
        }
        let handshake = self.sessions.table.handshake_mut(slot);
        if !handshake.is_some_and(|it| it.accept_if_newest(metadata.message_timestamp())) {
            // Packets can be reordered or delayed. The data of an outdated one is forwarded, but its metadata is
            // ignored.
            let control = metadata.header.control_type;
            return control.map_or(Ok(Some(slot)), |_| Err(DropReason::MetadataStale));
        }
        self.handle_session_event(packet, metadata, slot, event)?;
        if metadata.has_session_context()
            && metadata.are_waypoints_from_peers_view()
            && metadata.attributes.forward_key.is_some()
        {
            self.step_handshake(slot, Event::WaypointsAbandoned);
        }
        Ok(Some(slot))
    }

    /// Finds the existing SVR session that metadata refers to when it does not carry a full session context.
    fn find_referenced_session(
        &self,
        metadata: &VerifiedMetadata<'_>,
        matched: Option<Slot>,
        event: Event,
    ) -> Option<Slot> {
        let by_context = || self.find_session_by_original_flow(metadata);
        let slot = matched.or_else(|| by_context().filter(|_| metadata.is_out_of_band()))?;
        let (_, peering) = self.sessions.peer_session(slot)?;
        // The sender of an enable-metadata request may not know the session's UUID or its latest move.
        let is_match = match (event, metadata.attributes.uuid) {
            (Event::EnableMetadata, None) => true,
            (Event::EnableMetadata, Some(uuid)) => uuid == peering.uuid,
            (Event::PlainPacket, uuid) => {
                uuid == Some(peering.uuid)
                    && metadata.local_role_and_original_flow()
                        == Some((peering.end, peering.context))
            }
            (Event::WaypointsAbandoned, uuid) => {
                uuid == Some(peering.uuid)
                    && metadata.attributes.endpoint_change_count > Some(peering.moves)
            }
            (_, uuid) => {
                (uuid, metadata.attributes.endpoint_change_count)
                    == (Some(peering.uuid), Some(peering.moves))
            }
        };
        (is_match && peering.peer == metadata.path.plan.peer).then_some(slot)
    }

    fn handle_session_event(
        &mut self,
        packet: &Packet<'_>,
        metadata: &VerifiedMetadata<'_>,
        slot: Slot,
        event: Event,
    ) -> Result<(), DropReason> {
        if event == Event::EnableMetadata {
            // Out of band, the request comes from a responder whose path is down, and is not session recovery.
            if !self.peers().is_lost_session_recovery_enabled() && !metadata.is_out_of_band() {
                return Err(DropReason::MetadataStale);
            }
            metadata
                .path
                .increment_counter(PathCounter::ReceivedEnableMetadata);
        } else if event != Event::WaypointsAbandoned {
            self.sessions.table.update_replicated_svr_info(slot, |it| {
                it.remote = metadata.peer_session_view(it.end).or(it.remote);
                if it.end == SvrRole::Responder && metadata.has_session_context() {
                    it.duplicate_path = metadata.packet_duplication_path();
                }
            });
        }
        let Some(message) = self.step_handshake(slot, event) else {
            return Ok(());
        };
        let numbers = metadata.header.tcp_seq_ack;
        let reply_route = match numbers.filter(|_| message == MetadataMessage::Context) {
            Some(numbers) => self
                .path_of_session(slot)
                .zip(self.in_band_route(slot, numbers.reversed())),
            None => Some(metadata.path).zip(EgressAndHeaders::reply_to(packet, &metadata.key)),
        };
        if let Some((path, route)) = reply_route {
            self.send_metadata((slot, path), message, &route);
        }
        Ok(())
    }
}

/// The ID of a received SVR session context, and the replay guard that records it once its packet has been handled.
type PendingReplayGuardEntry<'a> = (&'a ReplayGuard, TimestampAndSessionId);

/// What to do with a packet after its SVR metadata has been processed.
enum MetadataOutcome {
    /// Forward the byte range `data` of the payload on session `hit`, with the TTL `ttl`.
    Data {
        hit: SessionMatch,
        ttl: u8,
        /// The sequence number and send stamp that deduplicate a packet sent over two paths.
        sequence: Option<(u64, MessageTimestamp)>,
        data: core::ops::Range<usize>,
    },
    Done(Outcome),
}
