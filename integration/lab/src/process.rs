//! Starts processes inside lab hosts, logs their output to files and kills them on drop.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::Context as _;
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

use crate::host::{Host, HostError};

/// A process on a lab host, killed on drop.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

/// An error while starting or stopping a lab process.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// The process's log file could not be opened.
    #[error("cannot open the log {path}")]
    OpenLog {
        /// The path of the log file.
        path: PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
    /// The process could not be started on its host.
    #[error("cannot start {name}")]
    Start {
        /// The process's name.
        name: String,
        /// The underlying host error.
        #[source]
        source: HostError,
    },
    /// The process could not be signalled or waited for.
    #[error("cannot stop {name}")]
    Stop {
        /// The process's name.
        name: String,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

impl Process {
    /// Starts `command` on `host`, and appends its output to the file `log`.
    pub fn start(
        host: &Host,
        name: &str,
        mut command: Command,
        log: &Path,
    ) -> Result<Self, ProcessError> {
        let open = || -> io::Result<(File, File)> {
            let file = File::options().create(true).append(true).open(log)?;
            Ok((file.try_clone()?, file))
        };
        let (output, errors) = open().map_err(|source| ProcessError::OpenLog {
            path: log.to_owned(),
            source,
        })?;
        command.stdin(Stdio::null()).stdout(output).stderr(errors);
        let child = host.spawn(command).map_err(|source| ProcessError::Start {
            name: name.to_owned(),
            source,
        })?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log: log.to_owned(),
        })
    }

    /// The process's name in error messages.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The process ID inside the sandbox.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends `SIGKILL` and waits for the process to exit. Succeeds if it has exited already.
    pub fn kill(&mut self) -> Result<(), ProcessError> {
        self.send_sigkill()?;
        self.child
            .wait()
            .map_err(|source| self.stop_error(source))?;
        Ok(())
    }

    /// Sends `SIGKILL` without waiting, so that the caller can cut the host's links at the same time.
    pub fn send_sigkill(&mut self) -> Result<(), ProcessError> {
        self.child.kill().map_err(|source| self.stop_error(source))
    }

    /// Sends `SIGTERM` to the process.
    pub fn terminate(&self) -> Result<(), ProcessError> {
        self.signal(Signal::SIGTERM)
    }

    /// Suspends the process with `SIGSTOP`; it keeps its memory and sockets.
    pub fn suspend(&self) -> Result<(), ProcessError> {
        self.signal(Signal::SIGSTOP)
    }

    /// Sends `signal` to the process.
    pub fn signal(&self, signal: Signal) -> Result<(), ProcessError> {
        let id = i32::try_from(self.child.id()).map_err(io::Error::other);
        id.and_then(|id| Ok(signal::kill(Pid::from_raw(id), signal)?))
            .map_err(|source| self.stop_error(source))
    }

    /// The exit status, or `None` if the process is still running.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>, ProcessError> {
        self.child
            .try_wait()
            .map_err(|source| self.stop_error(source))
    }

    /// Waits for the process to exit.
    pub fn wait(&mut self) -> Result<ExitStatus, ProcessError> {
        self.child.wait().map_err(|source| self.stop_error(source))
    }

    /// The last `lines` lines of the process's log.
    pub fn log_tail(&self, lines: usize) -> String {
        file_tail(&self.log, lines)
    }

    fn stop_error(&self, source: io::Error) -> ProcessError {
        ProcessError::Stop {
            name: self.name.clone(),
            source,
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            tracing::warn!(process = self.name, %error, "cannot stop a lab process");
        }
    }
}

/// The resident memory (`VmRSS`) of the process `id`, in bytes.
pub fn resident_bytes(id: u32) -> anyhow::Result<u64> {
    let text = std::fs::read_to_string(format!("/proc/{id}/status"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.and_then(|line| line.split_whitespace().next());
    let kib: u64 = number.context("no VmRSS")?.parse()?;
    Ok(kib * 1024)
}

/// The last `lines` lines of the file at `path`, or nothing if it cannot be read.
pub fn file_tail(path: &Path, lines: usize) -> String {
    let text = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let earlier = text.lines().count().saturating_sub(lines);
    text.lines().skip(earlier).collect::<Vec<_>>().join("\n")
}
