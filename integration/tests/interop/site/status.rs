//! Polls `show ha` on each node from its own thread, because a paused node does not answer.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use integration::reply::{list, string_field};
use integration::show::show;
use integration::wait;
use lab::topology::Side;
use parking_lot::Mutex;
use serde_json::Value;

use super::timeline::{note, since};

const INTERVAL: Duration = Duration::from_millis(500);
const MAX_AGE: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
pub(super) struct Status {
    pub(super) side: Side,
    pub(super) asked: Duration,
    pub(super) epoch: String,
    /// The start of the current series of `protected` verdicts.
    pub(super) protected_since: Option<Duration>,
    role: String,
    verdict: String,
    /// The name and finding of each failed check.
    findings: String,
}

impl Status {
    fn parse(side: Side, asked: Duration, reply: &Value, previous: Option<&Self>) -> Self {
        let verdict = string_field(reply, "verdict");
        let checks = list(reply, "checks").iter().map(|it| {
            format!(
                "[{}: {}]",
                string_field(it, "name"),
                string_field(it, "found")
            )
        });
        let earlier = previous.and_then(|it| it.protected_since);
        Self {
            side,
            asked,
            epoch: string_field(reply, "epoch"),
            protected_since: (verdict == "protected").then(|| earlier.unwrap_or_else(wait::now)),
            role: string_field(reply, "role"),
            verdict,
            findings: checks.collect::<Vec<_>>().join(" "),
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.role == "active"
    }

    pub(super) fn is_protected(&self) -> bool {
        self.protected_since.is_some()
    }

    /// Whether a failed check has one of `words`.
    pub(super) fn names(&self, words: &[&str]) -> bool {
        let mut found = self
            .findings
            .split(|it: char| !it.is_alphanumeric() && it != '-');
        found.any(|it| words.contains(&it))
    }

    /// Leaves out the numbers in findings, which change with every poll.
    fn summary(&self) -> (&str, &str, String) {
        (
            &self.role,
            &self.epoch,
            self.findings.replace(char::is_numeric, ""),
        )
    }
}

/// The latest status of one node. Dropping it ends the polling.
pub(super) struct Watch(Arc<Mutex<Option<Status>>>);

impl Watch {
    pub(super) fn start(side: Side, socket: PathBuf) -> Self {
        let watch = Self(Arc::default());
        let latest = Arc::downgrade(&watch.0);
        std::thread::spawn(move || {
            while let Some(latest) = latest.upgrade() {
                let (asked, previous) = (wait::now(), latest.lock().clone());
                let reply = show(&socket, "ha").ok();
                let status = reply.map(|it| Status::parse(side, asked, &it, previous.as_ref()));
                if status.as_ref().map(Status::summary) != previous.as_ref().map(Status::summary) {
                    let text = status.as_ref().map(|it| {
                        format!(
                            "{}, epoch {}, {} {}",
                            it.role, it.epoch, it.verdict, it.findings
                        )
                    });
                    note(format!(
                        "  node {}: {}",
                        side.name(),
                        text.as_deref().unwrap_or("no answer")
                    ));
                }
                *latest.lock() = status;
                std::thread::sleep(INTERVAL);
            }
        });
        watch
    }

    /// Returns `None` while the node does not answer.
    pub(super) fn latest(&self) -> Option<Status> {
        self.0.lock().clone().filter(|it| since(it.asked) < MAX_AGE)
    }
}

/// The status of the active node, if exactly one node says that it is active.
pub(super) fn active(statuses: &[Status]) -> Option<&Status> {
    let mut active = statuses.iter().filter(|it| it.is_active());
    active.next().filter(|_| active.next().is_none())
}
