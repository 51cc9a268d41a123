//! Finds the flow of each fragment.
//!
//! All fragments of a datagram first go to one shard, chosen by the fields that they share.
//! Fragments wait there until the first one identifies the flow. They then go to the flow's owner,
//! tagged with the flow key.

use std::time::Duration;

use ahash::RandomState;
use session::fragment::{FirstFragmentResult, LaterFragmentAction};
use session::{FragmentKey, FragmentLimits, FragmentTracker};
use types::{DropReason, FlowKey, Instant, Resource};
use wire::IpPacket;

use super::Outcome;
use super::output::Output;
use super::packet::Packet;
use crate::io::port::Offload;
use crate::model::flow::flow_of;
use crate::state::env::BatchEnv;
use crate::state::fragments::HeldFragments;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::unresolved::DeferredFrame;

/// How many fragmented datagrams a shard tracks, and for how long (RFC 4963: longer than any real reassembly takes).
const FRAGMENT_LIMITS: FragmentLimits = FragmentLimits {
    max_datagrams: 4096,
    datagram_timeout: Duration::from_secs(2),
};

/// The fragmented datagrams that one shard tracks.
pub(crate) struct Fragments {
    tracker: FragmentTracker,
    held: HeldFragments,
}

pub(super) enum FragmentFlow {
    Known(FlowKey),
    /// The first fragment of a packet that has no flow key.
    WithoutKey,
    /// The fragment waits for the first one, or was handed to another shard.
    Deferred(Outcome),
}

impl Fragments {
    pub(super) fn new(hasher: RandomState) -> Self {
        Self {
            tracker: FragmentTracker::new(FRAGMENT_LIMITS, hasher),
            held: HeldFragments::default(),
        }
    }

    /// Finds the flow of a received fragment, on the shard that tracks its datagram.
    pub(super) fn find_flow(
        &mut self,
        output: &mut Output<'_, impl Outbox>,
        packet: &mut Packet<'_>,
    ) -> Result<FragmentFlow, DropReason> {
        let fragment = packet.ip.fragment.ok_or(DropReason::Malformed)?;
        let datagram = FragmentKey {
            src: packet.ip.src,
            dst: packet.ip.dst,
            id: fragment.id,
            protocol: packet.ip.protocol,
        };
        let home = output.env.shared.steering.fragment_shard(&datagram);
        if let Some(elsewhere) = output.hand_to_shard(home, packet, PipelineStage::Fragment)? {
            return Ok(FragmentFlow::Deferred(elsewhere));
        }
        self.check_fragment_can_be_queued(output.env, &datagram, packet)?;
        let (fragments, now) = (&mut self.tracker, output.env.now);
        let key = if packet.ip.is_later_fragment() {
            match fragments.on_later_fragment(datagram, fragment.offset, now) {
                LaterFragmentAction::Forward(key) => key,
                LaterFragmentAction::Wait => {
                    return self
                        .hold_fragment(output.env, datagram, packet)
                        .map(FragmentFlow::Deferred);
                }
                LaterFragmentAction::DropTrackerFull => return Err(DropReason::FragmentTableFull),
                LaterFragmentAction::DropOverlap => return Err(DropReason::Malformed),
            }
        } else {
            let Some(key) = packet.ip.flow_key() else {
                return Ok(FragmentFlow::WithoutKey);
            };
            match fragments.on_first_fragment(datagram, key, now) {
                FirstFragmentResult::Tracked => {}
                FirstFragmentResult::TrackedWithHeld => {
                    self.requeue_held_fragments(output, datagram);
                }
                FirstFragmentResult::Full => return Err(DropReason::FragmentTableFull),
            }
            key
        };
        Ok(FragmentFlow::Known(key))
    }

    /// Refuses a non-first fragment of an unknown datagram if its sender has no space left in the queue of held
    /// fragments. The check runs first, so that a refused fragment takes no entry in the fragment tracker.
    fn check_fragment_can_be_queued(
        &self,
        env: &BatchEnv,
        datagram: &FragmentKey,
        packet: &Packet<'_>,
    ) -> Result<(), DropReason> {
        if !packet.ip.is_later_fragment() || self.tracker.contains(datagram) {
            return Ok(());
        }
        let checked = self.held.check_sender_quota(env.sender_of(packet));
        env.record_limit_hit(Resource::Fragments, checked.err());
        checked.map_err(|_| DropReason::FragmentTableFull)
    }

    fn hold_fragment(
        &mut self,
        env: &BatchEnv,
        datagram: FragmentKey,
        packet: &Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let mut held = packet.to_owned_frame(PipelineStage::Fragment);
        held.offload = Offload::None;
        let sender = env.sender_of(packet);
        let queued = self.held.hold(datagram, held, sender);
        env.record_limit_hit(Resource::Fragments, queued.err().flatten());
        queued
            .map(|()| Outcome::Waiting)
            .map_err(|_| DropReason::FragmentTableFull)
    }

    /// Resumes the fragments that arrived before the first fragment of `datagram`.
    fn requeue_held_fragments(
        &mut self,
        output: &mut Output<'_, impl Outbox>,
        datagram: FragmentKey,
    ) {
        for held in self.held.take(&datagram) {
            output.state.requeue_frame(held, output.env.now);
        }
    }

    /// The flow key of a packet that a local service sends; `None` for a non-first fragment whose first fragment was
    /// not seen. Fragments need not be held, because all packets of local services enter the same shard, in order.
    pub(super) fn flow_of_local_packet(
        &mut self,
        env: &BatchEnv,
        ip: &IpPacket,
    ) -> Option<FlowKey> {
        let Some(fragment) = ip.fragment else {
            return Some(flow_of(ip));
        };
        let datagram = FragmentKey {
            src: ip.src,
            dst: ip.dst,
            id: fragment.id,
            protocol: ip.protocol,
        };
        let (fragments, now) = (&mut self.tracker, env.now);
        if !ip.is_later_fragment() {
            let _else_the_rest_is_unknown = fragments.on_first_fragment(datagram, flow_of(ip), now);
            return Some(flow_of(ip));
        }
        let action = fragments.on_later_fragment(datagram, fragment.offset, now);
        let LaterFragmentAction::Forward(key) = action else {
            return None;
        };
        Some(key)
    }

    /// Forgets the datagrams that have timed out, and drops their held fragments.
    pub(crate) fn expire(&mut self, env: &BatchEnv) {
        self.tracker.expire(env.now, |datagram: FragmentKey| {
            for _ in self.held.take(&datagram) {
                env.counters
                    .drops
                    .increment(DropReason::FragmentWithoutFirst);
            }
        });
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.tracker.next_deadline()
    }

    pub(crate) fn held_frames_mut(&mut self) -> impl Iterator<Item = &mut DeferredFrame> {
        self.held.iter_mut()
    }
}
