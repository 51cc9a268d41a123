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

use openraft::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};
use openraft::{AppData, AppDataResponse, RaftTypeConfig};
use raft_state::{
    Checksum, ClusterState, ControlCommand, ControlOutcome, ControlState, MembersOutcome,
    StateCommand, StateOutcome, Versioned,
};

pub(crate) use self::member_id::MemberId;
use self::probe::View;

/// The revision that a commit creates, and its time in milliseconds of Unix time.
pub(crate) type CommitKey = (types::Revision, u64);

/// Which of the two groups.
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
    /// The number in the transport's header.
    pub(crate) const fn wire(self) -> u32 {
        match self {
            Self::Control => 1,
            Self::State => 2,
        }
    }

    /// The group of a number in the transport's header.
    pub(crate) const fn from_wire(number: u32) -> Option<Self> {
        match number {
            1 => Some(Self::Control),
            2 => Some(Self::State),
            _ => None,
        }
    }
}

/// What makes a group: its commands, its state, and how the one changes the other.
pub(crate) trait Group:
    Copy + fmt::Debug + Default + Eq + Ord + Send + Sync + 'static
{
    const NAME: GroupName;
    type Command: AppData + Clone + Versioned;
    type Outcome: AppDataResponse + Clone + fmt::Debug;
    type State: Clone + std::fmt::Debug + Default + Versioned + Send + Sync + 'static;

    fn apply(state: &mut Self::State, command: &Self::Command) -> Self::Outcome;
    fn checksum(state: &Self::State) -> Checksum;
    /// The state for whoever looks on.
    fn view(state: &Self::State) -> View<'_>;
    /// Bytes of text that `command` commits, if that must not be lost even with its lineage.
    fn commits(command: &Self::Command) -> Option<usize>;
    /// Identifies `command` for tracing, if it commits a configuration.
    fn commit_key(_command: &Self::Command) -> Option<CommitKey> {
        None
    }
    /// About how many bytes `command` takes on its way to others.
    fn size(command: &Self::Command) -> usize;
    /// What a command that commits is told where `count` others wait for another node and leave no room.
    fn full(count: u64) -> Self::Outcome;
    /// Whether a command ends the state group's generation, which is to be done only when that cannot go on.
    fn ends_state(command: &Self::Command) -> bool;
    /// Leaves of a command what a witness may have: nothing of the operators' or their clients'.
    fn strip(command: &mut Self::Command);
    /// A command of which nothing is left.
    fn stripped() -> Self::Command;
    /// Whether a command is what [`Group::strip`] leaves.
    fn is_stripped(command: &Self::Command) -> bool;
    /// The life of a member that alone may propose `command`, if it says so.
    fn speaker(command: &Self::Command) -> Option<MemberId>;
    /// Leaves of a state what a witness may have.
    fn strip_state(state: &mut Self::State);
    /// The outcome of an entry that carries no command.
    fn nothing() -> Self::Outcome;
    /// Whether `outcome` tells what became of a command that may have been applied once before.
    fn is_conclusive(outcome: &Self::Outcome) -> bool;
    /// The same, if whatever may still come of the command comes of it in the same log.
    fn is_conclusive_there(command: &Self::Command, outcome: &Self::Outcome) -> bool;
}

/// The durable group.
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

    fn view(state: &ControlState) -> View<'_> {
        View::Control(state)
    }

    fn commits(command: &ControlCommand) -> Option<usize> {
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

    fn full(count: u64) -> ControlOutcome {
        ControlOutcome::HistoryFull { count }
    }

    fn ends_state(command: &ControlCommand) -> bool {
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

    /// Any member may pass on what an operator wants.
    fn speaker(_: &ControlCommand) -> Option<MemberId> {
        None
    }

    fn strip_state(state: &mut ControlState) {
        *state = state.stripped();
    }

    fn nothing() -> ControlOutcome {
        ControlOutcome::Nothing
    }

    fn is_conclusive_there(command: &ControlCommand, outcome: &ControlOutcome) -> bool {
        match (command, outcome) {
            // The history still has the commit that took its place, and no later one can be based on `base` any more.
            (
                ControlCommand::SetConfig { base, .. },
                ControlOutcome::ConfigStale { current, oldest },
            ) => base < current && oldest.0 <= base.0.saturating_add(1),
            (_, outcome) => Self::is_conclusive(outcome),
        }
    }

    fn is_conclusive(outcome: &ControlOutcome) -> bool {
        match outcome {
            // Perhaps it was the first time that made the base old or the history full, forgot the candidate, used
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
            | ControlOutcome::CandidateKnown { .. }
            | ControlOutcome::CandidatesFull { .. }
            | ControlOutcome::CandidateDropped
            | ControlOutcome::SurvivalRecorded
            | ControlOutcome::Remarked
            | ControlOutcome::Trial(_)
            | ControlOutcome::RoleChangeRecorded
            | ControlOutcome::MaintenanceKnown
            | ControlOutcome::DrillRecorded
            | ControlOutcome::Members(
                MembersOutcome::TokenAdded
                | MembersOutcome::TokensRevoked { .. }
                | MembersOutcome::Redeemed { .. }
                | MembersOutcome::MemberSet
                | MembersOutcome::NameTaken { .. }
                | MembersOutcome::Retiring
                | MembersOutcome::Removed
                | MembersOutcome::LastNode,
            )
            | ControlOutcome::Nothing => true,
        }
    }
}

/// The command as a mistaken state would read it.
#[cfg(feature = "mutants")]
fn mutated(state: &ControlState, command: &ControlCommand) -> ControlCommand {
    use crate::mutants::{Mutant, is};
    let mut command = command.clone();
    if let ControlCommand::SetConfig { base, .. } | ControlCommand::SetConfigAlone { base, .. } =
        &mut command
        && is(Mutant::BaseUnchecked)
    {
        *base = state.revision();
    }
    if let ControlCommand::ClaimPortBlocks {
        node,
        address,
        held,
        ..
    } = &mut command
        && is(Mutant::ClaimIgnoresHeld)
    {
        *held = u16::try_from(state.granted(*node, *address).len()).unwrap_or(u16::MAX);
    }
    if let ControlCommand::TakeRole { group, node, epoch } = &mut command
        && let Some(current) = state.role(group)
        && current.epoch > *epoch
        && is(Mutant::EpochUnchecked)
    {
        *epoch = current.epoch.next_for(*node);
    }
    command
}

/// The group in memory.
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

    fn view(state: &ClusterState) -> View<'_> {
        View::State(state)
    }

    fn commits(_: &StateCommand) -> Option<usize> {
        None
    }

    fn size(command: &StateCommand) -> usize {
        command.written_len()
    }

    fn full(_: u64) -> StateOutcome {
        StateOutcome::Nothing
    }

    fn ends_state(_: &StateCommand) -> bool {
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

    /// In another's name, a batch with a high number would silence that one for good.
    fn speaker(command: &StateCommand) -> Option<MemberId> {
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

    fn nothing() -> StateOutcome {
        StateOutcome::Nothing
    }

    fn is_conclusive(_: &StateOutcome) -> bool {
        true
    }

    fn is_conclusive_there(_: &StateCommand, _: &StateOutcome) -> bool {
        true
    }
}

/// The consensus library's view of `G`.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Types<G>(PhantomData<G>);

impl<G: Group> RaftTypeConfig for Types<G> {
    type D = G::Command;
    type R = G::Outcome;
    type NodeId = u64;
    // Addresses are the plan's business: they must not need a quorum to change.
    type Node = ();
    type Term = u64;
    type LeaderId = openraft::impls::leader_id_adv::LeaderId<u64, u64>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<u64, ()>;
    type Payload = openraft::EntryPayload<G::Command, Membership>;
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
pub(crate) type StoredMembership<G> = StoredMembershipOf<Types<G>>;

/// Term and index of an entry. Of two entries of one log the later has the higher position, and one that
/// was overwritten never a higher one than what took its place: a term may have had two leaders.
pub(crate) type Position = (u64, u64);

/// Where `id` is.
pub(crate) fn position<G: Group>(id: &LogId<G>) -> Position {
    (id.committed_leader_id().term, id.index())
}

/// Those whose votes count before and after the change of members that may be under way.
pub(crate) fn voters_for_good<G: Group>(membership: &StoredMembership<G>) -> BTreeSet<u64> {
    membership
        .membership()
        .get_joint_config()
        .iter()
        .cloned()
        .reduce(|both, config| &both & &config)
        .unwrap_or_default()
}

/// Bytes of the largest message that members send and take.
pub(crate) const MAX_MESSAGE: usize = 64 << 20;
