//! Moves the role to the peer by a switchover or a simulated failure. This node forwards until the peer is
//! active.

use std::time::Duration;

use context::format;
use context::roles::switchover::{GroupRole, SWITCHOVER_TIMEOUT, SwitchoverOutcome};
use types::{Giid, Instant, SwitchoverReason};
use vrrp::{Handover, MAX_SIMULATED_FAILURE_ADVERT_INTERVALS, TransitionCause};

use super::{DrillError, PEER_ROLE_DETECTION_DELAY};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum DrillScenario {
    Switchover,
    /// A simulated node failure: this node stops sending heartbeats and advertisements.
    NodeFailure,
    /// A simulated link failure: this node reports the link of this interface as down.
    LinkFailure(Giid),
}

impl DrillScenario {
    /// The drill scenario's name as an operator would type it, such as `link wan`.
    pub(super) fn label(self, data_plane: &forwarding::Handle) -> String {
        match self {
            Self::Switchover => "switchover".to_owned(),
            Self::NodeFailure => "node".to_owned(),
            Self::LinkFailure(interface) => {
                let name = format::interface_display_name(data_plane, interface);
                format!("link {name}")
            }
        }
    }

    /// Starts the switchover or simulated failure, and waits until node `to` is active.
    pub(super) async fn trigger(self, role: &GroupRole, to: &str) -> Result<Handover, DrillError> {
        let started_at = role.clock.now();
        let outcome = match self {
            Self::Switchover => {
                role.release_role_and_wait(started_at, SwitchoverReason::Drill, SWITCHOVER_TIMEOUT)
                    .await
            }
            Self::NodeFailure => simulate_node_failure(role, started_at, to).await?,
            Self::LinkFailure(interface) => {
                role.vrrp_handle.simulate_link_failure(interface);
                role.wait_for_outcome(started_at, SWITCHOVER_TIMEOUT, |_| true)
                    .await
            }
        };
        let is_lent = role.vrrp_handle.status().last_step_down_cause
            == Some(TransitionCause::Release(SwitchoverReason::Drill));
        match outcome {
            SwitchoverOutcome::Taken(_) if !is_lent => Err(DrillError::Interrupted(format!(
                "the role has gone to node {to} for another reason; see 'tandem show ha history'"
            ))),
            SwitchoverOutcome::Taken(handover) if !role.is_active() => Ok(handover),
            SwitchoverOutcome::Taken(_) | SwitchoverOutcome::Returned => {
                Err(DrillError::Failed(format!(
                    "node {to} did not stay active, and this node is active again; forwarding continued"
                )))
            }
            SwitchoverOutcome::ShuttingDown => Err(DrillError::Interrupted(
                "this node is shutting down and has released the role".to_owned(),
            )),
            SwitchoverOutcome::Pending => Err(DrillError::Failed(format!(
                "node {to} has not taken the role within {SWITCHOVER_TIMEOUT:?}; forwarding continued"
            ))),
        }
    }
}

/// Simulates a node failure. Returns a descriptive error instead of [`SwitchoverOutcome::Pending`] if the peer does not
/// take over.
async fn simulate_node_failure(
    role: &GroupRole,
    started_at: Instant,
    to: &str,
) -> Result<SwitchoverOutcome, DrillError> {
    let silence =
        role.vrrp_handle.status().advert_interval * MAX_SIMULATED_FAILURE_ADVERT_INTERVALS;
    let timeout = silence + PEER_ROLE_DETECTION_DELAY;
    match role.simulate_node_failure(started_at, timeout).await {
        (SwitchoverOutcome::Pending, Duration::ZERO) => Err(DrillError::Interrupted(format!(
            "node {to} receives no heartbeats from this node on the HA links, or has lost a link just now. See \
             'tandem show ha links' on both nodes"
        ))),
        (SwitchoverOutcome::Pending, silent_for)
            if silent_for + PEER_ROLE_DETECTION_DELAY < silence =>
        {
            Err(DrillError::Interrupted(format!(
                "after {silent_for:.0?} node {to} stopped responding or lost a link, or another router advertised. \
                 See 'tandem show ha'. Forwarding continued"
            )))
        }
        (SwitchoverOutcome::Pending, _) => Err(DrillError::Failed(format!(
            "this node was silent for {silence:?}, and node {to} did not take over. See 'tandem show ha' and \
             'tandem show vrrp' there: it may receive advertisements from another active router. Forwarding \
             continued"
        ))),
        (ended, _) => Ok(ended),
    }
}
