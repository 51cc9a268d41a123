//! Commits this node's role changes to the control group, so that both nodes can read them, also after a
//! restart.

use std::time::Duration;

use ha::timeline::FIRST_PACKET_TIMEOUT;
use ha::{Departure, Failover, Timeline};
use raft::Control;
use raft_state::{ControlCommand, RoleChange, RoleChanges, TakeoverPhases};
use runtime::{Clock, watch};
use types::{Instant, Name, NodeId};

use crate::process::format::micros;

/// How often to check that all role changes are recorded. Records are lost if their cluster generation is discarded.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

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
            let mut next_check = now + CHECK_INTERVAL;
            for change in self.complete_role_changes(now) {
                if self
                    .control
                    .state()
                    .role_changes()
                    .is_recorded_or_expired(&change)
                {
                    continue;
                }
                let command = ControlCommand::RecordRoleChange(change);
                if let Err(error) = self.control.propose(command).await {
                    tracing::debug!(%error, "cannot record the role change; retrying");
                    break;
                }
            }
            if self.awaits_first_packet(now) {
                next_check = now + FIRST_PACKET_TIMEOUT;
            }
            // Cancel safe: both branches only wait.
            tokio::select! {
                () = self.clock.wait_until(Some(next_check)) => {}
                news = self.timelines.changed() => {
                    if news.is_err() {
                        return;
                    }
                }
            }
        }
    }

    fn awaits_first_packet(&self, now: Instant) -> bool {
        let timeline = self.timelines.get();
        timeline
            .failovers()
            .any(|takeover| !is_complete(takeover, now))
    }

    /// All role changes in the timeline whose records are complete.
    fn complete_role_changes(&mut self, now: Instant) -> Vec<RoleChange> {
        let timeline = self.timelines.get_and_update();
        let taken = timeline
            .failovers()
            .filter(|takeover| is_complete(takeover, now));
        let taken = taken.map(|takeover| self.takeover_record(takeover));
        let left = timeline
            .departures()
            .map(|departure| self.departure_record(departure));
        taken.chain(left).collect()
    }

    fn takeover_record(&self, takeover: &Failover) -> RoleChange {
        let before = |at: Instant| micros(takeover.decided.saturating_since(at));
        // A frame may be forwarded before the heartbeat thread has recorded its decision time.
        let after = |at: Instant| micros(at.saturating_since(takeover.decided));
        RoleChange {
            group: self.group.clone(),
            epoch: takeover.epoch,
            node: self.node,
            at_unix_ms: self.unix_ms(takeover.decided),
            cause: truncate_cause(&takeover.cause),
            takeover: Some(TakeoverPhases {
                last_seen_us: takeover.last_heard.map(before),
                detected_us: before(takeover.detected),
                programmed_us: after(takeover.programmed),
                announced_us: takeover.announced.map(after),
                first_packet_us: takeover.first_packet.map(after),
                sessions: takeover.sessions,
            }),
        }
    }

    fn departure_record(&self, departure: &Departure) -> RoleChange {
        RoleChange {
            group: self.group.clone(),
            epoch: departure.epoch,
            node: self.node,
            at_unix_ms: self.unix_ms(departure.decided),
            cause: truncate_cause(&departure.cause),
            takeover: None,
        }
    }

    fn unix_ms(&self, at: Instant) -> u64 {
        self.clock.unix_nanos(at) / 1_000_000
    }
}

/// Whether a takeover's timeline is final: its first packet was forwarded, or the wait for one has timed out.
fn is_complete(takeover: &Failover, now: Instant) -> bool {
    takeover.first_packet.is_some() || now - takeover.decided >= FIRST_PACKET_TIMEOUT
}

/// Truncates `cause` to the length that a role change record allows.
fn truncate_cause(cause: &str) -> String {
    let end = cause.floor_char_boundary(RoleChanges::MAX_CAUSE_BYTES);
    cause.get(..end).unwrap_or_default().to_owned()
}
