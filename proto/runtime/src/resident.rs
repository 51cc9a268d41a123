//! Keeps memory resident, because a heartbeat delayed by paging causes a failover.

use std::io;

use nix::libc;
use nix::sys::mman::{MlockAllFlags, mlockall};
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};

/// Keeps this process in memory from now on: all of the program, also what only a takeover runs, and whatever else it comes to
/// use. To be called before it has much else, and no other thread locks memory meanwhile.
///
/// Refused unless it may lock without a limit (`CAP_IPC_LOCK`, or `RLIMIT_MEMLOCK` is infinite): under one, a later allocation
/// would fail.
pub fn stay_in_memory() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    if soft == RLIM_INFINITY {
        return lock();
    }
    // Only the capability gets past a limit of nothing.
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

/// Lets the process open as many files and sockets as it may be let, and says how many that is.
pub fn most_descriptors() -> usize {
    use nix::sys::resource::{Resource, getrlimit, setrlimit};
    /// What nearly every system begins with.
    const USUAL: u64 = 1_024;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap_or((USUAL, USUAL));
    // Children inherit it, and FRR's daemons size tables by it.
    let wanted = hard.min(16 * USUAL).max(soft);
    let most = setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).map_or(soft, |()| wanted);
    usize::try_from(most).unwrap_or(usize::MAX)
}
