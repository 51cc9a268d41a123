//! The stored layout of Raft's own records, independent of openraft's types.
//!
//! These layouts are released and must not change.

use std::collections::BTreeSet;
use std::io;

use openraft::EntryPayload;
use openraft::impls::leader_id_adv::LeaderId;
use raft_state::VersionedEncoding as _;
use serde::{Deserialize, Serialize};

use super::codec::{decode, encode};
use crate::group;
use crate::group::{ControlGroup, Group};

// Both groups use the same types for these.
type RaftLogId = group::LogId<ControlGroup>;
type RaftVote = group::Vote<ControlGroup>;
type RaftMembership = group::Membership;

#[derive(Deserialize, Serialize)]
pub(super) struct StoredLogId {
    term: u64,
    leader: u64,
    index: u64,
}

impl From<RaftLogId> for StoredLogId {
    fn from(id: RaftLogId) -> Self {
        Self {
            term: id.leader_id.term,
            leader: id.leader_id.node_id,
            index: id.index,
        }
    }
}

impl From<StoredLogId> for RaftLogId {
    fn from(id: StoredLogId) -> Self {
        let (term, node_id) = (id.term, id.leader);
        Self::new(LeaderId { term, node_id }, id.index)
    }
}

#[derive(Deserialize, Serialize)]
pub(super) struct StoredVote {
    term: u64,
    leader: u64,
    committed: bool,
}

impl From<StoredVote> for RaftVote {
    fn from(vote: StoredVote) -> Self {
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
struct MembershipRecord {
    /// One set of voters, or two during a joint consensus.
    voters: Vec<BTreeSet<u64>>,
    /// The Raft node IDs of all voters and learners.
    members: BTreeSet<u64>,
}

impl From<&RaftMembership> for MembershipRecord {
    fn from(membership: &RaftMembership) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            members: membership.nodes().map(|(id, ())| *id).collect(),
        }
    }
}

impl From<MembershipRecord> for RaftMembership {
    fn from(membership: MembershipRecord) -> Self {
        Self::new_with_defaults(membership.voters, membership.members)
    }
}

#[derive(Deserialize, Serialize)]
enum StoredPayload<C> {
    Blank,
    Command(C),
    Membership(MembershipRecord),
}

#[derive(Deserialize, Serialize)]
struct SnapshotRecord {
    last: Option<StoredLogId>,
    membership_at: Option<StoredLogId>,
    membership: MembershipRecord,
    /// An unused field that keeps the released layout; always empty.
    reserved: String,
    /// The encoded state of the state machine, with its own version byte.
    state: Vec<u8>,
}

pub(super) fn encode_log_id(id: RaftLogId) -> io::Result<Vec<u8>> {
    encode(&StoredLogId::from(id))
}

pub(super) fn encode_vote(vote: &RaftVote) -> io::Result<Vec<u8>> {
    encode(&StoredVote {
        term: vote.leader_id.term,
        leader: vote.leader_id.node_id,
        committed: vote.committed,
    })
}

pub(super) fn encode_entry<G: Group>(entry: &group::Entry<G>) -> io::Result<Vec<u8>> {
    let payload = match &entry.payload {
        EntryPayload::Blank => StoredPayload::Blank,
        EntryPayload::Normal(command) => StoredPayload::Command(command),
        EntryPayload::Membership(membership) => StoredPayload::Membership(membership.into()),
    };
    encode(&(StoredLogId::from(entry.log_id), payload))
}

pub(super) fn decode_entry<G: Group>(bytes: &[u8]) -> io::Result<group::Entry<G>> {
    let (id, payload): (StoredLogId, StoredPayload<G::Command>) = decode(bytes)?;
    let payload = match payload {
        StoredPayload::Blank => EntryPayload::Blank,
        StoredPayload::Command(command) => EntryPayload::Normal(command),
        StoredPayload::Membership(membership) => EntryPayload::Membership(membership.into()),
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
    encode(&SnapshotRecord {
        last: meta.last_log_id.map(StoredLogId::from),
        membership_at: meta.last_membership.log_id().map(StoredLogId::from),
        membership: meta.last_membership.membership().into(),
        reserved: String::new(),
        state: state.encode().map_err(io::Error::other)?,
    })
}

pub(super) fn decode_snapshot<G: Group>(
    bytes: &[u8],
) -> io::Result<(group::SnapshotMeta<G>, G::State)> {
    let snapshot: SnapshotRecord = decode(bytes)?;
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
    fn log_entries_in_the_released_format_round_trip_byte_for_byte() {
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
