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

/// First packets that wait at a session processor before tenants are held to equal shares: some hundred milliseconds
/// of its time.
const ROOM: usize = 16_384;
/// By then its sender has sent a first packet again (RFC 6298 §2.1).
pub(crate) const QUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Selects a queue: the tenant (`None` is the global one), and whether the host is [heavy](session::Table::is_heavy).
/// Heavy hosts queue apart, so that a flood does not delay the other hosts of its tenant.
type Tenant = (Option<Name>, bool);

/// First packets by tenant.
#[derive(Debug, Default)]
pub(crate) struct FirstPackets {
    tenants: HashMap<Tenant, VecDeque<QueuedFrame>>,
    /// Those of whom some wait, the next one first.
    turns: VecDeque<Tenant>,
    waiting: usize,
}

impl FirstPackets {
    /// Whether there is room for another one of `tenant`: for anybody's while there is some, then for whoever has less
    /// than an equal share of it. So there are never twice as many as there is room for.
    pub(crate) fn has_room(&self, tenant: Option<&Name>, is_heavy: bool) -> bool {
        if self.waiting < ROOM {
            return true;
        }
        let Some(tenants) = NonZero::new(self.turns.len()) else {
            return true;
        };
        let of_tenant = self.tenants.get(&(tenant.cloned(), is_heavy));
        of_tenant.map_or(0, VecDeque::len) < ROOM / tenants
    }

    /// Lets `parcel` wait behind others of its tenant.
    pub(crate) fn push(&mut self, tenant: Option<&Name>, is_heavy: bool, input: QueuedFrame) {
        let tenant = (tenant.cloned(), is_heavy);
        let queue = self.tenants.entry(tenant.clone()).or_default();
        if queue.is_empty() {
            self.turns.push_back(tenant);
        }
        queue.push_back(input);
        self.waiting += 1;
    }

    /// The longest waiting one of the tenant whose turn it is.
    pub(crate) fn next(&mut self) -> Option<QueuedFrame> {
        let tenant = self.turns.pop_front()?;
        let queue = self.tenants.get_mut(&tenant)?;
        let input = queue.pop_front();
        if queue.is_empty() {
            self.tenants.remove(&tenant);
        } else {
            self.turns.push_back(tenant);
        }
        self.waiting -= usize::from(input.is_some());
        input
    }

    /// How many wait.
    pub(crate) const fn len(&self) -> usize {
        self.waiting
    }

    /// Whether none waits.
    pub(crate) const fn is_empty(&self) -> bool {
        self.waiting == 0
    }

    /// All of them, to be changed in place.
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

    fn marks(queue: &mut FirstPackets) -> Vec<usize> {
        let next = || queue.next().map(|input| input.ingress.0);
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn tenants_take_turns_and_each_ones_packets_stay_in_order() {
        let [guests, staff] = ["guests", "staff"].map(Name::from);
        let mut queue = FirstPackets::default();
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
    fn whoever_fills_the_room_leaves_some_for_others() {
        let [flood, staff] = ["flood", "staff"].map(Name::from);
        let mut queue = FirstPackets::default();
        let fill = |queue: &mut FirstPackets, tenant: &Name| {
            let mut taken = 0;
            while queue.has_room(Some(tenant), false) {
                queue.push(Some(tenant), false, input(0));
                taken += 1;
            }
            taken
        };
        assert_eq!(fill(&mut queue, &flood), ROOM);
        assert!(queue.has_room(Some(&staff), false), "it has nothing yet");
        assert_eq!(fill(&mut queue, &staff), ROOM / 2);
        assert!(queue.has_room(None, false));
        assert!(queue.len() < 2 * ROOM);
    }
}
