//! Holds a network namespace by file descriptor and runs threads inside it.
//!
//! A socket stays in the namespace where it was created, whichever thread uses it. Only socket creation and
//! access to `/proc/sys/net` need a thread inside the namespace.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

use nix::sched::{CloneFlags, setns, unshare};

/// A handle to a network namespace, which exists while a handle, process or thread refers to it.
#[derive(Debug)]
pub struct NetNs {
    descriptor: OwnedFd,
}

/// An error while creating or entering a network namespace.
#[derive(Debug, thiserror::Error)]
pub enum NamespaceError {
    /// The kernel refused to create the namespace.
    #[error("cannot create a network namespace")]
    Create(#[source] io::Error),
    /// A thread could not enter the namespace.
    #[error("cannot enter a network namespace")]
    Enter(#[source] io::Error),
    /// No thread could be started.
    #[error("cannot start a thread for a network namespace")]
    Thread(#[source] io::Error),
}

impl NetNs {
    /// Creates a namespace that has only a loopback device, which is down.
    pub fn new() -> Result<Self, NamespaceError> {
        let make = || -> io::Result<OwnedFd> {
            unshare(CloneFlags::CLONE_NEWNET)?;
            Ok(File::open("/proc/thread-self/ns/net")?.into())
        };
        // Use a temporary thread, because the thread that unshares stays in the new namespace.
        let descriptor = run_on_new_thread(make)?.map_err(NamespaceError::Create)?;
        Ok(Self { descriptor })
    }

    /// Opens the namespace that a file such as `/proc/PID/ns/net` refers to.
    pub fn open(path: &Path) -> Result<Self, NamespaceError> {
        let descriptor = File::open(path).map_err(NamespaceError::Enter)?.into();
        Ok(Self { descriptor })
    }

    /// Runs `work` on a thread in the namespace and waits for it. A panic propagates to the caller.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, NamespaceError> {
        run_on_new_thread(|| self.move_current_thread_in().map(|()| work()))?
    }

    /// Spawns a thread named `name` in the namespace, without waiting for it.
    pub fn spawn_thread<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<JoinHandle<Result<T, NamespaceError>>, NamespaceError> {
        let inside = self.try_clone()?;
        thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || inside.move_current_thread_in().map(|()| work()))
            .map_err(NamespaceError::Thread)
    }

    /// Another handle to the same namespace.
    pub fn try_clone(&self) -> Result<Self, NamespaceError> {
        let descriptor = self.descriptor.try_clone().map_err(NamespaceError::Enter)?;
        Ok(Self { descriptor })
    }

    /// A path to the namespace that is valid within this process.
    pub fn path(&self) -> PathBuf {
        PathBuf::from(format!("/proc/self/fd/{}", self.descriptor.as_raw_fd()))
    }

    /// The inode number that identifies the namespace, or `None` if `fstat` fails.
    pub(crate) fn inode(&self) -> Option<u64> {
        nix::sys::stat::fstat(&self.descriptor)
            .ok()
            .map(|state| state.st_ino)
    }

    /// Converts the handle into its file descriptor.
    pub(crate) fn into_descriptor(self) -> OwnedFd {
        self.descriptor
    }

    fn move_current_thread_in(&self) -> Result<(), NamespaceError> {
        setns(&self.descriptor, CloneFlags::CLONE_NEWNET)
            .map_err(|errno| NamespaceError::Enter(errno.into()))
    }
}

impl AsFd for NetNs {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.descriptor.as_fd()
    }
}

fn run_on_new_thread<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, NamespaceError> {
    thread::scope(|scope| {
        let thread = thread::Builder::new()
            .name("netns".to_owned())
            .spawn_scoped(scope, work)
            .map_err(NamespaceError::Thread)?;
        match thread.join() {
            Ok(value) => Ok(value),
            Err(panic) => std::panic::resume_unwind(panic),
        }
    })
}
