//! Sessions routed through a peer: their replicated state and their node-local metadata handshake.
//!
//! The table treats them as sessions with both endpoints translated. They are offloaded while no
//! metadata is being exchanged.

use svr::dialogue::{Event, State, Step};
use svr::{Cipher, Dialogue, Sequence};
use types::peering::View;
use types::{Direction, End, FlowKey, Instant, Peering};

use super::{Hops, Session, Slot, Table, offload, pack};

/// The additional state of a session that is routed through a peer.
#[derive(Debug)]
pub struct Peered {
    /// What the other node is told.
    pub peering: Peering,
    /// What it is not.
    pub dialogue: Dialogue,
    /// From the first packet on that goes two ways.
    sequence: Option<Box<Sequence>>,
    /// From the first encrypted packet on.
    pub(super) cipher: Option<Box<Cipher>>,
}

impl Peered {
    pub(super) const fn new(peering: Peering, now: Instant) -> Self {
        Self {
            dialogue: Dialogue::new(peering.end, peering.far.is_some(), now),
            peering,
            sequence: None,
            cipher: None,
        }
    }
}

impl Session {
    /// Its peer's part, if it has one.
    #[inline]
    pub fn peered(&self) -> Option<&Peered> {
        self.peered.as_deref()
    }

    /// The key of the opener's packets as it sends them.
    pub fn context(&self) -> FlowKey {
        let peered = self.peered();
        peered.map_or_else(|| self.key(Direction::Forward), |it| it.peering.context)
    }

    /// Whether packets of this direction leave between waypoints.
    pub fn goes_to_peer(&self, direction: Direction) -> bool {
        let peered = self.peered();
        peered.is_some_and(|it| it.peering.end.to_peer() == direction)
    }

    /// Its waypoints as they are seen from `end`, which is its own.
    pub fn view(&self, end: End) -> View {
        View::of(&self.key(end.from_peer()))
    }

    /// Whether its context is that of a session which both routers have known, rather than part of the handshake.
    pub fn vouches(&self) -> bool {
        let is_beyond = |it: &Peered| it.dialogue.state() != State::Answering;
        self.peered()
            .is_some_and(|it| it.peering.far.is_some() && is_beyond(it))
    }

    /// Whether its packets are encrypted between the routers.
    pub fn is_encrypted(&self) -> bool {
        self.peered().is_some_and(|it| it.peering.encrypted)
    }

    /// Whether its packets keep their length.
    pub(super) fn is_plain(&self) -> bool {
        let peered = self.peered();
        peered.is_none_or(|it| {
            it.dialogue.is_quiet()
                && !it.peering.encrypted
                && it.peering.second.is_none()
                && !it.peering.context.protocol.is_icmp()
        })
    }
}

impl Table {
    /// One step of a session's dialogue; the fast path lets go of it if that is not quiet afterwards.
    pub fn converse(&mut self, slot: Slot, event: Event, now: Instant) -> Step {
        let dialogue = self.dialogue(slot);
        let step = dialogue.map(|dialogue| dialogue.handle(event, now));
        if let Some(session) = self.sessions.get_mut(slot.0).filter(|it| !it.is_plain()) {
            offload::evict_offloaded(session, &mut self.evicted_flows);
        }
        step.unwrap_or_default()
    }

    /// The peer has seen both sides of a session speak: it lives as long as an established one.
    pub fn presume_established(&mut self, slot: Slot, now: Instant) {
        if let Some(session) = self.sessions.get_mut(slot.0) {
            session.established = true;
            self.wheel
                .arm(slot.0, now + session.idle_timeout_under(&self.limits), now);
        }
    }

    /// A session's dialogue, for what changes no state.
    pub fn dialogue(&mut self, slot: Slot) -> Option<&mut Dialogue> {
        let peered = self.sessions.get_mut(slot.0)?.peered.as_mut()?;
        Some(&mut peered.dialogue)
    }

    /// The numbers of its packets that go two ways.
    pub fn sequence(&mut self, slot: Slot) -> Option<&mut Sequence> {
        let peered = self.sessions.get_mut(slot.0)?.peered.as_mut()?;
        Some(peered.sequence.get_or_insert_default())
    }

    /// The keys of a session, if it is encrypted.
    pub fn cipher(&mut self, slot: Slot) -> Option<&mut Cipher> {
        let peered = self
            .sessions
            .get_mut(slot.0)?
            .peered
            .as_mut()
            .filter(|it| it.peering.encrypted)?;
        let (uuid, end) = (peered.peering.uuid, peered.peering.end);
        Some(
            peered
                .cipher
                .get_or_insert_with(|| Box::new(Cipher::new(uuid, end))),
        )
    }

    /// Changes what is replicated of a session's peering.
    pub fn amend(&mut self, slot: Slot, change: impl FnOnce(&mut Peering)) {
        let session = self.sessions.get_mut(slot.0);
        if let Some(peered) = session.and_then(|session| session.peered.as_mut()) {
            let before = peered.peering.clone();
            change(&mut peered.peering);
            if peered.peering != before {
                self.changes.mark(slot.0);
            }
        }
    }

    /// Gives a session other waypoints, and the hops that go with them; `false` if those are another session's.
    pub fn rewire(&mut self, slot: Slot, view: View, hops: Hops, now: Instant) -> bool {
        let found = self
            .get(slot)
            .and_then(|it| Some((it, &it.peered()?.peering)));
        let Some((session, peering)) = found else {
            return false;
        };
        let direction = peering.end.from_peer();
        let (old, new) = (session.key(direction), view.arriving(peering.transport()));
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
        self.keys
            .remove(self.hash_key(&old), pack(slot.0, direction));
        self.keys
            .insert(self.hash_key(&new), pack(slot.0, direction));
        if let Some(session) = self.sessions.get_mut(slot.0) {
            offload::evict_offloaded(session, &mut self.evicted_flows);
            self.tally.follow(session, |it| {
                it.set_keys(forward, reverse, hops);
                it.set_hops(hops, now);
            });
        }
        self.changes.mark(slot.0);
        true
    }
}
