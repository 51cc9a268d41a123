//! Compares the effective priority and reachability of two nodes.

use core::cmp::Ordering;

/// A node's priority and its tracking penalties.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct EffectivePriority {
    /// Its priority as configured.
    pub priority: u8,
    /// The weight of what it does not reach: tracked neighbours, and links that are down.
    pub lost: u16,
    /// How many virtual routers have no link there.
    pub links_down: u16,
}

impl EffectivePriority {
    /// Below zero for a node that has lost more than its priority; of two such nodes one is still better.
    pub(super) fn score(self) -> i32 {
        i32::from(self.priority) - i32::from(self.lost)
    }

    /// Whether a node of this worth would get the role from one of `other` because it reaches more: links first. A weight that
    /// does not make up for the difference of the priorities moves nothing.
    pub fn reaches_more_than(self, other: Self) -> bool {
        match self.links_down.cmp(&other.links_down) {
            Ordering::Less => true,
            Ordering::Equal => self.lost < other.lost && self.score() > other.score(),
            Ordering::Greater => false,
        }
    }
}
