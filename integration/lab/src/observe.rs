//! Reads node state through `tandem show … --json`.
//!
//! This module holds the JSON field names. Missing numbers read as zero and missing strings as empty; 64-bit
//! timestamps arrive as decimal strings.

use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value;

/// Runs `show` commands against one node.
#[derive(Debug)]
pub struct ShowClient {
    program: PathBuf,
    socket: PathBuf,
}

/// A failed node query.
#[derive(Debug, thiserror::Error)]
pub enum ObserveError {
    /// The CLI could not be started.
    #[error("cannot run the CLI")]
    SpawnFailed(#[source] io::Error),
    /// The CLI exited with an error, usually because the node is not reachable yet.
    #[error("the node does not answer: {0}")]
    CommandFailed(String),
    /// The last line of the CLI's output is not the expected JSON object.
    #[error("the answer's last line is not JSON: {line}")]
    NotJson {
        /// The last line of the output.
        line: String,
    },
}

/// A node's HA status, parsed from `show ha --json`.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct HaView {
    /// The node's HA role, such as `active`.
    pub role: String,
    /// The highest epoch that the node has seen.
    pub epoch: String,
    /// Whether the node can take over, or stay active, without losing sessions.
    pub ready_to_be_active: bool,
    /// The reasons why the node is not ready.
    pub not_ready_reasons: Vec<String>,
    /// The names of the HA checks that fail.
    pub failed_checks: Vec<String>,
    /// The number of sessions installed in the node's session processors.
    pub installed_session_count: u64,
    /// The node's takeovers, oldest first.
    pub failovers: Vec<FailoverTimeline>,
}

impl HaView {
    /// Whether the node is the active one.
    pub fn is_active(&self) -> bool {
        self.role == "active"
    }

    /// Whether the cluster keeps its quorum if any one member fails: both nodes and the witness, if any, are reachable
    /// voters. A node is ready to take over before that.
    pub fn is_fully_redundant(&self) -> bool {
        const REDUNDANCY_HEALTH_CHECKS: [&str; 4] = ["quorum", "peer", "standby", "witness"];
        let failed = |check: &&str| self.failed_checks.iter().any(|name| name == check);
        self.ready_to_be_active && !REDUNDANCY_HEALTH_CHECKS.iter().any(failed)
    }
}

/// Timestamps of one takeover in Unix nanoseconds; `None` for a phase that has not occurred.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct FailoverTimeline {
    /// The epoch that the node claimed.
    pub epoch: String,
    /// The reason for the takeover.
    pub cause: String,
    /// When the loss of the peer was detected.
    pub peer_loss_detected_ns: Option<u64>,
    /// When the node decided to take over.
    pub takeover_decided_ns: Option<u64>,
    /// When the session processors were activated.
    pub data_plane_activated_ns: Option<u64>,
    /// When the first address announcement was sent.
    pub addresses_announced_ns: Option<u64>,
    /// When the first packet was forwarded.
    pub first_packet_ns: Option<u64>,
    /// The number of sessions that were installed at the takeover.
    pub sessions_at_takeover: u64,
}

impl ShowClient {
    /// Creates an observer that runs the CLI `program` against the API socket `socket`.
    pub fn new(program: &Path, socket: &Path) -> Self {
        Self {
            program: program.to_owned(),
            socket: socket.to_owned(),
        }
    }

    /// Runs `show ha` and parses the result.
    pub fn ha_status(&self) -> Result<HaView, ObserveError> {
        Ok(parse_ha_view(&self.show("ha")?))
    }

    /// A metric from `show stats aggregate-session node`, or `None` if it is not reported.
    pub fn session_metric(&self, metric: &str) -> Result<Option<f64>, ObserveError> {
        self.metric("aggregate-session node", metric)
    }

    /// The first value of `metric` in `show stats FAMILY`.
    pub fn metric(&self, family: &str, metric: &str) -> Result<Option<f64>, ObserveError> {
        let reply = self.show(&format!("stats {family}"))?;
        let stats = reply.get("stats").and_then(Value::as_array);
        let named = |stat: &&Value| stat.get("metric").and_then(Value::as_str) == Some(metric);
        let stat = stats.into_iter().flatten().find(named);
        Ok(stat.and_then(|stat| stat.get("value")?.as_f64()))
    }

    /// Runs `show VIEW --json` and returns the object. `view` may contain several words.
    pub fn show(&self, view: &str) -> Result<Value, ObserveError> {
        let output = Command::new(&self.program)
            .arg("show")
            .args(view.split(' '))
            .args(["--json", "--socket"])
            .arg(&self.socket)
            .stdin(Stdio::null())
            .output()
            .map_err(ObserveError::SpawnFailed)?;
        if !output.status.success() {
            let why = String::from_utf8_lossy(&output.stderr);
            return Err(ObserveError::CommandFailed(why.trim().to_owned()));
        }
        parse_last_line(&output.stdout)
    }
}

/// Parses the last line of a program's output as JSON.
pub(crate) fn parse_last_line(printed: &[u8]) -> Result<Value, ObserveError> {
    let text = String::from_utf8_lossy(printed);
    let line = text.lines().next_back().unwrap_or_default();
    serde_json::from_str(line).map_err(|_| ObserveError::NotJson {
        line: line.to_owned(),
    })
}

/// Reads the reply to `show ha --json`.
pub fn parse_ha_view(object: &Value) -> HaView {
    HaView {
        role: string_field(object, "role"),
        epoch: string_field(object, "epoch"),
        ready_to_be_active: object
            .get("ready")
            .and_then(Value::as_bool)
            .unwrap_or(false),
        not_ready_reasons: array_field(object, "reasons")
            .filter_map(|reason| reason.as_str().map(str::to_owned))
            .collect(),
        failed_checks: array_field(object, "checks")
            .map(|check| string_field(check, "name"))
            .collect(),
        installed_session_count: u64_field(object, "sessions").unwrap_or(0),
        failovers: array_field(object, "failovers")
            .map(parse_timeline)
            .collect(),
    }
}

fn parse_timeline(object: &Value) -> FailoverTimeline {
    FailoverTimeline {
        epoch: string_field(object, "epoch"),
        cause: string_field(object, "cause"),
        peer_loss_detected_ns: u64_field(object, "detected_unix_ns"),
        takeover_decided_ns: u64_field(object, "decided_unix_ns"),
        data_plane_activated_ns: u64_field(object, "programmed_unix_ns"),
        addresses_announced_ns: u64_field(object, "announced_unix_ns"),
        first_packet_ns: u64_field(object, "first_packet_unix_ns"),
        sessions_at_takeover: u64_field(object, "sessions").unwrap_or(0),
    }
}

fn string_field(object: &Value, name: &str) -> String {
    object
        .get(name)
        .and_then(Value::as_str)
        .unwrap_or_default()
        .to_owned()
}

fn u64_field(object: &Value, name: &str) -> Option<u64> {
    let value = object.get(name)?;
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

fn array_field<'a>(object: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    object
        .get(name)
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ha_view_parses_string_timestamps_and_missing_phases() {
        let object = serde_json::json!({
            "node": "b", "role": "active", "epoch": "3.2", "ready": false,
            "reasons": ["the peer is not heard"], "sessions": 204,
            "checks": [{ "name": "witness", "verdict": "degraded" }],
            "failovers": [{
                "epoch": "3.2", "cause": "peer silent", "detected_unix_ns": "1763720000000000001",
                "decided_unix_ns": 5, "first_packet_unix_ns": null, "sessions": 203,
            }],
        });

        let view = parse_ha_view(&object);

        assert!(view.is_active());
        assert_eq!(view.not_ready_reasons, ["the peer is not heard"]);
        assert_eq!(view.installed_session_count, 204);
        assert_eq!(view.failed_checks, ["witness"]);
        let timeline = view.failovers.first().unwrap();
        assert_eq!(
            timeline.peer_loss_detected_ns,
            Some(1_763_720_000_000_000_001)
        );
        assert_eq!(
            (
                timeline.takeover_decided_ns,
                timeline.addresses_announced_ns,
                timeline.first_packet_ns
            ),
            (Some(5), None, None)
        );
    }

    #[test]
    fn ready_node_is_not_fully_redundant_until_all_members_vote() {
        let view = |failed: &[&str]| HaView {
            ready_to_be_active: true,
            failed_checks: failed.iter().map(|&name| name.into()).collect(),
            ..HaView::default()
        };

        assert!(view(&[]).is_fully_redundant() && view(&["storage"]).is_fully_redundant());
        for check in ["quorum", "peer", "standby", "witness"] {
            assert!(!view(&["storage", check]).is_fully_redundant(), "{check}");
        }
        let unready = HaView {
            ready_to_be_active: false,
            ..view(&[])
        };
        assert!(!unready.is_fully_redundant());
    }
}
