//! A simulated node: its group, epoch fence and driver state.

use std::time::Duration;

use types::{Epoch, Instant};
use vrrp_machine::fast_detection::FastDetector;
use vrrp_machine::{Action, Group};

use super::MEMBER_COUNT;

const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(15);
pub(super) const FORWARDING_LEASE_TIME: Duration = Duration::from_millis(20);

pub struct Node {
    pub group: Group,
    pub(super) fast_detector: FastDetector,
    pub alive: bool,
    pub forwarding_epoch: Option<Epoch>,
    /// Whether the node is draining: its epoch fence is still open after a switchover.
    pub is_draining: bool,
    pub action_log: Vec<(Instant, Action)>,
    /// Which of the node's links have a carrier.
    pub has_carrier: [bool; MEMBER_COUNT as usize],
    /// When the node's stall ends.
    pub stalled_until: Option<Instant>,
    /// When the lease of the node's epoch fence expires.
    pub(super) forwarding_lease_ends_at: Instant,
    pub(super) next_heartbeat_at: Instant,
    pub(super) peer_last_seen_at: Option<Instant>,
    /// The end of a grace period in which the peer's heartbeats do not time out, granted because this node's thread was
    /// late.
    pub(super) heartbeat_grace_until: Instant,
}

impl Node {
    /// Whether the node forwards packets at `now`.
    pub fn is_forwarding(&self, now: Instant) -> bool {
        self.forwarding_epoch.is_some() && now < self.forwarding_lease_ends_at
    }

    /// Whether the node has the active role and is forwarding, not draining.
    pub fn is_active(&self, now: Instant) -> bool {
        self.is_forwarding(now) && !self.is_draining
    }

    pub fn is_alive_and_not_stalled(&self) -> bool {
        self.alive && self.stalled_until.is_none()
    }

    pub(super) fn heartbeat_timeout_at(&self) -> Option<Instant> {
        let last_seen_at = self.peer_last_seen_at?;
        Some((last_seen_at + HEARTBEAT_TIMEOUT).max(self.heartbeat_grace_until))
    }
}
