//! Tracks the writes in progress, so that a disk that has stopped answering is reported and delays no service.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;

use crate::Clock;

/// A write that takes longer than this shows that its disk has hung.
pub const HUNG_WRITE_TIME: Duration = Duration::from_secs(3);

static WRITES: Mutex<Vec<Arc<Write>>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct Write {
    path: PathBuf,
    /// Started with the write.
    clock: Clock,
}

impl Write {
    fn is_hung(&self) -> bool {
        self.clock.now() - types::Instant::START >= HUNG_WRITE_TIME
    }
}

/// Marks a write as in progress until it is dropped.
#[derive(Debug)]
pub struct PendingWrite(Arc<Write>);

impl PendingWrite {
    /// Records that a write to `path` begins.
    pub fn begin(path: &Path) -> Self {
        let write = Arc::new(Write {
            path: path.to_owned(),
            clock: Clock::start_at_fixed_unix_time(0),
        });
        WRITES.lock().push(Arc::clone(&write));
        Self(write)
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        WRITES.lock().retain(|it| !Arc::ptr_eq(it, &self.0));
    }
}

/// The path of the oldest write of this process that has lasted for [`HUNG_WRITE_TIME`].
pub fn hung_write() -> Option<PathBuf> {
    let writes = WRITES.lock();
    let hung = writes.iter().find(|it| it.is_hung());
    hung.map(|it| it.path.clone())
}

/// Runs `write`, which changes `path`, but waits for at most [`HUNG_WRITE_TIME`]; it may then still complete later.
/// Fails at once while a write in the same directory is hung, so that a service waits only once.
pub fn write_unless_hung(
    path: &Path,
    write: impl FnOnce() -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    let hung = || io::Error::new(io::ErrorKind::TimedOut, "the disk does not answer");
    let is_in_the_way = |it: &Arc<Write>| it.path.parent() == path.parent() && it.is_hung();
    if WRITES.lock().iter().any(is_in_the_way) {
        return Err(hung());
    }
    let (pending, (done, result)) = (PendingWrite::begin(path), mpsc::sync_channel(1));
    let thread = std::thread::Builder::new().name("file-write".to_owned());
    let _detached = thread.spawn(move || {
        let written = write();
        drop(pending);
        let _caller_gave_up = done.send(written);
    })?;
    result.recv_timeout(HUNG_WRITE_TIME).map_err(|_| hung())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hung_write_is_reported_and_refuses_further_writes_in_its_directory_until_it_ends() {
        let (first, second) = (Path::new("/hung/first"), Path::new("/hung/second"));
        let (release, released) = mpsc::sync_channel(0);
        let blocked = write_unless_hung(first, move || released.recv().map_err(io::Error::other));
        assert_eq!(blocked.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(hung_write().as_deref(), Some(first));
        assert!(write_unless_hung(second, || Ok(())).is_err());
        write_unless_hung(Path::new("/other/file"), || Ok(())).unwrap();

        release.send(()).unwrap();
        while hung_write().is_some() {
            std::thread::sleep(Duration::from_millis(1));
        }
        write_unless_hung(second, || Ok(())).unwrap();
    }
}
