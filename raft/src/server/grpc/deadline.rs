//! Limits the duration of connections from non-members.
//!
//! Joining, or learning of a removal, takes seconds. A longer connection would hold a slot that the next join needs.

use std::sync::Arc;
use std::time::Duration;

use raft_state::CertificateRecord;
use rustls::pki_types::CertificateDer;

use crate::network::grpc::tls::certificate_record_of_chain;
use crate::peers::local::LocalState;

/// The lifetime limit of a non-member's connection. It exceeds the timeout of a join request.
const NON_MEMBER_CONNECTION_LIFETIME: Duration = Duration::from_secs(15);

pub(super) struct ClientIdentity {
    local: Arc<LocalState>,
    certificate: Option<CertificateRecord>,
}

impl ClientIdentity {
    pub(super) fn new(local: Arc<LocalState>, chain: &[CertificateDer<'_>]) -> Self {
        Self {
            certificate: certificate_record_of_chain(&local, chain),
            local,
        }
    }

    /// Whether the member list accepts the client's certificate.
    pub(super) fn is_member(&self) -> bool {
        let view = self.local.member_list.current();
        self.certificate
            .is_some_and(|presented| view.accepts_certificate(presented))
    }

    /// Completes once `NON_MEMBER_CONNECTION_LIFETIME` has passed and the client is not a member. A joining client may become one
    /// meanwhile, and a member may be removed later.
    pub(super) async fn wait_until_connection_expires(self) {
        let mut roster = self.local.member_list.watch();
        tokio::time::sleep(NON_MEMBER_CONNECTION_LIFETIME).await;
        while self.is_member() {
            if roster.changed().await.is_err() {
                // The member list can no longer change, so the connection never expires.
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
    async fn connection_without_a_member_certificate_expires() {
        let local = Arc::new(pair_with_witness(NodeId(1)));
        let client = ClientIdentity::new(local, &[]);
        let stay = tokio::time::timeout(
            NON_MEMBER_CONNECTION_LIFETIME * 2,
            client.wait_until_connection_expires(),
        );
        assert!(stay.await.is_ok());

        // Until a member list is committed, every certificate from the CA is accepted.
        let member = ClientIdentity {
            local: Arc::new(pair_with_witness(NodeId(1))),
            certificate: Some(CertificateRecord {
                fingerprint: Fingerprint([7; 32]),
                expires_unix_s: 9,
            }),
        };
        assert!(member.is_member());
        let stay = tokio::time::timeout(
            NON_MEMBER_CONNECTION_LIFETIME * 2,
            member.wait_until_connection_expires(),
        );
        assert!(stay.await.is_err(), "a member may stay");
    }
}
