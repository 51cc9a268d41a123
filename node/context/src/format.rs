//! Converts values for operator output: interface names, causes of role changes, durations, counters and
//! refusals.

use std::time::Duration;

use ha::timeline::FailoverReason;
use ops::ApiError;
use proto::ops::BfdSession;
use types::{Giid, SwitchoverReason};
use vrrp::{BfdStatus, GroupStatus, Transition, TransitionCause};

use crate::identity::NodeIdentity;

/// The configured name of an interface, or its global ID if the running plan lacks it.
pub fn interface_display_name(data_plane: &forwarding::Handle, giid: Giid) -> String {
    let name = data_plane.interfaces().name(giid);
    name.map_or_else(|| format!("giid {giid}"), |it| it.to_string())
}

/// Describes the cause of a role change, with node and interface names.
pub fn describe_transition_cause(
    cause: TransitionCause,
    site: &NodeIdentity,
    (status, data_plane): (&GroupStatus, &forwarding::Handle),
) -> String {
    match cause {
        TransitionCause::BetterPeer(node) => format!("node {} takes precedence", site.name(node)),
        TransitionCause::LinkDown(member) => {
            let member = status.members.get(usize::from(member.0));
            let name = member.map(|member| interface_display_name(data_plane, member.giid));
            let text = name.map(|name| format!("interface {name} went down"));
            text.unwrap_or_else(|| cause.to_string())
        }
        TransitionCause::PeerSilent if site.peer().is_none() => {
            "BFD of the other router stopped".to_owned()
        }
        TransitionCause::ActiveDownTimer if site.peer().is_none() && status.preempt => {
            "adverts of the active router stopped, or had a lower priority".to_owned()
        }
        TransitionCause::Startup
        | TransitionCause::Shutdown
        | TransitionCause::ActiveDownTimer
        | TransitionCause::NobodyElse
        | TransitionCause::PeerSilent
        | TransitionCause::PriorityZero
        | TransitionCause::PeerReleased(_)
        | TransitionCause::HigherEpoch(_)
        | TransitionCause::BetterRouter(_)
        | TransitionCause::LinkRestored
        | TransitionCause::Release(_) => cause.to_string(),
    }
}

/// Maps a role transition to its failover reason; `None` if no node was active before.
pub fn failover_reason(transition: &Transition) -> Option<FailoverReason> {
    Some(match transition.cause {
        _ if transition.dual_active.is_some() => FailoverReason::SplitBrainResolved,
        TransitionCause::Startup | TransitionCause::NobodyElse | TransitionCause::LinkRestored => {
            return None;
        }
        TransitionCause::ActiveDownTimer if transition.active_last_seen_at.is_none() => {
            return None;
        }
        // A graceful stop releases the role earlier, so this shutdown was abrupt.
        TransitionCause::Shutdown => FailoverReason::ProcessDead,
        TransitionCause::PeerSilent
        | TransitionCause::ActiveDownTimer
        | TransitionCause::PeerReleased(None)
            if transition.is_peer_process_gone =>
        {
            FailoverReason::ProcessDead
        }
        TransitionCause::PeerSilent | TransitionCause::ActiveDownTimer => FailoverReason::NodeDead,
        TransitionCause::PriorityZero
        | TransitionCause::BetterRouter(_)
        | TransitionCause::BetterPeer(_) => FailoverReason::Priority,
        TransitionCause::HigherEpoch(_) => FailoverReason::SplitBrainResolved,
        TransitionCause::LinkDown(_) | TransitionCause::PeerReleased(None) => {
            FailoverReason::InterfaceDown
        }
        TransitionCause::Release(switchover_reason)
        | TransitionCause::PeerReleased(Some(switchover_reason)) => match switchover_reason {
            SwitchoverReason::Order
            | SwitchoverReason::Maintenance
            | SwitchoverReason::Drill
            | SwitchoverReason::Recall => FailoverReason::Admin,
            SwitchoverReason::Stop => FailoverReason::Upgrade,
            SwitchoverReason::OutOfReach if transition.old_active_has_link_down => {
                FailoverReason::InterfaceDown
            }
            SwitchoverReason::OutOfReach | SwitchoverReason::Apart => FailoverReason::PathDown,
            SwitchoverReason::Revert => FailoverReason::Preempt,
        },
    })
}

/// Converts a duration to whole milliseconds, saturating at `u64::MAX`.
pub fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Converts a duration to whole microseconds, saturating at `u64::MAX`.
pub fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

pub fn refused(reason: &str) -> ApiError {
    ApiError::refused(reason)
}

pub const fn data_plane_stopped_error(_: forwarding::Stopped) -> ApiError {
    let subsystem = "data plane";
    ApiError::NotRunning { subsystem }
}

/// Converts a counter to `f64`. This is exact below 2^53, which packet counters do not reach.
#[expect(
    clippy::cast_precision_loss,
    reason = "2^53 packets are years at any rate"
)]
pub const fn count_to_f64(count: u64) -> f64 {
    count as f64
}

pub fn bfd_session_row(status: BfdStatus) -> BfdSession {
    BfdSession {
        state: status.state.to_string(),
        remote_state: status.remote_state.to_string(),
        diagnostic: u32::from(status.diagnostic.code()),
        tx_interval_us: status.tx_interval.map(micros),
        detection_time_us: status.detection_time.map(micros),
    }
}
