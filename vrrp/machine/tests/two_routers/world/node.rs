//! A simulated node: its group, epoch fence and driver state.

use std::time::Duration;

use types::{Epoch, Instant};
use vrrp_machine::{Action, Group};

use super::MEMBERS;

const DETECTION: Duration = Duration::from_millis(15);
pub(super) const VOUCHED: Duration = Duration::from_millis(20);

pub struct Node {
    pub group: Group,
    pub alive: bool,
    pub gate: Option<Epoch>,
    /// The gate is open for what still comes.
    pub lingers: bool,
    pub actions: Vec<(Instant, Action)>,
    /// Which of its links have a carrier.
    pub links: [bool; MEMBERS as usize],
    /// Until when it stands still.
    pub asleep_until: Option<Instant>,
    /// Until when its gate counts.
    pub(super) vouched_until: Instant,
    pub(super) heartbeat_at: Instant,
    pub(super) peer_heard_at: Option<Instant>,
    /// The peer is not silent before, because this node was late.
    pub(super) grace_until: Instant,
}

impl Node {
    /// Whether packets pass through it at `now`.
    pub fn forwards(&self, now: Instant) -> bool {
        self.gate.is_some() && now < self.vouched_until
    }

    /// Whether it has the role and can act.
    pub fn is_active(&self, now: Instant) -> bool {
        self.forwards(now) && !self.lingers
    }

    pub fn is_awake(&self) -> bool {
        self.alive && self.asleep_until.is_none()
    }

    pub(super) fn silent_at(&self) -> Option<Instant> {
        let heard_at = self.peer_heard_at?;
        Some((heard_at + DETECTION).max(self.grace_until))
    }
}
