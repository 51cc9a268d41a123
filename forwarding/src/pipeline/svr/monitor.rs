//! Checks sessions in the background for silence, peer restarts and overdue replies.

use session::table::Slot;
use svr::session_handshake::{Event, MetadataMessage, State};
use types::{Instant, Protocol, SvrRole};
use wire::svr::{HealthCheck, TcpSeqAck};

use super::Peering;
use super::carriage::is_multiplexed_session;
use crate::peers::PathSnapshot;
use crate::pipeline::sessions::offload::fast_path_traffic;
use crate::state::outbox::Outbox;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Checks the SVR session at table `index`, if there is one. Returns whether metadata was sent to its peer.
    pub(crate) fn run_session_timers(&mut self, index: u32) -> bool {
        let peers = self.peers();
        let slot = self.sessions.table.occupied_slot_at(index);
        let slot = slot.filter(|_| peers.node_active_since.is_some());
        let Some((slot, path)) = slot.and_then(|slot| Some((slot, self.path_of_session(slot)?)))
        else {
            return false;
        };
        self.add_to_session_list_for_peer(slot);
        self.forget_old_payload_keys(slot, path);
        if self.is_session_inactive(slot, path) {
            self.step_handshake(slot, Event::InactivityTimeout);
        }
        self.follow_nat_changes(slot, path);
        // A session that the peer has never accepted still sends its context with its packets.
        let was_known = self
            .sessions
            .peer_session(slot)
            .is_some_and(|(it, _)| it.is_accepted_by_peer());
        let takeover_at = self.peer_takeover_time_if_session_lost(slot, path);
        let lost_at = path.state.peer_lost_sessions_at.max(takeover_at);
        let lost_at = lost_at.filter(|_| was_known && peers.is_lost_session_recovery_enabled());
        let message = lost_at.and_then(|at| self.step_handshake(slot, Event::PeerRestarted(at)));
        let message = message.or_else(|| self.step_handshake(slot, Event::Tick));
        let Some(message) = message else {
            return self.send_nat_keepalive_if_due(slot, path).is_some();
        };
        self.svr.extend_session_monitoring(self.env.now);
        let state = self.sessions.table.handshake_mut(slot).map(|it| it.state());
        let route = if matches!(state, Some(State::Moving(_))) {
            self.in_band_route(slot, TcpSeqAck::default())
        } else {
            self.out_of_band_route(path)
        };
        route.is_some_and(|route| self.send_metadata((slot, path), message, &route))
    }

    /// Starts the recovery of a session whose waypoints a NAT on its path may have changed.
    fn follow_nat_changes(&mut self, slot: Slot, path: &PathSnapshot) {
        let session = self.sessions.peer_session(slot);
        let Some((_, peering)) = session.filter(|(it, _)| !is_multiplexed_session(it)) else {
            return;
        };
        if !self.peers().is_lost_session_recovery_enabled() {
            return;
        }
        let is_initiator = peering.end == SvrRole::Initiator;
        if let Some(at) = path.state.own_address_changed_at.filter(|_| is_initiator) {
            self.step_handshake(slot, Event::OwnAddressChanged(at));
        }
        if let Some(at) = path.state.nat_remapped_at
            && path.state.supports_health_checks()
        {
            self.step_handshake(slot, Event::NatRemapped(at));
        }
    }

    /// The time of the peer's takeover, if its new active node has not listed this session.
    fn peer_takeover_time_if_session_lost(
        &self,
        slot: Slot,
        path: &PathSnapshot,
    ) -> Option<Instant> {
        let (at, (session, peering)) = (
            path.state.peer_takeover_at?,
            self.sessions.peer_session(slot)?,
        );
        let inventory = &self.svr.inventory;
        (!session.is_closed()
            && inventory.is_missing_on_peer(&peering.peer, peering.uuid, at, self.env.now))
        .then_some(at)
    }

    /// Refreshes the NAT binding of a session with a health check, if that is due. The session's idle timer keeps running.
    fn send_nat_keepalive_if_due(&mut self, slot: Slot, path: &PathSnapshot) -> Option<()> {
        let (session, peering) = self.sessions.peer_session(slot)?;
        let is_needed = peering.end == SvrRole::Initiator
            && peering.tunnel_protocol() == Protocol::UDP
            && session.is_accepted_by_peer()
            && !is_multiplexed_session(session)
            && !session.is_closed();
        let interval = path.keepalive_interval(peering.encrypted);
        let interval = interval.filter(|_| is_needed)?;
        let (handshake, now) = (self.sessions.table.handshake_mut(slot)?, self.env.now);
        handshake.take_due_keepalive(interval, now).then_some(())?;
        let route = self.in_band_route(slot, TcpSeqAck::default())?;
        let check = MetadataMessage::Check(HealthCheck::Request);
        self.send_metadata((slot, path), check, &route)
            .then_some(())
    }

    /// Whether nothing has arrived from the peer for the inactivity timeout. The fast path is queried only if the
    /// session looks idle here, so at most once per timeout.
    fn is_session_inactive(&mut self, slot: Slot, path: &PathSnapshot) -> bool {
        let (peers, now) = (self.peers(), self.env.now);
        let timeout = peers.plan.lost_session_detection.inactivity_timeout();
        let timeout = timeout.filter(|_| path.state.supports_health_checks());
        let Some((timeout, session)) = timeout.zip(self.sessions.table.get(slot)) else {
            return false;
        };
        let Some(peered) = session
            .svr_state()
            .filter(|it| it.handshake.is_handshake_complete())
        else {
            return false;
        };
        let active_since = peers.node_active_since.unwrap_or(now);
        let last_received_at = peered.handshake.last_received_at().max(active_since);
        if now < last_received_at + timeout {
            return false;
        }
        let direction = peered.peering.end.direction_from_peer();
        let is_offloaded = session.is_offloaded(direction);
        let offloaded =
            is_offloaded.then(|| fast_path_traffic(&*self.output.out, session, direction));
        let offloaded_at = offloaded.and_then(|it| it.last_packet_at);
        let last_received_at = offloaded_at.unwrap_or(last_received_at);
        if let Some(handshake) = self.sessions.table.handshake_mut(slot) {
            handshake.record_received(last_received_at);
        }
        last_received_at + timeout <= now
    }
}
