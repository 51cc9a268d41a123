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

/// The shortest time slice that the kernel allows.
const MIN_TIME_SLICE: Duration = Duration::from_micros(100);

/// Switches the calling thread to `SCHED_FIFO` with `priority`, so that it preempts all ordinary threads.
pub fn set_realtime_priority(priority: i32) -> io::Result<()> {
    let parameters = libc::sched_param {
        sched_priority: priority,
    };
    // Child processes must not inherit the policy.
    let policy = libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK;
    // SAFETY: 0 is this thread, and the parameters live until the call returns.
    let result = unsafe { libc::sched_setscheduler(0, policy, &raw const parameters) };
    Errno::result(result)?;
    Ok(())
}

/// Requests the shortest time slice for the calling thread (Linux 6.12 and later). A mostly sleeping thread then runs
/// almost as soon as it wakes, even beside CPU-bound ones. Its CPU share is unchanged.
pub fn set_min_time_slice() -> io::Result<()> {
    let attributes = libc::sched_attr {
        size: u32::try_from(size_of::<libc::sched_attr>()).unwrap_or(0),
        sched_policy: u32::try_from(libc::SCHED_OTHER).unwrap_or(0),
        sched_flags: 0,
        sched_nice: thread_nice_value()?,
        sched_priority: 0,
        sched_runtime: u64::try_from(MIN_TIME_SLICE.as_nanos()).unwrap_or(0),
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: 0 is this thread, and the attributes live until the call returns.
    let result = unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0_u32) };
    Errno::result(result)?;
    Ok(())
}

fn thread_nice_value() -> io::Result<i32> {
    Errno::clear();
    // SAFETY: 0 is this thread, and nothing is written.
    let nice = unsafe { libc::getpriority(libc::PRIO_PROCESS, 0) };
    match Errno::last_raw() {
        // -1 is a valid nice value, so only `errno` indicates failure.
        0 => Ok(nice),
        error => Err(io::Error::from_raw_os_error(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_time_slices_need_no_privileges_and_keep_the_nice_value() {
        /// Lowering the nice value needs privileges, and the tests may inherit any value.
        const HIGHEST_NICE: i32 = 19;
        let nicer = std::thread::spawn(|| {
            // SAFETY: 0 is this thread.
            let result = unsafe { libc::setpriority(libc::PRIO_PROCESS, 0, HIGHEST_NICE) };
            assert_eq!(result, 0);
            set_min_time_slice().unwrap();
            thread_nice_value().unwrap()
        });
        assert_eq!(nicer.join().unwrap(), HIGHEST_NICE);
    }
}
