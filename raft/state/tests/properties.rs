//! Property tests of `ClusterState`: merging matches a simple model, and replicas stay equal.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use proptest::collection::vec;
use proptest::prelude::*;
use raft_state::{Batch, ClusterState, Incarnation, StateCommand, StateOutcome, VersionedEncoding};
use types::flow_key::{Endpoint, FlowKey, Protocol};
use types::{
    Epoch, Giid, Hop, MacAddr, Name, NeighborRecord, NodeId, SessionChange, SessionId,
    SessionRecord, SessionTableDigest,
};

proptest! {
    /// For each session, the change with the highest (epoch, version) wins, in any order.
    #[test]
    fn session_table_matches_a_naive_merge(batches in vec(any_batch(), 0..40)) {
        let state = state_after_batches(&batches);
        prop_assert_eq!(live_session_versions(&state), expected_live_session_versions(&batches));
        prop_assert_eq!(state.session_count(), state.sessions().count());
    }

    /// Retrying an unacknowledged batch is harmless at any time.
    #[test]
    fn duplicate_batches_have_no_effect(
        batches in vec(any_batch(), 1..30),
        again in vec((any::<prop::sample::Index>(), any::<prop::sample::Index>()), 0..30),
    ) {
        let numbered = commands_with_sequence_numbers(&batches);
        let mut with_repeats: Vec<StateCommand> = Vec::new();
        for (place, command) in numbered.iter().enumerate() {
            with_repeats.push(command.clone());
            for (when, which) in &again {
                if when.index(numbered.len()) == place {
                    with_repeats.push(numbered[which.index(place + 1)].clone());
                }
            }
        }
        let mut state = ClusterState::default();
        let mut duplicates = 0;
        for command in &with_repeats {
            if state.apply(command) == StateOutcome::Duplicate {
                duplicates += 1;
            }
        }
        prop_assert_eq!(duplicates, with_repeats.len() - numbered.len());
        prop_assert_eq!(state.encode(), state_after_batches(&batches).encode());
    }

    /// The same log gives the same bytes, even if a replica started from an intermediate snapshot.
    #[test]
    fn replicas_are_equal_byte_for_byte(batches in vec(any_batch(), 0..40), cut in 0_usize..40) {
        let commands = commands_with_sequence_numbers(&batches);
        let cut = cut.min(commands.len());
        let mut whole = ClusterState::default();
        for command in &commands {
            whole.apply(command);
        }
        let mut first = ClusterState::default();
        for command in &commands[..cut] {
            first.apply(command);
        }
        let mut joined = ClusterState::decode(&first.encode().unwrap()).unwrap();
        for command in &commands[cut..] {
            joined.apply(command);
        }
        prop_assert_eq!(joined.checksum(), whole.checksum());
        prop_assert!(joined.recomputed_checksums_match() && whole.recomputed_checksums_match());
        prop_assert_eq!(joined.encode(), whole.encode());
        prop_assert_eq!(joined, whole);
    }

    /// The state's checksum depends only on its content, not on the order of the changes.
    #[test]
    fn equal_content_has_equal_checksums_in_any_order(batches in vec(any_batch(), 0..20)) {
        let mut reversed = batches.clone();
        reversed.reverse();
        let (forth, back) = (state_after_batches(&batches), state_after_batches(&reversed));
        // Neighbour entries have no version and the last write wins, so only sessions are compared.
        prop_assert_eq!(live_session_versions(&forth), live_session_versions(&back));
        if forth.neighbors().eq(back.neighbors()) {
            prop_assert_eq!(forth.checksum(), back.checksum());
        }
    }

    /// Incrementally updated session digests equal recomputed ones, also after a restore from a snapshot.
    #[test]
    fn incremental_digest_matches_the_recomputed_digest(batches in vec(any_batch(), 0..40)) {
        let state = state_after_batches(&batches);
        let from_scratch: SessionTableDigest = state.sessions().collect();
        let copied = ClusterState::decode(&state.encode().unwrap()).unwrap();
        for state in [&state, &copied] {
            prop_assert_eq!(state.session_table_digest(), from_scratch.clone());
            prop_assert_eq!(state.combined_shard_digest(), from_scratch.total());
        }
        for id in state.sessions().map(|record| record.id) {
            let living = state.live_session_version(id).map(|rank| (id, rank));
            let listed = state.session_versions_in_shards([id.digest_shard_index()]).find(|(found, _)| *found == id);
            prop_assert!(living.is_some() && listed == living);
        }
    }

    /// A clone of the state is unaffected by later changes to the original.
    #[test]
    fn state_clone_is_unaffected_by_later_batches(before in vec(any_batch(), 0..10), after in vec(any_batch(), 0..10)) {
        let commands = commands_with_sequence_numbers(&[before, after.clone()].concat());
        let mut state = ClusterState::default();
        let split = commands.len() - after.len();
        for command in &commands[..split] {
            state.apply(command);
        }
        let frozen = state.clone();
        let bytes = frozen.encode();
        for command in &commands[split..] {
            state.apply(command);
        }
        prop_assert_eq!(frozen.encode(), bytes);
    }

    /// A replica that applies the changes listed by `sessions_missing_in` is no longer missing any.
    #[test]
    fn republishing_missing_changes_brings_a_replica_up_to_date(ours in vec(any_batch(), 0..20), theirs in vec(any_batch(), 0..20)) {
        let ours = state_after_batches(&ours);
        let mut theirs = state_after_batches(&theirs);
        let missing: Vec<_> = ours.sessions_missing_in(&theirs).collect();
        let mut absorbing = theirs.clone();
        absorbing.merge_from(&ours);
        theirs.apply(&StateCommand::from(Batch {
            proposer: NodeId(9),
            incarnation: Incarnation(1),
            sequence: 1,
            sessions: missing.into_iter().collect(),
            neighbors: Vec::new(),
        }));
        prop_assert_eq!(ours.sessions_missing_in(&theirs).count(), 0);
        prop_assert_eq!(live_session_versions(&absorbing), live_session_versions(&theirs));
    }

    /// Decoding a corrupt snapshot never panics.
    #[test]
    fn corrupt_snapshot_is_refused_or_decodes_consistently(
        batches in vec(any_batch(), 0..5),
        place in any::<prop::sample::Index>(),
        value: u8,
    ) {
        let mut bytes = state_after_batches(&batches).encode().unwrap();
        let place = place.index(bytes.len());
        bytes[place] = value;
        if let Ok(state) = ClusterState::decode(&bytes) {
            prop_assert_eq!(state.session_count(), state.sessions().count());
        }
        prop_assert!(ClusterState::decode(&bytes[..place]).is_err());
    }
}

#[test]
fn late_record_does_not_restore_a_deleted_session() {
    let mut state = ClusterState::default();
    let commands = commands_with_sequence_numbers(&[
        (1, vec![put_session(5, 1, 1)], vec![]),
        (2, vec![remove_session(5, 2, 1)], vec![]),
        (1, vec![put_session(5, 1, 9)], vec![]),
    ]);
    let outcomes: Vec<_> = commands
        .iter()
        .map(|command| state.apply(command))
        .collect();
    assert_eq!(
        outcomes.last(),
        Some(&StateOutcome::Applied { stale: vec![0] })
    );
    assert_eq!(state.session_count(), 0);
}

/// Old tombstones that are republished to a new state generation must not evict a recent tombstone, or a late record
/// would restore its session.
#[test]
fn republished_old_tombstones_do_not_evict_a_new_one() {
    let mut same_shard = (1..).filter(|id| SessionId(*id).digest_shard_index() == 0);
    let ends_now = same_shard.next().unwrap();
    let publishers = [0, 1].map(|_| {
        let ended = same_shard
            .by_ref()
            .take(64)
            .map(|id| remove_session(id, 1, 2));
        state_after_batches(&[(1, ended.collect(), Vec::new())])
    });

    let mut state = ClusterState::default();
    let mut sequence = 0;
    let mut publish = |state: &mut ClusterState, sessions: Vec<SessionChange>| {
        sequence += 1;
        state.apply(&StateCommand::from(Batch {
            proposer: NodeId(9),
            incarnation: Incarnation(1),
            sequence,
            sessions: sessions.into_iter().collect(),
            neighbors: Vec::new(),
        }));
    };
    publish(&mut state, vec![remove_session(ends_now, 1, 2)]);
    for publisher in &publishers {
        let missing: Vec<_> = publisher.sessions_missing_in(&state).collect();
        assert!(!missing.is_empty(), "recent tombstones are republished");
        publish(&mut state, missing);
    }
    publish(&mut state, vec![put_session(ends_now, 1, 1)]);
    assert_eq!(state.session_count(), 0);
}

#[test]
fn batches_of_an_earlier_incarnation_are_duplicates() {
    let mut state = ClusterState::default();
    let mut of = |incarnation, sequence, session| {
        state.apply(&StateCommand::from(Batch {
            proposer: NodeId(1),
            incarnation: Incarnation(incarnation),
            sequence,
            sessions: [put_session(session, 1, 1)].into_iter().collect(),
            neighbors: Vec::new(),
        }))
    };
    let applied = StateOutcome::Applied { stale: vec![] };
    assert_eq!(of(1, 7, 1), applied);
    assert_eq!(of(2, 1, 2), applied);
    assert_eq!(of(1, 8, 3), StateOutcome::Duplicate);
    assert_eq!(of(2, 1, 4), StateOutcome::Duplicate);
}

type GeneratedBatch = (u8, Vec<SessionChange>, Vec<NeighborRecord>);

fn any_batch() -> impl Strategy<Value = GeneratedBatch> {
    let change =
        (0_u128..12, 1_u64..4, 0_u32..4, any::<bool>()).prop_map(|(id, epoch, version, ends)| {
            // A rank identifies one write, so the rank must determine whether the change is a deletion.
            if ends && version == 3 {
                remove_session(id, epoch, version)
            } else {
                put_session(id, epoch, version.min(2))
            }
        });
    let neighbor =
        (0_u16..3, 1_u8..5, any::<u8>()).prop_map(|(interface, host, mac)| NeighborRecord {
            interface: Giid(interface),
            ip: IpAddr::V4(Ipv4Addr::new(192, 0, 2, host)),
            mac: MacAddr([2, 0, 0, 0, 0, mac]),
        });
    (1_u8..4, vec(change, 0..8), vec(neighbor, 0..3))
}

fn put_session(id: u128, epoch: u64, version: u32) -> SessionChange {
    let inside = Endpoint::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 9)), 4000);
    let outside = Endpoint::new(IpAddr::V4(Ipv4Addr::new(198, 51, 100, 9)), 53);
    let forward = FlowKey {
        src: inside,
        dst: outside,
        protocol: Protocol::UDP,
    };
    SessionChange::Put(SessionRecord {
        id: SessionId(id),
        owner: NodeId(1),
        epoch: Epoch(epoch),
        version,
        forward,
        reverse: forward.reversed(),
        ingress: Giid(1),
        forward_hop: Hop {
            interface: Giid(2),
            neighbor: outside.ip,
        },
        reverse_hop: Hop {
            interface: Giid(1),
            neighbor: inside.ip,
        },
        service: Name::from("dns"),
        tenant: None,
        tcp: None,
        established: version > 0,
        initial_timeout_ms: 10_000,
        timeout_ms: 30_000,
        opened_unix_ms: 0,
        peering: None,
    })
}

fn remove_session(id: u128, epoch: u64, version: u32) -> SessionChange {
    SessionChange::Remove {
        id: SessionId(id),
        epoch: Epoch(epoch),
        version,
    }
}

fn commands_with_sequence_numbers(batches: &[GeneratedBatch]) -> Vec<StateCommand> {
    let mut sequences = BTreeMap::<u8, u64>::new();
    batches
        .iter()
        .map(|(proposer, sessions, neighbors)| {
            let sequence = sequences.entry(*proposer).or_default();
            *sequence += 1;
            StateCommand::from(Batch {
                proposer: NodeId(*proposer),
                incarnation: Incarnation(1),
                sequence: *sequence,
                sessions: sessions.iter().collect(),
                neighbors: neighbors.clone(),
            })
        })
        .collect()
}

fn state_after_batches(batches: &[GeneratedBatch]) -> ClusterState {
    let mut state = ClusterState::default();
    for command in commands_with_sequence_numbers(batches) {
        state.apply(&command);
    }
    state
}

fn live_session_versions(state: &ClusterState) -> BTreeMap<SessionId, (Epoch, u32)> {
    state
        .sessions()
        .map(|record| (record.id, (record.epoch, record.version)))
        .collect()
}

fn expected_live_session_versions(batches: &[GeneratedBatch]) -> BTreeMap<SessionId, (Epoch, u32)> {
    let mut newest = BTreeMap::<SessionId, SessionChange>::new();
    for change in batches.iter().flat_map(|(_, changes, _)| changes) {
        let known = newest.entry(change.id()).or_insert_with(|| change.clone());
        if change.epoch_and_version() > known.epoch_and_version() {
            *known = change.clone();
        }
    }
    newest
        .into_values()
        .filter_map(|change| match change {
            SessionChange::Put(record) => Some((record.id, (record.epoch, record.version))),
            SessionChange::Remove { .. } => None,
        })
        .collect()
}
