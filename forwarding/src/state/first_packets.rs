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
const SOFT_CAPACITY: usize = 16_384;
/// A queued first packet is dropped after this long, when its sender will have retransmitted it (RFC 6298 §2.1).
pub(crate) const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Selects a queue: the tenant (`None` is the global one), and whether the host is [heavy](session::Table::is_heavy).
/// Heavy hosts queue apart, so that a flood does not delay the other hosts of its tenant.
type QueueKey = (Option<Name>, bool);

/// Round-robin queues of first packets, per tenant.
#[derive(Debug, Default)]
pub(crate) struct FirstPacketQueue {
    tenants: HashMap<QueueKey, VecDeque<QueuedFrame>>,
    /// The keys of the non-empty queues, in service order.
    rotation: VecDeque<QueueKey>,
    waiting: usize,
}

impl FirstPacketQueue {
    /// Whether another packet of `tenant` may be queued: always below `SOFT_CAPACITY`, and above it only if the tenant
    /// has less than an equal share. The total stays below twice `SOFT_CAPACITY`.
    pub(crate) fn has_capacity(&self, tenant: Option<&Name>, is_heavy: bool) -> bool {
        if self.waiting < SOFT_CAPACITY {
            return true;
        }
        let Some(tenants) = NonZero::new(self.rotation.len()) else {
            return true;
        };
        let of_tenant = self.tenants.get(&(tenant.cloned(), is_heavy));
        of_tenant.map_or(0, VecDeque::len) < SOFT_CAPACITY / tenants
    }

    pub(crate) fn push(&mut self, tenant: Option<&Name>, is_heavy: bool, input: QueuedFrame) {
        let tenant = (tenant.cloned(), is_heavy);
        let queue = self.tenants.entry(tenant.clone()).or_default();
        if queue.is_empty() {
            self.rotation.push_back(tenant);
        }
        queue.push_back(input);
        self.waiting += 1;
    }

    /// Dequeues the oldest frame of the next tenant in the rotation.
    pub(crate) fn next(&mut self) -> Option<QueuedFrame> {
        let tenant = self.rotation.pop_front()?;
        let queue = self.tenants.get_mut(&tenant)?;
        let input = queue.pop_front();
        if queue.is_empty() {
            self.tenants.remove(&tenant);
        } else {
            self.rotation.push_back(tenant);
        }
        self.waiting -= usize::from(input.is_some());
        input
    }

    pub(crate) const fn len(&self) -> usize {
        self.waiting
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.waiting == 0
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut QueuedFrame> {
        self.tenants.values_mut().flatten()
    }
}

#[cfg(test)]
mod tests {
    use types::Instant;

    use super::*;
    use crate::io::port::Offload;
    use crate::model::plan::PortIndex;
    use crate::state::outbox::Stage;

    fn input(mark: usize) -> QueuedFrame {
        QueuedFrame {
            ingress: PortIndex(mark),
            frame: Vec::new(),
            offload: Offload::None,
            stage: Stage::Arrived,
            queued_at: Instant::START,
        }
    }

    fn marks(queue: &mut FirstPacketQueue) -> Vec<usize> {
        let next = || queue.next().map(|input| input.ingress.0);
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn tenants_are_served_round_robin_and_in_fifo_order() {
        let [guests, staff] = ["guests", "staff"].map(Name::from);
        let mut queue = FirstPacketQueue::default();
        for mark in 0..4 {
            queue.push(Some(&guests), false, input(mark));
        }
        queue.push(Some(&staff), false, input(10));
        queue.push(None, false, input(20));
        queue.push(Some(&staff), false, input(11));
        assert_eq!(marks(&mut queue), [0, 10, 20, 1, 11, 2, 3]);
        assert!(queue.is_empty() && queue.tenants.is_empty());
    }

    #[test]
    fn flooding_tenant_leaves_queue_capacity_for_other_tenants() {
        let [flood, staff] = ["flood", "staff"].map(Name::from);
        let mut queue = FirstPacketQueue::default();
        let fill = |queue: &mut FirstPacketQueue, tenant: &Name| {
            let mut taken = 0;
            while queue.has_capacity(Some(tenant), false) {
                queue.push(Some(tenant), false, input(0));
                taken += 1;
            }
            taken
        };
        assert_eq!(fill(&mut queue, &flood), SOFT_CAPACITY);
        assert!(
            queue.has_capacity(Some(&staff), false),
            "a tenant with an empty queue is admitted"
        );
        assert_eq!(fill(&mut queue, &staff), SOFT_CAPACITY / 2);
        assert!(queue.has_capacity(None, false));
        assert!(queue.len() < 2 * SOFT_CAPACITY);
    }
}
