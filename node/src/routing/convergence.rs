//! Adds each protocol's convergence time after a takeover to the failover record in the control group.

use std::time::Duration;

use raft::Control;
use raft_state::{ControlCommand, Convergence};
use routing::SweepCause;
use runtime::{Clock, Mailbox};

use super::Swept;
use crate::process::format::millis;
use crate::roles::switchover::Role;

/// Records that wait for a quorum; further ones are in the node's own log only.
pub(crate) const BOUND: usize = 32;
/// Between two attempts to have one agreed on.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// What there is to record of a sweep, while this node has `role`.
pub(super) fn of(Swept { sweep, away_ms, .. }: &Swept, role: &Role) -> Option<Convergence> {
    Some(Convergence {
        group: role.name.clone(),
        epoch: role.gate.role()?,
        protocol: sweep.origin.as_str().to_owned(),
        held_ms: millis(sweep.held_for),
        awaited: match &sweep.cause {
            SweepCause::Converged => Vec::new(),
            SweepCause::HoldTime(awaited) => awaited.clone(),
            SweepCause::NotConfigured => return None,
        },
        swept: sweep.swept as u64,
        kept: sweep.kept as u64,
        away_ms: away_ms.clone(),
    })
}

/// Until nobody has any more. May be dropped at any time.
pub(crate) async fn record(mut records: Mailbox<Convergence>, control: Control, clock: Clock) {
    while let Some(record) = records.next().await {
        let command = ControlCommand::RecordConvergence(record);
        while let Err(error) = control.propose(command.clone()).await {
            tracing::debug!(%error, "cannot record routing convergence; retrying");
            clock.wait_until(Some(clock.now() + RETRY_INTERVAL)).await;
        }
    }
}
