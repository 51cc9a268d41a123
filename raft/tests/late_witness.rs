//! A witness starts for the first time under a leader that is missing from its member list.

use raft::MemberKind;

use crate::machines::{A, init_cluster, join_new_machine};
use crate::support::eventually;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witness_becomes_a_voter_under_a_leader_missing_from_its_member_list() {
    let mut a = init_cluster("west", "a");
    a.start().await;
    a.wait_for_member_list().await;
    let mut w = join_new_machine(&a.create_join_token(MemberKind::Witness).await, "w")
        .await
        .unwrap();
    let mut b = join_new_machine(&a.create_join_token(MemberKind::Node).await, "b")
        .await
        .unwrap();
    b.start().await;
    let votes = |machine: &crate::machines::Machine| machine.cluster().control.has_caught_up();
    eventually("b votes", || votes(&b)).await;

    // Forcing quorum on b makes it the leader of both groups.
    a.stop().await;
    let control = &b.cluster().control;
    eventually("there is no quorum", || {
        control.status().health == raft::Health::NoQuorum
    })
    .await;
    let reason = raft_state::ForcedQuorumReason::Operator;
    let cluster_generation = control
        .force_quorum(reason, "uid 0".to_owned())
        .await
        .unwrap();
    a.start().await;
    eventually("a follows b", || {
        a.cluster().control.cluster_generation().cluster_generation == Some(cluster_generation)
            && votes(&a)
    })
    .await;

    w.start().await;
    w.wait_for_voters(&[A, w.id, b.id]).await;
}
