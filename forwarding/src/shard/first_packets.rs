//! Processes queued first packets and records session setup times.

use types::{DropReason, Instant};

use super::Shard;
use crate::pipeline::Outcome;
use crate::state::first_packets::QUEUE_TIMEOUT;
use crate::state::outbox::{Outbox, QueuedFrame, Stage};
use crate::stats::sessions::{Setup, Transport};

impl Shard {
    /// Whether `more` frames wait than are about to be processed. Then, and while others wait already, first packets are
    /// set aside, and known sessions go before them.
    pub fn crowd(&mut self, more: bool) {
        self.state.is_crowded = more || !self.state.first_packets.is_empty();
    }

    /// How many first packets wait for their turn.
    pub(crate) const fn first_packets(&self) -> usize {
        self.state.first_packets.len()
    }

    /// The first packet whose turn it is, if any waits; it belongs to [`Shard::process_first`].
    pub fn next_first(&mut self) -> Option<QueuedFrame> {
        let next = self.state.first_packets.next();
        let waiting = self.state.first_packets.len() as u64;
        self.env.counters.first_packets.set(waiting);
        next
    }

    /// Opens the session of a frame that [`Shard::next_first`] gave, unless it has waited for too long.
    pub fn process_first(
        &mut self,
        input: &mut QueuedFrame,
        out: &mut impl Outbox,
    ) -> Result<Outcome, DropReason> {
        let waited = self.env.now.saturating_since(input.queued_at);
        self.env.counters.waited_longer(waited);
        if waited > QUEUE_TIMEOUT {
            if let Stage::Home(key) = input.stage {
                self.state.setups.push(Setup {
                    transport: Transport::of(key.protocol),
                    is_opened: false,
                    since: input.queued_at,
                });
            }
            self.env.counters.drops.count(DropReason::QueueTimeout);
            self.env
                .capture_drop(input.ingress, &input.frame, DropReason::QueueTimeout);
            return Err(DropReason::QueueTimeout);
        }
        self.state.is_crowded = false;
        let before = self.state.setups.len();
        let result = self.run_counted(input.lend(), out);
        if let Some(setup) = self.state.setups.get_mut(before) {
            setup.since = input.queued_at;
        }
        self.drain_next(out);
        result
    }

    /// Whether [`Shard::time_setups`] has something to do.
    pub(crate) const fn has_setups(&self) -> bool {
        !self.state.setups.is_empty()
    }

    /// The frames of this turn have left at `now`.
    pub fn time_setups(&mut self, now: Instant) {
        let session_stats = &self.env.counters.session_stats;
        for setup in self.state.setups.drain(..) {
            session_stats.set_up(setup, now);
        }
    }
}
