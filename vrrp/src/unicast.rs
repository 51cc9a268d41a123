//! Unicast VRRP peers, for networks without multicast.
//!
//! Peers are resolved by ARP or Neighbor Discovery in every state, so the first advertisement after a
//! takeover is not delayed. Advertisements to an unresponsive peer are also broadcast, because silence would
//! make it take over.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use types::{Instant, MacAddr};
use wire::presence;

use crate::socket::FramePort;

/// Between two questions to a peer, and for its answer.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// A peer's address, and the socket on which its answers come.
#[derive(Clone, Debug)]
pub(crate) struct PeerPort {
    pub(crate) address: IpAddr,
    /// `None` while there is no device, or the kernel refuses.
    pub(crate) answers: Option<Arc<FramePort>>,
}

/// The peers of one virtual router.
#[derive(Debug, Default)]
pub(crate) struct UnicastPeers(Vec<(PeerPort, PeerLocation)>);

impl UnicastPeers {
    /// These from now on; what is known of one is kept.
    pub(crate) fn follow(&mut self, ports: Vec<PeerPort>) {
        let before = std::mem::take(&mut self.0);
        self.0.extend(ports.into_iter().map(|port| {
            let known = before
                .iter()
                .find(|(known, _)| known.address == port.address);
            (port, known.map(|(_, it)| *it).unwrap_or_default())
        }));
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Hears who has answered, and asks from an `own` address whose time has come. Nothing of it is worth waking up for.
    pub(crate) fn look_for(
        &mut self,
        (mac, own): (MacAddr, &[IpAddr]),
        buffer: &mut [u8],
        now: Instant,
    ) {
        for (PeerPort { address, answers }, known) in &mut self.0 {
            let Some(port) = answers else { continue };
            port.each(buffer, |frame| {
                known.hear(presence::answer(frame, *address));
            });
            let mut frame = Vec::new();
            if known.asks(now)
                && let Some(source) = own.iter().min_by_key(|own| bits(**own) ^ bits(*address))
                && presence::question(&mut frame, (mac, *source), (known.sure(), *address)).is_ok()
            {
                // An error is a question without an answer.
                let _unsent = port.send(&frame);
            }
        }
    }

    /// Where the copies of one advertisement go.
    pub(crate) fn destinations(&self) -> impl Iterator<Item = (MacAddr, IpAddr)> {
        let peers = self.0.iter();
        peers.flat_map(|(port, known)| known.macs().map(|mac| (mac, port.address)))
    }
}

/// Of several addresses, that in a peer's subnet differs least from the peer's.
fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(ip) => ip.to_bits().into(),
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

/// Where a peer is.
#[derive(Clone, Copy, Debug, Default)]
struct PeerLocation {
    /// From where it answered last.
    mac: Option<MacAddr>,
    /// Questions since then.
    unanswered: u8,
    ask_at: Instant,
}

impl PeerLocation {
    const fn hear(&mut self, answer: Option<MacAddr>) {
        if answer.is_some() {
            (self.mac, self.unanswered) = (answer, 0);
        }
    }

    /// Whether it is asked `now`.
    fn asks(&mut self, now: Instant) -> bool {
        let is_due = now >= self.ask_at;
        if is_due {
            self.ask_at = now + ASK_EVERY;
            self.unanswered = self.unanswered.saturating_add(1);
        }
        is_due
    }

    /// Its MAC address, unless another machine may have taken its place.
    fn sure(&self) -> Option<MacAddr> {
        self.mac.filter(|_| self.unanswered <= 1)
    }

    fn macs(&self) -> impl Iterator<Item = MacAddr> {
        let everybody = self.sure().is_none().then_some(MacAddr::BROADCAST);
        self.mac.into_iter().chain(everybody)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_does_not_answer_is_spoken_to_where_it_was_and_everywhere() {
        const MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);
        let mut known = PeerLocation::default();
        let mut after = |seconds, answer| {
            assert!(known.asks(Instant::START + ASK_EVERY * seconds));
            assert!(!known.asks(Instant::START + ASK_EVERY * seconds));
            known.hear(answer);
            known.macs().collect::<Vec<_>>()
        };
        assert_eq!(after(0, None), [MacAddr::BROADCAST]);
        assert_eq!(after(1, Some(MAC)), [MAC]);
        assert_eq!(after(2, None), [MAC], "its answer may be on the way");
        assert_eq!(after(3, None), [MAC, MacAddr::BROADCAST]);
        assert_eq!(after(4, Some(MAC)), [MAC]);
    }
}
