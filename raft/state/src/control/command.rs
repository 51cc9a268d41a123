//! The commands and outcomes of the control group.
//!
//! A proposal whose reply is lost has an unknown outcome and is retried. Each command names the
//! state that it was based on, which makes it idempotent.

use core::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{ClusterVersion, Epoch, Name, NodeId, Revision};

use super::candidate::Candidate;
use super::commit_annotation::{CommitAnnotation, ConfirmationState};
use super::convergence::RoutingConvergence;
use super::drill::DrillReport;
use super::failover_impact::FailoverImpact;
use super::forced_quorum::ForcedQuorum;
use super::maintenance::MaintenanceWindow;
use super::members::{MembersCommand, MembersOutcome};
use super::role_change::RoleChange;
use super::state::{ActiveRole, StateGeneration};
use crate::cluster::Incarnation;
use crate::snapshot::VersionedEncoding;

/// A Raft command of the control group, which replicates the configuration, members, epochs and NAT port blocks.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum ControlCommand {
    /// Makes `text` the running configuration, if `base` is still the running revision.
    SetConfig {
        /// The revision that the author started from.
        base: Revision,
        /// The complete configuration in CLI syntax, validated before it was proposed.
        text: String,
        /// The user who commits the configuration.
        author: String,
        /// The commit time in Unix milliseconds, for display only.
        at_unix_ms: u64,
    },
    /// Records that `node` is active for a redundancy group in `epoch`. A node takes the active role first and records
    /// it afterwards.
    TakeRole {
        /// The redundancy group.
        group: Name,
        /// The node that became active.
        node: NodeId,
        /// The epoch in which the node is active.
        epoch: Epoch,
    },
    /// Grants `node` more NAT port blocks of an external address.
    ClaimPortBlocks {
        /// The node that requests the blocks.
        node: NodeId,
        /// The external address.
        address: IpAddr,
        /// The number of port blocks that the node has already seen granted. If the state has another number, the reply
        /// to an earlier claim was lost, and nothing is granted.
        known_block_count: u16,
        /// The number of additional blocks requested.
        count: u16,
    },
    /// Frees all NAT port blocks of a removed node. Its ID is never reused, so the blocks would otherwise stay
    /// allocated.
    ReleasePortBlocks {
        /// The removed node.
        node: NodeId,
    },
    /// Restarts the in-memory state group on an empty log (a new generation), with one member. The others then join.
    StartStateGeneration {
        /// The new state generation, which must be the current one plus 1.
        generation: u64,
        /// The node that bootstraps the generation.
        bootstrap_node: NodeId,
        /// The incarnation (process run) of the bootstrapping node.
        incarnation: Incarnation,
    },
    /// The empty placeholder that a witness stores instead of most commands. A witness votes on log positions and needs
    /// no content.
    Stripped,
    // The log encodes a command by its position in this enum, so add new variants at the end.
    /// Stores a configuration from a Raft log that was given up after a partition, for an operator to review.
    StoreCandidate {
        /// The name under which to keep the configuration. A number is appended if the name is taken.
        name: Name,
        /// The configuration to store.
        candidate: Candidate,
    },
    /// Deletes a configuration that `StoreCandidate` kept, after an operator has reviewed it.
    DropCandidate {
        /// The name under which the configuration is kept.
        name: Name,
    },
    /// Records that a node forced quorum and continues without its peer. This is the first command of the new cluster
    /// generation.
    RecordForcedQuorum(ForcedQuorum),
    /// Changes the member list or the join tokens.
    Members(MembersCommand),
    /// Like [`ControlCommand::SetConfig`], but refused if it would evict a configuration that only this node has from
    /// the history. Only earlier versions propose it, and logs may still contain it.
    SetConfigAlone {
        /// The revision that the author started from.
        base: Revision,
        /// The complete configuration in CLI syntax.
        text: String,
        /// The user who commits the configuration.
        author: String,
        /// The commit time in Unix milliseconds, for display only.
        at_unix_ms: u64,
    },
    /// Stores a node's record of taking or releasing the active role.
    RecordRoleChange(RoleChange),
    /// Starts or ends a maintenance window of a node.
    SetMaintenance {
        /// The node under maintenance.
        node: NodeId,
        /// The maintenance window to start, or `None` to end the current one.
        window: Option<MaintenanceWindow>,
    },
    /// Records, for audit, a forced quorum whose Raft log was later given up for the other node's.
    RecordSupersededForcedQuorum(ForcedQuorum),
    /// Stores the report of a failover drill, a test failover that an operator requested.
    RecordDrill(DrillReport),
    /// Stores the impact of a takeover, such as lost sessions.
    RecordFailoverImpact(FailoverImpact),
    /// Records the convergence of a routing protocol after a takeover.
    RecordConvergence(RoutingConvergence),
    /// Stores the comment and confirmation deadline of a configuration commit. It is proposed just before that commit.
    AnnotateCommit(CommitAnnotation),
    /// Ends the confirmation period of the running configuration, by confirmation or by timeout.
    EndConfirmedCommit {
        /// The revision that awaits confirmation.
        revision: Revision,
        /// `true` if an operator confirmed the commit, `false` if the timeout expired.
        confirmed: bool,
    },
    /// Raises the cluster version. Every member must support the new one.
    RaiseClusterVersion(ClusterVersion),
}

impl ControlCommand {
    /// The bytes of configuration text in the command, which dominate its size.
    pub fn config_text_bytes(&self) -> usize {
        match self {
            Self::SetConfig { text, .. } | Self::SetConfigAlone { text, .. } => text.len(),
            Self::StoreCandidate { candidate, .. } => candidate.record.text.len(),
            Self::TakeRole { .. }
            | Self::ClaimPortBlocks { .. }
            | Self::ReleasePortBlocks { .. }
            | Self::StartStateGeneration { .. }
            | Self::Stripped
            | Self::DropCandidate { .. }
            | Self::RecordForcedQuorum(_)
            | Self::Members(_)
            | Self::RecordRoleChange(_)
            | Self::RecordDrill(_)
            | Self::RecordFailoverImpact(_)
            | Self::RecordConvergence(_)
            | Self::AnnotateCommit(_)
            | Self::EndConfirmedCommit { .. }
            | Self::SetMaintenance { .. }
            | Self::RaiseClusterVersion(_)
            | Self::RecordSupersededForcedQuorum(_) => 0,
        }
    }

    /// Replaces the command with `Stripped`, unless a witness needs it: for the state generation, the cluster version
    /// or the member list.
    pub fn redact_for_witness(&mut self) {
        match self {
            Self::StartStateGeneration { .. } | Self::RaiseClusterVersion(_) | Self::Stripped => {}
            Self::Members(command) if command.is_for_witnesses() => {}
            Self::SetConfig { .. }
            | Self::SetConfigAlone { .. }
            | Self::TakeRole { .. }
            | Self::ClaimPortBlocks { .. }
            | Self::ReleasePortBlocks { .. }
            | Self::StoreCandidate { .. }
            | Self::DropCandidate { .. }
            | Self::RecordForcedQuorum(_)
            | Self::RecordRoleChange(_)
            | Self::RecordDrill(_)
            | Self::RecordFailoverImpact(_)
            | Self::RecordConvergence(_)
            | Self::AnnotateCommit(_)
            | Self::EndConfirmedCommit { .. }
            | Self::SetMaintenance { .. }
            | Self::RecordSupersededForcedQuorum(_)
            | Self::Members(_) => *self = Self::Stripped,
        }
    }
}

impl VersionedEncoding for ControlCommand {
    const VERSION: u8 = 1;
}

/// Formats a control command as a one-line summary for logs, without the configuration text.
impl fmt::Display for ControlCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SetConfig { base, author, .. } | Self::SetConfigAlone { base, author, .. } => {
                write!(f, "set configuration on {base} by {author}")
            }
            Self::TakeRole { group, node, epoch } => {
                write!(f, "node {node} takes {group} under epoch {epoch}")
            }
            Self::ClaimPortBlocks {
                node,
                address,
                count,
                ..
            } => write!(f, "node {node} claims {count} port blocks of {address}"),
            Self::ReleasePortBlocks { node } => write!(f, "release the port blocks of node {node}"),
            Self::StartStateGeneration {
                generation,
                bootstrap_node,
                ..
            } => write!(
                f,
                "node {bootstrap_node} forms state generation {generation}"
            ),
            Self::Stripped => f.write_str("stripped"),
            Self::RaiseClusterVersion(version) => write!(f, "raise cluster version to {version}"),
            Self::StoreCandidate { name, .. } => write!(f, "keep candidate {name}"),
            Self::DropCandidate { name } => write!(f, "drop candidate {name}"),
            Self::RecordForcedQuorum(forced_quorum) => {
                let (generation, reason) = (forced_quorum.cluster_generation, forced_quorum.reason);
                write!(f, "cluster generation {generation} started by {reason}")
            }
            Self::Members(command) => command.fmt(f),
            Self::RecordRoleChange(RoleChange { node, epoch, .. }) => {
                write!(f, "record the role change of node {node} in epoch {epoch}")
            }
            Self::RecordDrill(report) => write!(f, "record a drill of node {}", report.tested_node),
            Self::RecordFailoverImpact(record) => {
                write!(f, "record the failover impact of epoch {}", record.epoch)
            }
            Self::RecordConvergence(record) => {
                write!(f, "record that {} has converged", record.protocol)
            }
            Self::AnnotateCommit(annotation) => {
                write!(f, "remark on configuration {}", annotation.revision)
            }
            Self::EndConfirmedCommit { revision, .. } => {
                write!(f, "end the confirmation period of configuration {revision}")
            }
            Self::SetMaintenance { node, window } => {
                let change = if window.is_some() { "begins" } else { "ends" };
                write!(f, "maintenance of node {node} {change}")
            }
            Self::RecordSupersededForcedQuorum(forced_quorum) => {
                let generation = forced_quorum.cluster_generation;
                write!(f, "cluster generation {generation} stepped down")
            }
        }
    }
}

/// The result of applying a [`ControlCommand`]. A refusal is an ordinary outcome, not an error.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum ControlOutcome {
    /// The configuration was committed.
    ConfigSet {
        /// The revision of the committed configuration.
        revision: Revision,
    },
    /// Refused: the commit's base is no longer the running revision.
    ConfigStale {
        /// The running revision.
        current: Revision,
        /// The oldest revision still in the history.
        oldest: Revision,
    },
    /// Refused: the configuration text is longer than [`super::ControlState::MAX_CONFIG_BYTES`].
    ConfigTooLarge {
        /// The text's length in bytes.
        bytes: u64,
    },
    /// The node is recorded as active for the redundancy group.
    RoleTaken,
    /// Refused: another claim to the active role is recorded with the same or a higher epoch.
    RoleRefused {
        /// The recorded active node and its epoch.
        current: ActiveRole,
    },
    /// All NAT port blocks of one address that the node holds after its claim.
    PortBlocks {
        /// The external address.
        address: IpAddr,
        /// Block numbers, ascending.
        blocks: Vec<u16>,
    },
    /// All of the node's NAT port blocks are free, through this command or an earlier one.
    PortBlocksReleased,
    /// The requested generation of the state group has been started, by this command or an earlier one.
    StateGenerationStarted,
    /// Refused: the state group restart does not carry the next generation number.
    StateGenerationRefused {
        /// The current state generation, if there is one.
        current: Option<StateGeneration>,
    },
    /// The log entry has no result: for example, it is internal to Raft, or its payload was removed for a witness.
    Nothing,
    // Members of different versions exchange outcomes, so add new variants at the end.
    /// The candidate configuration is stored for review, by this command or an earlier one.
    CandidateStored {
        /// The name under which the configuration is kept for review.
        name: Name,
    },
    /// The candidate configuration was not stored, because the running history contains the same commit.
    CandidateInHistory {
        /// The revision of the identical commit in the history.
        revision: Revision,
    },
    /// Refused: the list of candidate configurations is full. The proposer still has this one, and an operator must
    /// drop others first.
    CandidatesFull {
        /// The number of configurations kept for review.
        count: u64,
        /// The total size of the stored candidate configurations, in bytes.
        bytes: u64,
    },
    /// The configuration that was kept for review is deleted.
    CandidateDropped,
    /// No configuration of this name is kept for review.
    CandidateUnknown {
        /// The candidate name that was not found.
        name: Name,
    },
    /// The forced quorum is recorded.
    ForcedQuorumRecorded,
    /// The result of a membership command.
    Members(MembersOutcome),
    /// Refused: the history is full of configurations that must be kept until the peer has them.
    HistoryFull {
        /// The number of configurations that the peer lacks.
        count: u64,
    },
    /// The role change, failover impact or convergence record is stored.
    RoleChangeRecorded,
    /// The start or end of a maintenance window is recorded.
    MaintenanceRecorded,
    /// The report of the test failover is stored.
    DrillRecorded,
    /// The comment and confirmation deadline of a commit were processed.
    CommitAnnotated,
    /// The `commit confirmed` state of the requested revision; `None` if it is not the running one or never required
    /// confirmation.
    Confirmation(Option<ConfirmationState>),
}

impl fmt::Display for ControlOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ConfigSet { revision } => write!(f, "configuration {revision}"),
            Self::ConfigStale { current, .. } => write!(f, "stale: configuration is {current}"),
            Self::ConfigTooLarge { bytes } => write!(f, "{bytes} bytes exceed the size limit"),
            Self::RoleTaken => f.write_str("role taken"),
            Self::RoleRefused { current } => write!(f, "refused: epoch is {}", current.epoch),
            Self::PortBlocks { address, blocks } => {
                write!(f, "{} blocks of {address}", blocks.len())
            }
            Self::PortBlocksReleased => f.write_str("port blocks released"),
            Self::StateGenerationStarted => f.write_str("state group formed"),
            Self::StateGenerationRefused { current } => {
                let generation = current.map_or(0, |current| current.generation);
                write!(f, "refused: generation is {generation}")
            }
            Self::Nothing => f.write_str("nothing"),
            Self::CandidateStored { name } => write!(f, "candidate {name} kept"),
            Self::CandidateInHistory { revision } => write!(f, "already configuration {revision}"),
            Self::CandidatesFull { count, bytes } => write!(
                f,
                "refused: the candidate list is full ({count} candidates, {bytes} bytes)"
            ),
            Self::CandidateDropped => f.write_str("candidate dropped"),
            Self::CandidateUnknown { name } => write!(f, "there is no candidate {name}"),
            Self::ForcedQuorumRecorded => f.write_str("forced quorum recorded"),
            Self::Members(outcome) => outcome.fmt(f),
            Self::RoleChangeRecorded => f.write_str("role change recorded"),
            Self::DrillRecorded => f.write_str("drill recorded"),
            Self::CommitAnnotated => f.write_str("remarked"),
            Self::Confirmation(state) => write!(f, "trial: {state:?}"),
            Self::MaintenanceRecorded => f.write_str("maintenance recorded"),
            Self::HistoryFull { count } => write!(
                f,
                "refused: {count} configurations are waiting to be replicated to the other \
                 node, and no more can be retained; bring that node back, or remove it with \
                 'tandem cluster remove'"
            ),
        }
    }
}
