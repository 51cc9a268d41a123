//! Redundancy group IDs and per-group values for the data plane.
//!
//! A router has one group unless it shares load between its nodes. Every shared interface belongs to one
//! group, as does every session for its lifetime. The group's active node owns the session.

use core::ops::{Index, IndexMut};
use std::sync::Arc;

use crate::role::{EpochGate, ForwardingState};

/// The maximum number of redundancy groups of a router.
pub const MAX_REDUNDANCY_GROUPS: usize = 4;

/// Identifies a redundancy group by its position in the configuration that the node started with.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[repr(u8)]
pub enum GroupId {
    /// The first redundancy group, which every router has.
    #[default]
    First,
    /// The second redundancy group.
    Second,
    /// The third redundancy group.
    Third,
    /// The fourth redundancy group.
    Fourth,
}

impl GroupId {
    /// All group IDs, in order.
    pub const ALL: [Self; MAX_REDUNDANCY_GROUPS] =
        [Self::First, Self::Second, Self::Third, Self::Fourth];

    /// The group whose index is in the two lowest bits of `bits`.
    pub const fn from_low_two_bits(bits: u128) -> Self {
        match bits & 3 {
            0 => Self::First,
            1 => Self::Second,
            2 => Self::Third,
            _ => Self::Fourth,
        }
    }

    /// The group's zero-based index, which fits in two bits.
    pub const fn ordinal(self) -> u8 {
        self as u8
    }
}

/// An array with one value for each possible redundancy group.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct PerGroup<T>(pub [T; MAX_REDUNDANCY_GROUPS]);

impl<T> PerGroup<T> {
    /// Computes each group's value by calling `value`.
    pub fn from_fn(value: impl FnMut(GroupId) -> T) -> Self {
        Self(GroupId::ALL.map(value))
    }

    /// Gives every group the same value.
    pub fn filled_with(value: T) -> Self
    where
        T: Clone,
    {
        Self::from_fn(|_| value.clone())
    }

    /// Whether the value of any group satisfies `predicate`.
    pub fn any(&self, predicate: impl FnMut(&T) -> bool) -> bool {
        self.0.iter().any(predicate)
    }
}

impl<T> Index<GroupId> for PerGroup<T> {
    type Output = T;

    #[inline]
    #[expect(
        clippy::indexing_slicing,
        reason = "the array has an element for each variant"
    )]
    fn index(&self, group: GroupId) -> &T {
        &self.0[usize::from(group.ordinal())]
    }
}

impl<T> IndexMut<GroupId> for PerGroup<T> {
    #[inline]
    #[expect(
        clippy::indexing_slicing,
        reason = "the array has an element for each variant"
    )]
    fn index_mut(&mut self, group: GroupId) -> &mut T {
        &mut self.0[usize::from(group.ordinal())]
    }
}

impl PerGroup<ForwardingState> {
    /// Whether this node forwards for any group.
    pub fn is_any_forwarding(&self) -> bool {
        self.any(|state| state.is_forwarding())
    }

    /// Whether this node is standby for any group.
    pub fn is_any_standby(&self) -> bool {
        self.any(|state| !state.is_forwarding())
    }

    /// Whether this node has the active role in any group.
    pub fn is_any_active(&self) -> bool {
        self.any(|state| state.is_active())
    }
}

/// The epoch fences of all redundancy groups of a node, each of which enables or blocks forwarding for its group.
/// Clones share the fences.
///
/// A group that is not configured uses the first group's fence, because sessions outlive the configuration under which
/// they started.
#[derive(Clone, Debug)]
pub struct GroupEpochGates {
    first: EpochGate,
    others: Arc<[EpochGate]>,
}

impl GroupEpochGates {
    /// Creates closed fences for `groups` groups: at least one, and at most [`MAX_REDUNDANCY_GROUPS`].
    pub fn new_closed(groups: usize) -> Self {
        let others = 1..groups.min(MAX_REDUNDANCY_GROUPS);
        Self {
            first: EpochGate::new_closed(),
            others: others.map(|_| EpochGate::new_closed()).collect(),
        }
    }

    /// The epoch fence of `group`, or of the first group if `group` is not configured.
    pub fn for_group(&self, group: GroupId) -> &EpochGate {
        let other = usize::from(group.ordinal()).checked_sub(1);
        let other = other.and_then(|index| self.others.get(index));
        other.unwrap_or(&self.first)
    }

    /// Returns `group` if it is configured, and otherwise the first group.
    pub fn configured_or_first_group(&self, group: GroupId) -> GroupId {
        if usize::from(group.ordinal()) <= self.others.len() {
            group
        } else {
            GroupId::First
        }
    }

    /// Iterates over the configured groups and their epoch fences.
    pub fn iter(&self) -> impl Iterator<Item = (GroupId, &EpochGate)> {
        let gates = core::iter::once(&self.first).chain(&*self.others);
        GroupId::ALL.into_iter().zip(gates)
    }

    /// Whether more than one group is configured.
    pub fn has_multiple_groups(&self) -> bool {
        !self.others.is_empty()
    }

    /// This node's current forwarding state in each group. Each fence is read once.
    pub fn forwarding_states(&self) -> PerGroup<ForwardingState> {
        let mut states = PerGroup::filled_with(self.first.forwarding_state());
        for (group, gate) in self.iter().skip(1) {
            states[group] = gate.forwarding_state();
        }
        states
    }
}

/// Wraps the epoch fence of a node that has only one group.
impl From<EpochGate> for GroupEpochGates {
    fn from(first: EpochGate) -> Self {
        Self {
            first,
            others: Arc::new([]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Epoch;

    #[test]
    fn unconfigured_redundancy_group_uses_the_epoch_gate_of_the_first_group() {
        let gates = GroupEpochGates::new_closed(2);
        gates.for_group(GroupId::First).open(Epoch(7));
        let (active, standby) = (ForwardingState::Active(Epoch(7)), ForwardingState::Standby);
        assert_eq!(
            gates.forwarding_states().0,
            [active, standby, active, active]
        );
        assert_eq!(
            GroupId::ALL.map(|group| gates.configured_or_first_group(group).ordinal()),
            [0, 1, 0, 0]
        );
        assert!(
            gates.forwarding_states().is_any_forwarding()
                && gates.forwarding_states().is_any_standby()
        );
    }

    #[test]
    fn number_of_epoch_gates_is_clamped_between_one_and_four() {
        let count = |groups| GroupEpochGates::new_closed(groups).iter().count();
        assert_eq!([0, 1, 4, 9].map(count), [1, 1, 4, 4]);
    }
}
