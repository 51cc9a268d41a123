//! Fuzzes join and certificate requests. A rejected one changes nothing; an accepted one has the
//! right secret, key and name.

use std::cell::RefCell;

use prost::Message;
use proto::raft::{JoinRequest, RenewRequest};
use types::NodeId;

use super::input::FuzzInput;
use crate::bad::join_fixture::{JoinFixture, WITNESS_NAME};

thread_local! {
    /// The cluster under test, reused across fuzz inputs because a member that has joined may repeat its request.
    static FIXTURE: RefCell<Option<JoinFixture>> = const { RefCell::new(None) };
}

/// Sends a join or certificate renewal request derived from one fuzz input, and checks the result.
pub fn run(data: &[u8]) {
    FIXTURE.with_borrow_mut(|slot| {
        let fixture = slot.get_or_insert_with(JoinFixture::new);
        let mut input = FuzzInput(data);
        let flags = input.read_u8();
        let changed = if flags & 1 == 0 {
            try_fuzzed_join(fixture, flags, &mut input)
        } else {
            try_fuzzed_certificate_renewal(fixture, flags, &mut input)
        };
        if changed {
            fixture.record_expected_control_state();
        }
    });
}

/// Sends a mutated join request and checks the result. Returns whether it was accepted.
fn try_fuzzed_join(fixture: &JoinFixture, flags: u8, input: &mut FuzzInput<'_>) -> bool {
    let base = if flags & 2 == 0 {
        &fixture.valid_request
    } else {
        &fixture.request_with_used_token
    };
    let mut request = base.clone();
    let text =
        |input: &mut FuzzInput<'_>| String::from_utf8_lossy(&input.read_bytes()).into_owned();
    match input.read_u8() % 16 {
        0 => request.cluster_id = text(input),
        1 => request.protocol = u32::from(input.read_u8()),
        2 => request.software = text(input),
        3 => request.secret = input.read_bytes().into(),
        4 => request.name = text(input),
        5 => request.addresses.push(text(input)),
        6 => request.addresses = vec![text(input)],
        7 => request.public_key = fixture.valid_renewal_request.public_key.clone(),
        8 => request.secret = fixture.secrets.expired.to_bytes().into(),
        9 => request.secret = fixture.secrets.used.to_bytes().into(),
        10 => request.name = text(input).repeat(usize::from(input.read_u8())),
        11 => request.addresses = vec![text(input); usize::from(input.read_u8())],
        12 => request.public_key = mutated(&request.public_key, input).into(),
        13 => request.signature = mutated(&request.signature, input).into(),
        _ => {}
    }
    let mut bytes = request.encode_to_vec();
    if flags & 4 != 0 {
        input.mutate(&mut bytes);
    }
    let Ok(request) = JoinRequest::decode(&*bytes) else {
        return false;
    };
    match fixture.join(request.clone()) {
        Err(failure) => {
            let after = fixture.control_state_summary();
            let expected = &fixture.expected_control_state;
            assert_eq!(&after, expected, "{failure}: {request:?}");
            assert!(failure.to_string().len() < 400, "{failure}");
            assert!(!failure.to_string().contains(char::is_control), "{failure}");
            false
        }
        Ok(reply) => {
            let issued = [&fixture.valid_request, &fixture.request_with_used_token];
            let owner = issued.iter().find(|owner| owner.secret == request.secret);
            let owner = owner.expect("an accepted secret must have been issued");
            assert_eq!(request.public_key, owner.public_key);
            assert_eq!(request.name, WITNESS_NAME);
            assert_eq!(request.cluster_id, "memory");
            assert!((1..=4).contains(&request.addresses.len()));
            assert_eq!(reply.id, 3);
            true
        }
    }
}

fn mutated(original: &[u8], input: &mut FuzzInput<'_>) -> Vec<u8> {
    let mut bytes = original.to_vec();
    input.mutate(&mut bytes);
    bytes
}

/// Sends a mutated certificate renewal request and checks the result. Returns whether a certificate was issued.
fn try_fuzzed_certificate_renewal(
    fixture: &JoinFixture,
    flags: u8,
    input: &mut FuzzInput<'_>,
) -> bool {
    let mut request = fixture.valid_renewal_request.clone();
    match input.read_u8() % 4 {
        0 => request.cluster_id = String::from_utf8_lossy(&input.read_bytes()).into_owned(),
        1 => request.public_key = fixture.valid_request.public_key.clone(),
        2 => request.signature = fixture.valid_request.signature.clone(),
        _ => {}
    }
    let mut bytes = request.encode_to_vec();
    if flags & 4 != 0 {
        input.mutate(&mut bytes);
    }
    let Ok(request) = RenewRequest::decode(&*bytes) else {
        return false;
    };
    let id = NodeId(if flags & 8 == 0 { 2 } else { input.read_u8() });
    if let Err(failure) = fixture.renew_certificate(id, request.clone()) {
        assert_eq!(
            fixture.control_state_summary(),
            fixture.expected_control_state,
            "{failure}: {request:?}"
        );
        return false;
    }
    assert_eq!(id, NodeId(2));
    assert_eq!(request.cluster_id, "memory");
    assert_eq!(request.public_key, fixture.valid_renewal_request.public_key);
    true
}
