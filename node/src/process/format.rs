//! Converts values for operator output: interface names, causes of role changes, durations, counters and
//! refusals.

use std::time::Duration;

use ha::timeline::FailoverReason;
use ops::ApiError;
use types::{Giid, SwitchoverReason};
use vrrp::{Cause, GroupStatus, Transition};

use super::site::NodeIdentity;

/// The configured name of an interface, or its global ID if the running plan lacks it.
pub(crate) fn interface(data_plane: &forwarding::Handle, giid: Giid) -> String {
    let interfaces = data_plane.interfaces().list();
    let found = interfaces.iter().find(|interface| interface.giid == giid);
    found.map_or_else(|| format!("giid {giid}"), |it| it.name.to_string())
}

/// Describes the cause of a role change, with node and interface names.
pub(crate) fn cause(
    cause: Cause,
    site: &NodeIdentity,
    (status, data_plane): (&GroupStatus, &forwarding::Handle),
) -> String {
    match cause {
        Cause::BetterPeer(node) => format!("node {} takes precedence", site.name(node)),
        Cause::LinkDown(member) => {
            let member = status.members.get(usize::from(member.0));
            let name = member.map(|member| interface(data_plane, member.giid));
            name.map_or_else(
                || cause.to_string(),
                |name| format!("interface {name} went down"),
            )
        }
        Cause::PeerSilent if site.peer().is_none() => "BFD of the other router stopped".to_owned(),
        Cause::ActiveDownTimer if site.peer().is_none() && status.preempt => {
            "adverts of the active router stopped, or had a lower priority".to_owned()
        }
        Cause::Startup
        | Cause::Shutdown
        | Cause::ActiveDownTimer
        | Cause::NobodyElse
        | Cause::PeerSilent
        | Cause::PriorityZero
        | Cause::PeerReleased(_)
        | Cause::HigherEpoch(_)
        | Cause::BetterRouter(_)
        | Cause::LinkRestored
        | Cause::Release(_) => cause.to_string(),
    }
}

/// Maps a role transition to its failover reason; `None` if no node was active before.
pub(crate) fn reason(transition: &Transition) -> Option<FailoverReason> {
    Some(match transition.cause {
        _ if transition.dual_active.is_some() => FailoverReason::SplitBrainResolved,
        Cause::Startup | Cause::NobodyElse | Cause::LinkRestored => return None,
        Cause::ActiveDownTimer if transition.last_seen_at.is_none() => return None,
        // A graceful stop releases the role earlier, so this shutdown was abrupt.
        Cause::Shutdown => FailoverReason::ProcessDead,
        Cause::PeerSilent | Cause::ActiveDownTimer | Cause::PeerReleased(None)
            if transition.is_peer_process_gone =>
        {
            FailoverReason::ProcessDead
        }
        Cause::PeerSilent | Cause::ActiveDownTimer => FailoverReason::NodeDead,
        Cause::PriorityZero | Cause::BetterRouter(_) | Cause::BetterPeer(_) => {
            FailoverReason::Priority
        }
        Cause::HigherEpoch(_) => FailoverReason::SplitBrainResolved,
        Cause::LinkDown(_) | Cause::PeerReleased(None) => FailoverReason::InterfaceDown,
        Cause::Release(switchover_reason) | Cause::PeerReleased(Some(switchover_reason)) => {
            match switchover_reason {
                SwitchoverReason::Order
                | SwitchoverReason::Maintenance
                | SwitchoverReason::Drill
                | SwitchoverReason::Recall => FailoverReason::Admin,
                SwitchoverReason::Stop => FailoverReason::Upgrade,
                SwitchoverReason::OutOfReach if transition.is_link_lost => {
                    FailoverReason::InterfaceDown
                }
                SwitchoverReason::OutOfReach | SwitchoverReason::Apart => FailoverReason::PathDown,
                SwitchoverReason::Revert => FailoverReason::Preempt,
            }
        }
    })
}

/// Converts to whole milliseconds, saturating at `u64::MAX`.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Converts to whole microseconds, saturating at `u64::MAX`.
pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) fn refused(reason: &str) -> ApiError {
    ApiError::Refused {
        reason: reason.to_owned(),
    }
}

/// Converts a counter to `f64`. This is exact below 2^53, which packet counters do not reach.
#[expect(
    clippy::cast_precision_loss,
    reason = "2^53 packets are years at any rate"
)]
pub(crate) const fn count_to_f64(count: u64) -> f64 {
    count as f64
}
