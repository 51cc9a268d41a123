//! Installs the state group's committed changes in the session processors, which keeps the standby hot.
//!
//! This actor is the only consumer of the change stream, so it also compares the committed and installed
//! tables at one position of it; see [`AuditRequest`].

use std::time::Duration;

use forwarding::{RepairCounts, Stopped};
use ha::drift::{DifferenceCounts, Suspect};
use ha::lag::Lag;
use raft::{ChangeStream, CommittedUpdate};
use raft_state::{Checksum, ClusterState};
use runtime::actor::Event;
use runtime::{Actor, Clock, Mailbox, Shutdown};
use session::Repair;
use tokio::sync::oneshot;
use types::{Digest, Instant, NeighborRecord, SessionChange};

use super::latency::{LatencyTracer, TraceEvent};

const RESYNC_BATCH_SIZE: usize = 4096;

/// Capacity of the audit queue. The auditor has only one request outstanding.
pub(crate) const AUDIT_QUEUE_CAPACITY: usize = 1;

/// A request to compare the committed and installed session tables, and to repair the confirmed suspects.
pub(crate) struct AuditRequest {
    /// Sessions that differed in an earlier audit and are now checked again.
    pub(crate) suspects: Vec<Suspect>,
    /// Maximum number of sessions to repair. On the active node, repairs are published and must fit the replication
    /// queue.
    pub(crate) max_repairs: usize,
    /// The channel for the result. It is dropped without a reply while a full resync is pending.
    pub(crate) reply: oneshot::Sender<AuditResult>,
}

/// The result of an audit: the committed and installed tables at one position of the change stream.
pub(crate) struct AuditResult {
    pub(crate) committed_digest: Digest,
    /// The checksum of the entire committed state.
    pub(crate) content: Checksum,
    /// The index of the last log entry included in that state.
    pub(crate) applied: u64,
    /// The number of changes that were committed but not yet installed at the time of the audit.
    pub(crate) waiting: u64,
    /// The session processors' pending digest, which arrives once they reach this position. The auditor takes it once.
    pub(crate) installed_digest: Option<forwarding::PendingReport>,
    /// The suspects that still differ, including those beyond the repair limit.
    pub(crate) confirmed: Vec<Suspect>,
    /// The differences submitted for repair, counted by kind.
    pub(crate) found: DifferenceCounts,
    pub(crate) repaired: RepairCounts,
    /// The time from publishing this node's changes to their commit.
    pub(crate) outbound: Lag,
    pub(crate) resyncs: u64,
}

pub(crate) enum InstallMessage {
    Committed(CommittedUpdate),
    Audit(AuditRequest),
    /// The state group has stopped on this node.
    GroupStopped,
}

/// Installs committed sessions and neighbours in the data plane.
pub(crate) struct Installer {
    pub(crate) changes: ChangeStream,
    pub(crate) data_plane: forwarding::Handle,
    /// Dropped when the state group stops, so that further requests fail at once.
    pub(crate) audits: Option<Mailbox<AuditRequest>>,
    pub(crate) traces: Mailbox<TraceEvent>,
    pub(crate) clock: Clock,
    pub(crate) shutdown: Shutdown,
    pub(crate) tracer: LatencyTracer,
    pub(crate) resyncs: u64,
}

impl Actor for Installer {
    type Message = InstallMessage;

    /// A full resync of a large table is one event.
    const STALL_TIMEOUT: Duration = Duration::from_mins(2);

    async fn receive(&mut self) -> Option<InstallMessage> {
        let Some(audits) = &mut self.audits else {
            return std::future::pending().await;
        };
        // Cancel safe: a message is consumed only when its branch completes.
        tokio::select! {
            committed = self.changes.next() => {
                Some(committed.map_or(InstallMessage::GroupStopped, InstallMessage::Committed))
            }
            audit = audits.next() => audit.map(InstallMessage::Audit),
        }
    }

    async fn handle(&mut self, event: Event<InstallMessage>, _: Instant) {
        // If the data plane has stopped, the exit of its threads ends the node.
        let _stopped = match event {
            Event::Message(InstallMessage::Committed(committed)) => self.install(committed).await,
            Event::Message(InstallMessage::Audit(audit)) => self.audit(audit).await,
            Event::Message(InstallMessage::GroupStopped) => {
                if !self.shutdown.is_requested() {
                    tracing::error!(
                        group = "state",
                        "Raft group stopped on this node; forwarding continues"
                    );
                }
                self.audits = None;
                return;
            }
            Event::Started | Event::Deadline => return,
        };
    }
}

impl Installer {
    async fn install(&mut self, committed: CommittedUpdate) -> Result<(), Stopped> {
        match committed {
            CommittedUpdate::Snapshot(state) => {
                self.resyncs += 1;
                self.install_snapshot(&state).await
            }
            // This node's own changes are installed too, which marks them as committed in the session table.
            CommittedUpdate::Batch {
                sessions,
                neighbors,
                own,
                applied_at,
                ..
            } => {
                if own {
                    let now = self.clock.now();
                    self.take_traces();
                    self.tracer.on_committed(&sessions, now);
                }
                self.install_neighbors(neighbors).await?;
                let replication = self.data_plane.replication();
                replication.install(sessions, applied_at).await
            }
        }
    }

    /// Installs the whole state in batches, to avoid allocating memory for a million records at once.
    async fn install_snapshot(&self, state: &ClusterState) -> Result<(), Stopped> {
        self.install_neighbors(state.neighbors().collect()).await?;
        let mut records = state.sessions().map(SessionChange::Put);
        loop {
            let piece: Vec<_> = records.by_ref().take(RESYNC_BATCH_SIZE).collect();
            if piece.is_empty() {
                return Ok(());
            }
            let replication = self.data_plane.replication();
            replication.install(piece, self.clock.now()).await?;
        }
    }

    async fn install_neighbors(&self, neighbors: Vec<NeighborRecord>) -> Result<(), Stopped> {
        if neighbors.is_empty() {
            return Ok(());
        }
        let replication = self.data_plane.replication();
        replication.install_neighbors(neighbors).await
    }

    fn take_traces(&mut self) {
        while let Some(trace) = self.traces.try_next() {
            self.tracer.handle(trace);
        }
    }

    async fn audit(&mut self, audit: AuditRequest) -> Result<(), Stopped> {
        self.take_traces();
        let now = self.clock.now();
        let checkpoint = self.changes.checkpoint(|state, applied| {
            self.tracer.prune(|id| state.rank(id), now);
            let sums = (state.digest(), state.checksum());
            ((sums, applied), confirm_suspects(&audit, state))
        });
        let Some((behind, (((committed_digest, content), applied), confirmed))) = checkpoint else {
            return Ok(());
        };
        let waiting = behind.iter().map(CommittedUpdate::len).sum::<usize>() as u64;
        for committed in behind {
            self.install(committed).await?;
        }
        let (confirmed, repairs) = confirmed;
        let mut found = DifferenceCounts::default();
        let to_repair = confirmed.iter().take(repairs.len());
        for difference in to_repair.filter_map(Suspect::difference) {
            found.count(difference);
        }
        let repaired = if repairs.is_empty() {
            RepairCounts::default()
        } else {
            self.data_plane.replication().repair(repairs).await?
        };
        let installed_digest = self.data_plane.replication().request_digest().await?;
        // The auditor may have timed out.
        let _receiver_dropped = audit.reply.send(AuditResult {
            committed_digest,
            content,
            applied,
            waiting,
            installed_digest: Some(installed_digest),
            confirmed,
            found,
            repaired,
            outbound: self.tracer.lag(now),
            resyncs: self.resyncs,
        });
        Ok(())
    }
}

/// Returns the suspects whose committed rank is unchanged, and their repairs up to the request's limit. The session
/// processors recheck their own side.
fn confirm_suspects(audit: &AuditRequest, committed: &ClusterState) -> (Vec<Suspect>, Vec<Repair>) {
    let still = |suspect: &&Suspect| committed.live_rank(suspect.id) == suspect.committed;
    let confirmed: Vec<_> = audit.suspects.iter().filter(still).copied().collect();
    let repair = |suspect: &Suspect| Repair {
        id: suspect.id,
        local_rank: suspect.installed,
        committed: committed.session(suspect.id),
    };
    let within_limit = confirmed.iter().take(audit.max_repairs);
    let repairs = within_limit.map(repair).collect();
    (confirmed, repairs)
}

#[cfg(test)]
mod tests {
    use types::{Epoch, SessionId};

    use super::*;

    #[test]
    fn suspects_beyond_the_repair_limit_stay_confirmed() {
        let suspect = |id| Suspect {
            id: SessionId(id),
            installed: Some((Epoch(1), 1)),
            committed: None,
        };
        let (reply, _answer) = oneshot::channel();
        let audit = AuditRequest {
            suspects: (1..=5).map(suspect).collect(),
            max_repairs: 2,
            reply,
        };
        let (confirmed, repairs) = confirm_suspects(&audit, &ClusterState::default());
        assert_eq!(confirmed, audit.suspects);
        let to_repair: Vec<_> = repairs.iter().map(|repair| repair.id).collect();
        assert_eq!(to_repair, [SessionId(1), SessionId(2)]);
    }
}
