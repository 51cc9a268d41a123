//! The committed state of the control group.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::extensions::{self, Extensions};
use types::{ClusterVersion, Epoch, Name, NodeId, Revision};

use super::candidate::CandidateConfigs;
use super::commit_annotation::{CommitAnnotations, ConfirmationState};
use super::convergence::RoutingConvergences;
use super::drill::DrillReports;
use super::failover_impact::FailoverImpacts;
use super::forced_quorum::ForcedQuorums;
use super::hashed::Hashed;
use super::history::ConfigHistory;
use super::maintenance::MaintenanceWindows;
use super::members::ClusterMembers;
use super::role_change::RoleChanges;
use crate::checksum::Checksum;
use crate::cluster::Incarnation;
use crate::snapshot::{SnapshotError, VersionedEncoding};

/// A committed configuration.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ConfigRecord {
    /// The revision number, which each commit increments.
    pub revision: Revision,
    /// The complete configuration in CLI syntax.
    pub text: String,
    /// The user who committed the configuration.
    pub author: String,
    /// The commit time, in Unix milliseconds.
    pub at_unix_ms: u64,
}

/// The recorded active node of a redundancy group, with its epoch.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ActiveRole {
    /// The active node.
    pub node: NodeId,
    /// The epoch in which the node became active.
    pub epoch: Epoch,
}

/// Identifies the current instance of the in-memory state group. When a majority of its members has lost its state, a
/// new generation starts, and messages of older ones are rejected.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct StateGeneration {
    /// The generation number, starting at 1.
    pub generation: u64,
    /// The node that bootstrapped this generation.
    pub bootstrap_node: NodeId,
    /// The incarnation (process run) of the bootstrapping node.
    pub incarnation: Incarnation,
    /// The cluster generation that committed this state generation, encoded as in RPC headers; 0 for the first cluster
    /// generation. Diverged cluster generations number their state generations independently.
    pub cluster_generation_wire: u64,
}

impl StateGeneration {
    /// Encodes the state generation as the number that every state group message carries. The number is distinct for
    /// each state generation, even across cluster generations that differ only by incarnation. Across cluster
    /// generations started by different nodes, the chance of a collision is one in four billion.
    pub const fn to_wire(self) -> u64 {
        // An odd multiplier maps distinct incarnations to distinct values.
        const INCARNATION_HASH_MULTIPLIER: u64 = 0x9e37_79b9;
        let incarnation = self.cluster_generation_wire >> u32::BITS;
        let cluster_generation_wire =
            self.cluster_generation_wire ^ incarnation.wrapping_mul(INCARNATION_HASH_MULTIPLIER);
        (cluster_generation_wire << u32::BITS)
            | (self.generation << 8) & 0xffff_ff00
            | self.bootstrap_node.0 as u64
    }

    /// Extracts the generation number from the result of [`StateGeneration::to_wire`].
    pub const fn number_from_wire(wire: u64) -> u64 {
        (wire >> 8) & 0x00ff_ffff
    }
}

/// For each external address, the granted NAT port blocks and the node that owns each.
pub type PortBlocks = BTreeMap<IpAddr, Hashed<BTreeMap<u16, NodeId>>>;

/// The committed state of the control group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ControlState {
    pub(super) history: ConfigHistory,
    pub(super) roles: BTreeMap<Name, ActiveRole>,
    pub(super) port_blocks: PortBlocks,
    pub(super) state_generation: Option<StateGeneration>,
    pub(super) candidates: CandidateConfigs,
    pub(super) forced_quorums: ForcedQuorums,
    pub(super) members: ClusterMembers,
    pub(super) role_changes: Hashed<RoleChanges>,
    pub(super) maintenance_windows: MaintenanceWindows,
    pub(super) superseded_forced_quorums: ForcedQuorums,
    pub(super) drills: Hashed<DrillReports>,
    pub(super) failover_impacts: Hashed<FailoverImpacts>,
    pub(super) convergences: Hashed<RoutingConvergences>,
    pub(super) annotations: Hashed<CommitAnnotations>,
    // The fields from here on are extensions.
    #[serde(skip)]
    pub(super) cluster_version: ClusterVersion,
}

impl ControlState {
    /// Longest configuration text: it must fit into one message between members.
    pub const MAX_CONFIG_BYTES: usize = types::MAX_CONFIGURATION_BYTES;

    /// The committed cluster version, which selects the formats that members write.
    pub const fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    /// The running configuration; `None` before the first commit.
    pub fn config(&self) -> Option<&ConfigRecord> {
        self.history.newest()
    }

    /// The running configuration and its predecessors.
    pub const fn history(&self) -> &ConfigHistory {
        &self.history
    }

    /// The comments and confirmation states of the commits.
    pub fn annotations(&self) -> &CommitAnnotations {
        &self.annotations
    }

    /// The confirmation state of the running configuration, if it was committed with `commit confirmed`.
    pub fn confirmation_state(&self) -> Option<ConfirmationState> {
        self.annotations.for_commit(self.config()?)?.confirmation
    }

    /// The configurations from Raft logs that were given up after a partition, which await an operator's review.
    pub const fn candidates(&self) -> &CandidateConfigs {
        &self.candidates
    }

    /// The forced quorums that led to the current cluster generation.
    pub const fn forced_quorums(&self) -> &ForcedQuorums {
        &self.forced_quorums
    }

    /// The forced quorums whose Raft logs were later given up for this log or an ancestor of it.
    pub const fn superseded_forced_quorums(&self) -> &ForcedQuorums {
        &self.superseded_forced_quorums
    }

    /// The member list and the join tokens.
    pub const fn members(&self) -> &ClusterMembers {
        &self.members
    }

    /// The history of nodes taking and releasing the active role.
    pub fn role_changes(&self) -> &RoleChanges {
        &self.role_changes
    }

    /// The impact of the most recent takeovers, such as lost sessions.
    pub fn failover_impacts(&self) -> &FailoverImpacts {
        &self.failover_impacts
    }

    /// How the routing protocols converged after the most recent takeovers.
    pub fn convergences(&self) -> &RoutingConvergences {
        &self.convergences
    }

    /// The reports of the most recent failover drills (test failovers).
    pub fn drills(&self) -> &DrillReports {
        &self.drills
    }

    /// The nodes' maintenance windows.
    pub const fn maintenance_windows(&self) -> &MaintenanceWindows {
        &self.maintenance_windows
    }

    /// Revision of the running configuration; 0 before the first commit.
    pub fn revision(&self) -> Revision {
        self.config().map_or_default(|it| it.revision)
    }

    /// The recorded active node and epoch of `group`.
    pub fn active_role(&self, group: &Name) -> Option<ActiveRole> {
        self.roles.get(group).copied()
    }

    /// The recorded active node of every redundancy group that has ever had one.
    pub const fn roles(&self) -> &BTreeMap<Name, ActiveRole> {
        &self.roles
    }

    /// The highest epoch recorded for any redundancy group.
    pub fn highest_epoch(&self) -> Epoch {
        let epochs = self.roles.values().map(|role| role.epoch);
        epochs.max().unwrap_or_default()
    }

    /// The NAT port blocks of `address` granted to `node`, in ascending order. Preassigned blocks are not included.
    pub fn granted_port_blocks(&self, node: NodeId, address: IpAddr) -> Vec<u16> {
        self.port_blocks
            .get(&address)
            .into_iter()
            .flat_map(|blocks| blocks.iter())
            .filter(|(_, owner)| **owner == node)
            .map(|(block, _)| *block)
            .collect()
    }

    /// Every granted NAT port block with its owner, by external address.
    pub const fn port_blocks(&self) -> &PortBlocks {
        &self.port_blocks
    }

    /// The removed nodes that still own NAT port blocks, in ascending order.
    pub fn removed_nodes_owning_port_blocks(&self) -> Vec<NodeId> {
        let owners = self.port_blocks.values().flat_map(|it| it.values());
        let owners: std::collections::BTreeSet<NodeId> = owners.copied().collect();
        let removed = |node: &NodeId| self.members.removal_record(*node).is_some();
        owners.into_iter().filter(removed).collect()
    }

    /// Identifies the current Raft log of the in-memory state group; `None` before the first one.
    pub const fn state_generation(&self) -> Option<StateGeneration> {
        self.state_generation
    }

    /// A copy with only what a witness stores: the state generation, the member list and the cluster version.
    #[must_use]
    pub fn redacted_for_witness(&self) -> Self {
        Self {
            state_generation: self.state_generation,
            members: self.members.redacted_for_witness(),
            cluster_version: self.cluster_version,
            ..Self::default()
        }
    }

    /// A checksum of the whole state, equal on nodes with equal state. It is called often, so large parts contribute
    /// their cached hashes.
    pub fn checksum(&self) -> Checksum {
        let Self {
            history,
            roles,
            port_blocks,
            state_generation,
            candidates,
            forced_quorums,
            members,
            role_changes,
            maintenance_windows,
            superseded_forced_quorums,
            drills,
            failover_impacts,
            convergences,
            annotations,
            cluster_version,
        } = self;
        let blocks = port_blocks.iter();
        let blocks: Vec<_> = blocks.map(|(ip, blocks)| (ip, blocks.digest())).collect();
        let base = Checksum::of(&(
            history.digest(),
            roles,
            blocks,
            state_generation,
            candidates.digest(),
            forced_quorums,
            members,
            role_changes.digest(),
            maintenance_windows,
            superseded_forced_quorums,
            drills.digest(),
            failover_impacts.digest(),
            convergences.digest(),
            annotations.digest(),
        ));
        Checksum::of(&(base.0, cluster_version))
    }
}

const CLUSTER_VERSION_EXTENSION_TAG: u8 = 1;

impl VersionedEncoding for ControlState {
    const VERSION: u8 = 10;

    fn write_extensions(&self, out: &mut Vec<u8>) {
        let version = self.cluster_version.0.to_be_bytes();
        extensions::write_field(out, CLUSTER_VERSION_EXTENSION_TAG, &version);
    }

    fn read_extensions(&mut self, extensions: Extensions<'_>) -> Result<(), SnapshotError> {
        self.cluster_version = extensions
            .get(CLUSTER_VERSION_EXTENSION_TAG)
            .and_then(|bytes| Some(ClusterVersion(u32::from_be_bytes(bytes.try_into().ok()?))))
            .filter(|version| *version >= ClusterVersion::default())
            .ok_or(SnapshotError::Inconsistent("no valid cluster version"))?;
        Ok(())
    }

    fn decode_older(version: u8, content: &[u8]) -> Option<Result<Self, SnapshotError>> {
        super::older_snapshots::decode(version, content)
    }
}
