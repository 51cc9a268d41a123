//! Selects the HA link for fabric frames. One link is used until it fails, so that flows stay in
//! order.

use core::sync::atomic::Ordering;

use types::Instant;
use wire::fabric::Terms;

use super::PeerChannel;
use super::negotiation::HOLDS;

/// Selects the HA link for fabric frames from the state of each link.
pub(crate) struct LinkSelector(Vec<LinkActivity>);

#[derive(Clone, Copy, Debug, Default)]
struct LinkActivity {
    /// When it last brought terms.
    heard_at: Option<Instant>,
    /// When those said that the other node hears this one there.
    both_ways_at: Option<Instant>,
}

impl LinkSelector {
    pub(crate) fn among(links: usize) -> Self {
        Self(vec![LinkActivity::default(); links])
    }

    /// Terms have come by the link at `place`.
    pub(crate) fn hear(
        &mut self,
        channel: &PeerChannel,
        place: usize,
        hears_us: bool,
        now: Instant,
    ) {
        let Some(link) = self.0.get_mut(place) else {
            return;
        };
        link.heard_at = Some(now);
        if hears_us {
            link.both_ways_at = Some(now);
            channel.worked_at.store(now.as_nanos(), Ordering::Relaxed);
        }
    }

    /// Says `terms` on every link, and whether the other node is heard there. `datagram` is memory to write them in.
    pub(crate) fn tell(
        &self,
        channel: &PeerChannel,
        terms: &Terms,
        datagram: &mut Vec<u8>,
        now: Instant,
    ) {
        for (link, news) in channel.links.iter().zip(&self.0) {
            let hears = is_recent(news.heard_at, now);
            channel.codec.encode_terms(terms, hears, datagram);
            // It is said again at the next look.
            let _has_left = link.send(datagram);
        }
    }

    /// Leaves a link that does not work for one that does.
    pub(crate) fn choose(&self, channel: &PeerChannel, now: Instant) {
        let links = channel.links.iter().zip(&self.0);
        let mut works = links.map(|(link, news)| {
            is_recent(news.both_ways_at, now) && !link.is_dead.load(Ordering::Relaxed)
        });
        let chosen = channel.chosen.load(Ordering::Relaxed);
        if works.clone().nth(chosen) != Some(true)
            && let Some(next) = works.position(|works| works)
        {
            channel.chosen.store(next, Ordering::Relaxed);
        }
    }
}

fn is_recent(at: Option<Instant>, now: Instant) -> bool {
    at.is_some_and(|at| now.saturating_since(at) < HOLDS)
}
