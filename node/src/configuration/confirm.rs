//! Rolls back a commit that was not confirmed in time.
//!
//! Both nodes try, because the commit may have isolated either of them. The control group accepts only one
//! rollback. The reconciler returns to the previous configuration without waiting for that.

use std::time::Duration;

use context::inputs::{InputChanged, WatchedInputs};
use context::running::{RunningConfig, previous_config};
use raft::ControlGroupHandle;
use raft_state::{CommitAnnotation, ConfirmationState, ControlCommand, ControlState};
use runtime::actor::Event;
use runtime::{Actor, Clock};
use types::{Instant, Revision};

use super::deadline::ConfirmationDeadline;
use super::rollback::rollback_text;

const ROLLBACK_RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Proposes a rollback when a commit's confirmation deadline passes.
pub(crate) struct ConfirmationTimer {
    control: ControlGroupHandle,
    clock: Clock,
    inputs: WatchedInputs,
    deadline: ConfirmationDeadline,
    rollback_at: Option<Instant>,
}

impl ConfirmationTimer {
    pub(crate) fn new(control: ControlGroupHandle, clock: Clock) -> Self {
        let state = control.state();
        Self {
            inputs: WatchedInputs::default().with(control.watch_committed_state()),
            deadline: ConfirmationDeadline::resume(&state, clock.unix_millis(), clock.now()),
            rollback_at: None,
            control,
            clock,
        }
    }
}

impl Actor for ConfirmationTimer {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        self.rollback_at
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        let state = self.control.state();
        self.rollback_at = self.deadline.update(&state, now);
        if self.rollback_at.is_none_or(|at| now < at) {
            return;
        }
        let unix_ms = self.clock.unix_millis();
        let commands = runtime::blocking::run_memory_intensive(move || {
            next_rollback_commands(&state, unix_ms)
        });
        for command in commands.await.unwrap_or_default() {
            if let Err(error) = self.control.propose(command).await {
                tracing::debug!(%error, "cannot roll back the unconfirmed commit; retrying");
                break;
            }
        }
        self.rollback_at = Some(self.clock.now() + ROLLBACK_RETRY_INTERVAL);
    }
}

/// The message of the `unconfirmed-commit` alarm for `revision`, whose deadline is `until`.
pub(crate) fn alarm_message(running: &RunningConfig, revision: &str, until: &str) -> String {
    if running.locally_rolled_back_revision.is_none() {
        return format!("revision {revision} is rolled back {until} unless it is confirmed");
    }
    format!(
        "revision {revision} was not confirmed in time; this node runs revision {}, and the rollback awaits a quorum",
        running.revision.0
    )
}

fn next_rollback_commands(state: &ControlState, at_unix_ms: u64) -> Vec<ControlCommand> {
    let revision = state.revision();
    let previous = match (state.confirmation_state(), previous_config(state)) {
        (Some(ConfirmationState::Pending { .. }), _) => {
            return vec![ControlCommand::EndConfirmedCommit {
                revision,
                confirmed: false,
            }];
        }
        (Some(ConfirmationState::Expired), Some(previous)) => previous,
        (Some(ConfirmationState::Expired | ConfirmationState::Confirmed) | None, _) => {
            return Vec::new();
        }
    };
    let rollback = rollback_text(state, revision, previous);
    let author = format!("rollback of unconfirmed revision {}", revision.0);
    let annotation = (!rollback.kept.is_empty()).then(|| {
        let mut comment = rollback.kept.join("; ");
        if comment.len() > CommitAnnotation::MAX_COMMENT_BYTES {
            comment = format!("{} revoked credentials stay revoked", rollback.kept.len());
        }
        ControlCommand::AnnotateCommit(CommitAnnotation {
            revision: Revision(revision.0.saturating_add(1)),
            author: author.clone(),
            at_unix_ms,
            comment,
            confirmation: None,
        })
    });
    let commit = ControlCommand::SetConfig {
        base: revision,
        text: rollback.text,
        author,
        at_unix_ms,
    };
    annotation.into_iter().chain([commit]).collect()
}
