//! Newtypes for identifiers and counters.

use core::fmt;
use core::num::NonZeroU8;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The ID of a cluster member (node or witness) in `node.toml`, 1 to 255.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct NodeId(pub u8);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An IEEE 802.1Q VLAN identifier. 0 stands for untagged and priority-tagged frames.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct VlanId(pub u16);

impl VlanId {
    /// The native VLAN of a link.
    pub const UNTAGGED: Self = Self(0);

    /// The VLAN that a tag control information field names.
    pub const fn from_tci(tci: u16) -> Self {
        Self(tci & 0x0fff)
    }

    /// Whether frames of this VLAN carry a tag.
    pub const fn is_tagged(self) -> bool {
        self.0 != 0
    }
}

impl fmt::Display for VlanId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The name of a configuration object, such as a tenant, service or node; cheap to clone.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Name(Arc<str>);

impl Name {
    /// The name's text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl From<&str> for Name {
    fn from(text: &str) -> Self {
        Self(Arc::from(text))
    }
}

impl From<String> for Name {
    fn from(text: String) -> Self {
        Self(Arc::from(text))
    }
}

/// Allows maps keyed by `Name` to be looked up with a `&str`.
impl core::borrow::Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Global interface ID: the same on both nodes for a shared interface.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Giid(pub u16);

impl Giid {
    /// The ingress interface of a session that the router itself opens, and the interface between the two sessions of a
    /// connection that it relays from one peer to another. No configured interface has this ID.
    pub const LOCALLY_ORIGINATED: Self = Self(0);
}

impl fmt::Display for Giid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A session's ID: the same on every node, never reused, and displayed as a UUID.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct SessionId(pub u128);

impl SessionId {
    /// The position of the lower of the two bits that hold the session's redundancy group.
    pub const GROUP_SHIFT: u32 = 38;

    /// The position of the lowest of the four bits that count the session's [moves](Self::group_move_count) between groups.
    pub const GROUP_MOVE_COUNT_SHIFT: u32 = 34;
    const MAX_GROUP_MOVE_COUNT: u128 = 15;
    /// The bits that change when a session moves to another group: the group and the move count.
    const GROUP_AND_MOVE_COUNT_MASK: u128 = 0x3f << Self::GROUP_MOVE_COUNT_SHIFT;

    /// How many times the session has moved between redundancy groups.
    pub const fn group_move_count(self) -> u128 {
        self.0 >> Self::GROUP_MOVE_COUNT_SHIFT & Self::MAX_GROUP_MOVE_COUNT
    }

    /// The session's ID after a move to `group`; `None` if it has reached the maximum number of moves.
    pub fn moved_to_group(self, group: crate::GroupId) -> Option<Self> {
        let place = u128::from(group.ordinal()) << Self::GROUP_SHIFT
            | (self.group_move_count() + 1) << Self::GROUP_MOVE_COUNT_SHIFT;
        (self.group_move_count() < Self::MAX_GROUP_MOVE_COUNT)
            .then_some(Self(self.0 & !Self::GROUP_AND_MOVE_COUNT_MASK | place))
    }

    /// A 64-bit hash of the session ID that stays the same when the session moves between redundancy groups.
    pub fn group_independent_hash(self) -> u64 {
        let bytes = (self.0 & !Self::GROUP_AND_MOVE_COUNT_MASK).to_be_bytes();
        bytes.as_chunks().0.iter().fold(0, |hash, half| {
            crate::digest::splitmix64(hash) ^ u64::from_be_bytes(*half)
        })
    }

    /// Whether both IDs belong to the same session, ignoring moves between groups.
    pub const fn is_same_flow(self, other: Self) -> bool {
        (self.0 ^ other.0) & !Self::GROUP_AND_MOVE_COUNT_MASK == 0
    }

    /// The redundancy group whose active node owns the session.
    pub const fn group(self) -> crate::GroupId {
        crate::GroupId::from_low_two_bits(self.0 >> Self::GROUP_SHIFT)
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:032x}", self.0);
        let (a, rest) = text.split_at(8);
        let (b, rest) = rest.split_at(4);
        let (c, rest) = rest.split_at(4);
        let (d, e) = rest.split_at(4);
        write!(f, "{a}-{b}-{c}-{d}-{e}")
    }
}

/// The number of one node's period in the active role of a redundancy group. The higher epoch always wins.
///
/// The low byte is the ID of the node that claimed the epoch, so that two nodes never claim the same one.
#[derive(
    Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize,
)]
pub struct Epoch(pub u64);

impl Epoch {
    /// The epoch before any node has been active.
    pub const NONE: Self = Self(0);

    /// The special epoch that marks a session record as an offer to move the session to another redundancy group. No
    /// node is ever active under this epoch, and every epoch of an active node is higher.
    pub const GROUP_TRANSFER_OFFER: Self = Self(0xff);

    /// Creates the epoch in which `node` makes the `count`th claim of the active role.
    pub const fn new(count: u64, node: NodeId) -> Self {
        Self((count << 8) | node.0 as u64)
    }

    /// The next epoch that `node` may claim after having seen `self`.
    #[must_use]
    pub const fn next_claimable_by(self, node: NodeId) -> Self {
        Self::new(self.takeover_count() + 1, node)
    }

    /// The node that claimed this epoch; `None` for [`Epoch::NONE`].
    pub fn owner(self) -> Option<NodeId> {
        let [.., id] = self.0.to_be_bytes();
        (id != 0).then_some(NodeId(id))
    }

    /// The number of times that the active role has been claimed, up to and including this epoch.
    pub const fn takeover_count(self) -> u64 {
        self.0 >> 8
    }
}

/// Formats the epoch as `count.node`, such as `7.2`.
impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0 >> 8, self.0 & 0xff)
    }
}

/// The revision number of a committed configuration; 0 before the first commit.
#[derive(
    Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize,
)]
pub struct Revision(pub u64);

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Virtual router identifier, 1 to 255 (RFC 9568 §5.2.3).
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub struct Vrid(NonZeroU8);

impl Vrid {
    /// Creates a VRID from `value`; `None` if it is 0.
    pub const fn new(value: u8) -> Option<Self> {
        match NonZeroU8::new(value) {
            Some(value) => Some(Self(value)),
            None => None,
        }
    }

    /// The VRID as a number, as sent on the wire.
    pub const fn get(self) -> u8 {
        self.0.get()
    }
}

impl fmt::Display for Vrid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_nodes_that_saw_the_same_epoch_never_claim_the_same_next_one() {
        let seen = Epoch::NONE.next_claimable_by(NodeId(1));
        let (a, b) = (
            seen.next_claimable_by(NodeId(1)),
            seen.next_claimable_by(NodeId(2)),
        );
        assert_ne!(a, b);
        assert!(a > seen && b > seen);
        assert_eq!((b.owner(), b.takeover_count()), (Some(NodeId(2)), 2));
    }

    #[test]
    fn session_id_is_displayed_as_a_uuid() {
        let id = SessionId(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);
        assert_eq!(id.to_string(), "01234567-89ab-cdef-0123-456789abcdef");
    }
}
