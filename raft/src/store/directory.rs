//! Locks the store directory and replaces it atomically.
//!
//! Every store is built in a sibling directory and renamed when complete, so `control` is never partial.
//!
//! ```text
//!   on disk                           recovery after a crash
//!   control.new                       incomplete first store: remove it
//!   control  control.new              incomplete replacement: remove it
//!            control.new control.old  complete replacement: rename it
//!   control              control.old  replacement installed: remove the old store
//! ```

use std::fs::{self, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use super::classify_error::{io_error, is_disk_fault};
use super::files::{
    create_directory, deny_other_users, remove_directory, restrict_to_owner, sync_parent,
    with_suffix,
};
use crate::error::StoreError;

/// An exclusive file lock that keeps other processes from using the store until it is dropped.
#[derive(Debug)]
pub(crate) struct StoreLock {
    pub(super) path: PathBuf,
    _file: File,
}

/// The number of attempts to take the store lock. An exiting process, or a child that another thread is spawning, may
/// hold it briefly.
const STORE_LOCK_ATTEMPTS: u32 = 50;
/// The number of attempts to lock the data directory. A killed node holds the lock until the kernel has closed its
/// packet sockets and devices, which can take seconds.
const DATA_DIR_LOCK_ATTEMPTS: u32 = 1_000;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Takes the lock of the store `path`; `None` if another process still holds it after all attempts.
pub(super) fn lock_store(path: &Path) -> io::Result<Option<StoreLock>> {
    lock_with_attempts(path, STORE_LOCK_ATTEMPTS)
}

fn lock_with_attempts(path: &Path, tries: u32) -> io::Result<Option<StoreLock>> {
    if let Some(parent) = path.parent() {
        create_directory(parent)?;
    }
    // The lock file is next to the directory, which may be replaced while the lock is held.
    let lock = with_suffix(path, "lock");
    let file = match File::create(&lock) {
        // flock also works on a read-only descriptor.
        Err(error) if is_disk_fault(&error) => File::open(&lock).map_err(|_| error)?,
        created => created?,
    };
    for _ in 0..tries {
        match file.try_lock() {
            Ok(()) => {
                return Ok(Some(StoreLock {
                    path: lock,
                    _file: file,
                }));
            }
            Err(TryLockError::WouldBlock) => thread::sleep(LOCK_RETRY_INTERVAL),
            Err(TryLockError::Error(error)) => return Err(error),
        }
    }
    Ok(None)
}

/// Locks the data directory for this process, so that no other process allocates incarnations in it or frees its
/// reserved space.
pub(crate) fn lock_data_dir(data_dir: &Path) -> Result<StoreLock, StoreError> {
    let unusable = |source| io_error(data_dir, source);
    let lock =
        lock_with_attempts(&data_dir.join("process"), DATA_DIR_LOCK_ATTEMPTS).map_err(unusable)?;
    if let Err(error) = deny_other_users(data_dir) {
        tracing::warn!(%error, folder = %data_dir.display(), "other users on this machine may be able to read the configuration");
    }
    lock.ok_or_else(|| StoreError::InUse {
        path: data_dir.to_owned(),
    })
}

/// Restricts the store `path` to its owner, with every copy beside it, such as `control.damaged`.
///
/// A store holds the configuration's secrets, and earlier releases created it with the umask's permissions.
/// A failure is logged, so that a member still starts on a read-only disk.
pub(crate) fn make_stores_private(path: &Path) {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return;
    };
    let warn = |path: &Path, error: io::Error| {
        tracing::warn!(%error, path = %path.display(), "cannot restrict the store to its owner; the socket's group may be able to read secrets");
    };
    let entries = match fs::read_dir(parent) {
        Ok(entries) => entries,
        Err(error) => return warn(parent, error),
    };
    for entry in entries.flatten() {
        let found = entry.file_name();
        let suffix = found.as_bytes().strip_prefix(name.as_bytes());
        let copy = entry.path();
        if matches!(suffix, Some([] | [b'.', ..]))
            && copy.is_dir()
            && let Err(error) = restrict_to_owner(&copy)
        {
            warn(&copy, error);
        }
    }
}

/// Checks that the disk is writable, by writing and syncing a temporary file beside the store `path`. A storage engine
/// would report some write errors as damage.
pub(crate) fn check_disk_writable(path: &Path) -> Result<(), StoreError> {
    let probe = with_suffix(path, "probe");
    let written = File::create(&probe).and_then(|mut file| {
        file.write_all(b"probe\n")?;
        file.sync_data()
    });
    let removed = written.and(fs::remove_file(&probe));
    removed.map_err(|source| io_error(path, source))
}

/// Whether there is a store at `path`, or one whose replacement was interrupted.
pub(super) fn store_exists(path: &Path) -> bool {
    path.is_dir() || old_store_path(path).is_dir()
}

pub(super) fn staging_path(path: &Path) -> PathBuf {
    with_suffix(path, "new")
}

fn old_store_path(path: &Path) -> PathBuf {
    with_suffix(path, "old")
}

/// Completes or discards a store replacement that a crash interrupted. Returns whether a store exists.
pub(super) fn recover_interrupted_replacement(path: &Path) -> io::Result<bool> {
    let (new, old) = (staging_path(path), old_store_path(path));
    if !path.try_exists()? && old.try_exists()? {
        // The old store is renamed only after the new one is complete.
        let successor = if new.try_exists()? { &new } else { &old };
        fs::rename(successor, path)?;
        sync_parent(path)?;
    }
    remove_directory(&new)?;
    remove_directory(&old)?;
    match fs::read_dir(path) {
        Ok(mut entries) => Ok(entries.next().is_some()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Renames the completed store from its staging directory to `path`, and replaces any store there.
pub(super) fn install_staged_store(path: &Path) -> io::Result<()> {
    let (new, old) = (staging_path(path), old_store_path(path));
    sync_parent(path)?;
    if path.try_exists()? {
        fs::rename(path, &old)?;
        sync_parent(path)?;
    }
    fs::rename(&new, path)?;
    sync_parent(path)?;
    remove_directory(&old)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_directory_lock_is_exclusive() {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let first = lock_data_dir(&data).unwrap();
        let second = lock_data_dir(&data).unwrap_err();
        assert!(matches!(&second, StoreError::InUse { path } if *path == data));
        drop(first);
        lock_data_dir(&data).unwrap();
    }

    #[test]
    fn locking_the_data_directory_removes_permissions_of_other_users() {
        use std::os::unix::fs::PermissionsExt as _;
        let directory = tempfile::tempdir().unwrap();
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        let fresh = directory.path().join("fresh");
        let _taken = lock_data_dir(&fresh).unwrap();
        assert_eq!(mode(&fresh) & 0o007, 0);
        let old = directory.path().join("old");
        std::fs::create_dir(&old).unwrap();
        std::fs::set_permissions(&old, std::fs::Permissions::from_mode(0o755)).unwrap();
        let _taken = lock_data_dir(&old).unwrap();
        assert_eq!(
            mode(&old),
            0o750,
            "the group keeps access to the API socket"
        );
    }

    #[test]
    fn existing_and_quarantined_stores_are_restricted_to_their_owner() {
        use std::os::unix::fs::PermissionsExt as _;
        let data = tempfile::tempdir().unwrap();
        let expected = [
            ("control", 0o700),
            ("control.damaged", 0o700),
            ("control.damaged.2", 0o700),
            ("control.older", 0o700),
            ("control.old", 0o700),
            ("controller", 0o755),
        ];
        for (name, _) in expected {
            let path = data.path().join(name);
            fs::create_dir(&path).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
        }
        make_stores_private(&data.path().join("control"));
        for (name, mode) in expected {
            let found = fs::metadata(data.path().join(name)).unwrap();
            assert_eq!(found.permissions().mode() & 0o777, mode, "{name}");
        }
    }

    #[test]
    fn a_new_store_is_restricted_to_its_owner() {
        use std::os::unix::fs::PermissionsExt as _;
        let data = tempfile::tempdir().unwrap();
        let path = data.path().join("control");
        let _store = crate::store::DiskStore::open(&path, crate::plan::StoreKind::Sled).unwrap();
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);
    }
}
