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

/// How many films are kept.
const KEPT: usize = 32;
/// A later first packet says only that the network was idle, and is not recorded.
pub const FIRST_PACKET_TIMEOUT: Duration = Duration::from_secs(2);

/// Why the active role moved to the other node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Reason {
    /// A switchover, maintenance or a drill.
    Admin,
    /// The process was stopped in order.
    Upgrade,
    /// The node fell silent.
    NodeDead,
    /// Its machine says that the process is gone.
    ProcessDead,
    /// It lost a link.
    InterfaceDown,
    /// It reaches less than the other one.
    PathDown,
    /// By the rules of VRRP.
    Priority,
    /// Both had it.
    SplitBrainResolved,
    /// It went back to where it belongs.
    Preempt,
}

impl Reason {
    /// All there are.
    #[rustfmt::skip]
    pub const ALL: [Self; 9] = [
        Self::Admin, Self::Upgrade, Self::NodeDead, Self::ProcessDead, Self::InterfaceDown,
        Self::PathDown, Self::Priority, Self::SplitBrainResolved, Self::Preempt,
    ];

    /// What monitoring systems read.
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

    /// Whether nothing had failed.
    pub const fn is_planned(self) -> bool {
        matches!(self, Self::Admin | Self::Upgrade | Self::Preempt)
    }
}

/// One takeover by this node. Moments that have not come yet are `None`.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Failover {
    /// The epoch this node claimed.
    pub epoch: Epoch,
    /// Why, in the words of the redundancy group.
    pub cause: String,
    /// The same in one word; `None` where the role has not changed its node.
    pub reason: Option<Reason>,
    /// When the former active node was last heard; `None` when nobody was.
    pub last_heard: Option<Instant>,
    /// When its loss was noticed.
    pub detected: Instant,
    /// When this node decided to take over.
    pub decided: Instant,
    /// When its processors were told: the gate's one store.
    pub programmed: Instant,
    /// When the first announcement had left.
    pub announced: Option<Instant>,
    /// When the first packet was forwarded under the epoch.
    pub first_packet: Option<Instant>,
    /// Sessions that stood ready in the tables at that moment.
    pub sessions: u64,
}

impl Failover {
    /// The time in which no node would have forwarded, whether or not there was traffic. `None` if no node was active before.
    pub fn outage(&self) -> Option<Duration> {
        if self.reason?.is_planned() {
            // The old node forwards until this one has announced itself.
            return Some(Duration::ZERO);
        }
        let restored = self
            .announced
            .map_or(self.programmed, |at| at.max(self.programmed));
        Some(restored.saturating_since(self.last_heard.unwrap_or(self.detected)))
    }
}

/// This node's exit from the active role.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Departure {
    /// The epoch that ended.
    pub epoch: Epoch,
    /// Why, in the words of the redundancy group.
    pub cause: String,
    /// The same in one word; `None` where the role has not changed its node.
    pub reason: Option<Reason>,
    /// When this node decided so.
    pub decided: Instant,
}

/// The latest failovers, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    films: VecDeque<Failover>,
    departures: VecDeque<Departure>,
    /// A first packet may be reported before the takeover that allowed it.
    early: Option<(Epoch, Instant)>,
    takeovers: u64,
}

impl Timeline {
    /// Begins the timeline of a takeover; the oldest one is forgotten when there are too many.
    pub fn took_over(&mut self, mut takeover: Failover) {
        if let Some((epoch, at)) = self.early.take()
            && epoch == takeover.epoch
        {
            takeover.first_packet = Some(at);
        }
        if self.films.len() == KEPT {
            self.films.pop_front();
        }
        self.films.push_back(takeover);
        self.takeovers += 1;
    }

    /// How many films were begun, the forgotten ones included.
    pub const fn takeovers(&self) -> u64 {
        self.takeovers
    }

    /// The first packet under `epoch` went out at `at`.
    pub fn first_packet(&mut self, epoch: Epoch, at: Instant) {
        match self
            .films
            .iter_mut()
            .find(|takeover| takeover.epoch == epoch)
        {
            Some(takeover) if at.saturating_since(takeover.decided) > FIRST_PACKET_TIMEOUT => {}
            // Several processors report theirs; the earliest is the one that counts.
            Some(takeover) => {
                takeover.first_packet =
                    Some(takeover.first_packet.map_or(at, |known| known.min(at)));
            }
            None => self.early = Some((epoch, at)),
        }
    }

    /// The role was left; the oldest departure is forgotten when there are too many.
    pub fn left(&mut self, departure: Departure) {
        if self.departures.len() == KEPT {
            self.departures.pop_front();
        }
        self.departures.push_back(departure);
    }

    /// The roles that were left, oldest first.
    pub fn departures(&self) -> impl Iterator<Item = &Departure> {
        self.departures.iter()
    }

    /// The films, oldest first.
    pub fn films(&self) -> impl Iterator<Item = &Failover> {
        self.films.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn takeover(epoch: u64) -> Failover {
        Failover {
            epoch: Epoch(epoch),
            cause: "peer silent".to_owned(),
            reason: Some(Reason::NodeDead),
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
    fn the_earliest_first_packet_counts_whichever_report_comes_first() {
        let mut timeline = Timeline::default();
        timeline.first_packet(Epoch(1), Instant::from_nanos(20));
        timeline.took_over(takeover(1));
        timeline.first_packet(Epoch(1), Instant::from_nanos(15));
        let packets: Vec<_> = timeline
            .films()
            .map(|takeover| takeover.first_packet)
            .collect();
        assert_eq!(packets, [Some(Instant::from_nanos(15))]);
    }

    #[test]
    fn old_films_make_room() {
        let mut timeline = Timeline::default();
        for epoch in 0..40 {
            timeline.took_over(takeover(epoch));
        }
        let epochs: Vec<_> = timeline.films().map(|takeover| takeover.epoch.0).collect();
        assert_eq!(epochs, (8..40).collect::<Vec<_>>());
    }
}
