//! Compares a shard with a plain map and checks the leaf invariants.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use types::SessionId;

use super::{LOWEST, Shard};
use crate::cluster::leaf::FULL;
use crate::cluster::packed::PackedChange;

/// What happens to a shard.
#[derive(Clone, Debug)]
enum Step {
    /// New sessions of one processor, with ascending ids.
    Open { processor: u8, sessions: u16 },
    /// One session of any id, known or not.
    Put { id: u16, len: usize },
    /// The oldest sessions of one processor end.
    End { processor: u8, sessions: u16 },
    /// One session ends.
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

/// A shard, and a plain map that takes the same steps.
#[derive(Default)]
struct Both {
    shard: Shard,
    plain: BTreeMap<SessionId, Vec<u8>>,
    opened: [u128; 3],
}

impl Both {
    fn put(&mut self, id: SessionId, len: usize) {
        // Bytes that tell which session and which change they belong to.
        let mark = u8::try_from((id.0 + len as u128) % 251).unwrap_or_default();
        let body = vec![mark; len];
        assert!(self.shard.put(PackedChange { id, body: &body }));
        self.plain.insert(id, body);
    }

    fn remove(&mut self, id: SessionId) {
        self.shard.remove(id);
        self.plain.remove(&id);
    }

    fn take(&mut self, step: &Step) {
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
            assert!((1..=FULL).contains(&leaf.len()) && leaf.first() >= Some(*lowest));
        }
    }
}

proptest! {
    #[test]
    fn a_shard_is_a_map(steps in vec(step(), 0..40)) {
        let mut both = Both::default();
        for step in &steps {
            let frozen = both.shard.clone();
            let before = both.plain.clone();
            both.take(step);
            both.check();
            let frozen = frozen.iter().map(|change| (change.id, change.body.to_vec()));
            prop_assert!(frozen.eq(before), "a clone has changed");
        }
    }
}

/// Ascending ids fill their leaves, from one processor or from several.
#[test]
fn new_sessions_leave_full_leaves_behind() {
    let mut both = Both::default();
    for round in 0..5_000_u128 {
        for processor in 0..3_u128 {
            both.put(SessionId(processor << 64 | round), 60);
        }
    }
    both.check();
    let full = both.shard.leaves.values().filter(|leaf| leaf.len() == FULL);
    let full = full.count();
    assert!(full >= 15_000 / FULL - 3, "{full} full leaves");
    assert!(both.shard.leaves.len() <= full + 6);
}

/// A session that stays alone among thousands that ended keeps no leaf of its own.
#[test]
fn what_long_lived_sessions_leave_is_joined() {
    let mut both = Both::default();
    (0..50_000).for_each(|id| both.put(SessionId(id), 60));
    for id in (0..50_000).filter(|id| id % 500 != 0) {
        both.remove(SessionId(id));
    }
    both.check();
    assert!(both.shard.leaves.len() <= 10, "{}", both.shard.leaves.len());
}

/// Descending ids all belong into the first leaf.
#[test]
fn descending_ids_fill_leaves_too() {
    let mut both = Both::default();
    (1..=5_000).rev().for_each(|id| both.put(SessionId(id), 60));
    both.check();
    assert!(both.shard.leaves.contains_key(&LOWEST));
    assert!(both.shard.leaves.len() <= 2 * 5_000 / FULL);
}
