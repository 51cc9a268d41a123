//! Reads a store on a disk that accepts no writes.
//!
//! Both engines write when they open, so they open a private copy on another file system. The copy
//! passes the usual integrity checks, and is removed once it has been read.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::classify_error::io_error;
use super::log::StoreContent;
use super::on_disk::DiskStore;
use crate::error::StoreError;
use crate::group::ControlGroup;
use crate::plan::StoreKind;

/// Returns the content of the store in `path`, and changes nothing on its disk.
pub(crate) fn read_store_without_writing(
    path: &Path,
    kind: StoreKind,
) -> Result<StoreContent<ControlGroup>, StoreError> {
    let mut read = read_via_scratch_dir(Path::new("/dev/shm"), path, kind);
    for scratch in [PathBuf::from("/run"), std::env::temp_dir()] {
        if let Err(StoreError::Io { .. } | StoreError::NoSpace { .. }) = read {
            read = read_via_scratch_dir(&scratch, path, kind);
        }
    }
    read
}

fn read_via_scratch_dir(
    scratch: &Path,
    path: &Path,
    kind: StoreKind,
) -> Result<StoreContent<ControlGroup>, StoreError> {
    // The store holds secrets.
    let private = tempfile::Builder::new()
        .prefix("tandem-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir_in(scratch)
        .map_err(|source| io_error(scratch, source))?;
    let copied = private.path().join("control");
    copy_dir_recursively(path, &copied).map_err(|source| io_error(path, source))?;
    let store = DiskStore::open(&copied, kind)?;
    StoreContent::read(&store)
}

fn copy_dir_recursively(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type()?.is_dir() {
            copy_dir_recursively(&source, &target)?;
        } else if source.is_file() {
            fs::copy(source, target)?;
        }
    }
    Ok(())
}
