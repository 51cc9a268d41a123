//! Predicts what a plan does to an existing session.

use types::SessionRecord;

use crate::model::plan::Topology;
use crate::model::routing::Routing;
use crate::pipeline::{Decider, RevalidationResult};

/// How a new configuration disrupts an existing session.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum SessionEffect {
    /// The session ends, because the new policy denies it.
    Denied,
    /// The session ends, because its NAT address, NAT target or egress interface is no longer used.
    NatChanged,
    /// The session's packets are dropped until it has a route again.
    Stalled,
}

/// Predicts how `topology` and `routing` would disrupt `session`; `None` if it continues. It must not be a session with
/// an SVR peer.
pub fn session_effect(
    topology: &Topology,
    routing: &Routing,
    session: &SessionRecord,
) -> Option<SessionEffect> {
    match (Decider { topology, routing }).revalidate(&session.into()) {
        RevalidationResult::Ended => Some(SessionEffect::Denied),
        RevalidationResult::Aborted => Some(SessionEffect::NatChanged),
        RevalidationResult::Rerouted(hops) if hops.forward.is_unrouted() => {
            Some(SessionEffect::Stalled)
        }
        RevalidationResult::Unchanged
        | RevalidationResult::Rerouted(_)
        | RevalidationResult::WaypointsChanged => None,
    }
}
