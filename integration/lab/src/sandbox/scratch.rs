//! Temporary directory for one run.
//!
//! The outermost process holds a lock on it. An unlocked directory belongs to a run whose whole process tree
//! was killed, and the next run removes it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use nix::fcntl::{Flock, FlockArg};
use nix::mount::{MntFlags, umount2};

use super::NETNS_DIRECTORY;

const RUN_DIRECTORY_PREFIX: &str = "tandem-lab-";
const LOCK_FILE_NAME: &str = "lock";

/// The temporary directory of this run, removed on drop.
#[derive(Debug)]
pub(super) struct RunDirectory {
    path: PathBuf,
    _lock: Flock<File>,
}

impl RunDirectory {
    /// Creates the directory in `/tmp` rather than `$TMPDIR`, because Unix socket paths must be shorter than 108 bytes.
    pub(super) fn create() -> io::Result<Self> {
        let parent = Path::new("/tmp");
        remove_abandoned_directories(parent);
        // Processes in different PID namespaces may share an ID; then use the next free name.
        let mut taken = io::Error::from(io::ErrorKind::AlreadyExists);
        for attempt in 0..100 {
            let path = parent.join(format!(
                "{RUN_DIRECTORY_PREFIX}{}-{attempt}",
                std::process::id()
            ));
            match fs::create_dir(&path) {
                Ok(()) => {
                    return Ok(Self {
                        _lock: create_lock(&path)?,
                        path,
                    });
                }
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => taken = error,
                Err(error) => return Err(error),
            }
        }
        Err(taken)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for RunDirectory {
    fn drop(&mut self) {
        // Unmount the named network namespaces; their processes have exited by now.
        for name in fs::read_dir(self.path.join(NETNS_DIRECTORY))
            .into_iter()
            .flatten()
            .flatten()
        {
            if let Err(error) = umount2(&name.path(), MntFlags::MNT_DETACH) {
                tracing::debug!(path = %name.path().display(), %error, "was not mounted");
            }
        }
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove the run directory");
        }
    }
}

/// Removes the directories of killed runs. Ignores those that belong to other users.
fn remove_abandoned_directories(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else {
        return;
    };
    for entry in entries.flatten() {
        if entry
            .file_name()
            .to_string_lossy()
            .starts_with(RUN_DIRECTORY_PREFIX)
            && let Some(_lock) = lock_if_abandoned(&entry.path())
            && let Err(error) = fs::remove_dir_all(entry.path())
        {
            tracing::debug!(path = %entry.path().display(), %error, "cannot remove an abandoned run directory");
        }
    }
}

/// Creates the lock file under a temporary name and renames it once locked, so that another run never sees a new
/// directory as abandoned.
fn create_lock(directory: &Path) -> io::Result<Flock<File>> {
    let pending = directory.join("lock.new");
    let lock = try_lock(File::create(&pending)?)?;
    fs::rename(pending, directory.join(LOCK_FILE_NAME))?;
    Ok(lock)
}

fn lock_if_abandoned(directory: &Path) -> Option<Flock<File>> {
    let lock = File::open(directory.join(LOCK_FILE_NAME))
        .and_then(try_lock)
        .ok()?;
    // If the owner has removed the file meanwhile, the directory's name may belong to a new run.
    (lock.metadata().ok()?.nlink() > 0).then_some(lock)
}

fn try_lock(file: File) -> io::Result<Flock<File>> {
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| errno.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_runs_do_not_remove_each_others_directories() {
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..200 {
                        let scratch = RunDirectory::create().unwrap();
                        File::create_new(scratch.path().join("data")).unwrap();
                    }
                });
            }
        });
    }
}
