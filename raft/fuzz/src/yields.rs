//! Fuzzes yield requests to a leader, including forged senders.
//!
//! The leader is unaffected unless it replies that the sender ranks higher, which requires a
//! genuine sender in another lineage.

use std::cell::RefCell;

use proto::raft::Kind;
use raft::test_support::RpcFailure;
use raft_state::step_down::{StepDownReply, StepDownRequest};
use raft_state::{ClusterGeneration, GenerationRank};
use types::Name;

use super::input::Input;
use crate::bad::{FOLLOWER, LEADER, RpcFixture};
use crate::memory::mirror;

thread_local! {
    /// Reused across inputs, and recreated after a sender has outranked the leader.
    static FIXTURE: RefCell<Option<RpcFixture>> = const { RefCell::new(None) };
}

/// Runs the fuzz target on one input.
pub fn run(data: &[u8]) {
    FIXTURE.with_borrow_mut(|slot| {
        if send_and_check(slot.get_or_insert_with(RpcFixture::new), &mut Input(data)) {
            *slot = None;
        }
    });
}

/// Sends a mutated yield request and checks its effects. Returns whether the leader was outranked and may step down.
fn send_and_check(fixture: &RpcFixture, input: &mut Input<'_>) -> bool {
    let flags = input.byte();
    let mut header = fixture.header_between(FOLLOWER, LEADER, 1);
    let mut yield_request = StepDownRequest {
        request_id: input.number(),
        rank: GenerationRank {
            cluster_generation: ClusterGeneration::from_wire(header.generation).unwrap(),
            committed: input.number(),
            name: Name::from(format!("node-{FOLLOWER}").as_str()),
        },
    };
    match input.byte() % 8 {
        0 => yield_request.rank.name = Name::from("node-1"),
        1 => yield_request.rank.name = String::from_utf8_lossy(&input.bytes()).as_ref().into(),
        // Use another cluster generation, with or without a matching header.
        2 | 3 => {
            let wire = input.number();
            if let Some(cluster_generation) = ClusterGeneration::from_wire(wire) {
                yield_request.rank.cluster_generation = cluster_generation;
                header.generation = if flags & 1 == 0 {
                    wire
                } else {
                    header.generation
                };
            }
        }
        4 => header.target = input.number(),
        5 => header.source = input.number(),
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
            let reach =
                ClusterGeneration::from_wire(own).unwrap().generation + ClusterGeneration::MAX_JUMP;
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
        fixture.observe(LEADER),
        fixture.before[&LEADER],
        "{yield_request:?}"
    );
    false
}
