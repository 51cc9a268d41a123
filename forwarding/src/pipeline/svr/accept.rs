//! Creates, moves or recovers a session from a peer's metadata.
//!
//! The local policy must also permit the tenant to use the service.

use session::policy::{AllowVerdict, MidFlowTcpHandling, PolicyIngress, ServiceRouting};
use session::table::{Hops, Session, Slot};
use svr::session_handshake::MetadataMessage;
use svr::waypoint::{HashBucket, WaypointPort, is_virtual};
use types::peering::WaypointPair;
use types::{
    Direction, DropReason, Endpoint, FlowKey, Hop, Name, Protocol, SvrRole, SvrSessionInfo,
};

use super::message::VerifiedMetadata;
use super::send::tcp_numbers;
use super::{GLOBAL_TENANT, Peering};
use crate::decision::ServiceAndEgress;
use crate::decision::peer_choice::SessionPeers;
use crate::model::flow::reply_key;
use crate::model::martian::check_addresses;
use crate::model::plan::Interface;
use crate::peers::PathCounter;
use crate::pipeline::packet::{Packet, classify_tcp_segment};
use crate::pipeline::sessions::open::SessionSetup;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

/// A session that an SVR peer's metadata describes, with its waypoints (the two routers' addresses and ports).
struct SessionDescribedByPeer {
    peering: SvrSessionInfo,
    waypoints: WaypointPair,
    inbound_key: FlowKey,
    /// The next hop towards the peer.
    hop: Hop,
}

impl SessionDescribedByPeer {
    /// The responder's session, whose packets leave by `forward` and whose replies have the key `reverse`.
    fn into_responder_setup(self, reverse: FlowKey, forward: Hop) -> SessionSetup {
        SessionSetup {
            ingress: self.hop.interface,
            forward: self.inbound_key,
            reverse,
            hops: Hops {
                forward,
                reverse: self.hop,
            },
            svr_info: Some(Box::new(self.peering)),
        }
    }
}

impl<O: Outbox> Peering<'_, '_, O> {
    /// Finds, moves or opens the session that the context in a peer's `metadata` describes. Returns `None` if the
    /// packet was queued under overload.
    pub(super) fn accept_session_context(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        metadata: &VerifiedMetadata<'_>,
        matched: Option<Slot>,
    ) -> Result<Option<Slot>, DropReason> {
        let described = self.parse_peer_session(metadata)?;
        self.check_peer_claims(metadata, &described.peering)?;
        let identity = |it: &SvrSessionInfo| (it.uuid, it.end, it.context, it.encrypted);
        let wanted = identity(&described.peering);
        let is_same = |slot: &Slot| self.svr_session_info(*slot).map(identity) == Some(wanted);
        let by_context = || self.find_session_by_original_flow(metadata).filter(is_same);
        if let Some(slot) = matched.filter(is_same).or_else(by_context) {
            self.resend_context_if_outdated(slot, packet, metadata, &described);
            return self
                .move_session_to_new_waypoints(slot, metadata, &described)
                .map(Some);
        }
        // A new session starts with the initiator's first packet, or moves here from another peer. Any other unknown
        // session was lost here.
        let is_new = !metadata.claims_session_established() || described.peering.moves > 0;
        let is_first =
            described.peering.end == SvrRole::Responder && is_new && !metadata.is_out_of_band();
        if !(is_first
            || metadata.claims_session_established()
                && self.peers().is_lost_session_recovery_enabled())
        {
            return Err(DropReason::UnknownWaypoint);
        }
        let protocol = described.peering.context.protocol;
        let opened = match described.peering.end {
            SvrRole::Responder => self.open_as_responder((interface, packet), metadata, described),
            SvrRole::Initiator => self
                .rebuild_initiator_session(metadata, described)
                .map(Some),
        };
        let slot = opened.inspect_err(|_| {
            self.sessions
                .record_session_setup_outcome(self.env, protocol, false);
        })?;
        // An earlier instance of the session may already have delivered packets that were sent before this context.
        if let Some(cipher) = slot.and_then(|it| self.sessions.table.svr_cipher(it)) {
            cipher.set_replay_cutoff(metadata.message_timestamp());
        }
        if let Some(slot) = slot.filter(|_| metadata.claims_session_established()) {
            metadata.path.increment_counter(PathCounter::SessionRebuilt);
            let session = self.sessions.table.get(slot);
            let idle = session.map(|it| it.idle_timeout().as_secs());
            if metadata.attributes.session_idle_time_left_s.map(u64::from) > idle {
                self.sessions
                    .table
                    .mark_established_by_svr_peer(slot, self.env.now);
            }
        }
        Ok(slot)
    }

    /// Finds the local session whose host-side flow key equals that of the session in the peer's `metadata`.
    pub(super) fn find_session_by_original_flow(
        &self,
        metadata: &VerifiedMetadata<'_>,
    ) -> Option<Slot> {
        let (end, context) = metadata.local_role_and_original_flow()?;
        let find = |key: FlowKey| self.sessions.table.lookup(&key).map(|hit| hit.slot);
        match end {
            SvrRole::Initiator => find(context),
            SvrRole::Responder => {
                let translated = metadata.attributes.translated_source;
                let translated = translated.and_then(|source| find(reply_key(&context, source)));
                translated.or_else(|| find(context.reversed()))
            }
        }
    }

    fn parse_peer_session(
        &self,
        metadata: &VerifiedMetadata<'_>,
    ) -> Result<SessionDescribedByPeer, DropReason> {
        // Otherwise an eavesdropper could replay a first packet to open its session from another address.
        if !metadata.path.is_source_of(&metadata.key) {
            return Err(DropReason::UnknownPeer);
        }
        let parts = || {
            let (end, context) = metadata.local_role_and_original_flow()?;
            let waypoints = metadata.waypoints()?;
            let peering = SvrSessionInfo {
                end,
                peer: metadata.path.plan.peer.clone(),
                uuid: metadata.attributes.uuid?,
                context,
                moves: metadata
                    .attributes
                    .endpoint_change_count
                    .unwrap_or_default(),
                remote: Some(metadata.peer_session_view(end)?),
                duplicate_path: metadata.packet_duplication_path(),
                encrypted: metadata.attributes.is_payload_encrypted,
            };
            let arriving = waypoints.inbound_key(peering.tunnel_protocol());
            let is_echo = |protocol| context.protocol == protocol;
            let is_carried = matches!(context.protocol, Protocol::TCP | Protocol::UDP)
                || is_echo(if context.src.ip.is_ipv4() {
                    Protocol::ICMP
                } else {
                    Protocol::ICMPV6
                });
            let is_on_path = if is_virtual(waypoints.own.ip) {
                peering.encrypted
            } else {
                waypoints.own.ip == metadata.path.plan.local_ip
                    && waypoints.own.ip.is_ipv4() == context.src.ip.is_ipv4()
            };
            let fits = is_carried
                && is_on_path
                && (metadata.is_out_of_band() || arriving == metadata.key)
                && WaypointPort::new(waypoints.responder_port(end)).map(WaypointPort::hash_bucket)
                    == Some(HashBucket::for_flow(&context))
                && WaypointPort::of_arriving_packet(&arriving).map(WaypointPort::get)
                    == metadata.header.responder_port;

            fits.then_some((peering, waypoints, arriving))
        };
        let (peering, waypoints, arriving) = parts().ok_or(DropReason::MetadataMalformed)?;
        let hop = self.next_hop_on_path(metadata.path, &arriving.reversed());
        Ok(SessionDescribedByPeer {
            peering,
            waypoints,
            inbound_key: arriving,
            hop: hop.ok_or(DropReason::NoRoute)?,
        })
    }

    /// Resends the session's context metadata to a responder that still uses the previous waypoints.
    fn resend_context_if_outdated(
        &mut self,
        slot: Slot,
        packet: &Packet<'_>,
        metadata: &VerifiedMetadata<'_>,
        described: &SessionDescribedByPeer,
    ) {
        let is_behind = self
            .sessions
            .peer_session(slot)
            .is_some_and(|(session, it)| {
                it.end == SvrRole::Initiator && session.svr_waypoints(it.end) != described.waypoints
            });
        if let Some(numbers) =
            tcp_numbers(&packet.ip).filter(|_| is_behind && !metadata.is_out_of_band())
            && self.may_request_metadata(&described.peering.peer, &described.peering.context)
            && let route = self.in_band_route(slot, numbers.reversed())
            && let Some((path, route)) = self.path_of_session(slot).zip(route)
        {
            self.send_metadata((slot, path), MetadataMessage::Context, &route);
        }
    }

    /// Moves an existing session to the waypoints that the initiator has chosen, or that a NAT on the path has
    /// produced.
    fn move_session_to_new_waypoints(
        &mut self,
        slot: Slot,
        metadata: &VerifiedMetadata<'_>,
        described: &SessionDescribedByPeer,
    ) -> Result<Slot, DropReason> {
        let (session, peering) = self
            .sessions
            .peer_session(slot)
            .ok_or(DropReason::UnknownWaypoint)?;
        if described.peering.moves < peering.moves || peering.peer != described.peering.peer {
            return Err(DropReason::MetadataStale);
        }
        let is_there = session.svr_waypoints(peering.end) == described.waypoints;
        if is_there || metadata.is_out_of_band() {
            return Ok(slot);
        }
        let hops = Hops {
            reverse: described.hop,
            ..session.hops()
        };

        if peering.end == SvrRole::Initiator || !metadata.is_newest_for_session(session) {
            return Err(DropReason::MetadataStale);
        }
        self.end_session_using_same_waypoints(described, metadata, Some(slot))?;
        let table = &mut self.sessions.table;
        if !table.set_svr_waypoints(slot, described.waypoints, hops, self.env.now) {
            return Err(DropReason::WaypointConflict);
        }
        table.update_replicated_svr_info(slot, |it| it.moves = described.peering.moves);
        metadata.path.increment_counter(PathCounter::SessionMoved);
        Ok(slot)
    }

    fn open_as_responder(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        metadata: &VerifiedMetadata<'_>,
        described: SessionDescribedByPeer,
    ) -> Result<Option<Slot>, DropReason> {
        let (env, context) = (self.env, described.peering.context);
        let tenant = metadata.attributes.tenant;
        let tenant = tenant.ok_or(DropReason::MetadataMalformed)?;
        let tenant = (tenant != GLOBAL_TENANT).then(|| Name::from(tenant));
        let from = PolicyIngress {
            interface: interface.plan.giid,
            tenant: tenant.as_ref(),
        };
        let peers = SessionPeers {
            origin: Some(&metadata.path.plan.peer),
            goes_to_peer: false,
        };
        let (verdict, delivery) =
            self.authorize_peer_session(metadata, (&from, peers), &context)?;
        let (forward, external) = env.egress_for_flow_from_svr_peer(&delivery, &context)?;
        if env.topology.is_broadcast(forward.neighbor) {
            return Err(DropReason::NoRoute);
        }
        if !metadata.is_out_of_band() {
            let mut neighbors = self.output.neighbors();
            if neighbors.await_destination_host(packet, &from, &context, &delivery)? {
                return Ok(None);
            }
            if self.sessions.is_overloaded {
                let (key, tenant) = (&metadata.key, verdict.tenant);
                let queued = self
                    .sessions
                    .queue_first_packet_under_overload(env, packet, key, tenant);
                return queued.map(|()| None);
            }
        }
        if !metadata.claims_session_established() {
            env.check_rate_limit(from.interface, &context, &verdict)?;
        }
        self.sessions.check_session_limits(self.output, &context)?;
        let source = self.choose_source_toward_server(metadata, &context, external)?;
        let reverse = reply_key(&context, source);
        let first = initial_tcp_segment(metadata, packet, &context)?;
        // The next peer may still have a relayed connection, and applies the mid-flow check itself if it does not.
        let may_exist = metadata.claims_session_established()
            || delivery.goes_to_svr_peer() && self.peers().is_lost_session_recovery_enabled();
        let permitted = if may_exist || self.has_peer_session_for(&context, &reverse) {
            Ok(())
        } else {
            self.check_new_session((interface, packet), metadata, first, (&verdict, forward))
        };
        if let Err(reason) = permitted
            .and_then(|()| self.replace_conflicting_sessions(&reverse, metadata, &described))
        {
            env.release_nat_port(&context, source);
            return Err(reason);
        }
        let setup = described.into_responder_setup(reverse, forward);
        self.sessions
            .insert_session(env, setup, &verdict, first)
            .map(Some)
    }

    /// Whether a peer session already carries the connection `context`, whose replies have the key `reverse` here. A
    /// peer that has lost the session opens a new one in the direction of its host's next packet, which may be either.
    fn has_peer_session_for(&self, context: &FlowKey, reverse: &FlowKey) -> bool {
        [*reverse, context.reversed()].iter().any(|key| {
            let holder = self.sessions.table.lookup(key);
            let holder = holder.and_then(|hit| self.svr_session_info(hit.slot));
            holder.is_some_and(|it| it.context == *context || it.context == context.reversed())
        })
    }

    /// Applies `transport-state-enforcement` to the first packet of an SVR session that is new to both routers.
    fn check_new_session(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        metadata: &VerifiedMetadata<'_>,
        first: Option<session::SegmentKind>,
        (verdict, forward): (&AllowVerdict<'_>, Hop),
    ) -> Result<(), DropReason> {
        let group = Some(self.env.decider().group_of(forward));
        let checked = self.sessions.check_tcp_without_session(
            self.output,
            interface,
            (packet, &metadata.key),
            first,
            (verdict, group),
        );
        if checked == Err(DropReason::MidFlowTcp)
            && matches!(verdict.mid_flow_tcp_handling, MidFlowTcpHandling::Reset)
        {
            self.send_encrypted_reset(packet, metadata, verdict.service);
        }
        checked
    }

    /// Rebuilds the initiator's side of a session that the responder still has.
    fn rebuild_initiator_session(
        &mut self,
        metadata: &VerifiedMetadata<'_>,
        described: SessionDescribedByPeer,
    ) -> Result<Slot, DropReason> {
        let context = described.peering.context;
        let origin = self.origin_of_lost_session(&context, &described.peering.peer)?;
        let (from, reverse) = (origin.ingress(), origin.reverse);
        let (verdict, _) =
            self.authorize_peer_session(metadata, (&from, origin.peers()), &context)?;
        // Otherwise a peer could open connections into the site by claiming that this router initiated them.
        if !matches!(verdict.service_routing, ServiceRouting::SvrPeers(it) if it.allows_path(&metadata.path.plan))
        {
            return Err(DropReason::AccessDenied);
        }
        self.check_restored_session(metadata.path, &described.peering, &origin)?;
        self.replace_conflicting_sessions(&context, metadata, &described)?;
        let setup = SessionSetup {
            ingress: reverse.interface,
            forward: context,
            reverse: described.inbound_key,
            hops: Hops {
                forward: described.hop,
                reverse,
            },
            svr_info: Some(Box::new(described.peering)),
        };
        let is_tcp = context.protocol == Protocol::TCP;
        self.sessions.insert_session(
            self.env,
            setup,
            &verdict,
            is_tcp.then_some(session::SegmentKind::Ack),
        )
    }

    fn authorize_peer_session<'v>(
        &self,
        metadata: &VerifiedMetadata<'_>,
        (from, peers): (&PolicyIngress<'v>, SessionPeers<'v>),
        context: &FlowKey,
    ) -> Result<(AllowVerdict<'v>, ServiceAndEgress<'v>), DropReason>
    where
        Self: 'v,
    {
        let topology = &self.env.topology;
        check_addresses(context.src.ip, context.dst.ip)?;
        if topology.is_router_address(context.src.ip) {
            return Err(DropReason::MartianSource);
        }
        let env = self.env;
        let decision = env
            .decider()
            .for_session(peers)
            .decide_svr_flow(from, context, None);
        let (verdict, delivery) = decision.map_err(|refusal| {
            let reason = env.record_refusal(from, context, refusal);
            env.log_drop(from, context, reason);
            // The packet's own addresses are waypoints, which must get no reply.
            if reason == DropReason::FirewallRejected {
                DropReason::FirewallDropped
            } else {
                reason
            }
        })?;
        self.check_same_service(metadata, verdict.service)?;
        let is_transit = !topology.is_router_address(context.dst.ip);
        (is_transit || self.may_peer_reach_router(metadata, context))
            .then_some((verdict, delivery))
            .ok_or(DropReason::NoService)
    }

    /// Checks the service in a peer's `metadata` against the local `service` of the same flow. With shared keys the
    /// service selects the payload key, so both routers must agree on it. With key pairs the local one decides.
    fn check_same_service(
        &self,
        metadata: &VerifiedMetadata<'_>,
        service: &Name,
    ) -> Result<(), DropReason> {
        let (attributes, is_required) = (&metadata.attributes, self.is_encrypted_service(service));
        let is_encrypted = attributes.is_payload_encrypted;
        let agrees = if !is_encrypted && self.must_peer_tunnel(&metadata.path.plan.peer, service) {
            false
        } else if self.is_key_pair_peer(&metadata.path.plan.peer) {
            is_encrypted || !is_required
        } else if attributes.service == Some(service.as_str()) {
            is_required == (is_encrypted && attributes.tunnelled_flag.is_none())
        } else {
            return Err(DropReason::NoService);
        };
        agrees.then_some(()).ok_or(DropReason::EncryptionMismatch)
    }

    /// Chooses the source endpoint with which the responder sends a peer's session to the server. With source NAT,
    /// reuses the session's previous mapping if that is still free.
    fn choose_source_toward_server(
        &mut self,
        metadata: &VerifiedMetadata<'_>,
        context: &FlowKey,
        external: Option<std::net::IpAddr>,
    ) -> Result<Endpoint, DropReason> {
        let Some(external) = external else {
            return Ok(context.src);
        };
        let (nat, now) = (&self.env.shared.nat, self.env.now);
        if let Some(former) = metadata.attributes.translated_source
            && former.ip == external
            && nat.lock().map_flow_to(context, former, now)
        {
            return Ok(former);
        }
        self.sessions
            .allocate_nat_port(self.output, context, external)
    }

    /// Ends the local sessions that conflict with the peer's session `described`, because they use its flow `key`
    /// towards the host or its waypoints. Fails if a local session takes precedence over the peer's.
    fn replace_conflicting_sessions(
        &mut self,
        key: &FlowKey,
        metadata: &VerifiedMetadata<'_>,
        described: &SessionDescribedByPeer,
    ) -> Result<(), DropReason> {
        if let Some(hit) = self.sessions.table.lookup(key) {
            if !self.is_superseded_by(hit.slot, metadata, described) {
                // The peer has opened the same flow from its end, or does not have this router's session.
                if let Some(path) = self.path_of_session(hit.slot)
                    && path.plan.peer == described.peering.peer
                    && self.may_request_metadata(&path.plan.peer, key)
                    && let Some(route) = self.out_of_band_route(path)
                {
                    self.send_metadata((hit.slot, path), MetadataMessage::Context, &route);
                }
                return Err(DropReason::WaypointConflict);
            }
            self.sessions
                .end_session(self.output, hit.slot, Ending::Replaced);
        }
        self.end_session_using_same_waypoints(described, metadata, None)
    }

    fn is_superseded_by(
        &self,
        slot: Slot,
        metadata: &VerifiedMetadata<'_>,
        described: &SessionDescribedByPeer,
    ) -> bool {
        let Some(holder) = self.sessions.table.get(slot) else {
            return true;
        };
        let Some(peered) = holder.svr_state() else {
            // Replies of a lost session were mistaken for the start of a new one.
            return metadata.claims_session_established();
        };
        let (local, remote) = (&peered.peering, &described.peering);
        if local.peer != remote.peer {
            let mut paths = self.peers().usable_paths(local.peer.as_str());
            return paths.next().is_none()
                || !holder.is_accepted_by_peer() && metadata.claims_session_established();
        }
        let is_newer = peered.handshake.is_newest(metadata.message_timestamp());
        match (local.end, remote.end) {
            (SvrRole::Responder, _) => is_newer,
            // The initiator's own state wins; the responder will receive it.
            (SvrRole::Initiator, SvrRole::Initiator) => false,
            (SvrRole::Initiator, SvrRole::Responder) => {
                !holder.is_accepted_by_peer()
                    && (metadata.claims_session_established()
                        || remote.peer < self.peers().plan.peering_name)
            }
        }
    }

    /// Ends an older session that occupies the waypoints of `described`, since the peer no longer has it.
    fn end_session_using_same_waypoints(
        &mut self,
        described: &SessionDescribedByPeer,
        metadata: &VerifiedMetadata<'_>,
        except: Option<Slot>,
    ) -> Result<(), DropReason> {
        let holder = self.sessions.table.lookup(&described.inbound_key);
        let Some(hit) = holder.filter(|hit| Some(hit.slot) != except) else {
            return Ok(());
        };
        let peered = self
            .sessions
            .table
            .get(hit.slot)
            .and_then(Session::svr_state);

        let is_older = peered.is_some_and(|it| {
            it.peering.peer == described.peering.peer
                && it.handshake.is_newest(metadata.message_timestamp())
        });
        if !(is_older && hit.direction == Direction::Forward) {
            return Err(DropReason::WaypointConflict);
        }
        self.sessions
            .end_session(self.output, hit.slot, Ending::Replaced);
        Ok(())
    }
}

/// The TCP segment type that sets the initial state of a new session; `None` for other protocols.
fn initial_tcp_segment(
    metadata: &VerifiedMetadata<'_>,
    packet: &Packet<'_>,
    context: &FlowKey,
) -> Result<Option<session::SegmentKind>, DropReason> {
    if metadata.is_out_of_band() || metadata.attributes.is_payload_encrypted {
        let syn = metadata.attributes.tcp_syn_flag;
        let first = syn.map_or(session::SegmentKind::Ack, |()| session::SegmentKind::Syn);
        return Ok((context.protocol == Protocol::TCP).then_some(first));
    }
    classify_tcp_segment(&packet.ip)
}
