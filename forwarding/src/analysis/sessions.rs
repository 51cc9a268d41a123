//! Predicts what a plan does to an existing session.

use types::SessionRecord;

use crate::model::plan::Topology;
use crate::model::routing::Routing;
use crate::pipeline::{Decider, Revalidated};

/// What a session loses by a new plan.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum SessionEffect {
    /// It ends, because policy refuses it.
    Denied,
    /// It ends, because its NAT address, NAT target or egress interface is no longer used.
    Retranslated,
    /// Its packets are dropped until it has a route again.
    Stalled,
}

/// The result of revalidating `session` under another plan; `None` if it continues. It must not be a session with a peer.
pub fn session_effect(
    topology: &Topology,
    routing: &Routing,
    session: &SessionRecord,
) -> Option<SessionEffect> {
    match (Decider { topology, routing }).revalidate(&session.into()) {
        Revalidated::Ended => Some(SessionEffect::Denied),
        Revalidated::Aborted => Some(SessionEffect::Retranslated),
        Revalidated::Rerouted(hops) if hops.forward.is_closed() => Some(SessionEffect::Stalled),
        Revalidated::Unchanged | Revalidated::Rerouted(_) | Revalidated::WaypointsChanged => None,
    }
}
