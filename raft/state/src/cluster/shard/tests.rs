//! Compares a shard with a plain map and checks the leaf invariants.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use types::SessionId;

use super::{LOWEST_ID, Shard};
use crate::cluster::leaf::MAX_SESSIONS_PER_LEAF;
use crate::cluster::packed::PackedChange;

/// An operation on a shard in the property test.
#[derive(Clone, Debug)]
enum ShardOperation {
    /// One session processor creates sessions with ascending IDs.
    Open { processor: u8, sessions: u16 },
    /// Inserts or replaces the session with an arbitrary ID.
    Put { id: u16, len: usize },
    /// The oldest sessions of one processor end.
    End { processor: u8, sessions: u16 },
    /// Removes one arbitrary existing session.
    Remove { which: Index },
}

fn arbitrary_operation() -> impl Strategy<Value = ShardOperation> {
    prop_oneof![
        (0..3_u8, 1..300_u16).prop_map(|(processor, sessions)| ShardOperation::Open {
            processor,
            sessions
        }),
        (any::<u16>(), 0..200_usize).prop_map(|(id, len)| ShardOperation::Put { id, len }),
        (0..3_u8, 1..300_u16).prop_map(|(processor, sessions)| ShardOperation::End {
            processor,
            sessions
        }),
        any::<Index>().prop_map(|which| ShardOperation::Remove { which }),
    ]
}

/// A shard and a plain map as its reference model. Both receive the same operations.
#[derive(Default)]
struct ShardWithModel {
    shard: Shard,
    model: BTreeMap<SessionId, Vec<u8>>,
    opened_per_processor: [u128; 3],
}

impl ShardWithModel {
    fn put(&mut self, id: SessionId, len: usize) {
        // Make the bytes depend on the session and the change, so that a mix-up is detected.
        let mark = u8::try_from((id.0 + len as u128) % 251).unwrap_or_default();
        let body = vec![mark; len];
        assert!(self.shard.put(PackedChange { id, body: &body }));
        self.model.insert(id, body);
    }

    fn remove(&mut self, id: SessionId) {
        self.shard.remove(id);
        self.model.remove(&id);
    }

    fn apply(&mut self, step: &ShardOperation) {
        match *step {
            ShardOperation::Open {
                processor,
                sessions,
            } => {
                for _ in 0..sessions {
                    let opened = &mut self.opened_per_processor[usize::from(processor)];
                    *opened += 1;
                    let id = SessionId(u128::from(processor) << 64 | *opened);
                    self.put(id, 60);
                }
            }
            ShardOperation::Put { id, len } => self.put(SessionId(u128::from(id)), len),
            ShardOperation::End {
                processor,
                sessions,
            } => {
                let first = SessionId(u128::from(processor) << 64);
                let oldest = self.model.range(first..).map(|(id, _)| *id);
                let oldest: Vec<_> = oldest.take(usize::from(sessions)).collect();
                for id in oldest {
                    self.remove(id);
                }
            }
            ShardOperation::Remove { which } => {
                if !self.model.is_empty() {
                    let id = self.model.keys().nth(which.index(self.model.len()));
                    let id = *id.expect("within the map");
                    self.remove(id);
                }
            }
        }
    }

    fn assert_matches_model(&self) {
        let known = self.shard.iter().map(|change| (change.id, change.body));
        let plain = self.model.iter().map(|(id, body)| (*id, body.as_slice()));
        assert!(known.eq(plain));
        for (id, body) in &self.model {
            let found = self.shard.get(*id).map(|change| change.body);
            assert_eq!(found, Some(body.as_slice()));
        }
        for (lowest, leaf) in &self.shard.leaves {
            assert!(
                (1..=MAX_SESSIONS_PER_LEAF).contains(&leaf.len())
                    && leaf.first_id() >= Some(*lowest)
            );
        }
    }
}

proptest! {
    #[test]
    fn shard_matches_a_map_model_and_its_clones_are_unaffected(steps in vec(arbitrary_operation(), 0..40)) {
        let mut both = ShardWithModel::default();
        for step in &steps {
            let frozen = both.shard.clone();
            let before = both.model.clone();
            both.apply(step);
            both.assert_matches_model();
            let frozen = frozen.iter().map(|change| (change.id, change.body.to_vec()));
            prop_assert!(frozen.eq(before), "a clone has changed");
        }
    }
}

/// Checks that ascending session IDs, from one processor or from several, fill the shard's leaves completely.
#[test]
fn ascending_session_ids_produce_full_leaves() {
    let mut both = ShardWithModel::default();
    for round in 0..5_000_u128 {
        for processor in 0..3_u128 {
            both.put(SessionId(processor << 64 | round), 60);
        }
    }
    both.assert_matches_model();
    let full = both
        .shard
        .leaves
        .iter()
        .filter(|(_, leaf)| leaf.len() == MAX_SESSIONS_PER_LEAF);
    let full = full.count();
    assert!(
        full >= 15_000 / MAX_SESSIONS_PER_LEAF - 3,
        "{full} full leaves"
    );
    assert!(both.shard.leaves.len() <= full + 6);
}

/// Checks that a session that outlives thousands of adjacent ones does not keep a shard leaf to itself.
#[test]
fn sparse_leaves_of_long_lived_sessions_are_merged() {
    let mut both = ShardWithModel::default();
    (0..50_000).for_each(|id| both.put(SessionId(id), 60));
    for id in (0..50_000).filter(|id| id % 500 != 0) {
        both.remove(SessionId(id));
    }
    both.assert_matches_model();
    assert!(both.shard.leaves.len() <= 10, "{}", both.shard.leaves.len());
}

/// Checks the leaf occupancy for descending session IDs, each of which is inserted into the first leaf.
#[test]
fn descending_session_ids_produce_at_least_half_full_leaves() {
    let mut both = ShardWithModel::default();
    (1..=5_000).rev().for_each(|id| both.put(SessionId(id), 60));
    both.assert_matches_model();
    assert_eq!(both.shard.leaves[0].0, LOWEST_ID);
    assert!(both.shard.leaves.len() <= 2 * 5_000 / MAX_SESSIONS_PER_LEAF);
}
