//! CLI errors and their exit codes. Each message names the object, the cause and the next step.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use config::text_file::ReadError;
use serde_json::json;
use tonic::Code;

use crate::render::escape_controls;

/// Exit status: the node could not execute the request, or a file is invalid.
pub const EXIT_FAILED: u8 = 1;
/// Exit status: no node replied. (Status 2 is a usage error, reported by clap.)
pub const EXIT_NOT_REACHABLE: u8 = 3;
/// Exit status: the user may not open the socket or make this request.
pub const EXIT_NOT_PERMITTED: u8 = 4;
/// Exit status: the request is unsafe and `--force` was not given.
pub const EXIT_NEEDS_FORCE: u8 = 5;
/// Exit status: the base revision is outdated by a later commit.
pub const EXIT_STALE_BASE_REVISION: u8 = 6;
/// Exit status: a query of all nodes got no reply from one of them.
pub const EXIT_SOME_NODES_UNREACHABLE: u8 = 6;
/// Exit status: the request was sent, but its outcome is unknown.
pub const EXIT_OUTCOME_UNKNOWN: u8 = 7;

/// An error that ends a CLI command.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The socket file does not exist.
    #[error(
        "no API socket at {}: is `tandem node` running? Start it with `tandem node --config \
         /etc/tandem/node.toml`, or set the path with --socket or TANDEM_SOCKET. A witness has no \
         API socket; query a node", path.display()
    )]
    NoSocket {
        /// Path of the API socket.
        path: PathBuf,
    },
    /// The socket file exists, but no process listens on it.
    #[error(
        "connection refused at {}: the node has stopped. Start it again with `tandem node --config \
         /etc/tandem/node.toml`, or select another socket with --socket or TANDEM_SOCKET",
        path.display()
    )]
    ConnectionRefused {
        /// Path of the API socket.
        path: PathBuf,
    },
    /// The user lacks permission to connect to the socket.
    #[error(
        "permission denied at {}: run as the user that runs `tandem node`, or join the socket's \
         group (`ls -l {}` shows both)", path.display(), path.display()
    )]
    SocketDenied {
        /// Path of the API socket.
        path: PathBuf,
    },
    /// Connecting to the socket failed for another reason.
    #[error("cannot connect to {}: {cause}. Check the path given with --socket or TANDEM_SOCKET", path.display())]
    Unreachable {
        /// Path of the API socket.
        path: PathBuf,
        /// The OS error.
        cause: io::Error,
    },
    /// The connection closed before the reply arrived.
    #[error("the node at {} closed the connection before replying: {cause}. Check its log and retry", path.display())]
    ConnectionLost {
        /// Path of the API socket.
        path: PathBuf,
        /// The transport's error message.
        cause: String,
    },
    /// The node did not reply within the timeout.
    #[error("the node at {} did not answer within {waited:?}: check its log", path.display())]
    TimedOut {
        /// Path of the API socket.
        path: PathBuf,
        /// The timeout that expired.
        waited: Duration,
    },
    /// The node rejected the request.
    #[error("the node at {} refused: {reason}", path.display())]
    Refused {
        /// Path of the API socket.
        path: PathBuf,
        /// The node's error message.
        reason: String,
    },
    /// Authentication or authorization failed.
    #[error("not permitted: {reason}")]
    Forbidden {
        /// The node's error message.
        reason: String,
    },
    /// The command is well formed but cannot be executed, for the given reason.
    #[error("{0}")]
    CommandFailed(String),
    /// The node replied with an error, for example because the requested data is unavailable or an internal call timed
    /// out.
    #[error("the node at {} could not answer: {reason}", path.display())]
    NodeError {
        /// Path of the API socket.
        path: PathBuf,
        /// The node's error message.
        reason: String,
    },
    /// The node rejected the request as unsafe; `--force` overrides this.
    #[error("the node at {} refused an unsafe request: {reason}. To override, add --force", path.display())]
    NeedsForce {
        /// Path of the API socket.
        path: PathBuf,
        /// The node's explanation of the risk.
        reason: String,
    },
    /// The request may or may not have taken effect.
    #[error(
        "outcome unknown: {reason}. Check `{check_command}` on either node before retrying: the request may \
         have completed or may still complete"
    )]
    OutcomeUnknown {
        /// Path of the API socket.
        path: PathBuf,
        /// Why the outcome is unknown.
        reason: String,
        /// The CLI command that shows whether the request took effect.
        check_command: &'static str,
    },
    /// A file could not be read.
    #[error("cannot read {}: {cause}", path.display())]
    Unreadable {
        /// Path of the file.
        path: PathBuf,
        /// The I/O error, or why the file is unsuitable.
        cause: ReadError,
    },
    /// `show ha explain` was given a name that is not a node or link of the requested failure type.
    #[error("{name} does not match this failure type: expected one of {known}")]
    UnknownFailureTarget {
        /// The requested name.
        name: String,
        /// The list of valid names.
        known: String,
    },
    /// The reply could not be encoded as JSON.
    #[error("cannot write the reply as JSON: {0}")]
    Json(#[from] serde_json::Error),
    /// Standard output could not be written.
    #[error("cannot write the output: {0}")]
    Output(#[from] io::Error),
}

impl Failure {
    pub(crate) fn command(why: impl Display) -> Self {
        Self::CommandFailed(why.to_string())
    }

    pub(crate) fn unreadable(file: &Path, cause: ReadError) -> Self {
        let path = file.to_owned();
        Self::Unreadable { path, cause }
    }

    pub(crate) fn unwritable(file: &Path, error: &io::Error) -> Self {
        Self::command(format!("cannot write {}: {error}", file.display()))
    }

    pub(crate) fn from_connect_error(path: &Path, cause: io::Error) -> Self {
        let path = path.to_owned();
        let kind = cause.kind();
        let is_other_file = || path.metadata().is_ok_and(|it| !it.file_type().is_socket());
        if kind == io::ErrorKind::NotFound {
            Self::NoSocket { path }
        } else if kind == io::ErrorKind::ConnectionRefused && is_other_file() {
            let cause = io::Error::other("not a socket");
            Self::Unreachable { path, cause }
        } else if kind == io::ErrorKind::ConnectionRefused {
            Self::ConnectionRefused { path }
        } else if kind == io::ErrorKind::PermissionDenied {
            Self::SocketDenied { path }
        } else {
            Self::Unreachable { path, cause }
        }
    }

    /// Converts the gRPC `status` of a failed call to the node at `path` into a `Failure`. A status with an error
    /// source comes from the local transport and not from the node, so it counts as a lost connection.
    pub(crate) fn from_status(path: &Path, status: &tonic::Status) -> Self {
        if let Some(source) = std::error::Error::source(status) {
            return Self::connection_lost(path, source);
        }
        let (path, reason, code) = (path.to_owned(), status.message().to_owned(), status.code());
        if code == Code::Unknown {
            let check_command = "tandem show ha";
            Self::OutcomeUnknown {
                path,
                reason,
                check_command,
            }
        } else if code == Code::Aborted {
            Self::NeedsForce { path, reason }
        } else if code == Code::PermissionDenied {
            Self::Forbidden { reason }
        } else if matches!(code, Code::FailedPrecondition | Code::InvalidArgument) {
            Self::Refused { path, reason }
        } else if code == Code::Unimplemented && reason.is_empty() {
            let reason = "it runs an older build without this command; ask an upgraded node".into();
            Self::NodeError { path, reason }
        } else {
            Self::NodeError { path, reason }
        }
    }

    /// Adapts the error to a mutating call: a lost connection or a timeout becomes `OutcomeUnknown`, with
    /// `check_command` as the command that shows the outcome.
    pub(crate) fn for_mutating_call(self, socket: &Path, check_command: &'static str) -> Self {
        let outcome_unknown = |reason: String| Self::OutcomeUnknown {
            path: socket.to_owned(),
            reason,
            check_command,
        };
        match self {
            Self::ConnectionLost { cause, .. } => outcome_unknown(format!(
                "the node closed the connection before replying ({cause})"
            )),
            Self::TimedOut { waited, .. } => {
                outcome_unknown(format!("the node did not answer within {waited:?}"))
            }
            Self::OutcomeUnknown { reason, .. } => outcome_unknown(reason),
            known @ (Self::NoSocket { .. }
            | Self::ConnectionRefused { .. }
            | Self::SocketDenied { .. }
            | Self::Unreachable { .. }
            | Self::Refused { .. }
            | Self::Forbidden { .. }
            | Self::CommandFailed(_)
            | Self::NodeError { .. }
            | Self::NeedsForce { .. }
            | Self::Unreadable { .. }
            | Self::UnknownFailureTarget { .. }
            | Self::Json(_)
            | Self::Output(_)) => known,
        }
    }

    pub(crate) fn connection_lost(path: &Path, error: &dyn std::error::Error) -> Self {
        let (path, cause) = (path.to_owned(), root_cause(error));
        Self::ConnectionLost { path, cause }
    }

    /// The process's exit status.
    pub const fn exit_status(&self) -> u8 {
        match self {
            Self::Refused { .. }
            | Self::CommandFailed(_)
            | Self::NodeError { .. }
            | Self::Unreadable { .. }
            | Self::UnknownFailureTarget { .. }
            | Self::Json(_)
            | Self::Output(_) => EXIT_FAILED,
            Self::NoSocket { .. }
            | Self::ConnectionRefused { .. }
            | Self::Unreachable { .. }
            | Self::ConnectionLost { .. }
            | Self::TimedOut { .. } => EXIT_NOT_REACHABLE,
            Self::SocketDenied { .. } | Self::Forbidden { .. } => EXIT_NOT_PERMITTED,
            Self::NeedsForce { .. } => EXIT_NEEDS_FORCE,
            Self::OutcomeUnknown { .. } => EXIT_OUTCOME_UNKNOWN,
        }
    }

    /// Whether the reader closed standard output, as `head` does. This does not count as a failure.
    fn is_closed_pipe(&self) -> bool {
        matches!(self, Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }

    /// Prints the error, also as JSON on standard output if `json` is set, and returns the exit status.
    pub(crate) fn report(&self, json: bool) -> ExitCode {
        if self.is_closed_pipe() {
            return ExitCode::SUCCESS;
        }
        self.print(json);
        ExitCode::from(self.exit_status())
    }

    /// Prints the error on standard error and, if `json` is set, as JSON on standard output.
    pub(crate) fn print(&self, json: bool) {
        eprintln!("tandem: {}", escape_controls(&self.to_string()));
        if json {
            // A write error is ignored: there is nowhere left to report it.
            let object = self.to_json().to_string();
            let _gone = writeln!(io::stdout(), "{}", escape_controls(&object));
        }
    }

    /// The JSON object that `--json` prints for this error.
    pub fn to_json(&self) -> serde_json::Value {
        json!({ "error": { "what": self.to_string(), "exit": self.exit_status() } })
    }
}

/// The message of the innermost source of `error`. The transport wraps errors several times, and only the innermost is
/// informative.
fn root_cause(error: &dyn std::error::Error) -> String {
    let mut innermost = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_error_kind_determines_exit_status_and_hint() {
        let path = Path::new("/var/lib/tandem/tandem.sock");
        for (kind, status, next_step) in [
            (
                io::ErrorKind::NotFound,
                EXIT_NOT_REACHABLE,
                "Start it with `tandem node",
            ),
            (
                io::ErrorKind::ConnectionRefused,
                EXIT_NOT_REACHABLE,
                "Start it again",
            ),
            (
                io::ErrorKind::PermissionDenied,
                EXIT_NOT_PERMITTED,
                "join the socket's group",
            ),
            (
                io::ErrorKind::InvalidInput,
                EXIT_NOT_REACHABLE,
                "Check the path",
            ),
        ] {
            let failure = Failure::from_connect_error(path, kind.into());
            assert_eq!(failure.exit_status(), status, "{kind:?}");
            let text = failure.to_string();
            assert!(
                text.contains(next_step) && text.contains("/var/lib/tandem/tandem.sock"),
                "{text}"
            );
        }
    }

    #[test]
    fn only_broken_pipe_counts_as_closed_stdout() {
        let closed = Failure::Output(io::ErrorKind::BrokenPipe.into());
        assert!(closed.is_closed_pipe());
        assert!(!Failure::Output(io::ErrorKind::StorageFull.into()).is_closed_pipe());
    }
}
