//! Closes a connection when the HA heartbeats report its link as down.
//!
//! Heartbeats detect a failed link several times faster than a request timeout, so requests move to
//! another link sooner. Without another link the connection stays open, because only heartbeats may
//! be affected.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::peers::local::Local;

/// Ready when heartbeats say that the way to `address` is dead, and not all those that lead to the same member are.
pub(super) fn dies(
    address: IpAddr,
    all: Vec<IpAddr>,
    local: &Local,
) -> impl Future<Output = ()> + Send + 'static {
    let mut dead = local.dead_ways.subscribe();
    let gives_up = move |dead: &BTreeSet<IpAddr>| {
        dead.contains(&address) && all.iter().any(|other| !dead.contains(other))
    };
    async move {
        if dead.wait_for(gives_up).await.is_err() {
            // Nobody watches them any more.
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
    async fn who_waits_for_an_answer_hears_that_the_way_is_dead() {
        let local = pair_with_witness(NodeId(1));
        let [here, there] = [1, 2].map(|last| IpAddr::from([198, 18, 0, last]));
        let (stream, mut other_end) = tokio::io::duplex(64);
        let mut stream = Cancellable::new(stream, dies(here, vec![here, there], &local));
        other_end.write_all(b"word").await.unwrap();
        let mut word = [0; 4];
        stream.read_exact(&mut word).await.unwrap();

        local.dead_ways.send_replace(BTreeSet::from([there]));
        let silence = tokio::time::timeout(Duration::from_secs(1), stream.read_u8());
        assert!(silence.await.is_err(), "it is another way");
        local.dead_ways.send_replace(BTreeSet::from([here, there]));
        let silence = tokio::time::timeout(Duration::from_secs(1), stream.read_u8());
        assert!(silence.await.is_err(), "there is no other way");

        let (answer, ()) = tokio::join!(stream.read_u8(), async {
            local.dead_ways.send_replace(BTreeSet::from([here]));
        });
        assert_eq!(answer.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        // It does not come back to life.
        local.dead_ways.send_replace(BTreeSet::new());
        assert!(stream.read_u8().await.is_err());
    }
}
