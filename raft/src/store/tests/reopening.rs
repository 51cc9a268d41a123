//! A store whose disk fails acknowledges nothing, and resumes only with all synced data.

use std::fs;
use std::path::{Path, PathBuf};

use super::{STORE_KINDS, copy_dir_recursively, put_dummy_entry, temp_dir_preferring_tmpfs};
use crate::error::StoreError;
use crate::plan::StoreKind;
use crate::store::{DiskStore, KvStore, ReopeningStore, StoreChange, StoreKey};

/// Returns a store whose disk has failed: two writes are synced, a third is accepted, and the disk disappears before
/// the fourth.
///
/// Copies of the store after the first, second and third write are in the directories `older`, `synced` and `latest`.
fn store_with_failed_disk(root: &Path, kind: StoreKind) -> (ReopeningStore, PathBuf) {
    let path = root.join("store");
    let disk = DiskStore::open(&path, kind).unwrap();
    let mut store = ReopeningStore::new(path.clone(), kind, disk);
    for (index, name) in [(0, "older"), (1, "synced")] {
        store.write(&[put_dummy_entry(index)]).unwrap();
        store.sync().unwrap();
        copy_dir_recursively(&path, &root.join(name));
    }
    store
        .write(&[put_dummy_entry(2), StoreChange::Delete(StoreKey::Entry(0))])
        .unwrap();
    fs::rename(&path, root.join("latest")).unwrap();
    store.write(&[put_dummy_entry(3)]).unwrap();
    for refused in [
        store.sync(),
        store.write(&[put_dummy_entry(9)]),
        store.check_writable(),
    ] {
        assert!(
            matches!(refused, Err(StoreError::Unwritable { .. })),
            "{refused:?}"
        );
    }
    assert!(!path.exists(), "an empty store was created");
    (store, path)
}

#[test]
fn unsynced_writes_survive_whether_or_not_the_disk_kept_them() {
    for kind in STORE_KINDS {
        for returned in ["synced", "latest"] {
            let root = temp_dir_preferring_tmpfs();
            let (mut store, path) = store_with_failed_disk(root.path(), kind);
            fs::rename(root.path().join(returned), &path).unwrap();
            store.sync().unwrap();
            store.write(&[put_dummy_entry(4)]).unwrap();
            store.sync().unwrap();
            drop(store);
            let entries = DiskStore::open(&path, kind).unwrap().log_entries().unwrap();
            let indexes: Vec<_> = entries.into_iter().map(|(index, _)| index).collect();
            assert_eq!(indexes, [1, 2, 3, 4], "{kind}, {returned}");
        }
    }
}

#[test]
fn store_stays_closed_if_its_disk_recovers_without_the_synced_writes() {
    for kind in STORE_KINDS {
        let root = temp_dir_preferring_tmpfs();
        let (mut store, path) = store_with_failed_disk(root.path(), kind);
        fs::rename(root.path().join("older"), &path).unwrap();
        for refused in [
            store.sync(),
            store.write(&[put_dummy_entry(4)]),
            store.check_writable(),
        ] {
            let text = refused.unwrap_err().to_string();
            assert!(text.contains("restart this member"), "{text}");
        }
    }
}
