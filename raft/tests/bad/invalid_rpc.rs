//! Builds RPCs that have a valid checksum but violate the protocol.

#![expect(
    clippy::too_many_lines,
    clippy::wildcard_enum_match_arm,
    clippy::zero_sized_map_values,
    reason = "a table, with exceptions for single lines of it; maps as the consensus library has them"
)]

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proto::raft::{Kind, Request};
use raft_state::{
    Batch, ControlCommand, Incarnation, PackedChanges, StateCommand, VersionedEncoding,
};
use serde::{Serialize, Serializer};
use types::NodeId;

use super::{FOLLOWER, LEADER, RpcFixture};
use crate::memory::W;
use crate::memory::mirror::{
    AppendRequest, EntryPayload, LeaderId, LogEntry, LogId, Membership, TransferLeaderRequest,
    Vote, VoteRequest, checksummed_request, encode_payload,
};

/// The largest term increase that RPC validation accepts.
const MAX_TERM_INCREASE: u64 = 1 << 32;
const MAX_LOG_INDEX: u64 = 1 << 48;

/// The protocol violation in a message.
#[derive(Clone, Debug)]
pub(crate) enum RpcDefect {
    /// A valid message: the control case, which shows that the other variants fail only for their defect.
    None,
    TermTooHigh(RpcKind, u64),
    VoteOfOtherMember(RpcKind, u64),
    WitnessLeads(RpcKind),
    WrongCommittedFlag(RpcKind),
    IndexTooHigh(LogIdField, u64),
    LogIdFromLaterTerm(LogIdField, u64),
    IndexGap(u64),
    DecreasingTerm,
    ConflictsWithCommitted(LogIdField),
    MembershipWithoutQuorum(u8),
    InvalidMemberId(u64),
    StrippedEntry,
    TransferToInvalidId(u64),
    ProposesStrippedCommand,
    WitnessProposes,
    BatchOfOtherProposer(u8, u32),
    JoinForOtherMember(u64),
}

/// The kind of Raft RPC that carries the defect.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RpcKind {
    Append,
    TransferLeader,
    Vote,
    PreVote,
}

/// A field of a Raft RPC that holds a log ID.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LogIdField {
    PreviousLog,
    Entry,
    LeaderCommit,
    CandidateLastLog,
    TransferLastLog,
}

/// A strategy that generates any protocol violation.
pub(crate) fn any_rpc_defect() -> impl Strategy<Value = RpcDefect> {
    let rpc_kind = || {
        prop::sample::select(vec![
            RpcKind::Append,
            RpcKind::TransferLeader,
            RpcKind::Vote,
            RpcKind::PreVote,
        ])
    };
    let field = || {
        prop::sample::select(vec![
            LogIdField::PreviousLog,
            LogIdField::Entry,
            LogIdField::LeaderCommit,
            LogIdField::CandidateLastLog,
            LogIdField::TransferLastLog,
        ])
    };
    let in_log = prop::sample::select(vec![
        LogIdField::PreviousLog,
        LogIdField::Entry,
        LogIdField::LeaderCommit,
    ]);
    let beyond = |least: u64| prop_oneof![Just(u64::MAX), Just(least), least..=u64::MAX];
    prop_oneof![
        (rpc_kind(), beyond(MAX_TERM_INCREASE + 1_000))
            .prop_map(|(s, term)| RpcDefect::TermTooHigh(s, term)),
        (rpc_kind(), any::<u64>()).prop_map(|(s, node)| RpcDefect::VoteOfOtherMember(s, node)),
        rpc_kind().prop_map(RpcDefect::WitnessLeads),
        rpc_kind().prop_map(RpcDefect::WrongCommittedFlag),
        (field(), beyond(MAX_LOG_INDEX + 1))
            .prop_map(|(p, index)| RpcDefect::IndexTooHigh(p, index)),
        (field(), 1..1_000_u64).prop_map(|(p, more)| RpcDefect::LogIdFromLaterTerm(p, more)),
        (1..10_000_u64).prop_map(RpcDefect::IndexGap),
        Just(RpcDefect::DecreasingTerm),
        in_log.prop_map(RpcDefect::ConflictsWithCommitted),
        (0..4_u8).prop_map(RpcDefect::MembershipWithoutQuorum),
        beyond(1 << 41).prop_map(RpcDefect::InvalidMemberId),
        Just(RpcDefect::StrippedEntry),
        beyond(1 << 41).prop_map(RpcDefect::TransferToInvalidId),
        Just(RpcDefect::ProposesStrippedCommand),
        Just(RpcDefect::WitnessProposes),
        (any::<u8>(), any::<u32>())
            .prop_map(|(n, incarnation)| RpcDefect::BatchOfOtherProposer(n, incarnation)),
        any::<u64>().prop_map(RpcDefect::JoinForOtherMember),
    ]
}

/// A command of either the control group or the state group.
#[derive(Clone, Debug)]
enum ControlOrStateCommand {
    Control(ControlCommand),
    State(StateCommand),
}

impl Serialize for ControlOrStateCommand {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Control(command) => command.serialize(serializer),
            Self::State(command) => command.serialize(serializer),
        }
    }
}

impl ControlOrStateCommand {
    fn contentless_command_for_group(group: u32) -> Self {
        match group {
            1 => Self::Control(ControlCommand::Stripped),
            _ => Self::State(StateCommand::Stripped),
        }
    }

    fn encode(&self) -> Vec<u8> {
        match self {
            Self::Control(command) => command.encode().unwrap(),
            Self::State(command) => command.encode().unwrap(),
        }
    }
}

/// The valid Raft RPCs that a leader or candidate would send now, into which tests inject one defect.
struct ValidRaftRequests {
    append: AppendRequest<ControlOrStateCommand>,
    vote_request: VoteRequest,
    transfer: TransferLeaderRequest,
}

impl ValidRaftRequests {
    fn vote_mut(&mut self, rpc_kind: RpcKind) -> &mut Vote {
        match rpc_kind {
            RpcKind::Append => &mut self.append.vote,
            RpcKind::TransferLeader => &mut self.transfer.leader_vote,
            RpcKind::Vote | RpcKind::PreVote => &mut self.vote_request.vote,
        }
    }

    fn log_id_mut(&mut self, field: LogIdField) -> &mut LogId {
        match field {
            LogIdField::PreviousLog => self.append.previous_log_id.as_mut().unwrap(),
            LogIdField::LeaderCommit => self.append.leader_commit.as_mut().unwrap(),
            LogIdField::Entry => {
                let mut log_id = self.append.previous_log_id.unwrap();
                log_id.index += 1;
                log_id.leader = self.append.vote.leader;
                let payload = EntryPayload::Blank;
                self.append.entries.push(LogEntry { log_id, payload });
                &mut self.append.entries[0].log_id
            }
            LogIdField::CandidateLastLog => self.vote_request.last_log_id.as_mut().unwrap(),
            LogIdField::TransferLastLog => self.transfer.last_log_id.as_mut().unwrap(),
        }
    }

    fn encode(&self, rpc_kind: RpcKind) -> (Kind, Vec<u8>) {
        match rpc_kind {
            RpcKind::Append => (Kind::Append, encode_payload(&self.append)),
            RpcKind::TransferLeader => (Kind::TransferLeader, encode_payload(&self.transfer)),
            RpcKind::Vote => (Kind::Vote, encode_payload(&self.vote_request)),
            RpcKind::PreVote => (Kind::PreVote, encode_payload(&self.vote_request)),
        }
    }
}

const fn rpc_kind_of(field: LogIdField) -> RpcKind {
    match field {
        LogIdField::PreviousLog | LogIdField::Entry | LogIdField::LeaderCommit => RpcKind::Append,
        LogIdField::CandidateLastLog => RpcKind::Vote,
        LogIdField::TransferLastLog => RpcKind::TransferLeader,
    }
}

impl RpcFixture {
    fn valid_rpcs(&self, target: NodeId, group: u32, sender: u64) -> ValidRaftRequests {
        let observed = &self.states_after_setup[&target];
        let observed = if group == 1 {
            &observed.control
        } else {
            &observed.state
        };
        let mut vote = observed.vote;
        vote.leader.node = sender;
        let mut candidate_vote = vote;
        candidate_vote.leader.term += 1;
        candidate_vote.committed = false;
        ValidRaftRequests {
            append: AppendRequest {
                vote,
                previous_log_id: observed.last_log_id,
                entries: Vec::new(),
                leader_commit: observed.last_log_id,
            },
            vote_request: VoteRequest {
                vote: candidate_vote,
                last_log_id: observed.last_log_id,
                is_leader_transfer: false,
            },
            transfer: TransferLeaderRequest {
                leader_vote: vote,
                target_member_id: self.raft_member_id(FOLLOWER, group),
                last_log_id: observed.last_log_id,
            },
        }
    }

    /// Builds a request to `target` with the given defect, and the expected error text. Returns `None` if the defect
    /// does not apply to that member or group.
    pub(crate) fn defective_request(
        &self,
        target: NodeId,
        group: u32,
        defect: &RpcDefect,
    ) -> Option<(Request, &'static str)> {
        let from = match defect {
            RpcDefect::WitnessLeads(_) | RpcDefect::WitnessProposes if target == W => return None,
            RpcDefect::WitnessLeads(_) | RpcDefect::WitnessProposes => W,
            _ => LEADER,
        };
        let header = self.header_between(from, target, group);
        let mut honest = self.valid_rpcs(target, group, header.source);
        let (rpc_kind, reason) = match defect {
            RpcDefect::ProposesStrippedCommand => {
                let payload = encode_payload(
                    &ControlOrStateCommand::contentless_command_for_group(group).encode(),
                );
                return Some((
                    checksummed_request(&header, Kind::Propose, payload),
                    "stripped for a witness",
                ));
            }
            RpcDefect::WitnessProposes => {
                let drop = ControlCommand::DropCandidate {
                    name: "a-r1".into(),
                };
                let payload = encode_payload(&ControlOrStateCommand::Control(drop).encode());
                let request = checksummed_request(&header, Kind::Propose, payload);
                return (group == 1).then_some((request, "cannot propose"));
            }
            RpcDefect::BatchOfOtherProposer(node, incarnation) => {
                let batch = Batch {
                    proposer: NodeId(*node),
                    incarnation: Incarnation(*incarnation),
                    sequence: u64::MAX,
                    sessions: PackedChanges::default(),
                    neighbors: Vec::new(),
                };
                let payload = encode_payload(&ControlOrStateCommand::State(batch.into()).encode());
                let request = checksummed_request(&header, Kind::Propose, payload);
                return (group == 2).then_some((request, "only for itself"));
            }
            RpcDefect::JoinForOtherMember(incarnation) => {
                let payload = encode_payload(&(*incarnation, target.0));
                return Some((
                    checksummed_request(&header, Kind::Join, payload),
                    "only for itself",
                ));
            }
            other => honest.inject_defect(other, group),
        };
        // A witness refuses a leadership transfer with its own error text.
        if target == W
            && matches!(rpc_kind, RpcKind::TransferLeader | RpcKind::Append if reason == WITNESS_CANNOT_LEAD_MESSAGE)
        {
            return None;
        }
        let (kind, payload) = honest.encode(rpc_kind);
        if target == W
            && (kind == Kind::TransferLeader || matches!(defect, RpcDefect::StrippedEntry))
        {
            return None;
        }
        Some((checksummed_request(&header, kind, payload), reason))
    }
}

const WITNESS_CANNOT_LEAD_MESSAGE: &str = "a witness cannot be a leader or candidate";

impl ValidRaftRequests {
    /// Injects the defect. Returns the kind of RPC that has it, and the expected error text.
    fn inject_defect(&mut self, defect: &RpcDefect, group: u32) -> (RpcKind, &'static str) {
        match *defect {
            RpcDefect::TermTooHigh(rpc_kind, term) => {
                self.vote_mut(rpc_kind).leader.term = term;
                (rpc_kind, "too far ahead")
            }
            RpcDefect::VoteOfOtherMember(rpc_kind, node) => {
                self.vote_mut(rpc_kind).leader.node = node;
                (rpc_kind, "not the sender's")
            }
            RpcDefect::WitnessLeads(rpc_kind) => (rpc_kind, WITNESS_CANNOT_LEAD_MESSAGE),
            RpcDefect::WrongCommittedFlag(rpc_kind) => {
                let vote = self.vote_mut(rpc_kind);
                vote.committed = !vote.committed;
                let text = if vote.committed {
                    "vote is already committed"
                } else {
                    "vote is not committed"
                };
                (rpc_kind, text)
            }
            RpcDefect::IndexTooHigh(field, index) => {
                self.log_id_mut(field).index = index;
                (rpc_kind_of(field), "is out of range")
            }
            RpcDefect::LogIdFromLaterTerm(field, more) => {
                let term = self.append.vote.leader.term + more;
                self.log_id_mut(field).leader.term = term + 1;
                (rpc_kind_of(field), "from a later leader")
            }
            RpcDefect::IndexGap(gap) => {
                self.log_id_mut(LogIdField::Entry).index += gap;
                (RpcKind::Append, "not consecutive")
            }
            RpcDefect::DecreasingTerm => {
                self.log_id_mut(LogIdField::Entry).leader = LeaderId { term: 0, node: 0 };
                (RpcKind::Append, "not consecutive")
            }
            RpcDefect::ConflictsWithCommitted(field) => {
                let committed = self.append.previous_log_id.unwrap().index;
                let at = self.log_id_mut(field);
                at.index = committed;
                at.leader = LeaderId { term: 0, node: 0 };
                (RpcKind::Append, "conflict with the committed entry")
            }
            RpcDefect::MembershipWithoutQuorum(which) => {
                let (voters, nobody) = (BTreeSet::from([1 << 32 | 1]), BTreeSet::new());
                let configs = match which {
                    0 => vec![],
                    1 => vec![nobody],
                    // openraft does not decode a voter that is missing from the members.
                    2 => {
                        self.set_appended_entry_to_membership(vec![voters], &[]);
                        return (RpcKind::Append, "cannot be decoded");
                    }
                    _ => vec![voters.clone(), voters.clone(), voters],
                };
                self.set_appended_entry_to_membership(configs, &[1 << 32 | 1]);
                (RpcKind::Append, "no valid quorum")
            }
            RpcDefect::InvalidMemberId(incarnation) => {
                self.set_appended_entry_to_membership(
                    vec![BTreeSet::from([incarnation])],
                    &[incarnation],
                );
                (RpcKind::Append, "invalid member ID")
            }
            RpcDefect::StrippedEntry => {
                self.log_id_mut(LogIdField::Entry);
                self.append.entries[0].payload = EntryPayload::Normal(
                    ControlOrStateCommand::contentless_command_for_group(group),
                );
                (RpcKind::Append, "stripped for a witness")
            }
            RpcDefect::TransferToInvalidId(to) => {
                self.transfer.target_member_id = to;
                (RpcKind::TransferLeader, "invalid member ID")
            }
            RpcDefect::None
            | RpcDefect::ProposesStrippedCommand
            | RpcDefect::BatchOfOtherProposer(..)
            | RpcDefect::WitnessProposes
            | RpcDefect::JoinForOtherMember(_) => (RpcKind::Append, ""),
        }
    }

    fn set_appended_entry_to_membership(&mut self, configs: Vec<BTreeSet<u64>>, nodes: &[u64]) {
        self.log_id_mut(LogIdField::Entry);
        let nodes: BTreeMap<_, _> = nodes.iter().map(|id| (*id, ())).collect();
        let membership = Membership { configs, nodes };
        self.append.entries[0].payload = EntryPayload::Membership(membership);
    }
}
