//! The stored layout of Raft's own records, independent of openraft's types.
//!
//! These layouts are released and must not change.

use std::collections::BTreeSet;
use std::io;

use openraft::EntryPayload;
use openraft::impls::leader_id_adv::LeaderId;
use raft_state::Versioned as _;
use serde::{Deserialize, Serialize};

use super::codec::{decode, encode};
use crate::group;
use crate::group::{ControlGroup, Group};

// Both groups use the same types for these.
type RaftLogId = group::LogId<ControlGroup>;
type RaftVote = group::Vote<ControlGroup>;
type RaftMembership = group::Membership;

#[derive(Deserialize, Serialize)]
pub(super) struct LogId {
    term: u64,
    leader: u64,
    index: u64,
}

impl From<RaftLogId> for LogId {
    fn from(id: RaftLogId) -> Self {
        Self {
            term: id.leader_id.term,
            leader: id.leader_id.node_id,
            index: id.index,
        }
    }
}

impl From<LogId> for RaftLogId {
    fn from(id: LogId) -> Self {
        let (term, node_id) = (id.term, id.leader);
        Self::new(LeaderId { term, node_id }, id.index)
    }
}

#[derive(Deserialize, Serialize)]
pub(super) struct Vote {
    term: u64,
    leader: u64,
    committed: bool,
}

impl From<Vote> for RaftVote {
    fn from(vote: Vote) -> Self {
        Self {
            leader_id: LeaderId {
                term: vote.term,
                node_id: vote.leader,
            },
            committed: vote.committed,
        }
    }
}

#[derive(Deserialize, Serialize)]
struct Membership {
    /// One set of voters, or two during a joint consensus.
    voters: Vec<BTreeSet<u64>>,
    /// Voters and learners.
    members: BTreeSet<u64>,
}

impl From<&RaftMembership> for Membership {
    fn from(membership: &RaftMembership) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            members: membership.nodes().map(|(id, ())| *id).collect(),
        }
    }
}

impl From<Membership> for RaftMembership {
    fn from(membership: Membership) -> Self {
        Self::new_with_defaults(membership.voters, membership.members)
    }
}

/// The part of a log entry after its [`LogId`].
#[derive(Deserialize, Serialize)]
enum Payload<C> {
    Blank,
    Command(C),
    Membership(Membership),
}

#[derive(Deserialize, Serialize)]
struct Snapshot {
    last: Option<LogId>,
    membership_at: Option<LogId>,
    membership: Membership,
    /// Always empty.
    reserved: String,
    /// The state, with its own version byte.
    state: Vec<u8>,
}

pub(super) fn encode_log_id(id: RaftLogId) -> io::Result<Vec<u8>> {
    encode(&LogId::from(id))
}

pub(super) fn encode_vote(vote: &RaftVote) -> io::Result<Vec<u8>> {
    encode(&Vote {
        term: vote.leader_id.term,
        leader: vote.leader_id.node_id,
        committed: vote.committed,
    })
}

pub(super) fn encode_entry<G: Group>(entry: &group::Entry<G>) -> io::Result<Vec<u8>> {
    let payload = match &entry.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Normal(command) => Payload::Command(command),
        EntryPayload::Membership(membership) => Payload::Membership(membership.into()),
    };
    encode(&(LogId::from(entry.log_id), payload))
}

pub(super) fn decode_entry<G: Group>(bytes: &[u8]) -> io::Result<group::Entry<G>> {
    let (id, payload): (LogId, Payload<G::Command>) = decode(bytes)?;
    let payload = match payload {
        Payload::Blank => EntryPayload::Blank,
        Payload::Command(command) => EntryPayload::Normal(command),
        Payload::Membership(membership) => EntryPayload::Membership(membership.into()),
    };
    Ok(group::Entry::<G> {
        log_id: id.into(),
        payload,
    })
}

pub(crate) fn encode_snapshot<G: Group>(
    meta: &group::SnapshotMeta<G>,
    state: &G::State,
) -> io::Result<Vec<u8>> {
    encode(&Snapshot {
        last: meta.last_log_id.map(LogId::from),
        membership_at: meta.last_membership.log_id().map(LogId::from),
        membership: meta.last_membership.membership().into(),
        reserved: String::new(),
        state: state.encode().map_err(io::Error::other)?,
    })
}

pub(super) fn decode_snapshot<G: Group>(
    bytes: &[u8],
) -> io::Result<(group::SnapshotMeta<G>, G::State)> {
    let snapshot: Snapshot = decode(bytes)?;
    let meta = group::SnapshotMeta::<G> {
        last_log_id: snapshot.last.map(Into::into),
        last_membership: group::StoredMembership::<G>::new(
            snapshot.membership_at.map(Into::into),
            snapshot.membership.into(),
        ),
    };
    let state = G::State::decode(&snapshot.state).map_err(io::Error::other)?;
    Ok((meta, state))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_entries_are_read_and_written_byte_for_byte() {
        let blank: &[u8] = &[1, 7, 9, 4, 0];
        let stripped = &[1, 7, 9, 4, 1, 5];
        let joint_with_learner = &[1, 7, 9, 4, 2, 2, 1, 9, 2, 9, 10, 3, 9, 10, 11];
        for bytes in [blank, stripped, joint_with_learner] {
            let entry = decode_entry::<ControlGroup>(bytes).unwrap();
            assert_eq!((entry.log_id.leader_id.term, entry.log_id.index), (7, 4));
            assert_eq!(encode_entry::<ControlGroup>(&entry).unwrap(), bytes);
        }
        assert_eq!(
            encode_vote(&RaftVote::new_committed(7, 9)).unwrap(),
            [1, 7, 9, 1]
        );
    }
}
