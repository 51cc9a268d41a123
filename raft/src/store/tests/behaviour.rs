//! Contract tests for every store implementation.

use std::collections::BTreeMap;

use super::{KINDS, SeededRng, fast_temp_dir};
use crate::error::StoreError;
use crate::plan::StoreKind;
use crate::store::keyspace::{Change, Key, KvStore};
use crate::store::{DiskStore, MemoryStore};

/// The backing storage of a store, which persists when the store is closed.
enum Backend {
    Memory(MemoryStore),
    Disk(StoreKind, tempfile::TempDir),
}

impl Backend {
    fn open(&self) -> AnyStore {
        match self {
            Self::Memory(store) => AnyStore::Memory(store.clone()),
            Self::Disk(kind, directory) => AnyStore::Disk(Box::new(
                DiskStore::open(&directory.path().join("store"), *kind).unwrap(),
            )),
        }
    }
}

/// An open store of any kind, so that each test is written once for all kinds.
enum AnyStore {
    Memory(MemoryStore),
    Disk(Box<DiskStore>),
}

impl KvStore for AnyStore {
    fn write(&mut self, changes: &[Change]) -> Result<(), StoreError> {
        match self {
            Self::Memory(store) => store.write(changes),
            Self::Disk(store) => store.write(changes),
        }
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        match self {
            Self::Memory(store) => store.sync(),
            Self::Disk(store) => store.sync(),
        }
    }

    fn get(&self, key: Key) -> Result<Option<Vec<u8>>, StoreError> {
        match self {
            Self::Memory(store) => store.get(key),
            Self::Disk(store) => store.get(key),
        }
    }

    fn entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        match self {
            Self::Memory(store) => store.entries(),
            Self::Disk(store) => store.entries(),
        }
    }

    fn damaged(&self, reason: String) -> StoreError {
        match self {
            Self::Memory(store) => store.damaged(reason),
            Self::Disk(store) => store.damaged(reason),
        }
    }
}

/// Runs `test` on a new store of each kind; the output of a failed test ends with the kind.
fn on_each_store(test: impl Fn(&Backend)) {
    println!("in memory");
    test(&Backend::Memory(MemoryStore::default()));
    for kind in KINDS {
        println!("{kind:?}");
        test(&Backend::Disk(kind, fast_temp_dir()));
    }
}

fn entry(index: u64, value: &[u8]) -> Change {
    Change::Put(Key::Entry(index), value.to_vec())
}

fn indices(store: &impl KvStore) -> Vec<u64> {
    let entries = store.entries().unwrap();
    entries.into_iter().map(|(index, _)| index).collect()
}

#[test]
fn new_store_is_empty() {
    on_each_store(|backend| {
        let store = backend.open();
        assert_eq!(store.entries().unwrap(), []);
        for key in [Key::Vote, Key::Committed, Key::Purged, Key::Snapshot] {
            assert_eq!(store.get(key).unwrap(), None);
        }
    });
}

#[test]
fn writes_are_readable_immediately_and_after_sync_and_reopen() {
    on_each_store(|backend| {
        let mut store = backend.open();
        store
            .write(&[Change::Put(Key::Vote, b"for A".to_vec()), entry(1, b"one")])
            .unwrap();
        assert_eq!(store.get(Key::Vote).unwrap(), Some(b"for A".to_vec()));
        store.sync().unwrap();
        drop(store);

        let store = backend.open();
        assert_eq!(store.get(Key::Vote).unwrap(), Some(b"for A".to_vec()));
        assert_eq!(store.entries().unwrap(), [(1, b"one".to_vec())]);
    });
}

#[test]
fn last_change_of_a_key_in_a_batch_wins() {
    on_each_store(|backend| {
        let mut store = backend.open();
        store
            .write(&[entry(1, b"before"), entry(2, b"before")])
            .unwrap();
        store
            .write(&[
                entry(1, b"first"),
                Change::Delete(Key::Entry(1)),
                entry(1, b"last"),
                entry(2, b"first"),
                Change::Delete(Key::Entry(2)),
            ])
            .unwrap();
        store.sync().unwrap();
        drop(store);

        let entries = backend.open().entries().unwrap();
        assert_eq!(entries, [(1, b"last".to_vec())]);
    });
}

#[test]
fn entries_are_returned_in_index_order() {
    on_each_store(|backend| {
        let sorted = [
            0,
            1,
            255,
            256,
            257,
            65_536,
            u64::from(u32::MAX) + 1,
            u64::MAX,
        ];
        let mut store = backend.open();
        for index in [
            65_536,
            1,
            u64::MAX,
            256,
            0,
            u64::from(u32::MAX) + 1,
            257,
            255,
        ] {
            store.write(&[entry(index, b"x")]).unwrap();
        }
        assert_eq!(indices(&store), sorted);
        store.sync().unwrap();
        drop(store);
        assert_eq!(indices(&backend.open()), sorted);
    });
}

#[test]
fn values_of_any_size_round_trip_and_can_grow_and_shrink() {
    on_each_store(|backend| {
        let mut rng = SeededRng(7);
        let mut store = backend.open();
        for length in [
            0,
            1,
            4_087,
            4_088,
            4_089,
            8_184,
            300_000,
            4_096,
            3 << 20,
            5,
            0,
        ] {
            let value = rng.bytes(length);
            store
                .write(&[
                    Change::Put(Key::Snapshot, value.clone()),
                    entry(length, &value),
                ])
                .unwrap();
            store.sync().unwrap();
            drop(store);
            store = backend.open();
            let found = store.get(Key::Snapshot).unwrap();
            assert!(found.as_ref() == Some(&value), "length {length}");
            let entries = store.entries().unwrap();
            let found = entries.iter().find(|(index, _)| *index == length);
            assert!(
                found.is_some_and(|(_, held)| *held == value),
                "length {length}"
            );
        }
    });
}

#[test]
fn delete_removes_entries_and_ignores_missing_keys() {
    on_each_store(|backend| {
        let mut store = backend.open();
        let many: Vec<Change> = (0..500).map(|index| entry(index, &[1; 50])).collect();
        store.write(&many).unwrap();
        let front = (0..300).map(Key::Entry).map(Change::Delete);
        let back = (400..600).rev().map(Key::Entry).map(Change::Delete);
        let gone: Vec<Change> = front.chain(back).collect();
        store.write(&gone).unwrap();
        store.write(&[Change::Delete(Key::Vote)]).unwrap();
        store.sync().unwrap();
        drop(store);
        assert_eq!(indices(&backend.open()), (300..400).collect::<Vec<_>>());
    });
}

/// Compares the store with a `BTreeMap` under random batches, syncs and reopens.
#[test]
fn store_matches_a_map_model_under_random_operations() {
    on_each_store(|backend| {
        for seed in 1..=4 {
            let mut rng = SeededRng(seed);
            let mut map: BTreeMap<u64, Vec<u8>> = BTreeMap::new();
            let mut store = backend.open();
            for (index, _) in store.entries().unwrap() {
                store.write(&[Change::Delete(Key::Entry(index))]).unwrap();
            }
            for _ in 0..120 {
                let batch: Vec<Change> =
                    (0..rng.below(6)).map(|_| random_change(&mut rng)).collect();
                store.write(&batch).unwrap();
                for change in batch {
                    match change {
                        Change::Put(Key::Entry(index), value) => drop(map.insert(index, value)),
                        Change::Delete(Key::Entry(index)) => drop(map.remove(&index)),
                        Change::Put(..) | Change::Delete(_) => {}
                    }
                }
                match rng.below(12) {
                    0..=2 => store.sync().unwrap(),
                    3 => {
                        store.sync().unwrap();
                        drop(store);
                        store = backend.open();
                    }
                    _ => {}
                }
            }
            assert!(store.entries().unwrap().into_iter().eq(map), "seed {seed}");
        }
    });
}

fn random_change(rng: &mut SeededRng) -> Change {
    let key = Key::Entry(rng.below(40));
    if rng.below(3) == 0 {
        return Change::Delete(key);
    }
    let length = match rng.below(10) {
        0 => rng.below(20_000),
        _ => rng.below(200),
    };
    Change::Put(key, rng.bytes(length))
}
