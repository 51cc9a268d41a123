//! Tracks the redundancy groups for which this node is active and may write sessions.

use types::{Epoch, GroupId, Instant, SessionId};

use super::Table;

/// The period in which this node is active for a group.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ownership {
    pub(super) is_running: bool,
    /// When it began: until then no session of the group was idle in this node's eyes.
    pub(super) since: Instant,
    /// The epoch that changes have been stamped with since.
    pub(super) epoch: Option<Epoch>,
}

impl Table {
    /// This node became active for `group`: from now on its sessions' timers run, and none counts as idle before `now`.
    /// Touches no session, however many there are.
    pub fn adopt(&mut self, group: GroupId, now: Instant) {
        if !self.owns_any() {
            self.wheel.resume(now);
        }
        self.ownerships[group] = Ownership {
            is_running: true,
            since: now,
            epoch: None,
        };
    }

    /// This node became standby for `group`: the other one says from now on which sessions it has. What is still to be told
    /// may be taken under the old epoch.
    pub fn pause(&mut self, group: GroupId) {
        self.ownerships[group].is_running = false;
        self.ownerships[group].epoch = None;
        if !self.owns_any() {
            self.wheel.pause();
        }
    }

    /// Of the group that a session belongs to.
    pub(super) fn ownership(&self, id: SessionId) -> Ownership {
        self.ownerships[id.group()]
    }

    /// Whether it is for this node to say what becomes of a session.
    pub(super) fn owns(&self, id: SessionId) -> bool {
        self.ownership(id).is_running
    }

    pub(super) fn owns_any(&self) -> bool {
        self.ownerships.any(|ownership| ownership.is_running)
    }
}
