//! The openraft type configuration of both groups.
//!
//! The rest of the crate is generic over [`Group`]; this module holds the differences between the
//! groups.

pub(crate) mod async_runtime;
mod member_id;
pub(crate) mod probe;

use core::fmt;
use core::marker::PhantomData;
use std::collections::BTreeSet;

use openraft::alias::{CommittedLeaderIdOf, LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::storage::Snapshot;
use openraft::{AppData, AppDataResponse, EntryPayload, RaftTypeConfig};
use raft_state::{
    Checksum, ClusterState, ControlCommand, ControlOutcome, ControlState, MembersOutcome,
    StateCommand, StateOutcome, Versioned,
};

pub(crate) use self::member_id::MemberId;
use self::probe::StateView;

/// The revision that a commit creates, and its time in milliseconds of Unix time.
pub(crate) type CommitKey = (types::Revision, u64);

/// Identifies one of the two Raft groups.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum GroupName {
    /// Durable: configuration, roles, port blocks.
    Control,
    /// In memory: sessions, neighbours.
    State,
}

impl fmt::Display for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Control => "control",
            Self::State => "state",
        })
    }
}

impl GroupName {
    /// The group's number in the RPC header.
    pub(crate) const fn wire(self) -> u32 {
        match self {
            Self::Control => 1,
            Self::State => 2,
        }
    }

    /// Decodes the group number of an RPC header.
    pub(crate) const fn from_wire(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::Control),
            2 => Some(Self::State),
            _ => None,
        }
    }
}

/// Defines a Raft group: its command, outcome and state types, and how commands are applied.
pub(crate) trait Group:
    Copy + fmt::Debug + Default + Eq + Ord + Send + Sync + 'static
{
    const NAME: GroupName;
    type Command: AppData + Clone + Versioned;
    type Outcome: AppDataResponse + Clone + fmt::Debug;
    type State: Clone + std::fmt::Debug + Default + Versioned + Send + Sync + 'static;

    fn apply(state: &mut Self::State, command: &Self::Command) -> Self::Outcome;
    fn checksum(state: &Self::State) -> Checksum;
    /// Borrows `state` for inspection by a `Probe`.
    fn view(state: &Self::State) -> StateView<'_>;
    /// The size in bytes of the configuration text that `command` commits, if any. Such commands must be retained even
    /// if their cluster generation is superseded.
    fn config_size(command: &Self::Command) -> Option<usize>;
    /// Identifies `command` for tracing, if it commits a configuration.
    fn commit_key(_command: &Self::Command) -> Option<CommitKey> {
        None
    }
    /// The approximate encoded size of `command` in bytes.
    fn size(command: &Self::Command) -> usize;
    /// The outcome that rejects a configuration commit because `count` earlier ones have not reached another node and
    /// fill the limit.
    fn history_full_outcome(count: u64) -> Self::Outcome;
    /// Whether `command` replaces the state group's generation, which is allowed only while that group is unhealthy.
    fn ends_state_generation(command: &Self::Command) -> bool;
    /// Removes the operator and client data from `command`, before it is sent to a witness.
    fn strip(command: &mut Self::Command);
    /// The placeholder for a command whose whole content was stripped for a witness.
    fn stripped() -> Self::Command;
    /// Whether `command` is the placeholder that [`Group::strip`] produces.
    fn is_stripped(command: &Self::Command) -> bool;
    /// The only member incarnation that may propose `command`; `None` if any member may.
    fn required_proposer(command: &Self::Command) -> Option<MemberId>;
    /// Removes the data that a witness must not receive from `state`.
    fn strip_state(state: &mut Self::State);
    /// The outcome of an entry that carries no command.
    fn empty_outcome() -> Self::Outcome;
    /// Whether `outcome` is valid even if an earlier attempt of the same command was already applied.
    fn is_conclusive(outcome: &Self::Outcome) -> bool;
    /// Like `is_conclusive`, for the case that all earlier attempts of `command` went to the same log.
    fn is_conclusive_in_same_log(command: &Self::Command, outcome: &Self::Outcome) -> bool;
}

/// The `Group` type of the durable control group.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct ControlGroup;

impl Group for ControlGroup {
    const NAME: GroupName = GroupName::Control;
    type Command = ControlCommand;
    type Outcome = ControlOutcome;
    type State = ControlState;

    fn apply(state: &mut ControlState, command: &ControlCommand) -> ControlOutcome {
        #[cfg(feature = "mutants")]
        let command = &mutated(state, command);
        state.apply(command)
    }

    fn checksum(state: &ControlState) -> Checksum {
        state.checksum()
    }

    fn view(state: &ControlState) -> StateView<'_> {
        StateView::Control(state)
    }

    fn config_size(command: &ControlCommand) -> Option<usize> {
        if let ControlCommand::SetConfig { text, .. }
        | ControlCommand::SetConfigAlone { text, .. } = command
        {
            Some(text.len())
        } else {
            None
        }
    }

    fn commit_key(command: &ControlCommand) -> Option<CommitKey> {
        if let ControlCommand::SetConfig {
            base, at_unix_ms, ..
        }
        | ControlCommand::SetConfigAlone {
            base, at_unix_ms, ..
        } = command
        {
            Some((types::Revision(base.0.saturating_add(1)), *at_unix_ms))
        } else {
            None
        }
    }

    fn size(command: &ControlCommand) -> usize {
        command.text_len()
    }

    fn history_full_outcome(count: u64) -> ControlOutcome {
        ControlOutcome::HistoryFull { count }
    }

    fn ends_state_generation(command: &ControlCommand) -> bool {
        matches!(command, ControlCommand::FormState { .. })
    }

    fn strip(command: &mut ControlCommand) {
        command.strip();
    }

    fn stripped() -> ControlCommand {
        ControlCommand::Stripped
    }

    fn is_stripped(command: &ControlCommand) -> bool {
        matches!(command, ControlCommand::Stripped)
    }

    /// Any member may forward an operator's command.
    fn required_proposer(_: &ControlCommand) -> Option<MemberId> {
        None
    }

    fn strip_state(state: &mut ControlState) {
        *state = state.stripped();
    }

    fn empty_outcome() -> ControlOutcome {
        ControlOutcome::Nothing
    }

    fn is_conclusive_in_same_log(command: &ControlCommand, outcome: &ControlOutcome) -> bool {
        match (command, outcome) {
            // The history still holds the commit that followed `base`, and no later commit can be based on `base`.
            (
                ControlCommand::SetConfig { base, .. },
                ControlOutcome::ConfigStale { current, oldest },
            ) => base < current && oldest.0 <= base.0.saturating_add(1),
            (_, outcome) => Self::is_conclusive(outcome),
        }
    }

    fn is_conclusive(outcome: &ControlOutcome) -> bool {
        match outcome {
            // An earlier attempt may itself have made the base stale, filled the history, dropped the candidate, used
            // the token or removed the member.
            ControlOutcome::ConfigStale { .. }
            | ControlOutcome::HistoryFull { .. }
            | ControlOutcome::CandidateUnknown { .. }
            | ControlOutcome::Members(
                MembersOutcome::TokenRefused(_) | MembersOutcome::NotAMember,
            ) => false,
            ControlOutcome::ConfigSet { .. }
            | ControlOutcome::ConfigTooLarge { .. }
            | ControlOutcome::RoleTaken
            | ControlOutcome::RoleRefused { .. }
            | ControlOutcome::PortBlocks { .. }
            | ControlOutcome::PortBlocksReleased
            | ControlOutcome::StateFormed
            | ControlOutcome::StateFormRefused { .. }
            | ControlOutcome::CandidateKept { .. }
            | ControlOutcome::CandidateInHistory { .. }
            | ControlOutcome::CandidatesFull { .. }
            | ControlOutcome::CandidateDropped
            | ControlOutcome::ForcedQuorumRecorded
            | ControlOutcome::CommitAnnotated
            | ControlOutcome::Confirmation(_)
            | ControlOutcome::RoleChangeRecorded
            | ControlOutcome::MaintenanceRecorded
            | ControlOutcome::DrillRecorded
            | ControlOutcome::Members(
                MembersOutcome::TokenAdded
                | MembersOutcome::TokensRevoked { .. }
                | MembersOutcome::Redeemed { .. }
                | MembersOutcome::MemberSet
                | MembersOutcome::NameTaken { .. }
                | MembersOutcome::Leaving
                | MembersOutcome::Removed
                | MembersOutcome::LastNode,
            )
            | ControlOutcome::Nothing => true,
        }
    }
}

/// Rewrites `command` so that it bypasses the check that the selected mutant disables.
#[cfg(feature = "mutants")]
fn mutated(state: &ControlState, command: &ControlCommand) -> ControlCommand {
    use crate::mutants::{Mutant, is_enabled};
    let mut command = command.clone();
    if let ControlCommand::SetConfig { base, .. } | ControlCommand::SetConfigAlone { base, .. } =
        &mut command
        && is_enabled(Mutant::BaseUnchecked)
    {
        *base = state.revision();
    }
    if let ControlCommand::ClaimPortBlocks {
        node,
        address,
        held,
        ..
    } = &mut command
        && is_enabled(Mutant::ClaimIgnoresHeld)
    {
        *held = u16::try_from(state.granted(*node, *address).len()).unwrap_or(u16::MAX);
    }
    if let ControlCommand::TakeRole { group, node, epoch } = &mut command
        && let Some(current) = state.role(group)
        && current.epoch > *epoch
        && is_enabled(Mutant::EpochUnchecked)
    {
        *epoch = current.epoch.next_for(*node);
    }
    command
}

/// The `Group` type of the in-memory state group.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct MemoryGroup;

impl Group for MemoryGroup {
    const NAME: GroupName = GroupName::State;
    type Command = StateCommand;
    type Outcome = StateOutcome;
    type State = ClusterState;

    fn apply(state: &mut ClusterState, command: &StateCommand) -> StateOutcome {
        state.apply(command)
    }

    fn checksum(state: &ClusterState) -> Checksum {
        state.checksum()
    }

    fn view(state: &ClusterState) -> StateView<'_> {
        StateView::State(state)
    }

    fn config_size(_: &StateCommand) -> Option<usize> {
        None
    }

    fn size(command: &StateCommand) -> usize {
        command.written_len()
    }

    fn history_full_outcome(_: u64) -> StateOutcome {
        StateOutcome::Nothing
    }

    fn ends_state_generation(_: &StateCommand) -> bool {
        false
    }

    fn strip(command: &mut StateCommand) {
        *command = StateCommand::Stripped;
    }

    fn stripped() -> StateCommand {
        StateCommand::Stripped
    }

    fn is_stripped(command: &StateCommand) -> bool {
        matches!(command, StateCommand::Stripped)
    }

    /// A forged batch with a high sequence number would suppress all later batches of the named member.
    fn required_proposer(command: &StateCommand) -> Option<MemberId> {
        match command {
            StateCommand::Batch(batch) => Some(MemberId {
                node: batch.proposer,
                incarnation: batch.incarnation,
            }),
            StateCommand::Stripped | StateCommand::Routes(_) => None,
        }
    }

    fn strip_state(state: &mut ClusterState) {
        *state = ClusterState::default();
    }

    fn empty_outcome() -> StateOutcome {
        StateOutcome::Nothing
    }

    fn is_conclusive(_: &StateOutcome) -> bool {
        true
    }

    fn is_conclusive_in_same_log(_: &StateCommand, _: &StateOutcome) -> bool {
        true
    }
}

/// The openraft type configuration of group `G`.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Types<G>(PhantomData<G>);

impl<G: Group> RaftTypeConfig for Types<G> {
    type D = G::Command;
    type R = G::Outcome;
    type NodeId = u64;
    // Addresses are kept outside the Raft membership, so that changing them needs no quorum.
    type Node = ();
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, ()>;
    type Payload = EntryPayload<G::Command, Membership>;
    type Entry = openraft::impls::Entry<
        <Self::LeaderId as openraft::vote::RaftLeaderId>::Committed,
        Self::Payload,
    >;
    type AsyncRuntime = crate::group::async_runtime::Runtime;
    type Responder<T>
        = openraft::impls::OneshotResponder<Self, T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

pub(crate) type Membership = openraft::Membership<u64, ()>;
pub(crate) type LogId<G> = LogIdOf<Types<G>>;
pub(crate) type Vote<G> = VoteOf<Types<G>>;
pub(crate) type Entry<G> = openraft::alias::EntryOf<Types<G>>;
pub(crate) type SnapshotMeta<G> = SnapshotMetaOf<Types<G>>;
pub(crate) type SnapshotOf<G> =
    Snapshot<CommittedLeaderIdOf<Types<G>>, Membership, <G as Group>::State>;
pub(crate) type StoredMembership<G> = StoredMembershipOf<Types<G>>;

/// The term and index of a log entry. Positions increase along a log, and an overwritten entry never has a higher
/// position than its replacement. They can be equal, because one term may have had two leaders.
pub(crate) type LogPosition = (u64, u64);

/// The command in `entry`; `None` for a blank entry or a membership change.
pub(crate) fn command_of<G: Group>(entry: &Entry<G>) -> Option<&G::Command> {
    match &entry.payload {
        EntryPayload::Normal(command) => Some(command),
        EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}

pub(crate) fn position<G: Group>(id: &LogId<G>) -> LogPosition {
    (id.committed_leader_id().term, id.index())
}

/// The voters that are in every configuration of `membership`, that is, before and after any ongoing membership change.
pub(crate) fn stable_voters<G: Group>(membership: &StoredMembership<G>) -> BTreeSet<u64> {
    let configs = membership.membership().get_joint_config().iter().cloned();
    let common = configs.reduce(|both, config| &both & &config);
    common.unwrap_or_default()
}

/// The size limit of a message between members.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;
