//! The invariants of every run, one per file.
//!
//! Invariants observe applied entries, requests, replies, messages and the final state. They share
//! no logic with the code under test.

mod convergence;
mod forced_quorums_recorded;
mod keeps_running;
mod linearizable;
mod log_matching;
mod no_lost_commit;
mod no_lost_session;
mod no_port_twice;
mod no_session_rollback;
mod no_witness_payload;
mod one_cluster_generation;
mod one_owner;
mod one_state_generation;
mod rejections_are_final;

use raft::test_support::{AppliedContent, LogLocation};
use raft::{ClusterGenerationStatus, MemberKind};
use raft_state::{Checksum, ClusterState, ConfigRecord, ControlState};
use types::NodeId;

use crate::clock::Millis;
use crate::topology::Topology;
use crate::workload::{OpenedSession, Request, RequestOutcome};

/// An event of a simulation run that the invariants check.
#[derive(Clone, Copy, Debug)]
pub enum Observation<'a> {
    /// A member applied a log entry or snapshot.
    Applied {
        /// The member's ID.
        member: NodeId,
        /// The member's incarnation: how often its process has started.
        incarnation: u32,
        /// Whether the member is a node or a witness.
        kind: MemberKind,
        /// The log position that was applied.
        position: LogLocation,
        /// The entry or snapshot that was applied.
        content: &'a AppliedContent,
        /// The member's state afterwards.
        state: AppliedState<'a>,
    },
    /// A node submitted a request.
    Requested(&'a Request),
    /// A node received the outcome of its request.
    Replied {
        /// The request that was replied to.
        request: &'a Request,
        /// The outcome that the node received.
        outcome: &'a RequestOutcome,
        /// When the outcome was received.
        at: Millis,
    },
    /// The network carried a message to a member.
    MessageSent {
        /// Whether the destination is a node or a witness.
        to: MemberKind,
        /// The encoded message.
        bytes: &'a [u8],
    },
    /// A member's disk was restored from a backup.
    DiskRestored(NodeId),
    /// A Raft group stopped on a member that has power.
    Stopped {
        /// The member on which the group stopped.
        member: NodeId,
        /// The error with which the Raft group stopped.
        reason: &'a str,
    },
    /// The run ended, after all faults were repaired and the cluster had time to converge.
    Ended(&'a FinalClusterState),
}

impl<'a> Observation<'a> {
    /// The final cluster state, if this observation is the end of the run.
    const fn as_final_cluster_state(&self) -> Option<&'a FinalClusterState> {
        match self {
            Self::Ended(end) => Some(end),
            Self::Applied { .. }
            | Self::Requested(_)
            | Self::Replied { .. }
            | Self::MessageSent { .. }
            | Self::DiskRestored(_)
            | Self::Stopped { .. } => None,
        }
    }
}

/// A member's state after it applied an entry or snapshot.
#[derive(Clone, Copy, Debug)]
pub enum AppliedState<'a> {
    /// The control group's state.
    Control(&'a ControlState),
    /// A summary of the state group's session table, which is too large to copy after each applied entry.
    State(SessionSummary),
}

/// A summary of a member's session table at one log position.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct SessionSummary {
    /// The number of open sessions.
    pub count: usize,
    /// The checksum of the state group's whole state.
    pub checksum: Checksum,
}

impl From<&ClusterState> for SessionSummary {
    fn from(state: &ClusterState) -> Self {
        Self {
            count: state.session_count(),
            checksum: state.checksum(),
        }
    }
}

/// The state of the cluster at the end of a run.
#[derive(Clone, Debug, Default)]
pub struct FinalClusterState {
    /// The final state of each member.
    pub members: Vec<FinalMemberState>,
    /// All sessions, open or ended, that were opened by a node process that is still running.
    pub expected_sessions: Vec<OpenedSession>,
}

/// The state of one member at the end of a run.
#[derive(Clone, Debug)]
pub struct FinalMemberState {
    /// The member's ID.
    pub id: NodeId,
    /// The member's current incarnation: how often its process has started.
    pub incarnation: u32,
    /// Whether the member is a node or a witness.
    pub kind: MemberKind,
    /// The member's view of the cluster generation, which changes with each forced quorum.
    pub cluster_generation: ClusterGenerationStatus,
    /// The member's control group state.
    pub control_group_state: ControlState,
    /// Quarantined configurations from superseded cluster generations that the member has not yet proposed as
    /// candidates (saved configurations that an operator may commit).
    pub configs_lost_in_forced_quorums: Vec<ConfigRecord>,
    /// The member's replica of the state group's data, including the sessions.
    pub state_group_replica: ClusterState,
    /// The leaders of the control group and the state group, as seen by this member.
    pub control_and_state_leaders: [Option<NodeId>; 2],
    /// Whether the member's disk contains any configuration text.
    pub disk_has_config_text: bool,
}

impl FinalClusterState {
    /// The members that are nodes, not witnesses.
    pub fn nodes(&self) -> impl Iterator<Item = &FinalMemberState> {
        let members = self.members.iter();
        members.filter(|member| member.kind == MemberKind::Node)
    }
}

/// A property that must hold in every simulation run.
pub trait Invariant: std::fmt::Debug {
    /// The invariant's name in violation reports.
    fn name(&self) -> &'static str;
    /// Checks one observation. An error describes the violation.
    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String>;
}

/// The invariants that apply to runs of `topology`.
pub fn all_invariants(topology: Topology) -> Vec<Box<dyn Invariant>> {
    let mut all: Vec<Box<dyn Invariant>> = vec![
        Box::<no_witness_payload::WitnessNeverGetsPayload>::default(),
        Box::<convergence::Convergence>::default(),
        Box::<rejections_are_final::RejectionsAreFinal>::default(),
        Box::<keeps_running::RaftGroupsKeepRunning>::default(),
        Box::<forced_quorums_recorded::ForcedQuorumsRecorded>::default(),
        Box::<log_matching::LogMatching>::default(),
        Box::<no_lost_commit::NoLostCommit>::default(),
        Box::<no_lost_session::NoLostSession>::default(),
        Box::<no_port_twice::UniquePortBlockOwner>::default(),
        Box::<no_session_rollback::NoSessionRollback>::default(),
        Box::<one_state_generation::StateGenerationsAreCommitted>::default(),
        Box::<one_cluster_generation::ClusterGenerationsConverge>::default(),
        Box::<one_owner::OneOwnerPerEpoch>::default(),
    ];
    // Nodes that both force a quorum create two histories; the superseded one's commits become candidates.
    if !topology.can_force_quorum() {
        all.push(Box::<linearizable::Linearizable>::default());
    }
    all
}

#[cfg(test)]
mod bad_history;
