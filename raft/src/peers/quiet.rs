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

/// The heartbeat interval of a quiet group.
pub(crate) const QUIET_INTERVAL: Duration = Duration::from_secs(1);

/// The longest time that a failure detector may need to report a failed peer. A slower one would delay elections.
pub const MAX_DETECTION_TIME: Duration = Duration::from_millis(250);

/// The current or last quiet period of one group on this member.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct QuietPeriod {
    pub(crate) is_quiet: bool,
    /// The time up to which the leader and its followers count as in contact: when the next heartbeat is due, or when
    /// the period ended. `None` if the group was never quiet.
    pub(crate) contact_until: Option<Instant>,
}

impl QuietPeriod {
    /// Ends the period as of `at`, unless it ended earlier.
    fn end(&mut self, at: Instant) {
        self.is_quiet = false;
        self.contact_until = self.contact_until.min(Some(at));
    }
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Snapshot {
    control: QuietPeriod,
    state: QuietPeriod,
    is_peer_alive: bool,
    peer_lost_at: Option<Instant>,
}

impl Snapshot {
    const fn period(&mut self, group: GroupName) -> &mut QuietPeriod {
        match group {
            GroupName::Control => &mut self.control,
            GroupName::State => &mut self.state,
        }
    }

    fn end_both(&mut self, at: Instant) {
        self.control.end(at);
        self.state.end(at);
    }
}

/// The quiet periods of both groups. Waiting tasks wake in FIFO order, which keeps simulations deterministic.
#[derive(Debug)]
pub(crate) struct Quiet {
    clock: Clock,
    state: Mutex<Snapshot>,
    changed: Notify,
    /// The members whose last hello request allowed quiet groups.
    allowed_by: Mutex<BTreeSet<NodeId>>,
}

impl Quiet {
    pub(crate) fn new(clock: Clock) -> Self {
        Self {
            clock,
            state: Mutex::default(),
            changed: Notify::new(),
            allowed_by: Mutex::default(),
        }
    }

    fn update(&self, change: impl FnOnce(&mut Snapshot, Instant)) {
        let mut state = self.state.lock();
        let before = *state;
        change(&mut state, self.clock.now());
        if *state != before {
            self.changed.notify_waiters();
        }
    }

    /// Waits until `holds` returns `true`. Cancel safe.
    async fn wait_for(&self, holds: impl Fn() -> bool) {
        loop {
            let changed = self.changed.notified();
            if holds() {
                return;
            }
            changed.await;
        }
    }

    /// Records the failure detector's verdict on the other node. A failure ends the quiet periods as of the earliest
    /// time at which it can have happened, so timeouts expire no later than with ordinary heartbeats.
    pub(crate) fn set_peer_alive(&self, is_alive: bool) {
        self.update(|state, now| {
            if std::mem::replace(&mut state.is_peer_alive, is_alive) && !is_alive {
                state.peer_lost_at = Some(now);
                let since_start = (now - Instant::START).saturating_sub(MAX_DETECTION_TIME);
                state.end_both(Instant::START + since_start);
            }
        });
    }

    /// Whether the failure detector reports the other node as alive, and has reported no failure for one interval. The
    /// delay ensures that the leader learns of a short failure too.
    pub(crate) fn trusts_detector(&self) -> bool {
        let state = *self.state.lock();
        let is_old = |at| self.clock.now() - at >= QUIET_INTERVAL;
        state.is_peer_alive && state.peer_lost_at.is_none_or(is_old)
    }

    /// Completes when the failure detector reports a failure after this call. Cancel safe.
    pub(crate) fn next_peer_loss(&self) -> impl Future<Output = ()> {
        let known = self.state.lock().peer_lost_at;
        self.wait_for(move || self.state.lock().peer_lost_at != known)
    }

    /// Records whether `member` allows quiet groups. If it no longer does, the quiet periods end.
    pub(crate) fn set_allowed_by(&self, member: NodeId, allows: bool) {
        if allows {
            self.allowed_by.lock().insert(member);
        } else if self.allowed_by.lock().remove(&member) {
            self.update(Snapshot::end_both);
        }
    }

    pub(crate) fn is_allowed_by(&self, member: NodeId) -> bool {
        self.allowed_by.lock().contains(&member)
    }

    pub(crate) fn period(&self, group: GroupName) -> QuietPeriod {
        *self.state.lock().period(group)
    }

    /// Waits until the period of `group` differs from `known`. Cancel safe.
    pub(crate) async fn period_changed(&self, group: GroupName, known: QuietPeriod) {
        self.wait_for(|| self.period(group) != known).await;
    }

    /// Starts or extends the quiet period of `group`, for a quiet heartbeat that is sent or received now.
    pub(crate) fn extend(&self, group: GroupName) {
        self.update(|state, now| {
            *state.period(group) = QuietPeriod {
                is_quiet: true,
                contact_until: Some(now + QUIET_INTERVAL),
            };
        });
    }

    /// Returns `group` to the ordinary timers.
    pub(crate) fn end(&self, group: GroupName) {
        self.update(|state, now| state.period(group).end(now));
    }

    /// Forgets the period of `group`, whose instance is being replaced.
    pub(crate) fn reset(&self, group: GroupName) {
        self.update(|state, _| *state.period(group) = QuietPeriod::default());
    }

    /// Whether both groups are quiet.
    pub(crate) fn is_idle(&self) -> bool {
        let state = self.state.lock();
        state.control.is_quiet && state.state.is_quiet
    }

    /// Waits while both groups are quiet, for `limit` at most. Cancel safe.
    pub(crate) async fn wait_while_idle(&self, limit: Duration) {
        let _still_idle = tokio::time::timeout(limit, self.wait_for(|| !self.is_idle())).await;
    }

    /// The pause of a periodic task: `interval`, or while both groups are quiet, until one wakes or the next full
    /// second. Cancel safe.
    pub(crate) async fn pause(&self, interval: Duration) {
        if self.is_idle() {
            let tick = self.clock.next_tick(QUIET_INTERVAL);
            self.wait_while_idle(self.clock.until(tick)).await;
        } else {
            tokio::time::sleep(interval).await;
        }
    }
}
