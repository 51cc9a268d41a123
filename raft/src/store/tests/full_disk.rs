//! Store behaviour on a full disk and after space is freed. `waiting.rs` covers queued writes.

use super::{STORE_KINDS, put_dummy_entry, temp_dir_preferring_tmpfs};
use crate::error::StoreError;
use crate::store::DiskStore;
use crate::store::keyspace::{DiskSpace, KvStore};

#[test]
fn write_on_a_full_disk_has_no_effect_and_succeeds_once_space_is_freed() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let mut store = DiskStore::open(&path, kind).unwrap();
        store.write(&[put_dummy_entry(0)]).unwrap();
        store.sync().unwrap();
        let reserve = std::mem::replace(&mut store.min_free_disk_bytes, u64::MAX);

        for _ in 0..3 {
            let error = store.write(&[put_dummy_entry(1)]).unwrap_err();
            let StoreError::NoSpace {
                path: named,
                free_bytes,
                needed_bytes,
            } = &error
            else {
                panic!("{error}");
            };
            assert_eq!((named, *needed_bytes), (&path, u64::MAX));
            let DiskSpace {
                free_bytes: free,
                total_bytes,
                min_free_bytes,
            } = store.disk_space().unwrap();
            assert!(free > 0 && *free_bytes > 0 && min_free_bytes == u64::MAX);
            assert!(total_bytes >= free);
        }
        store.sync().unwrap();
        assert_eq!(store.log_entries().unwrap().len(), 1);
        // A write at startup needs less free space.
        store
            .write_using_reserved_space(&[put_dummy_entry(0)])
            .unwrap();

        store.min_free_disk_bytes = reserve;
        store.write(&[put_dummy_entry(1)]).unwrap();
        store.sync().unwrap();
        drop(store);
        let entries = DiskStore::open(&path, kind).unwrap().log_entries().unwrap();
        assert_eq!(entries.len(), 2);
    }
}

#[test]
fn store_rebuild_may_use_the_reserved_disk_space() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let mut store = DiskStore::open(&path, kind).unwrap();
        store.write(&[put_dummy_entry(0)]).unwrap();
        store.min_free_disk_bytes = u64::MAX;
        store.rebuild().unwrap();
        assert_eq!(store.log_entries().unwrap().len(), 1);
        assert!(matches!(
            store.write(&[put_dummy_entry(1)]),
            Err(StoreError::NoSpace { .. })
        ));
    }
}

#[test]
fn failed_store_refuses_further_writes() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let mut store = DiskStore::open(&path, kind).unwrap();
        store.write(&[put_dummy_entry(0)]).unwrap();
        store.sync().unwrap();
        // A file named `store.old` blocks the rename of the old directory, so the rebuild fails.
        std::fs::write(directory.path().join("store.old"), "in the way").unwrap();
        store.rebuild().unwrap_err();

        for _ in 0..2 {
            let error = store.write(&[put_dummy_entry(1)]).unwrap_err();
            assert!(matches!(error, StoreError::Io { .. }), "{error}");
            store.sync().unwrap_err();
        }
    }
}
