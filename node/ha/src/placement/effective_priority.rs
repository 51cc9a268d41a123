//! Compares the effective priority and reachability of two nodes.

use core::cmp::Ordering;

/// A node's priority and its tracking penalties.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct EffectivePriority {
    /// The node's configured VRRP priority.
    pub priority: u8,
    /// The total weight of unreachable tracked neighbours and of links that are down.
    pub tracking_penalty: u16,
    /// The number of the node's virtual routers whose link is down.
    pub links_down: u16,
}

impl EffectivePriority {
    /// The priority minus the penalty. It may be negative, so that two heavily penalized nodes can still be compared.
    pub(super) fn priority_minus_penalty(self) -> i32 {
        i32::from(self.priority) - i32::from(self.tracking_penalty)
    }

    /// Whether this node has better reachability than `other`, and should therefore be active. Fewer links down wins;
    /// otherwise the lower penalty must outweigh the difference of priorities.
    pub fn has_better_reachability_than(self, other: Self) -> bool {
        match self.links_down.cmp(&other.links_down) {
            Ordering::Less => true,
            Ordering::Equal => {
                self.tracking_penalty < other.tracking_penalty
                    && self.priority_minus_penalty() > other.priority_minus_penalty()
            }
            Ordering::Greater => false,
        }
    }
}
