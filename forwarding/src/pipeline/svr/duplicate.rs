//! Implements `session-resiliency packet-duplication`. Each datagram gets a sequence number, and a
//! copy is sent out of band on a second path. The peer delivers the first to arrive.

use core::ops::Range;

use session::table::{Hit, Slot};
use svr::dialogue::{Say, Stamp};
use svr::{Preference, Resiliency};
use types::peering::PathId;
use types::{DropReason, FlowKey, Hop, Protocol};
use wire::svr::{Capabilities, Numbers};

use super::encapsulate::is_whole;
use super::send::Channel;
use crate::peers::{Count, KnownPath};
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::state::outbox::Outbox;

impl<'a, O: Outbox> Pipeline<'a, O> {
    /// The path for the copies of a session that is on `first`, if it is to have any: the best other one to the same peer.
    pub(super) fn choose_second(
        &self,
        preference: &Preference,
        context: &FlowKey,
        first: &KnownPath,
    ) -> Option<PathId> {
        if preference.resiliency != Resiliency::PacketDuplication
            || context.protocol == Protocol::TCP
        {
            return None;
        }
        let suits = |it: &KnownPath| {
            it.plan.peer == first.plan.peer
                && !it.plan.is_same(&first.plan)
                && it.state.capabilities.has(Capabilities::DUPLICATION)
        };
        self.best_path(preference, context, suits)
            .map(KnownPath::id)
    }

    /// The path that copies take now. A peer that has not answered yet could not tell whose they are.
    pub(super) fn second_of(&self, slot: Slot) -> Option<&'a KnownPath> {
        let (_, peering) = self.peered(slot)?;
        let id = peering.far.and(peering.second)?;
        self.peers()
            .usable(peering.peer.as_str())
            .find(|it| it.id() == id)
    }

    /// Sends a packet `by` its waypoints and on the `second` path; `false` if it has no room for a number, and has not gone.
    pub(super) fn send_twice(
        &mut self,
        packet: &Packet<'_>,
        slot: Slot,
        (by, second): (&Channel, &KnownPath),
    ) -> Result<bool, DropReason> {
        let first = self.path_of(slot).ok_or(DropReason::PeerDown)?;
        let say = self.number(slot)?;
        let (_, data) = packet.ip.split(packet.frame);
        if !(is_whole(packet) && self.send_with(packet, (slot, first), say, by, data)?) {
            second.tally.count(Count::TooBigToDuplicate);
            return Ok(false);
        }
        self.send_copy(packet, (slot, second), say)?;
        Ok(true)
    }

    /// Sends the copy of a packet whose own `hop` leads nowhere, or to a neighbour that it would have to wait for; whether that
    /// was so, and it has gone.
    pub(in crate::pipeline) fn sends_only_the_copy(
        &mut self,
        packet: &Packet<'_>,
        hit: Hit,
        hop: Hop,
    ) -> Result<bool, DropReason> {
        let Some(second) = self.second_of(hit.slot) else {
            return Ok(false);
        };
        let session = self.state.table.get(hit.slot).ok_or(DropReason::NoRoute)?;
        let may_go = session.goes_to_peer(hit.direction) && packet.ip.ttl > 1 && is_whole(packet);
        if !may_go || !hop.is_closed() && self.within(hit.slot, Numbers::default()).is_some() {
            return Ok(false);
        }
        let say = self.number(hit.slot)?;
        self.send_copy(packet, (hit.slot, second), say)
    }

    fn number(&mut self, slot: Slot) -> Result<Say, DropReason> {
        let sequence = self.state.table.sequence(slot).ok_or(DropReason::NoRoute)?;
        Ok(Say::Number(sequence.number(self.env.unix_ms)))
    }

    fn send_copy(
        &mut self,
        packet: &Packet<'_>,
        (slot, second): (Slot, &KnownPath),
        say: Say,
    ) -> Result<bool, DropReason> {
        let Some(beside) = self.beside(second) else {
            return Ok(false);
        };
        let ((_, data), tos) = (packet.ip.split(packet.frame), packet.ip.tos);
        let is_sent = self.send_with(
            packet,
            (slot, second),
            say,
            &Channel { tos, ..beside },
            data,
        )?;
        if is_sent {
            second.tally.count(Count::Duplicated);
        }
        Ok(is_sent)
    }

    /// Sends on the `data` of a peer's packet, unless that of this `number` has been.
    pub(super) fn pass_on_once(
        &mut self,
        packet: &mut Packet<'_>,
        hit: Hit,
        (number, stamp): (u64, Stamp),
        data: Range<usize>,
    ) -> Result<Outcome, DropReason> {
        let sequence = self.state.table.sequence(hit.slot);
        if !sequence.is_some_and(|it| it.is_new(number, stamp)) {
            if let Some(path) = self.path_of(hit.slot) {
                path.tally.count(Count::Eliminated);
            }
            return Ok(Outcome::Consumed);
        }
        let outcome = self.pass_on(packet, hit, data)?;
        // One that waits for its neighbour comes by here again.
        if outcome == Outcome::Sent
            && let Some(sequence) = self.state.table.sequence(hit.slot)
        {
            sequence.deliver(number, stamp);
        }
        Ok(outcome)
    }
}
