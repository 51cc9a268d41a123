//! A port that sends and receives through the other node's link when necessary.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use types::{Giid, MacAddr};
use wire::fabric::RelayReason;
use wire::{Payload, packet};
use xdp::Receiver;

use super::{Fabric, InterfaceUsage, Use};
use crate::io::port::{Fanout, Flushed, Offload, Port, RxBatch};

const ARP: [u8; 2] = [0x08, 0x06];

/// The port of a shared interface, which uses the local link or the fabric.
pub(crate) struct FabricPort {
    own: Box<dyn Port>,
    interface: Giid,
    lane: Arc<InterfaceUsage>,
    fabric: Arc<Fabric>,
    /// The virtual router's addresses and groups: what comes for them is for the active node.
    accepted: Vec<MacAddr>,
    datagram: Vec<u8>,
    carried: Flushed,
}

impl FabricPort {
    pub(crate) fn new(own: Box<dyn Port>, interface: Giid, fabric: &Arc<Fabric>) -> Self {
        Self {
            own,
            interface,
            lane: fabric.lane(interface),
            fabric: Arc::clone(fabric),
            accepted: Vec::new(),
            datagram: Vec::new(),
            carried: Flushed::default(),
        }
    }

    /// Gives the other node what came for the virtual router and `is_wanted`. The frames stay, too: on standby nobody else
    /// answers.
    fn relay(&mut self, batch: &mut RxBatch, is_wanted: fn(&[u8]) -> bool) {
        for index in 0..batch.len() {
            let Some((frame, offload)) = batch.frame(index) else {
                return;
            };
            if is_for_router(frame, &self.accepted) && is_wanted(frame) {
                let frame = (&*frame, offload);
                let fabric = &self.fabric;
                if !fabric.carry(
                    (RelayReason::Link, self.interface),
                    frame,
                    &mut self.datagram,
                ) {
                    self.carried.refused += 1;
                }
            }
        }
    }
}

/// Whether a frame is for one of these addresses, or an ARP packet for everybody. What the active node has said itself, by a
/// link that is back, is no news to it.
fn is_for_router(frame: &[u8], accepted: &[MacAddr]) -> bool {
    let Some((destination, rest)) = frame.split_first_chunk::<6>() else {
        return false;
    };
    let (destination, source) = (MacAddr(*destination), rest.first_chunk::<6>());
    let is_wanted = accepted.contains(&destination)
        || (destination == MacAddr::BROADCAST && frame.get(12..14) == Some(&ARP));
    is_wanted && source.is_some_and(|source| !accepted.contains(&MacAddr(*source)))
}

/// Whether a frame may tell where a neighbour is.
fn says_where(frame: &[u8]) -> bool {
    packet::parse(frame).is_ok_and(|parsed| match parsed {
        packet::Frame::Arp(_) => true,
        packet::Frame::Ip(ip) => matches!(ip.payload, Payload::Ndp(_)),
    })
}

impl Port for FabricPort {
    fn receive(&mut self, batch: &mut RxBatch) -> io::Result<()> {
        self.own.receive(batch)?;
        match self.lane.now() {
            Use::Lent => self.relay(batch, |_| true),
            Use::Shared => self.relay(batch, says_where),
            Use::Own | Use::Borrowed => {}
        }
        Ok(())
    }

    fn queue(&mut self, frame: &[u8], offload: Offload) {
        if self.lane.now() != Use::Borrowed {
            self.own.queue(frame, offload);
        } else if self.fabric.carry(
            (RelayReason::Link, self.interface),
            (frame, offload),
            &mut self.datagram,
        ) {
            self.carried.packets += 1;
            self.carried.bytes += frame.len() as u64;
        } else {
            self.carried.refused += 1;
        }
    }

    fn flush(&mut self) -> Flushed {
        let own = self.own.flush();
        let carried = std::mem::take(&mut self.carried);
        Flushed {
            packets: own.packets + carried.packets,
            bytes: own.bytes + carried.bytes,
            refused: own.refused + carried.refused,
            down: own.down,
        }
    }

    fn poll_fds<'a>(&'a self, all: &mut Vec<BorrowedFd<'a>>) {
        self.own.poll_fds(all);
    }

    fn accept(&mut self, mac: MacAddr) -> io::Result<()> {
        if !self.accepted.contains(&mac) {
            self.accepted.push(mac);
        }
        self.own.accept(mac)
    }

    fn missed(&mut self) -> u64 {
        self.own.missed()
    }

    fn join(&mut self, fanout: Fanout) -> io::Result<()> {
        self.own.join(fanout)
    }

    fn take_at_driver(&mut self, receivers: Vec<Receiver>) -> Vec<Receiver> {
        self.own.take_at_driver(receivers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_active_node_gets_what_is_for_the_virtual_router_and_what_asks_for_it() {
        let router = MacAddr([0, 0, 0x5e, 0, 1, 7]);
        let from = |source: MacAddr, destination: MacAddr, kind: [u8; 2]| {
            [&destination.0[..], &source.0, &kind, &[0; 46]].concat()
        };
        let frame = |destination, kind| from(MacAddr([2, 0, 0, 0, 1, 9]), destination, kind);
        let ip = [0x08, 0x00];
        let station = MacAddr([2, 0, 0, 0, 0, 1]);
        for (frame, expected) in [
            (frame(router, ip), true),
            (frame(MacAddr::BROADCAST, ARP), true),
            (from(router, MacAddr::BROADCAST, ARP), false),
            (frame(MacAddr::BROADCAST, ip), false),
            (frame(station, ip), false),
            (frame(station, ARP), false),
            (Vec::new(), false),
        ] {
            assert_eq!(is_for_router(&frame, &[router]), expected, "{frame:?}");
        }
    }
}
