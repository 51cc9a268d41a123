//! Per-shard secure vector routing state: path machines, waypoint ports and request rate limits.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::net::IpAddr;

use ahash::{HashMap, RandomState};
use svr::PeerPath;
use svr::waypoint::Ports;
use types::bfd::Control;
use types::{FlowKey, Giid, Instant, Name, NodeId};

use super::env::Env;
use super::svr_reorder::ReorderQueue;
use crate::peers::inventory::Inventory;
use crate::peers::move_window::MoveWindow;
use crate::state::limiter::Limiter;

/// Metadata is asked for once in this time for one flow, and a thousand times for one peer.
const ASK_AGAIN: Duration = Duration::from_secs(1);
const ASKED: u32 = 1_000;
/// Between two rounds of the watch.
pub(crate) const ROUND: Duration = Duration::from_millis(200);
/// The watch goes on for so long after it has last told a peer something: longer than from one retry to the next.
const MONITOR_HOLD_TIME: Duration = Duration::from_secs(10);

/// The secure vector routing state of one shard.
pub(crate) struct SvrState {
    /// The first shard has one for each path, with the hello that waits for its neighbour; while it has the role.
    pub(crate) machines: Vec<(PeerPath, Option<Control>)>,
    /// The paths that it has taken the fast path off.
    pub(crate) diverted: Vec<(Giid, IpAddr)>,
    pub(crate) ports: Ports,
    pub(crate) early: ReorderQueue,
    pub(crate) moves: MoveWindow,
    /// Where a payload is put together.
    pub(crate) payload: Vec<u8>,
    /// Where attributes are decrypted.
    pub(crate) clear: Vec<u8>,
    /// A frame before encryption or after decryption.
    pub(crate) inner: Vec<u8>,
    /// An encrypted packet.
    pub(crate) sealed: Vec<u8>,
    pub(crate) inventory: Inventory,
    sent_us: u64,
    /// Hashes of flows that were asked about, and when; each has one place.
    asked: Vec<(u64, Instant)>,
    hasher: RandomState,
    limiters: HashMap<Name, Limiter>,
    /// The round that is under way or next: the place at which it goes on, and when.
    pub(crate) watch: Option<(u32, Instant)>,
    pub(crate) watches_until: Instant,
}

impl SvrState {
    pub(crate) fn new(node: NodeId, seed: u64) -> Self {
        Self {
            machines: Vec::new(),
            diverted: Vec::new(),
            ports: Ports::new(node, seed),
            early: ReorderQueue::default(),
            moves: MoveWindow::default(),
            payload: Vec::new(),
            clear: Vec::new(),
            inner: Vec::new(),
            sealed: Vec::new(),
            inventory: Inventory::default(),
            sent_us: 0,
            asked: Vec::new(),
            hasher: RandomState::with_seeds(seed, 1, 2, 3),
            limiters: HashMap::default(),
            watch: None,
            watches_until: Instant::START,
        }
    }

    /// The time for the next signed word: that of the clock, and later than the last one.
    pub(crate) fn stamp(&mut self, env: &Env) -> u64 {
        // The peer compares all shards' times with the hellos, so none follows the clock back by more than a second.
        let now_ms = env.now.as_nanos() / 1_000_000;
        let lead_ms = env.shared.clock_lead_ms.load(Ordering::Relaxed);
        if env.unix_ms > now_ms + lead_ms {
            env.shared
                .clock_lead_ms
                .fetch_max(env.unix_ms - now_ms, Ordering::Relaxed);
        }
        let unix_ms = env.unix_ms.max((now_ms + lead_ms).saturating_sub(1_000));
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
        self.watches_until = now + MONITOR_HOLD_TIME;
        let (_, due) = self.watch.get_or_insert((0, now + ROUND));
        *due = (*due).min(now + ROUND);
    }
}
