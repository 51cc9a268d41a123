//! Generates session IDs that are unique across nodes, workers and restarts, without coordination.

use types::{GroupId, NodeId, SessionId};

/// Makes session ids for one processor.
///
/// ```text
///  127            64 63  56 55       40 39   38 37   34 33        0
///  | boot: random   | node | processor | group | moves |  counter  |
/// ```
///
/// Two starts of one node differ by `boot`, which the caller draws at random once for each start.
#[derive(Clone, Debug)]
pub struct SessionIds {
    prefix: u128,
    next: u64,
}

impl SessionIds {
    const COUNTER_BITS: u32 = SessionId::MOVES_BIT;
    const PROCESSOR_BIT: u32 = 40;

    /// Ids of this node's processor number `processor` since this start.
    pub fn new(node: NodeId, processor: u16, boot: u64) -> Self {
        let origin = (u64::from(node.0) << 16 | u64::from(processor)) << Self::PROCESSOR_BIT;
        Self {
            prefix: u128::from(boot) << 64 | u128::from(origin),
            next: 0,
        }
    }

    /// An id of `group` that nobody else makes. A million sessions a second exhaust the counter in five hours of
    /// that; the carry then goes into the random part, where it meets nobody either.
    pub fn make(&mut self, group: GroupId) -> SessionId {
        let counter = self.next & ((1 << Self::COUNTER_BITS) - 1);
        let carry = u128::from(self.next >> Self::COUNTER_BITS) << 64;
        self.next = self.next.wrapping_add(1);
        let group = u128::from(group.place()) << SessionId::GROUP_BIT;
        SessionId(self.prefix.wrapping_add(carry) | group | u128::from(counter))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn nodes_processors_and_starts_never_make_the_same_id() {
        let mut seen = HashSet::new();
        for node in [1, 2, 255] {
            for processor in [0, 1, u16::MAX] {
                for boot in [0, 7, u64::MAX] {
                    let mut ids = SessionIds::new(NodeId(node), processor, boot);
                    for group in GroupId::ALL.into_iter().cycle().take(100) {
                        let id = ids.make(group);
                        assert!(seen.insert(id));
                        assert_eq!(id.group(), group);
                    }
                }
            }
        }
    }

    #[test]
    fn a_session_moves_fifteen_times_at_most_and_is_known_again_under_every_id() {
        let mut ids = SessionIds::new(NodeId(1), 0, 5);
        let (first, other) = (ids.make(GroupId::Second), ids.make(GroupId::Second));
        let mut groups = [GroupId::First, GroupId::Second].into_iter().cycle();
        let all = core::iter::successors(Some(first), |id| id.moved_to(groups.next()?));
        let all: Vec<_> = all.collect();
        assert_eq!(all.iter().collect::<HashSet<_>>().len(), 16);
        assert_eq!((all[15].group(), all[15].moves()), (GroupId::First, 15));
        assert!(
            all.iter()
                .all(|id| id.is_akin_to(first) && !id.is_akin_to(other))
        );
    }

    #[test]
    fn a_worn_out_counter_makes_no_id_twice() {
        let mut ids = SessionIds::new(NodeId(1), 0, 5);
        let first = ids.make(GroupId::First);
        ids.next = 1 << SessionIds::COUNTER_BITS;
        assert_ne!(ids.make(GroupId::First), first);
    }
}
