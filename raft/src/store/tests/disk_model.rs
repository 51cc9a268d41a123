//! Models the on-disk state of a directory after a power loss.
//!
//! The kernel guarantees only the file content and directory entries of the last sync. Any later
//! block, length or name may or may not be durable.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::{SeededRng, list_sorted};
use crate::store::files::observer;

/// Identifies a file or directory across renames: its inode number and, because inodes are reused, its creation time.
type FileIdentity = (u64, std::time::SystemTime);

#[derive(Default)]
struct SyncedFilesAndDirectories {
    files: BTreeMap<FileIdentity, Vec<u8>>,
    directories: BTreeMap<FileIdentity, Vec<(String, FileIdentity)>>,
}

/// Tracks which files and directory entries below `root` have been synced, to simulate a power loss.
pub(super) struct DiskModel {
    root: PathBuf,
    disk: Rc<RefCell<SyncedFilesAndDirectories>>,
}

/// How much unsynced data a simulated power loss discards.
#[derive(Clone, Copy, Debug)]
pub(super) enum UnsyncedDataLoss {
    /// All unsynced data is lost.
    Everything,
    /// A random part of the unsynced data is lost, chosen with this seed.
    Random(u64),
}

impl DiskModel {
    /// Records this thread's syncs below `root`, and calls `then` after each sync.
    pub(super) fn watch_syncs(root: &Path, mut then: impl FnMut(&Self) + 'static) {
        let shadow = Self {
            root: root.to_owned(),
            disk: Rc::default(),
        };
        observer::set_sync_observer(move |path| {
            shadow.record_sync(path);
            then(&shadow);
        });
    }

    pub(super) fn stop_watching_syncs() {
        observer::clear_sync_observer();
    }

    fn record_sync(&self, path: &Path) {
        let mut disk = self.disk.borrow_mut();
        if !path.is_dir() {
            disk.files
                .insert(file_identity(path), fs::read(path).unwrap());
            return;
        }
        let names = list_sorted(path);
        for path in names.iter().filter(|path| is_sled_snapshot_file(path)) {
            disk.files
                .insert(file_identity(path), fs::read(path).unwrap());
        }
        let names = names
            .iter()
            .map(|path| (file_name_of(path), file_identity(path)));
        disk.directories
            .insert(file_identity(path), names.collect());
    }

    /// Writes to `target` the content that `root` would have after a power loss at this moment.
    pub(super) fn write_crash_image(&self, loss: UnsyncedDataLoss, target: &Path) {
        let mut rng = match loss {
            UnsyncedDataLoss::Everything => None,
            UnsyncedDataLoss::Random(seed) => Some(SeededRng(seed)),
        };
        self.write_crash_image_directory(&self.root, file_identity(&self.root), &mut rng, target);
    }

    fn write_crash_image_directory(
        &self,
        live: &Path,
        id: FileIdentity,
        rng: &mut Option<SeededRng>,
        target: &Path,
    ) {
        fs::create_dir_all(target).unwrap();
        let disk = self.disk.borrow();
        let now = paths_by_identity(&self.root);
        let named_early = rng.as_mut().is_some_and(|rng| rng.random_below(2) == 0) && live.is_dir();
        let names = if named_early {
            let names = list_sorted(live);
            let names = names
                .iter()
                .map(|path| (file_name_of(path), file_identity(path)));
            names.collect()
        } else {
            disk.directories.get(&id).cloned().unwrap_or_default()
        };
        for (name, id) in names {
            let (live, target) = (now.get(&id), target.join(&name));
            let is_folder =
                disk.directories.contains_key(&id) || live.is_some_and(|path| path.is_dir());
            if is_folder {
                let gone = PathBuf::new();
                self.write_crash_image_directory(live.unwrap_or(&gone), id, rng, &target);
            } else {
                let synced = disk.files.get(&id).cloned().unwrap_or_default();
                let later = live.map(|path| fs::read(path).unwrap());
                fs::write(target, content_after_power_loss(synced, later, rng)).unwrap();
            }
        }
    }
}

/// Whether `path` is a sled snapshot file. sled syncs it before renaming it, which the sync observer does not see.
fn is_sled_snapshot_file(path: &Path) -> bool {
    file_name_of(path).starts_with("snap.") && !file_name_of(path).contains("generating")
}

/// Returns a file's content after a power loss: each block is chosen at random from the `synced` or the `later`
/// version.
fn content_after_power_loss(
    synced: Vec<u8>,
    later: Option<Vec<u8>>,
    rng: &mut Option<SeededRng>,
) -> Vec<u8> {
    const BLOCK_BYTES: usize = 4096;
    let (Some(later), Some(rng)) = (later, rng) else {
        return synced;
    };
    let longer = rng.random_below(2) == 0;
    let mut bytes = synced;
    let length = if longer { later.len() } else { bytes.len() };
    bytes.resize(length, 0);
    for (block, from) in bytes.chunks_mut(BLOCK_BYTES).zip(later.chunks(BLOCK_BYTES)) {
        if rng.random_below(2) == 0 {
            let common = block.len().min(from.len());
            block[..common].copy_from_slice(&from[..common]);
        }
    }
    bytes
}

fn file_identity(path: &Path) -> FileIdentity {
    let metadata = fs::metadata(path).unwrap();
    (metadata.ino(), metadata.created().unwrap())
}

fn file_name_of(path: &Path) -> String {
    path.file_name().unwrap().to_str().unwrap().to_owned()
}

fn paths_by_identity(directory: &Path) -> BTreeMap<FileIdentity, PathBuf> {
    let mut all = BTreeMap::new();
    for path in list_sorted(directory) {
        if path.is_dir() {
            all.extend(paths_by_identity(&path));
        }
        all.insert(file_identity(&path), path);
    }
    all
}
