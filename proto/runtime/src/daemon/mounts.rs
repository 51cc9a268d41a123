//! Private directories in a daemon's mount namespace.
//!
//! AppArmor permits a daemon only its package's paths, in any namespace. So a daemon gets those paths, with a tmpfs on
//! them, and never sees or changes the machine's own files there.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::path::Path;

use nix::mount::{MsFlags, mount};

/// Hides `directory` behind an empty tmpfs with the mount `options`. If the machine has no such directory, it appears
/// only in the namespace. Call it only from [`Namespace::run`](super::Namespace::run).
pub fn mount_tmpfs(directory: &str, options: &str) -> io::Result<()> {
    let directory = Path::new(directory);
    // A mount on the root directory would have no effect on paths.
    let parent = directory.parent().filter(|it| it.parent().is_some());
    if let Some(parent) = parent.filter(|_| !directory.exists()) {
        replace_with_private_copy(parent)?;
        fs::create_dir(directory)?;
    }
    cover(directory, options)
}

fn cover(directory: &Path, options: &str) -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let tmpfs = Some("tmpfs");
    Ok(mount(tmpfs, directory, tmpfs, flags, Some(options))?)
}

/// Covers `directory` with a tmpfs that has the same entries. An overlay would be simpler, but a user namespace may not
/// put one on a directory that contains mounts.
fn replace_with_private_copy(directory: &Path) -> io::Result<()> {
    let original = File::open(directory)?;
    cover(directory, "mode=755")?;
    for entry in fs::read_dir(format!("/proc/thread-self/fd/{}", original.as_raw_fd()))? {
        let entry = entry?;
        match bind_entry(&entry, &directory.join(entry.file_name())) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(())
}

fn bind_entry(entry: &fs::DirEntry, target: &Path) -> io::Result<()> {
    let (source, kind) = (entry.path(), entry.file_type()?);
    if kind.is_symlink() {
        return std::os::unix::fs::symlink(fs::read_link(source)?, target);
    }
    if kind.is_dir() {
        fs::create_dir(target)?;
    } else {
        File::create_new(target)?;
    }
    let (flags, none) = (MsFlags::MS_BIND | MsFlags::MS_REC, None::<&str>);
    Ok(mount(Some(&source), target, none, flags, none)?)
}
