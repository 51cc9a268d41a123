//! Carries the changes of the DHCP lease table to the peer.

use std::time::Duration;

use context::Setup;
use context::peer::replicator::{ExchangeOutcome, ReplicationStream};
use context::peer::{PeerCall, PeerClient};
use runtime::watch;

const LEASES: PeerCall<dhcp::LeaseUpdate, Option<dhcp::Acknowledgement>> = PeerCall::new(6);
/// The time limit for the peer to store a lease update on its disk, which delays the DHCPACK.
const LEASE_UPDATE_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval between lease updates without changes. The peer removes expired bindings only when it receives an
/// update, even an empty one.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

struct DhcpLeaseReplication {
    leases: dhcp::Handle,
    is_enabled: watch::Receiver<bool>,
    peer: PeerClient,
}

pub(super) fn start(setup: &mut Setup<'_>, leases: &dhcp::Handle) {
    setup
        .peer_handlers
        .serve(LEASES, leases, |leases, update| async move {
            Some(leases.merge_peer_lease_update(&update).await)
        });
    setup.stream(DhcpLeaseReplication {
        leases: leases.clone(),
        is_enabled: leases.watch_lease_replication_enabled(),
        peer: setup.node.peer.clone(),
    });
}

impl ReplicationStream for DhcpLeaseReplication {
    const ACTOR_NAME: &'static str = "lease replication";
    const METRIC_LABEL: &'static str = "dhcp-leases";
    /// No minimum time between lease exchanges, because DHCPACKs wait for them.
    const MIN_EXCHANGE_INTERVAL: Duration = Duration::ZERO;

    fn refresh_interval(&self) -> Option<Duration> {
        self.is_enabled.get().then_some(REFRESH_INTERVAL)
    }

    async fn changed(&mut self) -> Result<(), watch::Closed> {
        self.is_enabled.changed().await
    }

    async fn exchange(&mut self) -> ExchangeOutcome {
        let Some(update) = self.leases.next_update_for_peer().await else {
            return ExchangeOutcome::Failed;
        };

        let reply = self.peer.call(LEASES, update, LEASE_UPDATE_TIMEOUT).await;
        let answer = reply.ok().flatten();
        match (
            answer.is_some(),
            self.leases.report_peer_lease_ack(answer).await,
        ) {
            (false, _) => ExchangeOutcome::Failed,
            (true, false) => ExchangeOutcome::Partial,
            (true, true) => ExchangeOutcome::Complete,
        }
    }

    async fn peer_lost(&mut self) {
        self.leases.report_peer_lease_ack(None).await;
    }
}
