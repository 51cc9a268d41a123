//! Fuzzes step-down offers to a leader, including forged senders.
//!
//! The leader is unaffected unless it replies that the sender ranks higher, which requires a genuine sender in another
//! cluster generation.

use std::cell::RefCell;

use proto::raft::Kind;
use raft::test_support::RpcFailure;
use raft_state::step_down::{StepDownReply, StepDownRequest};
use raft_state::{ClusterGeneration, GenerationRank};
use types::Name;

use super::input::FuzzInput;
use crate::bad::{FOLLOWER, LEADER, RpcFixture};
use crate::memory::mirror;

thread_local! {
    /// The cluster under test. It is reused across inputs, and recreated after a step-down offer with a higher rank
    /// than the leader's, which may make the leader give up its log.
    static FIXTURE: RefCell<Option<RpcFixture>> = const { RefCell::new(None) };
}

/// Derives a step-down offer from one fuzz input, sends it and checks its effects. With such an offer, a node proposes
/// to give up its log after both nodes forced quorum.
pub fn run(data: &[u8]) {
    FIXTURE.with_borrow_mut(|slot| {
        if fuzz_step_down_and_check_outranked(
            slot.get_or_insert_with(RpcFixture::new),
            &mut FuzzInput(data),
        ) {
            *slot = None;
        }
    });
}

/// Sends a mutated step-down offer to the leader and checks its effects. Returns whether the leader was outranked and
/// may step down.
fn fuzz_step_down_and_check_outranked(fixture: &RpcFixture, input: &mut FuzzInput<'_>) -> bool {
    let flags = input.read_u8();
    let mut header = fixture.header_between(FOLLOWER, LEADER, 1);
    let mut yield_request = StepDownRequest {
        request_id: input.read_u64_favoring_edge_cases(),
        rank: GenerationRank {
            cluster_generation: ClusterGeneration::from_wire(header.generation).unwrap(),
            commit_index: input.read_u64_favoring_edge_cases(),
            name: Name::from(format!("node-{FOLLOWER}").as_str()),
        },
    };
    match input.read_u8() % 8 {
        0 => yield_request.rank.name = Name::from("node-1"),
        1 => yield_request.rank.name = String::from_utf8_lossy(&input.read_bytes()).as_ref().into(),
        // Use another cluster generation, with or without a matching header.
        2 | 3 => {
            let wire = input.read_u64_favoring_edge_cases();
            if let Some(cluster_generation) = ClusterGeneration::from_wire(wire) {
                yield_request.rank.cluster_generation = cluster_generation;
                header.generation = if flags & 1 == 0 {
                    wire
                } else {
                    header.generation
                };
            }
        }
        4 => header.target = input.read_u64_favoring_edge_cases(),
        5 => header.source = input.read_u64_favoring_edge_cases(),
        _ => {}
    }
    let mut payload = mirror::encode_payload(&yield_request);
    if flags & 2 != 0 {
        input.mutate(&mut payload);
    }
    let true_payload = flags & 2 == 0;
    let generation = header.generation;
    let request = mirror::checksummed_request(&header, Kind::Yield, payload);
    let own = fixture.header_between(FOLLOWER, LEADER, 1).generation;
    match fixture.send_request(LEADER, &request) {
        Ok(reply) if mirror::decode_payload::<StepDownReply>(&reply) == StepDownReply::Refused => {
            assert_ne!(generation, own, "{yield_request:?}");
            // The sender is a node, which may be twice as far ahead as a witness.
            let reach = ClusterGeneration::from_wire(own).unwrap().generation
                + 2 * ClusterGeneration::MAX_GENERATIONS_PEER_IS_AHEAD;
            let named = ClusterGeneration::from_wire(generation).unwrap().generation;
            assert!(named <= reach, "{yield_request:?}");
            assert!(!true_payload || yield_request.rank.name.as_str() == "node-1");
            return true;
        }
        Ok(_)
        | Err(RpcFailure::Refused(_) | RpcFailure::Invalid(_) | RpcFailure::Unauthenticated(_)) => {
        }
        Err(other) => panic!("{yield_request:?}: {other:?}"),
    }
    assert_eq!(
        fixture.observe_member(LEADER),
        fixture.states_after_setup[&LEADER],
        "{yield_request:?}"
    );
    false
}
