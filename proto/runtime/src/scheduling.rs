//! Sets the scheduling policy of latency-sensitive threads.
//!
//! An ordinary thread that wakes waits for the running thread's time slice: about 3 ms, often until the next
//! tick. That is too long for packets and heartbeats.
#![expect(
    unsafe_code,
    reason = "sched_setscheduler(2) and sched_setattr(2) have no safe form"
)]

use std::io;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;

/// The kernel's lower limit for slices.
const SHORTEST: Duration = Duration::from_micros(100);

/// Asks the kernel to run this thread before all ordinary ones.
pub fn run_in_real_time(priority: i32) -> io::Result<()> {
    let parameters = libc::sched_param {
        sched_priority: priority,
    };
    // Children, if somebody ever makes some, must not inherit it.
    let policy = libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK;
    // SAFETY: 0 is this thread, and the parameters live until the call returns.
    let result = unsafe { libc::sched_setscheduler(0, policy, &raw const parameters) };
    Errno::result(result)?;
    Ok(())
}

/// Asks for the shortest slices that an ordinary thread may have (Linux 6.12 and later): a thread that sleeps now and then is
/// run almost as soon as it wakes, beside whatever computes. Its share of the time stays what it was.
pub fn run_in_short_slices() -> io::Result<()> {
    let attributes = libc::sched_attr {
        size: u32::try_from(size_of::<libc::sched_attr>()).unwrap_or(0),
        sched_policy: u32::try_from(libc::SCHED_OTHER).unwrap_or(0),
        sched_flags: 0,
        sched_nice: niceness()?,
        sched_priority: 0,
        sched_runtime: u64::try_from(SHORTEST.as_nanos()).unwrap_or(0),
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: 0 is this thread, and the attributes live until the call returns.
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0_u32) };
    Errno::result(result)?;
    Ok(())
}

/// This thread's, which whoever started the program has chosen.
fn niceness() -> io::Result<i32> {
    Errno::clear();
    // SAFETY: 0 is this thread, and nothing is written.
    let nice = unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) };
    match Errno::last_raw() {
        // -1 is a niceness, too.
        0 => Ok(nice),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_slices_need_no_rights_and_change_no_niceness() {
        let nicer = std::thread::spawn(|| {
            // SAFETY: 0 is this thread.
            let result = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, 7) };
            assert_eq!(result, 0);
            run_in_short_slices().unwrap();
            niceness().unwrap()
        });
        assert_eq!(nicer.join().unwrap(), 7);
    }
}
