//! Sessions routed through a peer: their replicated state and their node-local metadata handshake.
//!
//! The table treats them as sessions with both endpoints translated. They are offloaded while no
//! metadata is being exchanged.

use svr::session_handshake::{Event, HandshakeOutput, State};
use svr::{Cipher, DuplicationSequenceState, MetadataHandshake};
use types::peering::WaypointPair;
use types::{Direction, FlowKey, Instant, SvrRole, SvrSessionInfo, TcpState};

use super::{Hops, Session, SessionTable, Slot, offload, pack_entry};

/// The additional state of a session that is routed through an SVR peer.
#[derive(Debug)]
pub struct SvrSession {
    /// The SVR state that is replicated to the other node.
    pub peering: SvrSessionInfo,
    /// The metadata handshake, which is local to this node.
    pub handshake: MetadataHandshake,
    /// The sequence numbers for packet duplication, allocated on first use.
    duplication_sequence: Option<Box<DuplicationSequenceState>>,
    /// The payload encryption state, allocated on first use.
    pub(super) cipher: Option<Box<Cipher>>,
}

impl SvrSession {
    pub(super) const fn new(peering: SvrSessionInfo, now: Instant) -> Self {
        Self {
            handshake: MetadataHandshake::new(peering.end, peering.remote.is_some(), now),
            peering,
            duplication_sequence: None,
            cipher: None,
        }
    }
}

impl Session {
    /// The session's SVR state, if it is routed through a peer.
    #[inline]
    pub fn svr_state(&self) -> Option<&SvrSession> {
        self.svr_state.as_deref()
    }

    /// The flow key as the initiator sends it, before any translation.
    pub fn original_key(&self) -> FlowKey {
        let peered = self.svr_state();
        peered.map_or_else(|| self.key(Direction::Forward), |it| it.peering.context)
    }

    /// Whether packets of this direction are sent to the SVR peer.
    pub fn goes_to_peer(&self, direction: Direction) -> bool {
        let peered = self.svr_state();
        peered.is_some_and(|it| it.peering.end.direction_to_peer() == direction)
    }

    /// The session's waypoints (the addresses and ports used between the SVR routers) as this router sees them;
    /// `end` is this router's role in the session.
    pub fn svr_waypoints(&self, end: SvrRole) -> WaypointPair {
        WaypointPair::from_inbound_key(&self.key(end.direction_from_peer()))
    }

    /// Whether the SVR peer has accepted the session. A reply from its side shows that even if its acknowledgement was
    /// lost.
    pub fn is_accepted_by_peer(&self) -> bool {
        let is_open = self.is_established() && self.tcp_state() != Some(TcpState::SynSent);
        self.svr_state().is_some_and(|it| {
            it.peering.remote.is_some() || is_open && it.handshake.has_peer_replied()
        })
    }

    /// Whether both SVR routers have established the session, so that a session context sent now is not part of the
    /// initial handshake.
    pub fn is_confirmed_by_peer(&self) -> bool {
        let is_beyond = |it: &SvrSession| it.handshake.state() != State::Answering;
        self.is_accepted_by_peer() && self.svr_state().is_some_and(is_beyond)
    }

    /// Whether the session's packets are encrypted between the routers.
    pub fn is_encrypted(&self) -> bool {
        self.svr_state().is_some_and(|it| it.peering.encrypted)
    }

    /// Whether the session needs only header rewriting: no metadata, encryption, duplication, echo encapsulation or
    /// relay.
    pub(super) fn needs_only_header_rewrite(&self) -> bool {
        let peered = self.svr_state();
        peered.is_none_or(|it| {
            it.handshake.is_handshake_complete()
                && !self.is_relayed()
                && !it.peering.encrypted
                && it.peering.duplicate_path.is_none()
                && !it.peering.context.protocol.is_icmp()
        })
    }
}

impl SessionTable {
    /// Feeds `event` to a session's metadata handshake. Evicts its flows from the fast path if they now need more than
    /// header rewriting.
    pub fn step_handshake(&mut self, slot: Slot, event: Event, now: Instant) -> HandshakeOutput {
        let handshake = self.handshake_mut(slot);
        let step = handshake.map(|handshake| handshake.handle(event, now));
        let session = self.sessions.get_mut(slot.0);
        if let Some(session) = session.filter(|it| !it.needs_only_header_rewrite()) {
            offload::queue_fast_path_session_removal(session, &mut self.evicted_flows);
        }
        step.unwrap_or_default()
    }

    /// Marks a session as established because the peer has seen both directions, so that the established timeout
    /// applies.
    pub fn mark_established_by_svr_peer(&mut self, slot: Slot, now: Instant) {
        if let Some(session) = self.sessions.get_mut(slot.0) {
            session.established = true;
            let deadline = now + session.effective_idle_timeout(&self.limits);
            self.timer_wheel.arm(slot.0, deadline, now);
        }
    }

    /// A session's SVR metadata handshake, for operations without a state transition; see `step_handshake`.
    pub fn handshake_mut(&mut self, slot: Slot) -> Option<&mut MetadataHandshake> {
        let peered = self.sessions.get_mut(slot.0)?.svr_state.as_mut()?;
        Some(&mut peered.handshake)
    }

    /// A session's sequence numbers for packet duplication, created on first use.
    pub fn duplication_sequence(&mut self, slot: Slot) -> Option<&mut DuplicationSequenceState> {
        let peered = self.sessions.get_mut(slot.0)?.svr_state.as_mut()?;
        Some(peered.duplication_sequence.get_or_insert_default())
    }

    /// A session's encryption state, created on first use; `None` if it is not encrypted.
    pub fn svr_cipher(&mut self, slot: Slot) -> Option<&mut Cipher> {
        let peered = self.sessions.get_mut(slot.0)?.svr_state.as_mut();
        let peered = peered.filter(|it| it.peering.encrypted)?;
        let (uuid, end) = (peered.peering.uuid, peered.peering.end);
        let new = || Box::new(Cipher::new(uuid, end));
        Some(peered.cipher.get_or_insert_with(new))
    }

    /// Applies `change` to a session's replicated SVR state, and publishes any difference.
    pub fn update_replicated_svr_info(
        &mut self,
        slot: Slot,
        change: impl FnOnce(&mut SvrSessionInfo),
    ) {
        let session = self.sessions.get_mut(slot.0);
        if let Some(peered) = session.and_then(|session| session.svr_state.as_mut()) {
            let before = peered.peering.clone();
            change(&mut peered.peering);
            if peered.peering != before {
                self.changes.mark_changed(slot.0);
            }
        }
    }

    /// Moves a session to other waypoints and next hops. Returns `false` if another session has those waypoints.
    pub fn set_svr_waypoints(
        &mut self,
        slot: Slot,
        view: WaypointPair,
        hops: Hops,
        now: Instant,
    ) -> bool {
        let session = self.get(slot);
        let found = session.and_then(|it| Some((it, &it.svr_state()?.peering)));
        let Some((session, peering)) = found else {
            return false;
        };
        let direction = peering.end.direction_from_peer();
        let old = session.key(direction);
        let new = view.inbound_key(peering.tunnel_protocol());
        if old == new && session.hops() == hops {
            return true;
        }
        if old != new && self.lookup(&new).is_some() {
            return false;
        }
        let (forward, reverse) = match direction {
            Direction::Forward => (new, session.key(Direction::Reverse)),
            Direction::Reverse => (session.key(Direction::Forward), new),
        };
        let entry = pack_entry(slot.0, direction);
        self.key_index.remove(self.hash_key(&old), entry);
        self.key_index.insert(self.hash_key(&new), entry);
        if let Some(session) = self.sessions.get_mut(slot.0) {
            offload::queue_fast_path_session_removal(session, &mut self.evicted_flows);
            self.accounting.change_and_recount_session(session, |it| {
                it.set_keys(forward, reverse, hops);
                it.set_hops(hops, now);
            });
        }
        self.changes.mark_changed(slot.0);
        true
    }
}
