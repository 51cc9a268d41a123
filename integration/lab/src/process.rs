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

/// Why a process could not be started or ended.
#[derive(Debug, thiserror::Error)]
pub enum ProcessError {
    /// Its log file could not be opened.
    #[error("cannot open the log {path}")]
    Log {
        /// The file.
        path: PathBuf,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The host could not start it.
    #[error("cannot start {name}")]
    Start {
        /// The process.
        name: String,
        /// Why.
        #[source]
        source: HostError,
    },
    /// It could not be killed or waited for.
    #[error("cannot stop {name}")]
    End {
        /// The process.
        name: String,
        /// Why.
        #[source]
        source: io::Error,
    },
}

impl Process {
    /// Starts `command` inside `host`; what it prints is appended to `log`.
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
        let (output, errors) = open().map_err(|source| ProcessError::Log {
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

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Its process id inside the sandbox.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Kills it by SIGKILL and waits until it is gone; an ended process stays ended.
    pub fn kill(&mut self) -> Result<(), ProcessError> {
        self.strike()?;
        self.child.wait().map_err(|source| self.end_error(source))?;
        Ok(())
    }

    /// Sends SIGKILL and does not wait: its links may be cut in the same moment.
    pub fn strike(&mut self) -> Result<(), ProcessError> {
        self.child.kill().map_err(|source| self.end_error(source))
    }

    /// Asks it to end (SIGTERM).
    pub fn terminate(&self) -> Result<(), ProcessError> {
        self.signal(Signal::SIGTERM)
    }

    /// Stops it where it stands (SIGSTOP): it keeps all that it has, and does nothing more.
    pub fn halt(&self) -> Result<(), ProcessError> {
        self.signal(Signal::SIGSTOP)
    }

    fn signal(&self, signal: Signal) -> Result<(), ProcessError> {
        let id = i32::try_from(self.child.id()).map_err(io::Error::other);
        id.and_then(|id| Ok(signal::kill(Pid::from_raw(id), signal)?))
            .map_err(|source| self.end_error(source))
    }

    /// How it ended, if it has.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, ProcessError> {
        self.child
            .try_wait()
            .map_err(|source| self.end_error(source))
    }

    /// Waits for its end.
    pub fn wait(&mut self) -> Result<ExitStatus, ProcessError> {
        self.child.wait().map_err(|source| self.end_error(source))
    }

    /// The last `lines` lines that it printed.
    pub fn last_words(&self, lines: usize) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let all: Vec<_> = text.lines().collect();
        all.get(all.len().saturating_sub(lines)..)
            .unwrap_or_default()
            .join("\n")
    }

    fn end_error(&self, source: io::Error) -> ProcessError {
        ProcessError::End {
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

/// Memory that a process has now, in bytes.
pub fn memory_of(id: u32) -> anyhow::Result<u64> {
    let text = std::fs::read_to_string(format!("/proc/{id}/status"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let number = line.and_then(|line| line.split_whitespace().next());
    let kib: u64 = number.context("no VmRSS")?.parse()?;
    Ok(kib * 1024)
}
