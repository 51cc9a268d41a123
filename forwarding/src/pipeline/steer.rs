//! Hands a packet to the shard that owns its flow.
//!
//! All fragments of a datagram first go to one shard, chosen by the fields that they share.
//! Fragments wait there until the first one identifies the flow. They then go to the flow's owner,
//! tagged with the flow key.

use session::FragmentKey;
use session::fragment::{FirstFragmentResult, LaterFragmentAction};
use types::{DropReason, FlowKey};

use super::{Outcome, Packet, Pipeline};
use crate::io::port::Offload;
use crate::model::plan::Interface;
use crate::state::fragments::HeldFragment;
use crate::state::outbox::{InputFrame, Outbox, Stage};
use crate::state::steering::{Arrival, ShardIndex};
use crate::state::unresolved::UnresolvedFrame;

impl<O: Outbox> Pipeline<'_, O> {
    /// Hands a packet to the shard that owns the flow `key`, or processes it if this shard does.
    pub(super) fn steer_flow(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let arrival = self.arrival(interface, key);
        let owner = self.env.shared.steering.shard(key, arrival);
        if let Some(elsewhere) = self.hand_to_shard(owner, packet, Stage::Flow(*key))? {
            return Ok(elsewhere);
        }
        if let Some(elsewhere) = self.fetch_from_previous_shard(interface, packet, key)? {
            return Ok(elsewhere);
        }
        self.process_flow(interface, packet, key)
    }

    /// Hands a fragment to its datagram's shard, which finds the flow key and then steers it by flow.
    pub(super) fn steer_fragment(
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
        if let Some(elsewhere) = self.hand_to_shard(home, packet, Stage::Fragment)? {
            return Ok(elsewhere);
        }
        let (fragments, now) = (&mut self.state.fragments, self.env.now);
        let key = if packet.ip.is_later_fragment() {
            match fragments.on_later_fragment(datagram, fragment.offset, now) {
                LaterFragmentAction::Known(key) => key,
                LaterFragmentAction::Wait => return self.hold_fragment(datagram, packet),
                LaterFragmentAction::Full => return Err(DropReason::FragmentTableFull),
                LaterFragmentAction::Overlap => return Err(DropReason::Malformed),
            }
        } else {
            let Some(key) = packet.ip.flow_key() else {
                return self.handle_without_flow_key(interface, packet);
            };
            match fragments.on_first_fragment(datagram, key, now) {
                FirstFragmentResult::Remembered => {}
                FirstFragmentResult::Awaited => self.release_fragments(datagram),
                FirstFragmentResult::Full => return Err(DropReason::FragmentTableFull),
            }
            key
        };
        self.steer_flow(interface, packet, &key)
    }

    /// Hands a copy of the packet to the shard `to`. Returns `None` if that is this shard.
    pub(super) fn hand_to_shard(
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
            Err(crate::state::outbox::QueueFull) => Err(DropReason::QueueFull),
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

    /// Resumes the fragments that arrived before the first fragment of `datagram`.
    fn release_fragments(&mut self, datagram: FragmentKey) {
        for held in self.state.held_fragments.take(&datagram) {
            let held = UnresolvedFrame {
                ingress: held.ingress,
                frame: held.frame,
                offload: Offload::None,
                stage: Stage::Fragment,
            };
            self.state.queue_follow_up(held, self.env.now);
        }
    }

    /// Determines how the shard of a packet that arrived on `interface` is derived from its key.
    pub(super) fn arrival(&self, interface: &Interface, key: &FlowKey) -> Arrival {
        if let Some(bucket) = self.env.shared.steering.aliased(key) {
            return Arrival::Aliased(bucket);
        }
        match self.waypoint_bucket(interface, key) {
            Some(bucket) => Arrival::Waypoint(bucket),
            None if self.env.topology.translates(interface) => Arrival::Outside,
            None => Arrival::Inside,
        }
    }
}
