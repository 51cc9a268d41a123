//! Generates session IDs that are unique across nodes, workers and restarts, without coordination.

use types::{GroupId, NodeId, SessionId};

/// Generates the session IDs of one session processor.
///
/// ```text
///  127            64 63  56 55       40 39   38 37   34 33        0
///  | boot: random   | node | processor | group | moves |  counter  |
/// ```
///
/// Two runs of one node differ by `boot`, which the caller draws at random at each start.
#[derive(Clone, Debug)]
pub struct SessionIdGenerator {
    id_prefix: u128,
    next_counter: u64,
}

impl SessionIdGenerator {
    const COUNTER_BITS: u32 = SessionId::GROUP_MOVE_COUNT_SHIFT;
    const PROCESSOR_INDEX_SHIFT: u32 = 40;

    /// Creates the generator for one session processor in one run of `node`.
    pub fn new(node: NodeId, processor: u16, boot: u64) -> Self {
        let origin =
            (u64::from(node.0) << 16 | u64::from(processor)) << Self::PROCESSOR_INDEX_SHIFT;
        Self {
            id_prefix: u128::from(boot) << 64 | u128::from(origin),
            next_counter: 0,
        }
    }

    /// Generates a unique ID in `group`. At a million sessions per second the counter overflows after five hours; it
    /// then carries into the random part, where a collision is just as unlikely.
    pub fn generate(&mut self, group: GroupId) -> SessionId {
        let counter = self.next_counter & ((1 << Self::COUNTER_BITS) - 1);
        let carry = u128::from(self.next_counter >> Self::COUNTER_BITS) << 64;
        self.next_counter = self.next_counter.wrapping_add(1);
        let group = u128::from(group.ordinal()) << SessionId::GROUP_SHIFT;
        SessionId(self.id_prefix.wrapping_add(carry) | group | u128::from(counter))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn ids_are_unique_across_nodes_processors_and_restarts() {
        let mut seen = HashSet::new();
        for node in [1, 2, 255] {
            for processor in [0, 1, u16::MAX] {
                for boot in [0, 7, u64::MAX] {
                    let mut ids = SessionIdGenerator::new(NodeId(node), processor, boot);
                    for group in GroupId::ALL.into_iter().cycle().take(100) {
                        let id = ids.generate(group);
                        assert!(seen.insert(id));
                        assert_eq!(id.group(), group);
                    }
                }
            }
        }
    }

    #[test]
    fn session_id_moves_between_groups_at_most_15_times_and_still_names_the_same_flow() {
        let mut ids = SessionIdGenerator::new(NodeId(1), 0, 5);
        let (first, other) = (ids.generate(GroupId::Second), ids.generate(GroupId::Second));
        let mut groups = [GroupId::First, GroupId::Second].into_iter().cycle();
        let all = core::iter::successors(Some(first), |id| id.moved_to_group(groups.next()?));
        let all: Vec<_> = all.collect();
        assert_eq!(all.iter().collect::<HashSet<_>>().len(), 16);
        assert_eq!(
            (all[15].group(), all[15].group_move_count()),
            (GroupId::First, 15)
        );
        assert!(
            all.iter()
                .all(|id| id.is_same_flow(first) && !id.is_same_flow(other))
        );
    }

    #[test]
    fn counter_overflow_does_not_repeat_an_id() {
        let mut ids = SessionIdGenerator::new(NodeId(1), 0, 5);
        let first = ids.generate(GroupId::First);
        ids.next_counter = 1 << SessionIdGenerator::COUNTER_BITS;
        assert_ne!(ids.generate(GroupId::First), first);
    }
}
