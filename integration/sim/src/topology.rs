//! The simulated cluster topologies.

use core::fmt;
use core::str::FromStr;

use raft::{Member, MemberKind};
use types::{Name, NodeId};

/// The members and quorum policy of a simulated cluster.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Topology {
    /// Nodes 1 and 2 and witness 3. Any one member may fail.
    PairWitness,
    /// Nodes 1 and 2 without a witness. If either fails, there is no quorum and nothing commits.
    Pair,
    /// Nodes 1 and 2 without a witness, where the policy or an operator may force a quorum on one node.
    PairForcedQuorum,
    /// Nodes 1 and 2 and witness 3, where an isolated node may force a quorum while the other two continue.
    WitnessForcedQuorum,
    /// Nodes 1 and 2 and witness 3, where an operator removes members and joins new ones.
    MemberReplacement,
}

/// The error for an unknown topology name.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "unknown topology {0}: use pair-witness, pair, pair-survivor, witness-survivor or exchange"
)]
pub struct UnknownTopology(String);

impl Topology {
    /// All simulated topologies.
    pub const ALL: [Self; 5] = [
        Self::PairWitness,
        Self::Pair,
        Self::PairForcedQuorum,
        Self::WitnessForcedQuorum,
        Self::MemberReplacement,
    ];

    /// The topology's name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::PairWitness => "pair-witness",
            Self::Pair => "pair",
            Self::PairForcedQuorum => "pair-survivor",
            Self::WitnessForcedQuorum => "witness-survivor",
            Self::MemberReplacement => "exchange",
        }
    }

    /// Whether a node may force a quorum in this topology.
    pub const fn can_force_quorum(self) -> bool {
        match self {
            Self::PairForcedQuorum | Self::WitnessForcedQuorum => true,
            Self::PairWitness | Self::Pair | Self::MemberReplacement => false,
        }
    }

    /// Whether a node may become the only voter: after a forced quorum, or when its peer returns with an empty disk.
    pub const fn node_may_become_sole_voter(self) -> bool {
        match self {
            Self::PairWitness => false,
            // Between a removal and the next join, the cluster has only two members.
            Self::Pair
            | Self::PairForcedQuorum
            | Self::WitnessForcedQuorum
            | Self::MemberReplacement => true,
        }
    }

    /// The ID and kind, node or witness, of each initial member of the topology.
    pub const fn members(self) -> &'static [(NodeId, MemberKind)] {
        const MEMBERS: [(NodeId, MemberKind); 3] = [
            (NodeId(1), MemberKind::Node),
            (NodeId(2), MemberKind::Node),
            (NodeId(3), MemberKind::Witness),
        ];
        match self {
            Self::PairWitness | Self::WitnessForcedQuorum | Self::MemberReplacement => &MEMBERS,
            Self::Pair | Self::PairForcedQuorum => MEMBERS.split_at(2).0,
        }
    }

    /// The members for a `ClusterStartupConfig`. They have no addresses, since the network is simulated.
    pub fn raft_members(self) -> Vec<Member> {
        let member = |(id, kind): &(NodeId, MemberKind)| Member {
            id: *id,
            name: Name::from(format!("node-{id}")),
            kind: *kind,
            addresses: Vec::new(),
        };
        self.members().iter().map(member).collect()
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Topology {
    type Err = UnknownTopology;

    fn from_str(text: &str) -> Result<Self, UnknownTopology> {
        let known = Self::ALL.into_iter().find(|known| known.name() == text);
        known.ok_or_else(|| UnknownTopology(text.to_owned()))
    }
}
