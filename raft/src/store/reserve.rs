//! Reserves disk space so that a member can start on a full disk.
//!
//! Startup needs space: the incarnation must be written durably so that it is never reused, and the
//! engines move data when they open. A reserve file is deleted if a start finds too little space,
//! and recreated, as large as the disk allows, once the store is open.
//!
//! A running member never uses the reserve; its writes wait. If another program takes the released
//! space, the member starts as on a read-only disk.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::classify_error::io_error;
use super::files;
use super::on_disk::check_free_space;
use crate::error::StoreError;

const SPACE_RESERVE_FILE_NAME: &str = "reserve";
/// Minimum free space to open a store. On a fuller disk, engine errors would look like damage.
pub(super) const MIN_FREE_TO_OPEN_BYTES: u64 = 4 << 20;
/// Free space that must remain after the store is opened and the new incarnation is written.
pub(super) const MIN_FREE_AFTER_START_BYTES: u64 = 1 << 20;
/// Size of the reserve file: twice the startup minimum, to cover what a start uses and what other programs take
/// meanwhile.
const RESERVE_FILE_BYTES: u64 = 2 * MIN_FREE_TO_OPEN_BYTES;

/// Ensures that `data_dir` has enough free space for a start, and deletes the reserve file if necessary.
pub(crate) fn ensure_startup_space(data_dir: &Path) -> Result<(), StoreError> {
    ensure_free_space(data_dir, MIN_FREE_TO_OPEN_BYTES)
}

fn ensure_free_space(data_dir: &Path, needed_bytes: u64) -> Result<(), StoreError> {
    let unusable = |source| io_error(data_dir, source);
    let free = || files::free_and_total_bytes(data_dir).map(|(free, _)| free);
    files::create_directory(data_dir).map_err(unusable)?;
    let found = free().map_err(unusable)?;
    if found >= needed_bytes {
        return Ok(());
    }
    let reserve = data_dir.join(SPACE_RESERVE_FILE_NAME);
    match fs::remove_file(&reserve) {
        Ok(()) => tracing::warn!(
            event = "storage-reserve",
            path = %reserve.display(),
            free_bytes = found,
            needed_bytes,
            "the disk of the data directory is full: the startup reserve was released. Until \
             space is freed, this member forwards but does not write or vote"
        ),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(unusable(error)),
    }
    check_free_space(data_dir, free().map_err(unusable)?, needed_bytes)
}

/// Creates the file that reserves disk space for a later start, as large as the disk allows. A failure is only logged.
/// Without the file, a member that starts on a full disk joins no Raft group.
pub(crate) fn reserve_space(data_dir: &Path) {
    let path = data_dir.join(SPACE_RESERVE_FILE_NAME);
    if let Err(error) = allocate_reserve_file(data_dir, &path) {
        tracing::warn!(
            path = %path.display(),
            %error,
            "cannot reserve disk space: after a start on a full disk, this member would not replicate"
        );
    }
}

fn allocate_reserve_file(data_dir: &Path, path: &Path) -> io::Result<()> {
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)?;
    let (free, _) = files::free_and_total_bytes(data_dir)?;
    let held = file.metadata()?.len();
    let wanted = RESERVE_FILE_BYTES.min(held.saturating_add(free));
    if wanted > held {
        let length = wanted.try_into().map_err(io::Error::other)?;
        nix::fcntl::posix_fallocate(&file, 0, length)?;
        files::sync_file(&file, path)?;
        files::sync_directory(data_dir)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn reserve_file_allocates_blocks_and_is_deleted_only_on_a_full_disk() {
        let directory = tempfile::tempdir().unwrap();
        let reserve = directory.path().join(SPACE_RESERVE_FILE_NAME);
        for _ in 0..2 {
            reserve_space(directory.path());
            assert!(reserve.metadata().unwrap().blocks() * 512 >= RESERVE_FILE_BYTES);
        }
        ensure_startup_space(directory.path()).unwrap();
        assert!(reserve.exists(), "the disk has enough free space");

        let missing = ensure_free_space(directory.path(), u64::MAX).unwrap_err();
        assert!(matches!(missing, StoreError::NoSpace { path, .. } if path == directory.path()));
        assert!(!reserve.exists());
        // Without a reserve file, the error is still `NoSpace`.
        let missing = ensure_free_space(directory.path(), u64::MAX).unwrap_err();
        assert!(matches!(missing, StoreError::NoSpace { .. }));
        reserve_space(directory.path());
        assert!(reserve.exists());
    }

    #[test]
    fn missing_data_directory_is_created() {
        let directory = tempfile::tempdir().unwrap();
        ensure_startup_space(&directory.path().join("data")).unwrap();
    }

    #[test]
    fn directory_at_the_reserve_path_is_an_error_only_on_a_full_disk() {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join(SPACE_RESERVE_FILE_NAME)).unwrap();
        reserve_space(directory.path());
        ensure_startup_space(directory.path()).unwrap();
        let error = ensure_free_space(directory.path(), u64::MAX).unwrap_err();
        assert!(matches!(error, StoreError::Io { .. }), "{error}");
    }
}
