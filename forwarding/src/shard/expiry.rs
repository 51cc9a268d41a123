//! Periodic work of a shard: expires sessions, queued frames and fragments, and samples traffic.

use std::time::Duration;

use session::Session;
use types::{Direction, ForwardingState, Instant};

use crate::neighbors::table::NeighborKey;
use crate::pipeline::fast_path_traffic;
use crate::shard::Shard;
use crate::state::outbox::Outbox;
use crate::stats::sessions::Ending;

/// The maximum number of session timers checked between two packet batches.
const SESSION_TIMERS_PER_ITERATION: usize = 512;
/// The interval at which a shard repeats its resolution requests to the neighbour actor, which has its own timers for
/// solicitations.
const NEIGHBOR_REQUEST_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long a shard keeps polling on its periodic tick after a change of role or configuration, to detect the first
/// packet that the fast path forwards and new SVR paths from shard 0.
pub(super) const POLL_AFTER_ROLE_OR_CONFIG_CHANGE: Duration = Duration::from_secs(10);

impl Shard {
    /// Expires idle sessions, queued frames and fragments. Returns whether more sessions are already due.
    pub fn expire_sessions_and_frames(&mut self, out: &mut impl Outbox) -> bool {
        self.pipeline(out).end_unanswered_trials();
        self.report_uplink_samples();
        let now = self.env.now;
        let reset_at = self.state.offload_counters_reset_at;
        let (table, ended) = (
            &mut self.state.sessions.table,
            &mut self.state.sessions.ended,
        );
        // A draining node does not see the packets that the new active node forwards, so it expires no sessions.
        let roles = &self.env.roles;
        let is_draining = roles.any(|it| matches!(it, ForwardingState::Draining(_)));
        let last_packet_at = |session: &Session| {
            let directions = [Direction::Forward, Direction::Reverse];
            let seen = directions.map(|it| fast_path_traffic(&*out, session, it).last_packet_at);
            // A generation change may have erased the fast path's timestamp of either direction.
            seen.into_iter().flatten().chain([reset_at]).max()
        };
        let log_end = |session: &Session| self.env.log_session_end(session, None, &*out);
        let more = !is_draining
            && table.expire_with_removal_callback(
                now,
                SESSION_TIMERS_PER_ITERATION,
                ended,
                last_packet_at,
                log_end,
            );
        self.state.sessions.evict_pending_fast_path_flows(out);
        for record in &self.state.sessions.ended {
            self.env
                .count_session_end(record, Ending::of_expired_session(record));
        }
        self.state.sessions.release_nat_of_ended_sessions(&self.env);
        for (neighbor, held) in self.state.output.frames_awaiting_neighbor.expire(now) {
            self.reroute_or_drop_unresolved_frame(neighbor, held, out);
        }
        self.process_requeued_frames(out);
        self.retry_neighbor_resolution(out);
        self.state
            .sessions
            .offload(&self.env, out)
            .expire_reporting_flows();
        self.state.fragments.expire(&self.env);
        self.log_taken_over_flows();
        self.run_svr_timers(out);
        self.update_session_gauges();
        more
    }

    fn report_uplink_samples(&mut self) {
        let uplinks = &self.env.routing.next_hops.observed_uplinks;
        self.env
            .queue_uplink_samples(self.state.sessions.table.take_uplink_samples(uplinks));
    }

    /// Repeats the resolution requests for queued frames, because the neighbour actor's queue may have been full.
    fn retry_neighbor_resolution(&mut self, out: &mut impl Outbox) {
        let now = self.env.now;
        if self.state.output.frames_awaiting_neighbor.is_empty()
            || now < self.state.neighbor_request_retry_at
        {
            return;
        }
        self.state.neighbor_request_retry_at = now + NEIGHBOR_REQUEST_RETRY_INTERVAL;
        for NeighborKey { interface, ip } in self.state.output.frames_awaiting_neighbor.neighbors()
        {
            out.notify_neighbor_actor(neighbor::Event::Needed { interface, ip });
        }
    }

    /// The next time at which [`Shard::expire_sessions_and_frames`] must run, apart from the regular tick.
    pub fn next_deadline(&self) -> Option<Instant> {
        let pending = self.state.output.frames_awaiting_neighbor.next_deadline();
        let fragments = self.state.fragments.next_deadline();
        let peers = self.next_svr_timer_deadline();
        let trial = self.state.sessions.trials.front().map(|it| it.1);
        [pending, fragments, peers, trial]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether the shard has work in progress that has no deadline of its own, and so needs the regular tick.
    pub(crate) fn needs_periodic_wakeup(&self) -> bool {
        let Self { env, state } = self;
        env.now < state.periodic_wakeups_until
            || !state.output.frames_awaiting_neighbor.is_empty()
            || !state.sessions.reporting.is_empty()
            || state.takeover_flow_log_scans.0.iter().any(Option::is_some)
            || env.shared.steering.is_migrating()
            || (env.roles.is_any_forwarding() && !env.svr_peers.paths.is_empty())
    }

    /// Samples the traffic counters of the next few sessions. Returns when the next call is due.
    pub(crate) fn sample_session_traffic(&mut self, out: &impl Outbox) -> Instant {
        let table = &mut self.state.sessions.table;
        let next_at = table.scan_traffic(self.env.now, |session, direction| {
            fast_path_traffic(out, session, direction).volume
        });
        self.report_uplink_samples();
        next_at
    }
}
