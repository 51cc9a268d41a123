//! Polls `show ha` on each node from its own thread, because a paused node does not answer.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use integration::reply::{array_field, string_field};
use integration::show::show_json;
use integration::wait;
use lab::topology::Side;
use parking_lot::Mutex;
use serde_json::Value;

use super::timeline::{elapsed_since, log_event};

const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAX_STATUS_AGE: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub(super) struct NodeStatus {
    pub(super) side: Side,
    pub(super) requested_at: Duration,
    pub(super) epoch: String,
    /// Since when the node has reported the verdict `protected` without interruption, if it currently does.
    pub(super) ha_status_protected_since: Option<Duration>,
    role: String,
    verdict: String,
    /// The name and finding of each failed check in the node's `show ha`, as one text.
    failed_checks: String,
}

impl NodeStatus {
    fn parse(side: Side, requested_at: Duration, reply: &Value, previous: Option<&Self>) -> Self {
        let verdict = string_field(reply, "verdict");
        let checks = array_field(reply, "checks").iter().map(|it| {
            format!(
                "[{}: {}]",
                string_field(it, "name"),
                string_field(it, "found")
            )
        });
        let earlier = previous.and_then(|it| it.ha_status_protected_since);
        Self {
            side,
            requested_at,
            epoch: string_field(reply, "epoch"),
            ha_status_protected_since: (verdict == "protected")
                .then(|| earlier.unwrap_or_else(wait::monotonic_now)),
            role: string_field(reply, "role"),
            verdict,
            failed_checks: checks.collect::<Vec<_>>().join(" "),
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.role == "active"
    }

    pub(super) fn is_ha_status_protected(&self) -> bool {
        self.ha_status_protected_since.is_some()
    }

    /// Whether a failed check in the node's `show ha` contains one of `words`.
    pub(super) fn failed_checks_mention_any(&self, words: &[&str]) -> bool {
        let mut found = self
            .failed_checks
            .split(|it: char| !it.is_alphanumeric() && it != '-');
        found.any(|it| words.contains(&it))
    }

    /// The role, epoch and failed checks for detecting a change of status, without the numbers that differ in every
    /// poll.
    fn role_epoch_and_failed_checks(&self) -> (&str, &str, String) {
        (
            &self.role,
            &self.epoch,
            self.failed_checks.replace(char::is_numeric, ""),
        )
    }
}

/// Polls `show ha` on one node and holds its latest status. Dropping it ends the polling.
pub(super) struct StatusPoller(Arc<Mutex<Option<NodeStatus>>>);

impl StatusPoller {
    pub(super) fn start(side: Side, socket: PathBuf) -> Self {
        let watch = Self(Arc::default());
        let latest = Arc::downgrade(&watch.0);
        std::thread::spawn(move || {
            while let Some(latest) = latest.upgrade() {
                let (asked, previous) = (wait::monotonic_now(), latest.lock().clone());
                let reply = show_json(&socket, "ha").ok();
                let status = reply.map(|it| NodeStatus::parse(side, asked, &it, previous.as_ref()));
                if status
                    .as_ref()
                    .map(NodeStatus::role_epoch_and_failed_checks)
                    != previous
                        .as_ref()
                        .map(NodeStatus::role_epoch_and_failed_checks)
                {
                    let text = status.as_ref().map(|it| {
                        format!(
                            "{}, epoch {}, {} {}",
                            it.role, it.epoch, it.verdict, it.failed_checks
                        )
                    });
                    log_event(format!(
                        "  node {}: {}",
                        side.name(),
                        text.as_deref().unwrap_or("no answer")
                    ));
                }
                *latest.lock() = status;
                std::thread::sleep(STATUS_POLL_INTERVAL);
            }
        });
        watch
    }

    /// The node's latest status, or `None` while the node does not answer.
    pub(super) fn latest(&self) -> Option<NodeStatus> {
        self.0
            .lock()
            .clone()
            .filter(|it| elapsed_since(it.requested_at) < MAX_STATUS_AGE)
    }
}

/// The status of the active node, if exactly one node says that it is active.
pub(super) fn sole_active_status(statuses: &[NodeStatus]) -> Option<&NodeStatus> {
    let mut active = statuses.iter().filter(|it| it.is_active());
    active.next().filter(|_| active.next().is_none())
}
