//! What one shard keeps for peers, and when it looks after them.

use core::time::Duration;
use std::net::IpAddr;
use std::sync::Arc;

use ahash::{HashMap, RandomState};
use svr::PeerPath;
use svr::waypoint::Ports;
use types::bfd::Control;
use types::{DropReason, FlowKey, Giid, Instant, Name, NodeId};

use crate::peers::Peers;
use super::svr_reorder::Early;
use crate::peers::move_window::Window;
use crate::state::limiter::Limiter;
use crate::state::outbox::Outbox;
use crate::pipeline::Pipeline;
use crate::shard::Shard;

/// Metadata is asked for once in this time for one flow, and a thousand times for one peer (svr.md §5.2).
const ASK_AGAIN: Duration = Duration::from_secs(1);
const ASKED: u32 = 1_000;
/// Places of the table that are looked at between two batches of packets.
const PLACES_A_TURN: u32 = 256;
/// For each packet that the watch makes: a peer opens a hundred thousand sessions a second on one processor.
const PACE: Duration = Duration::from_micros(20);
/// Between two rounds of the watch.
const ROUND: Duration = Duration::from_millis(200);
/// The watch goes on for so long after it has last told a peer something: longer than from one retry to the next.
const AFTERMATH: Duration = Duration::from_secs(10);

/// One shard's.
pub(crate) struct Attendance {
    /// The first shard has one for each path, with the hello that waits for its neighbour; while it has the role.
    pub(crate) machines: Vec<(PeerPath, Option<Control>)>,
    /// The paths that it has taken the fast path off.
    pub(crate) diverted: Vec<(Giid, IpAddr)>,
    pub(crate) ports: Ports,
    pub(crate) early: Early,
    pub(crate) moves: Window,
    /// Where a payload is put together.
    pub(crate) payload: Vec<u8>,
    /// Where attributes are decrypted.
    pub(crate) clear: Vec<u8>,
    sent_us: u64,
    /// Hashes of flows that were asked about, and when; each has one place.
    asked: Vec<(u64, Instant)>,
    hasher: RandomState,
    limiters: HashMap<Name, Limiter>,
    /// The round that is under way or next: the place at which it goes on, and when.
    watch: Option<(u32, Instant)>,
    watches_until: Instant,
}

impl Attendance {
    pub(crate) fn new(node: NodeId, seed: u64) -> Self {
        Self {
            machines: Vec::new(),
            diverted: Vec::new(),
            ports: Ports::new(node, seed),
            early: Early::default(),
            moves: Window::default(),
            payload: Vec::new(),
            clear: Vec::new(),
            sent_us: 0,
            asked: Vec::new(),
            hasher: RandomState::with_seeds(seed, 1, 2, 3),
            limiters: HashMap::default(),
            watch: None,
            watches_until: Instant::START,
        }
    }

    /// The time for the next signed word: that of the clock, and later than the last one.
    pub(crate) fn stamp(&mut self, unix_ms: u64) -> u64 {
        self.sent_us = (self.sent_us + 1).max(unix_ms.saturating_mul(1_000));
        self.sent_us
    }

    /// Whether `peer` may be asked about this flow now.
    pub(crate) fn may_ask(&mut self, peer: &Name, key: &FlowKey, now: Instant) -> bool {
        const PLACES: u16 = 4_096;
        self.asked.resize(PLACES.into(), (0, Instant::START));
        let hash = self.hasher.hash_one(key);
        let place = usize::try_from(hash % u64::from(PLACES)).unwrap_or_default();
        let is_due = |(last, at): &&mut (u64, Instant)| *last != hash || *at + ASK_AGAIN <= now;
        let Some(last) = self.asked.get_mut(place).filter(is_due) else {
            return false;
        };
        let limiter = self.limiters.entry(peer.clone());
        let may = limiter
            .or_insert(Limiter::new(ASK_AGAIN / ASKED, ASKED))
            .allows(now);
        if may {
            *last = (hash, now);
        }
        may
    }

    /// Some session waits for an answer.
    pub(crate) fn keep_watch(&mut self, now: Instant) {
        self.watches_until = now + AFTERMATH;
        self.watch.get_or_insert((0, now + ROUND));
    }
}

impl Shard {
    /// Takes over the paths as they are now; the first shard makes them so.
    pub(crate) fn follow_peers(&mut self, out: &mut impl Outbox) {
        if self.env.index.0 == 0 {
            self.pipeline(out).keep_paths();
        }
        let peers = self.env.shared.peers.load();
        if Arc::ptr_eq(&peers, &self.env.peers) {
            return;
        }
        let before = std::mem::replace(&mut self.env.peers, Arc::clone(&peers));
        drop(peers);
        let (peers, now) = (&self.env.peers, self.env.now);
        if peers.losses().ne(before.losses()) {
            self.state.svr.keep_watch(now);
            self.state.svr.watch = Some((0, now));
        }
        if !peers.paths.is_empty() && peers.plan.recovery.timeout().is_some() {
            self.state.svr.watch.get_or_insert((0, now));
        }
        if self.is_other_choice(&before) {
            self.modify_all();
        }
    }

    /// Whether some session may want another path than under `before`.
    fn is_other_choice(&self, before: &Peers) -> bool {
        let (now, policy) = (&self.env.peers, &self.env.topology.plan.policy);
        if !Arc::ptr_eq(&now.plan, &before.plan) {
            return !(now.paths.is_empty() && before.paths.is_empty());
        }
        now.paths.iter().zip(&before.paths).any(|(now, before)| {
            let (now, before) = (&now.state, &before.state);
            let is_met = |sla: svr::Sla| {
                [now, before].map(|it| it.quality.is_none_or(|it| sla.is_met_by(it)))
            };
            let place = |it: &svr::PathState| {
                (
                    it.status,
                    it.remote.ip,
                    it.observed.map(|it| it.ip),
                    it.capabilities,
                )
            };
            place(now) != place(before)
                || policy.slas().map(is_met).any(|[now, before]| now != before)
        })
    }

    /// Timers of paths, and a piece of the watch over sessions.
    pub(crate) fn attend_to_peers(&mut self, out: &mut impl Outbox) {
        let now = self.env.now;
        self.pipeline(out).tick_paths();
        while let Some(parcel) = self.state.svr.early.next_overdue(now) {
            self.env.counters.drops.count(DropReason::UnknownWaypoint);
            self.env.shared.pool.give_back(parcel.frame);
        }
        let Some((next, _)) = self.state.svr.watch.filter(|(_, due)| *due <= now) else {
            return;
        };
        let places = self.state.table.places();
        let until = places.min(next + PLACES_A_TURN);
        let mut pipeline = self.pipeline(out);
        let said = (next..until).filter(|place| pipeline.watch(*place));
        let said = u32::try_from(said.count()).unwrap_or(u32::MAX);
        self.state.unteach(out);
        let peers = &self.env.peers;
        let always = !peers.paths.is_empty() && peers.plan.recovery.timeout().is_some();
        let svr = &mut self.state.svr;
        svr.watch = if until < places {
            Some((until, now + PACE * said))
        } else {
            (always || now < svr.watches_until).then_some((0, now + ROUND))
        };
    }

    /// When that is due.
    pub(crate) fn peers_deadline(&self) -> Option<Instant> {
        let svr = &self.state.svr;
        let paths = svr.machines.iter().filter_map(|(it, _)| it.next_deadline());
        let watch = svr.watch.map(|(_, due)| due);
        paths.chain(watch).chain(svr.early.next_deadline()).min()
    }

    const fn pipeline<'a, O>(&'a mut self, out: &'a mut O) -> Pipeline<'a, O> {
        Pipeline {
            env: &self.env,
            state: &mut self.state,
            out,
        }
    }
}
