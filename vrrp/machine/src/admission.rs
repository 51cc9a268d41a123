//! Decides which unsigned advertisements of one virtual router reach the election.
//!
//! Any host can send an advertisement, also with the peer's address. One with that address counts only if the peer's
//! signed heartbeats say the same. The advertisement that starts or ends a role is sent just before such a heartbeat, so
//! a refused advertisement is examined again at the next heartbeats.

use core::time::Duration;
use std::net::IpAddr;

use types::{Instant, PeerState};

use crate::advert::{Advert, Priority};
use crate::group::HeartbeatState;
use crate::timers::AdvertInterval;

/// The longest time between an advertisement and the heartbeat or signed copy that belongs to it.
const CONFIRMATION_TIME: Duration = Duration::from_millis(200);
/// How long advertisements with a node's address must stay unconfirmed before they are reported. A few signed copies may
/// have been lost.
const REPORT_COPIED_ADDRESS_AFTER: Duration = Duration::from_secs(3);
/// An ignored router counts as present for this many of its intervals, and at least for [`MIN_PRESENCE`].
const PRESENCE_INTERVALS: u32 = 4;
const MIN_PRESENCE: Duration = Duration::from_secs(3);
const MAX_FOREIGN_ROUTERS: usize = 8;

/// What the source address of an unsigned advertisement says about its sender.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Sender {
    /// The configuration accepts advertisements from this address as they are.
    Trusted,
    /// The address is the peer's, and needs confirmation by this current heartbeat.
    Peer(Option<HeartbeatState>),
    /// The address is this node's own.
    Own,
    /// The address belongs to no configured router.
    Foreign,
}

/// A router whose advertisements are ignored.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IgnoredRouter {
    /// The source address of its advertisements.
    pub address: IpAddr,
    /// Whether that address belongs to a node of the pair.
    pub has_node_address: bool,
}

#[derive(Clone, Copy, Debug)]
struct Refused {
    advert: Advert,
    has_node_address: bool,
    first_at: Instant,
    last_at: Instant,
}

impl Refused {
    fn is_present(&self, now: Instant) -> bool {
        let span = self.advert.interval.duration() * PRESENCE_INTERVALS;
        now < self.last_at + span.max(MIN_PRESENCE)
    }
}

/// Filters the unsigned advertisements of one virtual router, and remembers the senders that it refuses.
#[derive(Debug, Default)]
pub struct AdvertFilter {
    refused: Vec<Refused>,
    /// The interval in the last signed copy, and when that arrived.
    last_signed: Option<(AdvertInterval, Instant)>,
}

impl AdvertFilter {
    /// Records the signed copy of an advertisement. The unsigned original follows it.
    pub fn on_signed(&mut self, advert: Advert, now: Instant) {
        self.last_signed = Some((advert.interval, now));
        self.refused.retain(|it| it.advert.source != advert.source);
    }

    /// Returns the advertisement for the election, or `None` if it is refused. `interval` is the configured one.
    pub fn on_unsigned(
        &mut self,
        advert: Advert,
        sender: Sender,
        interval: AdvertInterval,
        now: Instant,
    ) -> Option<Advert> {
        if let Some(admitted) = self.admit(advert, sender, interval, now) {
            self.refused.retain(|it| it.advert.source != advert.source);
            return Some(admitted);
        }
        if matches!(sender, Sender::Peer(_)) && self.recently_signed_interval(now).is_some() {
            return None;
        }
        self.refused.retain(|it| it.is_present(now));
        let has_node_address = sender != Sender::Foreign;
        let has_room = has_node_address || self.refused.len() < MAX_FOREIGN_ROUTERS;
        let mut refused = self.refused.iter_mut();
        if let Some(known) = refused.find(|it| it.advert.source == advert.source) {
            (known.advert, known.last_at) = (advert, now);
        } else if has_room {
            self.refused.push(Refused {
                advert,
                has_node_address,
                first_at: now,
                last_at: now,
            });
        }
        None
    }

    /// Returns a recently refused advertisement that a new heartbeat confirms.
    pub fn take_confirmed(
        &mut self,
        sender_of: impl Fn(IpAddr) -> Sender,
        interval: AdvertInterval,
        now: Instant,
    ) -> Option<Advert> {
        let refused = self.refused.iter();
        let mut recent = refused.filter(|it| now < it.last_at + CONFIRMATION_TIME);
        let admitted = recent
            .find_map(|it| self.admit(it.advert, sender_of(it.advert.source), interval, now))?;
        self.refused
            .retain(|it| it.advert.source != admitted.source);
        Some(admitted)
    }

    /// One of the routers that currently send advertisements and are ignored.
    pub fn ignored_router(&self, now: Instant) -> Option<IgnoredRouter> {
        let is_certain = |it: &&Refused| {
            if it.has_node_address {
                it.first_at + REPORT_COPIED_ADDRESS_AFTER <= it.last_at
            } else {
                it.first_at + CONFIRMATION_TIME <= now
            }
        };
        let mut present = self.refused.iter().filter(|it| it.is_present(now));
        present.find(is_certain).map(|it| IgnoredRouter {
            address: it.advert.source,
            has_node_address: it.has_node_address,
        })
    }

    fn admit(
        &self,
        advert: Advert,
        sender: Sender,
        interval: AdvertInterval,
        now: Instant,
    ) -> Option<Advert> {
        match sender {
            Sender::Trusted => Some(advert),
            Sender::Peer(Some(heartbeat)) if heartbeat.hears_us => {
                let claims_role = advert.priority != Priority::RELEASE_ACTIVE_ROLE;
                // A forged interval would set the timers that apply after the last heartbeat.
                let interval = self.recently_signed_interval(now).unwrap_or(interval);
                (claims_role == (heartbeat.state == PeerState::Active))
                    .then_some(Advert { interval, ..advert })
            }
            Sender::Peer(_) | Sender::Own | Sender::Foreign => None,
        }
    }

    fn recently_signed_interval(&self, now: Instant) -> Option<AdvertInterval> {
        let (interval, at) = self.last_signed?;
        (now < at + CONFIRMATION_TIME).then_some(interval)
    }
}

#[cfg(test)]
mod tests {
    use types::{Epoch, NodeId};

    use super::*;

    const INTERVAL: AdvertInterval = AdvertInterval::DEFAULT;

    fn at_ms(millis: u64) -> Instant {
        Instant::START + Duration::from_millis(millis)
    }

    fn advert(priority: u8) -> Advert {
        Advert {
            priority: Priority::from_advert(priority),
            interval: AdvertInterval::from_centiseconds(1).unwrap(),
            source: [192, 0, 2, 3].into(),
        }
    }

    fn peer(state: PeerState, hears_us: bool) -> Sender {
        Sender::Peer(Some(HeartbeatState {
            node: NodeId(2),
            state,
            epoch: Epoch::NONE,
            priority: Priority::from_advert(100),
            lost: 0,
            parting: None,
            hears_us,
            boot: 1,
        }))
    }

    #[test]
    fn advert_counts_only_from_a_trusted_router_or_if_heartbeats_say_the_same() {
        for priority in 0..=u8::MAX {
            for (sender, is_admitted) in [
                (Sender::Trusted, true),
                (Sender::Foreign, false),
                (Sender::Own, false),
                (Sender::Peer(None), false),
                (peer(PeerState::Active, false), false),
                (peer(PeerState::Active, true), priority > 0),
                (peer(PeerState::Backup, true), priority == 0),
            ] {
                let mut filter = AdvertFilter::default();
                let found = filter.on_unsigned(advert(priority), sender, INTERVAL, at_ms(0));
                assert_eq!(found.is_some(), is_admitted, "{priority} {sender:?}");
                assert!(
                    found.is_none_or(|it| sender == Sender::Trusted || it.interval == INTERVAL)
                );
            }
        }
    }

    #[test]
    fn advert_that_precedes_its_heartbeat_counts_once_and_only_while_it_is_recent() {
        for (delay_ms, is_confirmed) in [(1, true), (500, false)] {
            let mut filter = AdvertFilter::default();
            filter.on_unsigned(
                advert(100),
                peer(PeerState::Backup, true),
                INTERVAL,
                at_ms(0),
            );
            let mut take = || {
                filter.take_confirmed(|_| peer(PeerState::Active, true), INTERVAL, at_ms(delay_ms))
            };
            assert_eq!([take().is_some(), take().is_some()], [is_confirmed, false]);
        }
    }

    #[test]
    fn ignored_router_is_reported_while_it_sends_but_the_signing_peer_is_not() {
        for (sender, is_signed) in [
            (Sender::Foreign, false),
            (Sender::Own, false),
            (Sender::Peer(None), false),
            (Sender::Peer(None), true),
        ] {
            let mut filter = AdvertFilter::default();
            for now in (0..5).map(|second| at_ms(second * 1_000)) {
                if is_signed {
                    filter.on_signed(advert(100), now);
                }
                filter.on_unsigned(advert(100), sender, INTERVAL, now);
            }
            assert_eq!(filter.ignored_router(at_ms(4_001)).is_none(), is_signed);
            assert_eq!(filter.ignored_router(at_ms(8_000)), None);
        }
    }
}
