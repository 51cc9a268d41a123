//! Counts unanswered ARP requests and neighbour solicitations to configured gateways.
//!
//! Neighbour unreachability detection takes up to 36 s and stops when traffic moves away, so gateways have their own probes.

use std::collections::{BTreeMap, BTreeSet};

use types::Hop;

/// Unanswered probes after which a gateway is silent.
const MISSES: u8 = 5;

/// Probes sent to each gateway since its last reply.
#[derive(Default)]
pub(crate) struct GatewayProbes(BTreeMap<Hop, u8>);

impl GatewayProbes {
    pub(crate) fn answered(&mut self, gateway: Hop) {
        if let Some(sent) = self.0.get_mut(&gateway) {
            *sent = 0;
        }
    }

    /// The gateways that answered the last round of probes.
    pub(crate) fn answering(&self) -> BTreeSet<Hop> {
        self.0
            .iter()
            .filter(|(_, sent)| **sent == 0)
            .map(|(hop, _)| *hop)
            .collect()
    }

    /// Whether `gateway` answered its last probe.
    pub(crate) fn is_answering(&self, gateway: Hop) -> bool {
        self.0.get(&gateway).is_none_or(|sent| *sent == 0)
    }

    /// Records one round of probes, forgets other gateways, and returns the silent ones.
    pub(crate) fn sent(&mut self, probed: &[Hop]) -> BTreeSet<Hop> {
        let count = |hop: &Hop| (*hop, self.0.get(hop).map_or(1, |it| it.saturating_add(1)));
        self.0 = probed.iter().map(count).collect();
        let silent = self.0.iter().filter(|(_, sent)| **sent > MISSES);
        silent.map(|(hop, _)| *hop).collect()
    }
}
