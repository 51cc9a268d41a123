//! A witness whose store may come from a backup does not vote until a node confirms that the store is current, because
//! it may have lost votes and acknowledgements.

use proto::raft::{Kind, Request};
use raft::Health;

use crate::memory::{A, B, MemoryCluster, RecordedMessage, W, eventually, virtual_time_runtime};

/// A recorded control group vote or pre-vote request from B to the witness.
fn recorded_vote_request(trio: &MemoryCluster) -> Option<Request> {
    let recorded = trio.network.recorded_messages();
    recorded.into_iter().find_map(|(from, to, carried)| {
        let RecordedMessage::UnaryCall(request) = carried else {
            return None;
        };
        let asks = matches!(request.kind(), Kind::Vote | Kind::PreVote);
        let of_control = request.header.as_ref().unwrap().group == 1;
        (asks && of_control && (from, to) == (B, W)).then_some(request)
    })
}

#[test]
fn restored_witness_votes_only_after_a_node_confirms_its_store_is_current() {
    virtual_time_runtime().block_on(async {
        let mut trio = MemoryCluster::new()
            .start_and_wait_until_all_are_voters()
            .await;
        let older = trio.copy_store_and_incarnation(W);
        trio.network.start_recording();
        trio.kill(A).await;
        trio.kill(W).await;
        eventually("B asks for the witness's vote", || {
            recorded_vote_request(&trio).is_some()
        })
        .await;
        let vote_request = recorded_vote_request(&trio).unwrap();
        trio.kill(B).await;

        trio.restore(W, older);
        trio.start(W).await;
        eventually("the witness has what is on its disk", || {
            trio.cluster(W).control.status().last_log_index > 0
        })
        .await;
        let refused = trio
            .server(W)
            .handle_request(vote_request)
            .await
            .unwrap_err();
        assert!(
            refused
                .to_string()
                .contains("verified that its store is current"),
            "{refused}"
        );

        trio.start(B).await;
        eventually("B leads with the witness's vote", || {
            let status = trio.cluster(B).control.status();
            status.leader == Some(B) && status.health == Health::Ok
        })
        .await;
    });
}
