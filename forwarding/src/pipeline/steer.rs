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
use crate::state::outbox::{InputFrame, Outbox, PipelineStage};
use crate::state::steering::{ShardIndex, SteeringMode};

impl<O: Outbox> Pipeline<'_, O> {
    /// Hands a packet to the shard that owns the flow `key`, or processes it if this shard does.
    pub(super) fn steer_flow(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        if key.dst.port == wire::svr::PORT
            && let Some(key) = self.demultiplex(interface, packet, key)?
        {
            // A queued packet must resume with its virtual key.
            packet.stage = PipelineStage::Flow(key);
            return self.steer_flow(interface, packet, &key);
        }
        let arrival = self.steering_mode_for(interface, key);
        let owner = self.env.shared.steering.owner_shard(key, arrival);
        if let Some(elsewhere) = self.hand_to_shard(owner, packet, PipelineStage::Flow(*key))? {
            return Ok(elsewhere);
        }
        if let Some(elsewhere) = self.fetch_session_from_old_shard(interface, packet, key)? {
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
        if let Some(elsewhere) = self.hand_to_shard(home, packet, PipelineStage::Fragment)? {
            return Ok(elsewhere);
        }
        self.check_fragment_can_be_queued(&datagram, packet)?;
        let (fragments, now) = (&mut self.state.fragment_tracker, self.env.now);
        let key = if packet.ip.is_later_fragment() {
            match fragments.on_later_fragment(datagram, fragment.offset, now) {
                LaterFragmentAction::Forward(key) => key,
                LaterFragmentAction::Wait => return self.hold_fragment(datagram, packet),
                LaterFragmentAction::DropTrackerFull => return Err(DropReason::FragmentTableFull),
                LaterFragmentAction::DropOverlap => return Err(DropReason::Malformed),
            }
        } else {
            let Some(key) = packet.ip.flow_key() else {
                return self.handle_without_flow_key(interface, packet);
            };
            match fragments.on_first_fragment(datagram, key, now) {
                FirstFragmentResult::Tracked => {}
                FirstFragmentResult::TrackedWithHeld => self.requeue_held_fragments(datagram),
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
        stage: PipelineStage,
    ) -> Result<Option<Outcome>, DropReason> {
        if to == self.env.shard_index {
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
        let mut held = packet.to_owned_frame(PipelineStage::Fragment);
        held.offload = Offload::None;
        let sender = self.env.sender_of(packet);
        let queued = self.state.held_fragments.hold(datagram, held, sender);
        self.env
            .record_limit_hit(types::Resource::Fragments, queued.err().flatten());
        queued
            .map(|()| Outcome::Waiting)
            .map_err(|_| DropReason::FragmentTableFull)
    }

    /// Resumes the fragments that arrived before the first fragment of `datagram`.
    fn requeue_held_fragments(&mut self, datagram: FragmentKey) {
        for held in self.state.held_fragments.take(&datagram) {
            self.state.requeue_frame(held, self.env.now);
        }
    }

    /// Classifies a packet on `interface` as inside, outside, waypoint or aliased, which determines how its shard is
    /// derived from `key`.
    pub(super) fn steering_mode_for(&self, interface: &Interface, key: &FlowKey) -> SteeringMode {
        if let Some(bucket) = self.env.shared.steering.bucket_of_translated_flow(key) {
            return SteeringMode::Aliased(bucket);
        }
        match self.hash_bucket_of_waypoint_port(interface, key) {
            Some(bucket) => SteeringMode::Waypoint(bucket),
            None if self.env.topology.has_source_nat(interface) => SteeringMode::Outside,
            None => SteeringMode::Inside,
        }
    }
}
