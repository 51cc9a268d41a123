//! Records a timestamp for each phase of a failover.
//!
//! ```text
//! last heard ── detected ── decided ── programmed ── announced ── first packet
//!  (peer)       (silence,    (new        (gate         (first       (forwarded
//!                link, msg)   epoch)      open)         GARP/NA)     under it)
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::{Epoch, Instant};

/// Maximum number of takeovers, and of exits from the active role, that a failover timeline keeps.
const MAX_FAILOVER_RECORDS: usize = 32;
/// How long after a takeover the first forwarded packet is still recorded. A later one means an idle network.
pub const MAX_TAKEOVER_TO_FIRST_PACKET: Duration = Duration::from_secs(2);

/// Why the active role moved to the other node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum FailoverReason {
    /// An operator moved the role, by a switchover, maintenance or a drill.
    Admin,
    /// The active node's process was stopped gracefully.
    Upgrade,
    /// The active node stopped sending heartbeats and advertisements.
    NodeDead,
    /// The active node's process died, while its machine still responded.
    ProcessDead,
    /// The active node lost a link.
    InterfaceDown,
    /// The active node had worse reachability than its peer.
    PathDown,
    /// A VRRP priority election or a priority-zero advertisement.
    Priority,
    /// Both nodes were active, and one stepped down.
    SplitBrainResolved,
    /// The role reverted to the node with the higher priority.
    Preempt,
}

impl FailoverReason {
    /// All failover reasons.
    #[rustfmt::skip]
    pub const ALL: [Self; 9] = [
        Self::Admin, Self::Upgrade, Self::NodeDead, Self::ProcessDead, Self::InterfaceDown,
        Self::PathDown, Self::Priority, Self::SplitBrainResolved, Self::Preempt,
    ];

    /// The reason's label in metrics and traces.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Upgrade => "upgrade",
            Self::NodeDead => "node_dead",
            Self::ProcessDead => "process_dead",
            Self::InterfaceDown => "interface_down",
            Self::PathDown => "path_down",
            Self::Priority => "priority",
            Self::SplitBrainResolved => "split_brain_resolved",
            Self::Preempt => "preempt",
        }
    }

    /// Whether the role moved on purpose, without a failure.
    pub const fn is_planned(self) -> bool {
        matches!(self, Self::Admin | Self::Upgrade | Self::Preempt)
    }
}

/// The timeline of one takeover by this node. A phase that has not been reached is `None`.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// The epoch this node claimed.
    pub epoch: Epoch,
    /// The cause of the takeover, as text for operators.
    pub cause: String,
    /// The category of the cause; `None` if the role did not move between nodes.
    pub reason: Option<FailoverReason>,
    /// When the last message from the previous active node arrived; `None` if there was none.
    pub last_heard: Option<Instant>,
    /// When the loss of the previous active node was detected.
    pub detected: Instant,
    /// When this node decided to take over.
    pub decided: Instant,
    /// When the data plane was allowed to forward in the new epoch.
    pub programmed: Instant,
    /// When the first gratuitous ARP or neighbour advertisement was sent.
    pub announced: Option<Instant>,
    /// When the first packet was forwarded in the new epoch.
    pub first_packet: Option<Instant>,
    /// The number of sessions already installed at the takeover.
    pub sessions: u64,
}

impl Failover {
    /// The time in which no node would have forwarded, whether or not there was traffic. `None` if no node was active before.
    pub fn outage(&self) -> Option<Duration> {
        if self.reason?.is_planned() {
            // The old node forwards until this one has announced itself.
            return Some(Duration::ZERO);
        }
        let announced = self.announced.unwrap_or(self.programmed);
        let restored = announced.max(self.programmed);
        Some(restored.saturating_since(self.last_heard.unwrap_or(self.detected)))
    }
}

/// This node's exit from the active role.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ActiveRoleExit {
    /// The epoch that ended.
    pub epoch: Epoch,
    /// Why this node left the role, as text for operators.
    pub cause: String,
    /// The category of the cause; `None` if the role did not move between nodes.
    pub reason: Option<FailoverReason>,
    /// When this node decided to leave the role.
    pub decided_at: Instant,
}

/// The recent takeovers and exits from the active role of one redundancy group on this node, oldest first.
#[derive(Clone, Debug, Default)]
pub struct FailoverHistory {
    failovers: VecDeque<Failover>,
    role_exits: VecDeque<ActiveRoleExit>,
    /// The epoch and time of a first forwarded packet that was reported before its takeover was recorded.
    early_first_packet: Option<(Epoch, Instant)>,
    takeover_count: u64,
}

impl FailoverHistory {
    /// Adds a takeover, dropping the oldest one if the timeline is full.
    pub fn record_takeover(&mut self, mut takeover: Failover) {
        if let Some((epoch, at)) = self.early_first_packet.take()
            && epoch == takeover.epoch
        {
            takeover.first_packet = Some(at);
        }
        if self.failovers.len() == MAX_FAILOVER_RECORDS {
            self.failovers.pop_front();
        }
        self.failovers.push_back(takeover);
        self.takeover_count += 1;
    }

    /// The total number of takeovers, including those dropped from the timeline.
    pub const fn takeover_count(&self) -> u64 {
        self.takeover_count
    }

    /// Records that the first packet of `epoch` was forwarded at `at`.
    pub fn record_first_packet(&mut self, epoch: Epoch, at: Instant) {
        match self.failovers.iter_mut().find(|it| it.epoch == epoch) {
            Some(takeover)
                if at.saturating_since(takeover.decided) > MAX_TAKEOVER_TO_FIRST_PACKET => {}
            // Each session processor reports its own first packet; keep the earliest.
            Some(takeover) => {
                takeover.first_packet =
                    Some(takeover.first_packet.map_or(at, |known| known.min(at)));
            }
            None => self.early_first_packet = Some((epoch, at)),
        }
    }

    /// Adds a departure from the active role, dropping the oldest one if the timeline is full.
    pub fn record_role_exit(&mut self, departure: ActiveRoleExit) {
        if self.role_exits.len() == MAX_FAILOVER_RECORDS {
            self.role_exits.pop_front();
        }
        self.role_exits.push_back(departure);
    }

    /// The recent departures from the active role, oldest first.
    pub fn role_exits(&self) -> impl Iterator<Item = &ActiveRoleExit> {
        self.role_exits.iter()
    }

    /// The recent takeovers, oldest first.
    pub fn failovers(&self) -> impl Iterator<Item = &Failover> {
        self.failovers.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_takeover(epoch: u64) -> Failover {
        Failover {
            epoch: Epoch(epoch),
            cause: "peer silent".to_owned(),
            reason: Some(FailoverReason::NodeDead),
            last_heard: None,
            detected: Instant::from_nanos(10),
            decided: Instant::from_nanos(11),
            programmed: Instant::from_nanos(12),
            announced: Some(Instant::from_nanos(13)),
            first_packet: None,
            sessions: 200,
        }
    }

    #[test]
    fn earliest_first_packet_is_kept_regardless_of_report_order() {
        let mut timeline = FailoverHistory::default();
        timeline.record_first_packet(Epoch(1), Instant::from_nanos(20));
        timeline.record_takeover(sample_takeover(1));
        timeline.record_first_packet(Epoch(1), Instant::from_nanos(15));
        let packets: Vec<_> = timeline
            .failovers()
            .map(|takeover| takeover.first_packet)
            .collect();
        assert_eq!(packets, [Some(Instant::from_nanos(15))]);
    }

    #[test]
    fn timeline_keeps_only_the_latest_32_takeovers() {
        let mut timeline = FailoverHistory::default();
        for epoch in 0..40 {
            timeline.record_takeover(sample_takeover(epoch));
        }
        let epochs: Vec<_> = timeline
            .failovers()
            .map(|takeover| takeover.epoch.0)
            .collect();
        assert_eq!(epochs, (8..40).collect::<Vec<_>>());
    }
}
