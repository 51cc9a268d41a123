//! Adds each protocol's convergence time after a takeover to the failover record in the control group.

use std::time::Duration;

use context::format::millis;
use context::roles::switchover::GroupRole;
use raft::ControlGroupHandle;
use raft_state::{ControlCommand, RoutingConvergence};
use routing::SweepCause;
use runtime::{Clock, Mailbox};

use super::StaleRouteSweepRecord;

/// Capacity of the queue of convergence records that wait for a quorum. Further records appear only in this node's log.
pub(super) const RECORD_QUEUE_CAPACITY: usize = 32;
const RECORD_RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Builds the routing convergence record from a sweep of stale routes; `None` if this node is not active for `role` or
/// the protocol was unconfigured.
pub(super) fn convergence_record_from_sweep(
    record: &StaleRouteSweepRecord,
    role: &GroupRole,
) -> Option<RoutingConvergence> {
    let sweep = &record.sweep;
    Some(RoutingConvergence {
        group: role.name.clone(),
        epoch: role.epoch_gate.active_epoch()?,
        protocol: sweep.origin.as_str().to_owned(),
        stale_hold_ms: millis(sweep.retention_time),
        unmet_conditions: match &sweep.cause {
            SweepCause::Converged => Vec::new(),
            SweepCause::HoldTimeExpired(awaited) => awaited.clone(),
            SweepCause::NotConfigured => return None,
        },
        routes_removed: sweep.routes_removed as u64,
        routes_kept: sweep.routes_kept as u64,
        neighbor_outage_ms: record.neighbor_outage_ms.clone(),
    })
}

/// Commits each queued convergence record to the control group, with retries, until the queue closes. Cancel safe.
pub(super) async fn commit_convergence_records(
    mut records: Mailbox<RoutingConvergence>,
    control: ControlGroupHandle,
    clock: Clock,
) {
    while let Some(record) = records.next().await {
        let command = ControlCommand::RecordConvergence(record);
        while let Err(error) = control.propose(command.clone()).await {
            tracing::debug!(%error, "cannot record routing convergence; retrying");
            let retry_at = clock.now() + RECORD_RETRY_INTERVAL;
            clock.wait_until(Some(retry_at)).await;
        }
    }
}
