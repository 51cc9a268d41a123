//! Contract tests for every store implementation.

use std::collections::BTreeMap;

use super::{STORE_KINDS, SeededRng, temp_dir_preferring_tmpfs};
use crate::error::StoreError;
use crate::plan::StoreKind;
use crate::store::keyspace::{KvStore, StoreChange, StoreKey};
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
    fn write(&mut self, changes: &[StoreChange]) -> Result<(), StoreError> {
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

    fn get(&self, key: StoreKey) -> Result<Option<Vec<u8>>, StoreError> {
        match self {
            Self::Memory(store) => store.get(key),
            Self::Disk(store) => store.get(key),
        }
    }

    fn log_entries(&self) -> Result<Vec<(u64, Vec<u8>)>, StoreError> {
        match self {
            Self::Memory(store) => store.log_entries(),
            Self::Disk(store) => store.log_entries(),
        }
    }

    fn damaged_error(&self, reason: String) -> StoreError {
        match self {
            Self::Memory(store) => store.damaged_error(reason),
            Self::Disk(store) => store.damaged_error(reason),
        }
    }
}

/// Runs `test` on a new store of each kind; the output of a failed test ends with the kind.
fn on_each_store(test: impl Fn(&Backend)) {
    println!("in memory");
    test(&Backend::Memory(MemoryStore::default()));
    for kind in STORE_KINDS {
        println!("{kind:?}");
        test(&Backend::Disk(kind, temp_dir_preferring_tmpfs()));
    }
}

fn put_entry(index: u64, value: &[u8]) -> StoreChange {
    StoreChange::Put(StoreKey::Entry(index), value.to_vec())
}

fn entry_indexes(store: &impl KvStore) -> Vec<u64> {
    let entries = store.log_entries().unwrap();
    entries.into_iter().map(|(index, _)| index).collect()
}

#[test]
fn new_store_is_empty() {
    on_each_store(|backend| {
        let store = backend.open();
        assert_eq!(store.log_entries().unwrap(), []);
        for key in [
            StoreKey::Vote,
            StoreKey::Committed,
            StoreKey::Purged,
            StoreKey::Snapshot,
        ] {
            assert_eq!(store.get(key).unwrap(), None);
        }
    });
}

#[test]
fn writes_are_readable_immediately_and_after_sync_and_reopen() {
    on_each_store(|backend| {
        let mut store = backend.open();
        store
            .write(&[
                StoreChange::Put(StoreKey::Vote, b"for A".to_vec()),
                put_entry(1, b"one"),
            ])
            .unwrap();
        assert_eq!(store.get(StoreKey::Vote).unwrap(), Some(b"for A".to_vec()));
        store.sync().unwrap();
        drop(store);

        let store = backend.open();
        assert_eq!(store.get(StoreKey::Vote).unwrap(), Some(b"for A".to_vec()));
        assert_eq!(store.log_entries().unwrap(), [(1, b"one".to_vec())]);
    });
}

#[test]
fn last_change_of_a_key_in_a_batch_wins() {
    on_each_store(|backend| {
        let mut store = backend.open();
        store
            .write(&[put_entry(1, b"before"), put_entry(2, b"before")])
            .unwrap();
        store
            .write(&[
                put_entry(1, b"first"),
                StoreChange::Delete(StoreKey::Entry(1)),
                put_entry(1, b"last"),
                put_entry(2, b"first"),
                StoreChange::Delete(StoreKey::Entry(2)),
            ])
            .unwrap();
        store.sync().unwrap();
        drop(store);

        let entries = backend.open().log_entries().unwrap();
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
            store.write(&[put_entry(index, b"x")]).unwrap();
        }
        assert_eq!(entry_indexes(&store), sorted);
        store.sync().unwrap();
        drop(store);
        assert_eq!(entry_indexes(&backend.open()), sorted);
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
            let value = rng.random_bytes(length);
            store
                .write(&[
                    StoreChange::Put(StoreKey::Snapshot, value.clone()),
                    put_entry(length, &value),
                ])
                .unwrap();
            store.sync().unwrap();
            drop(store);
            store = backend.open();
            let found = store.get(StoreKey::Snapshot).unwrap();
            assert!(found.as_ref() == Some(&value), "length {length}");
            let entries = store.log_entries().unwrap();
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
        let many: Vec<StoreChange> = (0..500).map(|index| put_entry(index, &[1; 50])).collect();
        store.write(&many).unwrap();
        let front = (0..300).map(StoreKey::Entry).map(StoreChange::Delete);
        let back = (400..600)
            .rev()
            .map(StoreKey::Entry)
            .map(StoreChange::Delete);
        let gone: Vec<StoreChange> = front.chain(back).collect();
        store.write(&gone).unwrap();
        store.write(&[StoreChange::Delete(StoreKey::Vote)]).unwrap();
        store.sync().unwrap();
        drop(store);
        assert_eq!(
            entry_indexes(&backend.open()),
            (300..400).collect::<Vec<_>>()
        );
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
            for (index, _) in store.log_entries().unwrap() {
                store
                    .write(&[StoreChange::Delete(StoreKey::Entry(index))])
                    .unwrap();
            }
            for _ in 0..120 {
                let batch: Vec<StoreChange> = (0..rng.random_below(6))
                    .map(|_| random_change(&mut rng))
                    .collect();
                store.write(&batch).unwrap();
                for change in batch {
                    match change {
                        StoreChange::Put(StoreKey::Entry(index), value) => {
                            drop(map.insert(index, value));
                        }
                        StoreChange::Delete(StoreKey::Entry(index)) => drop(map.remove(&index)),
                        StoreChange::Put(..) | StoreChange::Delete(_) => {}
                    }
                }
                match rng.random_below(12) {
                    0..=2 => store.sync().unwrap(),
                    3 => {
                        store.sync().unwrap();
                        drop(store);
                        store = backend.open();
                    }
                    _ => {}
                }
            }
            assert!(
                store.log_entries().unwrap().into_iter().eq(map),
                "seed {seed}"
            );
        }
    });
}

fn random_change(rng: &mut SeededRng) -> StoreChange {
    let key = StoreKey::Entry(rng.random_below(40));
    if rng.random_below(3) == 0 {
        return StoreChange::Delete(key);
    }
    let length = match rng.random_below(10) {
        0 => rng.random_below(20_000),
        _ => rng.random_below(200),
    };
    StoreChange::Put(key, rng.random_bytes(length))
}
