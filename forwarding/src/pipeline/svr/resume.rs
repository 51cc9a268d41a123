//! What a router says to its own host when the session of a connection is back: the packets of a [`Resumption`].

use session::table::{Hit, Slot};
use svr::resumption::{Heard, Resumption};
use types::DropReason;
use wire::Payload;
use wire::build::{self, Segment, remake};
use wire::icmp::Cause;
use wire::packet::{Frame, parse};
use wire::svr::Numbers;

use super::say::{Channel, numbers};
use crate::outbox::Outbox;
use crate::peers::Count;
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::port::Offload;

/// Of the question, as of anything that a host sends.
const TTL: u8 = 64;

impl<O: Outbox> Pipeline<'_, O> {
    /// Both routers have the session again.
    pub(super) fn resume(&mut self, slot: Slot) {
        if self.peers().plan.resumes_tcp && self.peers().recovers() {
            self.state.table.resume(slot, self.env.now);
        }
        // A router that has just started knows no neighbour yet.
        if self.has_to_ask_host(slot) && self.ask_host(slot).is_none() {
            self.state.svr.look_soon(self.env.now);
        }
    }

    pub(super) fn has_to_ask_host(&mut self, slot: Slot) -> bool {
        let resumption = self.state.table.resumption(slot);
        resumption.is_some_and(|it| it.has_to_ask(self.env.now))
    }

    /// Sends the question; `None` while the neighbour is not known.
    pub(super) fn ask_host(&mut self, slot: Slot) -> Option<()> {
        let by = self.way_to_host(slot)?;
        let question = by.frame(TTL, Segment::Own(Resumption::QUESTION), &[]);
        remake(&mut self.state.scratch, &question)?;
        self.out
            .transmit(by.egress, &self.state.scratch, Offload::None);
        self.state.table.resumption(slot)?.asked(self.env.now);
        Some(())
    }

    /// Takes a packet of a session with a peer if it is no more than the refusal of a question.
    pub(super) fn take_refusal(&mut self, packet: &Packet<'_>, slot: Slot) -> Option<Outcome> {
        let Payload::Tcp { flags, seq, .. } = packet.ip.payload else {
            return None;
        };
        let resumption = self.state.table.resumption(slot)?;
        (flags.rst() && resumption.is_refusal(seq, self.env.now)).then_some(())?;
        if let Some(path) = self.path_of(slot) {
            path.tally.count(Count::Refused);
        }
        Some(Outcome::Consumed)
    }

    /// A packet of a session with a peer goes on.
    pub(super) fn overhear(&mut self, packet: &Packet<'_>, hit: Hit) {
        let session = self.state.table.get(hit.slot);
        let is_near = session.is_some_and(|it| it.goes_to_peer(hit.direction));
        let heard = numbers(&packet.ip).map(if is_near { Heard::Near } else { Heard::Far });
        let resumption = self.state.table.resumption(hit.slot).zip(heard);
        if let Some(missing) = resumption.and_then(|(it, heard)| it.hear(heard, self.env.now))
            && self.hurry(hit.slot, missing).is_some()
            && let Some(path) = self.path_of(hit.slot)
        {
            path.tally.count(Count::Hurried);
        }
    }

    /// Tells the host that its segment with the number `seq` has met no route, as a router would have that was there.
    fn hurry(&mut self, slot: Slot, seq: u32) -> Option<()> {
        if !self.state.svr.hurries.allows(self.env.now) {
            self.env.counters.drops.count(DropReason::IcmpRateLimited);
            return None;
        }
        let by = self.way_to_host(slot)?;
        let interface = self.env.topology.interface(by.egress)?;
        let source = interface.source_for(by.key.dst.ip)?;
        let from_host = Channel {
            dst_mac: by.src_mac,
            src_mac: by.dst_mac,
            key: by.key.reversed(),
            ..by
        };
        let segment = Segment::Own(Numbers { seq, ack: 0 });
        let (lost, error) = (&mut self.state.svr.payload, &mut self.state.scratch);
        remake(lost, &from_host.frame(TTL, segment, &[]))?;
        let Ok(Frame::Ip(ip)) = parse(lost) else {
            return None;
        };
        build::icmp_error(error, lost, &ip, Cause::NoRoute, source.ip).ok()?;
        for _ in 0..Resumption::ERRORS {
            self.out.transmit(by.egress, error, Offload::None);
        }
        Some(())
    }

    /// The way of what comes from the peer.
    fn way_to_host(&mut self, slot: Slot) -> Option<Channel> {
        self.onward(slot, self.peered(slot)?.1.end.from_peer())
    }
}
