//! An index from inside endpoint to port. The endpoint itself is stored only with the port's holder.
//!
//! Open addressing with linear probing over ports. A mapping costs four bytes here; a map with the
//! endpoint as key costs fifty, and a busy address has sixty thousand mappings.

use ahash::RandomState;
use types::Endpoint;

/// The value of an empty hash table slot. No NAT mapping has port zero.
const EMPTY_SLOT: u16 = 0;
const INITIAL_SLOTS: usize = 64;

/// A hash table from inside endpoint to NAT port that stores only the ports. Callers pass a function that returns the
/// inside endpoint of each indexed port.
#[derive(Debug)]
pub(crate) struct PortByInsideEndpoint {
    slots: Vec<u16>,
    len: usize,
    hasher: RandomState,
}

impl PortByInsideEndpoint {
    pub(crate) const fn new(hasher: RandomState) -> Self {
        Self {
            slots: Vec::new(),
            len: 0,
            hasher,
        }
    }

    pub(crate) fn find(
        &self,
        inside: Endpoint,
        holder: impl Fn(u16) -> Option<Endpoint>,
    ) -> Option<u16> {
        let (_, port) = self.find_slot(inside, |port| holder(port) == Some(inside))?;
        Some(port)
    }

    /// Maps `inside` to `port`. `holder` must already return `inside` for that port.
    pub(crate) fn set(
        &mut self,
        inside: Endpoint,
        port: u16,
        holder: impl Fn(u16) -> Option<Endpoint>,
    ) {
        if let Some((at, _)) = self.find_slot(inside, |other| holder(other) == Some(inside)) {
            return self.write_slot(at, port);
        }
        if (self.len + 1) * 3 > self.slots.len() * 2 {
            self.grow(holder);
        }
        self.insert_in_free_slot(inside, port);
        self.len += 1;
    }

    /// Removes the mapping of `inside` to `port`. Does nothing if `inside` is mapped to another port.
    pub(crate) fn remove(
        &mut self,
        inside: Endpoint,
        port: u16,
        holder: impl Fn(u16) -> Option<Endpoint>,
    ) {
        let Some((mut gap, _)) = self.find_slot(inside, |other| other == port) else {
            return;
        };
        self.len -= 1;
        // Backward-shift deletion: later entries move into the gap, unless that would put them before their home slot.
        let mask = self.slots.len() - 1;
        let mut at = gap;
        loop {
            at = (at + 1) & mask;
            let moved = self.slots.get(at).copied().unwrap_or(EMPTY_SLOT);
            if moved == EMPTY_SLOT {
                break;
            }
            let home = holder(moved).map_or(at, |inside| self.first_probed_slot(inside));
            if at.wrapping_sub(home) & mask >= at.wrapping_sub(gap) & mask {
                self.write_slot(gap, moved);
                gap = at;
            }
        }
        self.write_slot(gap, EMPTY_SLOT);
    }

    fn first_probed_slot(&self, inside: Endpoint) -> usize {
        let hash = self.hasher.hash_one(inside) & 0xffff_ffff;
        usize::try_from(hash).unwrap_or(0) & (self.slots.len().max(1) - 1)
    }

    fn find_slot(&self, inside: Endpoint, is_match: impl Fn(u16) -> bool) -> Option<(usize, u16)> {
        let mut at = self.first_probed_slot(inside);
        loop {
            // At least a third of the slots are empty, so this terminates.
            match self.slots.get(at).copied() {
                None | Some(EMPTY_SLOT) => return None,
                Some(port) if is_match(port) => return Some((at, port)),
                Some(_) => at = (at + 1) & (self.slots.len() - 1),
            }
        }
    }

    fn insert_in_free_slot(&mut self, inside: Endpoint, port: u16) {
        let mut at = self.first_probed_slot(inside);
        while self.slots.get(at).is_some_and(|slot| *slot != EMPTY_SLOT) {
            at = (at + 1) & (self.slots.len() - 1);
        }
        self.write_slot(at, port);
    }

    fn write_slot(&mut self, at: usize, port: u16) {
        if let Some(slot) = self.slots.get_mut(at) {
            *slot = port;
        }
    }

    fn grow(&mut self, holder: impl Fn(u16) -> Option<Endpoint>) {
        let size = (self.slots.len() * 2).max(INITIAL_SLOTS);
        let old = core::mem::replace(&mut self.slots, vec![EMPTY_SLOT; size]);
        for port in old.into_iter().filter(|port| *port != EMPTY_SLOT) {
            if let Some(inside) = holder(port) {
                self.insert_in_free_slot(inside, port);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    fn endpoint(number: u16) -> Endpoint {
        Endpoint::new([192, 0, 2, 1].into(), number)
    }

    proptest! {
        /// Compares the index with a `HashMap` while endpoints are added, change their port and are removed.
        #[test]
        fn inside_index_matches_a_hash_map(steps in prop::collection::vec((0_u16..40, 1_u16..60, any::<bool>()), 0..400)) {
            let mut insides = PortByInsideEndpoint::new(RandomState::with_seeds(1, 2, 3, 4));
            let mut holders = HashMap::<u16, Endpoint>::new();
            let mut model = HashMap::<Endpoint, u16>::new();
            for (number, port, is_insert) in steps {
                let inside = endpoint(number);
                if is_insert && !holders.contains_key(&port) {
                    holders.insert(port, inside);
                    insides.set(inside, port, |port| holders.get(&port).copied());
                    model.insert(inside, port);
                } else if !is_insert && let Some(inside) = holders.remove(&port) {
                    insides.remove(inside, port, |port| holders.get(&port).copied());
                    if model.get(&inside) == Some(&port) {
                        model.remove(&inside);
                    }
                }
                for number in 0..40 {
                    let inside = endpoint(number);
                    let found = insides.find(inside, |port| holders.get(&port).copied());
                    prop_assert_eq!(found, model.get(&inside).copied());
                }
            }
        }
    }
}
