//! Applies peer path changes to a shard, and runs its path timers and session monitor.

use core::time::Duration;
use std::sync::Arc;

use types::{DropReason, Instant};

use crate::peers::SvrPeersSnapshot;
use crate::shard::Shard;
use crate::state::outbox::Outbox;
use crate::state::svr::SESSION_SCAN_INTERVAL;

/// The number of table slots that the SVR session monitor scans between two packet batches.
const SESSION_SCAN_SLOTS_PER_STEP: u32 = 256;

/// How long the periodic scan of SVR sessions pauses for each packet that it sends. This keeps the rate below the
/// 100,000 sessions per second that a peer can open on one session processor.
const PACING_DELAY_PER_METADATA_PACKET: Duration = Duration::from_micros(20);

impl Shard {
    /// Loads the current snapshot of SVR peer paths. Shard 0 updates the snapshot before loading it.
    pub(crate) fn load_peer_paths(&mut self, out: &mut impl Outbox) {
        if self.env.shard_index.0 == 0 {
            self.pipeline(out).update_path_state_machines();
        }
        let peers = self.env.shared.svr_peers.load();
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
            return !(now.paths.is_empty() && before.paths.is_empty());
        }
        now.paths.iter().zip(&before.paths).any(|(now, before)| {
            let (now, before) = (&now.state, &before.state);
            let is_met = |sla: svr::Sla| {
                [now, before].map(|it| it.quality.is_none_or(|it| sla.is_met_by(it)))
            };
            let selection_inputs = |it: &svr::PathState| {
                let observed = it.local_seen_by_peer.map(|it| it.ip);
                (it.status, it.peer_endpoint.ip, observed, it.capabilities)
            };
            selection_inputs(now) != selection_inputs(before)
                || policy
                    .svr_path_slas()
                    .map(is_met)
                    .any(|[now, before]| now != before)
        })
    }

    /// Runs the timers of the SVR paths, and scans the next table slots for SVR sessions that need a retransmission or
    /// keepalive.
    pub(crate) fn run_svr_timers(&mut self, out: &mut impl Outbox) {
        let now = self.env.now;
        self.pipeline(out).run_path_timers();
        while let Some(input) = self.state.svr.reorder_queue.pop_expired(now) {
            self.env
                .count_timed_out_frame(&input, DropReason::UnknownWaypoint);
            self.env.shared.buffer_pool.recycle(input.frame);
        }
        let Some((next, _)) = self.state.svr.monitor_cursor.filter(|(_, due)| *due <= now) else {
            return;
        };
        let slot_count = self.state.table.slot_count();
        let until = slot_count.min(next + SESSION_SCAN_SLOTS_PER_STEP);
        let mut pipeline = self.pipeline(out);
        let sent = (next..until).filter(|index| pipeline.run_session_timers(*index));
        let sent = u32::try_from(sent.count()).unwrap_or(u32::MAX);
        if until == slot_count {
            pipeline.flush_session_lists();
        }
        self.state.evict_pending_fast_path_flows(out);
        let svr = &mut self.state.svr;
        svr.monitor_cursor = if until < slot_count {
            Some((until, now + PACING_DELAY_PER_METADATA_PACKET * sent))
        } else if now < svr.scan_sessions_until || svr.inventory.has_peer_session_lists() {
            Some((0, now + SESSION_SCAN_INTERVAL))
        } else {
            session_scan_interval_when_idle(&self.env.svr_peers).map(|pause| (0, now + pause))
        };
    }

    pub(crate) fn next_svr_timer_deadline(&self) -> Option<Instant> {
        let svr = &self.state.svr;
        let machines = svr.path_state_machines.iter();
        let paths = machines.filter_map(|(it, _)| it.next_deadline());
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
    Some(SESSION_SCAN_INTERVAL.max(peers.min_keepalive_interval()? / 10))
}
