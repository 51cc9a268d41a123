//! The committed state of the control group.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::extensions::{self, Extensions};
use types::{ClusterVersion, Epoch, Name, NodeId, Revision};

use super::candidate::Candidates;
use super::convergence::Convergences;
use super::drill::DrillReports;
use super::failover_impact::FailoverImpacts;
use super::forced_quorum::Survivals;
use super::hashed::Hashed;
use super::history::History;
use super::maintenance::Maintenances;
use super::members::Members;
use super::remark::{Remarks, Trial};
use super::role_change::RoleChanges;
use super::{version1, version2, versions3to9};
use crate::checksum::Checksum;
use crate::cluster::Incarnation;
use crate::snapshot::{SnapshotError, Versioned};

/// A committed configuration.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ConfigRecord {
    /// Counts the commits.
    pub revision: Revision,
    /// The whole configuration in the operators' grammar.
    pub text: String,
    /// Who committed it.
    pub author: String,
    /// When, in milliseconds of Unix time.
    pub at_unix_ms: u64,
}

/// Who is active for a redundancy group.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Role {
    /// The active node.
    pub node: NodeId,
    /// Since this epoch.
    pub epoch: Epoch,
}

/// Which state group is the true one. It lives in memory: when no majority of its members is left, a
/// new one begins, and whoever still talks of an older generation is not heard.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Lineage {
    /// Counts the foundations; 1 is the first.
    pub generation: u64,
    /// The member that began it.
    pub founder: NodeId,
    /// Which life of the founder.
    pub incarnation: Incarnation,
    /// The control group's lineage that decided it, by its number; 0 in the first one. Lineages that went
    /// on apart count their generations apart, too.
    pub under: u64,
}

impl Lineage {
    /// The number that travels with every message: unequal for unequal generations, whichever life of a
    /// founder began the lineage of the control group that decided them. Where these lineages have unequal
    /// founders, two numbers are equal once in four billion times.
    pub const fn wire(self) -> u64 {
        // Odd: no two lives come to the same.
        const SPREAD: u64 = 0x9e37_79b9;
        let life = self.under >> u32::BITS;
        let under = self.under ^ life.wrapping_mul(SPREAD);
        (under << u32::BITS) | (self.generation << 8) & 0xffff_ff00 | self.founder.0 as u64
    }

    /// What counts the foundations in the number of [`Lineage::wire`].
    pub const fn generation_of(wire: u64) -> u64 {
        (wire >> 8) & 0x00ff_ffff
    }
}

/// Who was granted which blocks of ports, by external address.
pub type PortBlocks = BTreeMap<IpAddr, Hashed<BTreeMap<u16, NodeId>>>;

/// The committed state of the control group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ControlState {
    pub(super) history: History,
    pub(super) roles: BTreeMap<Name, Role>,
    /// Granted blocks of each external address.
    pub(super) port_blocks: PortBlocks,
    pub(super) lineage: Option<Lineage>,
    pub(super) candidates: Candidates,
    pub(super) survivals: Survivals,
    pub(super) members: Members,
    pub(super) role_changes: Hashed<RoleChanges>,
    pub(super) maintenances: Maintenances,
    pub(super) given_way: Survivals,
    pub(super) drills: Hashed<DrillReports>,
    pub(super) aftermaths: Hashed<FailoverImpacts>,
    pub(super) convergences: Hashed<Convergences>,
    pub(super) remarks: Hashed<Remarks>,
    // The fields from here on are extensions.
    #[serde(skip)]
    pub(super) cluster_version: ClusterVersion,
}

impl ControlState {
    /// Longest configuration text: it must fit into one message between members.
    pub const MAX_CONFIG_BYTES: usize = types::MAX_CONFIGURATION_BYTES;

    /// The version whose formats members write.
    pub const fn cluster_version(&self) -> ClusterVersion {
        self.cluster_version
    }

    /// The running configuration; `None` before the first commit.
    pub fn config(&self) -> Option<&ConfigRecord> {
        self.history.newest()
    }

    /// The running configuration and those before it.
    pub const fn history(&self) -> &History {
        &self.history
    }

    /// What was said about them.
    pub fn remarks(&self) -> &Remarks {
        &self.remarks
    }

    /// How the running configuration stands, if it has to be confirmed.
    pub fn trial(&self) -> Option<Trial> {
        self.remarks.about(self.config()?)?.trial
    }

    /// Configurations of lineages that lost, until an operator decides about them.
    pub const fn candidates(&self) -> &Candidates {
        &self.candidates
    }

    /// When a node went on without the other one: the foundations that led to this state.
    pub const fn survivals(&self) -> &Survivals {
        &self.survivals
    }

    /// The same, of lineages that gave way to this one or to one before it.
    pub const fn given_way(&self) -> &Survivals {
        &self.given_way
    }

    /// Who is a member, and who may become one.
    pub const fn members(&self) -> &Members {
        &self.members
    }

    /// Who took the roles and who left them.
    pub fn role_changes(&self) -> &RoleChanges {
        &self.role_changes
    }

    /// What came of the last takeovers.
    pub fn aftermaths(&self) -> &FailoverImpacts {
        &self.aftermaths
    }

    /// When routing protocols were back after the last takeovers.
    pub fn convergences(&self) -> &Convergences {
        &self.convergences
    }

    /// How the last drills went.
    pub fn drills(&self) -> &DrillReports {
        &self.drills
    }

    /// Which nodes somebody works on.
    pub const fn maintenances(&self) -> &Maintenances {
        &self.maintenances
    }

    /// Revision of the running configuration; 0 before the first commit.
    pub fn revision(&self) -> Revision {
        self.config()
            .map_or_else(Revision::default, |config| config.revision)
    }

    /// Who is recorded as active for `group`.
    pub fn role(&self, group: &Name) -> Option<Role> {
        self.roles.get(group).copied()
    }

    /// Every redundancy group that somebody was ever active for.
    pub const fn roles(&self) -> &BTreeMap<Name, Role> {
        &self.roles
    }

    /// The highest epoch that any group has seen.
    pub fn highest_epoch(&self) -> Epoch {
        self.roles
            .values()
            .map(|role| role.epoch)
            .max()
            .unwrap_or_default()
    }

    /// Blocks of `address` that are granted to `node`, ascending; preassigned ones are not among them.
    pub fn granted(&self, node: NodeId, address: IpAddr) -> Vec<u16> {
        self.port_blocks
            .get(&address)
            .into_iter()
            .flat_map(|blocks| blocks.iter())
            .filter(|(_, owner)| **owner == node)
            .map(|(block, _)| *block)
            .collect()
    }

    /// Every granted block with its owner, by external address.
    pub const fn port_blocks(&self) -> &PortBlocks {
        &self.port_blocks
    }

    /// Nodes that were removed and still have granted blocks, ascending.
    pub fn removed_with_port_blocks(&self) -> Vec<NodeId> {
        let owners = self
            .port_blocks
            .values()
            .flat_map(|blocks| blocks.values())
            .copied();
        let owners: std::collections::BTreeSet<NodeId> = owners.collect();
        let removed = |node: &NodeId| self.members.removal(*node).is_some();
        owners.into_iter().filter(removed).collect()
    }

    /// The state group's running generation; `None` before the first one.
    pub const fn lineage(&self) -> Option<Lineage> {
        self.lineage
    }

    /// What a witness may hold of this state: which state group to vote in, and whom to hear.
    #[must_use]
    pub fn stripped(&self) -> Self {
        Self {
            lineage: self.lineage,
            members: self.members.stripped(),
            cluster_version: self.cluster_version,
            ..Self::default()
        }
    }

    /// Equal on nodes that hold the same state. It is asked for often, so the texts go in by the hash
    /// that was made when they came.
    pub fn checksum(&self) -> Checksum {
        let Self {
            history,
            roles,
            port_blocks,
            lineage,
            candidates,
            survivals,
            members,
            role_changes,
            maintenances,
            given_way,
            drills,
            aftermaths,
            convergences,
            remarks,
            cluster_version,
        } = self;
        let blocks = port_blocks.iter();
        let blocks: Vec<_> = blocks
            .map(|(address, blocks)| (address, blocks.digest()))
            .collect();
        let base = Checksum::of(&(
            history.digest(),
            roles,
            blocks,
            lineage,
            candidates.digest(),
            survivals,
            members,
            role_changes.digest(),
            maintenances,
            given_way,
            drills.digest(),
            aftermaths.digest(),
            convergences.digest(),
            remarks.digest(),
        ));
        // At version 13 the result must equal that of a member without extensions.
        if *cluster_version == ClusterVersion::V13 {
            base
        } else {
            Checksum::of(&(base.0, cluster_version))
        }
    }
}

/// Extension tag of the cluster version, a big-endian `u32`.
const CLUSTER_VERSION: u8 = 1;

impl Versioned for ControlState {
    const VERSION: u8 = 10;

    fn format_version(&self) -> u8 {
        if self.cluster_version == ClusterVersion::V13 {
            9
        } else {
            Self::VERSION
        }
    }

    fn write_extensions(&self, out: &mut Vec<u8>) {
        if self.cluster_version >= ClusterVersion::V14 {
            extensions::put(out, CLUSTER_VERSION, &self.cluster_version.0.to_be_bytes());
        }
    }

    fn read_extensions(&mut self, extensions: Extensions<'_>) -> Result<(), SnapshotError> {
        self.cluster_version = extensions
            .get(CLUSTER_VERSION)
            .and_then(|bytes| Some(ClusterVersion(u32::from_be_bytes(bytes.try_into().ok()?))))
            .filter(|version| *version >= ClusterVersion::V14)
            .ok_or(SnapshotError::Inconsistent("no valid cluster version"))?;
        Ok(())
    }

    fn convert(version: u8, content: &[u8]) -> Option<Result<Self, SnapshotError>> {
        match version {
            version1::VERSION => Some(version1::decode(content)),
            version2::VERSION => Some(version2::decode(content)),
            _ => versions3to9::decode(version, content),
        }
    }
}
