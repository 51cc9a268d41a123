//! Publishes routes to the workers and reads the FIB.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use fib::Fib;
use session::table::UplinkSample;
use types::Hop;

use crate::control::context::DataPlaneContext;
use crate::model::routing::{ProbeResult, ProbeTarget, Routing, UplinkTrial};

/// Publishes and reads the dynamic routing state.
#[derive(Clone, Copy)]
pub struct RoutesHandle<'a>(pub(super) &'a DataPlaneContext);

impl RoutesHandle<'_> {
    /// Replaces the routing state; existing sessions follow it. Returns the previous state. The caller should hold that
    /// until it has the last reference, so that no session processor has to free it.
    pub fn publish(self, routing: Routing) -> Arc<Routing> {
        let before = self.0.shared.routing.swap(Arc::new(routing));
        self.0.wake_workers();
        self.0.routing_changes.send(());
        before
    }

    /// Replaces the multicast FIB.
    pub fn publish_multicast(self, table: Arc<multicast::Table>) {
        self.0.shared.multicast.table.store(table);
    }

    /// The gateways in [`crate::NextHopLiveness::probed_gateways`] that no longer reply to ARP requests or neighbour
    /// solicitations.
    #[must_use]
    pub fn unresponsive_gateways(self) -> BTreeSet<Hop> {
        self.0.shared.unresponsive_gateways.lock().clone()
    }

    /// The probed gateways that answered their last probe.
    pub fn responsive_gateways(self) -> BTreeSet<Hop> {
        self.0.shared.responsive_gateways.lock().clone()
    }

    /// How long `gateway` took to answer its last ARP request or neighbour solicitation; `None` if it did not answer.
    pub fn gateway_round_trip(self, gateway: Hop) -> Option<std::time::Duration> {
        self.0
            .shared
            .gateway_round_trips
            .lock()
            .get(&gateway)
            .copied()
    }

    /// The latest result for each path probe target that this node can ping in its current role.
    pub fn probe_results(self) -> BTreeMap<ProbeTarget, ProbeResult> {
        self.0.shared.path_probes.lock().results()
    }

    /// The samples of the sessions on [`crate::NextHopLiveness::observed_uplinks`] since the last call.
    pub fn take_uplink_samples(self) -> VecDeque<UplinkSample> {
        std::mem::take(&mut self.0.shared.uplink_samples.lock())
    }

    /// Replaces the trials that wait for a session.
    pub fn set_uplink_trials(self, trials: Vec<UplinkTrial>) {
        self.0.shared.set_uplink_trials(trials);
    }

    /// The current FIBs: first the configured routes, then the dynamic ones.
    pub fn configured_and_dynamic_fibs(self) -> [Fib; 2] {
        let configured = Fib::clone(&self.0.running_plan.load().topology.plan.fib);
        [configured, self.0.shared.routing.load().fib.clone()]
    }
}
