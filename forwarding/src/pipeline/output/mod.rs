//! Everything that leaves the pipeline: frames, errors, punted packets and requests to the neighbour actor.

pub(super) mod egress;
mod errors;
mod neighbors;
pub(super) mod punt;
mod shaping;

use std::collections::VecDeque;

use types::{DropReason, Epoch, Instant, PerGroup, SenderLimiter};
use wire::rewrite;

use self::shaping::ShapingClass;
use super::Outcome;
use super::packet::Packet;
use crate::io::port::Offload;
use crate::model::plan::{Interface, PortIndex};
use crate::state::env::BatchEnv;
use crate::state::outbox::{InputFrame, Outbox, PipelineStage, QueuedFrame};
use crate::state::steering::ShardIndex;
use crate::state::unresolved::{DeferredFrame, ResolutionQueue};

/// The queues and rate limits of a shard's output.
#[derive(Default)]
pub(crate) struct OutputState {
    pub(crate) frames_awaiting_neighbor: ResolutionQueue,
    /// Frames to be run through the pipeline after the current one.
    pub(crate) requeued_frames: VecDeque<QueuedFrame>,
    icmp_limiter: SenderLimiter,
    neighbor_message_limiter: SenderLimiter,
    epoch_of_last_sent_packet: PerGroup<Option<Epoch>>,
}

/// The output for one packet. It can change no session.
pub(super) struct Output<'a, O> {
    pub(super) env: &'a BatchEnv,
    pub(super) out: &'a mut O,
    pub(super) state: &'a mut OutputState,
    /// The buffer for a frame that the router builds.
    pub(super) frame_buffer: &'a mut Vec<u8>,
    /// Selects the shaping queue for the frames of the current packet.
    pub(super) shaping: ShapingClass,
}

impl OutputState {
    /// Queues a frame to be run through the pipeline after the current one.
    pub(crate) fn requeue_frame(&mut self, held: DeferredFrame, now: Instant) {
        self.requeued_frames.push_back(QueuedFrame {
            ingress: held.ingress,
            frame: held.frame,
            offload: held.offload,
            stage: held.stage,
            queued_at: now,
        });
    }
}

impl<'a, O: Outbox> Output<'a, O> {
    #[inline]
    pub(super) fn new(
        env: &'a BatchEnv,
        state: &'a mut OutputState,
        frame_buffer: &'a mut Vec<u8>,
        out: &'a mut O,
    ) -> Self {
        Self {
            env,
            out,
            state,
            frame_buffer,
            shaping: ShapingClass::default(),
        }
    }

    pub(super) const fn with_env<'e>(&'e mut self, env: &'e BatchEnv) -> Output<'e, O> {
        Output {
            env,
            out: self.out,
            state: self.state,
            frame_buffer: self.frame_buffer,
            shaping: self.shaping,
        }
    }

    /// Sends the frame in the frame buffer through the current packet's shaping queue.
    pub(super) fn transmit_built_frame(&mut self, egress: PortIndex) {
        self.shaping.transmit(
            &self.env.topology,
            self.out,
            egress,
            self.frame_buffer,
            Offload::None,
        );
    }

    /// Sends a local service's `frame` unmodified on `interface`, for [`crate::PuntHandle::send_frame`].
    pub(super) fn send_verbatim(&mut self, interface: &Interface, frame: &[u8]) -> Outcome {
        self.out
            .transmit_control(interface.port, frame, Offload::None);
        Outcome::Sent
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
}

impl BatchEnv {
    /// Gives a reply that the router has built the device's own MAC address, unless this node is active on `interface`.
    pub(super) fn set_source_of_generated_frame(&self, interface: &Interface, frame: &mut [u8]) {
        if !self.role_on(interface).is_active() {
            rewrite::set_source_mac(frame, interface.mac);
        }
    }
}
