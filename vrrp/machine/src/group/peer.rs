//! What the group knows about the other node of its pair.

use core::time::Duration;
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
    /// Its adverts while we are Active and its heartbeats are silent.
    rival: Option<Rival>,
    /// When such an advert last was the worse one.
    pub(super) beaten_at: Option<Instant>,
    /// When it is told a second time that the role stays here.
    pub(super) reminder: Option<Instant>,
}

/// A row of adverts of an Active peer whose epoch is unknown.
#[derive(Clone, Copy, Debug)]
struct Rival {
    first_at: Instant,
    last_at: Instant,
}

impl Peer {
    pub(super) const fn new(sources: Vec<IpAddr>) -> Self {
        Self {
            sources,
            hearing: Hearing::Never,
            in_conflict: false,
            apart_since: Some(Instant::START),
            rival: None,
            beaten_at: None,
            reminder: None,
        }
    }

    /// This node takes the role: no contest of an earlier time goes on.
    pub(super) fn note_takeover(&mut self, now: Instant) {
        self.apart_since = self.apart_since.and(Some(now));
        (self.beaten_at, self.reminder) = (None, None);
    }

    /// Notes an advert of the Active peer, and says for how long those have been coming; `None` for the first.
    pub(super) fn note_rival(&mut self, interval: Duration, now: Instant) -> Option<Duration> {
        let known = self.rival.filter(|it| now - it.last_at < interval * 3);
        self.rival = Some(Rival {
            first_at: known.map_or(now, |rival| rival.first_at),
            last_at: now,
        });
        known.map(|rival| now - rival.first_at)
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
