//! Store tests and their shared fixtures.

mod behaviour;
mod consensus;
mod damage;
mod disk_model;
mod full_disk;
mod kill;
mod power_cut;
mod rebuild;
mod recovered;
mod reopening;
mod snapshot_race;
mod waiting;
mod watermark;

use std::path::{Path, PathBuf};

use openraft::entry::RaftEntry;
use openraft::vote::RaftLeaderIdExt;

use super::encode;
use super::keyspace::{StoreChange, StoreKey};
use crate::group::{ControlGroup, Entry};
use crate::plan::StoreKind;

/// Both storage engines.
const STORE_KINDS: [StoreKind; 2] = [StoreKind::Sled, StoreKind::Redb];

/// Creates a temporary directory, on tmpfs if possible: these tests check write ordering, not disk latency.
fn temp_dir_preferring_tmpfs() -> tempfile::TempDir {
    tempfile::tempdir_in("/dev/shm").unwrap_or_else(|_| tempfile::tempdir().unwrap())
}

fn put_dummy_entry(index: u64) -> StoreChange {
    StoreChange::Put(StoreKey::Entry(index), vec![0x2a; 100])
}

/// A write of a blank Raft log entry at `index`, encoded as the log store encodes it.
fn put_blank_entry(index: u64) -> StoreChange {
    let leader = openraft::impls::leader_id_adv::LeaderId::<u64, u64>::new_committed(1, 1);
    let entry = Entry::<ControlGroup>::new_blank(openraft::LogId::new(leader, index));
    StoreChange::Put(StoreKey::Entry(index), encode(&entry).unwrap())
}

fn copy_dir_recursively(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for path in list_sorted(from) {
        let target = to.join(path.file_name().unwrap());
        if path.is_dir() {
            copy_dir_recursively(&path, &target);
        } else {
            std::fs::copy(path, target).unwrap();
        }
    }
}

/// The paths in a directory, sorted by name.
fn list_sorted(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// A deterministic random number generator.
struct SeededRng(u64);

impl SeededRng {
    fn next_random(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16
    }

    fn random_below(&mut self, limit: u64) -> u64 {
        self.next_random() % limit
    }

    fn random_bytes(&mut self, length: u64) -> Vec<u8> {
        (0..length)
            .map(|_| u8::try_from(self.random_below(256)).unwrap())
            .collect()
    }
}
