//! Redundancy group IDs and per-group values for the data plane.
//!
//! A router has one group unless it shares load between its nodes. Every shared interface belongs to one
//! group, as does every session for its lifetime. The group's active node owns the session.

use core::ops::{Index, IndexMut};
use std::sync::Arc;

use crate::role::{EpochGate, Part};

/// Redundancy groups of a router, at most.
pub const MAX_GROUPS: usize = 4;

/// A redundancy group, by its place in the configuration that the node started with.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[repr(u8)]
pub enum GroupId {
    /// The one that every router has.
    #[default]
    First,
    /// The second.
    Second,
    /// The third.
    Third,
    /// The fourth.
    Fourth,
}

impl GroupId {
    /// All of them, in order.
    pub const ALL: [Self; MAX_GROUPS] = [Self::First, Self::Second, Self::Third, Self::Fourth];

    /// The group that the two lowest of `bits` name.
    pub const fn from_bits(bits: u128) -> Self {
        match bits & 3 {
            0 => Self::First,
            1 => Self::Second,
            2 => Self::Third,
            _ => Self::Fourth,
        }
    }

    /// Its place, from 0: two bits.
    pub const fn place(self) -> u8 {
        self as u8
    }
}

/// A value for every group that there may be.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct PerGroup<T>(pub [T; MAX_GROUPS]);

impl<T> PerGroup<T> {
    /// What `value` says of each.
    pub fn from_fn(value: impl FnMut(GroupId) -> T) -> Self {
        Self(GroupId::ALL.map(value))
    }

    /// The same for all.
    pub fn all(value: T) -> Self
    where
        T: Clone,
    {
        Self::from_fn(|_| value.clone())
    }

    /// Whether that is so of any.
    pub fn any(&self, is_so: impl FnMut(&T) -> bool) -> bool {
        self.0.iter().any(is_so)
    }
}

impl<T> Index<GroupId> for PerGroup<T> {
    type Output = T;

    #[inline]
    #[expect(clippy::indexing_slicing, reason = "there is a place for each variant")]
    fn index(&self, group: GroupId) -> &T {
        &self.0[usize::from(group.place())]
    }
}

impl<T> IndexMut<GroupId> for PerGroup<T> {
    #[inline]
    #[expect(clippy::indexing_slicing, reason = "there is a place for each variant")]
    fn index_mut(&mut self, group: GroupId) -> &mut T {
        &mut self.0[usize::from(group.place())]
    }
}

impl PerGroup<Part> {
    /// Whether this node forwards for any group.
    pub fn forwards(&self) -> bool {
        self.any(|part| part.forwards())
    }

    /// Whether it leaves any to somebody else.
    pub fn stands_by(&self) -> bool {
        self.any(|part| !part.forwards())
    }

    /// Whether it has the role of any.
    pub fn has_role(&self) -> bool {
        self.any(|part| part.has_role())
    }
}

/// The gates of all groups of a node; clones are the same gates.
///
/// A group that the node does not have goes with its first one: sessions outlive the configuration that they began under.
#[derive(Clone, Debug)]
pub struct Gates {
    first: EpochGate,
    others: Arc<[EpochGate]>,
}

impl Gates {
    /// Closed gates for so many groups: one at least, [`MAX_GROUPS`] at most.
    pub fn closed(groups: usize) -> Self {
        let others = 1..groups.min(MAX_GROUPS);
        Self {
            first: EpochGate::closed(),
            others: others.map(|_| EpochGate::closed()).collect(),
        }
    }

    /// The gate that `group` goes by.
    pub fn of(&self, group: GroupId) -> &EpochGate {
        let other = usize::from(group.place()).checked_sub(1);
        let other = other.and_then(|place| self.others.get(place));
        other.unwrap_or(&self.first)
    }

    /// The group that `group` goes with: itself, if the node has it.
    pub fn stands_for(&self, group: GroupId) -> GroupId {
        if usize::from(group.place()) <= self.others.len() {
            group
        } else {
            GroupId::First
        }
    }

    /// The groups that there are, with their gates.
    pub fn iter(&self) -> impl Iterator<Item = (GroupId, &EpochGate)> {
        let gates = core::iter::once(&self.first).chain(&*self.others);
        GroupId::ALL.into_iter().zip(gates)
    }

    /// Whether there is more than one.
    pub fn are_several(&self) -> bool {
        !self.others.is_empty()
    }

    /// This node's part in each group now. Each gate is read once.
    pub fn parts(&self) -> PerGroup<Part> {
        let mut parts = PerGroup::all(self.first.part());
        for (group, gate) in self.iter().skip(1) {
            parts[group] = gate.part();
        }
        parts
    }
}

/// A node of one group.
impl From<EpochGate> for Gates {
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
    fn a_group_that_the_node_does_not_have_goes_with_the_first() {
        let gates = Gates::closed(2);
        gates.of(GroupId::First).open(Epoch(7));
        let (active, standby) = (Part::Active(Epoch(7)), Part::Standby);
        assert_eq!(gates.parts().0, [active, standby, active, active]);
        assert_eq!(
            GroupId::ALL.map(|group| gates.stands_for(group).place()),
            [0, 1, 0, 0]
        );
        assert!(gates.parts().forwards() && gates.parts().stands_by());
    }

    #[test]
    fn there_is_one_gate_at_least_and_four_at_most() {
        let count = |groups| Gates::closed(groups).iter().count();
        assert_eq!([0, 1, 4, 9].map(count), [1, 1, 4, 4]);
    }
}
