//! Publishes routes to the workers and reads the FIB.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fib::Fib;
use types::Hop;

use crate::control::context::Context;
use crate::model::routing::{ProbeResult, ProbeTarget, Routing};

/// Publishes and reads the dynamic routing state.
#[derive(Clone, Copy)]
pub struct RoutesHandle<'a>(pub(super) &'a Context);

impl RoutesHandle<'_> {
    /// Puts a version in force; known sessions follow it. Gives the one before: who keeps that until nobody else does spares
    /// the session processors the work of freeing it.
    pub fn publish(self, routing: Routing) -> Arc<Routing> {
        let before = self.0.shared.routing.swap(Arc::new(routing));
        for worker in &self.0.pool.load().workers {
            worker.peer.waker.wake();
        }
        before
    }

    /// Replaces the multicast FIB.
    pub fn publish_multicast(self, table: Arc<multicast::Table>) {
        self.0.shared.multicast.table.store(table);
    }

    /// Those of [`NextHops::probed`](crate::NextHops::probed) that have stopped answering ARP or neighbour solicitations.
    #[must_use]
    pub fn silent_gateways(self) -> BTreeSet<Hop> {
        self.0.shared.silent_gateways.lock().clone()
    }

    /// The probed gateways that answered their last probe.
    pub fn answering_gateways(self) -> BTreeSet<Hop> {
        self.0.shared.answering_gateways.lock().clone()
    }

    /// The results for those probe targets that this node can ping in its current role.
    pub fn probe_results(self) -> BTreeMap<ProbeTarget, ProbeResult> {
        self.0.shared.path_probes.lock().results()
    }

    /// The routes in force: those of the plan, and those of the moment.
    pub fn fib(self) -> [Fib; 2] {
        let configured = Fib::clone(&self.0.live.load().topology.plan.fib);
        [configured, self.0.shared.routing.load().fib.clone()]
    }
}
