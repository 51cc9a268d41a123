//! Rolls back a commit that was not confirmed in time.
//!
//! Both nodes try, because the commit may have isolated either of them. The control group accepts only one
//! rollback.

use std::time::Duration;

use raft::Control;
use raft_state::{ControlCommand, ControlState, Trial};
use runtime::Clock;
use types::Revision;

/// Between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Watches for as long as the control group runs.
pub(crate) async fn watch(control: Control, clock: Clock) {
    let mut agreed = control.watch();
    loop {
        let state = agreed.borrow_and_update().clone();
        let is_on_trial = matches!(state.trial(), Some(Trial::Open { .. } | Trial::Lapsed));
        if let Some(command) = due(&state, clock.unix_millis())
            && let Err(error) = control.propose(command).await
        {
            tracing::debug!(%error, "cannot roll back the unconfirmed commit; retrying");
        }
        // Cancel safe: both only wait.
        tokio::select! {
            () = clock.wait_until(is_on_trial.then(|| clock.now() + RETRY_INTERVAL)) => {}
            news = agreed.changed() => {
                if news.is_err() {
                    return;
                }
            }
        }
    }
}

fn due(state: &ControlState, now_unix_ms: u64) -> Option<ControlCommand> {
    let revision = state.revision();
    match state.trial()? {
        Trial::Open { until_unix_ms } if until_unix_ms <= now_unix_ms => {
            Some(ControlCommand::EndTrial {
                revision,
                confirmed: false,
            })
        }
        Trial::Lapsed => Some(ControlCommand::SetConfig {
            base: revision,
            text: state
                .history()
                .get(Revision(revision.0.checked_sub(1)?))?
                .text
                .clone(),
            author: format!("rollback of unconfirmed revision {}", revision.0),
            at_unix_ms: now_unix_ms,
        }),
        Trial::Open { .. } | Trial::Confirmed => None,
    }
}
