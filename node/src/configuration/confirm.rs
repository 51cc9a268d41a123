//! Rolls back a commit that was not confirmed in time.
//!
//! Both nodes try, because the commit may have isolated either of them. The control group accepts only one
//! rollback. The reconciler returns to the previous configuration without waiting for that.

use std::time::Duration;

use raft::Control;
use raft_state::{ConfirmationState, ControlCommand, ControlState};
use runtime::Clock;

use super::deadline::{Deadline, previous};
use super::running::RunningConfig;

/// Delay between attempts to propose the rollback.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Proposes a rollback whenever a commit's confirmation deadline passes. Runs until the control group stops.
pub(crate) async fn watch(control: Control, clock: Clock) {
    let mut committed = control.watch();
    let mut deadline = Deadline::resume(&control.state(), clock.unix_millis(), clock.now());
    loop {
        let state = committed.get_and_update();
        let ends_at = deadline.follow(&state, clock.now());
        if ends_at.is_some_and(|at| at <= clock.now())
            && let Some(command) = next_rollback_command(&state, clock.unix_millis())
            && let Err(error) = control.propose(command).await
        {
            tracing::debug!(%error, "cannot roll back the unconfirmed commit; retrying");
        }
        // Cancel safe: both branches only wait.
        tokio::select! {
            () = clock.wait_until(ends_at.map(|at| at.max(clock.now() + RETRY_INTERVAL))) => {}
            changed = committed.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

/// The message of the `unconfirmed-commit` alarm for `revision`, whose deadline is `until`.
pub(crate) fn alarm_message(running: &RunningConfig, revision: &str, until: &str) -> String {
    if running.reverted.is_none() {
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
            text: previous(state)?.text.clone(),
            author: format!("rollback of unconfirmed revision {}", revision.0),
            at_unix_ms: now_unix_ms,
        }),
        ConfirmationState::Confirmed => None,
    }
}
