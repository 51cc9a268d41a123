//! Selects the HA link for fabric frames. One link is used until it fails, so that flows stay in
//! order.

use core::sync::atomic::Ordering;

use types::Instant;
use wire::fabric::InterfaceSharing;

use super::PeerChannel;
use super::negotiation::PEER_KEEPALIVE_TIMEOUT;

pub(crate) struct LinkSelector(Vec<LinkActivity>);

#[derive(Clone, Copy, Debug, Default)]
struct LinkActivity {
    /// When the peer's last keepalive arrived on this link.
    last_received_at: Option<Instant>,
    /// When a keepalive last reported that the peer also receives from this node on this link.
    last_two_way_at: Option<Instant>,
}

impl LinkSelector {
    pub(crate) fn new(links: usize) -> Self {
        Self(vec![LinkActivity::default(); links])
    }

    pub(crate) fn on_keepalive(
        &mut self,
        channel: &PeerChannel,
        index: usize,
        peer_receives: bool,
        now: Instant,
    ) {
        let Some(link) = self.0.get_mut(index) else {
            return;
        };
        link.last_received_at = Some(now);
        if peer_receives {
            link.last_two_way_at = Some(now);
            let last_two_way = &channel.last_two_way_contact_at_ns;
            last_two_way.store(now.as_nanos(), Ordering::Relaxed);
        }
    }

    /// Sends the requests and offers in `sharing` as a keepalive on each HA link, with whether that link receives from
    /// the peer. `datagram` is a scratch buffer.
    pub(crate) fn send_keepalives(
        &self,
        channel: &PeerChannel,
        sharing: &InterfaceSharing,
        datagram: &mut Vec<u8>,
        now: Instant,
    ) {
        let codec = &channel.codec;
        for (link, activity) in channel.links().iter().zip(&self.0) {
            let is_receiving = is_within_keepalive_timeout(activity.last_received_at, now);
            codec.encode_interface_sharing(sharing, is_receiving, datagram);
            // A failed send is repeated at the next poll.
            let _sent = link.send(datagram);
        }
    }

    /// Switches to the first working link if the selected one has failed.
    pub(crate) fn select_link(&self, channel: &PeerChannel, now: Instant) {
        let links = channel.links().iter().zip(&self.0);
        let mut works = links.map(|(link, activity)| {
            is_within_keepalive_timeout(activity.last_two_way_at, now)
                && !link.is_dead.load(Ordering::Relaxed)
        });
        let chosen = channel.selected_link.load(Ordering::Relaxed);
        if works.clone().nth(chosen) != Some(true)
            && let Some(next) = works.position(|works| works)
        {
            channel.selected_link.store(next, Ordering::Relaxed);
        }
    }
}

fn is_within_keepalive_timeout(at: Option<Instant>, now: Instant) -> bool {
    at.is_some_and(|at| now.saturating_since(at) < PEER_KEEPALIVE_TIMEOUT)
}
