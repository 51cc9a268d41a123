//! Processes queued first packets and records session setup times.

use types::{DropReason, Instant};

use super::Shard;
use crate::pipeline::Outcome;
use crate::state::first_packets::QUEUE_TIMEOUT;
use crate::state::outbox::{Outbox, PipelineStage, QueuedFrame};
use crate::stats::sessions::{PendingSetupTiming, Transport};

impl Shard {
    /// Updates the shard's overload state; `more` means that more than one batch of frames is pending. Under overload,
    /// and until their queue is empty, first packets of new flows are queued so that existing sessions go first.
    pub fn set_overloaded(&mut self, more: bool) {
        self.state.sessions.is_overloaded =
            more || !self.state.sessions.first_packet_queue.is_empty();
    }

    pub(crate) const fn queued_first_packets(&self) -> usize {
        self.state.sessions.first_packet_queue.len()
    }

    /// Dequeues the next first packet of a new flow, which the caller must pass to [`Shard::process_first_packet`].
    pub fn pop_first_packet(&mut self) -> Option<QueuedFrame> {
        let next = self.state.sessions.first_packet_queue.pop_round_robin();
        let waiting = self.state.sessions.first_packet_queue.len() as u64;
        self.env.counters.queued_first_packets.set(waiting);
        next
    }

    /// Opens the session of a frame from [`Shard::pop_first_packet`], or drops the frame if it was queued for too long.
    pub fn process_first_packet(
        &mut self,
        input: &mut QueuedFrame,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        let waited = self.env.now.saturating_since(input.queued_at);
        self.env.counters.add_extra_queue_wait(waited);
        if waited > QUEUE_TIMEOUT {
            if let PipelineStage::AtOwner(key) = input.stage {
                self.state
                    .sessions
                    .pending_setup_timings
                    .push(PendingSetupTiming {
                        transport: Transport::of(key.protocol),
                        is_opened: false,
                        started_at: input.queued_at,
                    });
            }
            self.env
                .count_timed_out_frame(input, DropReason::QueueTimeout);
            return Err(DropReason::QueueTimeout);
        }
        self.state.sessions.is_overloaded = false;
        let before = self.state.sessions.pending_setup_timings.len();
        let result = self.run_pipeline(input.as_input(), out);
        if let Some(setup) = self.state.sessions.pending_setup_timings.get_mut(before) {
            setup.started_at = input.queued_at;
        }
        self.process_requeued_frames(out);
        result
    }

    pub(crate) const fn has_setup_times_to_record(&self) -> bool {
        !self.state.sessions.pending_setup_timings.is_empty()
    }

    /// Records the duration of this iteration's session setups, whose frames were sent at `now`.
    pub fn record_setup_times(&mut self, now: Instant) {
        let session_stats = &self.env.counters.session_stats;
        for setup in self.state.sessions.pending_setup_timings.drain(..) {
            session_stats.record_setup(setup, now);
        }
    }
}
