//! The Raft node ID: a member's number and incarnation.

use raft_state::Incarnation;
use types::NodeId;

/// A Raft node ID: a member and one incarnation (process run) of it. A member that lost its log gets a new ID.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct MemberId {
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
}

impl MemberId {
    pub(crate) fn to_u64(self) -> u64 {
        (u64::from(self.node.0) << 32) | u64::from(self.incarnation.0)
    }

    /// Decodes an openraft node ID; `None` if its node part exceeds 8 bits.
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
    fn member_id_round_trips_through_u64() {
        let id = MemberId {
            node: NodeId(3),
            incarnation: Incarnation(u32::MAX),
        };
        assert_eq!(MemberId::from_u64(id.to_u64()), Some(id));
        assert_eq!(MemberId::from_u64(u64::MAX), None);
    }
}
