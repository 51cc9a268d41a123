//! Fuzzes hello requests. None may change state or disclose information to a non-member.

use std::cell::RefCell;

use prost::Message;
use proto::raft::HelloRequest;
use raft::test_support::{PROTOCOL_VERSION, RpcFailure};

use super::input::FuzzInput;
use crate::bad::RpcFixture;
use crate::memory::{A, B, W};

/// Maximum number of requests made from one fuzz input.
const MAX_REQUESTS_PER_INPUT: usize = 6;

thread_local! {
    static FIXTURE: RefCell<Option<RpcFixture>> = const { RefCell::new(None) };
}

/// Sends hello requests derived from one fuzz input, and checks the replies.
pub fn run(data: &[u8]) {
    FIXTURE.with_borrow_mut(|slot| {
        let fixture = slot.get_or_insert_with(RpcFixture::new);
        let mut input = FuzzInput(data);
        for _ in 0..MAX_REQUESTS_PER_INPUT {
            if input.is_empty() {
                break;
            }
            send_hello(fixture, &mut input);
        }
    });
}

fn send_hello(fixture: &RpcFixture, input: &mut FuzzInput<'_>) {
    let flags = input.read_u8();
    let members = [A, B, W];
    let to = members[usize::from(flags & 3) % 3];
    let from = members[usize::from(flags >> 2 & 3) % 3];
    let mut greeting = HelloRequest {
        cluster_id: "memory".to_owned(),
        node: u32::from(to.0),
        notice_seen: (flags & 0x10 != 0).then(|| input.read_u64_favoring_edge_cases()),
        source: u32::from(from.0),
        protocol: PROTOCOL_VERSION,
        allows_quiet: flags & 0x20 != 0,
        notice_number: u64::from(flags >> 6),
        notice: vec![flags].into(),
    };
    match input.read_u8() % 8 {
        0 => greeting.cluster_id = String::from_utf8_lossy(&input.read_bytes()).into_owned(),
        1 => {
            greeting.node = u32::try_from(input.read_u64_favoring_edge_cases()).unwrap_or(u32::MAX);
        }
        2 => {
            greeting.source =
                u32::try_from(input.read_u64_favoring_edge_cases()).unwrap_or(u32::MAX);
        }
        3 => greeting.protocol = u32::from(input.read_u8()),
        _ => {}
    }
    let mut bytes = greeting.encode_to_vec();
    input.mutate(&mut bytes);
    let Ok(request) = HelloRequest::decode(&*bytes) else {
        return;
    };
    let reply = fixture.server(to).handle_hello(&request);
    let is_member = members.iter().any(|id| u32::from(id.0) == request.source);
    match reply {
        Ok(reply) => {
            assert_eq!(request.cluster_id, "memory", "{request:?}");
            assert_eq!(request.node, u32::from(to.0), "{request:?}");
            assert!(
                is_member && request.protocol >= PROTOCOL_VERSION,
                "{request:?}"
            );
            assert_eq!(reply.node, u32::from(to.0), "{request:?}");
            assert!(reply.dismissal.is_none(), "{request:?}: {reply:?}");
        }
        Err(RpcFailure::Refused(_) | RpcFailure::Unauthenticated(_)) => {}
        Err(failure) => panic!("{request:?}: {failure:?}"),
    }
    assert_eq!(
        fixture.observe_member(to),
        fixture.states_after_setup[&to],
        "{request:?}"
    );
}
