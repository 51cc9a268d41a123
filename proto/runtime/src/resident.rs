//! Keeps memory resident, because a heartbeat delayed by paging causes a failover.

use std::io;

use nix::libc;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};

/// Locks the process's current and future memory into RAM, including code that only a takeover runs. Call it early,
/// while no other thread is locking memory.
///
/// Fails unless locking is unlimited (`CAP_IPC_LOCK`, or an infinite `RLIMIT_MEMLOCK`), because a later allocation
/// would fail under a limit.
pub fn lock_process_memory() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    if soft == RLIM_INFINITY {
        return lock();
    }
    // With a limit of zero, locking succeeds only with `CAP_IPC_LOCK`.
    setrlimit(Resource::RLIMIT_MEMLOCK, 0, hard)?;
    let locked = lock();
    setrlimit(Resource::RLIMIT_MEMLOCK, soft, hard)?;
    locked
}

fn lock() -> io::Result<()> {
    mlockall(MlockAllFlags::MCL_CURRENT)?;
    // Tables and stacks are mapped at their largest, and cost nothing until they are used.
    let when_used = MlockAllFlags::from_bits_retain(libc::MCL_ONFAULT);
    Ok(mlockall(MlockAllFlags::MCL_FUTURE | when_used)?)
}

/// Raises the soft limit on open file descriptors to 16,384, or to the hard limit if that is lower. Returns the
/// resulting limit.
pub fn raise_descriptor_limit() -> usize {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    /// The default `RLIMIT_NOFILE` of most systems.
    const DEFAULT_NOFILE: u64 = 1_024;
    let (soft, hard) =
        getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((DEFAULT_NOFILE, DEFAULT_NOFILE));
    // Children inherit it, and FRR's daemons size tables by it.
    let wanted = hard.min(16 * DEFAULT_NOFILE).max(soft);
    let most = setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).map_or(soft, |()| wanted);
    usize::try_from(most).unwrap_or(usize::MAX)
}
