//! Checks sessions in the background for silence, peer restarts and overdue replies.

use session::table::Slot;
use svr::dialogue::{Event, Say, State};
use types::{End, Instant, Protocol};
use wire::svr::{HealthCheck, Numbers};

use crate::peers::KnownPath;
use crate::pipeline::Pipeline;
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Looks at the session at `place`, if there is one that has a peer; whether that was told something.
    pub(crate) fn watch(&mut self, place: u32) -> bool {
        let peers = self.peers();
        let slot = self.state.table.at(place);
        let slot = slot.filter(|_| peers.spoken_since.is_some());
        let Some((slot, path)) = slot.and_then(|slot| Some((slot, self.path_of(slot)?))) else {
            return false;
        };
        self.list_session(slot);
        if self.is_silent(slot, path) {
            self.converse(slot, Event::Silence);
        }
        if let Some(at) = path
            .state
            .remapped_at
            .filter(|_| path.state.takes_checks() && peers.recovers())
        {
            self.converse(slot, Event::Remapped(at));
        }
        // What the peer has never known is told by its packets.
        let was_known = self.peered(slot).is_some_and(|(_, it)| it.far.is_some());
        let lost = path
            .state
            .lost_at
            .max(self.missed_takeover(slot, path))
            .filter(|_| was_known && peers.recovers())
            .map(Event::PeerLost);
        let say = lost.and_then(|lost| self.converse(slot, lost));
        let say = say.or_else(|| self.converse(slot, Event::Tick));
        let Some(say) = say else {
            return self.keep_alive(slot, path).is_some();
        };
        self.state.svr.keep_watch(self.env.now);
        let state = self.state.table.dialogue(slot).map(|it| it.state());
        let by = if matches!(state, Some(State::Moving(_))) {
            self.within(slot, Numbers::default())
        } else {
            self.beside(path)
        };
        by.is_some_and(|by| self.say((slot, path), say, &by))
    }

    /// The time of the peer's takeover, if its new active node has not listed this session.
    fn missed_takeover(&self, slot: Slot, path: &KnownPath) -> Option<Instant> {
        let (at, (session, peering)) = (path.state.taken_over_at?, self.peered(slot)?);
        let inventory = &self.state.svr.inventory;
        (!session.is_closed() && inventory.lacks(&peering.peer, peering.uuid, at, self.env.now))
            .then_some(at)
    }

    /// Refreshes the NAT binding of a session with a health check, if that is due. The session's idle timer keeps running.
    fn keep_alive(&mut self, slot: Slot, path: &KnownPath) -> Option<()> {
        let (session, peering) = self.peered(slot)?;
        let is_needed = peering.end == End::Initiator
            && peering.transport() == Protocol::UDP
            && peering.far.is_some()
            && !session.is_closed();
        let interval = path.keepalive(peering.encrypted).filter(|_| is_needed)?;
        self.state
            .table
            .dialogue(slot)?
            .take_keepalive(interval, self.env.now)
            .then_some(())?;
        let by = self.within(slot, Numbers::default())?;
        self.say((slot, path), Say::Check(HealthCheck::Request), &by)
            .then_some(())
    }

    /// The fast path is asked only about a session that looks silent from here: once in a timeout, however busy that is.
    fn is_silent(&mut self, slot: Slot, path: &KnownPath) -> bool {
        let (peers, now) = (self.peers(), self.env.now);
        let timeout = peers
            .plan
            .recovery
            .timeout()
            .filter(|_| path.state.takes_checks());
        let Some((timeout, session)) = timeout.zip(self.state.table.get(slot)) else {
            return false;
        };
        let Some(peered) = session.peered().filter(|it| it.dialogue.is_quiet()) else {
            return false;
        };
        let heard_at = peered
            .dialogue
            .heard_at()
            .max(peers.spoken_since.unwrap_or(now));
        if now < heard_at + timeout {
            return false;
        }
        let way = peered.peering.end.from_peer();
        let repeated = session.is_offloaded(way).then(|| {
            self.out
                .repeated(session.arrives_at(way), &session.key(way))
        });
        let heard_at = repeated.and_then(|it| it.last).unwrap_or(heard_at);
        if let Some(dialogue) = self.state.table.dialogue(slot) {
            dialogue.heard(heard_at);
        }
        heard_at + timeout <= now
    }
}
