//! Syncs files and directories and measures disk space. All calls that wait for the disk are here.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use runtime::files::{ReadAccess, recreate_and_sync, rename, temp_path};

pub(super) fn sync_data(file: &File, path: &Path) -> io::Result<()> {
    file.sync_data()?;
    notify_sync_observer(path);
    Ok(())
}

/// Syncs the content and metadata of `file` to disk (`fsync`).
pub(super) fn sync_file(file: &File, path: &Path) -> io::Result<()> {
    file.sync_all()?;
    notify_sync_observer(path);
    Ok(())
}

/// Syncs the entries of the directory `path` to disk.
pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()?;
    notify_sync_observer(path);
    Ok(())
}

pub(super) fn sync_directory_and_files(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            let path = entry.path();
            sync_file(&File::open(&path)?, &path)?;
        }
    }
    sync_directory(directory)
}

/// Syncs the parent directory of `path`, so that its directory entry is durable.
pub(super) fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        // A bare name has an empty parent, which is the working directory.
        Some(parent) if parent.as_os_str().is_empty() => sync_directory(Path::new(".")),
        Some(parent) => sync_directory(parent),
        None => Ok(()),
    }
}

/// Replaces the file `path` atomically, and syncs it and its directory.
pub(super) fn replace_atomically(path: &Path, content: &[u8]) -> io::Result<()> {
    let temporary = temp_path(path);
    recreate_and_sync(&temporary, ReadAccess::Everybody, |file| {
        file.write_all(content)
    })?;
    notify_sync_observer(&temporary);
    rename(&temporary, path)?;
    path.parent().inspect(|parent| notify_sync_observer(parent));
    Ok(())
}

/// Creates the directory `path` and any missing parents, and syncs each new directory entry.
pub(super) fn create_directory(path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_directory(parent)?;
    }
    match fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => sync_parent(path),
    }
}

/// Creates a directory, and any missing parent, that only its owner can enter.
pub(super) fn create_private_directory(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
}

/// Removes the permissions of other users. The group keeps its own, which it needs to reach the API socket.
pub(super) fn deny_other_users(directory: &Path) -> io::Result<()> {
    remove_permissions(directory, 0o007)
}

/// Removes the permissions of the group and of other users.
pub(super) fn restrict_to_owner(path: &Path) -> io::Result<()> {
    remove_permissions(path, 0o077)
}

fn remove_permissions(path: &Path, bits: u32) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & bits == 0 {
        return Ok(());
    }
    fs::set_permissions(path, fs::Permissions::from_mode(mode & !bits))
}

/// The disk space allocated to the files under `directory`, in bytes.
pub(super) fn disk_usage(directory: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let kind = entry.metadata()?;
        bytes += if kind.is_dir() {
            disk_usage(&entry.path())?
        } else {
            // `st_blocks` counts 512-byte units, whatever the file system's block size.
            kind.blocks() * 512
        };
    }
    Ok(bytes)
}

/// The bytes available to unprivileged users on the file system of `path`, and its total size.
pub(super) fn free_and_total_bytes(path: &Path) -> io::Result<(u64, u64)> {
    let stat = nix::sys::statvfs::statvfs(path).map_err(io::Error::from)?;
    let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
    Ok((bytes(stat.blocks_available()), bytes(stat.blocks())))
}

/// Removes the directory `path` recursively. A missing directory is not an error.
pub(super) fn remove_directory(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(suffix);
    name.into()
}

#[cfg(not(test))]
const fn notify_sync_observer(_: &Path) {}

#[cfg(test)]
fn notify_sync_observer(path: &Path) {
    observer::notify(path);
}

/// Lets tests observe the order in which files are synced.
#[cfg(test)]
pub(super) mod observer {
    use std::cell::RefCell;
    use std::path::Path;

    type SyncObserver = Box<dyn FnMut(&Path)>;

    thread_local! {
        static SYNC_OBSERVER: RefCell<Option<SyncObserver>> = const { RefCell::new(None) };
    }

    pub(super) fn notify(path: &Path) {
        SYNC_OBSERVER.with_borrow_mut(|observer| {
            if let Some(observer) = observer {
                observer(path);
            }
        });
    }

    /// Calls `observer` after each sync that this thread makes.
    pub(in crate::store) fn set_sync_observer(observer: impl FnMut(&Path) + 'static) {
        SYNC_OBSERVER.set(Some(Box::new(observer)));
    }

    pub(in crate::store) fn clear_sync_observer() {
        SYNC_OBSERVER.set(None);
    }
}
