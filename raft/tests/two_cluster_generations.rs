//! Both nodes have forced quorum, and a returning witness reaches both.

use std::time::Duration;

use raft::{Health, MemberRole};
use raft_state::{ControlCommand, ForcedQuorumReason};

use crate::memory::{A, B, MemoryCluster, W, eventually, virtual_time_runtime};
use crate::support::set_config_command;

#[test]
fn witness_joins_one_of_two_cluster_generations_and_the_cluster_reunites() {
    virtual_time_runtime().block_on(async {
        let mut trio = MemoryCluster::new()
            .start_and_wait_until_all_are_voters()
            .await;
        trio.kill(W).await;
        trio.network.partition(&[[A, B]]);
        for (node, text) in [(A, "by A alone"), (B, "by B alone")] {
            let control = trio.cluster(node).control.clone();
            eventually("there is no quorum", || {
                control.status().health == Health::NoQuorum
            })
            .await;
            let alone = control.force_quorum(ForcedQuorumReason::Operator, "uid 0".to_owned());
            alone.await.unwrap();
            control.propose(set_config_command(0, text)).await.unwrap();
        }

        // Add latency, so that the witness sees both generations before either has added it.
        trio.network.set_latency(W, Duration::from_millis(30));
        trio.start(W).await;
        eventually("one of the nodes has added the witness", || {
            [A, B].iter().any(|node| {
                let status = trio.cluster(*node).control.status();
                let witness = status.member(W);
                witness.is_some_and(|member| member.role == MemberRole::Voter)
            })
        })
        .await;

        trio.network.set_latency(W, Duration::ZERO);
        trio.network.partition(&[]);
        trio.wait_until_all_vote().await;
        eventually("one configuration runs, and the other one is kept", || {
            let states = [A, B].map(|node| trio.cluster(node).control.state());
            let [a, b] = &states;
            a.config() == b.config() && states.iter().all(|state| state.candidates().len() == 1)
        })
        .await;
    });
}

#[test]
fn port_blocks_granted_on_both_sides_of_a_split_are_merged() {
    // With 70 of the 110 blocks each, the grants overlap.
    for count in [8, 70] {
        virtual_time_runtime().block_on(async {
            let address = [203, 0, 113, 1].into();
            let mut trio = MemoryCluster::new()
                .start_and_wait_until_all_are_voters()
                .await;
            trio.kill(W).await;
            trio.network.partition(&[[A, B]]);
            let mut granted = Vec::new();
            for node in [A, B] {
                let control = &trio.cluster(node).control;
                eventually("there is no quorum", || {
                    control.status().health == Health::NoQuorum
                })
                .await;
                control
                    .force_quorum(ForcedQuorumReason::Operator, "uid 0".to_owned())
                    .await
                    .unwrap();
                let claim = ControlCommand::ClaimPortBlocks {
                    node,
                    address,
                    known_block_count: 0,
                    count,
                };
                control.propose(claim).await.unwrap();
                granted.push((node, control.state().granted_port_blocks(node, address)));
            }
            trio.network.partition(&[]);
            eventually("each block belongs to one node that had it", || {
                let [a, b] = [A, B].map(|node| trio.cluster(node).control.state());
                let kept = granted.iter().flat_map(|(node, before)| {
                    a.granted_port_blocks(*node, address)
                        .into_iter()
                        .filter(|block| before.contains(block))
                });
                a.port_blocks() == b.port_blocks()
                    && kept.count() == usize::from(2 * count).min(110)
            })
            .await;
        });
    }
}
