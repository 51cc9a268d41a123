//! Decides when this node may update the replicated copy of its learnt routes, and detects when the copy
//! lags.

use std::collections::VecDeque;
use std::time::Duration;

use fib::Fib;
use raft::{Health, MemberRole};
use types::Instant;

use super::RoutingContext;

/// A copy that has been no version of ours for so long is behind.
const LATE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Replica {
    /// What the cluster had is taken over: until then our table would take routes away from the other node.
    has_heard: bool,
    /// Checksums of our latest versions, with when each was ours last.
    versions: VecDeque<(u64, Instant)>,
    /// Since when the copy has been none of them.
    differs_since: Option<Instant>,
}

impl Replica {
    /// The agreed routes, once: as soon as this node knows what the cluster knows.
    pub(super) fn hear(&mut self, around: &RoutingContext) -> Option<Fib> {
        if self.has_heard {
            return None;
        }
        let status = around.state.status();
        let me = status.member(around.site.id);
        self.has_heard =
            status.health == Health::Ok && me.is_some_and(|me| me.role == MemberRole::Voter);
        self.has_heard.then(|| around.state.routes().fib)
    }

    /// What the cluster is to have of `learnt`.
    pub(super) fn offer(&mut self, learnt: &Fib, around: &RoutingContext) -> Option<Fib> {
        let now = around.clock.now();
        let ours = learnt.checksum();
        self.versions
            .retain(|(version, at)| *version != ours && now - *at < LATE);
        self.versions.push_back((ours, now));
        let agreed = around.state.routes().fib.checksum();
        if self.versions.iter().any(|(version, _)| *version == agreed) {
            self.differs_since = None;
        } else {
            self.differs_since.get_or_insert(now);
        }
        self.has_heard.then(|| learnt.clone())
    }

    pub(super) fn is_behind(&self, now: Instant) -> bool {
        self.differs_since.is_some_and(|since| now - since > LATE)
    }
}
