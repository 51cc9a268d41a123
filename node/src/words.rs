//! What operators read about the role's moves: nodes and interfaces by their names, where machines have numbers.

use std::time::Duration;

use types::Giid;
use vrrp::{Cause, GroupStatus};

use crate::site::Site;

/// The operators' name of an interface; its number when the plan in force has none.
pub(crate) fn interface(data_plane: &forwarding::Handle, giid: Giid) -> String {
    let interfaces = data_plane.interfaces();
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
        Cause::BetterPeer(node) => format!("node {} is better", site.name(node)),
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

/// Whole milliseconds, as replies and records have them.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Whole microseconds.
pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
