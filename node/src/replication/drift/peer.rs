//! Compares the digests that the peer reports once a second with the local ones.

use std::sync::Arc;

use ha::drift::{Monitor, Precision};
use types::Digest;

use super::audit_state::AuditState;
use super::{Auditor, DriftStatus, PeerStatus};
use crate::peer::status_message;

impl Auditor {
    /// Takes in what has come; `agreed` is the agreed table of this node in that `generation`. Says whether the other one's has
    /// just turned out to be another.
    pub(super) fn hear_peer(
        &self,
        status: &mut DriftStatus,
        memory: &mut AuditState,
        agreed: &Digest,
        generation: u64,
    ) -> bool {
        let peer = self.site.peer();
        if status.of(peer.as_ref()).is_none() {
            // There is none, or it is a newcomer: what another one said is nothing to go by.
            status.peer = None;
            memory.peers = Monitor::default();
        }
        let Some(peer) = peer else {
            return false;
        };
        let known = status.peer.as_ref().map(|peer| peer.at);
        let Some((report, at)) = status_message::news(&self.cluster.state, peer.id, known) else {
            return false;
        };
        let equality = memory
            .peers
            .look(agreed, &report.programmed, Precision::InMotion, at);
        let known = status.peer.as_ref();
        let before = known.and_then(|peer| peer.agrees);
        let contradicted_at = known.and_then(|peer| peer.contradicted_at);
        let then = self.cluster.state.checksum_at(report.agreed.applied);
        let then = then.filter(|_| self.cluster.state.status().generation == generation);
        let compared = status
            .agreed
            .is_that_of(&report.agreed, then.map(|sum| sum.0));
        let is_contradicted = compared == Some(false);
        let same_table = compared.or(before);
        let is_news = is_contradicted && before != same_table;
        if is_news {
            tracing::error!(
                applied = report.agreed.applied,
                "the nodes' committed session tables differ at the same log index"
            );
        }
        status.peer = Some(PeerStatus {
            peer,
            report: Arc::new(report),
            at,
            equality,
            agrees: same_table,
            contradicted_at: is_contradicted.then_some(at).or(contradicted_at),
        });
        is_news
    }
}
