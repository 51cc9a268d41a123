//! Compares the digests that the peer reports once a second with the local ones.

use std::sync::Arc;

use context::peer::status_message;
use ha::drift::{DigestTiming, SessionTableDriftMonitor};
use types::SessionTableDigest;

use super::audit_state::AuditState;
use super::{DriftStatus, PeerStatus, SessionAuditor};

impl SessionAuditor {
    /// Compares the peer's newest report with `committed`, this node's committed table in `generation`. Returns whether
    /// the tables have just been found to differ.
    pub(super) fn detect_new_mismatch_with_peer(
        &self,
        status: &mut DriftStatus,
        audit_state: &mut AuditState,
        committed: &SessionTableDigest,
        generation: u64,
    ) -> bool {
        let peer = self.site.peer();
        if status.status_of_peer(peer.as_ref()).is_none() {
            // There is no peer, or a new one: discard the previous peer's status.
            status.peer = None;
            audit_state.peer_drift_monitor = SessionTableDriftMonitor::default();
        }
        let Some(peer) = peer else {
            return false;
        };
        let known = status.peer.as_ref().map(|peer| peer.received_at);
        let latest = status_message::latest_report_if_new(&self.cluster.state, peer.id, known);
        let Some((report, received_at)) = latest else {
            return false;
        };
        let monitor = &mut audit_state.peer_drift_monitor;
        let precision = DigestTiming::InFlight;
        let installed_table_equality =
            monitor.compare_digests(committed, &report.installed, precision, received_at);
        let known = status.peer.as_ref();
        let before = known.and_then(|peer| peer.committed_table_matches);
        let contradicted_at = known.and_then(|peer| peer.last_table_mismatch_at);
        let then = self
            .cluster
            .state
            .state_checksum_at_index(report.committed.applied);
        let then = then.filter(|_| self.cluster.state.status().log_generation == generation);
        let checksum = then.map(|sum| sum.0);
        let compared = status
            .committed_table
            .matches_peer_table(&report.committed, checksum);
        let is_contradicted = compared == Some(false);
        let same_table = compared.or(before);
        let is_news = is_contradicted && before != same_table;
        if is_news {
            tracing::error!(
                applied = report.committed.applied,
                "the nodes' committed session tables differ at the same log index"
            );
        }
        status.peer = Some(PeerStatus {
            peer,
            report: Arc::new(report),
            received_at,
            installed_table_equality,
            committed_table_matches: same_table,
            last_table_mismatch_at: is_contradicted.then_some(received_at).or(contradicted_at),
        });
        is_news
    }
}
