//! The members of the lab cluster.

use crate::topology::Side;

/// A member of the lab cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Member {
    /// One of the two nodes, identified by its side.
    Node(Side),
    /// The witness, which votes in Raft but forwards no traffic.
    Witness,
}

impl Member {
    /// All three members in start order. The witness is first, because its vote is needed for a quorum.
    pub const ALL: [Self; 3] = [Self::Witness, Self::Node(Side::A), Self::Node(Side::B)];

    /// The member's name, also used for its directory.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Node(side) => side.name(),
            Self::Witness => "witness",
        }
    }

    /// The kind of member, which is also the `tandem` subcommand that runs it.
    pub const fn kind(self) -> &'static str {
        match self {
            Self::Node(_) => "node",
            Self::Witness => "witness",
        }
    }
}
