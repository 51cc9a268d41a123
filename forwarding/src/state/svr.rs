//! Per-shard secure vector routing state: path machines, waypoint ports and request rate limits.

use core::sync::atomic::Ordering;
use core::time::Duration;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use ahash::{HashMap, RandomState};
use svr::waypoint::InitiatorPortAllocator;
use types::peering::PeerPathRecord;
use types::{Endpoint, FlowKey, Giid, Instant, Name, NodeId, Rate, TokenBucket};

use super::env::BatchEnv;
use super::svr_reorder::ReorderQueue;
use crate::model::plan::Topology;
use crate::neighbors::table::NeighborMap;
use crate::peers::inventory::PeerSessionListExchange;
use crate::peers::move_window::SessionPathMoveFlowControl;
use crate::peers::table::PathTable;

/// The minimum interval between two requests that an SVR peer send the metadata of one flow.
const MIN_METADATA_REQUEST_INTERVAL: Duration = Duration::from_secs(1);
/// The rate limit for requests that an SVR peer send session metadata, per peer.
const METADATA_REQUEST_RATE: Rate = Rate::per_second(1_000, 1_000);
/// The rate limit for hello requests to one source endpoint.
const HELLO_REQUEST_RATE: Rate = Rate::per_second(10, 2);
/// The number of rate limiters for hello requests, among which the source endpoints are hashed.
const HELLO_REQUEST_LIMITERS: u16 = 256;
/// The pause between two scans of the SVR sessions for due retransmissions, health checks and keepalives.
pub(crate) const SESSION_SCAN_INTERVAL: Duration = Duration::from_millis(200);
/// How long the periodic scan of SVR sessions continues after it last sent metadata. This exceeds the longest retry
/// interval.
const SESSION_SCAN_IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The versions of its inputs that the table of paths has last followed.
#[derive(Default)]
pub(crate) struct SeenPathInputs {
    pub(crate) topology: Option<Arc<Topology>>,
    pub(crate) neighbors: Option<Arc<NeighborMap>>,
    pub(crate) interfaces_without_carrier: Option<Arc<BTreeSet<Giid>>>,
    pub(crate) inherited_records: Option<Arc<Vec<PeerPathRecord>>>,
}

/// Makes `seen` refer to `current`, and returns whether it referred to anything else.
pub(crate) fn replace_if_other<T>(seen: &mut Option<Arc<T>>, current: &Arc<T>) -> bool {
    let is_other = seen.as_ref().is_none_or(|it| !Arc::ptr_eq(it, current));
    if is_other {
        *seen = Some(Arc::clone(current));
    }
    is_other
}

pub(crate) struct SvrState {
    /// The SVR paths and their state machines. Empty except on shard 0.
    pub(crate) paths: PathTable,
    pub(crate) path_inputs: SeenPathInputs,
    pub(crate) key_exchanges: crate::peers::keys::KeyExchanges,
    /// The failed SVR paths, as egress interface and waypoint, whose flows bypass the fast path.
    pub(crate) paths_bypassing_fast_path: Vec<(Giid, IpAddr)>,
    /// When the first of those paths returns to the fast path.
    pub(crate) fast_path_bypass_ends_at: Option<Instant>,
    pub(crate) initiator_ports: InitiatorPortAllocator,
    pub(crate) reorder_queue: ReorderQueue,
    pub(crate) move_window: SessionPathMoveFlowControl,
    pub(crate) payload_buffer: Vec<u8>,
    pub(crate) decrypted_attributes_buffer: Vec<u8>,
    /// The buffer for a frame before encryption or after decryption.
    pub(crate) unencrypted_frame_buffer: Vec<u8>,
    pub(crate) ciphertext_buffer: Vec<u8>,
    pub(crate) multiplexed_datagram_buffer: Vec<u8>,
    pub(crate) inventory: PeerSessionListExchange,
    /// This shard's number of drops for overload, when it last looked.
    pub(crate) seen_overload_drops: u64,
    last_timestamp_us: u64,
    /// The flow hash and time of recent metadata requests, in a direct-mapped table.
    recent_requests: Vec<(u64, Instant)>,
    hasher: RandomState,
    request_limiters: HashMap<Name, TokenBucket>,
    hello_request_limiters: Vec<TokenBucket>,
    /// The table slot and time at which the periodic scan of SVR sessions continues.
    pub(crate) monitor_cursor: Option<(u32, Instant)>,
    pub(crate) scan_sessions_until: Instant,
}

impl SvrState {
    pub(crate) fn new(node: NodeId, seed: u64) -> Self {
        Self {
            paths: PathTable::default(),
            path_inputs: SeenPathInputs::default(),
            paths_bypassing_fast_path: Vec::new(),
            key_exchanges: crate::peers::keys::KeyExchanges::default(),
            fast_path_bypass_ends_at: None,
            initiator_ports: InitiatorPortAllocator::new(node, seed),
            reorder_queue: ReorderQueue::default(),
            move_window: SessionPathMoveFlowControl::default(),
            payload_buffer: Vec::new(),
            decrypted_attributes_buffer: Vec::new(),
            unencrypted_frame_buffer: Vec::new(),
            ciphertext_buffer: Vec::new(),
            multiplexed_datagram_buffer: Vec::new(),
            inventory: PeerSessionListExchange::default(),
            seen_overload_drops: 0,
            last_timestamp_us: 0,
            recent_requests: Vec::new(),
            hasher: RandomState::with_seeds(seed, 1, 2, 3),
            request_limiters: HashMap::default(),
            hello_request_limiters: Vec::new(),
            monitor_cursor: None,
            scan_sessions_until: Instant::START,
        }
    }

    /// The timestamp for the next signed message, in microseconds: the wall clock, but strictly increasing.
    pub(crate) fn next_timestamp_us(&mut self, env: &BatchEnv) -> u64 {
        // The peer compares all shards' timestamps with those of the hellos, so they follow a backward clock step by at
        // most a second.
        let now_ms = env.now.as_nanos() / 1_000_000;
        let clock_lead = &env.shared.max_wall_clock_offset_ms;
        let lead_ms = clock_lead.load(Ordering::Relaxed);
        if env.unix_ms > now_ms + lead_ms {
            clock_lead.fetch_max(env.unix_ms - now_ms, Ordering::Relaxed);
        }
        let unix_ms = env.unix_ms.max((now_ms + lead_ms).saturating_sub(1_000));
        self.last_timestamp_us = (self.last_timestamp_us + 1).max(unix_ms.saturating_mul(1_000));
        self.last_timestamp_us
    }

    /// Applies the per-flow and per-peer rate limits, and returns whether a metadata request may be sent now.
    pub(crate) fn may_request_metadata(
        &mut self,
        peer: &Name,
        key: &FlowKey,
        now: Instant,
    ) -> bool {
        const METADATA_REQUEST_DEDUP_SLOTS: u16 = 4_096;
        self.recent_requests
            .resize(METADATA_REQUEST_DEDUP_SLOTS.into(), (0, Instant::START));
        let hash = self.hasher.hash_one(key);
        let index =
            usize::try_from(hash % u64::from(METADATA_REQUEST_DEDUP_SLOTS)).unwrap_or_default();
        let is_due = |(last, at): &&mut (u64, Instant)| {
            *last != hash || *at + MIN_METADATA_REQUEST_INTERVAL <= now
        };
        let Some(last) = self.recent_requests.get_mut(index).filter(is_due) else {
            return false;
        };
        let limiter = self.request_limiters.entry(peer.clone());
        let is_allowed = limiter.or_default().try_take(METADATA_REQUEST_RATE, now);
        if is_allowed {
            *last = (hash, now);
        }
        is_allowed
    }

    /// Applies the rate limit, and returns whether a hello request may be sent to `source` now.
    pub(crate) fn may_request_hello(&mut self, source: Endpoint, now: Instant) -> bool {
        let limiters = &mut self.hello_request_limiters;
        limiters.resize(HELLO_REQUEST_LIMITERS.into(), TokenBucket::default());
        let slot = self.hasher.hash_one(source) % u64::from(HELLO_REQUEST_LIMITERS);
        let limiter = limiters.get_mut(usize::try_from(slot).unwrap_or_default());
        limiter.is_some_and(|it| it.try_take(HELLO_REQUEST_RATE, now))
    }

    /// Keeps the periodic scan of SVR sessions running for `SESSION_SCAN_IDLE_TIMEOUT`, because a session awaits a reply.
    pub(crate) fn extend_session_monitoring(&mut self, now: Instant) {
        self.scan_sessions_until = now + SESSION_SCAN_IDLE_TIMEOUT;
        let latest = now + SESSION_SCAN_INTERVAL;
        let (_, due) = self.monitor_cursor.get_or_insert((0, latest));
        *due = (*due).min(latest);
    }
}
