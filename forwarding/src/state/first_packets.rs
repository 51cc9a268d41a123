//! Per-tenant fair queuing of first packets under overload.
//!
//! Opening a session costs as much as forwarding dozens of packets. An overloaded worker therefore
//! forwards known sessions first, and then opens a few sessions, round robin over the tenants. A
//! tenant that floods the router mainly delays itself.

use std::collections::VecDeque;
use std::num::NonZero;
use std::time::Duration;

use ahash::HashMap;
use types::Name;

use crate::state::outbox::QueuedFrame;

/// The number of queued first packets per worker above which tenants are limited to equal shares: a few hundred
/// milliseconds of work.
const FAIR_SHARE_ABOVE_QUEUE_LEN: usize = 16_384;
/// A queued first packet is dropped after this long, when its sender will have retransmitted it (RFC 6298 §2.1).
pub(crate) const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// The key of a first-packet queue: a hash of the tenant (`None` is the global one) and of whether the sender is a
/// [heavy](session::SessionTable::is_host_with_many_sessions) host. Heavy hosts have a separate queue, so that a flood
/// does not delay the other hosts of its tenant.
///
/// The hash has secret seeds. Cloning the name instead would write a reference count that all workers share.
type QueueKey = u64;

/// Queues the packets that would open new sessions, per tenant, and serves the tenants round robin.
#[derive(Debug, Default)]
pub(crate) struct FirstPacketQueue {
    tenant_queues: HashMap<QueueKey, VecDeque<QueuedFrame>>,
    /// The keys of the non-empty queues, in service order.
    round_robin_order: VecDeque<QueueKey>,
    packet_count: usize,
}

impl FirstPacketQueue {
    /// Whether another packet of `tenant` may be queued: always below `FAIR_SHARE_ABOVE_QUEUE_LEN`, and above it only if the tenant
    /// has less than an equal share. The total stays below twice `FAIR_SHARE_ABOVE_QUEUE_LEN`.
    pub(crate) fn has_capacity(&self, tenant: Option<&Name>, is_heavy: bool) -> bool {
        if self.packet_count < FAIR_SHARE_ABOVE_QUEUE_LEN {
            return true;
        }
        let Some(tenants) = NonZero::new(self.round_robin_order.len()) else {
            return true;
        };
        let of_tenant = self.tenant_queues.get(&self.key_of(tenant, is_heavy));
        of_tenant.map_or(0, VecDeque::len) < FAIR_SHARE_ABOVE_QUEUE_LEN / tenants
    }

    fn key_of(&self, tenant: Option<&Name>, is_heavy: bool) -> QueueKey {
        self.tenant_queues.hasher().hash_one((tenant, is_heavy))
    }

    pub(crate) fn push(&mut self, tenant: Option<&Name>, is_heavy: bool, input: QueuedFrame) {
        let tenant = self.key_of(tenant, is_heavy);
        let queue = self.tenant_queues.entry(tenant).or_default();
        if queue.is_empty() {
            self.round_robin_order.push_back(tenant);
        }
        queue.push_back(input);
        self.packet_count += 1;
    }

    /// Dequeues the oldest frame of the next tenant in the rotation.
    pub(crate) fn pop_round_robin(&mut self) -> Option<QueuedFrame> {
        let tenant = self.round_robin_order.pop_front()?;
        let queue = self.tenant_queues.get_mut(&tenant)?;
        let input = queue.pop_front();
        if queue.is_empty() {
            self.tenant_queues.remove(&tenant);
        } else {
            self.round_robin_order.push_back(tenant);
        }
        self.packet_count -= usize::from(input.is_some());
        input
    }

    pub(crate) const fn len(&self) -> usize {
        self.packet_count
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.packet_count == 0
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut QueuedFrame> {
        self.tenant_queues.values_mut().flatten()
    }
}

#[cfg(test)]
mod tests {
    use types::Instant;

    use super::*;
    use crate::io::port::Offload;
    use crate::model::plan::PortIndex;
    use crate::state::outbox::PipelineStage;

    fn frame_with_id(mark: usize) -> QueuedFrame {
        QueuedFrame {
            ingress: PortIndex(mark),
            frame: Vec::new(),
            offload: Offload::None,
            stage: PipelineStage::Arrived,
            queued_at: Instant::START,
        }
    }

    fn drain_frame_ids(queue: &mut FirstPacketQueue) -> Vec<usize> {
        let next = || queue.pop_round_robin().map(|input| input.ingress.0);
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn tenants_are_served_round_robin_and_in_fifo_order() {
        let [guests, staff] = ["guests", "staff"].map(Name::from);
        let mut queue = FirstPacketQueue::default();
        for mark in 0..4 {
            queue.push(Some(&guests), false, frame_with_id(mark));
        }
        queue.push(Some(&staff), false, frame_with_id(10));
        queue.push(None, false, frame_with_id(20));
        queue.push(Some(&staff), false, frame_with_id(11));
        assert_eq!(drain_frame_ids(&mut queue), [0, 10, 20, 1, 11, 2, 3]);
        assert!(queue.is_empty() && queue.tenant_queues.is_empty());
    }

    #[test]
    fn flooding_tenant_leaves_queue_capacity_for_other_tenants() {
        let [flood, staff] = ["flood", "staff"].map(Name::from);
        let mut queue = FirstPacketQueue::default();
        let fill = |queue: &mut FirstPacketQueue, tenant: &Name| {
            let mut taken = 0;
            while queue.has_capacity(Some(tenant), false) {
                queue.push(Some(tenant), false, frame_with_id(0));
                taken += 1;
            }
            taken
        };
        assert_eq!(fill(&mut queue, &flood), FAIR_SHARE_ABOVE_QUEUE_LEN);
        assert!(
            queue.has_capacity(Some(&staff), false),
            "a tenant with an empty queue is admitted"
        );
        assert_eq!(fill(&mut queue, &staff), FAIR_SHARE_ABOVE_QUEUE_LEN / 2);
        assert!(queue.has_capacity(None, false));
        assert!(queue.len() < 2 * FAIR_SHARE_ABOVE_QUEUE_LEN);
    }
}
