//! A store whose disk fails acknowledges nothing, and resumes only with all synced data.

use std::fs;
use std::path::{Path, PathBuf};

use super::{KINDS, copy, fast_temp_dir, put};
use crate::error::StoreError;
use crate::plan::StoreKind;
use crate::store::{Change, DiskStore, Key, KvStore, ReopeningStore};

/// Syncs two writes, accepts a third, and loses the disk before the fourth.
///
/// Leaves the store's files after the first, second and third write in `older`, `synced` and `latest`.
fn fail(root: &Path, kind: StoreKind) -> (ReopeningStore, PathBuf) {
    let path = root.join("store");
    let disk = DiskStore::open(&path, kind).unwrap();
    let mut store = ReopeningStore::new(path.clone(), kind, disk);
    for (index, name) in [(0, "older"), (1, "synced")] {
        store.write(&[put(index)]).unwrap();
        store.sync().unwrap();
        copy(&path, &root.join(name));
    }
    store
        .write(&[put(2), Change::Delete(Key::Entry(0))])
        .unwrap();
    fs::rename(&path, root.join("latest")).unwrap();
    store.write(&[put(3)]).unwrap();
    for refused in [store.sync(), store.write(&[put(9)]), store.check_writable()] {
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
    for kind in KINDS {
        for returned in ["synced", "latest"] {
            let root = fast_temp_dir();
            let (mut store, path) = fail(root.path(), kind);
            fs::rename(root.path().join(returned), &path).unwrap();
            store.sync().unwrap();
            store.write(&[put(4)]).unwrap();
            store.sync().unwrap();
            drop(store);
            let entries = DiskStore::open(&path, kind).unwrap().entries().unwrap();
            let indexes: Vec<_> = entries.into_iter().map(|(index, _)| index).collect();
            assert_eq!(indexes, [1, 2, 3, 4], "{kind}, {returned}");
        }
    }
}

#[test]
fn a_disk_that_returns_without_synced_writes_stays_closed() {
    for kind in KINDS {
        let root = fast_temp_dir();
        let (mut store, path) = fail(root.path(), kind);
        fs::rename(root.path().join("older"), &path).unwrap();
        for refused in [store.sync(), store.write(&[put(4)]), store.check_writable()] {
            let text = refused.unwrap_err().to_string();
            assert!(text.contains("restart this member"), "{text}");
        }
    }
}
