//! Applies peer path changes to a shard, and runs its path timers and session monitor.

use core::time::Duration;
use std::sync::Arc;

use types::{DropReason, Instant};

use crate::peers::{PathSnapshot, SvrPeersSnapshot, crosses_quality_limit};
use crate::shard::Shard;
use crate::state::outbox::Outbox;
use crate::state::svr::SESSION_SCAN_INTERVAL;

/// The number of table slots that the SVR session monitor scans between two packet batches.
const SESSION_SCAN_SLOTS_PER_STEP: u32 = 256;

/// How long the periodic scan of SVR sessions pauses for each packet that it sends. This keeps the rate below the
/// 100,000 sessions per second that a peer can open on one session processor.
const PACING_DELAY_PER_METADATA_PACKET: Duration = Duration::from_micros(20);

/// The longest time for which an idle session keeps payload keys whose negotiated secret has been forgotten.
const OLD_PAYLOAD_KEY_SCAN_INTERVAL: Duration = Duration::from_mins(1);
/// The reasons for which an overloaded processor can drop a hello.
const OVERLOAD_DROP_REASONS: [DropReason; 3] = [
    DropReason::ReceiveOverrun,
    DropReason::QueueFull,
    DropReason::QueueTimeout,
];
/// If a path timer runs later than this, hellos may be waiting unread.
const MAX_PATH_TIMER_DELAY: Duration = Duration::from_millis(100);

impl Shard {
    /// Loads the current snapshot of SVR peer paths. Shard 0 updates the snapshot before loading it.
    pub(crate) fn load_peer_paths(&mut self, out: &mut impl Outbox) {
        if self.env.shard_index.0 == 0 {
            let mut pipeline = self.pipeline(out);
            let mut peering = pipeline.peering();
            // Revalidation waits for the new paths, and must find the keys of the new plan.
            peering.update_key_exchanges();
            peering.update_path_state_machines();
            peering.track_reachable_peers();
        }
        let (peers, plan) = (
            self.env.shared.svr_peers.load(),
            &self.env.topology.plan.svr_peers,
        );
        // Shard 0 has not published its first paths yet. The waypoint addresses must be known even now.
        if peers.plan.paths.is_empty() && !plan.paths.is_empty() {
            if !Arc::ptr_eq(&self.env.svr_peers.plan, plan) {
                let early = SvrPeersSnapshot::without_paths(plan, peers.node_active_since);
                self.env.svr_peers = Arc::new(early);
            }
            return;
        }
        if Arc::ptr_eq(&peers, &self.env.svr_peers) {
            return;
        }
        let before = std::mem::replace(&mut self.env.svr_peers, Arc::clone(&peers));
        drop(peers);
        let (peers, now) = (&self.env.svr_peers, self.env.now);
        if self
            .state
            .svr
            .inventory
            .start_post_takeover_session_lists(peers)
        {
            self.state.svr.monitor_cursor = Some((0, now));
        }
        if peers
            .peer_session_loss_times()
            .ne(before.peer_session_loss_times())
        {
            self.state.svr.extend_session_monitoring(now);
            self.state.svr.monitor_cursor = Some((0, now));
        }
        if let Some(pause) = session_scan_interval_when_idle(peers) {
            let (_, due) = self.state.svr.monitor_cursor.get_or_insert((0, now));
            *due = (*due).min(now + pause);
        }
        if self.affects_path_selection(&before) {
            self.revalidate_all();
        }
    }

    fn affects_path_selection(&self, before: &SvrPeersSnapshot) -> bool {
        let (now, policy) = (&self.env.svr_peers, &self.env.topology.plan.policy);
        if !Arc::ptr_eq(&now.plan, &before.plan) {
            return !(now.plan.paths.is_empty() && before.plan.paths.is_empty());
        }
        let selection_inputs = |path: &PathSnapshot| {
            let it = &path.state;
            let addresses = (it.peer_endpoint.ip, it.local_seen_by_peer.map(|it| it.ip));
            let outbound_only = (path.is_outbound_only(), it.peer_is_outbound_only);
            (
                path.stable_id(),
                it.status,
                addresses,
                it.capabilities,
                outbound_only,
            )
        };
        now.paths.len() != before.paths.len()
            || now.paths.iter().zip(&before.paths).any(|(now, before)| {
                selection_inputs(now) != selection_inputs(before)
                    || crosses_quality_limit(policy, [&now.state, &before.state])
            })
    }

    /// Runs the timers of the SVR paths, and scans the next table slots for SVR sessions that need a retransmission or
    /// keepalive.
    pub(crate) fn run_svr_timers(&mut self, out: &mut impl Outbox) {
        let now = self.env.now;
        self.report_overload_to_paths();
        self.pipeline(out).peering().run_path_timers();
        self.pipeline(out).peering().run_key_exchange_timers();
        // The worker may sleep next, and its sessions must first follow a path that has just failed.
        self.load_peer_paths(out);
        while let Some(input) = self.state.svr.reorder_queue.pop_expired(now) {
            self.env
                .count_timed_out_frame(&input, DropReason::UnknownWaypoint);
            self.env.shared.buffer_pool.recycle(input.frame);
        }
        let Some((next, _)) = self.state.svr.monitor_cursor.filter(|(_, due)| *due <= now) else {
            return;
        };
        let slot_count = self.state.sessions.table.slot_count();
        let until = slot_count.min(next + SESSION_SCAN_SLOTS_PER_STEP);
        let mut pipeline = self.pipeline(out);
        let mut peering = pipeline.peering();
        let sent = (next..until).filter(|index| peering.run_session_timers(*index));
        let sent = u32::try_from(sent.count()).unwrap_or(u32::MAX);
        if until == slot_count {
            peering.flush_session_lists();
        }
        self.state.sessions.evict_pending_fast_path_flows(out);
        let svr = &mut self.state.svr;
        svr.monitor_cursor = if until < slot_count {
            Some((until, now + PACING_DELAY_PER_METADATA_PACKET * sent))
        } else if now < svr.scan_sessions_until || svr.inventory.has_peer_session_lists() {
            Some((0, now + SESSION_SCAN_INTERVAL))
        } else {
            session_scan_interval_when_idle(&self.env.svr_peers).map(|pause| (0, now + pause))
        };
    }

    fn report_overload_to_paths(&mut self) {
        let (env, svr) = (&self.env, &mut self.state.svr);
        let drops = OVERLOAD_DROP_REASONS.map(|it| env.counters.drops.get(it));
        let drops = drops.into_iter().sum();
        let has_dropped = std::mem::replace(&mut svr.seen_overload_drops, drops) != drops;
        let due = svr.paths.next_deadline();
        if has_dropped || due.is_some_and(|it| it + MAX_PATH_TIMER_DELAY < env.now) {
            env.shared.svr_path_exchange.record_overload(env.now);
        }
    }

    pub(crate) fn next_svr_timer_deadline(&self) -> Option<Instant> {
        let svr = &self.state.svr;
        let paths = svr.paths.next_deadline().into_iter();
        let paths = paths.chain(svr.fast_path_bypass_ends_at);
        let paths = paths.chain(svr.key_exchanges.next_deadline);
        let monitor = svr.monitor_cursor.map(|(_, due)| due);
        let reorder = svr.reorder_queue.next_deadline();
        paths.chain(monitor).chain(reorder).min()
    }
}

/// The time between scans of the SVR sessions while none awaits a reply; `None` if no scans are needed.
fn session_scan_interval_when_idle(peers: &SvrPeersSnapshot) -> Option<Duration> {
    if !peers.paths.is_empty()
        && peers
            .plan
            .lost_session_detection
            .inactivity_timeout()
            .is_some()
    {
        return Some(SESSION_SCAN_INTERVAL);
    }
    let keepalive = peers.min_keepalive_interval();
    let for_keepalives = keepalive.map(|it| SESSION_SCAN_INTERVAL.max(it / 10));
    let has_keys = peers.node_active_since.is_some() && peers.plan.trust.has_key_pair_peers();
    let for_keys = has_keys.then_some(OLD_PAYLOAD_KEY_SCAN_INTERVAL);
    for_keepalives.into_iter().chain(for_keys).min()
}
