//! Fuzzes recorded Raft RPCs, unary and streamed, with and without a valid checksum.
//!
//! A rejected RPC changes nothing. An accepted one changes only what its sender may change.

use std::cell::RefCell;
use std::time::Duration;

use proto::raft::{Header, Kind, Request};
use raft::Health;
use raft::test_support::RpcFailure;
use types::NodeId;

use super::input::FuzzInput;
use crate::bad::{ObservedMemberState, ObservedRaftGroupState, RpcFixture};
use crate::memory::{A, B, W, mirror};

/// Maximum number of requests made from one fuzz input.
const MAX_REQUESTS_PER_INPUT: usize = 6;
/// Maximum increase of the Raft term by one request; see `protocol::validate_request`.
const MAX_TERM_INCREASE: u64 = 1 << 32;

thread_local! {
    /// The fuzzer and its cluster, reused across inputs and recreated after an accepted request has changed the
    /// cluster's state.
    static FUZZER: RefCell<Option<RpcFuzzer>> = const { RefCell::new(None) };
}

struct RpcFuzzer {
    fixture: RpcFixture,
    recorded_requests: Vec<(NodeId, Request)>,
}

impl RpcFuzzer {
    fn new() -> Self {
        let fixture = RpcFixture::new();
        let recorded_requests = fixture.recorded_requests();
        Self {
            fixture,
            recorded_requests,
        }
    }
}

/// Sends Raft RPCs derived from one fuzz input, and checks their effects.
pub fn run(data: &[u8]) {
    FUZZER.with_borrow_mut(|slot| {
        let fuzzer = slot.get_or_insert_with(RpcFuzzer::new);
        let mut input = FuzzInput(data);
        for _ in 0..MAX_REQUESTS_PER_INPUT {
            if input.is_empty() {
                break;
            }
            let (to, request, streamed) = fuzzer.next_mutated_request(&mut input);
            if fuzzer.send_and_detect_state_change(to, &request, streamed) {
                *slot = None;
                break;
            }
        }
    });
}

impl RpcFuzzer {
    fn next_mutated_request(&self, input: &mut FuzzInput<'_>) -> (NodeId, Request, bool) {
        let flags = input.read_u8();
        let (to, mut request) = self.recorded_requests
            [usize::from(input.read_u8()) % self.recorded_requests.len()]
        .clone();
        // Usually keep the original recipient.
        let to = match flags & 7 {
            5 => A,
            6 => B,
            7 => W,
            _ => to,
        };
        let mut header = request.header.clone().unwrap();
        let (mut kind, mut form) = (request.kind, request.form);
        match input.read_u8() % 24 {
            0 => header.cluster_id = String::from_utf8_lossy(&input.read_bytes()).into_owned(),
            1 => header.group = u32::from(input.read_u8()),
            2 => header.target = input.read_u64_favoring_edge_cases(),
            3 => header.source = input.read_u64_favoring_edge_cases(),
            4 => header.generation = input.read_u64_favoring_edge_cases(),
            5 => header.protocol = u32::from(input.read_u8()),
            6 | 7 => kind = i32::from(input.read_u8() % 9),
            8 => form = u32::from(input.read_u8() % 3),
            // Use a valid header from an arbitrary member to the recipient.
            9..=12 => {
                let from = [A, B, W][usize::from(input.read_u8()) % 3];
                if from != to {
                    header = self
                        .fixture
                        .header_between(from, to, header.group.clamp(1, 2));
                }
            }
            _ => {}
        }
        let mut payload = request.payload.to_vec();
        if flags & 0x20 != 0 {
            payload = [&[1], &*input.read_bytes()].concat();
        }
        input.mutate(&mut payload);
        if flags & 0x40 == 0 {
            let kind = Kind::try_from(kind).unwrap_or_default();
            request = mirror::request_with_encoding(&header, kind, form, payload);
        } else {
            request.header = Some(header);
            request.payload = payload.into();
            (request.kind, request.form) = (kind, form);
        }
        (to, request, flags & 0x80 != 0)
    }

    /// Sends `request` and checks its effects. Returns whether the fixture's state changed.
    fn send_and_detect_state_change(&self, to: NodeId, request: &Request, streamed: bool) -> bool {
        let fixture = &self.fixture;
        let answer = if streamed {
            fixture.send_on_stream(to, request)
        } else {
            fixture.send_request(to, request).map(drop)
        };
        let before = &fixture.states_after_setup[&to];
        match &answer {
            Err(
                RpcFailure::Refused(_) | RpcFailure::Invalid(_) | RpcFailure::Unauthenticated(_),
            ) => {
                assert_eq!(
                    fixture.observe_member(to),
                    *before,
                    "{request:?}: {answer:?}"
                );
                return false;
            }
            Ok(()) => {
                // A proposal from a witness is never accepted.
                let by_witness = request.header.as_ref().is_some_and(is_from_witness);
                assert!(
                    !by_witness || request.kind() != Kind::Propose,
                    "{request:?}"
                );
            }
            Err(RpcFailure::NotSent(_) | RpcFailure::TimedOut(_) | RpcFailure::Broken(_)) => {
                panic!("{request:?}: {answer:?}")
            }
        }
        // These requests take effect after a delay, and may affect other members.
        let (late, everybody) = match request.kind() {
            Kind::TransferLeader | Kind::Propose | Kind::Join => (true, [A, B, W]),
            Kind::Unspecified | Kind::Append | Kind::Vote | Kind::PreVote | Kind::Yield => {
                (false, [to; 3])
            }
        };
        if late {
            fixture.run_for(Duration::from_millis(400));
        }
        everybody.into_iter().any(|id| {
            let after = fixture.observe_member(id);
            assert_valid_transition(request, &fixture.states_after_setup[&id], &after);
            after != fixture.states_after_setup[&id]
        })
    }
}

fn is_from_witness(header: &Header) -> bool {
    header.source >> 32 == u64::from(W.0)
}

/// Asserts that the accepted `request` is allowed to change a member's state from `before` to `after`.
fn assert_valid_transition(
    request: &Request,
    before: &ObservedMemberState,
    after: &ObservedMemberState,
) {
    let group = request.header.as_ref().unwrap().group;
    let (touched, other) = if group == 1 {
        (
            (&before.control, &after.control),
            (&before.state, &after.state),
        )
    } else {
        (
            (&before.state, &after.state),
            (&before.control, &after.control),
        )
    };
    // The other Raft group must be unchanged, except for a possible new election.
    assert_eq!(other.0.checksum, other.1.checksum, "{request:?}");
    assert_eq!(other.0.members, other.1.members, "{request:?}");
    let (before, after) = touched;
    assert!(
        !matches!(after.health, Health::Stopped(_)),
        "{request:?}: {after:?}"
    );
    assert!(
        (before.term..=before.term.saturating_add(MAX_TERM_INCREASE)).contains(&after.term),
        "{request:?}: {after:?}"
    );
    assert!(
        after.applied_index >= before.applied_index,
        "{request:?}: {after:?}"
    );
    assert_eq!(after.generation, before.generation, "{request:?}");
    let same = |of: fn(&ObservedRaftGroupState) -> String| of(before) == of(after);
    let committed = same(|look| format!("{:?} {:?}", look.checksum, look.members));
    match request.kind() {
        // These requests may commit entries, which advances the applied index.
        Kind::Append | Kind::Propose | Kind::Join | Kind::TransferLeader => {
            assert!(
                committed
                    || after.applied_index > before.applied_index
                    || request.kind() == Kind::Append
            );
        }
        Kind::Vote => assert!(committed, "{request:?}: {after:?}"),
        Kind::PreVote | Kind::Yield | Kind::Unspecified => {
            assert_eq!(before, after, "{request:?}");
        }
    }
}
