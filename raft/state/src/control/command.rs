//! The commands and outcomes of the control group.
//!
//! A proposal whose reply is lost has an unknown outcome and is retried. Each command names the
//! state that it was based on, which makes it idempotent.

use core::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{ClusterVersion, Epoch, Name, NodeId, Revision};

use super::candidate::Candidate;
use super::convergence::Convergence;
use super::drill::DrillReport;
use super::failover_impact::FailoverImpact;
use super::forced_quorum::Survival;
use super::maintenance::Maintenance;
use super::members::{MembersCommand, MembersOutcome};
use super::remark::{Remark, Trial};
use super::role_change::RoleChange;
use super::state::{Lineage, Role};
use crate::cluster::Incarnation;
use crate::snapshot::Versioned;

/// A change of the control group's state.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum ControlCommand {
    /// Make `text` the running configuration, if `base` still is.
    SetConfig {
        /// The revision that the author started from.
        base: Revision,
        /// The whole configuration in the operators' grammar, validated before it was proposed.
        text: String,
        /// Who commits it.
        author: String,
        /// When, in milliseconds of Unix time: for people only.
        at_unix_ms: u64,
    },
    /// Record that `node` is active for a redundancy group under `epoch`. It already is: roles are
    /// taken at once and recorded afterwards.
    TakeRole {
        /// The redundancy group.
        group: Name,
        /// Who took it.
        node: NodeId,
        /// Under which epoch.
        epoch: Epoch,
    },
    /// Give `node` more port blocks of an external address.
    ClaimPortBlocks {
        /// Who needs them.
        node: NodeId,
        /// The external address.
        address: IpAddr,
        /// How many granted blocks the node knows to hold; another number means that an earlier claim
        /// was granted without its answer having arrived, and grants nothing.
        held: u16,
        /// How many more it asks for.
        count: u16,
    },
    /// Take back every granted block, of all addresses, of a node that was removed. Its number is never given
    /// again, so nobody else would ever get them.
    ReleasePortBlocks {
        /// Who had them.
        node: NodeId,
    },
    /// Begin a new generation of the state group, founded by one member alone. The others join it.
    FormState {
        /// The new generation; must be the next one.
        generation: u64,
        /// Who begins it.
        founder: NodeId,
        /// Which life of that node.
        incarnation: Incarnation,
    },
    /// What a witness stores instead of most commands: it votes on log positions, not on content.
    Stripped,
    // Logs hold commands by their place in this list: new ones come at its end.
    /// Keep a configuration of a lineage that lost.
    KeepCandidate {
        /// What to call it; a number is added where another one has the name.
        name: Name,
        /// What to keep.
        candidate: Candidate,
    },
    /// An operator has decided about a candidate: forget it.
    DropCandidate {
        /// Its name.
        name: Name,
    },
    /// Record that a node went on without the other one. It already does: this is the first command of
    /// its lineage.
    Survived(Survival),
    /// Change who is a member.
    Members(MembersCommand),
    /// The same as [`ControlCommand::SetConfig`], refused if the history had to forget a configuration for it that only
    /// this node has. Only earlier versions propose it: logs may still hold some.
    SetConfigAlone {
        /// As above.
        base: Revision,
        /// As above.
        text: String,
        /// As above.
        author: String,
        /// As above.
        at_unix_ms: u64,
    },
    /// Keep what a node has seen of a role that it took or left.
    RecordRoleChange(RoleChange),
    /// Somebody begins to work on a node, or ends it.
    Maintain {
        /// Which node.
        node: NodeId,
        /// The work; `None` when there is no more.
        work: Option<Maintenance>,
    },
    /// Keep on record that a node had gone on without the other one, in a lineage that gave way.
    KeepSurvival(Survival),
    /// Keep how a drill went.
    RecordDrill(DrillReport),
    /// Keep what came of a takeover.
    RecordAftermath(FailoverImpact),
    /// A routing protocol is back after a takeover.
    RecordConvergence(Convergence),
    /// Keep what is said about the commit that follows.
    Remark(Remark),
    /// The running configuration was confirmed, or its time for that is over.
    EndTrial {
        /// Its revision.
        revision: Revision,
        /// Which of the two.
        confirmed: bool,
    },
    /// Raise the cluster version. Every member must support it: a build of version 13 cannot decode this command.
    RaiseClusterVersion(ClusterVersion),
}

impl ControlCommand {
    /// Bytes of configurations in it, which are nearly all that is long.
    pub fn text_len(&self) -> usize {
        match self {
            Self::SetConfig { text, .. } | Self::SetConfigAlone { text, .. } => text.len(),
            Self::KeepCandidate { candidate, .. } => candidate.record.text.len(),
            Self::TakeRole { .. }
            | Self::ClaimPortBlocks { .. }
            | Self::ReleasePortBlocks { .. }
            | Self::FormState { .. }
            | Self::Stripped
            | Self::DropCandidate { .. }
            | Self::Survived(_)
            | Self::Members(_)
            | Self::RecordRoleChange(_)
            | Self::RecordDrill(_)
            | Self::RecordAftermath(_)
            | Self::RecordConvergence(_)
            | Self::Remark(_)
            | Self::EndTrial { .. }
            | Self::Maintain { .. }
            | Self::RaiseClusterVersion(_)
            | Self::KeepSurvival(_) => 0,
        }
    }

    /// Leaves what a witness may hold: it has to know which state group to vote in, and no more.
    pub fn strip(&mut self) {
        match self {
            Self::FormState { .. } | Self::RaiseClusterVersion(_) | Self::Stripped => {}
            Self::Members(command) if command.is_for_witnesses() => {}
            Self::SetConfig { .. }
            | Self::SetConfigAlone { .. }
            | Self::TakeRole { .. }
            | Self::ClaimPortBlocks { .. }
            | Self::ReleasePortBlocks { .. }
            | Self::KeepCandidate { .. }
            | Self::DropCandidate { .. }
            | Self::Survived(_)
            | Self::RecordRoleChange(_)
            | Self::RecordDrill(_)
            | Self::RecordAftermath(_)
            | Self::RecordConvergence(_)
            | Self::Remark(_)
            | Self::EndTrial { .. }
            | Self::Maintain { .. }
            | Self::KeepSurvival(_)
            | Self::Members(_) => *self = Self::Stripped,
        }
    }
}

impl Versioned for ControlCommand {
    const VERSION: u8 = 1;
}

/// One line for logs; never the configuration's text.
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
            Self::FormState {
                generation,
                founder,
                ..
            } => write!(f, "node {founder} forms state generation {generation}"),
            Self::Stripped => f.write_str("stripped"),
            Self::RaiseClusterVersion(version) => write!(f, "raise cluster version to {version}"),
            Self::KeepCandidate { name, .. } => write!(f, "keep candidate {name}"),
            Self::DropCandidate { name } => write!(f, "drop candidate {name}"),
            Self::Survived(survival) => {
                write!(
                    f,
                    "cluster generation {} started by {}",
                    survival.lineage, survival.reason
                )
            }
            Self::Members(command) => command.fmt(f),
            Self::RecordRoleChange(RoleChange { node, epoch, .. }) => {
                write!(f, "record the role change of node {node} in epoch {epoch}")
            }
            Self::RecordDrill(report) => write!(f, "record a drill of node {}", report.tried),
            Self::RecordAftermath(told) => {
                write!(f, "record the failover impact of epoch {}", told.epoch)
            }
            Self::RecordConvergence(told) => {
                write!(f, "record that {} has converged", told.protocol)
            }
            Self::Remark(remark) => write!(f, "remark on configuration {}", remark.revision),
            Self::EndTrial { revision, .. } => {
                write!(f, "end the confirmation period of configuration {revision}")
            }
            Self::Maintain { node, work } => {
                let change = if work.is_some() { "begins" } else { "ends" };
                write!(f, "maintenance of node {node} {change}")
            }
            Self::KeepSurvival(Survival { lineage, .. }) => {
                write!(f, "cluster generation {lineage} stepped down")
            }
        }
    }
}

/// What became of a [`ControlCommand`]. A refusal is an answer, not an error.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum ControlOutcome {
    /// The configuration runs under this revision.
    ConfigSet {
        /// Its revision.
        revision: Revision,
    },
    /// Somebody else has committed since `base`.
    ConfigStale {
        /// The running revision.
        current: Revision,
        /// The oldest one that the history still holds.
        oldest: Revision,
    },
    /// The text is longer than [`super::ControlState::MAX_CONFIG_BYTES`].
    ConfigTooLarge {
        /// Its length.
        bytes: u64,
    },
    /// The role is recorded.
    RoleTaken,
    /// A role under this or a higher epoch is already recorded for somebody else.
    RoleRefused {
        /// Whom the group belongs to.
        current: Role,
    },
    /// All blocks that are granted to the node, old and new.
    PortBlocks {
        /// The external address.
        address: IpAddr,
        /// Block numbers, ascending.
        blocks: Vec<u16>,
    },
    /// Every block of the node was taken back, now or since earlier.
    PortBlocksReleased,
    /// The state group begins anew.
    StateFormed,
    /// Another generation is already the running one.
    StateFormRefused {
        /// The running one, if there is one.
        current: Option<Lineage>,
    },
    /// Nothing to do: an entry of the consensus itself, or a witness that keeps nothing.
    Nothing,
    // Members of two versions may talk to each other: new outcomes come at the end.
    /// The candidate is kept, now or since earlier.
    CandidateKept {
        /// Under this name.
        name: Name,
    },
    /// It need not be kept: the running history holds the same commit.
    CandidateKnown {
        /// Under this revision.
        revision: Revision,
    },
    /// There is no room; whoever handed it in still has it, and an operator must drop others first.
    CandidatesFull {
        /// How many are kept.
        count: u64,
        /// With how many bytes of text.
        bytes: u64,
    },
    /// The candidate is forgotten.
    CandidateDropped,
    /// There is no candidate of this name.
    CandidateUnknown {
        /// The name.
        name: Name,
    },
    /// The foundation of the lineage is on record.
    SurvivalRecorded,
    /// What became of a change of members.
    Members(MembersOutcome),
    /// There is no room for another configuration that has to be kept until the other node has it.
    HistoryFull {
        /// How many there are of those.
        count: u64,
    },
    /// The change of a role is on record.
    RoleChangeRecorded,
    /// It is known on which nodes somebody works.
    MaintenanceKnown,
    /// The report of a drill is kept.
    DrillRecorded,
    /// A remark was heard.
    Remarked,
    /// How that configuration stands; `None` if it is not the running one, or never was on trial.
    Trial(Option<Trial>),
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
            Self::StateFormed => f.write_str("state group formed"),
            Self::StateFormRefused { current } => {
                let generation = current.map_or(0, |current| current.generation);
                write!(f, "refused: generation is {generation}")
            }
            Self::Nothing => f.write_str("nothing"),
            Self::CandidateKept { name } => write!(f, "candidate {name} kept"),
            Self::CandidateKnown { revision } => write!(f, "already configuration {revision}"),
            Self::CandidatesFull { count, bytes } => {
                write!(
                    f,
                    "refused: the candidate list is full ({count} candidates, {bytes} bytes)"
                )
            }
            Self::CandidateDropped => f.write_str("candidate dropped"),
            Self::CandidateUnknown { name } => write!(f, "there is no candidate {name}"),
            Self::SurvivalRecorded => f.write_str("forced quorum recorded"),
            Self::Members(outcome) => outcome.fmt(f),
            Self::RoleChangeRecorded => f.write_str("role change recorded"),
            Self::DrillRecorded => f.write_str("drill recorded"),
            Self::Remarked => f.write_str("remarked"),
            Self::Trial(trial) => write!(f, "trial: {trial:?}"),
            Self::MaintenanceKnown => f.write_str("maintenance recorded"),
            Self::HistoryFull { count } => write!(
                f,
                "refused: {count} configurations are waiting to be replicated to the other \
                 node, and no more can be retained; bring that node back, or remove it with \
                 'tandem cluster remove'"
            ),
        }
    }
}
