//! Converts values for operator output: interface names, causes of role changes, durations, counters and
//! refusals.

use std::time::Duration;

use ha::timeline::Reason;
use ops::ApiError;
use types::{Giid, SwitchoverReason};
use vrrp::{Cause, GroupStatus, Transition};

use super::site::Site;

/// The operators' name of an interface; its number when the plan in force has none.
pub(crate) fn interface(data_plane: &forwarding::Handle, giid: Giid) -> String {
    let interfaces = data_plane.interfaces().list();
    let found = interfaces.iter().find(|interface| interface.giid == giid);
    found.map_or_else(
        || format!("giid {giid}"),
        |interface| interface.name.to_string(),
    )
}

/// Why a role moved.
pub(crate) fn cause(
    cause: Cause,
    site: &Site,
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

/// The same in one word; `None` where nobody had the role.
pub(crate) fn reason(transition: &Transition) -> Option<Reason> {
    Some(match transition.cause {
        _ if transition.dual_active.is_some() => Reason::SplitBrainResolved,
        Cause::Startup | Cause::NobodyElse | Cause::LinkRestored => return None,
        Cause::ActiveDownTimer if transition.last_heard_at.is_none() => return None,
        // Who stops in order has given the role away before.
        Cause::Shutdown => Reason::ProcessDead,
        Cause::PeerSilent | Cause::ActiveDownTimer | Cause::PeerReleased(None)
            if transition.is_peer_process_gone =>
        {
            Reason::ProcessDead
        }
        Cause::PeerSilent | Cause::ActiveDownTimer => Reason::NodeDead,
        Cause::PriorityZero | Cause::BetterRouter(_) | Cause::BetterPeer(_) => Reason::Priority,
        Cause::HigherEpoch(_) => Reason::SplitBrainResolved,
        Cause::LinkDown(_) | Cause::PeerReleased(None) => Reason::InterfaceDown,
        Cause::Release(parting) | Cause::PeerReleased(Some(parting)) => match parting {
            SwitchoverReason::Order
            | SwitchoverReason::Maintenance
            | SwitchoverReason::Drill
            | SwitchoverReason::Recall => Reason::Admin,
            SwitchoverReason::Stop => Reason::Upgrade,
            SwitchoverReason::OutOfReach if transition.is_link_lost => Reason::InterfaceDown,
            SwitchoverReason::OutOfReach | SwitchoverReason::Apart => Reason::PathDown,
            SwitchoverReason::Revert => Reason::Preempt,
        },
    })
}

/// Whole milliseconds, as replies and records have them.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Whole microseconds.
pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

pub(crate) fn refused(reason: &str) -> ApiError {
    ApiError::Refused {
        reason: reason.to_owned(),
    }
}

/// Counters of packets stay far below the 2^53 that a float holds exactly.
#[expect(
    clippy::cast_precision_loss,
    reason = "2^53 packets are years at any rate"
)]
pub(crate) const fn exact(count: u64) -> f64 {
    count as f64
}
