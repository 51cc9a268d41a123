//! Remembers where a tunnel's packets without a session arrived, so that the replies leave the same way.

use std::net::IpAddr;
use std::time::Duration;

use ahash::HashMap;
use types::{FlowKey, Giid, Instant, SenderLimiter};

/// At the rate limit of an interface, this many flows take most of a second to arrive.
const FLOWS_PER_GENERATION: usize = 7_000;
/// WireGuard answers data after at most 10 s.
const LIFETIME: Duration = Duration::from_secs(30);

/// The interface and router address by which a remote end reaches a tunnel.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct LocalEnd {
    pub(crate) interface: Giid,
    pub(crate) address: IpAddr,
}

/// The latest arrivals, by the key of their replies. When the newer generation is full, it replaces the older one.
#[derive(Default)]
pub(crate) struct TunnelArrivals {
    newer: HashMap<FlowKey, (LocalEnd, Instant)>,
    older: HashMap<FlowKey, (LocalEnd, Instant)>,
    /// The rate limits for packets without a session, by outer link.
    pub(crate) limiters: HashMap<Giid, SenderLimiter>,
}

impl TunnelArrivals {
    pub(crate) fn insert(&mut self, outbound: FlowKey, end: LocalEnd, now: Instant) {
        if self.newer.len() >= FLOWS_PER_GENERATION {
            core::mem::swap(&mut self.newer, &mut self.older);
            self.newer.clear();
        }
        self.newer.insert(outbound, (end, now + LIFETIME));
    }

    pub(crate) fn get(&self, outbound: &FlowKey, now: Instant) -> Option<LocalEnd> {
        let (end, expiry) = self
            .newer
            .get(outbound)
            .or_else(|| self.older.get(outbound))?;
        (now < *expiry).then_some(*end)
    }

    pub(crate) fn remove(&mut self, outbound: &FlowKey) {
        self.newer.remove(outbound);
        self.older.remove(outbound);
    }
}
