//! Tracks the redundancy groups for which this node is active and may write sessions.

use types::{Epoch, GroupId, Instant, SessionId, TcpState};

use super::{Session, SessionTable};

/// Whether, since when and in which epoch this node is active for a group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RedundancyGroupOwnership {
    pub(super) is_active: bool,
    /// When this node became active.
    pub(super) active_since: Instant,
    /// The epoch with which session changes are stamped since this node became active; `None` before the first.
    pub(super) epoch: Option<Epoch>,
}

impl SessionTable {
    /// Makes this node the owner of the sessions of `group`: their timers run, and only closed connections count as
    /// idle before `now`. Takes constant time.
    pub fn take_group_ownership(&mut self, group: GroupId, now: Instant) {
        if !self.owns_any_group() {
            self.timer_wheel.resume(now);
        }
        self.ownerships[group] = RedundancyGroupOwnership {
            is_active: true,
            active_since: now,
            epoch: None,
        };
    }

    /// Makes this node the standby for `group`, whose sessions the other node now controls. Unpublished changes can
    /// still be taken under the old epoch.
    pub fn give_up_group_ownership(&mut self, group: GroupId) {
        self.ownerships[group].is_active = false;
        self.ownerships[group].epoch = None;
        if !self.owns_any_group() {
            self.timer_wheel.pause();
        }
    }

    pub(super) fn ownership(&self, id: SessionId) -> RedundancyGroupOwnership {
        self.ownerships[id.group()]
    }

    /// The start of the idle time of a session that this node owns. Packets are not replicated, so a takeover restarts
    /// it. TIME-WAIT is the exception, because a connection carries no more data until a replicated change of state.
    pub(super) fn idle_since(&self, session: &Session) -> Instant {
        if session.tcp_state() == Some(TcpState::TimeWait) {
            return session.last_seen();
        }
        let takeover = self.ownership(session.id()).active_since;
        session.last_seen().max(takeover)
    }

    /// Whether this node is active for the session's group, and so may change or end it.
    pub(super) fn owns(&self, id: SessionId) -> bool {
        self.ownership(id).is_active
    }

    pub(super) fn owns_any_group(&self) -> bool {
        self.ownerships.any(|ownership| ownership.is_active)
    }
}
