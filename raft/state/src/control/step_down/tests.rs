//! Tests each step-down rule and the events that are ignored.

use types::NodeId;

use super::*;
use crate::cluster::Incarnation;

const NOW: Instant = Instant::START;

fn generation_rank(bootstrap_node: u8, generation: u64, commit_index: u64) -> GenerationRank {
    GenerationRank {
        cluster_generation: ClusterGeneration {
            generation,
            incarnation: Incarnation(9),
            bootstrap_node: NodeId(bootstrap_node),
        },
        commit_index,
        name: Name::from(format!("n{bootstrap_node}")),
    }
}

/// The machine of node 1 in generation 2, with commit index 5.
fn lower_ranked_node() -> StepDownMachine {
    let mine = generation_rank(1, 2, 5);
    let mut machine = StepDownMachine::new(mine.name, mine.cluster_generation, 10);
    machine.handle(Event::CommitIndex(Some(5)), NOW);
    machine
}

fn node_with_blocked_proposals() -> StepDownMachine {
    let mut machine = lower_ranked_node();
    machine.handle(Event::PeerRank(generation_rank(2, 2, 6)), NOW);
    machine.handle(Event::ProposalsDrained { committed: 5 }, NOW);
    machine
}

#[test]
fn node_steps_down_immediately_for_a_higher_generation_but_never_for_a_lower() {
    let mut machine = lower_ranked_node();
    assert_eq!(
        machine.handle(Event::PeerRank(generation_rank(2, 1, 99)), NOW),
        []
    );
    assert_eq!(
        machine.handle(Event::PeerRank(generation_rank(2, 3, 0)), NOW),
        [Action::StepDown {
            to: generation_rank(2, 3, 0).cluster_generation
        }]
    );
}

#[test]
fn lower_ranked_node_blocks_proposals_before_it_requests_to_step_down() {
    let mut machine = lower_ranked_node();
    assert_eq!(
        machine.handle(Event::PeerRank(generation_rank(2, 2, 6)), NOW),
        [Action::StopProposals]
    );
    let request = StepDownRequest {
        request_id: 10,
        rank: generation_rank(1, 2, 5),
    };
    assert_eq!(
        machine.handle(Event::ProposalsDrained { committed: 5 }, NOW),
        [Action::SendRequest(request.clone())]
    );
    // Without a reply, the node resends the request and stays frozen.
    let later = NOW + REQUEST_RESEND_INTERVAL;
    assert_eq!(machine.next_deadline(), Some(later));
    assert_eq!(
        machine.handle(Event::Tick, later),
        [Action::SendRequest(request)]
    );
    assert!(machine.are_proposals_blocked());
    let accepted = Event::ReplyReceived {
        request_id: 10,
        reply: StepDownReply::Accepted,
    };
    assert_eq!(
        machine.handle(accepted, later),
        [Action::StepDown {
            to: generation_rank(2, 2, 0).cluster_generation
        }]
    );
}

#[test]
fn node_resumes_proposals_if_in_flight_commits_raise_its_rank_above_the_peer() {
    let mut machine = lower_ranked_node();
    machine.handle(Event::PeerRank(generation_rank(2, 2, 6)), NOW);
    assert_eq!(
        machine.handle(Event::ProposalsDrained { committed: 7 }, NOW),
        [Action::ResumeProposals]
    );
}

#[test]
fn reply_to_an_earlier_step_down_request_is_ignored() {
    let mut machine = node_with_blocked_proposals();
    let stale = Event::ReplyReceived {
        request_id: 9,
        reply: StepDownReply::Accepted,
    };
    assert_eq!(machine.handle(stale, NOW), []);
    assert!(machine.are_proposals_blocked());
}

#[test]
fn node_with_blocked_proposals_replies_based_on_its_final_commit_index() {
    let mut machine = node_with_blocked_proposals();
    machine.handle(Event::CommitIndex(Some(8)), NOW);
    let request = StepDownRequest {
        request_id: 3,
        rank: generation_rank(2, 2, 6),
    };
    assert_eq!(
        machine.handle(Event::RequestReceived(request), NOW),
        [Action::SendReply {
            request_id: 3,
            reply: StepDownReply::Refused
        }]
    );
}

#[test]
fn proposals_resume_on_refusal_generation_change_or_empty_peer_store() {
    let refused = Event::ReplyReceived {
        request_id: 10,
        reply: StepDownReply::Refused,
    };
    let next = generation_rank(1, 3, 0).cluster_generation;
    for end in [
        refused,
        Event::GenerationChanged(next),
        Event::PeerStoreEmpty,
    ] {
        let mut machine = node_with_blocked_proposals();
        assert_eq!(
            machine.handle(end.clone(), NOW),
            [Action::ResumeProposals],
            "{end:?}"
        );
        assert!(!machine.are_proposals_blocked());
    }
}

#[test]
fn non_leader_has_no_rank_and_replies_retry_later() {
    let mut machine = lower_ranked_node();
    machine.handle(Event::CommitIndex(None), NOW);
    assert_eq!(machine.generation_rank(), None);
    let request = StepDownRequest {
        request_id: 3,
        rank: generation_rank(2, 2, 1),
    };
    assert_eq!(
        machine.handle(Event::RequestReceived(request), NOW),
        [Action::SendReply {
            request_id: 3,
            reply: StepDownReply::RetryLater
        }]
    );
}
