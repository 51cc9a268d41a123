//! How the other node comes by the role in a drill. Packets go on through this one until it has.

use std::time::Duration;

use types::{Giid, Instant, Parting};
use vrrp::{Cause, Handover, REHEARSAL};

use super::{NOTICED, Setback};
use crate::process::format;
use crate::roles::switchover::{Outcome, Role};

/// For the other node to take a role that is given or offered.
const PATIENCE: Duration = Duration::from_secs(3);

/// What is rehearsed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Rehearsal {
    /// The role is given.
    Switchover,
    /// This node says nothing any more.
    NodeFailure,
    /// It says that the link of this interface is down.
    LinkFailure(Giid),
}

impl Rehearsal {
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
    pub(super) async fn lend(self, role: &Role, to: &str) -> Result<Handover, Setback> {
        let begun = role.clock.now();
        let outcome = match self {
            Self::Switchover => role.hand_over_since(begun, Parting::Drill, PATIENCE).await,
            Self::NodeFailure => play_dead(role, begun, to).await?,
            Self::LinkFailure(interface) => role.feign_link_loss(interface, begun, PATIENCE).await,
        };
        let is_lent =
            role.redundancy.status().last_departure == Some(Cause::Release(Parting::Drill));
        match outcome {
            Outcome::Taken(_) if !is_lent => Err(Setback::CutShort(format!(
                "the role has gone to node {to} for another reason; see 'tandem show ha history'"
            ))),
            Outcome::Taken(handover) if !role.is_ours() => Ok(handover),
            Outcome::Taken(_) | Outcome::CameBack => Err(Setback::Failed(format!(
                "node {to} has not kept the role, and this one has it again; packets went on meanwhile"
            ))),
            Outcome::Overtaken => Err(Setback::CutShort(
                "this node stops, and the role went with it".to_owned(),
            )),
            Outcome::Open => Err(Setback::Failed(format!(
                "node {to} has not taken the role within {PATIENCE:?}; packets went on meanwhile"
            ))),
        }
    }
}

/// Never [`Outcome::Open`]: the error says more.
async fn play_dead(role: &Role, begun: Instant, to: &str) -> Result<Outcome, Setback> {
    let silence = role.redundancy.status().interval * REHEARSAL;
    match role.play_dead(begun, silence + NOTICED).await {
        (Outcome::Open, Duration::ZERO) => Err(Setback::CutShort(format!(
            "node {to} does not hear this one on the HA links, or has lost a link just now. See 'tandem show ha links' on both nodes"
        ))),
        (Outcome::Open, silent_for) if silent_for + NOTICED < silence => {
            Err(Setback::CutShort(format!(
                "after {silent_for:.0?} node {to} fell silent itself or lost a link, or another router spoke up. See 'tandem show ha'. \
             Packets went on meanwhile"
            )))
        }
        (Outcome::Open, _) => Err(Setback::Failed(format!(
            "this node said nothing for {silence:?}, and node {to} did not take over. See 'tandem show ha' and 'tandem show vrrp' \
             there: it may hear another active router. Packets went on meanwhile"
        ))),
        (ended @ (Outcome::Taken(_) | Outcome::CameBack | Outcome::Overtaken), _) => Ok(ended),
    }
}
