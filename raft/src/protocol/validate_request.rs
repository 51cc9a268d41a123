//! Rejects Raft RPCs that no correct member can send.
//!
//! openraft trusts its peers and asserts on protocol violations, so such an RPC would stop the
//! group. [`InvalidRpc`] lists the rules. An authenticated member can still do what Raft allows:
//! raise the term by a bounded step and, as leader, send entries above the commit index.

use std::collections::BTreeSet;

use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest};
use openraft::{EntryPayload, RaftState};

use super::messages::VoteRequest;
use super::transport::RpcFailure;
use crate::group::{Group, LogId, MemberId, Membership, SnapshotMeta, TypeConfig, Vote};
use crate::plan::MemberKind;

/// The maximum number of terms that a sender may be ahead: twenty years of elections, one every 150 ms.
const MAX_TERM_INCREASE_PER_RPC: u64 = 1 << 32;
/// The highest plausible log index: a million entries a second for eight years.
const MAX_LOG_INDEX: u64 = 1 << 48;
/// The maximum number of voters and learners in one membership, including earlier incarnations.
const MAX_MEMBERS: usize = 64;

/// The reason why an RPC is not passed to openraft.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum InvalidRpc {
    #[error("the vote is not the sender's")]
    VoteNotFromSender,
    #[error("a witness cannot be a leader or candidate")]
    WitnessAsLeader,
    #[error("the leader's vote is not committed")]
    LeaderVoteUncommitted,
    #[error("the candidate's vote is already committed")]
    CandidateVoteCommitted,
    #[error("term {found} is too far ahead of term {known}")]
    TermTooHigh { found: u64, known: u64 },
    #[error("log index {0} is out of range")]
    IndexTooHigh(u64),
    #[error("a log ID is from a later leader than the sender")]
    LogIdFromLaterLeader,
    #[error("entries are not consecutive")]
    EntriesOutOfOrder,
    #[error("conflict with the committed entry at index {0}")]
    ConflictsWithCommitted(u64),
    #[error("membership entry has no valid quorum")]
    NoQuorum,
    #[error("membership entry contains an invalid member ID")]
    InvalidMemberId,
    #[error("a node received content that was stripped for a witness")]
    RedactedContentForNode,
    #[error("a witness cannot propose")]
    WitnessProposes,
    #[error("a member may send this request only for itself")]
    SenderMismatch,
}

impl From<InvalidRpc> for RpcFailure {
    fn from(invalid: InvalidRpc) -> Self {
        Self::Invalid(invalid.to_string())
    }
}

/// Validates the RPCs from one sender to this member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RpcValidator {
    pub(crate) sender: MemberId,
    pub(crate) sender_kind: MemberKind,
    pub(crate) receiver_kind: MemberKind,
}

impl RpcValidator {
    /// Validates the sender's `vote` against the local vote `known`. It must be committed if `is_leader`, and
    /// uncommitted for a candidate.
    fn validate_vote<G: Group>(
        &self,
        vote: &Vote<G>,
        known: &Vote<G>,
        is_leader: bool,
    ) -> Result<(), InvalidRpc> {
        if vote.leader_id.node_id != self.sender.to_u64() {
            return Err(InvalidRpc::VoteNotFromSender);
        }
        if self.sender_kind == MemberKind::Witness {
            return Err(InvalidRpc::WitnessAsLeader);
        }
        match (vote.committed, is_leader) {
            (false, true) => return Err(InvalidRpc::LeaderVoteUncommitted),
            (true, false) => return Err(InvalidRpc::CandidateVoteCommitted),
            (true, true) | (false, false) => {}
        }
        check_term_increase(vote.leader_id.term, known.leader_id.term)
    }

    /// Validates an append request. Also lowers its commit index to the last entry that the request covers; later
    /// requests carry the rest.
    pub(crate) fn validate_append<G: Group>(
        &self,
        state: &RaftState<TypeConfig<G>>,
        request: &mut AppendEntriesRequest<TypeConfig<G>>,
    ) -> Result<(), InvalidRpc> {
        self.validate_vote::<G>(&request.vote, state.vote_ref(), true)?;
        let leader = &request.vote;
        let log = LogIdChecker::<G> { state, leader };
        let mut before = request.prev_log_id;
        if let Some(previous) = &before {
            log.check(previous)?;
        }
        for entry in &request.entries {
            let at = entry.log_id();
            log.check(&at)?;
            let next = before.map_or(0, |before| before.index + 1);
            if at.index != next || before.is_some_and(|before| at.leader_id < before.leader_id) {
                return Err(InvalidRpc::EntriesOutOfOrder);
            }
            self.validate_payload::<G>(&entry.payload)?;
            before = Some(at);
        }
        if let Some(committed) = &request.leader_commit {
            log.check(committed)?;
            let log_ids = request.entries.iter().map(RaftEntry::log_id);
            let mut log_ids = log_ids.chain(request.prev_log_id);
            if log_ids.any(|at| at.index == committed.index && at != *committed) {
                return Err(InvalidRpc::ConflictsWithCommitted(committed.index));
            }
        }
        let reached = before.map(|last| last.index);
        if request.leader_commit.map(|committed| committed.index) > reached {
            request.leader_commit = before;
        }
        Ok(())
    }

    fn validate_payload<G: Group>(
        &self,
        payload: &EntryPayload<G::Command, Membership>,
    ) -> Result<(), InvalidRpc> {
        let is_node = self.receiver_kind == MemberKind::Node;
        match payload {
            EntryPayload::Normal(command) if is_node && G::is_redacted(command) => {
                Err(InvalidRpc::RedactedContentForNode)
            }
            EntryPayload::Blank | EntryPayload::Normal(_) => Ok(()),
            EntryPayload::Membership(membership) => validate_membership(membership),
        }
    }

    pub(crate) fn validate_vote_request<G: Group>(
        &self,
        state: &RaftState<TypeConfig<G>>,
        request: &VoteRequest,
    ) -> Result<(), InvalidRpc> {
        self.validate_vote::<G>(&request.vote, state.vote_ref(), false)?;
        match request.last_log_id {
            Some(last) if last.leader_id >= request.vote.leader_id => {
                Err(InvalidRpc::LogIdFromLaterLeader)
            }
            Some(last) => check_index_range(last.index),
            None => Ok(()),
        }
    }

    pub(crate) fn validate_snapshot<G: Group>(
        &self,
        state: &RaftState<TypeConfig<G>>,
        vote: &Vote<G>,
        meta: &SnapshotMeta<G>,
    ) -> Result<(), InvalidRpc> {
        self.validate_vote::<G>(vote, state.vote_ref(), true)?;
        let Some(last) = &meta.last_log_id else {
            return Err(InvalidRpc::EntriesOutOfOrder);
        };
        let leader = vote;
        let log = LogIdChecker::<G> { state, leader };
        log.check(last)?;
        if let (Some(committed), true) = (state.local_committed(), log.is_current_leader())
            && last > committed
            && last.index <= committed.index
        {
            return Err(InvalidRpc::ConflictsWithCommitted(last.index));
        }
        if meta.last_membership.log_id().as_ref() > Some(last) {
            return Err(InvalidRpc::EntriesOutOfOrder);
        }
        validate_membership(meta.last_membership.membership())
    }

    pub(crate) fn validate_leader_transfer<G: Group>(
        &self,
        state: &RaftState<TypeConfig<G>>,
        request: &TransferLeaderRequest<TypeConfig<G>>,
    ) -> Result<(), InvalidRpc> {
        let vote = request.from_leader();
        self.validate_vote::<G>(vote, state.vote_ref(), true)?;
        if MemberId::from_u64(*request.to_node_id()).is_none() {
            return Err(InvalidRpc::InvalidMemberId);
        }
        match request.last_log_id() {
            Some(last) if last.leader_id > vote.leader_id => Err(InvalidRpc::LogIdFromLaterLeader),
            Some(last) => check_index_range(last.index),
            None => Ok(()),
        }
    }

    pub(crate) fn validate_proposal<G: Group>(
        &self,
        command: &G::Command,
    ) -> Result<(), InvalidRpc> {
        // A witness holds no data, and its certificate may be easier to steal than a node's. If it could propose, it
        // could create a join token and become a node.
        if self.sender_kind == MemberKind::Witness {
            return Err(InvalidRpc::WitnessProposes);
        }
        if G::is_redacted(command) {
            return Err(InvalidRpc::RedactedContentForNode);
        }
        match G::only_allowed_proposer(command) {
            Some(proposer) if proposer != self.sender => Err(InvalidRpc::SenderMismatch),
            Some(_) | None => Ok(()),
        }
    }
}

struct LogIdChecker<'a, G: Group> {
    state: &'a RaftState<TypeConfig<G>>,
    leader: &'a Vote<G>,
}

impl<G: Group> LogIdChecker<'_, G> {
    /// Whether the sender still leads. A deposed leader's entries may conflict; openraft replies with the higher vote.
    fn is_current_leader(&self) -> bool {
        *self.leader >= *self.state.vote_ref()
    }

    /// Checks that `at` can be in the leader's log: it is in range, not from a later leader, and consistent with the
    /// committed entries.
    fn check(&self, at: &LogId<G>) -> Result<(), InvalidRpc> {
        check_index_range(at.index)?;
        if at.leader_id > self.leader.leader_id {
            return Err(InvalidRpc::LogIdFromLaterLeader);
        }
        let committed = self.state.local_committed();
        let committed = committed.filter(|it| self.is_current_leader() && at.index <= it.index);
        let Some(committed) = committed else {
            return Ok(());
        };
        let same = match self.state.log_ids.get(at.index) {
            Some(local) => local == *at,
            // The entry was purged into a snapshot, so its exact leader is unknown.
            None => at.leader_id <= committed.leader_id,
        };
        if same {
            return Ok(());
        }
        Err(InvalidRpc::ConflictsWithCommitted(at.index))
    }
}

pub(crate) fn check_term_increase(term: u64, known: u64) -> Result<(), InvalidRpc> {
    if term > known.saturating_add(MAX_TERM_INCREASE_PER_RPC) {
        return Err(InvalidRpc::TermTooHigh { found: term, known });
    }
    Ok(())
}

const fn check_index_range(index: u64) -> Result<(), InvalidRpc> {
    if index > MAX_LOG_INDEX {
        return Err(InvalidRpc::IndexTooHigh(index));
    }
    Ok(())
}

/// Checks that `membership` has one or two non-empty voter sets, and a bounded number of valid member IDs.
fn validate_membership(membership: &Membership) -> Result<(), InvalidRpc> {
    let configs = membership.get_joint_config();
    let known = |voter: &u64| membership.get_node(voter).is_some();
    // A joint configuration has two voter sets.
    if !(1..=2).contains(&configs.len())
        || configs.iter().any(BTreeSet::is_empty)
        || !configs.iter().flatten().all(known)
    {
        return Err(InvalidRpc::NoQuorum);
    }
    let is_valid_id = |(id, ()): (&u64, &())| MemberId::from_u64(*id).is_some();
    if membership.nodes().count() > MAX_MEMBERS || !membership.nodes().all(is_valid_id) {
        return Err(InvalidRpc::InvalidMemberId);
    }
    Ok(())
}
