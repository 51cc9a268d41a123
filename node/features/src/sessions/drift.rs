//! Verifies once a second that the session processors hold the committed sessions, and repairs differences.
//!
//! The installer takes both digests at one log position. Shards that differ are listed in chunks and
//! compared, and suspect sessions are checked again in a later audit.
//!
//! Lasting differences have three causes: changes dropped by a full queue, sessions that ended during a
//! standby's full resync, and takeovers within the replication lag.

mod audit_state;
mod peer;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

pub use audit_state::AuditState;
use context::identity::{NodeIdentity, Peer, is_voter};
use context::roles::GroupRoles;
use forwarding::RepairCounts;
use ha::drift::{
    DifferenceCounts, DifferingSession, DigestTiming, TableEquality, find_differing_sessions,
    have_in_flight_changes_arrived,
};
use ha::report::{CommittedTable, DirectionStats, DriftStats, MAX_REPORT_AGE, StatusReport};
use raft::{Cluster, Health};
use raft_state::StateGeneration;
use runtime::actor::Event;
use runtime::{Actor, Clock, MailboxSender, Shutdown, watch};
use tokio::sync::oneshot;
use types::{DIGEST_SHARD_COUNT, Instant, SessionTableDigest, ShardSet};

use super::install::{AuditRequest, AuditResult};
use super::publish;

const AUDIT_INTERVAL: Duration = Duration::from_secs(1);
/// Session repairs are suspended for this long after a change of role or state generation, because both nodes are
/// republishing sessions then.
const REPAIR_PAUSE_AFTER_ROLE_CHANGE: Duration = Duration::from_secs(5);
/// Timeout for one audit. The request may queue behind the installation of a million sessions on a standby, or behind a
/// session processor that hangs in a device driver.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of sessions repaired in one audit, even if the replication queue has more capacity.
const MAX_REPAIRS_PER_AUDIT: usize = 50_000;

/// The results of the latest session table audit.
#[derive(Clone, Debug, Default)]
pub struct DriftStatus {
    /// The differences and repairs between this node's session processors and the committed table.
    pub stats: DriftStats,
    /// The log position and checksums of the committed session table.
    pub committed_table: CommittedTable,
    pub installed_digest: SessionTableDigest,
    /// Replication statistics for changes published to the state group.
    pub outbound_replication: DirectionStats,
    /// Replication statistics for changes received from the state group.
    pub inbound_replication: DirectionStats,
    pub changes_refused_last_minute: u64,
    /// The number of sessions ended because both nodes had allocated the same NAT ports.
    pub nat_port_collisions: u64,
    /// The time of the last session table audit; `None` before the first.
    pub audited_at: Option<Instant>,
    peer: Option<PeerStatus>,
}

impl DriftStatus {
    /// The peer's last status report, if it came from this `peer` and not from a former one.
    pub fn status_of_peer(&self, peer: Option<&Peer>) -> Option<&PeerStatus> {
        self.peer().filter(|status| Some(&status.peer) == peer)
    }

    pub const fn peer(&self) -> Option<&PeerStatus> {
        self.peer.as_ref()
    }

    fn record_nat_collisions(&mut self, sessions: u64) {
        // The counter restarts from zero when the session processors restart.
        if sessions > self.nat_port_collisions {
            tracing::warn!(
                sessions = sessions - self.nat_port_collisions,
                "sessions ended: both nodes allocated the same NAT ports during a partition"
            );
        }
        self.nat_port_collisions = sessions;
    }

    /// Whether `peer` has yet to join this `generation` (lifetime of the state Raft group), or to republish the
    /// sessions of an earlier one.
    pub fn is_peer_republishing_sessions(
        &self,
        peer: Option<&Peer>,
        generation: u64,
        now: Instant,
    ) -> bool {
        let peer = self.status_of_peer(peer).filter(|peer| peer.is_fresh(now));
        let facts = peer.map(|peer| &peer.report.facts);
        facts.is_some_and(|facts| facts.generation != generation || facts.republish_backlog > 0)
    }
}

/// The peer's latest status report, compared with the local state.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    pub peer: Peer,
    pub report: Arc<StatusReport>,
    pub received_at: Instant,
    /// How the peer's installed tables compare with this node's committed table.
    pub installed_table_equality: TableEquality,
    /// Whether the peer's committed table matches the local one; `None` until both were compared at the same log index.
    pub committed_table_matches: Option<bool>,
    /// When the peer's committed table last differed from the local one.
    pub(crate) last_table_mismatch_at: Option<Instant>,
}

impl PeerStatus {
    pub fn is_fresh(&self, now: Instant) -> bool {
        now.saturating_since(self.received_at) <= MAX_REPORT_AGE
    }
}

/// Periodically compares the installed and committed session tables, and repairs differences.
pub struct SessionAuditor {
    pub site: NodeIdentity,
    pub clock: Clock,
    pub roles: GroupRoles,
    pub cluster: Cluster,
    pub data_plane: forwarding::Handle,
    pub(crate) audit_requests: MailboxSender<AuditRequest>,
    pub status: watch::Sender<DriftStatus>,
    pub shutdown: Shutdown,
    pub state: AuditState,
}

impl Actor for SessionAuditor {
    type Message = Infallible;

    const STALL_TIMEOUT: Duration = AUDIT_TIMEOUT.saturating_mul(4);

    async fn receive(&mut self) -> Option<Infallible> {
        std::future::pending().await
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.clock.next_tick(AUDIT_INTERVAL))
    }

    async fn handle(&mut self, event: Event<Infallible>, _: Instant) {
        if event == Event::Started {
            return;
        }
        let (mut state, mut shutdown) = (std::mem::take(&mut self.state), self.shutdown.clone());
        // Cancel safe: nothing depends on the result of a cancelled audit.
        tokio::select! {
            () = self.audit(&mut state) => {}
            () = shutdown.requested() => {}
        }
        self.state = state;
    }
}

impl SessionAuditor {
    async fn audit(&self, audit_state: &mut AuditState) {
        let started_at = self.clock.now();
        let generation = self.cluster.state.status().log_generation;
        let active = self.roles.is_active();
        let precision = if active {
            DigestTiming::InFlight
        } else {
            DigestTiming::Exact
        };
        audit_state.update_role_and_generation(active, generation, started_at);
        let suspects = self.differing_sessions_to_recheck(audit_state, precision, started_at);
        let has_suspects = !suspects.is_empty();
        let room = self.max_session_repairs(active);
        let Some((audited, table)) = request_audit(&self.audit_requests, suspects, room).await
        else {
            return;
        };
        let now = self.clock.now();
        for lag in &table.commit_to_install_delays {
            audit_state.inbound_lag.record_latency(*lag);
        }
        let mut status = self.status.cloned();
        let committed = &audited.committed_digest;
        let monitor = &mut audit_state.local_drift_monitor;
        status.stats.comparison = monitor.compare_digests(committed, &table.digest, precision, now);
        if has_suspects {
            audit_state.finish_shard_comparison(&audited.still_differing_sessions, now);
            record_repairs(&mut status.stats, &audited);
        } else if status.stats.comparison.equal as usize == DIGEST_SHARD_COUNT {
            status.stats.sessions_differing = 0;
        }
        if audit_state.pending_shard_comparison.is_none() {
            audit_state.pending_shard_comparison =
                self.list_differing_sessions(audit_state, precision).await;
        }
        status.committed_table = self.summarize_committed_table(&audited, generation);
        status.record_nat_collisions(table.nat_port_collisions);
        let refused = self.cluster.state.refused_change_count() + table.discarded_session_removals;
        status.changes_refused_last_minute =
            audit_state.count_recently_refused_changes(refused, now);
        status.outbound_replication = DirectionStats {
            lag: audited.outbound_lag,
            pending: self.cluster.state.queued_change_count() as u64 + table.unpublished_changes,
            refused,
            resyncs: self.cluster.state.full_session_resend_count(),
        };
        status.inbound_replication = DirectionStats {
            lag: audit_state.inbound_lag.stats(now - started_at),
            pending: audited.uninstalled_change_count,
            refused: status.stats.repaired.full,
            resyncs: audited.full_resync_count,
        };
        status.installed_digest = table.digest;
        status.audited_at = Some(now);
        if self.detect_new_mismatch_with_peer(&mut status, audit_state, committed, generation) {
            status.stats.is_corrupt = !self.stored_checksums_match().await;
        }
        self.status.send(status);
    }

    /// Summarizes the committed session table from the audit result `audited`. `generation` is the state generation
    /// read just before the audit.
    fn summarize_committed_table(&self, audited: &AuditResult, generation: u64) -> CommittedTable {
        // The table's generation is known only if it did not change during the audit.
        let same = self.cluster.state.status().log_generation == generation;
        let current = self.cluster.control.state().state_generation();
        let current = current.filter(|it| same && it.generation == generation);
        CommittedTable {
            generation: current.map_or(0, StateGeneration::to_wire),
            applied: current.map_or(0, |_| audited.applied_index),
            total: audited.committed_digest.total(),
            content: audited.state_checksum.0,
        }
    }

    /// Recomputes the committed table's checksums, and returns whether they match the stored ones. Runs on a blocking
    /// thread, as the table may be large.
    async fn stored_checksums_match(&self) -> bool {
        let committed = self.cluster.state.state();
        let counting = tokio::task::spawn_blocking(move || committed.recomputed_checksums_match());
        counting.await.unwrap_or(true)
    }

    /// The sessions that differed in an earlier audit, once enough time has passed to check them again; otherwise none.
    fn differing_sessions_to_recheck(
        &self,
        audit_state: &mut AuditState,
        precision: DigestTiming,
        now: Instant,
    ) -> Vec<DifferingSession> {
        let oldest = self.status.get().outbound_replication.lag.now;
        match &audit_state.pending_shard_comparison {
            Some((_, suspects, at))
                if !suspects.is_empty()
                    && self.is_replication_stable(audit_state, now)
                    && have_in_flight_changes_arrived(*at, now, oldest, precision) =>
            {
                suspects.clone()
            }
            Some(_) | None => Vec::new(),
        }
    }

    /// Whether replication is stable on both nodes, so that remaining differences should be repaired.
    fn is_replication_stable(&self, audit_state: &AuditState, now: Instant) -> bool {
        let state = self.cluster.state.status();
        let status = self.status.get();
        let peer = status.status_of_peer(self.site.peer().as_ref());
        let peer = peer.filter(|it| it.is_fresh(now));
        state.health == Health::Ok
            && is_voter(&state, self.site.id)
            && now.saturating_since(audit_state.role_or_generation_changed_at)
                >= REPAIR_PAUSE_AFTER_ROLE_CHANGE
            && self.cluster.state.changes_awaiting_resend() == 0
            && peer.is_none_or(|peer| peer.report.facts.republish_backlog == 0)
    }

    fn max_session_repairs(&self, active: bool) -> usize {
        if !active {
            return MAX_REPAIRS_PER_AUDIT;
        }
        let room = publish::publish_high_water_mark(&self.cluster)
            .saturating_sub(self.cluster.state.queued_change_count());
        room.min(MAX_REPAIRS_PER_AUDIT)
    }

    async fn list_differing_sessions(
        &self,
        audit_state: &mut AuditState,
        precision: DigestTiming,
    ) -> Option<(Vec<usize>, Vec<DifferingSession>, Instant)> {
        let shards = audit_state.local_drift_monitor.shards_to_compare(precision);
        if shards.is_empty() {
            return None;
        }
        let at = self.clock.now();
        let set: ShardSet = shards.iter().copied().collect();
        let replication = self.data_plane.replication();
        let held = replication.list_sessions(&set).await.ok()?;
        let suspects = find_differing_sessions(
            held.into_iter()
                .map(|held| (held.id, held.epoch_and_version)),
            self.cluster.state.session_versions_in_shards(&shards),
        );
        if suspects.is_empty() {
            audit_state.mark_shards_verified(&shards, at);
            return None;
        }
        Some((shards, suspects, at))
    }
}

/// Requests the digests of the committed and the installed session table at one position of the change stream; `None`
/// during a full resync or on timeout.
async fn request_audit(
    audits: &MailboxSender<AuditRequest>,
    sessions_to_recheck: Vec<DifferingSession>,
    max_repairs: usize,
) -> Option<(AuditResult, forwarding::SessionTableReport)> {
    let (reply, answer) = oneshot::channel();
    let audit = AuditRequest {
        sessions_to_recheck,
        max_repairs,
        reply,
    };
    audits.try_send(audit).ok()?;
    let both = async {
        let Ok(mut audited) = answer.await else {
            tracing::debug!("audit skipped: a full resync is pending");
            return None;
        };
        let programmed = audited.pending_installed_digest.take()?;
        Some((audited, programmed.wait().await.ok()?))
    };
    let Ok(result) = tokio::time::timeout(AUDIT_TIMEOUT, both).await else {
        tracing::warn!(waited = ?AUDIT_TIMEOUT, "audit skipped: the session processors do not answer");
        return None;
    };
    result
}

fn record_repairs(stats: &mut DriftStats, audited: &AuditResult) {
    stats.sessions_differing = audited.still_differing_sessions.len() as u64;
    // No repairs means that the session processors had already converged.
    if audited.repair_counts != RepairCounts::default() {
        add_repair_counts(stats, &audited.differences, &audited.repair_counts);
        log_repairs(&audited.differences, &audited.repair_counts);
    }
}

fn add_repair_counts(stats: &mut DriftStats, found: &DifferenceCounts, repaired: &RepairCounts) {
    let all = &mut stats.found;
    all.missing += found.missing;
    all.older += found.older;
    all.newer += found.newer;
    all.unknown += found.unknown;
    let all = &mut stats.repaired;
    all.installed += repaired.sessions_installed;
    all.removed += repaired.local_only_sessions_removed;
    all.republished += repaired.sessions_to_republish;
    all.removals_republished += repaired.removals_to_republish;
    all.full += repaired.skipped_for_full_table;
}

fn log_repairs(found: &DifferenceCounts, repaired: &RepairCounts) {
    tracing::warn!(
        event = "drift",
        missing = found.missing,
        older = found.older,
        newer = found.newer,
        unknown = found.unknown,
        installed = repaired.sessions_installed,
        removed = repaired.local_only_sessions_removed,
        told_again = repaired.sessions_to_republish,
        ended_again = repaired.removals_to_republish,
        full = repaired.skipped_for_full_table,
        "the session tables had drifted"
    );
}

#[cfg(test)]
mod tests {
    use runtime::mailbox::mailbox;

    use super::*;
    use crate::sessions::install::AUDIT_QUEUE_CAPACITY;

    #[tokio::test(start_paused = true)]
    async fn unanswered_audit_request_times_out() {
        let clock = Clock::start();
        let (audits, mut taken) = mailbox(AUDIT_QUEUE_CAPACITY);
        assert!(request_audit(&audits, Vec::new(), 0).await.is_none());
        assert_eq!(clock.now().saturating_since(Instant::START), AUDIT_TIMEOUT);
        // The first request still fills the queue, so the second fails at once.
        assert!(request_audit(&audits, Vec::new(), 0).await.is_none());
        assert_eq!(clock.now().saturating_since(Instant::START), AUDIT_TIMEOUT);
        assert!(
            taken
                .next()
                .await
                .is_some_and(|audit| audit.reply.is_closed())
        );
    }
}
