//! Lets an idle group go quiet, by switching openraft's heartbeat and election timers off and on.
//!
//! The leader decides once a second, and marks its heartbeats as quiet. The group returns to the ordinary timers on a
//! write, a failed or missing heartbeat, a new vote, or when either node's failure detector reports the other node.
//!
//! openraft's leader leases expire between quiet heartbeats. So the leader renews its lease before it writes, and the
//! follower delays its election, which gives a working leader the time to renew the lease on the witness.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, ServerState};
use types::Instant;

use super::instance::RaftInstance;
use super::slot::CurrentRaftInstance;
use crate::group::{Group, MemberId, Vote};
use crate::peers::local::LocalState;
use crate::peers::quiet::{IDLE_HEARTBEAT_INTERVAL, IdlePeriod};
use crate::plan::MemberKind;

/// The vote, role and last log index of an instance. They do not change in an idle group.
type VoteRoleAndLastIndex<G> = (Vote<G>, ServerState, Option<u64>);

/// Turns the heartbeat and election timers of each instance in `slot` off while the group is idle, and on again. Runs
/// until dropped.
pub(crate) async fn control_idle_mode<G: Group>(
    slot: Arc<CurrentRaftInstance<G>>,
    has_streams: bool,
) {
    let mut instances = slot.subscribe();
    loop {
        let running = Option::clone(&instances.get_and_mark_seen());
        let control = async {
            match running {
                Some(running) => running.control_idle_mode(has_streams).await,
                None => std::future::pending().await,
            }
        };
        // Cancel safe: the next instance starts with the ordinary timers.
        tokio::select! {
            biased;
            _replaced = instances.changed() => {}
            () = control => {}
        }
    }
}

impl<G: Group> RaftInstance<G> {
    /// Turns this instance's heartbeat and election timers off while the group is idle (quiet mode), and on again.
    /// Never returns.
    ///
    /// The mode is entered only if the transport supports streams (`has_streams`), because only a streamed heartbeat
    /// can announce it.
    async fn control_idle_mode(&self, has_streams: bool) {
        let (quiet, clock) = (&self.local.idle_mode, self.local.clock);
        let mut tick = clock.next_tick(IDLE_HEARTBEAT_INTERVAL);
        let mut at_last_tick = None;
        loop {
            let period = quiet.idle_period(G::NAME);
            let deadline = self.toggle_raft_timers_for_idle_mode(period);
            // Cancel safe: all branches only wait.
            tokio::select! {
                biased;
                () = quiet.wait_for_idle_period_change(G::NAME, period) => {}
                () = self.wait_for_vote_role_or_log_change(), if period.is_idle => quiet.end_idle_mode(G::NAME),
                () = clock.wait_until(deadline) => quiet.end_idle_mode(G::NAME),
                () = clock.wait_until(Some(tick)) => {
                    tick = clock.next_tick(IDLE_HEARTBEAT_INTERVAL);
                    let activity = Some(self.vote_role_and_last_index());
                    let is_idle = std::mem::replace(&mut at_last_tick, activity) == activity;
                    if is_idle && has_streams && self.may_enter_idle_mode(period) {
                        quiet.enter_or_extend_idle_mode(G::NAME);
                        let _has_stopped = self.raft.trigger().heartbeat().await;
                    } else if self.raft.is_leader() {
                        quiet.end_idle_mode(G::NAME);
                    }
                }
            }
        }
    }

    /// Turns openraft's heartbeat and election timers off if `period` is quiet (idle), and on otherwise.
    ///
    /// Returns a deadline: in quiet mode, the time at which the next heartbeat is overdue; after it, the time at which
    /// elections may resume, unless that has passed.
    fn toggle_raft_timers_for_idle_mode(&self, period: IdlePeriod) -> Option<Instant> {
        let timing = self.local.timing.for_group(G::NAME);
        let lease_end = period
            .assume_leader_contact_until
            .map(|at| at + timing.election_max);
        let deadline = if period.is_idle {
            lease_end
        } else {
            let first_election = lease_end.map(|at| at + timing.election_min);
            first_election.filter(|at| *at > self.local.clock.now())
        };
        let config = self.raft.runtime_config();
        let elects = deadline.is_none() && !self.local.is_witness();
        // Each call wakes openraft, even without a change.
        if config.is_heartbeat_enabled() == period.is_idle {
            config.heartbeat(!period.is_idle);
        }
        if config.is_elect_enabled() != elects {
            config.elect(elects);
        }
        deadline
    }

    fn vote_role_and_last_index(&self) -> VoteRoleAndLastIndex<G> {
        self.read_metrics(|it| (it.vote, it.state, it.last_log_index))
    }

    /// Waits until the vote, role or last log index changes, or the instance stops. Cancel safe.
    async fn wait_for_vote_role_or_log_change(&self) {
        let mut metrics = self.raft.metrics();
        let known = self.vote_role_and_last_index();
        while metrics.changed().await.is_ok() && self.vote_role_and_last_index() == known {}
    }

    /// Whether the group may enter quiet (idle) mode: this instance leads, and every member votes, has the whole log,
    /// replies and permits the mode.
    fn may_enter_idle_mode(&self, period: IdlePeriod) -> bool {
        let local: &LocalState = &self.local;
        let (last, matched) = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let applied = metrics.last_applied.map(|id| id.index());
            if metrics.state != ServerState::Leader || applied != metrics.last_log_index {
                return false;
            }
            (metrics.last_applied, metrics.replication.clone())
        };
        let timing = local.timing.for_group(G::NAME);
        let max_silence = if period.is_idle {
            IDLE_HEARTBEAT_INTERVAL + timing.election_max
        } else {
            timing.election_min
        };
        let is_ready = |voter: MemberId| {
            let id = voter.to_u64();
            let silence = local.time_since_ack((G::NAME, id));
            matched.as_ref().and_then(|all| all.get(&id)) == Some(&last)
                && silence.is_some_and(|silence| silence < max_silence)
                && local.idle_mode.member_allows_idle_mode(voter.node)
                && (local.kind_of(voter.node) == MemberKind::Witness || local.allows_idle_mode())
        };
        let others: Vec<_> = self.voters().filter(|id| *id != self.id).collect();
        self.newest_membership().nodes().count() == others.len() + 1
            && local.other_members().count() == others.len()
            && others.into_iter().all(is_ready)
    }

    /// On the leader, leaves quiet (idle) mode and waits up to one heartbeat interval for a renewed leader lease.
    /// Without one, openraft refuses writes and grants votes. Cancel safe.
    pub(crate) async fn leave_idle_mode(&self) {
        if !self.raft.is_leader() {
            return;
        }
        let (quiet, clock) = (&self.local.idle_mode, self.local.clock);
        let timing = self.local.timing.for_group(G::NAME);
        quiet.end_idle_mode(G::NAME);
        let ended_at = quiet.idle_period(G::NAME).assume_leader_contact_until;
        let deadline = ended_at.map_or(Instant::START, |at| at + timing.heartbeat_interval);
        if deadline <= clock.now() || self.has_quorum_alone() {
            return;
        }
        let mut metrics = self.raft.metrics();
        let renewed = async {
            loop {
                let acknowledged = metrics.borrow_watched().last_quorum_acked;
                if acknowledged.is_some_and(|at| at.elapsed() < timing.election_min)
                    || metrics.changed().await.is_err()
                {
                    return;
                }
            }
        };
        let _timed_out = tokio::time::timeout(clock.time_until(deadline), renewed).await;
    }
}
