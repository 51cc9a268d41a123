//! Adds each protocol's convergence time after a takeover to the failover record in the control group.

use std::time::Duration;

use raft::Control;
use raft_state::{ControlCommand, Convergence};
use routing::SweepCause;
use runtime::{Clock, Mailbox};

use super::SweepRecord;
use crate::process::format::millis;
use crate::roles::switchover::Role;

/// Capacity of the queue of convergence records that wait for a quorum. Further records appear only in this node's log.
pub(super) const RECORD_QUEUE_CAPACITY: usize = 32;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Builds the convergence record of a sweep; `None` if this node is not active for `role` or the protocol was
/// unconfigured.
pub(super) fn from_sweep(
    SweepRecord { sweep, away_ms, .. }: &SweepRecord,
    role: &Role,
) -> Option<Convergence> {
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
        neighbor_outage_ms: away_ms.clone(),
    })
}

/// Commits each queued record, with retries, until the queue closes. Cancel safe.
pub(super) async fn record(mut records: Mailbox<Convergence>, control: Control, clock: Clock) {
    while let Some(record) = records.next().await {
        let command = ControlCommand::RecordConvergence(record);
        while let Err(error) = control.propose(command.clone()).await {
            tracing::debug!(%error, "cannot record routing convergence; retrying");
            clock.wait_until(Some(clock.now() + RETRY_INTERVAL)).await;
        }
    }
}
