//! Counts unanswered ARP requests and neighbour solicitations to configured gateways.
//!
//! Neighbour unreachability detection takes up to 36 s and stops when traffic moves away, so gateways have their own probes.

use std::collections::{BTreeMap, BTreeSet};

use types::{Hop, Instant, Prober};

/// Unanswered probes after which a gateway is silent.
const MISSES: u8 = 5;

/// The state of each probed gateway.
#[derive(Default)]
pub(crate) struct GatewayProbes(BTreeMap<Hop, Prober>);

impl GatewayProbes {
    pub(crate) fn answered(&mut self, gateway: Hop, now: Instant) {
        if let Some(prober) = self.0.get_mut(&gateway) {
            prober.on_reply(Prober::UNNUMBERED, now);
        }
    }

    /// The gateways that answered the last round of probes.
    pub(crate) fn answering(&self) -> BTreeSet<Hop> {
        let answering = self.0.iter().filter(|(_, it)| !it.is_waiting());
        answering.map(|(hop, _)| *hop).collect()
    }

    /// Whether `gateway` answered its last probe.
    pub(crate) fn is_answering(&self, gateway: Hop) -> bool {
        !self.0.get(&gateway).is_some_and(Prober::is_waiting)
    }

    /// Records one round of probes, forgets other gateways, and returns the silent ones.
    pub(crate) fn sent(&mut self, probed: &[Hop], now: Instant) -> BTreeSet<Hop> {
        let mut known = std::mem::take(&mut self.0);
        for hop in probed {
            let mut state = known.remove(hop).unwrap_or_default();
            state.on_sent(Prober::UNNUMBERED, now);
            self.0.entry(*hop).or_insert(state);
        }
        let silent = self.0.iter().filter(|(_, it)| it.stats().misses >= MISSES);
        silent.map(|(hop, _)| *hop).collect()
    }
}
