//! After a power loss at any point, a store opens undamaged and has all acknowledged writes.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::disk_model::{DiskModel, UnsyncedDataLoss};
use super::{STORE_KINDS, SeededRng, temp_dir_preferring_tmpfs};
use crate::plan::StoreKind;
use crate::store::DiskStore;
use crate::store::keyspace::{KvStore, StoreChange, StoreKey};

/// A copy of the disk after a simulated power loss, with the numbers of acknowledged and of issued writes at that time.
struct CrashImage {
    directory: PathBuf,
    loss: UnsyncedDataLoss,
    acknowledged_writes: u64,
    issued_writes: u64,
}

/// Collects the disk images of all simulated power losses, and tracks the numbers of acknowledged and of issued writes.
#[derive(Clone, Default)]
struct CrashRecorder {
    images: Rc<RefCell<Vec<CrashImage>>>,
    acknowledged_writes: Rc<Cell<u64>>,
    issued_writes: Rc<Cell<u64>>,
}

impl CrashRecorder {
    /// Saves two disk images: one that lost all unsynced data, and one that lost a random part.
    fn save_crash_images(&self, disk_model: &DiskModel, into: &Path) {
        let mut all = self.images.borrow_mut();
        let number = all.len();
        for loss in [
            UnsyncedDataLoss::Everything,
            UnsyncedDataLoss::Random(u64::try_from(number).unwrap() + 1),
        ] {
            let directory = into.join(format!("cut-{number}-{loss:?}"));
            disk_model.write_crash_image(loss, &directory);
            all.push(CrashImage {
                directory,
                loss,
                acknowledged_writes: self.acknowledged_writes.get(),
                issued_writes: self.issued_writes.get(),
            });
        }
    }

    /// Opens the store in each disk image and checks that it has all acknowledged writes.
    fn verify_images(&self, kind: StoreKind) {
        for (number, cut) in self.images.take().into_iter().enumerate() {
            let what = format!("{kind:?}, cut {number}, lost: {:?}", cut.loss);
            let store = DiskStore::open(&cut.directory.join("data/store"), kind);
            let store = store.unwrap_or_else(|error| panic!("{what}: {error}"));
            let found = store
                .get(StoreKey::Vote)
                .unwrap()
                .map_or(0, |vote| decode_write_number(&vote));
            let (confirmed, written) = (cut.acknowledged_writes, cut.issued_writes);
            assert!(
                (confirmed..=written).contains(&found),
                "{what}: {found} is neither confirmed ({confirmed}) nor later, up to {written}"
            );
            // Batches are atomic, so the entries must match the write number stored as the vote.
            let expected = expected_entries(found);
            assert!(store.log_entries().unwrap() == expected, "{what}");
            std::fs::remove_dir_all(&cut.directory).unwrap();
        }
    }
}

fn decode_write_number(value: &[u8]) -> u64 {
    u64::from_be_bytes(value[..8].try_into().unwrap())
}

/// The number of log entries that the test workload keeps; older ones are deleted.
const RETAINED_ENTRIES: u64 = 10;

/// The log entries that the store must hold after `writes` test batches.
fn expected_entries(writes: u64) -> Vec<(u64, Vec<u8>)> {
    let first = writes.saturating_sub(RETAINED_ENTRIES) + 1;
    (first..=writes)
        .map(|index| (index, entry_value(index)))
        .collect()
}

fn entry_value(index: u64) -> Vec<u8> {
    // Some values exceed what the engines store contiguously, and some exceed what they buffer at once.
    let length = match index {
        13 | 26 => 700_000,
        _ if index.is_multiple_of(9) => 40_000,
        _ => 300,
    };
    let mut value = index.to_be_bytes().to_vec();
    value.resize(length, index.to_be_bytes()[7]);
    value
}

/// Writes one batch: a vote, a new entry and the deletion of an old entry.
fn write_batch(store: &mut DiskStore, number: u64) {
    let mut batch = vec![
        StoreChange::Put(StoreKey::Vote, number.to_be_bytes().to_vec()),
        StoreChange::Put(StoreKey::Entry(number), entry_value(number)),
    ];
    if let Some(old) = number.checked_sub(RETAINED_ENTRIES) {
        batch.push(StoreChange::Delete(StoreKey::Entry(old)));
    }
    store.write(&batch).unwrap();
}

/// Runs `workload`, simulates a power loss at each of its syncs, and then checks every resulting disk image.
fn with_power_loss_at_each_sync(kind: StoreKind, workload: impl FnOnce(&Path, &CrashRecorder)) {
    let directory = temp_dir_preferring_tmpfs();
    let (running, left) = (
        directory.path().join("running"),
        directory.path().join("left"),
    );
    std::fs::create_dir_all(&running).unwrap();
    let cuts = CrashRecorder::default();
    let seen = cuts.clone();
    DiskModel::watch_syncs(&running, move |disk_model| {
        seen.save_crash_images(disk_model, &left);
    });
    workload(&running.join("data/store"), &cuts);
    DiskModel::stop_watching_syncs();
    cuts.verify_images(kind);
}

#[test]
fn acknowledged_writes_survive_power_loss() {
    for kind in STORE_KINDS {
        for seed in 1..=2 {
            with_power_loss_at_each_sync(kind, |path, cuts| {
                let mut rng = SeededRng(seed);
                let mut store = DiskStore::open(path, kind).unwrap();
                for number in 1..=40 {
                    cuts.issued_writes.set(number);
                    write_batch(&mut store, number);
                    // Some writes share a sync, as they do under load.
                    if rng.random_below(3) != 0 {
                        store.sync().unwrap();
                        cuts.acknowledged_writes.set(number);
                    }
                }
            });
        }
    }
}

#[test]
fn acknowledged_writes_survive_power_loss_during_repeated_reopening() {
    for kind in STORE_KINDS {
        with_power_loss_at_each_sync(kind, |path, cuts| {
            for number in 1..=8 {
                let mut store = DiskStore::open(path, kind).unwrap();
                cuts.issued_writes.set(number);
                write_batch(&mut store, number);
                store.sync().unwrap();
                cuts.acknowledged_writes.set(number);
            }
        });
    }
}

#[test]
fn acknowledged_writes_survive_power_loss_during_a_store_rebuild() {
    for kind in STORE_KINDS {
        with_power_loss_at_each_sync(kind, |path, cuts| {
            let mut store = DiskStore::open(path, kind).unwrap();
            for number in 1..=8 {
                cuts.issued_writes.set(number);
                write_batch(&mut store, number);
                if number % 4 == 0 {
                    store.rebuild().unwrap();
                } else {
                    store.sync().unwrap();
                }
                cuts.acknowledged_writes.set(number);
            }
        });
    }
}
