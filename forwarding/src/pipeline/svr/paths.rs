//! Runs the path state machines, with their hellos and probes, on the first shard.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use svr::path::{Action, Event, Hello};
use svr::{PathState, PeerPath, Status};
use types::bfd::Control;
use types::digest::mix;
use types::{DropReason, Endpoint, FlowKey, GroupId, Name};
use wire::svr::{Attributes, Block, Capabilities, Header, Speaker, has_cookie};

use crate::model::plan::Interface;
use crate::peers::replay::ReplayGuard;
use crate::peers::{Count, KnownPath, PathCounters, Peers};
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::state::outbox::{Outbox, Stage};
use crate::state::steering::ShardIndex;

/// By then a hundred thousand sessions have left a failed path, if they may; the packets of the others are not to cost a session processor.
const DIVERTED: Duration = Duration::from_secs(5);

impl<O: Outbox> Pipeline<'_, O> {
    /// Makes machines and what is published follow the plan and the role; sends hellos whose neighbour is known by now.
    pub(crate) fn keep_paths(&mut self) {
        let (env, plan) = (self.env, &self.env.topology.plan.peers);
        let has_role = env.parts[GroupId::First].has_role();
        let published = env.shared.peers.load();
        if !Arc::ptr_eq(&published.plan, plan) || published.spoken_since.is_some() != has_role {
            let mut former = std::mem::take(&mut self.state.svr.machines);
            if !has_role {
                // It keeps its own sessions, and hears what becomes of them.
                let peers = former.iter().map(|(it, _)| &it.plan().peer);
                env.shared.inherited_peers.add(peers);
            }
            for path in plan.paths.iter().filter(|_| has_role) {
                let kept = former.iter_mut().position(|(it, _)| it.follows(path));
                let fresh = || {
                    (
                        PeerPath::new(Arc::clone(path), rand::random(), env.now),
                        None,
                    )
                };
                let machine = kept.map_or_else(fresh, |place| former.swap_remove(place));
                self.state.svr.machines.push(machine);
            }
            self.publish();
        }
        for place in 0..self.state.svr.machines.len() {
            if let Some((_, Some(control))) = self.state.svr.machines.get(place) {
                self.send_hello(place, *control);
            }
        }
    }

    /// Their timers.
    pub(crate) fn tick_paths(&mut self) {
        let now = self.env.now;
        for place in 0..self.state.svr.machines.len() {
            let machine = self.state.svr.machines.get(place);
            if machine
                .and_then(|(it, _)| it.next_deadline())
                .is_some_and(|due| due <= now)
            {
                self.step(place, Event::Tick);
            }
        }
        self.divert();
    }

    /// Sessions that have packets leave a failed path first, for which their shards have to see those.
    fn divert(&mut self) {
        let svr = &mut self.state.svr;
        let failed = svr.machines.iter().filter_map(|(machine, _)| {
            let state = machine.state();
            let has_failed = state.status == Status::Down && self.env.now < state.since + DIVERTED;
            has_failed.then(|| (machine.plan().interface, state.remote.ip))
        });
        if failed.clone().ne(svr.diverted.iter().copied()) {
            svr.diverted = failed.collect();
            self.out.divert(&svr.diverted);
        }
    }

    /// A datagram to the peers' port that is about no session; `None` if it is no peer's at all.
    pub(super) fn about_a_path(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        let (_, payload) = packet.ip.split(packet.frame);
        let mut begins = [0, wire::bfd::LEN].into_iter();
        let begin = begins.find(|at| payload.get(*at..).is_some_and(has_cookie))?;
        let elsewhere = self
            .give(ShardIndex(0), packet, Stage::Home(*key))
            .transpose();
        Some(elsewhere.unwrap_or_else(|| {
            let (_, payload) = packet.ip.split(packet.frame);
            self.hear_of_path(interface, key, payload, begin)
                .map(|()| Outcome::Consumed)
        }))
    }

    /// The metadata of `payload` begins at `begin`, behind BFD or nothing.
    fn hear_of_path(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        payload: &[u8],
        begin: usize,
    ) -> Result<(), DropReason> {
        const MALFORMED: DropReason = DropReason::MetadataMalformed;
        let (bfd, metadata) = payload.split_at_checked(begin).ok_or(MALFORMED)?;
        let block = Block::read(metadata).map_err(|_| MALFORMED)?;
        let control = (begin > 0).then(|| wire::bfd::read(bfd)).transpose();
        let (control, header) = (control.map_err(|_| MALFORMED)?, block.header);
        let place = self.place_of(interface, key, &header, control);
        let peers = self.env.shared.peers.load_full();
        let found = place.and_then(|place| Some((place, peers.paths.get(place)?)));
        let (place, path) = found.ok_or(DropReason::UnknownPeer)?;
        let clear = &mut self.state.svr.clear;
        let opened = path
            .plan
            .security
            .open(payload, &block, self.env.unix_ms, clear);
        opened.inspect_err(|_| path.tally.count(Count::Forged))?;
        match (control, header.probe, header.probe_reply) {
            (Some(control), ..) => {
                let hello = hello(control, key.src, &header).ok_or(MALFORMED)?;
                if !self.is_news(place, &hello) {
                    path.tally.count(Count::Stale);
                    return Err(DropReason::MetadataStale);
                }
                path.tally.count(Count::HeardHello);
                let machine = self.state.svr.machines.get(place);
                if machine
                    .is_some_and(|(it, _)| control.your_discriminator == Some(it.discriminator()))
                {
                    path.replay
                        .advance(hello.speaker, hello.sent_us, self.env.now);
                }
                self.step(place, Event::Hello(hello));
            }
            (None, Some(probe), _) => {
                let sent_us = header.sent_us.ok_or(MALFORMED)?;
                let machine = self.state.svr.machines.get_mut(place);
                if !machine.is_some_and(|(it, _)| it.answers(sent_us)) {
                    path.tally.count(Count::Stale);
                    return Err(DropReason::MetadataStale);
                }
                let header = Header {
                    probe_reply: Some(probe),
                    ..Header::default()
                };
                self.send_on(place, &[], header);
            }
            (None, None, Some(probe)) => self.step(place, Event::Reply(probe)),
            (None, None, None) => return Err(MALFORMED),
        }
        Ok(())
    }

    /// A hello that has come on another path does not say where this one leads.
    fn is_news(&self, place: usize, hello: &Hello) -> bool {
        let machines = &self.state.svr.machines;
        let is_offloaded = machines.iter().any(|(it, _)| it.has_heard(hello));
        machines.get(place).is_some_and(|(it, _)| {
            it.is_news(hello) && (hello.from == it.state().remote || !is_offloaded)
        })
    }

    /// Which machine is meant: by its discriminator, by where the peer is, or else the only one that is in doubt.
    fn place_of(
        &self,
        interface: &Interface,
        key: &FlowKey,
        header: &Header<'_>,
        control: Option<Control>,
    ) -> Option<usize> {
        let machines = self.state.svr.machines.iter().map(|(it, _)| it).enumerate();
        let mine = machines.filter(|(_, it)| {
            let plan = it.plan();
            (plan.interface, plan.local, Some(plan.peer.as_str()))
                == (interface.plan.giid, key.dst.ip, self.sender(header))
        });
        let named = control.and_then(|it| it.your_discriminator);
        let find = |is: &dyn Fn(&PeerPath) -> bool| mine.clone().find(|(_, it)| is(it));
        let found = find(&|it| Some(it.discriminator()) == named)
            .or_else(|| find(&|it| it.state().remote == key.src))
            .or_else(|| find(&|it| it.plan().remote == key.src.ip))
            .or_else(|| find(&|_| mine.clone().count() == 1));
        found.map(|(place, _)| place)
    }

    fn step(&mut self, place: usize, event: Event) {
        let Some((machine, _)) = self.state.svr.machines.get_mut(place) else {
            return;
        };
        let before = machine.state();
        let actions = machine.handle(event, self.env.now);
        let after = machine.state();
        if after != before {
            self.publish();
            if let Some(path) = self.env.shared.peers.load().paths.get(place) {
                report(path, &before);
            }
        }
        for action in actions {
            match action {
                Action::Hello(control) => self.send_hello(place, control),
                Action::Probe(probe) => {
                    let header = Header {
                        probe: Some(probe),
                        ..Header::default()
                    };
                    self.send_on(place, &[], header);
                }
                Action::Measured(latency) => self.tally(place, |it| it.latencies.add(1, latency)),
                Action::Missed(many) => {
                    self.tally(place, |it| it.count_many(Count::MissedHello, many));
                }
            }
        }
    }

    fn tally(&self, place: usize, count: impl FnOnce(&PathCounters)) {
        if let Some(path) = self.env.shared.peers.load().paths.get(place) {
            count(&path.tally);
        }
    }

    fn send_hello(&mut self, place: usize, control: Control) {
        let plan = &self.env.topology.plan;
        let name = plan.peers.router.as_str().bytes();
        let [a, b, c, d, ..] = name
            .fold(0, |sum, byte| mix(sum ^ u64::from(byte)))
            .to_be_bytes();
        let machine = self.state.svr.machines.get(place);
        let header = Header {
            capabilities: Some(Capabilities::OURS),
            observed: machine.map(|(it, _)| it.state().remote),
            speaker: Some(Speaker {
                cluster: u32::from_be_bytes([a, b, c, d]),
                node: plan.node.0,
                boot: self.env.shared.boot,
            }),
            anew_ms: machine.and_then(|(it, _)| self.anew_ms(&it.plan().peer)),
            ..Header::default()
        };
        let is_sent = self.send_on(place, &wire::bfd::write(&control), header);
        self.tally(place, |it| it.count_many(Count::SentHello, is_sent.into()));
        if let Some((_, waiting)) = self.state.svr.machines.get_mut(place) {
            *waiting = (!is_sent).then_some(control);
        }
    }

    fn anew_ms(&self, peer: &Name) -> Option<u32> {
        let shared = &self.env.shared;
        let since = shared.peers.load().spoken_since;
        let since = since.filter(|_| shared.inherited_peers.lacks(peer))?;
        let age = self.env.now.saturating_since(since);
        Some(u32::try_from(age.as_millis()).unwrap_or(u32::MAX))
    }

    /// Sends metadata behind `front`; whether that could be done.
    fn send_on(&mut self, place: usize, front: &[u8], header: Header<'_>) -> bool {
        let peers = self.env.shared.peers.load_full();
        let path = peers.paths.get(place);
        let Some((path, by)) = path.and_then(|path| Some((path, self.beside(path)?))) else {
            return false;
        };
        let svr = &mut self.state.svr;
        svr.payload.clear();
        svr.payload.extend(front);
        let sealed = svr.seal((self.env, path), (header, &Attributes::default()), &[]);
        sealed.is_ok() && self.send_signed(&by)
    }

    fn publish(&mut self) {
        let (env, plan) = (self.env, &self.env.topology.plan.peers);
        let former = env.shared.peers.load();
        // Each path meets a peer's new process at a time of its own, and a session's words are in one order on all of them.
        // That goes on when a path is taken away: with an earlier time nothing that the peer says would be news.
        let mut met = BTreeMap::new();
        let machines = self.state.svr.machines.iter();
        let now = machines.map(|(it, _)| (&it.plan().peer, it.state().met_at));
        let before = former
            .paths
            .iter()
            .map(|it| (&it.plan.peer, it.state.met_at));
        for (peer, at) in now.chain(before) {
            let latest = met.entry(peer).or_default();
            *latest = at.max(*latest);
        }
        let has_role = env.parts[GroupId::First].has_role();
        let kept = former
            .paths
            .iter()
            .filter(|_| !has_role || former.spoken_since.is_some());
        let mut guards: BTreeMap<_, _> = kept
            .map(|it| (it.plan.peer.clone(), Arc::clone(&it.replay)))
            .collect();
        let path = |(place, plan): (usize, &Arc<svr::PathPlan>)| {
            let machine = self.state.svr.machines.get(place);
            let known = former.paths.iter().find(|it| it.plan.is_same(plan));
            let state = machine.map_or(PathState::unknown(plan, env.now), |(it, _)| it.state());
            let horizon_us = plan.security.first_horizon_us(env.unix_ms);
            let guard = guards
                .entry(plan.peer.clone())
                .or_insert_with(|| Arc::new(ReplayGuard::new(horizon_us, env.now)));
            KnownPath {
                plan: Arc::clone(plan),
                replay: Arc::clone(guard),
                mtu: known.map(|it| Arc::clone(&it.mtu)).unwrap_or_default(),
                state: PathState {
                    met_at: met.get(&plan.peer).map_or(state.met_at, |it| *it),
                    ..state
                },
                tally: known.map(|it| Arc::clone(&it.tally)).unwrap_or_default(),
            }
        };
        env.shared.peers.store(Arc::new(Peers {
            plan: Arc::clone(plan),
            paths: plan.paths.iter().enumerate().map(path).collect(),
            spoken_since: has_role.then(|| former.spoken_since.unwrap_or(env.now)),
        }));
        self.divert();
        self.out.wake_all();
    }
}

fn hello(control: Control, from: Endpoint, header: &Header<'_>) -> Option<Hello> {
    Some(Hello {
        control,
        from,
        speaker: header.speaker?,
        anew: header.anew_ms.map(|it| Duration::from_millis(it.into())),
        sent_us: header.sent_us?,
        observed: header.observed,
        capabilities: header.capabilities.unwrap_or_default(),
    })
}

fn report(path: &KnownPath, before: &PathState) {
    let (peer, interface, now) = (&path.plan.peer, &path.plan.interface_name, &path.state);
    // To who hears it for the first time every new router has begun anew.
    if now.lost_at != before.lost_at && before.observed.is_some() {
        path.tally.count(Count::PeerLost);
        tracing::warn!(%peer, %interface, "peer restarted and may have lost its sessions");
    }
    if now.remapped_at != before.remapped_at {
        let address = now.remote;
        tracing::info!(%peer, %interface, %address, "peer's NAT port changed");
    }
    if now.status == Status::Down && matches!(before.status, Status::Up | Status::Held) {
        path.tally.count(Count::Flap);
    }
    if now.status != before.status {
        let (address, status) = (now.remote, now.status.as_str());
        tracing::info!(%peer, %interface, %address, status, "a peer path has changed");
    }
}
