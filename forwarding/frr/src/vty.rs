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

/// For one command. A daemon with a full table may be busy for seconds.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// Bytes of an answer; some kilobytes for each neighbour are asked for.
const LONGEST: usize = 16 << 20;

/// Why a daemon did not do as it was told.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VtyError {
    #[error("no reply on the vty socket: {0}")]
    Silent(#[from] io::Error),
    #[error("command rejected: {0}")]
    Refused(String),
    #[error("a changed setting requires a daemon restart")]
    TooLate,
    #[error("cannot parse the vty reply: {0}")]
    Garbled(#[from] serde_json::Error),
}

/// A connection to one daemon.
pub(crate) struct Vty(UnixStream);

impl Vty {
    pub(crate) async fn open(home: &Path, daemon: Daemon) -> Result<Self, VtyError> {
        // The path of a socket has 107 bytes at most, and that of the folder any number.
        let folder = File::open(home)?;
        let path = format!("/proc/self/fd/{}/{daemon}.vty", folder.as_raw_fd());
        let mut vty = Self(UnixStream::connect(path).await?);
        vty.tell("enable").await?;
        Ok(vty)
    }

    /// What `show WHAT json` prints; `null` if that is nothing.
    pub(crate) async fn show(&mut self, what: &str) -> Result<Value, VtyError> {
        match self.tell(&format!("show {what} json")).await?.trim() {
            "" => Ok(Value::Null),
            text => Ok(serde_json::from_str(text)?),
        }
    }

    /// Runs a command that prints nothing unless it fails.
    pub(crate) async fn execute(&mut self, command: &str) -> Result<(), VtyError> {
        match self.tell(command).await?.trim() {
            "" => Ok(()),
            text => Err(VtyError::Refused(text.to_owned())),
        }
    }

    /// Changes the configuration; ends at the first line that is refused.
    pub(crate) async fn configure(&mut self, lines: &[String]) -> Result<(), VtyError> {
        self.tell("configure terminal").await?;
        for line in lines {
            let answer = self.tell(line).await?;
            if !answer.trim().is_empty() && !is_secret(line) {
                tracing::info!(
                    line,
                    answer = answer.trim(),
                    "FRR printed a message for a command"
                );
            }
        }
        self.tell("end").await.map(drop)
    }

    async fn tell(&mut self, command: &str) -> Result<String, VtyError> {
        let exchange = tokio::time::timeout(COMMAND_TIMEOUT, self.exchange(command)).await;
        let (answer, status) = exchange.map_err(io::Error::from)??;
        // 1 is a warning, as of what is so already.
        if status <= 1 {
            return Ok(answer);
        }
        Err(VtyError::Refused(if is_secret(command) {
            "a password".to_owned()
        } else {
            format!("'{command}': {}", answer.trim())
        }))
    }

    async fn exchange(&mut self, command: &str) -> io::Result<(String, u8)> {
        self.0.write_all(format!("{command}\0").as_bytes()).await?;
        let mut answer = Vec::new();
        loop {
            if let [text @ .., 0, 0, 0, status] = answer.as_slice() {
                return Ok((String::from_utf8_lossy(text).into_owned(), *status));
            }
            answer.reserve(4096);
            if answer.len() > LONGEST || self.0.read_buf(&mut answer).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}

/// An answer may quote the line.
fn is_secret(command: &str) -> bool {
    before_secret(command) != command
}

/// `text` up to the first keyword that introduces a secret.
pub(crate) fn before_secret(text: &str) -> &str {
    [" password ", " authentication-key ", " message-digest-key "]
        .into_iter()
        .fold(text, |text, keyword| {
            text.split(keyword).next().unwrap_or_default()
        })
}
