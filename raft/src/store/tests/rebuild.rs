//! An oversized store is rebuilt, and a store of the other engine is rejected.

use std::path::Path;

use super::{STORE_KINDS, copy_dir_recursively, put_dummy_entry, temp_dir_preferring_tmpfs};
use crate::error::StoreError;
use crate::plan::StoreKind;
use crate::store::DiskStore;
use crate::store::files::disk_usage;
use crate::store::keyspace::{KvStore, StoreChange, StoreKey};

const UNDELETED_ENTRY_COUNT: usize = 50;

/// A store with fifty live entries.
fn store_with_50_entries(path: &Path, kind: StoreKind) -> DiskStore {
    let mut store = DiskStore::open(path, kind).unwrap();
    let batch: Vec<StoreChange> = (0..50).map(put_dummy_entry).collect();
    store.write(&batch).unwrap();
    store.sync().unwrap();
    store
}

#[test]
fn rebuild_reclaims_deleted_space_and_keeps_live_entries() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let mut store = store_with_50_entries(&path, kind);
        for round in 0..20 {
            let index = 1_000 + round % 2;
            store
                .write(&[StoreChange::Put(StoreKey::Entry(index), vec![1; 400_000])])
                .unwrap();
            store.sync().unwrap();
        }
        let gone = [1_000, 1_001].map(StoreKey::Entry).map(StoreChange::Delete);
        store.write(&gone).unwrap();
        let before = disk_usage(&path).unwrap();

        assert!(!store.compact_if_needed().unwrap(), "{kind:?}: {before}");
        store.min_bytes_for_rebuild = 1 << 20;
        assert!(store.compact_if_needed().unwrap(), "{kind:?}: {before}");

        let after = disk_usage(&path).unwrap();
        assert!(after * 2 < before, "{kind:?}: {after} of {before}");
        // The rebuilt store accepts further writes.
        store.write(&[put_dummy_entry(50)]).unwrap();
        store.sync().unwrap();
        drop(store);
        let store = DiskStore::open(&path, kind).unwrap();
        assert_eq!(
            store.log_entries().unwrap().len(),
            UNDELETED_ENTRY_COUNT + 1
        );
    }
}

#[test]
fn oversized_store_is_rebuilt_on_open() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let mut store = store_with_50_entries(&path, kind);
        let before = store.log_entries().unwrap();
        let large = vec![1; 17 << 20];
        store
            .write(&[StoreChange::Put(StoreKey::Snapshot, large)])
            .unwrap();
        store.sync().unwrap();
        store
            .write(&[StoreChange::Delete(StoreKey::Snapshot)])
            .unwrap();
        store.sync().unwrap();
        let wasteful = disk_usage(&path).unwrap();
        assert!(wasteful > 16 << 20, "{kind:?}: {wasteful}");
        drop(store);

        let store = DiskStore::open(&path, kind).unwrap();

        let shrunk = disk_usage(&path).unwrap();
        assert!(shrunk < 4 << 20, "{kind:?}: {shrunk}");
        assert_eq!(store.log_entries().unwrap(), before);
    }
}

#[test]
fn store_of_another_engine_is_refused_and_left_unchanged() {
    for (written, wanted) in [
        (StoreKind::Sled, StoreKind::Redb),
        (StoreKind::Redb, StoreKind::Sled),
    ] {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let before = store_with_50_entries(&path, written).log_entries().unwrap();
        for _ in 0..2 {
            let error = DiskStore::open(&path, wanted).unwrap_err();
            assert_eq!(
                error.to_string(),
                format!(
                    "the store {} was written by {written}, but {wanted} is configured: choose {written}, \
                     or move the store away so that the other members restore it",
                    path.display()
                )
            );
        }
        let incarnation = raft_state::Incarnation(1);
        // The store is not treated as damaged, with or without peers.
        for alone in [true, false] {
            let refused =
                crate::store::open_or_replace_damaged_store(&path, wanted, incarnation, alone);
            assert!(matches!(
                refused,
                Err(crate::error::StartError::Store(
                    StoreError::WrongEngine { .. }
                ))
            ));
        }
        let store = DiskStore::open(&path, written).unwrap();
        assert_eq!(store.log_entries().unwrap(), before);
    }
}

/// Opens the store from the directory layout that each step of a replacement leaves; see the table in `directory.rs`.
#[test]
fn interrupted_directory_replacement_is_completed_or_rolled_back() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let (one, two) = (directory.path().join("one"), directory.path().join("two"));
        let before = store_with_50_entries(&one, kind).log_entries().unwrap();
        drop(store_with_50_entries(&two, kind));
        let step = |name: &str, folders: [Option<&Path>; 3]| {
            let place = directory.path().join(name);
            for (from, suffix) in folders.into_iter().zip(["", ".new", ".old"]) {
                if let Some(from) = from {
                    copy_dir_recursively(from, &place.join(format!("store{suffix}")));
                }
            }
            let path = place.join("store");
            let found = DiskStore::open(&path, kind).unwrap().log_entries().unwrap();
            let left: Vec<_> = super::list_sorted(&place);
            assert_eq!(left, [path.clone(), place.join("store.lock")], "{name}");
            found
        };
        let half = directory.path().join("half");
        copy_dir_recursively(&one, &half);
        for file in super::list_sorted(&half).into_iter().skip(1) {
            if file.is_file() {
                std::fs::remove_file(file).unwrap();
            }
        }
        let (one, two, half) = (one.as_path(), two.as_path(), half.as_path());

        assert_eq!(step("first", [None, Some(half), None]), []);
        assert_eq!(step("building", [Some(one), Some(half), None]), before);
        assert_eq!(step("built", [Some(one), Some(two), None]), before);
        assert_eq!(step("moved out", [None, Some(two), Some(one)]), before);
        assert_eq!(step("moved in", [Some(two), None, Some(one)]), before);
        assert_eq!(step("cleaning", [Some(two), None, Some(half)]), before);
    }
}
