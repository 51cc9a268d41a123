//! Probes the tie-breakers, and the peer on shared interfaces, while there is no quorum.
//!
//! Each probe has its own thread, so a silent target delays no other.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use runtime::Clock;
use tokio::task::JoinSet;
use types::{Instant, Name};

use crate::probe::ProbeDestination;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a probe reply stays valid. It spans two rounds, so that one lost reply is tolerated.
const PROBE_REPLY_LIFETIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum ProbeTarget {
    /// A tie-breaker host on which the quorum-loss policy relies.
    TieBreaker(IpAddr),
    /// The other node, on this device.
    Peer(Name),
}

#[derive(Default)]
pub(super) struct ProbeRunner {
    replied_at: BTreeMap<ProbeTarget, Instant>,
    last_round_at: Option<Instant>,
    pending: JoinSet<Option<ProbeTarget>>,
}

impl ProbeRunner {
    /// Collects the results of finished probes, and expires old replies.
    pub(super) fn collect_results(&mut self, now: Instant) {
        while let Some(result) = self.pending.try_join_next() {
            if let Ok(Some(target)) = result {
                self.replied_at.insert(target, now);
            }
        }
        self.replied_at
            .retain(|_, at| now - *at < PROBE_REPLY_LIFETIME);
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        let is_recent = |at: Instant| now - at < PROBE_INTERVAL;
        self.pending.is_empty() && !self.last_round_at.is_some_and(is_recent)
    }

    /// Starts a round of probes, each on its own blocking thread.
    pub(super) fn start_round(
        &mut self,
        round: Vec<(ProbeTarget, ProbeDestination)>,
        clock: Clock,
        now: Instant,
    ) {
        self.last_round_at = Some(now);
        for (target, destination) in round {
            self.pending
                .spawn_blocking(move || destination.probe_and_await_reply(clock).then_some(target));
        }
    }

    pub(super) fn has_tie_breaker_replied(&self, address: IpAddr) -> bool {
        self.replied_at
            .contains_key(&ProbeTarget::TieBreaker(address))
    }

    pub(super) fn devices_with_peer_reply(&self) -> impl Iterator<Item = &Name> {
        self.replied_at.keys().filter_map(|target| match target {
            ProbeTarget::Peer(device) => Some(device),
            ProbeTarget::TieBreaker(_) => None,
        })
    }
}
