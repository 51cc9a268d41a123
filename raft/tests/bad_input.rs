//! Invalid input is answered or rejected, and never changes committed state.
//!
//! A corrupted message is rejected from any sender. An intact but invalid one is rejected by the rule that it breaks.
//! `protocol::validate_request` describes what an authenticated member can still do.

use proptest::collection::vec;
use proptest::prelude::*;
use prost::Message;
use proto::raft::{Header, HelloRequest, Kind, Request};
use raft::test_support::RpcFailure;
use raft_state::step_down::{StepDownReply, StepDownRequest};
use raft_state::{ClusterGeneration, GenerationRank, Incarnation};
use types::{Name, NodeId};

use crate::bad::{
    FOLLOWER, LEADER, RpcDefect, RpcFixture, any_corruption, any_rpc_defect, deterministic_runner,
};
use crate::memory::mirror::{
    self, AppendRequest, EntryPayload, LeaderId, LogEntry, LogId, VoteRequest,
};
use crate::memory::{A, B, W};

#[test]
fn random_bytes_do_not_change_raft_state() {
    let fixture = RpcFixture::new();
    let input = (0..6_usize, 0..8_i32, vec(any::<u8>(), 0..300));
    deterministic_runner(60)
        .run(&input, |(seed, kind, noise)| {
            for target in [A, B, W] {
                // Send the bytes as a whole message, on a stream, and as a payload with a valid checksum.
                if let Ok(request) = Request::decode(&*noise) {
                    fixture.assert_refused(target, &request);
                }
                let header = fixture.valid_header(target, seed);
                let kind = Kind::try_from(kind).unwrap();
                let versioned = [&[1], &*noise].concat();
                for payload in [noise.clone(), versioned] {
                    fixture.assert_has_no_effect(
                        target,
                        &mirror::checksummed_request(&header, kind, payload),
                    );
                }
            }
            Ok(())
        })
        .unwrap();
    fixture.assert_cluster_still_commits();
}

#[test]
fn corrupted_messages_from_real_members_are_refused() {
    let fixture = RpcFixture::new();
    let recorded = fixture.recorded_requests();
    assert!(recorded.len() > 10, "{} messages", recorded.len());
    deterministic_runner(400)
        .run(&any_corruption(recorded.len()), |damage| {
            let (to, original) = &recorded[damage.message_index];
            let other = &recorded[damage.spliced_message_index % recorded.len()].1;
            let bytes = damage.apply(&original.encode_to_vec(), &other.encode_to_vec());
            if let Ok(request) = Request::decode(&*bytes)
                && request != *original
                && request != *other
            {
                fixture.assert_refused(*to, &request);
            }
            Ok(())
        })
        .unwrap();
    fixture.assert_cluster_still_commits();
}

#[test]
fn protocol_violations_with_valid_checksums_are_refused_with_the_reason() {
    let fixture = RpcFixture::new();
    deterministic_runner(120)
        .run(&any_rpc_defect(), |defect| {
            for target in [FOLLOWER, W] {
                for group in [1, 2] {
                    let Some((request, reason)) = fixture.defective_request(target, group, &defect)
                    else {
                        continue;
                    };
                    let refusal = fixture.assert_refused(target, &request);
                    let RpcFailure::Invalid(message) = &refusal else {
                        panic!("{defect:?}: {refusal}");
                    };
                    assert!(message.contains(reason), "{defect:?}: {message}");
                }
            }
            Ok(())
        })
        .unwrap();
    fixture.assert_cluster_still_commits();
}

/// A member accepts a vote request with a plausibly higher term, and keeps its data and membership.
#[test]
fn vote_request_with_a_higher_term_changes_only_the_term() {
    let fixture = RpcFixture::new();
    let before = fixture.observe_member(W);
    let header = fixture.header_between(FOLLOWER, W, 2);
    let current = fixture.vote(W, 2);
    let mut vote = current;
    vote.leader.term += 7;
    vote.leader.node = header.source;
    vote.committed = false;
    // Mark the request as a leadership transfer, which overrides the current leader's lease.
    let candidacy = VoteRequest {
        vote,
        last_log_id: fixture.last_log_id(W, 2),
        is_leader_transfer: true,
    };
    let request =
        mirror::checksummed_request(&header, Kind::Vote, mirror::encode_payload(&candidacy));
    fixture.send_request(W, &request).unwrap();
    let after = fixture.observe_member(W);
    assert_eq!(after.state.term, current.leader.term + 7);
    assert_eq!(after.control, before.control);
    assert_eq!(after.state.checksum, before.state.checksum);
    assert_eq!(after.state.members, before.state.members);
    fixture.assert_cluster_still_commits();
}

#[test]
fn requests_from_non_members_or_with_wrong_headers_are_refused() {
    let fixture = RpcFixture::new();
    let right = fixture.valid_header(FOLLOWER, 0);
    let wrong = |change: fn(&mut Header)| {
        let mut header = right.clone();
        change(&mut header);
        header
    };
    for header in [
        wrong(|header| header.cluster_id.push('x')),
        wrong(|header| header.group = 3),
        wrong(|header| header.source = 9 << 32 | 1),
        wrong(|header| header.source = u64::MAX),
        wrong(|header| header.source = header.target),
        wrong(|header| header.target += 1),
        wrong(|header| header.target = u64::MAX),
        wrong(|header| header.generation += 1),
        wrong(|header| header.protocol = 0),
    ] {
        for kind in 0..8 {
            let kind = Kind::try_from(kind).unwrap();
            let encoded = mirror::encode_payload(&(header.source, FOLLOWER.0));
            for payload in [Vec::new(), encoded] {
                // A join request does not specify the recipient's incarnation.
                if kind == Kind::Join && header.target != right.target {
                    continue;
                }
                let request = mirror::checksummed_request(&header, kind, payload);
                fixture.assert_refused(FOLLOWER, &request);
            }
        }
    }
    let hello = |source, node, cluster: &str| HelloRequest {
        cluster_id: cluster.to_owned(),
        node,
        notice_seen: Some(u64::MAX),
        source,
        protocol: raft::test_support::PROTOCOL_VERSION,
        ..HelloRequest::default()
    };
    let server = fixture.server(FOLLOWER);
    assert!(server.handle_hello(&hello(2, 1, "memory")).is_ok());
    for request in [
        hello(9, 1, "memory"),
        hello(u32::MAX, 1, "memory"),
        hello(2, 3, "memory"),
        hello(2, 1, "another"),
    ] {
        assert!(server.handle_hello(&request).is_err());
    }
    let too_old = HelloRequest {
        protocol: raft::test_support::PROTOCOL_VERSION - 1,
        ..hello(2, 1, "memory")
    };
    let refused = server.handle_hello(&too_old).unwrap_err().to_string();
    assert!(refused.contains("upgrade that member first"), "{refused}");
    let observed = fixture.observe_member(FOLLOWER);
    assert_eq!(observed, fixture.states_after_setup[&FOLLOWER]);
    fixture.assert_cluster_still_commits();
}

/// Builds a step-down request from `from`, which claims to be in `cluster_generation`.
fn step_down_request(
    fixture: &RpcFixture,
    from: NodeId,
    cluster_generation: ClusterGeneration,
) -> Request {
    let mut header = fixture.header_between(from, LEADER, 1);
    header.generation = cluster_generation.to_wire();
    let request = StepDownRequest {
        request_id: 1,
        rank: GenerationRank {
            cluster_generation,
            commit_index: 1_000_000,
            name: Name::from(format!("node-{from}").as_str()),
        },
    };
    mirror::checksummed_request(&header, Kind::Yield, mirror::encode_payload(&request))
}

/// Implausible step-down requests are refused, because the node would leave a working control group for one that does
/// not exist.
#[test]
fn step_down_request_from_a_witness_or_with_an_implausible_generation_is_refused() {
    let fixture = RpcFixture::new();
    let own = fixture.header_between(FOLLOWER, LEADER, 1).generation;
    let own = ClusterGeneration::from_wire(own).unwrap();
    let next = own.next(FOLLOWER, Incarnation(7));
    let far = ClusterGeneration {
        generation: next.generation + 2 * ClusterGeneration::MAX_GENERATIONS_PEER_IS_AHEAD,
        ..next
    };
    for (from, cluster_generation, reason) in [
        (W, next, "a witness cannot send a yield request"),
        (W, far, "a witness cannot send a yield request"),
        (FOLLOWER, far, "implausibly high"),
    ] {
        let refusal = fixture.assert_refused(
            LEADER,
            &step_down_request(&fixture, from, cluster_generation),
        );
        assert!(refusal.to_string().contains(reason), "{refusal}");
    }
    fixture.assert_cluster_still_commits();
}

/// A report from a witness may have raised the sender's generation, so a node may be twice as far ahead as a witness.
#[test]
fn step_down_request_with_the_highest_plausible_generation_outranks_the_leader() {
    let fixture = RpcFixture::new();
    let own = fixture.header_between(FOLLOWER, LEADER, 1).generation;
    let own = ClusterGeneration::from_wire(own).unwrap();
    let highest = ClusterGeneration {
        generation: own.generation + 2 * ClusterGeneration::MAX_GENERATIONS_PEER_IS_AHEAD,
        ..own.next(FOLLOWER, Incarnation(7))
    };
    let request = step_down_request(&fixture, FOLLOWER, highest);
    let reply = fixture.send_request(LEADER, &request).unwrap();
    let reply: StepDownReply = mirror::decode_payload(&reply);
    assert_eq!(reply, StepDownReply::Refused);
}

#[test]
fn append_stream_refuses_a_change_of_sender() {
    let fixture = RpcFixture::new();
    let recorded = fixture.recorded_requests();
    let is_true = |(to, request): &&(NodeId, Request)| {
        *to == FOLLOWER
            && request.kind() == Kind::Append
            && request.header.as_ref().unwrap().group == 2
    };
    let request = &recorded.iter().find(is_true).unwrap().1;
    let mut other = request.clone();
    other.header.as_mut().unwrap().source = fixture.raft_member_id(W, 2);
    let replies = fixture.send_all_on_stream(FOLLOWER, &[request.clone(), other]);
    let [Ok(()), Err(refusal)] = replies.as_slice() else {
        panic!("{replies:?}");
    };
    assert!(
        refusal.to_string().contains("sender or group changed"),
        "{refusal}"
    );
    assert_eq!(
        fixture.observe_member(FOLLOWER),
        fixture.states_after_setup[&FOLLOWER]
    );
    fixture.assert_cluster_still_commits();
}

#[test]
fn snapshots_with_invalid_metadata_are_refused_without_effect() {
    let fixture = RpcFixture::new();
    for target in [FOLLOWER, W] {
        for group in [1, 2] {
            for (spoiled, reason) in fixture.invalid_snapshots(target, group) {
                let refusal = fixture.send_snapshot(target, &spoiled, &[]).unwrap_err();
                let RpcFailure::Invalid(message) = &refusal else {
                    panic!("{reason}: {refusal}");
                };
                assert!(message.contains(reason), "{message}, not {reason}");
                assert_eq!(
                    fixture.observe_member(target),
                    fixture.states_after_setup[&target],
                    "{reason}"
                );
            }
        }
    }
    fixture.assert_cluster_still_commits();
}

#[test]
fn missing_misplaced_or_corrupt_snapshot_chunks_are_refused() {
    let fixture = RpcFixture::new();
    let (first, data) = fixture.snapshot_at_last_log_entry(FOLLOWER, 2);
    let half = data.len() / 2;
    let at = u64::try_from(half).unwrap();
    let (front, back) = (
        mirror::snapshot_chunk(0, &data[..half]),
        mirror::snapshot_chunk(at, &data[half..]),
    );
    let mut damaged = back.clone();
    damaged.digest = damaged.digest.map(|digest| digest ^ 1);
    let mut bare = back.clone();
    bare.digest = None;
    for chunks in [
        vec![],
        vec![front.clone()],
        vec![back.clone()],
        vec![front.clone(), front.clone()],
        vec![front.clone(), damaged],
        vec![front.clone(), bare],
        vec![
            front.clone(),
            back.clone(),
            mirror::snapshot_chunk(2 * at, b"more"),
        ],
        vec![
            front.clone(),
            mirror::snapshot_chunk(at, &data[..data.len() - half]),
        ],
        // This offset would require a 1 GiB buffer.
        vec![front.clone(), mirror::snapshot_chunk(1 << 30, b"far")],
    ] {
        assert!(
            fixture.send_snapshot(FOLLOWER, &first, &chunks).is_err(),
            "{chunks:?}"
        );
        assert_eq!(
            fixture.observe_member(FOLLOWER),
            fixture.states_after_setup[&FOLLOWER],
            "{chunks:?}"
        );
    }
    // A complete but obsolete snapshot is accepted, and also has no effect.
    fixture
        .send_snapshot(FOLLOWER, &first, &[front, back])
        .unwrap();
    assert_eq!(
        fixture.observe_member(FOLLOWER),
        fixture.states_after_setup[&FOLLOWER]
    );
    fixture.assert_cluster_still_commits();
}

/// Builds an append request from the leader in the next term. It adds one entry per element of `terms` after the
/// target's last entry, and marks all as committed.
fn append_request_with_next_term(fixture: &RpcFixture, target: NodeId, terms: &[u64]) -> Request {
    let header = fixture.header_between(LEADER, target, 2);
    let observed = &fixture.states_after_setup[&target].state;
    let mut vote = observed.vote;
    vote.leader.term += 1;
    let previous = observed.last_log_id.unwrap();
    let entries: Vec<_> = (previous.index + 1..)
        .zip(terms)
        .map(|(index, term)| {
            let leader = LeaderId {
                term: *term,
                node: vote.leader.node,
            };
            let payload = EntryPayload::<()>::Blank;
            LogEntry {
                log_id: LogId { leader, index },
                payload,
            }
        })
        .collect();
    let append = AppendRequest {
        vote,
        previous_log_id: Some(previous),
        leader_commit: entries.last().map(|entry| entry.log_id),
        entries,
    };
    mirror::checksummed_request(&header, Kind::Append, mirror::encode_payload(&append))
}

/// Of two appends that are valid alone but conflict, the second is validated against the result of the first, and
/// refused.
#[test]
fn second_of_two_conflicting_concurrent_appends_is_refused() {
    let fixture = RpcFixture::new();
    let term = fixture.states_after_setup[&FOLLOWER].state.vote.leader.term;
    let [new, old] =
        [term + 1, term].map(|term| append_request_with_next_term(&fixture, FOLLOWER, &[term]));
    let [first, second] = fixture.send_concurrently(FOLLOWER, &new, &old);
    first.unwrap();
    let refusal = second.unwrap_err().to_string();
    assert!(
        refusal.contains("conflict with the committed entry"),
        "{refusal}"
    );
    let after = fixture.observe_member(FOLLOWER).state;
    assert_eq!(after.health, raft::Health::Ok);
    assert_eq!(
        after.last_log_id.map(|last| last.leader.term),
        Some(term + 1)
    );
}

/// The log can change during a snapshot transfer, so the snapshot is validated again when it is complete.
#[test]
fn snapshot_conflicting_with_entries_committed_during_its_transfer_is_refused() {
    let fixture = RpcFixture::new();
    let observed = fixture.states_after_setup[&FOLLOWER].state.clone();
    let term = observed.vote.leader.term;
    let (first, data) = fixture.modified_snapshot(FOLLOWER, 2, |description| {
        description.vote.leader.term += 1;
        let last = description.last_log_id.as_mut().unwrap();
        last.leader.term += 1;
        last.index += 1;
    });
    let three = append_request_with_next_term(&fixture, FOLLOWER, &[term; 3]);
    let chunks = [mirror::snapshot_chunk(0, &data)];
    let [sent, asked] =
        fixture.interleave_snapshot_and_request(FOLLOWER, (&first, &chunks), &three);
    asked.unwrap();
    let refusal = sent.unwrap_err().to_string();
    assert!(
        refusal.contains("conflict with the committed entry"),
        "{refusal}"
    );
    let after = fixture.observe_member(FOLLOWER).state;
    assert_eq!(after.health, raft::Health::Ok);
    assert_eq!(after.applied_index, observed.applied_index + 3);
}

/// The tests' message encoder produces the same bytes as the production code.
#[test]
fn messages_encoded_by_the_test_helpers_match_the_production_encoding() {
    let fixture = RpcFixture::new();
    for (_, message) in fixture.recorded_requests() {
        let header = message.header.clone().unwrap();
        let payload = message.payload.to_vec();
        let made = mirror::request_with_encoding(&header, message.kind(), message.form, payload);
        assert_eq!(made, message);
    }
    let honest = RpcDefect::None;
    for target in [FOLLOWER, W] {
        for group in [1, 2] {
            let (request, _) = fixture.defective_request(target, group, &honest).unwrap();
            fixture.send_request(target, &request).unwrap();
            assert_eq!(
                fixture.observe_member(target),
                fixture.states_after_setup[&target]
            );
        }
    }
}
