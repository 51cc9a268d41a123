//! Reads and commits configurations and finds the Raft leader through a node's CLI with `--json`.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::observe::{ObserveError, ShowClient, parse_last_line};

/// Exit status of `tandem configure commit` when the commit succeeded.
const EXIT_COMMITTED: i32 = 0;
const EXIT_STALE_REVISION: i32 = 6;
const EXIT_OUTCOME_UNKNOWN: i32 = 7;

/// Runs configuration commands against one node.
#[derive(Debug)]
pub struct CommandClient {
    program: PathBuf,
    socket: PathBuf,
}

/// A node's running configuration.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct RunningConfig {
    /// The revision number.
    pub revision: u64,
    /// The full configuration text.
    pub text: String,
}

/// Outcome of a commit, as reported to the client.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum CommitOutcome {
    /// The commit succeeded and created a revision.
    Committed {
        /// The new revision number.
        revision: u64,
        /// Whether the queried node has applied this revision or a later one.
        is_applied: bool,
    },
    /// The commit was refused because its base revision is outdated.
    Stale {
        /// The newest revision.
        revision: u64,
        /// Revisions after the base, and the checksums of their texts.
        newer_revisions: Vec<(u64, u64)>,
    },
    /// The client cannot tell whether the commit was applied.
    Unknown,
    /// The commit was certainly not applied, for the given reason.
    Failed(String),
}

/// A node's view of the control group's leader.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Leadership {
    /// The leader's name, or `None` if the node has no leader.
    pub leader: Option<String>,
    /// The current Raft term.
    pub term: u64,
}

impl CommandClient {
    /// Creates an operator that runs the CLI `program` against the API socket `socket`.
    pub fn new(program: &Path, socket: &Path) -> Self {
        Self {
            program: program.to_owned(),
            socket: socket.to_owned(),
        }
    }

    /// Reads the running configuration with `show config`.
    pub fn running_config(&self) -> Result<RunningConfig, ObserveError> {
        let object = self.show_client().show("config")?;
        let revision = object.get("revision").and_then(Value::as_u64);
        let text = object.get("text").and_then(Value::as_str);
        match (revision, text) {
            (Some(revision), Some(text)) => Ok(RunningConfig {
                revision,
                text: text.to_owned(),
            }),
            (None, _) | (_, None) => Err(ObserveError::NotJson {
                line: object.to_string(),
            }),
        }
    }

    /// Reads the control group's leader and term with `show cluster`.
    pub fn leadership(&self) -> Result<Leadership, ObserveError> {
        Ok(parse_leadership(&self.show_client().show("cluster")?))
    }

    /// Reads what encrypts the packets of the first tunnel with `show tunnels`.
    pub fn tunnel_implementation(&self) -> Result<String, ObserveError> {
        let object = self.show_client().show("tunnels")?;
        let name = object
            .pointer("/tunnels/0/implementation")
            .and_then(Value::as_str);
        name.map(str::to_owned)
            .ok_or_else(|| ObserveError::NotJson {
                line: object.to_string(),
            })
    }

    /// Commits `file` with `configure commit`, based on revision `base`.
    pub fn commit(&self, file: &Path, base: u64) -> Result<CommitOutcome, ObserveError> {
        let output = Command::new(&self.program)
            .args(["configure", "commit"])
            .arg(file)
            .args(["--base", &base.to_string(), "--json", "--socket"])
            .arg(&self.socket)
            .stdin(Stdio::null())
            .output()
            .map_err(ObserveError::SpawnFailed)?;
        match output.status.code() {
            // The CLI was killed by a signal; its request may still be applied.
            None => Ok(CommitOutcome::Unknown),
            Some(exit) => parse_commit_outcome(exit, &parse_last_line(&output.stdout)?),
        }
    }

    /// Validates `file` with `configure commit --dry-run`. Fails unless both nodes accept it.
    pub fn validate(&self, file: &Path) -> Result<(), ObserveError> {
        self.run_command(
            ["configure", "commit", "--dry-run"]
                .map(OsStr::new)
                .into_iter()
                .chain([file.as_os_str()]),
        )
    }

    /// Runs the command `lines` in one `tandem shell` session.
    pub fn run_shell(&self, lines: &[&str]) -> Result<(), ObserveError> {
        self.run_command(["shell"].iter().chain(lines).map(OsStr::new))
    }

    /// Runs `request ha switchover`, and returns once the other node is active.
    pub fn switch_over(&self) -> Result<(), ObserveError> {
        self.run_command(["request", "ha", "switchover"].map(OsStr::new))
    }

    fn run_command<'a>(
        &self,
        args: impl IntoIterator<Item = &'a OsStr>,
    ) -> Result<(), ObserveError> {
        let output = Command::new(&self.program)
            .args(args)
            .arg("--socket")
            .arg(&self.socket)
            .stdin(Stdio::null())
            .output()
            .map_err(ObserveError::SpawnFailed)?;
        if output.status.success() {
            return Ok(());
        }
        let why = String::from_utf8_lossy(&output.stderr);
        Err(ObserveError::CommandFailed(why.trim().to_owned()))
    }

    fn show_client(&self) -> ShowClient {
        ShowClient::new(&self.program, &self.socket)
    }
}

fn parse_leadership(object: &Value) -> Leadership {
    let groups = object.get("groups").and_then(Value::as_array);
    let control = groups
        .into_iter()
        .flatten()
        .find(|group| group.get("name").and_then(Value::as_str) == Some("control"));
    let Some(control) = control else {
        return Leadership::default();
    };
    Leadership {
        leader: control
            .get("leader")
            .and_then(Value::as_str)
            .map(str::to_owned),
        term: control.get("term").and_then(Value::as_u64).unwrap_or(0),
    }
}

fn parse_commit_outcome(exit: i32, object: &Value) -> Result<CommitOutcome, ObserveError> {
    let revision = object.get("revision").and_then(Value::as_u64);
    match (exit, revision) {
        (EXIT_COMMITTED, Some(revision)) => Ok(CommitOutcome::Committed {
            revision,
            is_applied: object.get("in_force") == Some(&Value::from(true)),
        }),
        (EXIT_STALE_REVISION, Some(revision)) => Ok(CommitOutcome::Stale {
            revision,
            newer_revisions: parse_revisions_since_base(object),
        }),
        (EXIT_OUTCOME_UNKNOWN, _) => Ok(CommitOutcome::Unknown),
        (EXIT_COMMITTED | EXIT_STALE_REVISION, None) => Err(ObserveError::NotJson {
            line: object.to_string(),
        }),
        (_, _) => Ok(CommitOutcome::Failed(
            object
                .pointer("/error/what")
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned(),
        )),
    }
}

fn parse_revisions_since_base(object: &Value) -> Vec<(u64, u64)> {
    let commits = object.get("since").and_then(Value::as_array);
    commits
        .into_iter()
        .flatten()
        .filter_map(|commit| {
            let checksum = commit.get("text_checksum")?.as_str()?;
            let checksum = u64::from_str_radix(checksum, 16).ok()?;
            Some((commit.get("revision")?.as_u64()?, checksum))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn exit_status_determines_the_commit_outcome() {
        let committed = json!({ "outcome": "committed", "revision": 4, "in_force": true });
        let parse = |exit, object: &Value| parse_commit_outcome(exit, object).unwrap();
        assert_eq!(
            parse(0, &committed),
            CommitOutcome::Committed {
                revision: 4,
                is_applied: true
            }
        );
        let stale = json!({
            "error": { "what": "stale", "exit": 6 }, "revision": 9,
            "since": [{ "revision": 9, "text_checksum": "00000000000000ff" }],
        });
        assert_eq!(
            parse(6, &stale),
            CommitOutcome::Stale {
                revision: 9,
                newer_revisions: vec![(9, 255)]
            }
        );
        let error = json!({ "error": { "what": "no leader", "exit": 1 } });
        assert_eq!(
            parse(1, &error),
            CommitOutcome::Failed("no leader".to_owned())
        );
        assert_eq!(parse(7, &error), CommitOutcome::Unknown);
    }

    #[test]
    fn successful_commit_without_a_revision_is_an_error() {
        assert!(parse_commit_outcome(0, &json!({})).is_err());
    }

    #[test]
    fn leadership_is_read_from_the_control_group() {
        let object = json!({ "groups": [
            { "name": "state", "leader": "b", "term": 9 },
            { "name": "control", "leader": "a", "term": 3 },
        ]});
        let seen = parse_leadership(&object);
        assert_eq!((seen.leader.as_deref(), seen.term), (Some("a"), 3));
        assert_eq!(parse_leadership(&json!({})), Leadership::default());
    }
}
