//! Records which groups are quiet, and what the failure detector reports. `consensus::quiet` applies this to openraft.
//!
//! In a quiet group the leader sends one heartbeat a second and the follower starts no election. In between, the
//! failure detector counts as contact with the leader. This state affects only timers and status, never a vote or a
//! commit.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use runtime::Clock;
use tokio::sync::Notify;
use types::{Instant, NodeId};

use crate::group::GroupName;

/// The Raft heartbeat interval of a group in quiet (idle) mode.
pub(crate) const IDLE_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time that a failure detector may need to report a failed peer. A slower one would delay elections.
pub const MAX_PEER_FAILURE_DETECTION_TIME: Duration = Duration::from_millis(250);

/// The current or last period in which a Raft group was in quiet mode: idle, with slow heartbeats and no elections.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct IdlePeriod {
    pub(crate) is_idle: bool,
    /// The time up to which the leader and its followers count as in contact: when the next heartbeat is due, or when
    /// the period ended. `None` if the group was never quiet.
    pub(crate) assume_leader_contact_until: Option<Instant>,
}

impl IdlePeriod {
    /// Ends quiet (idle) mode as of `at`, unless it ended earlier.
    fn end(&mut self, at: Instant) {
        self.is_idle = false;
        self.assume_leader_contact_until = self.assume_leader_contact_until.min(Some(at));
    }
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct IdleModeState {
    control: IdlePeriod,
    state: IdlePeriod,
    is_peer_alive: bool,
    peer_lost_at: Option<Instant>,
}

impl IdleModeState {
    const fn idle_period(&mut self, group: GroupName) -> &mut IdlePeriod {
        match group {
            GroupName::Control => &mut self.control,
            GroupName::State => &mut self.state,
        }
    }

    fn end_for_both_groups(&mut self, at: Instant) {
        self.control.end(at);
        self.state.end(at);
    }
}

/// Tracks whether each Raft group is in quiet (idle) mode. Waiting tasks wake in FIFO order, which keeps simulations
/// deterministic.
#[derive(Debug)]
pub(crate) struct IdleModeTracker {
    clock: Clock,
    state: Mutex<IdleModeState>,
    changed: Notify,
    /// The members whose last hello request permitted quiet mode, in which idle Raft groups slow their heartbeats.
    allowed_by: Mutex<BTreeSet<NodeId>>,
}

impl IdleModeTracker {
    pub(crate) fn new(clock: Clock) -> Self {
        Self {
            clock,
            state: Mutex::default(),
            changed: Notify::new(),
            allowed_by: Mutex::default(),
        }
    }

    fn update(&self, change: impl FnOnce(&mut IdleModeState, Instant)) {
        let mut state = self.state.lock();
        let before = *state;
        change(&mut state, self.clock.now());
        if *state != before {
            self.changed.notify_waiters();
        }
    }

    /// Waits until `condition` returns `true`, checking after each state change. Cancel safe.
    async fn wait_for(&self, condition: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            if condition() {
                return;
            }
            changed.await;
        }
    }

    /// Records whether the failure detector reports the other node as alive. A failure ends quiet (idle) mode as of the
    /// earliest time at which it can have happened, so timeouts expire no later than with normal heartbeats.
    pub(crate) fn set_peer_alive(&self, is_alive: bool) {
        self.update(|state, now| {
            if std::mem::replace(&mut state.is_peer_alive, is_alive) && !is_alive {
                state.peer_lost_at = Some(now);
                let since_start =
                    (now - Instant::START).saturating_sub(MAX_PEER_FAILURE_DETECTION_TIME);
                state.end_for_both_groups(Instant::START + since_start);
            }
        });
    }

    /// Whether the failure detector reports the other node as alive, and has reported no failure for `IDLE_HEARTBEAT_INTERVAL`.
    /// The delay ensures that the leader learns of a short failure too.
    pub(crate) fn is_peer_stably_alive(&self) -> bool {
        let state = *self.state.lock();
        let is_old = |at| self.clock.now() - at >= IDLE_HEARTBEAT_INTERVAL;
        state.is_peer_alive && state.peer_lost_at.is_none_or(is_old)
    }

    /// Completes when the failure detector reports a failure after this call. Cancel safe.
    pub(crate) fn wait_for_peer_failure(&self) -> impl Future<Output = ()> {
        let known = self.state.lock().peer_lost_at;
        self.wait_for(move || self.state.lock().peer_lost_at != known)
    }

    /// Records whether `member` permits quiet (idle) mode. If it withdraws permission, both groups leave the mode.
    pub(crate) fn set_member_allows_idle_mode(&self, member: NodeId, allows: bool) {
        if allows {
            self.allowed_by.lock().insert(member);
        } else if self.allowed_by.lock().remove(&member) {
            self.update(IdleModeState::end_for_both_groups);
        }
    }

    pub(crate) fn member_allows_idle_mode(&self, member: NodeId) -> bool {
        self.allowed_by.lock().contains(&member)
    }

    pub(crate) fn idle_period(&self, group: GroupName) -> IdlePeriod {
        *self.state.lock().idle_period(group)
    }

    /// Waits until the quiet (idle) period of `group` differs from `known`. Cancel safe.
    pub(crate) async fn wait_for_idle_period_change(&self, group: GroupName, known: IdlePeriod) {
        self.wait_for(|| self.idle_period(group) != known).await;
    }

    /// Puts `group` into quiet (idle) mode, or extends the mode, when a heartbeat marked as quiet is sent or received.
    pub(crate) fn enter_or_extend_idle_mode(&self, group: GroupName) {
        self.update(|state, now| {
            *state.idle_period(group) = IdlePeriod {
                is_idle: true,
                assume_leader_contact_until: Some(now + IDLE_HEARTBEAT_INTERVAL),
            };
        });
    }

    pub(crate) fn end_idle_mode(&self, group: GroupName) {
        self.update(|state, now| state.idle_period(group).end(now));
    }

    /// Clears the quiet (idle) mode state of `group` when its Raft instance is replaced.
    pub(crate) fn reset(&self, group: GroupName) {
        self.update(|state, _| *state.idle_period(group) = IdlePeriod::default());
    }

    pub(crate) fn are_both_groups_idle(&self) -> bool {
        let state = self.state.lock();
        state.control.is_idle && state.state.is_idle
    }

    /// Waits while both Raft groups are in quiet (idle) mode, for `limit` at most. Cancel safe.
    pub(crate) async fn wait_while_idle(&self, limit: Duration) {
        let _still_idle =
            tokio::time::timeout(limit, self.wait_for(|| !self.are_both_groups_idle())).await;
    }

    /// Sleeps between two runs of a periodic task: for `interval` or, while both Raft groups are idle, until one
    /// becomes active or the next full second. Cancel safe.
    pub(crate) async fn sleep_between_polls(&self, interval: Duration) {
        if self.are_both_groups_idle() {
            let tick = self.clock.next_tick(IDLE_HEARTBEAT_INTERVAL);
            self.wait_while_idle(self.clock.time_until(tick)).await;
        } else {
            tokio::time::sleep(interval).await;
        }
    }
}
