//! A store that lost acknowledged writes is damaged; one that lost only unacknowledged writes is not.

use std::path::Path;

use super::{STORE_KINDS, copy_dir_recursively, put_dummy_entry, temp_dir_preferring_tmpfs};
use crate::error::StoreError;
use crate::plan::StoreKind;
use crate::store::DiskStore;
use crate::store::keyspace::{KvStore, StoreChange, StoreKey};

/// Creates a store in `live` with one synced write, copies it to `older`, and then makes a second, unsynced write.
fn store_with_two_writes(directory: &Path, kind: StoreKind) -> DiskStore {
    let (live, older) = (directory.join("live"), directory.join("older"));
    let mut store = DiskStore::open(&live, kind).unwrap();
    store.write(&[put_dummy_entry(0)]).unwrap();
    store.sync().unwrap();
    copy_dir_recursively(&live, &older);
    store.write(&[put_dummy_entry(1)]).unwrap();
    store
}

#[test]
fn store_that_lost_an_acknowledged_write_is_damaged() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let mut store = store_with_two_writes(directory.path(), kind);
        store.sync().unwrap();
        drop(store);
        let older = directory.path().join("older");
        std::fs::copy(
            directory.path().join("live/watermark"),
            older.join("watermark"),
        )
        .unwrap();

        let error = DiskStore::open(&older, kind).unwrap_err();

        assert_eq!(
            error.to_string(),
            format!(
                "the store {} is damaged: it contains 1 of 2 confirmed writes",
                older.display()
            )
        );
    }
}

#[test]
fn store_that_lost_only_unacknowledged_writes_opens_normally() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        drop(store_with_two_writes(directory.path(), kind));
        let store = DiskStore::open(&directory.path().join("older"), kind).unwrap();
        assert_eq!(store.log_entries().unwrap().len(), 1);
    }
}

#[test]
fn torn_watermark_slot_falls_back_to_the_other_slot() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let mut store = DiskStore::open(&path, kind).unwrap();
        for index in 0..5 {
            store.write(&[put_dummy_entry(index)]).unwrap();
            store.sync().unwrap();
            let torn = directory.path().join(format!("torn-{index}"));
            for offset in [0, 4096] {
                copy_dir_recursively(&path, &torn);
                let mut bytes = std::fs::read(torn.join("watermark")).unwrap();
                bytes[offset + 12..offset + 20].fill(0x77);
                std::fs::write(torn.join("watermark"), bytes).unwrap();
                let found = DiskStore::open(&torn, kind).unwrap().log_entries().unwrap();
                assert_eq!(found.len(), usize::try_from(index).unwrap() + 1);
                std::fs::remove_dir_all(&torn).unwrap();
            }
        }
    }
}

/// A function that corrupts the watermark file, and the error text expected for it.
type CorruptionAndExpectedError = (fn(&Path), &'static str);

#[test]
fn unreadable_watermark_is_reported_as_damage_with_its_path() {
    const BOTH_SLOTS_DAMAGED_MESSAGE: &str = "cannot be read: both slots are damaged";
    let damages: [CorruptionAndExpectedError; 5] = [
        (|path| std::fs::remove_file(path).unwrap(), "is missing"),
        (
            |path| std::fs::write(path, []).unwrap(),
            BOTH_SLOTS_DAMAGED_MESSAGE,
        ),
        (|path| truncate_file(path, 10), BOTH_SLOTS_DAMAGED_MESSAGE),
        (
            |path| flip_bits_at(path, &[3, 4096 + 3]),
            BOTH_SLOTS_DAMAGED_MESSAGE,
        ),
        (
            |path| {
                std::fs::remove_file(path).unwrap();
                std::fs::create_dir(path).unwrap();
            },
            "is a directory",
        ),
    ];
    for kind in STORE_KINDS {
        for (damage, expected_text) in damages {
            let directory = temp_dir_preferring_tmpfs();
            drop(store_with_two_writes(directory.path(), kind));
            let path = directory.path().join("live");
            let watermark = path.join("watermark");
            damage(&watermark);
            let error = DiskStore::open(&path, kind).unwrap_err();
            assert!(matches!(error, StoreError::Damaged { .. }), "{error:?}");
            let named = format!("its watermark {} {expected_text}", watermark.display());
            assert!(error.to_string().ends_with(&named), "{error}");
        }
    }
}

/// Checks that after any single corrupt byte in the watermark file, its other slot still detects a store that lacks
/// writes acknowledged at the last open, and that the damaged slot is rewritten.
#[test]
fn watermark_with_one_corrupt_byte_still_detects_lost_writes() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let mut store = store_with_two_writes(directory.path(), kind);
        store.sync().unwrap();
        drop(store);
        let (live, older) = (
            directory.path().join("live"),
            directory.path().join("older"),
        );
        // After this open, both slots record the second write, which the older store lacks.
        drop(DiskStore::open(&live, kind).unwrap());
        let intact = std::fs::read(live.join("watermark")).unwrap();
        for offset in [0, 7, 8, 15, 16, 23, 4096, 4103, 4104, 4111, 4112, 4119] {
            std::fs::write(older.join("watermark"), &intact).unwrap();
            flip_bits_at(&older.join("watermark"), &[offset]);
            let error = DiskStore::open(&older, kind).unwrap_err().to_string();
            assert!(
                error.ends_with("it contains 1 of 2 confirmed writes"),
                "{error}"
            );

            flip_bits_at(&live.join("watermark"), &[offset]);
            drop(DiskStore::open(&live, kind).unwrap());
            assert_eq!(std::fs::read(live.join("watermark")).unwrap(), intact);
        }
    }
}

/// Checks that a lost vote is detected even if a power loss damages either slot of the watermark file.
#[test]
fn lost_vote_is_detected_whichever_watermark_slot_is_damaged() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let (live, older) = (
            directory.path().join("live"),
            directory.path().join("older"),
        );
        let mut store = DiskStore::open(&live, kind).unwrap();
        store.write(&[put_dummy_entry(0)]).unwrap();
        store.sync().unwrap();
        copy_dir_recursively(&live, &older);
        for change in [
            StoreChange::Put(StoreKey::Vote, vec![7]),
            put_dummy_entry(1),
        ] {
            store.write(&[change]).unwrap();
            store.sync().unwrap();
        }
        drop(store);
        let intact = std::fs::read(live.join("watermark")).unwrap();
        for offset in [0, 4096] {
            std::fs::write(older.join("watermark"), &intact).unwrap();
            flip_bits_at(&older.join("watermark"), &[offset]);
            let error = DiskStore::open(&older, kind).unwrap_err().to_string();
            assert!(error.contains("it contains 1 of "), "{error}");
        }
    }
}

fn flip_bits_at(path: &Path, offsets: &[usize]) {
    let mut bytes = std::fs::read(path).unwrap();
    for offset in offsets {
        bytes[*offset] ^= 0x10;
    }
    std::fs::write(path, bytes).unwrap();
}

fn truncate_file(path: &Path, length: usize) {
    let bytes = std::fs::read(path).unwrap();
    std::fs::write(path, &bytes[..length]).unwrap();
}

#[test]
fn locked_store_is_reported_as_in_use_not_as_damaged() {
    for kind in STORE_KINDS {
        let directory = temp_dir_preferring_tmpfs();
        let path = directory.path().join("store");
        let _first = DiskStore::open(&path, kind).unwrap();
        assert!(matches!(
            DiskStore::open(&path, kind),
            Err(StoreError::InUse { .. })
        ));
    }
}
