//! Creates, moves or recovers a session from a peer's metadata.
//!
//! The local policy must also permit the tenant to use the service.

use session::policy::{Ingress, Route, TransportEnforcement, Verdict};
use session::table::{Hops, Session, Slot};
use svr::dialogue::Say;
use svr::waypoint::{Lane, Wayport};
use types::peering::View;
use types::{Direction, DropReason, End, Endpoint, FlowKey, Hop, Name, Peering, Protocol};

use super::GLOBAL;
use super::message::VerifiedMetadata;
use super::send::numbers;
use crate::model::plan::Interface;
use crate::peers::Count;
use crate::pipeline::classify::{Wiring, answers};
use crate::pipeline::decision::{Delivery, ingress};
use crate::pipeline::ingress::check_addresses;
use crate::pipeline::session_lookup::segment;
use crate::pipeline::{Packet, Pipeline};
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

/// A session as a peer's metadata describes it, in local terms.
struct PeerSession {
    peering: Peering,
    view: View,
    /// The way to the peer.
    hop: Hop,
}

impl<O: Outbox> Pipeline<'_, O> {
    /// The session that a context names, between the waypoints that it names; `None` when that has to wait to be opened.
    pub(super) fn accept(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        word: &VerifiedMetadata<'_>,
        on: Option<Slot>,
    ) -> Result<Option<Slot>, DropReason> {
        let told = self.told(word)?;
        let is_same = |slot: &Slot| {
            let known = self
                .peered(*slot)
                .map(|(_, it)| (it.uuid, it.end, it.context, it.encrypted));
            known
                == Some((
                    told.peering.uuid,
                    told.peering.end,
                    told.peering.context,
                    told.peering.encrypted,
                ))
        };
        if let Some(slot) = on
            .filter(is_same)
            .or_else(|| self.holder_of(word).filter(is_same))
        {
            self.remind(slot, packet, word, &told);
            return self.follow_peer(slot, word, &told).map(Some);
        }
        // A session that is new here comes from another peer, or from the initiator's first packet; any other has been lost.
        let is_new = !word.vouches() || told.peering.moves > 0;
        let is_first = told.peering.end == End::Responder && is_new && !word.is_beside();
        if !(is_first || word.vouches() && self.peers().recovers()) {
            return Err(DropReason::UnknownWaypoint);
        }
        let protocol = told.peering.context.protocol;
        let opened = match told.peering.end {
            End::Responder => self.respond((interface, packet), word, told),
            End::Initiator => self.initiate_again(word, told).map(Some),
        };
        let slot = opened.inspect_err(|_| self.note_setup(protocol, false))?;
        // An earlier instance of the session may have delivered what was sent before its context.
        if let Some(cipher) = slot.and_then(|it| self.state.table.cipher(it)) {
            cipher.refuse_until(word.stamp());
        }
        if let Some(slot) = slot.filter(|_| word.vouches()) {
            word.path.tally.count(Count::Rebuilt);
            let idle = self
                .state
                .table
                .get(slot)
                .map(|it| it.idle_timeout().as_secs());
            if word.attributes.remaining_s.map(u64::from) > idle {
                self.state.table.presume_established(slot, self.env.now);
            }
        }
        Ok(slot)
    }

    /// The session that has the place of a word's on the side away from the peer.
    pub(super) fn holder_of(&self, word: &VerifiedMetadata<'_>) -> Option<Slot> {
        let (end, context) = word.context()?;
        let find = |key: FlowKey| self.state.table.lookup(&key).map(|hit| hit.slot);
        match end {
            End::Initiator => find(context),
            End::Responder => {
                let translated = word.attributes.translated;
                let translated = translated.and_then(|source| find(answers(&context, source)));
                translated.or_else(|| find(context.reversed()))
            }
        }
    }

    fn told(&self, word: &VerifiedMetadata<'_>) -> Result<PeerSession, DropReason> {
        // Whoever has overheard a first packet could else open its session for an address of his own.
        if !word.path.leads_to(word.key.src.ip) {
            return Err(DropReason::UnknownPeer);
        }
        let parts = || {
            let (end, context) = word.context()?;
            let view = word.view()?;
            let peering = Peering {
                end,
                peer: word.path.plan.peer.clone(),
                uuid: word.attributes.uuid?,
                context,
                moves: word.attributes.moves.unwrap_or_default(),
                far: Some(word.far(end)?),
                second: word.second(),
                encrypted: word.attributes.encrypted,
            };
            let arriving = view.arriving(peering.transport());
            let is_echo = |protocol| context.protocol == protocol;
            let is_carried = matches!(context.protocol, Protocol::TCP | Protocol::UDP)
                || is_echo(if context.src.ip.is_ipv4() {
                    Protocol::ICMP
                } else {
                    Protocol::ICMPV6
                });
            let fits = is_carried
                && (word.is_beside() || arriving == word.key)
                && view.own.ip == word.path.plan.local
                && view.own.ip.is_ipv4() == context.src.ip.is_ipv4()
                && Wayport::new(view.wayport(end)).map(Wayport::lane) == Some(Lane::of(&context))
                && Wayport::of_arriving(&arriving).map(Wayport::get) == word.header.wayport;

            fits.then_some((peering, view, arriving))
        };
        let (peering, view, arriving) = parts().ok_or(DropReason::MetadataMalformed)?;
        let hop = self.hop_on(word.path, &arriving.reversed());
        Ok(PeerSession {
            peering,
            view,
            hop: hop.ok_or(DropReason::NoRoute)?,
        })
    }

    /// A responder that still speaks between former waypoints is shown the present ones.
    fn remind(
        &mut self,
        slot: Slot,
        packet: &Packet<'_>,
        word: &VerifiedMetadata<'_>,
        told: &PeerSession,
    ) {
        let is_behind = self.peered(slot).is_some_and(|(session, it)| {
            it.end == End::Initiator && session.view(it.end) != told.view
        });
        if let Some(numbers) = numbers(&packet.ip).filter(|_| is_behind && !word.is_beside())
            && self
                .state
                .svr
                .may_ask(&told.peering.peer, &told.peering.context, self.env.now)
            && let Some((path, by)) = self.path_of(slot).zip(self.within(slot, numbers.back()))
        {
            self.say((slot, path), Say::Context, &by);
        }
    }

    /// A known session goes on between the waypoints that the initiator has chosen, or that a NAT on the way has.
    fn follow_peer(
        &mut self,
        slot: Slot,
        word: &VerifiedMetadata<'_>,
        told: &PeerSession,
    ) -> Result<Slot, DropReason> {
        let (session, peering) = self.peered(slot).ok_or(DropReason::UnknownWaypoint)?;
        if told.peering.moves < peering.moves || peering.peer != told.peering.peer {
            return Err(DropReason::MetadataStale);
        }
        let is_there = session.view(peering.end) == told.view;
        if is_there || word.is_beside() {
            return Ok(slot);
        }
        let hops = Hops {
            reverse: told.hop,
            ..session.hops()
        };

        let is_news = |session: &Session| {
            session
                .peered()
                .is_some_and(|it| it.dialogue.would_be_news(word.stamp()))
        };
        if peering.end == End::Initiator || !is_news(session) {
            return Err(DropReason::MetadataStale);
        }
        self.make_room(told, word, Some(slot))?;
        if !self.state.table.rewire(slot, told.view, hops, self.env.now) {
            return Err(DropReason::WaypointConflict);
        }
        self.state
            .table
            .amend(slot, |it| it.moves = told.peering.moves);
        word.path.tally.count(Count::Moved);
        Ok(slot)
    }

    fn respond(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        word: &VerifiedMetadata<'_>,
        told: PeerSession,
    ) -> Result<Option<Slot>, DropReason> {
        let (env, context) = (self.env, told.peering.context);
        let tenant = word
            .attributes
            .tenant
            .ok_or(DropReason::MetadataMalformed)?;
        let tenant = (tenant != GLOBAL).then(|| Name::from(tenant));
        let from = Ingress {
            interface: interface.plan.giid,
            tenant: tenant.as_ref(),
        };
        let (verdict, delivery) = self.admit(word, &from, &context)?;
        let (forward, external) = env.peer_egress(&delivery, &context)?;
        if env.topology.is_broadcast(forward.neighbor) {
            return Err(DropReason::NoRoute);
        }
        if self.state.is_crowded && !word.is_beside() {
            return self
                .let_wait(packet, &word.key, verdict.tenant)
                .map(|()| None);
        }
        if !word.vouches() {
            env.check_rate(from.interface, &context, &verdict)?;
        }
        self.check_limits(&context)?;
        let source = self.source_of(word, &context, external)?;
        let reverse = answers(&context, source);
        let first = first_segment(word, packet, &context)?;
        let has_been = self.state.table.lookup(&reverse).is_some_and(|hit| {
            self.peered(hit.slot)
                .is_some_and(|(_, it)| it.context == context)
        });
        let may = if has_been || word.vouches() {
            Ok(())
        } else {
            self.check_opening((interface, packet), word, first, (&verdict, forward))
        };
        if let Err(reason) = may.and_then(|()| self.take_place(&reverse, word, &told)) {
            self.unmap_source(&context, source);
            return Err(reason);
        }
        let wiring = Wiring {
            ingress: told.hop.interface,
            forward: told.view.arriving(told.peering.transport()),
            reverse,
            hops: Hops {
                forward,
                reverse: told.hop,
            },
            peering: Some(Box::new(told.peering)),
        };
        self.establish(wiring, &verdict, first).map(Some)
    }

    /// Applies `transport-state-enforcement` to a session that is new to both routers.
    fn check_opening(
        &mut self,
        (interface, packet): (&Interface, &Packet<'_>),
        word: &VerifiedMetadata<'_>,
        first: Option<session::Segment>,
        (verdict, forward): (&Verdict<'_>, Hop),
    ) -> Result<(), DropReason> {
        let group = Some(self.env.decider().group_of(forward));
        let checked = self.check_mid_flow(interface, (packet, &word.key), first, (verdict, group));
        if checked == Err(DropReason::MidFlowTcp)
            && matches!(verdict.enforcement, TransportEnforcement::Reset)
        {
            self.reset_encrypted(packet, word, verdict.service);
        }
        checked
    }

    /// The initiator's half of a session of which the responder still has its own.
    fn initiate_again(
        &mut self,
        word: &VerifiedMetadata<'_>,
        told: PeerSession,
    ) -> Result<Slot, DropReason> {
        let (env, context) = (self.env, told.peering.context);
        let is_ours = |giid| env.topology.by_giid(giid).is_some();
        let reverse = env.route(context.src.ip, &context, is_ours);
        let home = reverse.and_then(|hop| env.topology.by_giid(hop.interface));
        let (reverse, home) = reverse.zip(home).ok_or(DropReason::NoRoute)?;
        let (verdict, _) = self.admit(word, &ingress(home), &context)?;
        // Else a peer would open connections into the site by calling them ours.
        if !matches!(verdict.route, Route::Peers(it) if it.allows(&word.path.plan)) {
            return Err(DropReason::AccessDenied);
        }
        self.take_place(&context, word, &told)?;
        let wiring = Wiring {
            ingress: reverse.interface,
            forward: context,
            reverse: told.view.arriving(told.peering.transport()),
            hops: Hops {
                forward: told.hop,
                reverse,
            },
            peering: Some(Box::new(told.peering)),
        };
        let is_tcp = context.protocol == Protocol::TCP;
        self.establish(wiring, &verdict, is_tcp.then_some(session::Segment::Ack))
    }

    fn admit<'v>(
        &self,
        word: &VerifiedMetadata<'_>,
        from: &Ingress<'v>,
        context: &FlowKey,
    ) -> Result<(Verdict<'v>, Delivery<'v>), DropReason>
    where
        Self: 'v,
    {
        let topology = &self.env.topology;
        check_addresses(context.src.ip, context.dst.ip)?;
        if topology.own(context.src.ip).is_some() {
            return Err(DropReason::MartianSource);
        }
        let env = self.env;
        let (verdict, delivery) = env
            .decider()
            .decide_peered(from, context, None)
            .map_err(|it| env.refuse(from, context, it))
            .inspect_err(|reason| env.log_drop(from, context, *reason))
            // The packet's own addresses are waypoints, which must get no reply.
            .map_err(|it| {
                if it == DropReason::FirewallRejected {
                    DropReason::FirewallDropped
                } else {
                    it
                }
            })?;
        let is_meant = word.attributes.service == Some(verdict.service.as_str());
        if is_meant && self.encrypts(verdict.service) != word.attributes.encrypted {
            return Err(DropReason::EncryptionMismatch);
        }
        let is_beyond = topology.own(context.dst.ip).is_none();
        (is_meant && is_beyond)
            .then_some((verdict, delivery))
            .ok_or(DropReason::NoService)
    }

    /// What the service sees of the opener: the endpoint that it has seen before, if there is one and nobody else has it.
    fn source_of(
        &mut self,
        word: &VerifiedMetadata<'_>,
        context: &FlowKey,
        external: Option<std::net::IpAddr>,
    ) -> Result<Endpoint, DropReason> {
        let Some(external) = external else {
            return Ok(context.src);
        };
        if let Some(former) = word.attributes.translated.filter(|it| it.ip == external) {
            let mut nat = self.env.shared.nat.lock();
            if nat.map_flow_to(context, former, self.env.now) {
                return Ok(former);
            }
        }
        self.map_source(context, external)
    }

    /// Ends whatever has `key`, the one away from the peer, or the waypoints, if the peer's session has the better claim.
    fn take_place(
        &mut self,
        key: &FlowKey,
        word: &VerifiedMetadata<'_>,
        told: &PeerSession,
    ) -> Result<(), DropReason> {
        if let Some(hit) = self.state.table.lookup(key) {
            if !self.gives_way(hit.slot, word, told) {
                // The peer has begun the conversation from its end, or does not know that we have.
                let path = self
                    .path_of(hit.slot)
                    .filter(|it| it.plan.peer == told.peering.peer);
                if let Some(path) = path
                    && self.state.svr.may_ask(&path.plan.peer, key, self.env.now)
                    && let Some(by) = self.beside(path)
                {
                    self.say((hit.slot, path), Say::Context, &by);
                }
                return Err(DropReason::WaypointConflict);
            }
            self.end(hit.slot, Ending::Replaced);
        }
        self.make_room(told, word, None)
    }

    fn gives_way(&self, slot: Slot, word: &VerifiedMetadata<'_>, told: &PeerSession) -> bool {
        let Some(holder) = self.state.table.get(slot) else {
            return true;
        };
        let Some(peered) = holder.peered() else {
            // Answers of a lost session were taken for the beginning of another.
            return word.vouches();
        };
        let (ours, theirs) = (&peered.peering, &told.peering);
        if ours.peer != theirs.peer {
            return self.peers().usable(ours.peer.as_str()).next().is_none()
                || ours.far.is_none() && word.vouches();
        }
        let is_news = peered.dialogue.would_be_news(word.stamp());
        match (ours.end, theirs.end) {
            (End::Responder, _) => is_news,
            // The initiator's own choice counts once the responder has heard of it, and it will.
            (End::Initiator, End::Initiator) => false,
            (End::Initiator, End::Responder) => {
                ours.far.is_none() && (word.vouches() || theirs.peer < self.peers().plan.name)
            }
        }
    }

    /// Ends an older session between the same waypoints: the peer has forgotten it.
    fn make_room(
        &mut self,
        told: &PeerSession,
        word: &VerifiedMetadata<'_>,
        but: Option<Slot>,
    ) -> Result<(), DropReason> {
        let arriving = told.view.arriving(told.peering.transport());
        let holder = self.state.table.lookup(&arriving);
        let Some(hit) = holder.filter(|hit| Some(hit.slot) != but) else {
            return Ok(());
        };
        let peered = self.state.table.get(hit.slot).and_then(Session::peered);

        let is_older = peered.is_some_and(|it| {
            it.peering.peer == told.peering.peer && it.dialogue.would_be_news(word.stamp())
        });
        if !(is_older && hit.direction == Direction::Forward) {
            return Err(DropReason::WaypointConflict);
        }
        self.end(hit.slot, Ending::Replaced);
        Ok(())
    }
}

/// What a TCP session is to begin with.
fn first_segment(
    word: &VerifiedMetadata<'_>,
    packet: &Packet<'_>,
    context: &FlowKey,
) -> Result<Option<session::Segment>, DropReason> {
    if word.is_beside() || word.attributes.encrypted {
        let first = word
            .attributes
            .syn
            .map_or(session::Segment::Ack, |()| session::Segment::Syn);
        return Ok((context.protocol == Protocol::TCP).then_some(first));
    }
    segment(&packet.ip)
}
