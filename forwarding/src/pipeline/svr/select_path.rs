//! Selects the path and waypoints of a session, at setup and after a plan or path change.

use session::policy::{Ingress, Route, Verdict};
use session::table::{Hops, Session, Slot};
use svr::dialogue::{Event, Say};
use svr::waypoint::Wayport;
use svr::{Preference, Status};
use types::peering::View;
use types::{Direction, DropReason, End, Endpoint, FlowKey, Hop, Peering, Protocol};
use wire::svr::Numbers;

use crate::model::plan::Interface;
use crate::peers::{Count, KnownPath};
use crate::pipeline::classify::Wiring;
use crate::pipeline::decision::{CurrentPath, Delivery, ingress};
use crate::pipeline::revalidate::hidden_by;
use crate::pipeline::{Pipeline, Revalidated};
use crate::state::local::share;
use crate::state::outbox::Outbox;

impl<'a, O: Outbox> Pipeline<'a, O> {
    /// How the session goes that begins with `key`.
    pub(in crate::pipeline) fn wire_to_peer(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        preference: &Preference,
        encrypted: bool,
    ) -> Result<Wiring, DropReason> {
        let reverse = self.env.decider().reverse_hop(interface, key)?;
        let is_able = |it: &KnownPath| !encrypted || it.state.may_encrypt();
        let Some(path) = self.best_path(preference, key, |it| is_able(it) && self.has_room(it))
        else {
            self.best_path(preference, key, |_| true)
                .ok_or(DropReason::PeerDown)?;
            let full = self.best_path(preference, key, is_able);
            return Err(full.map_or(DropReason::EncryptionMismatch, |_| {
                DropReason::WaypointConflict
            }));
        };
        let peering = Peering {
            end: End::Initiator,
            peer: path.plan.peer.clone(),
            uuid: uuid(),
            context: *key,
            moves: 0,
            far: None,
            second: self.choose_second(preference, key, path),
            encrypted,
        };
        let (view, forward) = self.waypoints(path, key, peering.transport())?;
        Ok(Wiring {
            ingress: interface.plan.giid,
            forward: *key,
            reverse: view.arriving(peering.transport()),
            hops: Hops { forward, reverse },
            peering: Some(Box::new(peering)),
        })
    }

    /// What plan and paths mean for a session that has a peer. If that is other waypoints, it has them afterwards.
    pub(in crate::pipeline) fn follow_paths(&mut self, slot: Slot) -> Revalidated {
        // The first shard has not taken over the plan yet, or this one has not: it is asked again when both have.
        if !std::sync::Arc::ptr_eq(&self.peers().plan, &self.env.topology.plan.peers) {
            return Revalidated::Stays;
        }
        let fate = match self.peered(slot).map(|(_, peering)| peering.end) {
            Some(End::Initiator) => self.as_initiator(slot),
            Some(End::Responder) => self.as_responder(slot),
            None => None,
        };
        fate.unwrap_or(Revalidated::Ends)
    }

    /// Classifies a session again. Returns `None` if it is denied, or if its encryption would change.
    fn verdict_of<'v>(
        &self,
        session: &Session,
        from: &Ingress<'v>,
        current: Option<CurrentPath>,
    ) -> Option<(Verdict<'v>, Delivery<'v>)>
    where
        'a: 'v,
    {
        let (env, context) = (self.env, session.context());
        let (verdict, delivery) = env.decider().decide_peered(from, &context, current).ok()?;
        let encrypts = self.encrypts(verdict.service);
        (encrypts == session.is_encrypted() && (!encrypts || verdict.service == session.service()))
            .then_some((verdict, delivery))
    }

    fn as_initiator(&mut self, slot: Slot) -> Option<Revalidated> {
        let env = self.env;
        let (session, peering) = self.peered(slot)?;
        let (context, now) = (peering.context, session.hops());
        let home = env
            .topology
            .by_giid(session.arrives_at(Direction::Forward))?;
        let (verdict, _) = self.verdict_of(session, &ingress(home), None)?;
        let Route::Peers(preference) = verdict.route else {
            return None;
        };
        let reverse = self
            .env
            .decider()
            .reverse_hop(home, &context)
            .unwrap_or(now.reverse.closed());
        let present = self.path_of(slot);
        // No limit keeps a session on a path that is gone.
        let is_gone = present
            .is_none_or(|it| it.state.status == Status::Down || !preference.allows(&it.plan));
        let is_able = |it: &KnownPath| !peering.encrypted || it.state.may_encrypt();
        let best = self.best_path(preference, &context, |it| is_able(it) && self.has_room(it));
        let best =
            best.or_else(|| self.best_path(preference, &context, |it| is_gone && is_able(it)));
        let leaves = |to: &&KnownPath| {
            present.is_none_or(|from| {
                preference.moves((&from.plan, &from.state), (&to.plan, &to.state))
            })
        };
        let remote = session.view(End::Initiator).peer.ip;
        let has_roamed =
            |it: &&KnownPath| it.state.status == Status::Up && it.state.remote.ip != remote;
        if let Some(to) = best.filter(leaves).or(present.filter(has_roamed)) {
            return Some(
                self.move_to(slot, (to, preference), reverse)
                    .map_or(Revalidated::Stays, |()| Revalidated::Rewired),
            );
        }
        let present = present.filter(|it| preference.allows(&it.plan))?;
        let forward = self.hop_on(present, &session.outgoing(Direction::Forward));
        let forward = forward.unwrap_or(now.forward.closed());
        let second = self.choose_second(preference, &context, present);
        // A node that has just taken over has not heard yet what its paths are called.
        let is_sure = || {
            self.peers()
                .usable(peering.peer.as_str())
                .all(|it| it.state.status != Status::Unknown)
        };
        if second != peering.second && !is_gone && is_sure() {
            self.state.table.amend(slot, |it| it.second = second);
            self.announce(slot, present);
        }
        Some(fate(now, Hops { forward, reverse }))
    }

    fn as_responder(&mut self, slot: Slot) -> Option<Revalidated> {
        let (session, peering) = self.peered(slot)?;
        let (context, now) = (peering.context, session.hops());
        let from = Ingress {
            interface: session.arrives_at(Direction::Forward),
            tenant: session.tenant(),
        };
        let (_, delivery) = self.verdict_of(session, &from, Some(CurrentPath::of(session)))?;
        let forward = match self.env.peer_egress(&delivery, &context) {
            Ok((hop, external)) if external == hidden_by(session) => hop,
            Err(DropReason::NoRoute) => now.forward.closed(),
            Ok(_) | Err(_) => return None,
        };
        let path = self.path_of(slot);
        let key = session.outgoing(Direction::Reverse);
        let reverse = path.and_then(|path| self.hop_on(path, &key));
        let reverse = reverse.unwrap_or(now.reverse);
        let mut peers = self.peers().paths.iter();
        peers.find(|it| it.plan.peer == peering.peer)?;
        let works = path.is_some_and(|path| match path.state.status {
            Status::Unknown => true,
            Status::Up | Status::Held => path.state.remote.ip == key.dst.ip,
            Status::Down => false,
        });
        self.converse(
            slot,
            if works {
                Event::PathUp
            } else {
                Event::PathDown
            },
        );
        Some(fate(now, Hops { forward, reverse }))
    }

    fn move_to(
        &mut self,
        slot: Slot,
        (to, preference): (&KnownPath, &Preference),
        reverse: Hop,
    ) -> Option<()> {
        let (context, transport) = self
            .peered(slot)
            .map(|(_, it)| (it.context, it.transport()))?;
        let is_gone = self
            .path_of(slot)
            .is_none_or(|it| it.state.status == Status::Down);
        let (view, forward) = self.waypoints(to, &context, transport).ok()?;
        let second = self.choose_second(preference, &context, to);
        let table = &mut self.state.table;
        table
            .rewire(slot, view, Hops { forward, reverse }, self.env.now)
            .then_some(())?;
        table.amend(slot, |peering| {
            peering.moves = peering.moves.saturating_add(1);
            peering.peer = to.plan.peer.clone();
            peering.second = second;
            // What the peer is going to say: else its answer would be a second change for the other node to hear of. Not of TCP,
            // which may not pass there for long: a peer that began anew meanwhile would take the way for open.
            let is_foreseen = to.is_direct() && transport != Protocol::TCP;
            if let Some(far) = peering.far.as_mut().filter(|_| is_foreseen) {
                far.view = view.mirrored();
            }
        });
        to.tally.count(Count::Moved);
        if transport != Protocol::TCP {
            self.announce(slot, to);
            return Some(());
        }
        self.converse(slot, Event::Moved);
        // TCP has no packet without its numbers: it moves with its next segment, of whichever side. A responder whose path is
        // down asks for that by itself, any other is told to.
        if !is_gone && let Some(by) = self.beside(to) {
            self.say((slot, to), Say::Enable, &by);
        }
        Some(())
    }

    /// Says the context between the waypoints; the watch repeats it until it is acknowledged.
    fn announce(&mut self, slot: Slot, path: &KnownPath) {
        self.converse(slot, Event::Announced);
        if let Some(by) = self.within(slot, Numbers::default()) {
            self.say((slot, path), Say::Context, &by);
        }
    }

    /// Among those of the session's family that `suit`.
    pub(super) fn best_path(
        &self,
        preference: &Preference,
        context: &FlowKey,
        suit: impl Fn(&KnownPath) -> bool,
    ) -> Option<&'a KnownPath> {
        let is_v4 = context.dst.ip.is_ipv4();
        let paths = self.peers().paths.iter();
        let paths = paths.filter(|path| path.plan.local.is_ipv4() == is_v4 && suit(path));
        let paths = paths.map(|path| (path, &*path.plan, &path.state));
        preference.choose(paths, Wayport::of(context).get() / 2)
    }

    /// Whether this shard has less than its share of a path's `max-way-points`.
    fn has_room(&self, path: &KnownPath) -> bool {
        let taken = self
            .state
            .table
            .initiated((path.plan.local, path.state.remote.ip));
        taken < share(path.plan.max_waypoints, self.state.shards)
    }

    /// Free ones, and the way there. All sessions of a lane are in this shard's table.
    fn waypoints(
        &mut self,
        path: &KnownPath,
        context: &FlowKey,
        transport: Protocol,
    ) -> Result<(View, Hop), DropReason> {
        let wayport = Wayport::of(context).within(&path.plan.ports);
        let wayport = wayport.ok_or(DropReason::WaypointConflict)?;
        let view = |port| View {
            own: Endpoint::new(path.plan.local, port),
            peer: Endpoint::new(path.state.remote.ip, wayport.get()),
        };
        let (table, steering) = (&self.state.table, &self.env.shared.steering);
        let port = self.state.svr.ports.take(|port| {
            let key = view(port).arriving(transport);
            table.lookup(&key).is_none() && steering.inside_of(&key).is_none()
        });
        let view = view(port.ok_or(DropReason::WaypointConflict)?);
        let hop = self.hop_on(path, &view.arriving(transport).reversed());
        Ok((view, hop.ok_or(DropReason::NoRoute)?))
    }
}

fn fate(now: Hops, wanted: Hops) -> Revalidated {
    if wanted == now {
        Revalidated::Stays
    } else {
        Revalidated::Moves(wanted)
    }
}

/// Of version 4 (RFC 9562 §5.4).
fn uuid() -> u128 {
    rand::random::<u128>() & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62
}
