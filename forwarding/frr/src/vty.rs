//! A client for the `vtysh` socket protocol. A command ends with a zero byte; a reply ends with
//! three zero bytes and a status.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::daemon::Daemon;

/// The time limit for one command. A daemon with a full table may be busy for seconds.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum size of a reply. The queries return a few kilobytes per neighbour.
const MAX_REPLY_BYTES: usize = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub(crate) enum VtyError {
    #[error("no reply on the vty socket: {0}")]
    NoReply(#[from] io::Error),
    #[error("command rejected: {0}")]
    Refused(String),
    #[error("a changed setting requires a daemon restart")]
    NeedsRestart,
    #[error("cannot parse the vty reply: {0}")]
    InvalidReply(#[from] serde_json::Error),
}

pub(crate) struct Vty(UnixStream);

impl Vty {
    pub(crate) async fn open(home: &Path, daemon: Daemon) -> Result<Self, VtyError> {
        let mut vty = Self(connect_in_directory(home, &format!("{daemon}.vty")).await?);
        vty.send_command("enable").await?;
        Ok(vty)
    }

    /// Runs the command `show <what> json` and parses the output; `null` if there is none.
    pub(crate) async fn show(&mut self, what: &str) -> Result<Value, VtyError> {
        let answer = self.send_command(&format!("show {what} json")).await?;
        match answer.trim() {
            "" => Ok(Value::Null),
            text => Ok(serde_json::from_str(text)?),
        }
    }

    /// Whether the daemon has a timer for the C function `handler`.
    pub(crate) async fn has_timer(&mut self, handler: &str) -> Result<bool, VtyError> {
        // FRR 8 calls an event a thread.
        let timers = match self.send_command("show event timers").await {
            Err(VtyError::Refused(_)) => self.send_command("show thread timers").await,
            other => other,
        };
        Ok(timers?.contains(handler))
    }

    /// Runs a command that prints nothing unless it fails.
    pub(crate) async fn execute(&mut self, command: &str) -> Result<(), VtyError> {
        match self.send_command(command).await?.trim() {
            "" => Ok(()),
            text => Err(VtyError::Refused(text.to_owned())),
        }
    }

    /// Sends configuration commands, and stops at the first that is rejected.
    pub(crate) async fn configure(&mut self, lines: &[String]) -> Result<(), VtyError> {
        self.send_command("configure terminal").await?;
        for line in lines {
            let answer = self.send_command(line).await?;
            let answer = answer.trim();
            if !answer.is_empty() && !contains_secret(line) {
                tracing::info!(line, answer, "FRR printed a message for a command");
            }
        }
        self.send_command("end").await.map(drop)
    }

    async fn send_command(&mut self, command: &str) -> Result<String, VtyError> {
        let exchange =
            tokio::time::timeout(COMMAND_TIMEOUT, self.query_output_and_status(command)).await;
        let (answer, status) = exchange.map_err(io::Error::from)??;
        // Status 1 is only a warning, for example that the setting already exists.
        if status <= 1 {
            return Ok(answer);
        }
        Err(VtyError::Refused(if contains_secret(command) {
            "a password".to_owned()
        } else {
            format!("'{command}': {}", answer.trim())
        }))
    }

    async fn query_output_and_status(&mut self, command: &str) -> io::Result<(String, u8)> {
        self.0.write_all(format!("{command}\0").as_bytes()).await?;
        let mut answer = Vec::new();
        loop {
            if let [text @ .., 0, 0, 0, status] = answer.as_slice() {
                return Ok((String::from_utf8_lossy(text).into_owned(), *status));
            }
            answer.reserve(4096);
            if answer.len() > MAX_REPLY_BYTES || self.0.read_buf(&mut answer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// Connects to the Unix socket `name` in `directory`.
pub(crate) async fn connect_in_directory(directory: &Path, name: &str) -> io::Result<UnixStream> {
    // A socket path is limited to 107 bytes and `directory` may be longer, so connect through its descriptor.
    let directory = File::open(directory)?;
    UnixStream::connect(format!("/proc/self/fd/{}/{name}", directory.as_raw_fd())).await
}

/// Whether a command contains a secret. If so, its reply must not be logged either, because it may quote the command.
fn contains_secret(command: &str) -> bool {
    truncate_at_secret(command) != command
}

/// Truncates `text` at the first FRR keyword that introduces a password or key.
pub(crate) fn truncate_at_secret(text: &str) -> &str {
    let keywords = [" password ", " authentication-key ", " message-digest-key "];
    keywords.into_iter().fold(text, |text, keyword| {
        text.split(keyword).next().unwrap_or_default()
    })
}
