//! The group's view of the peer node.

use std::net::IpAddr;

use types::{Instant, NodeId};

use super::event::HeartbeatState;
use crate::advert::{Advert, Priority};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum HeartbeatStatus {
    NeverReceived,
    /// Heartbeats are arriving; this is the latest one.
    Receiving(HeartbeatState),
    /// Heartbeats have timed out; this is the last one received.
    TimedOut(HeartbeatState),
}

#[derive(Clone, Debug)]
pub(super) struct PeerView {
    /// The source addresses of the peer's advertisements.
    sources: Vec<IpAddr>,
    pub(super) heartbeat_status: HeartbeatStatus,
    /// Whether both nodes are Active and this node has reported the conflict.
    pub(super) in_dual_active_conflict: bool,
    /// When two-way heartbeats stopped, or when this node became Active if that was later. Cleared once heartbeats pass
    /// both ways and at most one node is Active.
    pub(super) out_of_contact_since: Option<Instant>,
}

impl PeerView {
    pub(super) const fn new(sources: Vec<IpAddr>) -> Self {
        Self {
            sources,
            heartbeat_status: HeartbeatStatus::NeverReceived,
            in_dual_active_conflict: false,
            out_of_contact_since: Some(Instant::START),
        }
    }

    /// Records that this node became Active, which restarts a running out-of-contact period.
    pub(super) fn record_takeover(&mut self, now: Instant) {
        self.out_of_contact_since = self.out_of_contact_since.and(Some(now));
    }

    /// Adds advertisement source addresses. Old ones are kept, because a late advertisement may still use them.
    pub(super) fn add_advert_sources(&mut self, sources: Vec<IpAddr>) {
        for source in sources {
            if !self.sources.contains(&source) {
                self.sources.push(source);
            }
        }
    }

    /// Whether an advertisement from `source` belongs to the peer rather than a third-party router.
    pub(super) fn is_advert_source(&self, source: IpAddr) -> bool {
        self.sources.contains(&source)
    }

    /// Restores the configured priority, known from heartbeats, in an advertisement of the peer, so that its penalties
    /// do not trigger preemption. Without heartbeats, neither does the priority that stands for its standing.
    pub(super) fn advert_with_configured_priority(&self, advert: Advert) -> Advert {
        match self.current_heartbeat() {
            Some(HeartbeatState { priority, lost, .. })
                if lost > 0
                    && advert.priority != Priority::RELEASE_ACTIVE_ROLE
                    && self.is_advert_source(advert.source) =>
            {
                Advert { priority, ..advert }
            }
            None if [Priority::UNPROVEN, Priority::SERVING_ALONE].contains(&advert.priority)
                && self.is_advert_source(advert.source) =>
            {
                Advert {
                    priority: Priority::ADDRESS_OWNER,
                    ..advert
                }
            }
            Some(_) | None => advert,
        }
    }

    /// The peer's latest heartbeat; `None` unless heartbeats are arriving.
    pub(super) const fn current_heartbeat(&self) -> Option<HeartbeatState> {
        match self.heartbeat_status {
            HeartbeatStatus::Receiving(claim) => Some(claim),
            HeartbeatStatus::NeverReceived | HeartbeatStatus::TimedOut(_) => None,
        }
    }

    pub(super) fn has_two_way_heartbeats(&self) -> bool {
        self.current_heartbeat().is_some_and(|claim| claim.hears_us)
    }

    /// The peer's last heartbeat, even if heartbeats have timed out since.
    pub(super) const fn last_heartbeat(&self) -> Option<HeartbeatState> {
        match self.heartbeat_status {
            HeartbeatStatus::Receiving(claim) | HeartbeatStatus::TimedOut(claim) => Some(claim),
            HeartbeatStatus::NeverReceived => None,
        }
    }

    pub(super) fn node(&self) -> Option<NodeId> {
        self.last_heartbeat().map(|claim| claim.node)
    }
}
