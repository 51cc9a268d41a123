//! The openraft type configuration of both groups.
//!
//! The rest of the crate is generic over [`Group`]; this module holds the differences between the groups.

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
    StateCommand, StateOutcome, VersionedEncoding,
};

pub(crate) use self::member_id::MemberId;
use self::probe::StateView;

/// Identifies a configuration commit for tracing: the revision that it creates, and its Unix time in milliseconds.
pub(crate) type CommitTraceKey = (types::Revision, u64);

/// Identifies one of the two Raft groups.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum GroupName {
    /// The durable control group: configuration, active roles and NAT port blocks.
    Control,
    /// The in-memory state group: sessions and neighbours.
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
    pub(crate) const fn to_wire(self) -> u32 {
        match self {
            Self::Control => 1,
            Self::State => 2,
        }
    }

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
    type Command: AppData + Clone + VersionedEncoding;
    type Outcome: AppDataResponse + Clone + fmt::Debug;
    type State: Clone + std::fmt::Debug + Default + VersionedEncoding + Send + Sync + 'static;

    fn apply(state: &mut Self::State, command: &Self::Command) -> Self::Outcome;
    fn checksum(state: &Self::State) -> Checksum;
    /// Borrows `state` for inspection by the simulator's `ApplyObserver`.
    fn state_view(state: &Self::State) -> StateView<'_>;
    /// The size in bytes of the configuration text that `command` commits, if any. Such commands must be retained even
    /// if their Raft log is discarded after a forced quorum.
    fn config_text_bytes(_command: &Self::Command) -> Option<usize> {
        None
    }
    /// Identifies `command` for tracing, if it commits a configuration.
    fn commit_trace_key(_command: &Self::Command) -> Option<CommitTraceKey> {
        None
    }
    fn command_size(command: &Self::Command) -> usize;
    /// The outcome that rejects a configuration commit because `count` earlier commits have not reached another node
    /// and exhaust the size limit for unreplicated commits.
    fn too_many_unreplicated_configs_outcome(count: u64) -> Self::Outcome;
    /// Whether `command` restarts the state group with an empty log, which is allowed only while that group is
    /// unhealthy.
    fn restarts_state_group_log(_command: &Self::Command) -> bool {
        false
    }
    /// The command that raises a stored log to the oldest supported cluster version, if the group has a stored log.
    fn migration_command() -> Option<Self::Command> {
        None
    }
    /// Removes the operator and client data from `command`, before it is sent to a witness.
    fn redact_for_witness(command: &mut Self::Command);
    /// The placeholder that a witness receives instead of a command whose whole content was removed.
    fn redacted_command() -> Self::Command;
    /// Whether `command` is the placeholder that [`Group::redact_for_witness`] produces.
    fn is_redacted(command: &Self::Command) -> bool;
    /// The only Raft node that may propose `command`; `None` if any may, as for a forwarded operator's request.
    fn only_allowed_proposer(_command: &Self::Command) -> Option<MemberId> {
        None
    }
    /// Removes the data that a witness must not receive from `state`.
    fn redact_state_for_witness(state: &mut Self::State);
    fn outcome_of_blank_entry() -> Self::Outcome;
    /// Whether `outcome` is valid even if an earlier attempt of the same command was already applied.
    fn is_valid_after_earlier_attempt(_outcome: &Self::Outcome) -> bool {
        true
    }
    /// Whether `outcome` is valid even if an earlier attempt of `command` was applied, given that all attempts went to
    /// the same Raft log.
    fn is_conclusive_in_same_log(_command: &Self::Command, _outcome: &Self::Outcome) -> bool {
        true
    }
}

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct ControlGroup;

impl Group for ControlGroup {
    const NAME: GroupName = GroupName::Control;
    type Command = ControlCommand;
    type Outcome = ControlOutcome;
    type State = ControlState;

    fn apply(state: &mut ControlState, command: &ControlCommand) -> ControlOutcome {
        #[cfg(feature = "mutants")]
        let command = &rewrite_for_mutation_test(state, command);
        state.apply(command)
    }

    fn checksum(state: &ControlState) -> Checksum {
        state.checksum()
    }

    fn state_view(state: &ControlState) -> StateView<'_> {
        StateView::Control(state)
    }

    fn config_text_bytes(command: &ControlCommand) -> Option<usize> {
        if let ControlCommand::SetConfig { text, .. }
        | ControlCommand::SetConfigAlone { text, .. } = command
        {
            Some(text.len())
        } else {
            None
        }
    }

    fn commit_trace_key(command: &ControlCommand) -> Option<CommitTraceKey> {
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

    fn command_size(command: &ControlCommand) -> usize {
        command.config_text_bytes()
    }

    fn too_many_unreplicated_configs_outcome(count: u64) -> ControlOutcome {
        ControlOutcome::HistoryFull { count }
    }

    fn restarts_state_group_log(command: &ControlCommand) -> bool {
        matches!(command, ControlCommand::StartStateGeneration { .. })
    }

    fn migration_command() -> Option<ControlCommand> {
        let version = types::ClusterVersion::OLDEST_SUPPORTED;
        Some(ControlCommand::RaiseClusterVersion(version))
    }

    fn redact_for_witness(command: &mut ControlCommand) {
        command.redact_for_witness();
    }

    fn redacted_command() -> ControlCommand {
        ControlCommand::Stripped
    }

    fn is_redacted(command: &ControlCommand) -> bool {
        matches!(command, ControlCommand::Stripped)
    }

    fn redact_state_for_witness(state: &mut ControlState) {
        *state = state.redacted_for_witness();
    }

    fn outcome_of_blank_entry() -> ControlOutcome {
        ControlOutcome::Nothing
    }

    fn is_conclusive_in_same_log(command: &ControlCommand, outcome: &ControlOutcome) -> bool {
        match (command, outcome) {
            // The history still holds the commit that followed `base`, and no later commit can be based on `base`.
            (
                ControlCommand::SetConfig { base, .. },
                ControlOutcome::ConfigStale { current, oldest },
            ) => base < current && oldest.0 <= base.0.saturating_add(1),
            (_, outcome) => Self::is_valid_after_earlier_attempt(outcome),
        }
    }

    fn is_valid_after_earlier_attempt(outcome: &ControlOutcome) -> bool {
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
            | ControlOutcome::StateGenerationStarted
            | ControlOutcome::StateGenerationRefused { .. }
            | ControlOutcome::CandidateStored { .. }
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
                | MembersOutcome::MemberStored
                | MembersOutcome::NameTaken { .. }
                | MembersOutcome::Leaving
                | MembersOutcome::Removed
                | MembersOutcome::LastNode,
            )
            | ControlOutcome::Nothing => true,
        }
    }
}

/// For mutation testing: rewrites `command` so that it bypasses the check that the enabled mutant disables.
#[cfg(feature = "mutants")]
fn rewrite_for_mutation_test(state: &ControlState, command: &ControlCommand) -> ControlCommand {
    use crate::mutants::{Mutant, is_enabled};
    let mut command = command.clone();
    if let ControlCommand::SetConfig { base, .. } | ControlCommand::SetConfigAlone { base, .. } =
        &mut command
        && is_enabled(Mutant::BaseRevisionUnchecked)
    {
        *base = state.revision();
    }
    if let ControlCommand::ClaimPortBlocks {
        node,
        address,
        known_block_count,
        ..
    } = &mut command
        && is_enabled(Mutant::PortBlockGrantedTwice)
    {
        *known_block_count =
            u16::try_from(state.granted_port_blocks(*node, *address).len()).unwrap_or(u16::MAX);
    }
    if let ControlCommand::TakeRole { group, node, epoch } = &mut command
        && let Some(current) = state.active_role(group)
        && current.epoch > *epoch
        && is_enabled(Mutant::EpochUnchecked)
    {
        *epoch = current.epoch.next_claimable_by(*node);
    }
    command
}

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct InMemoryStateGroup;

impl Group for InMemoryStateGroup {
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

    fn state_view(state: &ClusterState) -> StateView<'_> {
        StateView::State(state)
    }

    fn command_size(command: &StateCommand) -> usize {
        command.encoded_len()
    }

    fn too_many_unreplicated_configs_outcome(_: u64) -> StateOutcome {
        StateOutcome::Nothing
    }

    fn redact_for_witness(command: &mut StateCommand) {
        *command = StateCommand::Stripped;
    }

    fn redacted_command() -> StateCommand {
        StateCommand::Stripped
    }

    fn is_redacted(command: &StateCommand) -> bool {
        matches!(command, StateCommand::Stripped)
    }

    /// Restricts a session batch to the member that it names. A forged batch with a high sequence number would suppress
    /// all later batches of that member.
    fn only_allowed_proposer(command: &StateCommand) -> Option<MemberId> {
        match command {
            StateCommand::Batch(batch) => Some(MemberId {
                node: batch.proposer,
                incarnation: batch.incarnation,
            }),
            StateCommand::Stripped | StateCommand::Routes(_) => None,
        }
    }

    fn redact_state_for_witness(state: &mut ClusterState) {
        *state = ClusterState::default();
    }

    fn outcome_of_blank_entry() -> StateOutcome {
        StateOutcome::Nothing
    }
}

/// The openraft type configuration of group `G`.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct TypeConfig<G>(PhantomData<G>);

impl<G: Group> RaftTypeConfig for TypeConfig<G> {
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
pub(crate) type LogId<G> = LogIdOf<TypeConfig<G>>;
pub(crate) type Vote<G> = VoteOf<TypeConfig<G>>;
pub(crate) type Entry<G> = openraft::alias::EntryOf<TypeConfig<G>>;
pub(crate) type AppendRequest<G> = openraft::raft::AppendEntriesRequest<TypeConfig<G>>;
pub(crate) type SnapshotMeta<G> = SnapshotMetaOf<TypeConfig<G>>;
pub(crate) type GroupSnapshot<G> =
    Snapshot<CommittedLeaderIdOf<TypeConfig<G>>, Membership, <G as Group>::State>;
pub(crate) type StoredMembership<G> = StoredMembershipOf<TypeConfig<G>>;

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

pub(crate) fn log_position<G: Group>(id: &LogId<G>) -> LogPosition {
    (id.committed_leader_id().term, id.index())
}

/// The voters that are in every configuration of `membership`, that is, before and after any ongoing membership change.
pub(crate) fn voters_in_all_joint_configs<G: Group>(
    membership: &StoredMembership<G>,
) -> BTreeSet<u64> {
    let configs = membership.membership().get_joint_config().iter().cloned();
    let common = configs.reduce(|both, config| &both & &config);
    common.unwrap_or_default()
}

pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;
