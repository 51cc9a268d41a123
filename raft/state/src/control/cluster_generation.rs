//! Identifies and ranks cluster generations: the control group since its bootstrap or its last forced quorum.
//!
//! ```text
//!   generation 1   bootstrapped by the lowest node ID; all members join
//!        │
//!        ├── a node forces quorum: generation 2, with that node as sole member
//!        ├── the other node does too: generation 2, different bootstrap node
//!        └── the first does so again from a backup: generation 2, later incarnation
//! ```
//!
//! The higher generation always wins. Between equal generations, bootstrap node and incarnation do not matter: the
//! higher [`GenerationRank`] wins, which both nodes evaluate identically.

use core::cmp::Ordering;
use core::fmt;

use serde::{Deserialize, Serialize};
use types::{Name, NodeId};

use crate::cluster::Incarnation;

/// Identifies the control group since its bootstrap or its last forced quorum. A value is never reused: a node only
/// ever starts the next generation, and its incarnations are unique.
///
/// Values are ordered by generation number, then by incarnation, which follows the nodes' clocks.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(from = "SerializedGeneration", into = "SerializedGeneration")]
pub struct ClusterGeneration {
    /// The generation number: 1 at bootstrap, incremented by each forced quorum.
    pub generation: u64,
    /// The incarnation (process run) of the node that forced quorum. 0 in the first generation, which is bootstrapped
    /// only once.
    pub incarnation: Incarnation,
    /// The node that started this generation, by bootstrapping the cluster or by forcing quorum.
    pub bootstrap_node: NodeId,
}

/// The serialized form: incarnation and generation number in one integer, as on the wire, and the bootstrap node. Older
/// data without an incarnation decodes with incarnation 0.
type SerializedGeneration = (u64, NodeId);

impl From<ClusterGeneration> for SerializedGeneration {
    fn from(generation: ClusterGeneration) -> Self {
        (generation.to_wire() >> u8::BITS, generation.bootstrap_node)
    }
}

impl From<SerializedGeneration> for ClusterGeneration {
    fn from((incarnation_and_generation, bootstrap_node): SerializedGeneration) -> Self {
        let incarnation = u32::try_from(incarnation_and_generation >> Self::GENERATION_NUMBER_BITS);
        Self {
            generation: incarnation_and_generation & Self::MAX_GENERATION,
            incarnation: Incarnation(incarnation.unwrap_or(u32::MAX)),
            bootstrap_node,
        }
    }
}

impl ClusterGeneration {
    const GENERATION_NUMBER_BITS: u32 = 24;
    const MAX_GENERATION: u64 = (1 << Self::GENERATION_NUMBER_BITS) - 1;
    /// The maximum amount by which a peer's generation number may exceed the local one. A real cluster starts far fewer
    /// generations while a member is offline, and accepting larger jumps could exhaust the numbers.
    pub const MAX_GENERATIONS_PEER_IS_AHEAD: u64 = 1 << 16;

    /// The first generation of a cluster, which its node with the lowest ID bootstraps.
    pub const fn first(bootstrap_node: NodeId) -> Self {
        Self {
            generation: 1,
            incarnation: Incarnation(0),
            bootstrap_node,
        }
    }

    /// The following generation, started by the given node and incarnation. The number saturates at its maximum, where
    /// only the incarnation distinguishes generations.
    #[must_use]
    pub const fn next(self, bootstrap_node: NodeId, incarnation: Incarnation) -> Self {
        let is_last = self.generation >= Self::MAX_GENERATION;
        Self {
            generation: if is_last {
                Self::MAX_GENERATION
            } else {
                self.generation + 1
            },
            incarnation,
            bootstrap_node,
        }
    }

    /// Encodes the generation as the number that every Raft message carries. It is unique and never 0, but does not
    /// preserve order.
    pub const fn to_wire(self) -> u64 {
        (self.incarnation.0 as u64) << u32::BITS
            | (self.generation & Self::MAX_GENERATION) << u8::BITS
            | self.bootstrap_node.0 as u64
    }

    /// Decodes a wire number. Returns `None` if its generation number or node ID is 0.
    pub fn from_wire(number: u64) -> Option<Self> {
        let bootstrap_node = u8::try_from(number & 0xff).ok().filter(|id| *id != 0)?;
        let cluster_generation = Self::from((number >> u8::BITS, NodeId(bootstrap_node)));
        (cluster_generation.generation != 0).then_some(cluster_generation)
    }
}

/// Formats a cluster generation as `generation.node`, such as `2.1`, followed by the incarnation unless that is 0:
/// `2.1@1790000000`.
impl fmt::Display for ClusterGeneration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.generation, self.bootstrap_node)?;
        match self.incarnation {
            Incarnation(0) => Ok(()),
            incarnation => write!(f, "@{incarnation}"),
        }
    }
}

/// A node's rank, which decides whose Raft log survives after both nodes forced quorum. It compares the generation
/// number, the commit index and the node name, in that order. Names differ, so there are no ties.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct GenerationRank {
    /// The control group log that the node follows; each forced quorum starts a new one.
    pub cluster_generation: ClusterGeneration,
    /// The node's Raft commit index in its cluster generation. It never decreases.
    pub commit_index: u64,
    /// The node's name, which breaks ties.
    pub name: Name,
}

impl Ord for GenerationRank {
    fn cmp(&self, other: &Self) -> Ordering {
        // Compare the commit index before the bootstrap node and incarnation: committed data matters more than which
        // node started the generation, or when.
        let (own, theirs) = (self.cluster_generation, other.cluster_generation);
        let key = (own.generation, self.commit_index, &self.name, own);
        key.cmp(&(theirs.generation, other.commit_index, &other.name, theirs))
    }
}

impl PartialOrd for GenerationRank {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster_generation(
        generation: u64,
        bootstrap_node: u8,
        incarnation: u32,
    ) -> ClusterGeneration {
        ClusterGeneration {
            generation,
            incarnation: Incarnation(incarnation),
            bootstrap_node: NodeId(bootstrap_node),
        }
    }

    fn rank(generation: u64, commit_index: u64, bootstrap_node: u8, name: &str) -> GenerationRank {
        GenerationRank {
            cluster_generation: cluster_generation(generation, bootstrap_node, 0),
            commit_index,
            name: Name::from(name),
        }
    }

    #[test]
    fn generation_rank_compares_number_then_commit_index_then_node_name() {
        let low = rank(2, 900, 9, "z");
        assert!(rank(3, 1, 1, "a") > low);
        assert!(rank(2, 901, 1, "a") > low);
        assert!(rank(2, 900, 1, "zz") > low);
        assert!(rank(2, 900, 10, "a") < low);
    }

    #[test]
    fn cluster_generation_round_trips_through_its_nonzero_wire_number() {
        let greatest = cluster_generation(ClusterGeneration::MAX_GENERATION, 255, u32::MAX);
        for (lineage, number) in [
            (cluster_generation(7, 255, 0), 0x7ff),
            (cluster_generation(2, 1, 5), 0x5_0000_0201),
            (greatest, u64::MAX),
        ] {
            assert_eq!(lineage.to_wire(), number);
            assert_eq!(ClusterGeneration::from_wire(number), Some(lineage));
        }
        for invalid in [0, 0xff, 0x700, 0x5_0000_0001] {
            assert_eq!(ClusterGeneration::from_wire(invalid), None);
        }
    }

    #[test]
    fn generations_started_by_different_incarnations_of_a_node_differ() {
        let first = ClusterGeneration::first(NodeId(1));
        let [earlier, later] =
            [7, 8].map(|incarnation| first.next(NodeId(1), Incarnation(incarnation)));
        assert_ne!(earlier.to_wire(), later.to_wire());
        assert!(first < earlier && earlier < later);
        assert!(later > first.next(NodeId(2), Incarnation(7)));
        assert_eq!(first.to_string(), "1.1");
        assert_eq!(later.to_string(), "2.1@8");
    }

    #[test]
    fn cluster_generation_encoding_is_backward_compatible() {
        for (lineage, written) in [
            (cluster_generation(7, 3, 0), &[7, 3][..]),
            (
                cluster_generation(2, 1, 1_790_000_000),
                &[0x82, 0x80, 0x80, 0x80, 0xb8, 0xa7, 0xac, 0x35, 0x01],
            ),
        ] {
            let bytes = postcard::to_vec(&lineage).unwrap();
            assert_eq!(bytes, written, "{lineage}");
            assert_eq!(postcard::from_bytes(&bytes), Ok(lineage));
        }
    }
}
