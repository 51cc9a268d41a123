//! Holds datagrams that arrive ahead of their metadata. The first datagram of a session may be its
//! only one, and is not retransmitted.
//!
//! The queue holds 128 frames. Overflow and timeouts are dropped as `unknown-waypoint`.

use core::time::Duration;
use std::collections::VecDeque;

use types::{FlowKey, Instant};

use crate::state::outbox::{PipelineStage, QueuedFrame};

/// The queue capacity: enough for the fragments of two maximum-size datagrams.
const CAPACITY: usize = 128;
/// How long a datagram may wait for its SVR metadata. It equals the first-packet queue's timeout, because the metadata
/// may be queued there.
const QUEUE_TIMEOUT: Duration = crate::state::first_packets::QUEUE_TIMEOUT;

/// One shard's queue of datagrams that arrived ahead of their SVR metadata, oldest first.
#[derive(Default)]
pub(crate) struct ReorderQueue(VecDeque<QueuedFrame>);

impl ReorderQueue {
    pub(crate) fn has_capacity(&self) -> bool {
        self.0.len() < CAPACITY
    }

    /// Queues a frame, whose stage must be [`PipelineStage::AtOwner`] with its flow key.
    pub(crate) fn hold(&mut self, input: QueuedFrame) {
        self.0.push_back(input);
    }

    /// Moves the frames of the flow `key` to `next`.
    pub(crate) fn release(&mut self, key: &FlowKey, next: &mut VecDeque<QueuedFrame>) {
        let stage = PipelineStage::AtOwner(*key);
        while let Some(index) = self.0.iter().position(|it| it.stage == stage) {
            next.extend(self.0.remove(index));
        }
    }

    pub(crate) fn pop_expired(&mut self, now: Instant) -> Option<QueuedFrame> {
        self.0
            .pop_front_if(|it| it.queued_at + QUEUE_TIMEOUT <= now)
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut QueuedFrame> {
        self.0.iter_mut()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.0.front().map(|it| it.queued_at + QUEUE_TIMEOUT)
    }
}
