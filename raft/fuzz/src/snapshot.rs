//! Fuzzes snapshot transfers, with and without valid checksums. Rejected and obsolete snapshots change nothing.

use std::cell::RefCell;

use proto::raft::SnapshotChunk;
use raft::Health;
use raft::test_support::RpcFailure;
use types::NodeId;

use super::input::FuzzInput;
use crate::bad::{FOLLOWER, RpcFixture};
use crate::memory::W;
use crate::memory::mirror::{checksummed_first_chunk, snapshot_chunk};

thread_local! {
    /// The cluster under test, reused across inputs and recreated after an accepted snapshot has changed its state.
    static FIXTURE: RefCell<Option<RpcFixture>> = const { RefCell::new(None) };
}

/// Sends a snapshot transfer derived from one fuzz input, and checks its effects.
pub fn run(data: &[u8]) {
    FIXTURE.with_borrow_mut(|slot| {
        let fixture = slot.get_or_insert_with(RpcFixture::new);
        let mut input = FuzzInput(data);
        let flags = input.read_u8();
        let victim = if flags & 1 == 0 { FOLLOWER } else { W };
        let group = if flags & 2 == 0 { 1 } else { 2 };
        let (first, chunks) = mutated_snapshot_chunks(fixture, (victim, group), flags, &mut input);
        let answer = fixture.send_snapshot(victim, &first, &chunks);
        let (before, after) = (
            &fixture.states_after_setup[&victim],
            fixture.observe_member(victim),
        );
        match &answer {
            // A member replies `Broken` to chunks that are out of sequence.
            Err(
                RpcFailure::Refused(_)
                | RpcFailure::Invalid(_)
                | RpcFailure::Unauthenticated(_)
                | RpcFailure::Broken(_),
            ) => assert_eq!(after, *before, "{answer:?}: {first:?}"),
            Ok(()) => {}
            Err(RpcFailure::NotSent(_) | RpcFailure::TimedOut(_)) => {
                panic!("{answer:?}: {first:?}")
            }
        }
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
        assert_eq!(other.0, other.1, "{first:?}");
        let (before, after) = touched;
        assert!(!matches!(after.health, Health::Stopped(_)), "{first:?}");
        assert!(
            after.term >= before.term && after.applied_index >= before.applied_index,
            "{first:?}"
        );
        // Only a snapshot beyond the applied index may change the state.
        assert!(
            after.checksum == before.checksum || after.applied_index > before.applied_index,
            "{first:?}"
        );
        if before != after {
            *slot = None;
        }
    });
}

fn mutated_snapshot_chunks(
    fixture: &RpcFixture,
    (victim, group): (NodeId, u32),
    flags: u8,
    input: &mut FuzzInput<'_>,
) -> (SnapshotChunk, Vec<SnapshotChunk>) {
    let (mut first, data) = fixture.snapshot_at_last_log_entry(victim, group);
    let mut description = first.description.to_vec();
    if flags & 4 != 0 {
        input.mutate(&mut description);
        first.description = description.into();
    }
    match input.read_u8() % 16 {
        0 => first.total_bytes = None,
        1 => first.total_bytes = Some(input.read_u64_favoring_edge_cases()),
        2 => first.position = input.read_u64_favoring_edge_cases(),
        3 => first.content = None,
        4 => first.content = Some(input.read_u64_favoring_edge_cases()),
        5 => first.stripped = !first.stripped,
        6 => first.asks = true,
        7 => first.header.as_mut().unwrap().generation = input.read_u64_favoring_edge_cases(),
        8 => first.header.as_mut().unwrap().source = input.read_u64_favoring_edge_cases(),
        9 => first.header.as_mut().unwrap().protocol = u32::from(input.read_u8()),
        10 => first.header = None,
        _ => {}
    }
    if flags & 8 == 0 && first.header.is_some() {
        first = checksummed_first_chunk(first);
    }
    let mut chunks: Vec<_> = data
        .chunks(usize::from(input.read_u8()).max(1))
        .scan(0, |position, data| {
            let chunk = snapshot_chunk(*position, data);
            *position += u64::try_from(data.len()).unwrap();
            Some(chunk)
        })
        .take(64)
        .collect();
    for _ in 0..input.read_u8() % 4 {
        let count = chunks.len();
        let Some(place) = usize::from(input.read_u8()).checked_rem(count) else {
            break;
        };
        match input.read_u8() % 6 {
            0 => drop(chunks.remove(place)),
            1 => chunks.push(chunks[place].clone()),
            2 => chunks.swap(place, 0),
            3 => {
                let mut data = chunks[place].data.to_vec();
                input.mutate(&mut data);
                chunks[place] = snapshot_chunk(chunks[place].position, &data);
            }
            4 => chunks[place].position = input.read_u64_favoring_edge_cases(),
            _ => {
                chunks[place].digest =
                    Some(input.read_u64_favoring_edge_cases()).filter(|digest| *digest != 0);
            }
        }
    }
    (first, chunks)
}
