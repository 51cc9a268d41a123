//! Selects the path and waypoints of a session, at setup and after a plan or path change.

use session::policy::{AllowVerdict, PolicyIngress, ServiceRouting};
use session::table::{Hops, Session, Slot};
use svr::session_handshake::{Event, MetadataMessage};
use svr::waypoint::WaypointPort;
use svr::{PathPreference, Status};
use types::peering::WaypointPair;
use types::{Direction, DropReason, Endpoint, FlowKey, Hop, Protocol, SvrRole, SvrSessionInfo};
use wire::svr::TcpSeqAck;

use crate::model::plan::Interface;
use crate::peers::{PathCounter, PathSnapshot};
use crate::pipeline::classify::SessionSetup;
use crate::pipeline::decision::{CurrentPath, ServiceAndEgress, ingress_of};
use crate::pipeline::revalidate::source_nat_address_of;
use crate::pipeline::{Pipeline, RevalidationResult};
use crate::state::local::per_shard_limit;
use crate::state::outbox::Outbox;

impl<'a, O: Outbox> Pipeline<'a, O> {
    /// Selects the path and waypoints of a new session with the flow `key` towards an SVR peer.
    pub(in crate::pipeline) fn setup_peer_session(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        preference: &PathPreference,
        encrypted: bool,
    ) -> Result<SessionSetup, DropReason> {
        let reverse = self.env.decider().strict_rpf_hop(interface, key)?;
        let can_carry = |it: &PathSnapshot| !encrypted || it.state.peer_may_support_encryption();
        let has_room = |it: &PathSnapshot| can_carry(it) && self.has_free_waypoints(it);
        let Some(path) = self.best_path(preference, key, has_room) else {
            self.best_path(preference, key, |_| true)
                .ok_or(DropReason::PeerDown)?;
            let full = self.best_path(preference, key, can_carry);
            return Err(full.map_or(DropReason::EncryptionMismatch, |_| {
                DropReason::WaypointConflict
            }));
        };
        let peering = SvrSessionInfo {
            end: SvrRole::Initiator,
            peer: path.plan.peer.clone(),
            uuid: random_uuid(),
            context: *key,
            moves: 0,
            remote: None,
            duplicate_path: self.choose_duplicate_path(preference, key, path),
            encrypted,
        };
        let (view, forward) = self.allocate_waypoints(path, key, peering.tunnel_protocol())?;
        Ok(SessionSetup {
            ingress: interface.plan.giid,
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
        let result = match self.peer_session(slot).map(|(_, peering)| peering.end) {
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
        from: &PolicyIngress<'v>,
        current: Option<CurrentPath>,
    ) -> Option<(AllowVerdict<'v>, ServiceAndEgress<'v>)>
    where
        'a: 'v,
    {
        let (env, context) = (self.env, session.original_key());
        let (verdict, delivery) = env
            .decider()
            .decide_svr_flow(from, &context, current)
            .ok()?;
        let encrypts = self.is_encrypted_service(verdict.service);
        (encrypts == session.is_encrypted() && (!encrypts || verdict.service == session.service()))
            .then_some((verdict, delivery))
    }

    fn revalidate_as_initiator(&mut self, slot: Slot) -> Option<RevalidationResult> {
        let env = self.env;
        let (session, peering) = self.peer_session(slot)?;
        let (context, current_hops) = (peering.context, session.hops());
        let ingress = session.ingress_interface(Direction::Forward);
        let home = env.topology.by_giid(ingress)?;
        let (verdict, _) = self.reclassify_session(session, &ingress_of(home), None)?;
        let ServiceRouting::SvrPeers(preference) = verdict.service_routing else {
            return None;
        };
        let reverse = env.decider().strict_rpf_hop(home, &context);
        let reverse = reverse.unwrap_or(current_hops.reverse.without_neighbor());
        let present = self.path_of_session(slot);
        // A session leaves a failed path even if the other paths are at their waypoint limit.
        let is_gone = present
            .is_none_or(|it| it.state.status == Status::Down || !preference.allows_path(&it.plan));
        let can_carry =
            |it: &PathSnapshot| !peering.encrypted || it.state.peer_may_support_encryption();
        let has_room = |it: &PathSnapshot| can_carry(it) && self.has_free_waypoints(it);
        let best = self.best_path(preference, &context, has_room);
        let best =
            best.or_else(|| self.best_path(preference, &context, |it| is_gone && can_carry(it)));
        let leaves = |to: &&PathSnapshot| {
            present.is_none_or(|from| {
                preference.should_switch_path((&from.plan, &from.state), (&to.plan, &to.state))
            })
        };
        let remote = session.svr_waypoints(SvrRole::Initiator).peer.ip;
        let has_roamed = |it: &&PathSnapshot| {
            it.state.status == Status::Up && it.state.peer_endpoint.ip != remote
        };
        if let Some(to) = best.filter(leaves).or(present.filter(has_roamed)) {
            let moved = self.move_to_path(slot, (to, preference), reverse);
            return Some(moved.map_or(RevalidationResult::Unchanged, |()| {
                RevalidationResult::WaypointsChanged
            }));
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
            let table = &mut self.state.table;
            table.update_replicated_svr_info(slot, |it| it.duplicate_path = second);
            self.send_session_context(slot, present);
        }
        let wanted = Hops { forward, reverse };
        Some(RevalidationResult::reroute_if_changed(current_hops, wanted))
    }

    fn revalidate_as_responder(&mut self, slot: Slot) -> Option<RevalidationResult> {
        let (session, peering) = self.peer_session(slot)?;
        let (context, current_hops) = (peering.context, session.hops());
        let from = PolicyIngress {
            interface: session.ingress_interface(Direction::Forward),
            tenant: session.tenant(),
        };
        let (_, delivery) =
            self.reclassify_session(session, &from, Some(CurrentPath::of_session(session)))?;
        let forward = match self.env.egress_for_flow_from_svr_peer(&delivery, &context) {
            Ok((hop, external)) if external == source_nat_address_of(session) => hop,
            Err(DropReason::NoRoute) => current_hops.forward.without_neighbor(),
            Ok(_) | Err(_) => return None,
        };
        let path = self.path_of_session(slot);
        let key = session.translated_key(Direction::Reverse);
        let reverse = path.and_then(|path| self.next_hop_on_path(path, &key));
        let reverse = reverse.unwrap_or(current_hops.reverse);
        let mut peers = self.peers().paths.iter();
        peers.find(|it| it.plan.peer == peering.peer)?;
        let works = path.is_some_and(|path| match path.state.status {
            Status::Unknown => true,
            Status::Up | Status::HoldDown => path.state.peer_endpoint.ip == key.dst.ip,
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
        let (context, transport) = self
            .svr_session_info(slot)
            .map(|it| (it.context, it.tunnel_protocol()))?;
        let present = self.path_of_session(slot);
        let is_gone = present.is_none_or(|it| it.state.status == Status::Down);
        let (view, forward) = self.allocate_waypoints(to, &context, transport).ok()?;
        let second = self.choose_duplicate_path(preference, &context, to);
        let table = &mut self.state.table;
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
            let is_predictable = to.is_without_nat() && transport != Protocol::TCP;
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

    /// The preferred path among those of the session's address family for which `is_candidate` is true.
    pub(super) fn best_path(
        &self,
        preference: &PathPreference,
        context: &FlowKey,
        is_candidate: impl Fn(&PathSnapshot) -> bool,
    ) -> Option<&'a PathSnapshot> {
        let is_v4 = context.dst.ip.is_ipv4();
        let paths = self.peers().paths.iter();
        let paths =
            paths.filter(|path| path.plan.local_ip.is_ipv4() == is_v4 && is_candidate(path));
        let paths = paths.map(|path| (path, &*path.plan, &path.state));
        preference.choose_path(paths, WaypointPort::for_flow(context).get() / 2)
    }

    /// Whether this shard has initiated fewer sessions on `path` than its share of the `max-way-points` limit.
    fn has_free_waypoints(&self, path: &PathSnapshot) -> bool {
        let ends = (path.plan.local_ip, path.state.peer_endpoint.ip);
        let taken = self.state.table.initiated_svr_session_count(ends);
        taken < per_shard_limit(path.plan.max_sessions, self.state.shard_count)
    }

    /// Allocates a free pair of waypoint ports on `path`, and finds the next hop. Checking this shard's table suffices,
    /// because it holds all sessions of the hash bucket.
    fn allocate_waypoints(
        &mut self,
        path: &PathSnapshot,
        context: &FlowKey,
        transport: Protocol,
    ) -> Result<(WaypointPair, Hop), DropReason> {
        let waypoint_port =
            WaypointPort::for_flow(context).fit_into_range(&path.plan.responder_ports);
        let waypoint_port = waypoint_port.ok_or(DropReason::WaypointConflict)?;
        let view = |port| WaypointPair {
            own: Endpoint::new(path.plan.local_ip, port),
            peer: Endpoint::new(path.state.peer_endpoint.ip, waypoint_port.get()),
        };
        let (table, steering) = (&self.state.table, &self.env.shared.steering);
        let port = self.state.svr.initiator_ports.allocate(|port| {
            let key = view(port).inbound_key(transport);
            table.lookup(&key).is_none() && steering.inside_endpoint_of(&key).is_none()
        });
        let view = view(port.ok_or(DropReason::WaypointConflict)?);
        let hop = self.next_hop_on_path(path, &view.inbound_key(transport).reversed());
        Ok((view, hop.ok_or(DropReason::NoRoute)?))
    }
}

/// Generates a random UUID of version 4 (RFC 9562 §5.4).
fn random_uuid() -> u128 {
    rand::random::<u128>() & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62
}
