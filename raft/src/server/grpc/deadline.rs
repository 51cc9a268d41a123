//! Limits the duration of connections from non-members.
//!
//! Joining, or learning of a removal, takes seconds. A longer connection would hold a slot that the
//! next join needs.

use std::sync::Arc;
use std::time::Duration;

use raft_state::CertificateRecord;
use rustls::pki_types::CertificateDer;

use crate::network::grpc::tls::identify;
use crate::peers::local::Local;

/// Longer than a newcomer waits for its answer.
const VISIT: Duration = Duration::from_secs(15);

/// The credentials that a client presented.
pub(super) struct ClientIdentity {
    local: Arc<Local>,
    shown: Option<CertificateRecord>,
}

impl ClientIdentity {
    pub(super) fn new(local: Arc<Local>, chain: &[CertificateDer<'_>]) -> Self {
        Self {
            shown: identify(&local, chain),
            local,
        }
    }

    /// Whether it is a member, as far as certificates tell.
    pub(super) fn is_known(&self) -> bool {
        let view = self.local.roster.now();
        self.shown.is_some_and(|shown| view.knows(shown))
    }

    /// Ready when it has been here for too long, or is a member no more. A newcomer may have become one meanwhile.
    pub(super) async fn overstays(self) {
        let mut roster = self.local.roster.watch();
        tokio::time::sleep(VISIT).await;
        while self.is_known() {
            if roster.changed().await.is_err() {
                // Nobody is let go any more.
                std::future::pending::<()>().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use types::{Fingerprint, NodeId};

    use super::*;
    use crate::peers::local::tests::pair_with_witness;

    #[tokio::test(start_paused = true)]
    async fn who_shows_nothing_has_to_go_in_the_end() {
        let local = Arc::new(pair_with_witness(NodeId(1)));
        let visitor = ClientIdentity::new(local, &[]);
        let stay = tokio::time::timeout(VISIT * 2, visitor.overstays());
        assert!(stay.await.is_ok());

        // As long as there is no list, every certificate of the authority is known.
        let member = ClientIdentity {
            local: Arc::new(pair_with_witness(NodeId(1))),
            shown: Some(CertificateRecord {
                fingerprint: Fingerprint([7; 32]),
                until_unix_s: 9,
            }),
        };
        assert!(member.is_known());
        let stay = tokio::time::timeout(VISIT * 2, member.overstays());
        assert!(stay.await.is_err(), "a member may stay");
    }
}
