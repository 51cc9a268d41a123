//! Per-shard secure vector routing state: path machines, waypoint ports and request rate limits.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::net::IpAddr;

use ahash::{HashMap, RandomState};
use svr::PeerPath;
use svr::waypoint::InitiatorPorts;
use types::bfd::Control;
use types::{FlowKey, Giid, Instant, Name, NodeId, Rate, TokenBucket};

use super::env::BatchEnv;
use super::svr_reorder::ReorderQueue;
use crate::peers::inventory::Inventory;
use crate::peers::move_window::MoveWindow;

/// The minimum interval between metadata requests for one flow.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// The limit on metadata requests to one peer.
const REQUEST_RATE: Rate = Rate::per_second(1_000, 1_000);
/// The pause between two passes of the session monitor.
pub(crate) const MONITOR_INTERVAL: Duration = Duration::from_millis(200);
/// The session monitor keeps running for this long after it last sent metadata. This exceeds the longest retry
/// interval.
const MONITOR_HOLD_TIME: Duration = Duration::from_secs(10);

/// The secure vector routing state of one shard.
pub(crate) struct SvrState {
    /// Each path's state machine, with any hello that awaits neighbour resolution. Only the first shard of the active
    /// node has these.
    pub(crate) machines: Vec<(PeerPath, Option<Control>)>,
    /// The failed paths whose flows are diverted from the fast path.
    pub(crate) diverted: Vec<(Giid, IpAddr)>,
    pub(crate) ports: InitiatorPorts,
    pub(crate) reorder_queue: ReorderQueue,
    pub(crate) moves: MoveWindow,
    /// The buffer in which an outgoing payload is built.
    pub(crate) payload: Vec<u8>,
    /// The buffer for decrypted metadata attributes.
    pub(crate) plaintext: Vec<u8>,
    /// A frame before encryption or after decryption.
    pub(crate) inner: Vec<u8>,
    /// An encrypted packet.
    pub(crate) sealed: Vec<u8>,
    pub(crate) inventory: Inventory,
    sent_us: u64,
    /// The flow hash and time of recent metadata requests, in a direct-mapped table.
    recent_requests: Vec<(u64, Instant)>,
    hasher: RandomState,
    limiters: HashMap<Name, TokenBucket>,
    /// The table slot and time at which the session monitor continues.
    pub(crate) monitor_cursor: Option<(u32, Instant)>,
    pub(crate) monitor_until: Instant,
}

impl SvrState {
    pub(crate) fn new(node: NodeId, seed: u64) -> Self {
        Self {
            machines: Vec::new(),
            diverted: Vec::new(),
            ports: InitiatorPorts::new(node, seed),
            reorder_queue: ReorderQueue::default(),
            moves: MoveWindow::default(),
            payload: Vec::new(),
            plaintext: Vec::new(),
            inner: Vec::new(),
            sealed: Vec::new(),
            inventory: Inventory::default(),
            sent_us: 0,
            recent_requests: Vec::new(),
            hasher: RandomState::with_seeds(seed, 1, 2, 3),
            limiters: HashMap::default(),
            monitor_cursor: None,
            monitor_until: Instant::START,
        }
    }

    /// The timestamp for the next signed message, in microseconds: the wall clock, but strictly increasing.
    pub(crate) fn next_timestamp(&mut self, env: &BatchEnv) -> u64 {
        // The peer compares all shards' timestamps with those of the hellos, so they follow a backward clock step by at
        // most a second.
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

    /// Applies the per-flow and per-peer rate limits, and returns whether a metadata request may be sent now.
    pub(crate) fn may_request(&mut self, peer: &Name, key: &FlowKey, now: Instant) -> bool {
        const TABLE_SIZE: u16 = 4_096;
        self.recent_requests
            .resize(TABLE_SIZE.into(), (0, Instant::START));
        let hash = self.hasher.hash_one(key);
        let index = usize::try_from(hash % u64::from(TABLE_SIZE)).unwrap_or_default();
        let is_due =
            |(last, at): &&mut (u64, Instant)| *last != hash || *at + REQUEST_INTERVAL <= now;
        let Some(last) = self.recent_requests.get_mut(index).filter(is_due) else {
            return false;
        };
        let limiter = self.limiters.entry(peer.clone());
        let is_allowed = limiter.or_default().take(REQUEST_RATE, now);
        if is_allowed {
            *last = (hash, now);
        }
        is_allowed
    }

    /// Keeps the session monitor running, because a session awaits a reply.
    pub(crate) fn keep_monitoring(&mut self, now: Instant) {
        self.monitor_until = now + MONITOR_HOLD_TIME;
        let (_, due) = self
            .monitor_cursor
            .get_or_insert((0, now + MONITOR_INTERVAL));
        *due = (*due).min(now + MONITOR_INTERVAL);
    }
}
