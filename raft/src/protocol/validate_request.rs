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
use super::transport::Failure;
use crate::group::{Group, LogId, MemberId, Membership, SnapshotMeta, Types, Vote};
use crate::plan::MemberKind;

/// Terms that a member may be ahead of this one: twenty years of elections, one every 150 ms.
const LEAP: u64 = 1 << 32;
/// Beyond every log: a million entries a second for eight years.
const FAR: u64 = 1 << 48;
/// Voters and learners of one membership, earlier lives included.
const MEMBERS: usize = 64;

/// The reason why an RPC is not passed to openraft.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum InvalidRpc {
    #[error("the vote is not the sender's")]
    AnothersVote,
    #[error("a witness cannot be a leader or candidate")]
    WitnessLeads,
    #[error("the leader's vote is not committed")]
    NotElected,
    #[error("the candidate's vote is already committed")]
    ElectedAlready,
    #[error("term {found} is too far ahead of term {known}")]
    TermLeaps { found: u64, known: u64 },
    #[error("log index {0} is out of range")]
    IndexLeaps(u64),
    #[error("a log ID is from a later leader than the sender")]
    FromTheFuture,
    #[error("entries are not consecutive")]
    OutOfOrder,
    #[error("conflict with the committed entry at index {0}")]
    Contradicts(u64),
    #[error("membership entry has no valid quorum")]
    NoQuorum,
    #[error("membership entry contains an invalid member ID")]
    InvalidMemberId,
    #[error("a node received content that was stripped for a witness")]
    Stripped,
    #[error("a witness cannot propose")]
    WitnessProposes,
    #[error("a member may send this request only for itself")]
    AnothersWords,
}

impl From<InvalidRpc> for Failure {
    fn from(absurd: InvalidRpc) -> Self {
        Self::Invalid(absurd.to_string())
    }
}

/// Validates the RPCs from one sender to this member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RpcValidator {
    pub(crate) sender: MemberId,
    pub(crate) sender_is: MemberKind,
    pub(crate) listener_is: MemberKind,
}

impl RpcValidator {
    /// The vote of a leader or of a candidate.
    fn vote<G: Group>(&self, vote: &Vote<G>, known: &Vote<G>, won: bool) -> Result<(), InvalidRpc> {
        if vote.leader_id.node_id != self.sender.to_u64() {
            return Err(InvalidRpc::AnothersVote);
        }
        match self.sender_is {
            MemberKind::Witness => return Err(InvalidRpc::WitnessLeads),
            MemberKind::Node => {}
        }
        match (vote.committed, won) {
            (false, true) => return Err(InvalidRpc::NotElected),
            (true, false) => return Err(InvalidRpc::ElectedAlready),
            (true, true) | (false, false) => {}
        }
        within_reach(vote.leader_id.term, known.leader_id.term)
    }

    /// A leader's entries. What it says to be agreed on is cut to what this very message reaches: the
    /// rest is said again with the entries.
    pub(crate) fn entries<G: Group>(
        &self,
        state: &RaftState<Types<G>>,
        question: &mut AppendEntriesRequest<Types<G>>,
    ) -> Result<(), InvalidRpc> {
        self.vote::<G>(&question.vote, state.vote_ref(), true)?;
        let log = Log::<G> {
            state,
            // A leader of the past is told so; what it sends may well contradict.
            current: question.vote >= *state.vote_ref(),
            leader: &question.vote,
        };
        let mut before = question.prev_log_id;
        if let Some(previous) = &before {
            log.check(previous)?;
        }
        for entry in &question.entries {
            let at = entry.log_id();
            log.check(&at)?;
            let next = before.map_or(0, |before| before.index + 1);
            if at.index != next || before.is_some_and(|before| at.leader_id < before.leader_id) {
                return Err(InvalidRpc::OutOfOrder);
            }
            self.content::<G>(&entry.payload)?;
            before = Some(at);
        }
        if let Some(agreed) = &question.leader_commit {
            log.check(agreed)?;
            let there = question.entries.iter().map(RaftEntry::log_id);
            let mut there = there.chain(question.prev_log_id);
            if there.any(|at| at.index == agreed.index && at != *agreed) {
                return Err(InvalidRpc::Contradicts(agreed.index));
            }
        }
        let reached = before.map(|last| last.index);
        if question.leader_commit.map(|agreed| agreed.index) > reached {
            question.leader_commit = before;
        }
        Ok(())
    }

    fn content<G: Group>(
        &self,
        payload: &EntryPayload<G::Command, Membership>,
    ) -> Result<(), InvalidRpc> {
        match (payload, self.listener_is) {
            (EntryPayload::Blank, _) | (EntryPayload::Normal(_), MemberKind::Witness) => Ok(()),
            (EntryPayload::Normal(command), MemberKind::Node) => {
                if G::is_stripped(command) {
                    return Err(InvalidRpc::Stripped);
                }
                Ok(())
            }
            (EntryPayload::Membership(membership), _) => whole(membership),
        }
    }

    /// A candidate's request, for a vote or for what the vote would be.
    pub(crate) fn candidacy<G: Group>(
        &self,
        state: &RaftState<Types<G>>,
        question: &VoteRequest,
    ) -> Result<(), InvalidRpc> {
        self.vote::<G>(&question.vote, state.vote_ref(), false)?;
        match question.last_log_id {
            Some(last) if last.leader_id >= question.vote.leader_id => {
                Err(InvalidRpc::FromTheFuture)
            }
            Some(last) => in_reach(last.index),
            None => Ok(()),
        }
    }

    /// What a leader says of the snapshot that it sends.
    pub(crate) fn snapshot<G: Group>(
        &self,
        state: &RaftState<Types<G>>,
        vote: &Vote<G>,
        meta: &SnapshotMeta<G>,
    ) -> Result<(), InvalidRpc> {
        self.vote::<G>(vote, state.vote_ref(), true)?;
        let Some(last) = &meta.last_log_id else {
            return Err(InvalidRpc::OutOfOrder);
        };
        let log = Log::<G> {
            state,
            current: *vote >= *state.vote_ref(),
            leader: vote,
        };
        log.check(last)?;
        if let (Some(agreed), true) = (state.local_committed(), log.current)
            && last > agreed
            && last.index <= agreed.index
        {
            return Err(InvalidRpc::Contradicts(last.index));
        }
        if meta.last_membership.log_id().as_ref() > Some(last) {
            return Err(InvalidRpc::OutOfOrder);
        }
        whole(meta.last_membership.membership())
    }

    /// A leader's wish to hand over.
    pub(crate) fn transfer<G: Group>(
        &self,
        state: &RaftState<Types<G>>,
        question: &TransferLeaderRequest<Types<G>>,
    ) -> Result<(), InvalidRpc> {
        let vote = question.from_leader();
        self.vote::<G>(vote, state.vote_ref(), true)?;
        if MemberId::from_u64(*question.to_node_id()).is_none() {
            return Err(InvalidRpc::InvalidMemberId);
        }
        match question.last_log_id() {
            Some(last) if last.leader_id > vote.leader_id => Err(InvalidRpc::FromTheFuture),
            Some(last) => in_reach(last.index),
            None => Ok(()),
        }
    }

    /// What a member wants to be agreed on.
    pub(crate) fn proposal<G: Group>(&self, command: &G::Command) -> Result<(), InvalidRpc> {
        // It holds no content, and may stand where its certificate is easier to steal than a node's: with a token of its own
        // making it would become one.
        match self.sender_is {
            MemberKind::Witness => return Err(InvalidRpc::WitnessProposes),
            MemberKind::Node => {}
        }
        if G::is_stripped(command) {
            return Err(InvalidRpc::Stripped);
        }
        match G::speaker(command) {
            Some(speaker) if speaker != self.sender => Err(InvalidRpc::AnothersWords),
            Some(_) | None => Ok(()),
        }
    }
}

/// The log here, beside what a leader says of its own.
struct Log<'a, G: Group> {
    state: &'a RaftState<Types<G>>,
    leader: &'a Vote<G>,
    /// The leader is the one that this member follows, or a later one.
    current: bool,
}

impl<G: Group> Log<'_, G> {
    /// Whether `at` can be in that leader's log.
    fn check(&self, at: &LogId<G>) -> Result<(), InvalidRpc> {
        in_reach(at.index)?;
        if at.leader_id > self.leader.leader_id {
            return Err(InvalidRpc::FromTheFuture);
        }
        let agreed = self.state.local_committed();
        let Some(agreed) = agreed.filter(|agreed| self.current && at.index <= agreed.index) else {
            return Ok(());
        };
        let same = match self.state.log_ids.get(at.index) {
            Some(here) => here == *at,
            // Part of a snapshot here: nobody knows any more who proposed it.
            None => at.leader_id <= agreed.leader_id,
        };
        if same {
            return Ok(());
        }
        Err(InvalidRpc::Contradicts(at.index))
    }
}

/// Whether a vote that came as an answer to one of term `asked` may be believed.
pub(crate) fn within_reach(term: u64, known: u64) -> Result<(), InvalidRpc> {
    if term > known.saturating_add(LEAP) {
        return Err(InvalidRpc::TermLeaps { found: term, known });
    }
    Ok(())
}

const fn in_reach(index: u64) -> Result<(), InvalidRpc> {
    if index > FAR {
        return Err(InvalidRpc::IndexLeaps(index));
    }
    Ok(())
}

/// Whether there is a quorum, of lives that members can have.
fn whole(membership: &Membership) -> Result<(), InvalidRpc> {
    let configs = membership.get_joint_config();
    let known = |voter: &u64| membership.get_node(voter).is_some();
    // Two while one set of voters takes the place of another.
    if !(1..=2).contains(&configs.len())
        || configs.iter().any(BTreeSet::is_empty)
        || !configs.iter().flatten().all(known)
    {
        return Err(InvalidRpc::NoQuorum);
    }
    let life = |(id, ()): (&u64, &())| MemberId::from_u64(*id).is_some();
    if membership.nodes().count() > MEMBERS || !membership.nodes().all(life) {
        return Err(InvalidRpc::InvalidMemberId);
    }
    Ok(())
}
