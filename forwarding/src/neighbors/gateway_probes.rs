//! Counts unanswered ARP requests and neighbour solicitations to configured gateways.
//!
//! Neighbour unreachability detection takes up to 36 s and stops when traffic moves away, so gateways have their own probes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use types::{Hop, Instant, Prober};

/// The number of unanswered probes after which a gateway counts as unresponsive.
const MAX_MISSED_PROBES: u8 = 5;

#[derive(Default)]
pub(crate) struct GatewayProbes(BTreeMap<Hop, Prober>);

impl GatewayProbes {
    pub(crate) fn record_reply(&mut self, gateway: Hop, now: Instant) {
        if let Some(prober) = self.0.get_mut(&gateway) {
            prober.on_reply(Prober::NO_SEQUENCE_NUMBER, now);
        }
    }

    /// The gateways that answered the last round of probes.
    pub(crate) fn responsive_gateways(&self) -> BTreeSet<Hop> {
        let answering = self.0.iter().filter(|(_, it)| !it.has_pending_probe());
        answering.map(|(hop, _)| *hop).collect()
    }

    /// The round-trip time of each gateway that answered the last round of probes.
    pub(crate) fn round_trips(&self) -> BTreeMap<Hop, Duration> {
        let answering = self.0.iter().filter(|(_, it)| !it.has_pending_probe());
        answering
            .filter_map(|(hop, it)| Some((*hop, it.stats().round_trip?)))
            .collect()
    }

    /// Whether `gateway` answered its last probe.
    pub(crate) fn is_answering(&self, gateway: Hop) -> bool {
        !self.0.get(&gateway).is_some_and(Prober::has_pending_probe)
    }

    /// Records that a probe was sent to each gateway in `probed`, removes all other gateways, and returns the
    /// unresponsive ones.
    pub(crate) fn record_probes_sent(&mut self, probed: &[Hop], now: Instant) -> BTreeSet<Hop> {
        let mut known = std::mem::take(&mut self.0);
        for hop in probed {
            let mut state = known.remove(hop).unwrap_or_default();
            state.on_sent(Prober::NO_SEQUENCE_NUMBER, now);
            self.0.entry(*hop).or_insert(state);
        }
        let probers = self.0.iter();
        let silent = probers.filter(|(_, it)| it.stats().consecutive_misses >= MAX_MISSED_PROBES);
        silent.map(|(hop, _)| *hop).collect()
    }
}
