//! The Raft node ID: a member's number and incarnation.

use raft_state::Incarnation;
use types::NodeId;

/// A life of a member: what the consensus knows it by. A member that lost its log is another one.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct MemberId {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
}

impl MemberId {
    pub(crate) fn to_u64(self) -> u64 {
        (u64::from(self.node.0) << 32) | u64::from(self.incarnation.0)
    }

    /// `None` for a number that no node can have made.
    pub(crate) fn from_u64(id: u64) -> Option<Self> {
        let node = u8::try_from(id >> 32).ok()?;
        let incarnation = u32::try_from(id & u64::from(u32::MAX)).ok()?;
        Some(Self {
            node: NodeId(node),
            incarnation: Incarnation(incarnation),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_ids_carry_node_and_life() {
        let id = MemberId {
            node: NodeId(3),
            incarnation: Incarnation(u32::MAX),
        };
        assert_eq!(MemberId::from_u64(id.to_u64()), Some(id));
        assert_eq!(MemberId::from_u64(u64::MAX), None);
    }
}
