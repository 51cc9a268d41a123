//! Authenticates packets from peers, rejects replays and finds their session.

use session::table::{Hit, Slot};
use svr::Recovery;
use svr::dialogue::{Event, Say, Stamp};
use svr::waypoint::Wayport;
use types::{DropReason, End, FlowKey, Protocol};
use wire::svr::{Block, Control, Header, MARKER, PORT, has_cookie};

use super::message::VerifiedMetadata;
use super::send::Channel;
use crate::model::plan::Interface;
use crate::peers::replay::{ContextId, ReplayGuard};
use crate::peers::{Count, KnownPath};
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::state::outbox::{Outbox, Stage};
use crate::state::steering::Arrival;

impl<'a, O: Outbox> Pipeline<'a, O> {
    /// Deals with a packet that has metadata, or comes between waypoints without a session; `None` of all others.
    pub(in crate::pipeline) fn of_a_peer(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        known: Option<Hit>,
    ) -> Option<Result<Outcome, DropReason>> {
        if let Some(hit) = known.filter(|hit| self.peered(hit.slot).is_some()) {
            return self.between_waypoints(interface, packet, key, hit);
        }
        self.peers().at(interface.plan.giid, key.dst.ip).next()?;
        let is_whole = packet.ip.fragment.is_none();
        // Also if source NAT has given this port to somebody.
        if (key.protocol, key.dst.port) == (Protocol::UDP, PORT) && is_whole {
            return self.at_the_port(interface, packet, key);
        }
        if known.is_some() {
            return None;
        }
        self.lane_of(interface, key)?;
        if let Some(elsewhere) = self.if_translated(packet, key).transpose() {
            return Some(elsewhere);
        }
        let (_, payload) = packet.ip.split(packet.frame);
        if is_whole && has_cookie(payload) && !payload.starts_with(&MARKER) {
            return Some(self.hear_of_session(interface, packet, key, None));
        }
        let mut paths = self.peers().at(interface.plan.giid, key.dst.ip);
        let path = paths.find(|path| path.leads_to(key.src.ip))?;
        Some(self.unknown(packet, key, path))
    }

    /// A packet of a session that has a peer; `None` if it is the other side's, or plain.
    fn between_waypoints(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        hit: Hit,
    ) -> Option<Result<Outcome, DropReason>> {
        self.check_side(hit, interface).ok()?;
        if self.state.table.get(hit.slot)?.goes_to_peer(hit.direction) {
            return None;
        }
        let (_, payload) = packet.ip.split(packet.frame);
        let is_marked = packet.ip.fragment.is_none() && has_cookie(payload);
        if is_marked && !payload.starts_with(&MARKER) {
            return Some(self.hear_of_session(interface, packet, key, Some(hit.slot)));
        }
        if self.state.table.get(hit.slot)?.is_encrypted() {
            return Some(self.receive_encrypted(packet, hit, 0..payload.len()));
        }
        self.converse(hit.slot, Event::Plain);
        let data = MARKER.len()..payload.len();
        is_marked.then(|| self.pass_on(packet, hit, data))
    }

    /// A peer's packet without metadata whose session is not known, or not yet.
    fn unknown(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        path: &KnownPath,
    ) -> Result<Outcome, DropReason> {
        if self.peers().plan.recovery == Recovery::PacketBased {
            self.ask_for_metadata(packet, key, path);
        }
        if key.protocol == Protocol::TCP || !self.state.svr.early.has_room() {
            return Err(DropReason::UnknownWaypoint);
        }
        let input = self.set_aside(packet, key);
        self.state.svr.early.hold(input);
        Ok(Outcome::Waiting)
    }

    /// A packet from a peer's address may be of an ordinary session there, whose source has got a port like a waypoint's.
    fn if_translated(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Option<Outcome>, DropReason> {
        let steering = &self.env.shared.steering;
        let (_, payload) = packet.ip.split(packet.frame);
        if has_cookie(payload) || steering.inside_of(key).is_none() {
            return Ok(None);
        }
        let owner = steering.shard(key, Arrival::Outside);
        self.give(owner, packet, Stage::Home(*key))
    }

    /// What comes beside sessions goes to the first shard if it is about a path, else to that of its lane.
    fn at_the_port(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        let (_, payload) = packet.ip.split(packet.frame);
        let wayport = Block::read(payload).ok().and_then(|it| it.header.wayport);
        let Some(lane) = wayport.and_then(Wayport::new).map(Wayport::lane) else {
            return self.about_a_path(interface, packet, key);
        };
        let steering = &self.env.shared.steering;
        // Its session may be on its way between two shards; the peer says it again.
        if steering.is_moving() {
            return Some(Err(DropReason::SessionAwaited));
        }
        let owner = steering.shard(key, Arrival::Waypoint(lane));
        let elsewhere = self.give(owner, packet, Stage::Home(*key)).transpose();
        Some(elsewhere.unwrap_or_else(|| self.hear_of_session(interface, packet, key, None)))
    }

    /// A packet with signed metadata, which has come between the waypoints of the session `on`, of none, or beside them.
    fn hear_of_session(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        on: Option<Slot>,
    ) -> Result<Outcome, DropReason> {
        let mut clear = std::mem::take(&mut self.state.svr.clear);
        let heard = self.understand((interface, packet), key, on, &mut clear);
        self.state.svr.clear = clear;
        let (step, context) = heard?;
        let outcome = match step {
            NextStep::Data { hit, data, .. }
                if self.peered(hit.slot).is_some_and(|(_, it)| it.encrypted) =>
            {
                self.receive_encrypted(packet, hit, data)
            }
            NextStep::Data {
                hit,
                ttl,
                number,
                data,
            } => {
                packet.ip.ttl = ttl;
                match number {
                    Some(number) => self.pass_on_once(packet, hit, number, data),
                    None => self.pass_on(packet, hit, data),
                }
            }
            NextStep::Nothing(outcome) => Ok(outcome),
        };
        // A packet that waits passes here again.
        if let Some((guard, id)) = context.filter(|_| outcome != Ok(Outcome::Waiting)) {
            guard.record(id);
        }
        outcome
    }

    /// Finds the path of unverified metadata, and refuses what needs no signature check.
    fn path_of_sender(
        &self,
        interface: &Interface,
        header: &Header<'_>,
        key: &FlowKey,
        on: Option<Slot>,
    ) -> Result<&'a KnownPath, DropReason> {
        let sender = self.sender(header).ok_or(DropReason::UnknownPeer)?;
        let near = (interface.plan.giid, key.dst.ip);
        let path = self.peers().between(near, (sender, key.src.ip));
        let path = path.ok_or(DropReason::UnknownPeer)?;
        // The cheapest refusal first: this is what a flood of forged requests meets.
        if header.control == Some(Control::EnableMetadata) && on.is_none() && key.dst.port != PORT {
            path.tally.count(Count::Stale);
            return Err(DropReason::MetadataStale);
        }
        // Whoever has overheard a word could else say it first, or open its session for an address of his own.
        if on.is_none() && !path.leads_to(key.src.ip) {
            path.tally.count(Count::Stale);
            return Err(DropReason::UnknownPeer);
        }
        Ok(path)
    }

    fn understand(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        key: &FlowKey,
        on: Option<Slot>,
        clear: &mut Vec<u8>,
    ) -> Result<(NextStep, Option<NewContext<'a>>), DropReason> {
        let (_, payload) = packet.ip.split(packet.frame);
        let block = Block::read(payload).map_err(|_| DropReason::MetadataMalformed)?;
        let header = block.header;
        let path = self.path_of_sender(interface, &header, key, on)?;
        let opened = path
            .plan
            .security
            .open(payload, &block, self.env.unix_ms, clear);
        let (attributes, data) = opened.inspect_err(|_| path.tally.count(Count::Forged))?;
        let word = VerifiedMetadata {
            header,
            attributes,
            path,
            key: *key,
        };
        let (context, is_list) = (
            word.context_id(),
            header.control == Some(Control::INVENTORY),
        );
        let is_old = word.stamp().sent_us < self.horizon_us(path);
        if is_list && is_old || context.is_some_and(|it| is_old || path.replay.has_seen(it)) {
            path.tally.count(Count::Stale);
            return Err(DropReason::MetadataStale);
        }
        if is_list {
            self.state
                .svr
                .inventory
                .receive(&path.plan.peer, data, self.env.now);
            self.state.svr.keep_watch(self.env.now);
            return Ok((NextStep::Nothing(Outcome::Consumed), None));
        }
        let slot = self.act_on((interface, packet), &word, on);
        if slot == Err(DropReason::MetadataStale) {
            path.tally.count(Count::Stale);
        }
        let Some(slot) = slot? else {
            return Ok((NextStep::Nothing(Outcome::Waiting), None));
        };
        path.tally.count(Count::Removed);
        let end = self.peered(slot).map(|(_, peering)| peering.end);
        let carries = header.control.is_none() && (!word.is_beside() || word.is_numbered());
        let begin = payload.len() - block.rest.len();
        let step = match end.zip(header.ttl).filter(|_| carries) {
            Some((end, ttl)) => {
                let direction = end.from_peer();
                NextStep::Data {
                    hit: Hit { slot, direction },
                    ttl,
                    number: header.sequence.map(|it| (it, word.stamp())),
                    data: begin..begin + data.len(),
                }
            }
            None => NextStep::Nothing(Outcome::Consumed),
        };
        Ok((step, context.map(|it| (&*path.replay, it))))
    }

    /// The session that a word is about, once it has been told; `None` if that has to wait to be opened.
    fn act_on(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        word: &VerifiedMetadata<'_>,
        on: Option<Slot>,
    ) -> Result<Option<Slot>, DropReason> {
        let event = word.event().ok_or(DropReason::MetadataMalformed)?;
        let named = word.header.wayport.and_then(Wayport::new);
        if !word.is_beside() && named != Wayport::of_arriving(&word.key) {
            return Err(DropReason::MetadataStale);
        }
        if let Some(slot) = on.filter(|slot| self.asks_about_another(*slot, word, event)) {
            self.reopen(packet, word, slot);
            return Err(DropReason::MetadataStale);
        }
        let slot = if word.is_context() {
            let Some(slot) = self.accept((interface, packet), word, on)? else {
                return Ok(None);
            };
            self.state
                .svr
                .early
                .release(&word.key, &mut self.state.next);
            slot
        } else if let Some(slot) = self.meant_by(word, on, event) {
            slot
        } else {
            let is_packet_based = self.peers().plan.recovery == Recovery::PacketBased;
            if event == Event::Check && self.peers().recovers()
                || event == Event::Plain && is_packet_based && !word.is_beside()
            {
                self.ask_for_metadata(packet, &word.key, word.path);
                return Err(DropReason::UnknownWaypoint);
            }
            return Err(DropReason::MetadataStale);
        };
        if event == Event::Plain {
            // A copy does not show that the waypoints work.
            if !word.is_beside() {
                self.converse(slot, event);
            }
            return Ok(Some(slot));
        }
        if !self
            .state
            .table
            .dialogue(slot)
            .is_some_and(|it| it.is_news(word.stamp()))
        {
            // Packets overtake each other, and wait for neighbours: their data goes on, and what they say does not count.
            return word
                .header
                .control
                .map_or(Ok(Some(slot)), |_| Err(DropReason::MetadataStale));
        }
        self.react(packet, word, slot, event)?;
        if word.is_context() && word.is_guessed() && word.attributes.forward.is_some() {
            self.converse(slot, Event::Left);
        }
        Ok(Some(slot))
    }

    /// The session of a word that opens none.
    fn meant_by(
        &self,
        word: &VerifiedMetadata<'_>,
        on: Option<Slot>,
        event: Event,
    ) -> Option<Slot> {
        let beside = || self.holder_of(word).filter(|_| word.is_beside());
        let slot = on.or_else(beside)?;
        let (_, peering) = self.peered(slot)?;
        // Who asks for metadata need not know which session it is, and may not have heard of its last move.
        let is_its = match (event, word.attributes.uuid) {
            (Event::Enable, None) => true,
            (Event::Enable, Some(uuid)) => uuid == peering.uuid,
            (Event::Plain, uuid) => {
                uuid == Some(peering.uuid) && word.context() == Some((peering.end, peering.context))
            }
            (Event::Left, uuid) => {
                uuid == Some(peering.uuid) && word.attributes.moves > Some(peering.moves)
            }
            (_, uuid) => (uuid, word.attributes.moves) == (Some(peering.uuid), Some(peering.moves)),
        };
        (is_its && peering.peer == word.path.plan.peer).then_some(slot)
    }

    fn react(
        &mut self,
        packet: &Packet<'_>,
        word: &VerifiedMetadata<'_>,
        slot: Slot,
        event: Event,
    ) -> Result<(), DropReason> {
        if event == Event::Enable {
            // Beside the session it is a responder whose path is down, which is no recovery.
            if !self.peers().recovers() && !word.is_beside() {
                return Err(DropReason::MetadataStale);
            }
            word.path.tally.count(Count::ReceivedEnable);
        } else if event != Event::Left {
            self.state.table.amend(slot, |it| {
                it.far = word.far(it.end).or(it.far);
                if it.end == End::Responder && word.is_context() {
                    it.second = word.second();
                }
            });
        }
        let Some(say) = self.converse(slot, event) else {
            return Ok(());
        };
        let answer = match word.header.numbers.filter(|_| say == Say::Context) {
            Some(numbers) => self.path_of(slot).zip(self.within(slot, numbers.back())),
            None => Some(word.path).zip(Channel::back(packet.ingress, &packet.ip)),
        };
        if let Some((path, by)) = answer {
            self.say((slot, path), say, &by);
        }
        Ok(())
    }
}

/// A context to be recorded once its packet has been handled.
type NewContext<'a> = (&'a ReplayGuard, ContextId);

/// The work that remains after metadata has been processed.
enum NextStep {
    /// This part of the payload goes on in its session, as if it had come with this TTL.
    Data {
        hit: Hit,
        ttl: u8,
        /// Of a packet that comes two ways.
        number: Option<(u64, Stamp)>,
        data: core::ops::Range<usize>,
    },
    Nothing(Outcome),
}
