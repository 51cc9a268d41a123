//! Receives the replies to the ARP probes of the DHCP server and client.

use forwarding::{PuntHandle, PuntService, Subscription};
use types::Giid;
use wire::arp::HostAddresses;
use wire::packet::{Frame, parse};

/// The maximum number of ARP replies read at once, which is the length of the queue.
const MAX_REPLIES_PER_READ: usize = 4_096;

/// The ARP replies on all interfaces, also those that arrive through the peer's link.
pub(super) struct ArpReplies(Subscription);

impl ArpReplies {
    pub(super) fn subscribe(punt: &PuntHandle, service: PuntService) -> Self {
        let subscription = punt.subscribe_to_local_packets(service);
        subscription.accept_all();
        Self(subscription)
    }

    /// Reads the queued replies, and returns the interface and sender of each.
    pub(super) fn read(&mut self) -> impl Iterator<Item = (Giid, HostAddresses)> {
        let frames = std::iter::from_fn(|| self.0.try_next()).take(MAX_REPLIES_PER_READ);
        frames.filter_map(|it| match parse(&it.frame) {
            Ok(Frame::Arp(reply)) => Some((it.interface, reply.sender)),
            Ok(Frame::Ip(_)) | Err(_) => None,
        })
    }
}
