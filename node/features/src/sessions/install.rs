//! Installs the state group's committed changes in the session processors, which keeps the standby hot.
//!
//! This actor is the only consumer of the change stream, so it also compares the committed and installed
//! tables at one position of it; see [`AuditRequest`].

use std::time::Duration;

use forwarding::{RepairCounts, Stopped};
use ha::drift::{DifferenceCounts, DifferingSession};
use ha::lag::Lag;
use raft::{ChangeStream, CommittedUpdate};
use raft_state::{Checksum, ClusterState};
use runtime::actor::Event;
use runtime::{Actor, Clock, Mailbox, Shutdown};
use session::SessionMismatch;
use tokio::sync::oneshot;
use types::{Instant, NeighborRecord, SessionChange, SessionTableDigest};

use super::latency::{LatencyTracer, TraceEvent};

const RESYNC_BATCH_SIZE: usize = 4096;

/// Capacity of the audit queue. The auditor has only one request outstanding.
pub(crate) const AUDIT_QUEUE_CAPACITY: usize = 1;

/// A request to compare the committed and installed session tables, and to repair the sessions that still differ since
/// an earlier audit.
pub(crate) struct AuditRequest {
    pub(crate) sessions_to_recheck: Vec<DifferingSession>,
    /// Maximum number of sessions to repair. On the active node, repairs are published and must fit the replication
    /// queue.
    pub(crate) max_repairs: usize,
    /// The channel for the audit result. It is dropped without a reply while a full resync is pending.
    pub reply: oneshot::Sender<AuditResult>,
}

/// The result of an audit: the committed and installed tables at one position of the change stream.
pub(crate) struct AuditResult {
    pub(crate) committed_digest: SessionTableDigest,
    /// The checksum of the entire committed state.
    pub(crate) state_checksum: Checksum,
    /// The index of the last log entry included in the audited committed state.
    pub applied_index: u64,
    /// The number of changes that were committed but not yet installed at the time of the audit.
    pub(crate) uninstalled_change_count: u64,
    /// The pending digest of the installed sessions, which arrives once the session processors reach the audited
    /// position. The auditor takes it once.
    pub(crate) pending_installed_digest: Option<forwarding::PendingSessionTableReport>,
    /// The sessions that differed in an earlier audit and still do, including those beyond the repair limit.
    pub(crate) still_differing_sessions: Vec<DifferingSession>,
    /// The differences submitted for repair, counted by kind.
    pub differences: DifferenceCounts,
    pub(crate) repair_counts: RepairCounts,
    /// The time from publishing this node's changes to their commit.
    pub(crate) outbound_lag: Lag,
    pub(crate) full_resync_count: u64,
}

pub(super) enum InstallMessage {
    Committed(CommittedUpdate),
    Audit(AuditRequest),
    GroupStopped,
}

/// Installs committed sessions and neighbours in the data plane.
pub(super) struct SessionInstaller {
    pub(crate) committed_changes: ChangeStream,
    pub data_plane: forwarding::Handle,
    /// The queue of audit requests. It is dropped when the state group stops, so that further requests fail at once.
    pub(crate) audit_requests: Option<Mailbox<AuditRequest>>,
    pub(crate) latency_trace_events: Mailbox<TraceEvent>,
    pub clock: Clock,
    pub shutdown: Shutdown,
    pub(crate) latency_tracer: LatencyTracer,
    pub(crate) full_resync_count: u64,
}

impl Actor for SessionInstaller {
    type Message = InstallMessage;

    /// The stall limit is long, because a full resync of a large session table is handled as one event.
    const STALL_TIMEOUT: Duration = Duration::from_mins(2);

    async fn receive(&mut self) -> Option<InstallMessage> {
        let Some(audits) = &mut self.audit_requests else {
            return std::future::pending().await;
        };
        // Cancel safe: a message is consumed only when its branch completes.
        tokio::select! {
            committed = self.committed_changes.next() => {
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
                self.audit_requests = None;
                return;
            }
            Event::Started | Event::Deadline => return,
        };
    }
}

impl SessionInstaller {
    async fn install(&mut self, committed: CommittedUpdate) -> Result<(), Stopped> {
        match committed {
            CommittedUpdate::Snapshot(state) => {
                self.full_resync_count += 1;
                self.install_snapshot(&state).await
            }
            CommittedUpdate::Batch(batch) => {
                let sessions: Vec<_> = batch.sessions().collect();
                if batch.is_local {
                    let now = self.clock.now();
                    self.drain_trace_events();
                    self.latency_tracer
                        .on_committed(sessions.iter().copied(), now);
                }
                self.install_neighbors(batch.neighbors().to_vec()).await?;
                let replication = self.data_plane.replication();
                replication
                    .install_committed_changes(&sessions, batch.applied_at)
                    .await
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
            replication
                .install_session_changes(piece, self.clock.now())
                .await?;
        }
    }

    async fn install_neighbors(&self, neighbors: Vec<NeighborRecord>) -> Result<(), Stopped> {
        if neighbors.is_empty() {
            return Ok(());
        }
        let replication = self.data_plane.replication();
        replication.install_neighbors(neighbors).await
    }

    fn drain_trace_events(&mut self) {
        while let Some(trace) = self.latency_trace_events.try_next() {
            self.latency_tracer.handle(trace);
        }
    }

    async fn audit(&mut self, audit: AuditRequest) -> Result<(), Stopped> {
        self.drain_trace_events();
        let now = self.clock.now();
        let checkpoint =
            self.committed_changes
                .drain_updates_and_read_state(|state, applied_index| {
                    self.latency_tracer
                        .drop_finished_traces(|id| state.session_version(id), now);
                    let sums = (state.session_table_digest(), state.checksum());
                    (
                        sums,
                        applied_index,
                        recheck_differing_sessions(&audit, state),
                    )
                });
        let Some((behind, (sums, applied_index, (still_differing_sessions, repairs)))) = checkpoint
        else {
            return Ok(());
        };
        let uninstalled_change_count =
            behind.iter().map(CommittedUpdate::len).sum::<usize>() as u64;
        for committed in behind {
            self.install(committed).await?;
        }
        let (committed_digest, state_checksum) = sums;
        let mut differences = DifferenceCounts::default();
        let to_repair = still_differing_sessions.iter().take(repairs.len());
        for difference in to_repair.filter_map(DifferingSession::difference) {
            differences.increment(difference);
        }
        let repair_counts = if repairs.is_empty() {
            RepairCounts::default()
        } else {
            self.data_plane.replication().repair(repairs).await?
        };
        let installed_digest = self
            .data_plane
            .replication()
            .request_session_table_digest()
            .await?;
        // The auditor may have timed out.
        let _receiver_dropped = audit.reply.send(AuditResult {
            committed_digest,
            state_checksum,
            applied_index,
            uninstalled_change_count,
            pending_installed_digest: Some(installed_digest),
            still_differing_sessions,
            differences,
            repair_counts,
            outbound_lag: self.latency_tracer.lag(now),
            full_resync_count: self.full_resync_count,
        });
        Ok(())
    }
}

/// Checks again the sessions that differed in an earlier audit. Returns those whose committed epoch and version have
/// not changed since, and repairs for at most `audit.max_repairs` of them.
///
/// The session processors check whether the installed version has changed.
fn recheck_differing_sessions(
    audit: &AuditRequest,
    committed: &ClusterState,
) -> (Vec<DifferingSession>, Vec<SessionMismatch>) {
    let still = |suspect: &&DifferingSession| {
        committed.live_session_version(suspect.id) == suspect.committed_version
    };
    let confirmed: Vec<_> = audit
        .sessions_to_recheck
        .iter()
        .filter(still)
        .copied()
        .collect();
    let repair = |suspect: &DifferingSession| SessionMismatch {
        id: suspect.id,
        local_version: suspect.data_plane_version,
        committed_record: committed.session(suspect.id),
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
    fn differing_sessions_beyond_the_repair_limit_are_still_reported() {
        let suspect = |id| DifferingSession {
            id: SessionId(id),
            data_plane_version: Some((Epoch(1), 1)),
            committed_version: None,
        };
        let (reply, _answer) = oneshot::channel();
        let audit = AuditRequest {
            sessions_to_recheck: (1..=5).map(suspect).collect(),
            max_repairs: 2,
            reply,
        };
        let (confirmed, repairs) = recheck_differing_sessions(&audit, &ClusterState::default());
        assert_eq!(confirmed, audit.sessions_to_recheck);
        let to_repair: Vec<_> = repairs.iter().map(|repair| repair.id).collect();
        assert_eq!(to_repair, [SessionId(1), SessionId(2)]);
    }
}
