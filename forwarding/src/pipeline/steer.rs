//! Hands a packet to the shard that owns its flow.
//!
//! All fragments of a datagram first go to one shard, chosen by the fields that they share.
//! Fragments wait there until the first one identifies the flow. They then go to the flow's owner,
//! tagged with the flow key.

use session::FragmentKey;
use session::fragment::{First, Later};
use types::{DropReason, FlowKey};

use super::{Outcome, Packet, Pipeline};
use crate::io::port::Offload;
use crate::model::plan::Interface;
use crate::state::fragments::HeldFragment;
use crate::state::outbox::{InputFrame, Outbox, Stage};
use crate::state::steering::{Arrival, ShardIndex};

impl<O: Outbox> Pipeline<'_, O> {
    /// A packet of the flow `key`, wherever it is now: on to the flow's owner, and there to its session.
    pub(super) fn follow(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let owner = self
            .env
            .shared
            .steering
            .shard(key, self.arrival(interface, key));
        if let Some(elsewhere) = self.give(owner, packet, Stage::Flow(*key))? {
            return Ok(elsewhere);
        }
        if let Some(elsewhere) = self.fetch(interface, packet, key)? {
            return Ok(elsewhere);
        }
        self.flow(interface, packet, key)
    }

    /// A fragment of a datagram, wherever it is now.
    pub(super) fn fragment(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let fragment = packet.ip.fragment.ok_or(DropReason::Malformed)?;
        let datagram = FragmentKey {
            src: packet.ip.src,
            dst: packet.ip.dst,
            id: fragment.id,
            protocol: packet.ip.protocol,
        };
        let home = self.env.shared.steering.fragment_shard(&datagram);
        if let Some(elsewhere) = self.give(home, packet, Stage::Fragment)? {
            return Ok(elsewhere);
        }
        let key = if packet.ip.is_later_fragment() {
            match self
                .state
                .fragments
                .later(datagram, fragment.offset, self.env.now)
            {
                Later::Known(key) => key,
                Later::Wait => return self.hold_fragment(datagram, packet),
                Later::Full => return Err(DropReason::FragmentTableFull),
                Later::Overlap => return Err(DropReason::Malformed),
            }
        } else {
            let Some(key) = packet.ip.flow_key() else {
                return self.without_session(interface, packet);
            };
            match self.state.fragments.first(datagram, key, self.env.now) {
                First::Remembered => {}
                First::Awaited => self.release_fragments(datagram),
                First::Full => return Err(DropReason::FragmentTableFull),
            }
            key
        };
        self.follow(interface, packet, &key)
    }

    /// A copy for another shard; `None` when `to` is this one.
    pub(super) fn give(
        &mut self,
        to: ShardIndex,
        packet: &mut Packet<'_>,
        stage: Stage,
    ) -> Result<Option<Outcome>, DropReason> {
        if to == self.env.index {
            return Ok(None);
        }
        let input = InputFrame {
            ingress: packet.ingress,
            frame: packet.frame,
            offload: packet.offload,
            stage,
        };
        match self.out.hand_over(to, &input) {
            Ok(()) => Ok(Some(Outcome::HandedOver)),
            Err(crate::state::outbox::Full) => Err(DropReason::QueueFull),
        }
    }

    fn hold_fragment(
        &mut self,
        datagram: FragmentKey,
        packet: &Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let held = HeldFragment {
            ingress: packet.ingress,
            frame: packet.frame.to_vec(),
        };
        if self.state.held_fragments.hold(datagram, held) {
            Ok(Outcome::Waiting)
        } else {
            Err(DropReason::FragmentTableFull)
        }
    }

    /// Those that came before their first one follow it.
    fn release_fragments(&mut self, datagram: FragmentKey) {
        for held in self.state.held_fragments.take(&datagram) {
            let (ingress, frame) = (held.ingress, held.frame);
            self.state
                .follow_up(ingress, frame, Offload::None, Stage::Fragment, self.env.now);
        }
    }

    /// How a packet that has come in by `interface` names its flow.
    pub(super) fn arrival(&self, interface: &Interface, key: &FlowKey) -> Arrival {
        if let Some(lane) = self.env.shared.steering.aliased(key) {
            return Arrival::Aliased(lane);
        }
        match self.lane_of(interface, key) {
            Some(lane) => Arrival::Waypoint(lane),
            None if self.env.topology.translates(interface) => Arrival::Outside,
            None => Arrival::Inside,
        }
    }
}
