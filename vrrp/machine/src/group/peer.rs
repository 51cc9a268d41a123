//! The group's view of the peer node.

use std::net::IpAddr;

use types::{Instant, NodeId, PeerState};

use super::event::PeerClaim;
use crate::advert::{Advert, Priority};

/// Whether the peer is heard on at least one HA link.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Hearing {
    /// Not since the start.
    Never,
    /// Yes; this is what it said last.
    Audible(PeerClaim),
    /// Not any more; this is what it said last.
    Silent(PeerClaim),
}

/// The other node.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    /// The addresses its adverts come from.
    sources: Vec<IpAddr>,
    /// What the HA links say.
    pub(super) hearing: Hearing,
    /// Both of us are Active and we have said so.
    pub(super) in_conflict: bool,
    /// Since when the two do not hear each other both ways, or this node has the role if that came later. It ends when they do,
    /// and no more than one is Active.
    pub(super) apart_since: Option<Instant>,
}

impl Peer {
    pub(super) const fn new(sources: Vec<IpAddr>) -> Self {
        Self {
            sources,
            hearing: Hearing::Never,
            in_conflict: false,
            apart_since: Some(Instant::START),
        }
    }

    /// This node takes the role.
    pub(super) fn note_takeover(&mut self, now: Instant) {
        self.apart_since = self.apart_since.and(Some(now));
    }

    /// Adds addresses; old ones stay, since a late advert may still carry them.
    pub(super) fn learn(&mut self, sources: Vec<IpAddr>) {
        for source in sources {
            if !self.sources.contains(&source) {
                self.sources.push(source);
            }
        }
    }

    /// Whether an advert from `source` is the peer's and no third party's.
    pub(super) fn sends_from(&self, source: IpAddr) -> bool {
        self.sources.contains(&source)
    }

    /// An advert of the peer with the weight that it was given, if its heartbeats tell that: what it has lost of it is no
    /// reason to take over.
    pub(super) fn as_configured(&self, advert: Advert) -> Advert {
        match self.audible() {
            Some(PeerClaim { priority, lost, .. })
                if lost > 0
                    && advert.priority != Priority::RELEASE
                    && self.sends_from(advert.source) =>
            {
                Advert { priority, ..advert }
            }
            Some(_) | None => advert,
        }
    }

    /// What it says now; `None` when nobody hears it.
    pub(super) const fn audible(&self) -> Option<PeerClaim> {
        match self.hearing {
            Hearing::Audible(claim) => Some(claim),
            Hearing::Never | Hearing::Silent(_) => None,
        }
    }

    /// Whether heartbeats pass both ways.
    pub(super) fn is_in_touch(&self) -> bool {
        self.audible().is_some_and(|claim| claim.hears_us)
    }

    /// What it said last, heard or not.
    pub(super) const fn last_claim(&self) -> Option<PeerClaim> {
        match self.hearing {
            Hearing::Audible(claim) | Hearing::Silent(claim) => Some(claim),
            Hearing::Never => None,
        }
    }

    /// Its number, once it has spoken.
    pub(super) fn node(&self) -> Option<NodeId> {
        self.last_claim().map(|claim| claim.node)
    }

    /// Whether the last heartbeat said Active.
    pub(super) fn claimed_active(&self) -> bool {
        self.last_claim()
            .is_some_and(|claim| claim.state == PeerState::Active)
    }
}
