//! Commits this node's role changes to the control group, so that both nodes can read them, also after a
//! restart.

use std::time::Duration;

use ha::timeline::FIRST_PACKET_TIMEOUT;
use ha::{Departure, Failover, Timeline};
use raft::Control;
use raft_state::{ControlCommand, RoleChange, RoleChanges, TakeoverPhases};
use runtime::Clock;
use tokio::sync::watch;
use types::{Instant, Name, NodeId};

use crate::process::format::micros;

/// Between two looks at whether all is on record: a lineage that lost takes its records with it.
const INTERVAL: Duration = Duration::from_secs(5);

/// Commits role changes until all are recorded.
pub(crate) struct RoleRecorder {
    pub(crate) node: NodeId,
    pub(crate) group: Name,
    pub(crate) control: Control,
    pub(crate) clock: Clock,
    pub(crate) timelines: watch::Receiver<Timeline>,
}

impl RoleRecorder {
    /// Runs until the timeline task stops.
    pub(crate) async fn run(mut self) {
        loop {
            let now = self.clock.now();
            let mut next_look = now + INTERVAL;
            for change in self.all_that_happened(now) {
                if self.control.state().role_changes().knows(&change) {
                    continue;
                }
                let command = ControlCommand::RecordRoleChange(change);
                if let Err(error) = self.control.propose(command).await {
                    tracing::debug!(%error, "cannot record the role change; retrying");
                    break;
                }
            }
            if self.awaits_first_packet(now) {
                next_look = now + FIRST_PACKET_TIMEOUT;
            }
            // Cancel safe: both only wait.
            tokio::select! {
                () = self.clock.wait_until(Some(next_look)) => {}
                news = self.timelines.changed() => {
                    if news.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn awaits_first_packet(&self, now: Instant) -> bool {
        let timeline = self.timelines.borrow();
        timeline.films().any(|takeover| !is_whole(takeover, now))
    }

    /// Everything that can be told by now.
    fn all_that_happened(&mut self, now: Instant) -> Vec<RoleChange> {
        let timeline = self.timelines.borrow_and_update().clone();
        let taken = timeline.films().filter(|takeover| is_whole(takeover, now));
        let taken = taken.map(|takeover| self.taken(takeover));
        let left = timeline.departures().map(|departure| self.left(departure));
        taken.chain(left).collect()
    }

    fn taken(&self, takeover: &Failover) -> RoleChange {
        let before = |at: Instant| micros(takeover.decided.saturating_since(at));
        // A frame may be forwarded before the thread that decided has noted its own time.
        let after = |at: Instant| micros(at.saturating_since(takeover.decided));
        RoleChange {
            group: self.group.clone(),
            epoch: takeover.epoch,
            node: self.node,
            at_unix_ms: self.unix_ms(takeover.decided),
            cause: short(&takeover.cause),
            takeover: Some(TakeoverPhases {
                last_heard_us: takeover.last_heard.map(before),
                detected_us: before(takeover.detected),
                programmed_us: after(takeover.programmed),
                announced_us: takeover.announced.map(after),
                first_packet_us: takeover.first_packet.map(after),
                sessions: takeover.sessions,
            }),
        }
    }

    fn left(&self, departure: &Departure) -> RoleChange {
        RoleChange {
            group: self.group.clone(),
            epoch: departure.epoch,
            node: self.node,
            at_unix_ms: self.unix_ms(departure.decided),
            cause: short(&departure.cause),
            takeover: None,
        }
    }

    fn unix_ms(&self, at: Instant) -> u64 {
        self.clock.unix_nanos(at) / 1_000_000
    }
}

/// Whether nothing more is to come, or not soon.
fn is_whole(takeover: &Failover, now: Instant) -> bool {
    takeover.first_packet.is_some() || now - takeover.decided >= FIRST_PACKET_TIMEOUT
}

/// Longer causes are no records.
fn short(cause: &str) -> String {
    let end = cause.floor_char_boundary(RoleChanges::MAX_CAUSE);
    cause.get(..end).unwrap_or_default().to_owned()
}
