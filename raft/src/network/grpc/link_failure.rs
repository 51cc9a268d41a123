//! Closes a connection when the HA heartbeats report its link as down.
//!
//! Heartbeats detect a failed link several times faster than a request timeout, so requests move to another link
//! sooner. Without another link the connection stays open, because only heartbeats may be affected.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::peers::local::LocalState;

/// Completes when the HA heartbeats report `address` as unreachable while another of the member's addresses is still
/// reachable.
pub(super) fn wait_for_link_failure(
    address: IpAddr,
    member_ips: Vec<IpAddr>,
    local: &LocalState,
) -> impl Future<Output = ()> + Send + use<> {
    let mut dead = local.unreachable_addresses.subscribe();
    let should_close = move |dead: &BTreeSet<IpAddr>| {
        dead.contains(&address) && member_ips.iter().any(|other| !dead.contains(other))
    };
    async move {
        if dead.wait_for(should_close).await.is_err() {
            // The sender is gone, so no link failure can be reported any more.
            std::future::pending::<()>().await;
        }
        tracing::info!(event = "dead-way", %address, "moving a connection to another HA link");
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use types::NodeId;

    use super::*;
    use crate::network::grpc::cancellable::Cancellable;
    use crate::peers::local::tests::pair_with_witness;

    #[tokio::test(start_paused = true)]
    async fn pending_read_is_aborted_when_its_link_fails_and_another_link_is_up() {
        let local = pair_with_witness(NodeId(1));
        let [used, spare] = [1, 2].map(|last| IpAddr::from([198, 18, 0, last]));
        let (stream, mut other_end) = tokio::io::duplex(64);
        let mut stream = Cancellable::new(
            stream,
            wait_for_link_failure(used, vec![used, spare], &local),
        );
        other_end.write_all(b"word").await.unwrap();
        let mut word = [0; 4];
        stream.read_exact(&mut word).await.unwrap();

        local.unreachable_addresses.send(BTreeSet::from([spare]));
        let silence = tokio::time::timeout(Duration::from_secs(1), stream.read_u8());
        assert!(silence.await.is_err(), "a different link failed");
        local
            .unreachable_addresses
            .send(BTreeSet::from([used, spare]));
        let silence = tokio::time::timeout(Duration::from_secs(1), stream.read_u8());
        assert!(silence.await.is_err(), "no other link is up");

        let (answer, ()) = tokio::join!(stream.read_u8(), async {
            local.unreachable_addresses.send(BTreeSet::from([used]));
        });
        assert_eq!(answer.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        // The connection stays closed when the link recovers.
        local.unreachable_addresses.send(BTreeSet::new());
        assert!(stream.read_u8().await.is_err());
    }
}
