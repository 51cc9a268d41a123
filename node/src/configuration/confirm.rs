//! Rolls back a commit that was not confirmed in time.
//!
//! Both nodes try, because the commit may have isolated either of them. The control group accepts only one
//! rollback. The reconciler returns to the previous configuration without waiting for that.

use std::time::Duration;

use raft::ControlGroupHandle;
use raft_state::{ConfirmationState, ControlCommand, ControlState};
use runtime::actor::Event;
use runtime::{Actor, Clock};
use types::Instant;

use super::deadline::{ConfirmationDeadline, previous_config};
use super::running::RunningConfig;
use crate::process::inputs::{InputChanged, WatchedInputs};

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
        if let Some(command) = next_rollback_command(&state, self.clock.unix_millis())
            && let Err(error) = self.control.propose(command).await
        {
            tracing::debug!(%error, "cannot roll back the unconfirmed commit; retrying");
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

fn next_rollback_command(state: &ControlState, now_unix_ms: u64) -> Option<ControlCommand> {
    let revision = state.revision();
    match state.confirmation_state()? {
        ConfirmationState::Pending { .. } => Some(ControlCommand::EndConfirmedCommit {
            revision,
            confirmed: false,
        }),
        ConfirmationState::Expired => Some(ControlCommand::SetConfig {
            base: revision,
            text: previous_config(state)?.text.clone(),
            author: format!("rollback of unconfirmed revision {}", revision.0),
            at_unix_ms: now_unix_ms,
        }),
        ConfirmationState::Confirmed => None,
    }
}
