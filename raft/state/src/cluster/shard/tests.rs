//! Compares a shard with a plain map and checks the leaf invariants.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use types::SessionId;

use super::{LOWEST_ID, Shard};
use crate::cluster::leaf::MAX_LEAF_CHANGES;
use crate::cluster::packed::PackedChange;

/// An operation on a shard in the property test.
#[derive(Clone, Debug)]
enum Step {
    /// One session processor creates sessions with ascending IDs.
    Open { processor: u8, sessions: u16 },
    /// Inserts or replaces the session with an arbitrary ID.
    Put { id: u16, len: usize },
    /// The oldest sessions of one processor end.
    End { processor: u8, sessions: u16 },
    /// Removes one arbitrary existing session.
    Remove { which: Index },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..3_u8, 1..300_u16).prop_map(|(processor, sessions)| Step::Open {
            processor,
            sessions
        }),
        (any::<u16>(), 0..200_usize).prop_map(|(id, len)| Step::Put { id, len }),
        (0..3_u8, 1..300_u16).prop_map(|(processor, sessions)| Step::End {
            processor,
            sessions
        }),
        any::<Index>().prop_map(|which| Step::Remove { which }),
    ]
}

/// A shard and a plain map as its reference model. Both receive the same operations.
#[derive(Default)]
struct ShardWithModel {
    shard: Shard,
    plain: BTreeMap<SessionId, Vec<u8>>,
    opened: [u128; 3],
}

impl ShardWithModel {
    fn put(&mut self, id: SessionId, len: usize) {
        // Make the bytes depend on the session and the change, so that a mix-up is detected.
        let mark = u8::try_from((id.0 + len as u128) % 251).unwrap_or_default();
        let body = vec![mark; len];
        assert!(self.shard.put(PackedChange { id, body: &body }));
        self.plain.insert(id, body);
    }

    fn remove(&mut self, id: SessionId) {
        self.shard.remove(id);
        self.plain.remove(&id);
    }

    fn apply(&mut self, step: &Step) {
        match *step {
            Step::Open {
                processor,
                sessions,
            } => {
                for _ in 0..sessions {
                    let opened = &mut self.opened[usize::from(processor)];
                    *opened += 1;
                    let id = SessionId(u128::from(processor) << 64 | *opened);
                    self.put(id, 60);
                }
            }
            Step::Put { id, len } => self.put(SessionId(u128::from(id)), len),
            Step::End {
                processor,
                sessions,
            } => {
                let first = SessionId(u128::from(processor) << 64);
                let oldest = self.plain.range(first..).map(|(id, _)| *id);
                let oldest: Vec<_> = oldest.take(usize::from(sessions)).collect();
                for id in oldest {
                    self.remove(id);
                }
            }
            Step::Remove { which } => {
                if !self.plain.is_empty() {
                    let id = self.plain.keys().nth(which.index(self.plain.len()));
                    let id = *id.expect("within the map");
                    self.remove(id);
                }
            }
        }
    }

    fn check(&self) {
        let known = self.shard.iter().map(|change| (change.id, change.body));
        let plain = self.plain.iter().map(|(id, body)| (*id, body.as_slice()));
        assert!(known.eq(plain));
        for (id, body) in &self.plain {
            let found = self.shard.get(*id).map(|change| change.body);
            assert_eq!(found, Some(body.as_slice()));
        }
        for (lowest, leaf) in &self.shard.leaves {
            assert!((1..=MAX_LEAF_CHANGES).contains(&leaf.len()) && leaf.first() >= Some(*lowest));
        }
    }
}

proptest! {
    #[test]
    fn shard_matches_a_map_model_and_its_clones_are_unaffected(steps in vec(step(), 0..40)) {
        let mut both = ShardWithModel::default();
        for step in &steps {
            let frozen = both.shard.clone();
            let before = both.plain.clone();
            both.apply(step);
            both.check();
            let frozen = frozen.iter().map(|change| (change.id, change.body.to_vec()));
            prop_assert!(frozen.eq(before), "a clone has changed");
        }
    }
}

/// Ascending ids fill their leaves, from one processor or from several.
#[test]
fn ascending_session_ids_produce_full_leaves() {
    let mut both = ShardWithModel::default();
    for round in 0..5_000_u128 {
        for processor in 0..3_u128 {
            both.put(SessionId(processor << 64 | round), 60);
        }
    }
    both.check();
    let full = both
        .shard
        .leaves
        .values()
        .filter(|leaf| leaf.len() == MAX_LEAF_CHANGES);
    let full = full.count();
    assert!(full >= 15_000 / MAX_LEAF_CHANGES - 3, "{full} full leaves");
    assert!(both.shard.leaves.len() <= full + 6);
}

/// A session that remains after thousands around it ended must not occupy a leaf of its own.
#[test]
fn sparse_leaves_of_long_lived_sessions_are_merged() {
    let mut both = ShardWithModel::default();
    (0..50_000).for_each(|id| both.put(SessionId(id), 60));
    for id in (0..50_000).filter(|id| id % 500 != 0) {
        both.remove(SessionId(id));
    }
    both.check();
    assert!(both.shard.leaves.len() <= 10, "{}", both.shard.leaves.len());
}

/// Each descending ID is inserted into the first leaf.
#[test]
fn descending_session_ids_produce_at_least_half_full_leaves() {
    let mut both = ShardWithModel::default();
    (1..=5_000).rev().for_each(|id| both.put(SessionId(id), 60));
    both.check();
    assert!(both.shard.leaves.contains_key(&LOWEST_ID));
    assert!(both.shard.leaves.len() <= 2 * 5_000 / MAX_LEAF_CHANGES);
}
