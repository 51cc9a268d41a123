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

use super::files;
use crate::error::StoreError;

const FILE: &str = "reserve";
/// Free space without which a store is not even opened: a full disk would look like damage.
pub(super) const START_BYTES: u64 = 4 << 20;
/// What must still be left of it when the store has been opened and the life that begins is written down.
pub(super) const START_WRITE_BYTES: u64 = 1 << 20;
/// What is put by: the same again for what one start uses up and for what others take meanwhile.
const RESERVE_BYTES: u64 = 2 * START_BYTES;

/// Makes sure that a member of `data_dir` can be started, with what was put by if there is no other room.
pub(crate) fn make_room(data_dir: &Path) -> Result<(), StoreError> {
    make_room_for(data_dir, START_BYTES)
}

fn make_room_for(data_dir: &Path, needed_bytes: u64) -> Result<(), StoreError> {
    let unusable = |source| StoreError::Io {
        path: data_dir.to_owned(),
        source,
    };
    let free = || files::room(data_dir).map(|(free, _)| free);
    files::create_folder(data_dir).map_err(unusable)?;
    let found = free().map_err(unusable)?;
    if found >= needed_bytes {
        return Ok(());
    }
    let reserve = data_dir.join(FILE);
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
    let free_bytes = free().map_err(unusable)?;
    if free_bytes < needed_bytes {
        return Err(StoreError::NoSpace {
            path: data_dir.to_owned(),
            free_bytes,
            needed_bytes,
        });
    }
    Ok(())
}

/// Puts by what the disk allows. A member does without if it must: after a start on a full disk it then joins no group.
pub(crate) fn reserve_space(data_dir: &Path) {
    let path = data_dir.join(FILE);
    if let Err(error) = fill_up(data_dir, &path) {
        tracing::warn!(
            path = %path.display(),
            %error,
            "cannot reserve disk space: after a start on a full disk, this member would not replicate"
        );
    }
}

fn fill_up(data_dir: &Path, path: &Path) -> io::Result<()> {
    let file = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path)?;
    let (free, _) = files::room(data_dir)?;
    let held = file.metadata()?.len();
    let wanted = RESERVE_BYTES.min(held.saturating_add(free));
    if wanted > held {
        let length = wanted.try_into().map_err(io::Error::other)?;
        nix::fcntl::posix_fallocate(&file, 0, length)?;
        files::sync_file(&file, path)?;
        files::sync_folder(data_dir)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn what_is_put_by_takes_real_room_and_is_given_up_when_there_is_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let reserve = folder.path().join(FILE);
        for _ in 0..2 {
            reserve_space(folder.path());
            assert!(reserve.metadata().unwrap().blocks() * 512 >= RESERVE_BYTES);
        }
        make_room(folder.path()).unwrap();
        assert!(reserve.exists(), "there is other room");

        let missing = make_room_for(folder.path(), u64::MAX).unwrap_err();
        assert!(matches!(missing, StoreError::NoSpace { path, .. } if path == folder.path()));
        assert!(!reserve.exists());
        // Nothing is left to give up, and that is no other error.
        let missing = make_room_for(folder.path(), u64::MAX).unwrap_err();
        assert!(matches!(missing, StoreError::NoSpace { .. }));
        reserve_space(folder.path());
        assert!(reserve.exists());
    }

    #[test]
    fn a_folder_that_is_not_there_yet_is_made() {
        let folder = tempfile::tempdir().unwrap();
        make_room(&folder.path().join("data")).unwrap();
    }

    #[test]
    fn something_else_in_the_place_of_the_reserve_is_named_only_when_the_room_is_needed() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join(FILE)).unwrap();
        reserve_space(folder.path());
        make_room(folder.path()).unwrap();
        let error = make_room_for(folder.path(), u64::MAX).unwrap_err();
        assert!(matches!(error, StoreError::Io { .. }), "{error}");
    }
}
