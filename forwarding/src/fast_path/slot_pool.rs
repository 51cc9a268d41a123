//! Tracks which slots of the next-hop map are free, and who holds the others.
//!
//! ```text
//! free ── allocate ──► assigned ── retire ──► retired ── reclaim, once no flow refers to it ──► free
//! ```

use types::{Host, PacketSender, SenderSlotQuotas};
use xdp::NextHopSlot;

/// The next-hop slots that are free, and those that are retired: no longer assigned, but possibly still referred to by
/// offloaded flows. Every slot that is not free counts against its neighbour's quota, so that a host with many
/// addresses cannot take them all. The pool is replaced whenever all flows are invalidated.
pub(super) struct NextHopSlotPool {
    free: Vec<NextHopSlot>,
    retired: Vec<(NextHopSlot, PacketSender)>,
    shares: SenderSlotQuotas,
}

impl NextHopSlotPool {
    pub(super) fn new() -> Self {
        let mut free: Vec<_> = NextHopSlot::all().collect();
        free.reverse();
        Self {
            shares: SenderSlotQuotas::new(free.len()),
            retired: Vec::new(),
            free,
        }
    }

    /// The number of assigned and retired slots.
    pub(super) const fn unavailable_slot_count(&self) -> usize {
        self.shares.used_slots()
    }

    pub(super) const fn has_slots_awaiting_reclaim(&self) -> bool {
        !self.retired.is_empty()
    }

    /// Assigns a slot to `holder`. The error names the host that holds too many.
    pub(super) fn allocate(&mut self, holder: PacketSender) -> Result<NextHopSlot, Host> {
        self.shares.acquire(holder)?;
        self.free.pop().ok_or(Host::Mac(holder.mac))
    }

    /// Takes back a slot that offloaded flows may still refer to. It stays charged to `holder` until it is reclaimed.
    pub(super) fn queue_for_reclaim(&mut self, slot: NextHopSlot, holder: PacketSender) {
        self.retired.push((slot, holder));
    }

    /// Frees the retired slots for which `is_referenced` is false.
    pub(super) fn reclaim(&mut self, is_referenced: impl Fn(NextHopSlot) -> bool) {
        for (slot, holder) in self.retired.extract_if(.., |it| !is_referenced(it.0)) {
            self.shares.release(holder);
            self.free.push(slot);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use types::{Giid, MacAddr};

    use super::*;

    fn neighbor(mac: u8, number: u32) -> PacketSender {
        PacketSender {
            interface: Giid(1),
            mac: MacAddr([2, 0, 0, 0, 0, mac]),
            ip: Ipv4Addr::from_bits(Ipv4Addr::new(198, 18, 0, 0).to_bits() + number).into(),
        }
    }

    #[test]
    fn a_host_with_many_addresses_gets_half_of_the_slots() {
        let mut pool = NextHopSlotPool::new();
        let assigned = (0..20_000).flat_map(|it| pool.allocate(neighbor(1, it)));
        assert_eq!(assigned.count(), 8_192);
        let greedy = neighbor(1, 20_000);
        assert_eq!(pool.allocate(greedy), Err(Host::Mac(greedy.mac)));
        assert!(pool.allocate(neighbor(2, 20_001)).is_ok());
    }

    #[test]
    fn slots_are_reused_without_end_but_never_while_a_flow_refers_to_them() {
        let mut pool = NextHopSlotPool::new();
        let referenced = pool.allocate(neighbor(1, 0)).unwrap();
        pool.queue_for_reclaim(referenced, neighbor(1, 0));
        for number in 1..40_000 {
            let slot = pool.allocate(neighbor(1, number)).unwrap();
            assert_ne!(slot, referenced);
            pool.queue_for_reclaim(slot, neighbor(1, number));
            pool.reclaim(|it| it == referenced);
        }
        assert_eq!(pool.unavailable_slot_count(), 1);
        pool.reclaim(|_| false);
        assert!(pool.unavailable_slot_count() == 0 && !pool.has_slots_awaiting_reclaim());
    }
}
