//! Moves the role to the peer by a switchover or a simulated failure. This node forwards until the peer is
//! active.

use std::time::Duration;

use types::{Giid, Instant, SwitchoverReason};
use vrrp::{Cause, Handover, REHEARSAL};

use super::{DrillError, NOTICED};
use crate::process::format;
use crate::roles::switchover::{Outcome, Role};

/// For the other node to take a role that is given or offered.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(3);

/// The event that a drill simulates.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scenario {
    /// The role is given.
    Switchover,
    /// This node says nothing any more.
    NodeFailure,
    /// It says that the link of this interface is down.
    LinkFailure(Giid),
}

impl Scenario {
    /// As an operator has ordered it.
    pub(super) fn words(self, data_plane: &forwarding::Handle) -> String {
        match self {
            Self::Switchover => "switchover".to_owned(),
            Self::NodeFailure => "node".to_owned(),
            Self::LinkFailure(interface) => {
                format!("link {}", format::interface(data_plane, interface))
            }
        }
    }

    /// Until node `to` has the role.
    pub(super) async fn lend(self, role: &Role, to: &str) -> Result<Handover, DrillError> {
        let begun = role.clock.now();
        let outcome = match self {
            Self::Switchover => {
                role.hand_over_since(begun, SwitchoverReason::Drill, SWITCHOVER_TIMEOUT)
                    .await
            }
            Self::NodeFailure => play_dead(role, begun, to).await?,
            Self::LinkFailure(interface) => {
                role.feign_link_loss(interface, begun, SWITCHOVER_TIMEOUT)
                    .await
            }
        };
        let is_lent = role.redundancy.status().last_departure
            == Some(Cause::Release(SwitchoverReason::Drill));
        match outcome {
            Outcome::Taken(_) if !is_lent => Err(DrillError::CutShort(format!(
                "the role has gone to node {to} for another reason; see 'tandem show ha history'"
            ))),
            Outcome::Taken(handover) if !role.is_ours() => Ok(handover),
            Outcome::Taken(_) | Outcome::CameBack => Err(DrillError::Failed(format!(
                "node {to} did not stay active, and this node is active again; forwarding continued"
            ))),
            Outcome::Overtaken => Err(DrillError::CutShort(
                "this node is shutting down and has released the role".to_owned(),
            )),
            Outcome::Open => Err(DrillError::Failed(format!(
                "node {to} has not taken the role within {SWITCHOVER_TIMEOUT:?}; forwarding continued"
            ))),
        }
    }
}

/// Never [`Outcome::Open`]: the error says more.
async fn play_dead(role: &Role, begun: Instant, to: &str) -> Result<Outcome, DrillError> {
    let silence = role.redundancy.status().interval * REHEARSAL;
    match role.play_dead(begun, silence + NOTICED).await {
        (Outcome::Open, Duration::ZERO) => Err(DrillError::CutShort(format!(
            "node {to} receives no heartbeats from this node on the HA links, or has lost a link just now. See \
             'tandem show ha links' on both nodes"
        ))),
        (Outcome::Open, silent_for) if silent_for + NOTICED < silence => {
            Err(DrillError::CutShort(format!(
                "after {silent_for:.0?} node {to} stopped responding or lost a link, or another router advertised. \
                 See 'tandem show ha'. Forwarding continued"
            )))
        }
        (Outcome::Open, _) => Err(DrillError::Failed(format!(
            "this node was silent for {silence:?}, and node {to} did not take over. See 'tandem show ha' and \
             'tandem show vrrp' there: it may receive advertisements from another active router. Forwarding \
             continued"
        ))),
        (ended @ (Outcome::Taken(_) | Outcome::CameBack | Outcome::Overtaken), _) => Ok(ended),
    }
}
