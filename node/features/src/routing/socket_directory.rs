//! Chooses the directory of FRR's sockets.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

/// Chooses FRR's socket directory: `usual`, or a directory in `/run` if only that accepts new files.
pub(super) fn choose_writable(usual: &Path) -> PathBuf {
    let Err(error) = check_writable(usual) else {
        return usual.to_owned();
    };
    let fallback = proto::socket_path::fallback_socket_path(usual);
    if check_writable(&fallback).is_err() {
        return usual.to_owned();
    }
    tracing::warn!(%error, directory = %fallback.display(), "FRR's directory is unwritable; using another one");
    fallback
}

/// Checks that `directory` is writable, by creating it and an empty file in it, which needs as much space as a socket.
fn check_writable(directory: &Path) -> io::Result<()> {
    let owned = directory.to_owned();
    runtime::files::write_unless_hung(directory, move || create_with_empty_file(&owned))
}

fn create_with_empty_file(directory: &Path) -> io::Result<()> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o750)
        .create(directory)?;
    // FRR's user owns the directory, so a symbolic link in it must not be followed.
    let file = directory.join("probe");
    let _usually_absent = fs::remove_file(&file);
    File::create_new(&file)?;
    fs::remove_file(file)
}
