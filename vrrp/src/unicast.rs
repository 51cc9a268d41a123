//! Unicast VRRP peers, for networks without multicast.
//!
//! Peers are resolved by ARP or Neighbor Discovery in every state, so the first advertisement after a
//! takeover is not delayed. Advertisements to an unresponsive peer are also broadcast, because silence would
//! make it take over.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use types::{Instant, MacAddr, Prober};
use wire::presence;

use crate::socket::PacketSocketPair;

/// The time between two address resolution requests to a peer, which is also the reply timeout.
const MAC_RESOLUTION_INTERVAL: Duration = Duration::from_secs(1);

/// A unicast peer's address, and the socket that receives its ARP replies or neighbour advertisements.
#[derive(Clone, Debug)]
pub(crate) struct PeerMacResolutionSocket {
    pub(crate) address: IpAddr,
    /// The socket for the peer's replies; `None` while the device is missing or the socket cannot be opened.
    pub(crate) reply_socket: Option<Arc<PacketSocketPair>>,
}

#[derive(Debug, Default)]
pub(crate) struct UnicastPeers(Vec<(PeerMacResolutionSocket, PeerMacResolution)>);

impl UnicastPeers {
    /// Replaces the peers with `ports`, keeping the resolved MAC addresses of those that remain.
    pub(crate) fn set_peers(&mut self, ports: Vec<PeerMacResolutionSocket>) {
        let before = std::mem::take(&mut self.0);
        self.0.extend(ports.into_iter().map(|port| {
            let known = before
                .iter()
                .find(|(known, _)| known.address == port.address);
            (port, known.map_or_default(|(_, it)| it.clone()))
        }));
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Resolves the peers' MAC addresses: reads replies, and sends the requests that are due, each from the closest
    /// local address in `own`. It sets no deadline, because resolution is not urgent.
    pub(crate) fn resolve(
        &mut self,
        (mac, own): (MacAddr, &[IpAddr]),
        buffer: &mut [u8],
        now: Instant,
    ) {
        for (peer, known) in &mut self.0 {
            let Some(port) = &peer.reply_socket else {
                continue;
            };
            let address = peer.address;
            port.for_each_frame(buffer, |frame| {
                known.record_reply(presence::mac_from_neighbor_reply(frame, address), now);
            });
            let mut frame = Vec::new();
            if known.mark_request_sent_if_due(now)
                && let Some(source) = own
                    .iter()
                    .min_by_key(|own| ip_to_bits(**own) ^ ip_to_bits(address))
                && let target = (known.confirmed_mac(), address)
                && presence::write_arp_or_ndp_request(&mut frame, (mac, *source), target).is_ok()
            {
                // A failed send counts as an unanswered request.
                let _unsent = port.send(&frame);
            }
        }
    }

    /// The destination MAC and IP address of each copy of an advertisement.
    pub(crate) fn destinations(&self) -> impl Iterator<Item = (MacAddr, IpAddr)> {
        let peers = self.0.iter();
        peers.flat_map(|(port, known)| known.destination_macs().map(|mac| (mac, port.address)))
    }
}

/// Converts `address` to an integer, so that XOR finds the local address with the longest prefix shared with a peer.
fn ip_to_bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

#[derive(Clone, Debug, Default)]
struct PeerMacResolution {
    mac: Option<MacAddr>,
    prober: Prober,
}

impl PeerMacResolution {
    fn record_reply(&mut self, answer: Option<MacAddr>, now: Instant) {
        if answer.is_some() {
            self.mac = answer;
            self.prober.on_reply(Prober::NO_SEQUENCE_NUMBER, now);
        }
    }

    /// Returns whether a resolution request is due at `now`, and if so records it as sent.
    fn mark_request_sent_if_due(&mut self, now: Instant) -> bool {
        let is_due = self.prober.is_probe_due(MAC_RESOLUTION_INTERVAL, now);
        if is_due {
            self.prober.on_sent(Prober::NO_SEQUENCE_NUMBER, now);
        }
        is_due
    }

    /// The peer's MAC address, unless a request has gone unanswered and another machine may have its address.
    fn confirmed_mac(&self) -> Option<MacAddr> {
        self.mac
            .filter(|_| self.prober.stats().consecutive_misses == 0)
    }

    fn destination_macs(&self) -> impl Iterator<Item = MacAddr> {
        let broadcast = self.confirmed_mac().is_none().then_some(MacAddr::BROADCAST);
        self.mac.into_iter().chain(broadcast)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unresponsive_peer_gets_adverts_at_its_last_mac_and_by_broadcast() {
        const MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);
        let mut known = PeerMacResolution::default();
        let mut after = |seconds, answer| {
            assert!(
                known.mark_request_sent_if_due(Instant::START + MAC_RESOLUTION_INTERVAL * seconds)
            );
            assert!(
                !known.mark_request_sent_if_due(Instant::START + MAC_RESOLUTION_INTERVAL * seconds)
            );
            known.record_reply(answer, Instant::START + MAC_RESOLUTION_INTERVAL * seconds);
            known.destination_macs().collect::<Vec<_>>()
        };
        assert_eq!(after(0, None), [MacAddr::BROADCAST]);
        assert_eq!(after(1, Some(MAC)), [MAC]);
        assert_eq!(after(2, None), [MAC], "its answer may be on the way");
        assert_eq!(after(3, None), [MAC, MacAddr::BROADCAST]);
        assert_eq!(after(4, Some(MAC)), [MAC]);
    }
}
