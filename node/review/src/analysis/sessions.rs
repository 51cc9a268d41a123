//! Predicts what a plan does to an existing session.

use forwarding::Routing;
use forwarding::decision::{ForwardingDecider, RevalidationResult};
use forwarding::model::plan::Topology;
use types::SessionRecord;

/// How a new configuration disrupts an existing session.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum SessionDisruption {
    /// The session ends, because the new policy denies it.
    Denied,
    /// The session ends, because its NAT address, NAT target or egress interface is no longer used.
    NatChanged,
    /// The session's packets are dropped until it has a route again.
    Stalled,
}

/// Predicts how `topology` and `routing` would disrupt `session`; `None` if it continues. It must not be a session with
/// an SVR peer.
pub fn predict_session_disruption(
    topology: &Topology,
    routing: &Routing,
    neighbors: &forwarding::NeighborMap,
    session: &SessionRecord,
) -> Option<SessionDisruption> {
    let decider = ForwardingDecider::offline(topology, routing).with_neighbors(neighbors);
    match decider.revalidate_record(session) {
        RevalidationResult::Ended => Some(SessionDisruption::Denied),
        RevalidationResult::Aborted(_) => Some(SessionDisruption::NatChanged),
        RevalidationResult::Rerouted(hops) if hops.forward.is_awaiting_route() => {
            Some(SessionDisruption::Stalled)
        }
        RevalidationResult::Unchanged
        | RevalidationResult::Rerouted(_)
        | RevalidationResult::WaypointsChanged => None,
    }
}
