//! Selects the path and waypoints of a session, at setup and after a plan or path change.

use session::policy::{AllowVerdict, MidFlowTcpHandling, PolicyIngress, ServiceRouting};
use session::table::{Hops, Session, Slot};
use svr::session_handshake::{Event, MetadataMessage};
use svr::waypoint::{WaypointPort, virtual_waypoints};
use svr::{PathPreference, Status};
use types::peering::WaypointPair;
use types::{Direction, DropReason, Endpoint, FlowKey, Hop, Protocol, SvrRole, SvrSessionInfo};
use wire::svr::TcpSeqAck;

use super::Peering;
use super::carriage::{Carriage, EncryptionReason, is_multiplexed_session};
use crate::decision::peer_choice::SessionPeers;
use crate::decision::{CurrentPath, RevalidationResult, ServiceAndEgress};
use crate::model::plan::Interface;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::revalidate::source_nat_address_of;
use crate::pipeline::sessions::open::SessionSetup;
use crate::pipeline::sessions::per_shard_limit;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

impl<'a, O: Outbox> Peering<'a, '_, O> {
    /// Selects the path and waypoints of a new session with the flow `key` towards an SVR peer.
    pub(in crate::pipeline) fn setup_peer_session(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        preference: &PathPreference,
        service: &types::Name,
    ) -> Result<SessionSetup, DropReason> {
        let reverse = self.env.decider().strict_rpf_hop(interface, key)?;
        let encryption = self.encryption_of_service(service, false);
        self.setup_initiator_session(key, preference, encryption, reverse)
    }

    /// Selects the path and waypoints of a new session whose replies take the next hop `reverse`.
    pub(super) fn setup_initiator_session(
        &mut self,
        key: &FlowKey,
        preference: &PathPreference,
        encryption: Option<EncryptionReason>,
        reverse: Hop,
    ) -> Result<SessionSetup, DropReason> {
        let can_carry = |it: &PathSnapshot| self.carriage_on_path(it, key, encryption).is_some();
        let has_room = |it: &PathSnapshot| can_carry(it) && self.has_free_waypoints(it);
        let Some(path) = self.best_path(preference, key, has_room) else {
            self.best_path(preference, key, |it| {
                self.carriage_on_path(it, key, None).is_some()
            })
            .ok_or(DropReason::PeerDown)?;
            let full = self.best_path(preference, key, can_carry);
            return Err(full.map_or(DropReason::EncryptionMismatch, |_| {
                DropReason::WaypointConflict
            }));
        };
        let carriage = self.carriage_on_path(path, key, encryption);
        let carriage = carriage.ok_or(DropReason::PeerDown)?;
        let peering = SvrSessionInfo {
            end: SvrRole::Initiator,
            peer: path.plan.peer.clone(),
            uuid: self.new_session_uuid(key),
            context: *key,
            moves: 0,
            remote: None,
            duplicate_path: self.choose_duplicate_path(preference, key, path),
            encrypted: carriage != Carriage::Translated,
        };
        let (view, forward) = self.allocate_waypoints(path, key, carriage)?;
        Ok(SessionSetup {
            ingress: reverse.interface,
            forward: *key,
            reverse: view.inbound_key(peering.tunnel_protocol()),
            hops: Hops { forward, reverse },
            svr_info: Some(Box::new(peering)),
        })
    }

    /// Revalidates an SVR session against the plan and the path states, and moves it to other waypoints if necessary.
    pub(in crate::pipeline) fn revalidate_peer_session(
        &mut self,
        slot: Slot,
    ) -> RevalidationResult {
        // The first shard or this one has not applied the new plan yet. The session is revalidated again once both
        // have.
        if !std::sync::Arc::ptr_eq(&self.peers().plan, &self.env.topology.plan.svr_peers) {
            return RevalidationResult::Unchanged;
        }
        if !self.may_peer_keep_session(slot) {
            return RevalidationResult::Ended;
        }
        let result = match self
            .sessions
            .peer_session(slot)
            .map(|(_, peering)| peering.end)
        {
            Some(SvrRole::Initiator) => self.revalidate_as_initiator(slot),
            Some(SvrRole::Responder) => self.revalidate_as_responder(slot),
            None => None,
        };
        result.unwrap_or(RevalidationResult::Ended)
    }

    /// Evaluates the policy for an existing SVR session again. Returns `None` if the session is denied, or if its
    /// encryption would change.
    fn reclassify_session<'v>(
        &self,
        session: &Session,
        (from, peers): (&PolicyIngress<'v>, SessionPeers<'v>),
        current: Option<CurrentPath>,
    ) -> Option<(AllowVerdict<'v>, ServiceAndEgress<'v>)>
    where
        'a: 'v,
    {
        let (env, context) = (self.env, session.original_key());
        let (verdict, delivery) = env
            .decider()
            .for_session(peers)
            .decide_svr_flow(from, &context, current)
            .ok()?;
        let peering = &session.svr_state()?.peering;
        let encrypts = self.is_encrypted_service(verdict.service);
        let is_unchanged = if encrypts {
            session.is_encrypted() && verdict.service == session.service()
        } else if session.is_encrypted() {
            is_multiplexed_session(session) || self.is_key_pair_peer(&peering.peer)
        } else {
            // The initiator moves its session into a tunnel.
            peering.end == SvrRole::Initiator && verdict.service == session.service()
                || !self.must_peer_tunnel(&peering.peer, verdict.service)
        };
        is_unchanged.then_some((verdict, delivery))
    }

    fn revalidate_as_initiator(&mut self, slot: Slot) -> Option<RevalidationResult> {
        let (session, peering) = self.sessions.peer_session(slot)?;
        let (context, current_hops) = (peering.context, session.hops());
        let Some(origin) = self.origin_of_session(session) else {
            let waits = session.is_onward_leg() && self.may_missing_leg_arrive(&context.reversed());
            return waits.then_some(RevalidationResult::Unchanged);
        };
        let (peers, reverse) = (origin.peers(), origin.reverse);
        let (verdict, _) = self.reclassify_session(session, (&origin.ingress(), peers), None)?;
        let ServiceRouting::SvrPeers(preference) = verdict.service_routing else {
            return Some(self.end_of_session_that_turns_local(slot, &verdict));
        };
        let preference = &*peers.without_origin(preference);
        let present = self.path_of_session(slot);
        // A session leaves a failed path even if the other paths are at their waypoint limit.
        let is_gone = present
            .is_none_or(|it| it.state.status == Status::Down || !preference.allows_path(&it.plan));
        let encryption = self.encryption_reason(session);
        let can_carry =
            |it: &PathSnapshot| self.carriage_on_path(it, &context, encryption).is_some();
        let has_room = |it: &PathSnapshot| can_carry(it) && self.has_free_waypoints(it);
        let best = self.best_path(preference, &context, has_room);
        let best =
            best.or_else(|| self.best_path(preference, &context, |it| is_gone && can_carry(it)));
        let leaves = |to: &&PathSnapshot| {
            present.is_none_or(|from| {
                preference.should_switch_path((&from.plan, &from.state), (&to.plan, &to.state))
            })
        };
        let is_outdated = |it: &&PathSnapshot| self.needs_new_waypoints(session, it);
        if let Some(to) = best.filter(leaves).or(present.filter(is_outdated)) {
            let moved = self.move_to_path(slot, (to, preference), reverse);
            return Some(moved.map_or(RevalidationResult::Unchanged, |()| {
                RevalidationResult::WaypointsChanged
            }));
        }
        if present.is_none() && preference.peers.contains(&peering.peer) {
            // A learned path may not be known yet.
            self.peers().adjacencies_to(peering.peer.as_str()).next()?;
            return Some(RevalidationResult::Unchanged);
        }
        let present = present.filter(|it| preference.allows_path(&it.plan))?;
        let forward = self.next_hop_on_path(present, &session.translated_key(Direction::Forward));
        let forward = forward.unwrap_or(current_hops.forward.without_neighbor());
        let second = self.choose_duplicate_path(preference, &context, present);
        // A node that has just taken over has not yet learned the IDs of its paths.
        let are_paths_known = || {
            let mut paths = self.peers().usable_paths(peering.peer.as_str());
            paths.all(|it| it.state.status != Status::Unknown)
        };
        if second != peering.duplicate_path && !is_gone && are_paths_known() {
            let table = &mut self.sessions.table;
            table.update_replicated_svr_info(slot, |it| it.duplicate_path = second);
            self.send_session_context(slot, present);
        }
        let wanted = Hops { forward, reverse };
        Some(RevalidationResult::reroute_if_changed(current_hops, wanted))
    }

    /// How an initiator's session ends when its service has chosen a local route. After a path failure a TCP client gets
    /// a reset, unless the local route may adopt its connection.
    fn end_of_session_that_turns_local(
        &self,
        slot: Slot,
        verdict: &AllowVerdict<'_>,
    ) -> RevalidationResult {
        let path = self.path_of_session(slot);
        if path.is_some_and(|it| it.state.status == Status::Down)
            && verdict.mid_flow_tcp_handling != MidFlowTcpHandling::Allow
        {
            RevalidationResult::Aborted(Ending::PathDown)
        } else {
            RevalidationResult::Ended
        }
    }

    /// Whether the waypoints of an initiator's `session` no longer suit its own `path`, although that path works.
    fn needs_new_waypoints(&self, session: &Session, path: &PathSnapshot) -> bool {
        let WaypointPair { own, peer } = session.svr_waypoints(SvrRole::Initiator);
        let has_roamed = !is_multiplexed_session(session)
            && (own.ip, peer.ip) != (path.plan.local_ip, path.state.peer_endpoint.ip);
        matches!(path.state.status, Status::Up | Status::HoldDown)
            && (has_roamed || self.needs_other_carriage(session, path))
    }

    fn revalidate_as_responder(&mut self, slot: Slot) -> Option<RevalidationResult> {
        let (session, peering) = self.sessions.peer_session(slot)?;
        let (context, current_hops) = (peering.context, session.hops());
        let from = PolicyIngress {
            interface: session.ingress_interface(Direction::Forward),
            tenant: session.tenant(),
        };
        let peers = SessionPeers {
            origin: Some(&peering.peer),
            goes_to_peer: session.is_relayed(),
        };
        let current = (!peers.goes_to_peer).then(|| CurrentPath::of_session(session));
        let (_, delivery) = self.reclassify_session(session, (&from, peers), current)?;
        // The peer restores a session that starts or stops being relayed.
        (delivery.goes_to_svr_peer() == peers.goes_to_peer).then_some(())?;
        let forward = match self.env.egress_for_flow_from_svr_peer(&delivery, &context) {
            Ok((hop, external)) if external == source_nat_address_of(session) => hop,
            Err(DropReason::NoRoute) => current_hops.forward.without_neighbor(),
            Ok(_) | Err(_) => return None,
        };
        let path = self.path_of_session(slot);
        let key = session.translated_key(Direction::Reverse);
        let reverse = path.and_then(|path| self.next_hop_on_path(path, &key));
        let reverse = reverse.unwrap_or(current_hops.reverse);
        self.peers().adjacencies_to(peering.peer.as_str()).next()?;
        let works = path.is_some_and(|path| match path.state.status {
            Status::Unknown => true,
            Status::Up | Status::HoldDown => {
                is_multiplexed_session(session) || path.state.peer_endpoint.ip == key.dst.ip
            }
            Status::Down => false,
        });
        let event = if works {
            Event::PathUp
        } else {
            Event::PathDown
        };
        self.step_handshake(slot, event);
        let wanted = Hops { forward, reverse };
        Some(RevalidationResult::reroute_if_changed(current_hops, wanted))
    }

    fn move_to_path(
        &mut self,
        slot: Slot,
        (to, preference): (&PathSnapshot, &PathPreference),
        reverse: Hop,
    ) -> Option<()> {
        let (session, peering) = self.sessions.peer_session(slot)?;
        let context = peering.context;
        let carriage = self.carriage_on_path(to, &context, self.encryption_reason(session))?;
        let transport = transport_between_waypoints(&context, carriage);
        let present = self.path_of_session(slot);
        let is_gone = present.is_none_or(|it| it.state.status == Status::Down);
        let (view, forward) = self.allocate_waypoints(to, &context, carriage).ok()?;
        let second = self.choose_duplicate_path(preference, &context, to);
        let table = &mut self.sessions.table;
        // This selects the protocol of the new waypoints, which are known to be free.
        table
            .update_replicated_svr_info(slot, |it| it.encrypted = carriage != Carriage::Translated);
        table
            .set_svr_waypoints(slot, view, Hops { forward, reverse }, self.env.now)
            .then_some(())?;
        table.update_replicated_svr_info(slot, |peering| {
            peering.moves = peering.moves.saturating_add(1);
            peering.peer = to.plan.peer.clone();
            peering.duplicate_path = second;
            // Predict the peer's new view, so that its reply does not cause a second replicated change. Not for TCP,
            // which may stay idle for long: a peer that restarts meanwhile would assume that the new waypoints are
            // open.
            let is_predictable = to.is_without_nat()
                && transport != Protocol::TCP
                && carriage != Carriage::Multiplexed;
            if let Some(remote) = peering.remote.as_mut().filter(|_| is_predictable) {
                remote.view = view.as_seen_by_peer();
            }
        });
        to.increment_counter(PathCounter::SessionMoved);
        if transport != Protocol::TCP {
            self.send_session_context(slot, to);
            return Some(());
        }
        self.step_handshake(slot, Event::Moved);
        // A TCP packet needs sequence numbers, so the session moves with its next segment in either direction. A
        // responder whose path is down requests metadata by itself; any other is prompted here.
        if !is_gone && let Some(route) = self.out_of_band_route(to) {
            self.send_metadata((slot, to), MetadataMessage::EnableMetadata, &route);
        }
        Some(())
    }

    /// Sends an SVR session's context to the peer in band. The session monitor retransmits it until it is acknowledged.
    fn send_session_context(&mut self, slot: Slot, path: &PathSnapshot) {
        self.step_handshake(slot, Event::DatagramSessionMoved);
        if let Some(route) = self.in_band_route(slot, TcpSeqAck::default()) {
            self.send_metadata((slot, path), MetadataMessage::Context, &route);
        }
    }

    /// The preferred path among those for which `is_candidate` is true. Paths of the other address family count only if
    /// none of the session's own is usable, because they cannot translate its packets.
    pub(super) fn best_path(
        &self,
        preference: &PathPreference,
        context: &FlowKey,
        is_candidate: impl Fn(&PathSnapshot) -> bool,
    ) -> Option<&'a PathSnapshot> {
        let is_v4 = context.dst.ip.is_ipv4();
        [is_v4, !is_v4].into_iter().find_map(|is_v4| {
            let (peers, snapshot) = (preference.peers.iter(), self.peers());
            let paths = peers.flat_map(|it| snapshot.paths_to(it.as_str()));
            let paths =
                paths.filter(|path| path.plan.local_ip.is_ipv4() == is_v4 && is_candidate(path));
            let paths = paths.map(|path| (path, &*path.plan, &path.state));
            preference.choose_path(paths, WaypointPort::for_flow(context).get() / 2)
        })
    }

    /// Whether this shard has initiated fewer sessions on `path` than its share of the `max-way-points` limit.
    fn has_free_waypoints(&self, path: &PathSnapshot) -> bool {
        let ends = (path.plan.local_ip, path.state.peer_endpoint.ip);
        let (table, multiplexed) = (
            &self.sessions.table,
            virtual_waypoints(path.stable_id(), 0, 0),
        );
        let taken = table.initiated_svr_session_count(ends)
            + table.initiated_svr_session_count((multiplexed.own.ip, multiplexed.peer.ip));
        taken < per_shard_limit(path.plan.max_sessions, self.sessions.shard_count)
    }

    /// Allocates a free pair of waypoint ports on `path`, and finds the next hop. Checking this shard's table suffices,
    /// because it holds all sessions of the hash bucket.
    fn allocate_waypoints(
        &mut self,
        path: &PathSnapshot,
        context: &FlowKey,
        carriage: Carriage,
    ) -> Result<(WaypointPair, Hop), DropReason> {
        let transport = transport_between_waypoints(context, carriage);
        let waypoint_port =
            WaypointPort::for_flow(context).fit_into_range(&path.plan.responder_ports);
        let waypoint_port = waypoint_port.ok_or(DropReason::WaypointConflict)?;
        let view = |port| match carriage {
            Carriage::Multiplexed => virtual_waypoints(path.stable_id(), port, waypoint_port.get()),
            Carriage::Translated | Carriage::Encrypted => WaypointPair {
                own: Endpoint::new(path.plan.local_ip, port),
                peer: Endpoint::new(path.state.peer_endpoint.ip, waypoint_port.get()),
            },
        };
        let (table, steering) = (&self.sessions.table, &self.env.shared.steering);
        let port = self.svr.initiator_ports.allocate(|port| {
            let key = view(port).inbound_key(transport);
            table.lookup(&key).is_none() && steering.inside_endpoint_of(&key).is_none()
        });
        let view = view(port.ok_or(DropReason::WaypointConflict)?);
        let hop = self.next_hop_on_path(path, &view.inbound_key(transport).reversed());
        Ok((view, hop.ok_or(DropReason::NoRoute)?))
    }
}

/// The IP protocol of the packets that carry the flow `context` between two routers.
fn transport_between_waypoints(context: &FlowKey, carriage: Carriage) -> Protocol {
    if (context.protocol, carriage) == (Protocol::TCP, Carriage::Translated) {
        Protocol::TCP
    } else {
        Protocol::UDP
    }
}
