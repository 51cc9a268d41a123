//! Supervises a sandbox stage: forwards signals, reaps orphans and returns the exit code.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::SandboxError;
use crate::sys;

/// The termination signals that are forwarded to the child.
const FORWARDED_SIGNALS: [Signal; 3] = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP];

/// Runs `command` to completion and returns its exit code.
///
/// The child gets its own process group, so that it receives a terminal's Ctrl-C only once, forwarded by this process.
pub(super) fn supervise(mut command: Command) -> Result<ExitCode, SandboxError> {
    let mut waited: SigSet = FORWARDED_SIGNALS.into_iter().collect();
    waited.add(Signal::SIGCHLD);
    // Block the signals before spawning the child, so that none is missed.
    waited.thread_block().map_err(child_process_error)?;
    sys::reset_signals(&mut command);
    let child = command
        .process_group(0)
        .spawn()
        .map_err(SandboxError::RunStage)?;
    let child = Pid::from_raw(child.id().cast_signed());
    loop {
        let signal = waited.wait().map_err(child_process_error)?;
        if signal != Signal::SIGCHLD {
            // If the child has just exited, the next SIGCHLD reports it.
            let _gone = kill(child, signal);
        } else if let Some(code) = reap_children(child)? {
            return Ok(code);
        }
    }
}

/// Reaps exited children, and returns the exit code of `watched` if it is among them.
fn reap_children(watched: Pid) -> Result<Option<ExitCode>, SandboxError> {
    loop {
        let (pid, code) = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) => (pid, u8::try_from(code).unwrap_or(1)),
            // Follow the shell convention of 128 plus the signal number.
            Ok(WaitStatus::Signaled(pid, signal, _)) => {
                (pid, u8::try_from(128 + signal as i32).unwrap_or(1))
            }
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return Ok(None),
            Ok(
                WaitStatus::Stopped(..)
                | WaitStatus::Continued(_)
                | WaitStatus::PtraceEvent(..)
                | WaitStatus::PtraceSyscall(_),
            )
            | Err(Errno::EINTR) => continue,
            Err(errno) => return Err(child_process_error(errno)),
        };
        if pid == watched {
            return Ok(Some(ExitCode::from(code)));
        }
    }
}

fn child_process_error(errno: Errno) -> SandboxError {
    SandboxError::RunStage(errno.into())
}
