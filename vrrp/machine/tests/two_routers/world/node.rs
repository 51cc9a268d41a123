//! A simulated node: its group, epoch fence and driver state.

use std::time::Duration;

use types::{Epoch, Instant};
use vrrp_machine::{Action, Group};

use super::MEMBER_COUNT;

const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(15);
pub(super) const FENCE_LEASE: Duration = Duration::from_millis(20);

pub struct Node {
    pub group: Group,
    pub alive: bool,
    pub forwarding_epoch: Option<Epoch>,
    /// Whether the node is draining: its epoch fence is still open after a switchover.
    pub is_draining: bool,
    pub actions: Vec<(Instant, Action)>,
    /// Which of the node's links have a carrier.
    pub links: [bool; MEMBER_COUNT as usize],
    /// When the node's stall ends.
    pub stalled_until: Option<Instant>,
    /// When the lease of the node's epoch fence expires.
    pub(super) fence_valid_until: Instant,
    pub(super) next_heartbeat_at: Instant,
    pub(super) peer_last_seen_at: Option<Instant>,
    /// The end of a grace period in which the peer's heartbeats do not time out, granted because this node's thread was
    /// late.
    pub(super) heartbeat_grace_until: Instant,
}

impl Node {
    /// Whether the node forwards packets at `now`.
    pub fn forwards(&self, now: Instant) -> bool {
        self.forwarding_epoch.is_some() && now < self.fence_valid_until
    }

    /// Whether the node has the active role and is forwarding, not draining.
    pub fn is_active(&self, now: Instant) -> bool {
        self.forwards(now) && !self.is_draining
    }

    pub fn is_running(&self) -> bool {
        self.alive && self.stalled_until.is_none()
    }

    pub(super) fn heartbeat_timeout_at(&self) -> Option<Instant> {
        let last_seen_at = self.peer_last_seen_at?;
        Some((last_seen_at + HEARTBEAT_TIMEOUT).max(self.heartbeat_grace_until))
    }
}
