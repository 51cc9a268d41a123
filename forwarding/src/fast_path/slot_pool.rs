//! Tracks which slots of the next-hop map are free, and who holds the others.
//!
//! ```text
//! free ── allocate ──► assigned ── retire ──► retired ── reclaim, once no flow refers to it ──► free
//! ```

use types::{FairShares, Host, Sender};
use xdp::NextHopSlot;

/// The free and retired slots of one generation. Each other slot is charged to its neighbour, so that a host with many
/// addresses cannot take them all.
pub(super) struct SlotPool {
    free: Vec<NextHopSlot>,
    retired: Vec<(NextHopSlot, Sender)>,
    shares: FairShares,
}

impl SlotPool {
    pub(super) fn new() -> Self {
        let mut free: Vec<_> = NextHopSlot::all().collect();
        free.reverse();
        Self {
            shares: FairShares::new(free.len()),
            retired: Vec::new(),
            free,
        }
    }

    /// The number of assigned and retired slots.
    pub(super) const fn used(&self) -> usize {
        self.shares.used()
    }

    pub(super) const fn is_ready_to_stop(&self) -> bool {
        !self.retired.is_empty()
    }

    /// Assigns a slot to `holder`. The error names the host that holds too many.
    pub(super) fn allocate(&mut self, holder: Sender) -> Result<NextHopSlot, Host> {
        self.shares.acquire(holder)?;
        self.free.pop().ok_or(Host::Mac(holder.mac))
    }

    /// Takes back a slot that offloaded flows may still refer to. It stays charged to `holder` until it is reclaimed.
    pub(super) fn retire(&mut self, slot: NextHopSlot, holder: Sender) {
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

    fn neighbor(mac: u8, number: u32) -> Sender {
        Sender {
            interface: Giid(1),
            mac: MacAddr([2, 0, 0, 0, 0, mac]),
            ip: Ipv4Addr::from_bits(Ipv4Addr::new(198, 18, 0, 0).to_bits() + number).into(),
        }
    }

    #[test]
    fn a_host_with_many_addresses_gets_half_of_the_slots() {
        let mut pool = SlotPool::new();
        let assigned = (0..20_000).flat_map(|it| pool.allocate(neighbor(1, it)));
        assert_eq!(assigned.count(), 8_192);
        let greedy = neighbor(1, 20_000);
        assert_eq!(pool.allocate(greedy), Err(Host::Mac(greedy.mac)));
        assert!(pool.allocate(neighbor(2, 20_001)).is_ok());
    }

    #[test]
    fn slots_are_reused_without_end_but_never_while_a_flow_refers_to_them() {
        let mut pool = SlotPool::new();
        let referenced = pool.allocate(neighbor(1, 0)).unwrap();
        pool.retire(referenced, neighbor(1, 0));
        for number in 1..40_000 {
            let slot = pool.allocate(neighbor(1, number)).unwrap();
            assert_ne!(slot, referenced);
            pool.retire(slot, neighbor(1, number));
            pool.reclaim(|it| it == referenced);
        }
        assert_eq!(pool.used(), 1);
        pool.reclaim(|_| false);
        assert!(pool.used() == 0 && !pool.is_ready_to_stop());
    }
}
