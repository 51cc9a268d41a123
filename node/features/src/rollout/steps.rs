//! The stored record of an upgrade, a rollback or a reboot.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use types::ClusterVersion;

use super::agent::Action;

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub struct Run {
    pub(super) action: Action,
    pub(super) started_unix_ms: u64,
    pub(super) steps: Vec<Step>,
    /// Why the run has stopped before its end.
    pub(super) error: Option<String>,
    /// The members that a rollback must change.
    pub(super) upgraded: BTreeSet<String>,
    /// A rollback is possible only while the cluster has this version.
    pub(super) cluster_version: ClusterVersion,
    /// Whether the last upgrade has reached every member. Reboots in between do not change that.
    #[serde(default)]
    pub(super) is_upgrade_complete: bool,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(super) struct Step {
    pub(super) kind: StepKind,
    /// Lets the member recognize a repeated request.
    pub(super) id: u64,
    pub(super) state: StepState,
    pub(super) detail: String,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(super) enum StepKind {
    /// The place of the backup, which is taken before the run starts.
    Backup(String),
    /// The node that gives up the active role.
    Switchover(String),
    Member(String),
}

#[derive(Clone, Copy, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum StepState {
    Waiting,
    Running,
    /// The verdict must be `protected` again.
    Checking,
    Done,
    Failed,
}

impl StepState {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Checking => "checking",
            Self::Done => "done",
            Self::Failed => "failed",
        }
    }
}

impl Run {
    pub(super) fn new(
        action: Action,
        kinds: Vec<StepKind>,
        before: Option<Self>,
        (cluster_version, unix_ms): (ClusterVersion, u64),
    ) -> Self {
        let step = |kind: StepKind| {
            let (state, detail) = match &kind {
                StepKind::Backup(place) => (StepState::Done, place.clone()),
                StepKind::Switchover(_) | StepKind::Member(_) => {
                    (StepState::Waiting, String::new())
                }
            };
            // JSON numbers are exact only up to 2^53.
            let id = rand::random::<u64>() >> 11;
            Step {
                kind,
                id,
                state,
                detail,
            }
        };
        Self {
            action,
            started_unix_ms: unix_ms,
            steps: kinds.into_iter().map(step).collect(),
            error: None,
            is_upgrade_complete: before.as_ref().is_some_and(|it| it.is_upgrade_complete),
            upgraded: before.map_or_default(|it| it.upgraded),
            cluster_version,
        }
    }

    /// The first step that is not done, unless the run has stopped.
    pub(super) fn current_step(&self) -> Option<&Step> {
        self.steps
            .iter()
            .find(|it| self.error.is_none() && it.state != StepState::Done)
    }

    pub(super) fn current_step_mut(&mut self) -> Option<&mut Step> {
        self.steps
            .iter_mut()
            .find(|it| self.error.is_none() && it.state != StepState::Done)
    }

    pub(super) fn is_running(&self) -> bool {
        self.current_step().is_some()
    }

    pub(super) fn state(&self) -> &'static str {
        match &self.error {
            Some(_) => "stopped",
            None if self.is_running() => "running",
            None => "done",
        }
    }

    pub(super) fn stop(&mut self, reason: String) {
        if let Some(step) = self.current_step_mut() {
            if step.state != StepState::Waiting {
                step.state = StepState::Failed;
            }
            self.error = Some(reason);
        }
    }

    /// Whether an upgrade of `member` must keep the package that an earlier attempt has saved for a rollback.
    pub(super) fn has_saved_package(&self, member: &str) -> bool {
        !self.is_upgrade_complete && self.upgraded.contains(member)
    }

    /// Records that the current step has changed `member`.
    pub(super) fn record_change(&mut self, member: &str) {
        match self.action {
            Action::Upgrade if self.is_upgrade_complete => {
                self.upgraded = [member.to_owned()].into();
            }
            Action::Upgrade => drop(self.upgraded.insert(member.to_owned())),
            Action::Rollback => drop(self.upgraded.remove(member)),
            Action::Reboot => return,
        }
        self.is_upgrade_complete = false;
    }

    pub(super) fn complete_step(&mut self) {
        self.current_step_mut()
            .into_iter()
            .for_each(|it| it.state = StepState::Done);
        self.is_upgrade_complete |= self.action == Action::Upgrade && !self.is_running();
    }

    /// Ends an upgrade whose first member has found no newer package, so that the role does not move for nothing.
    pub(super) fn end_if_nothing_is_new(&mut self) {
        if self.is_upgrade_complete || self.upgraded.is_empty() {
            self.steps.retain(|it| it.state != StepState::Waiting);
        }
    }
}
