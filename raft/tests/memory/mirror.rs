//! An independent definition of the wire format, so that tests detect a format change.

#![allow(
    clippy::zero_sized_map_values,
    reason = "as the consensus library has it"
)]

use std::collections::{BTreeMap, BTreeSet};

use proto::raft::{Header, Kind, Request, SnapshotChunk};
use raft_state::Checksum;
use serde::{Deserialize, Serialize};

/// The format version byte of all payloads in this module.
const PAYLOAD_VERSION: u8 = 1;

#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub(crate) struct LeaderId {
    pub(crate) term: u64,
    pub(crate) node: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Vote {
    pub(crate) leader: LeaderId,
    pub(crate) committed: bool,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct LogId {
    pub(crate) leader: LeaderId,
    pub(crate) index: u64,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Membership {
    pub(crate) configs: Vec<BTreeSet<u64>>,
    pub(crate) nodes: BTreeMap<u64, ()>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) enum EntryPayload<D> {
    Blank,
    Normal(D),
    Membership(Membership),
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct LogEntry<D> {
    pub(crate) log_id: LogId,
    pub(crate) payload: EntryPayload<D>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct AppendRequest<D> {
    pub(crate) vote: Vote,
    pub(crate) previous_log_id: Option<LogId>,
    pub(crate) entries: Vec<LogEntry<D>>,
    pub(crate) leader_commit: Option<LogId>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    pub(crate) is_leader_transfer: bool,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct VoteReply {
    pub(crate) vote: Vote,
    pub(crate) granted: bool,
    pub(crate) last_log_id: Option<LogId>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct TransferLeaderRequest {
    pub(crate) leader_vote: Vote,
    pub(crate) target_member_id: u64,
    pub(crate) last_log_id: Option<LogId>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SnapshotMetadata {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    pub(crate) membership_log_id: Option<LogId>,
    pub(crate) membership: Membership,
    pub(crate) reserved: String,
}

/// Encodes the version byte followed by `value` in postcard.
pub(crate) fn encode_payload(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(&(PAYLOAD_VERSION, value)).unwrap()
}

/// Decodes a payload in the format of [`encode_payload`].
pub(crate) fn decode_payload<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> T {
    postcard::from_bytes(bytes.strip_prefix(&[PAYLOAD_VERSION]).unwrap()).unwrap()
}

/// Builds a request with a valid checksum, as a real member does.
pub(crate) fn checksummed_request(header: &Header, kind: Kind, payload: Vec<u8>) -> Request {
    request_with_encoding(header, kind, 0, payload)
}

/// Builds a request with a valid checksum. `form` is the number of the encoding that the log entries in `payload` use.
pub(crate) fn request_with_encoding(
    header: &Header,
    kind: Kind,
    form: u32,
    payload: Vec<u8>,
) -> Request {
    let mut request = Request {
        header: Some(header.clone()),
        kind: kind.into(),
        form,
        digest: None,
        trace: None,
        payload: payload.into(),
    };
    request.digest = Some(request_checksum(&request));
    request
}

/// The checksum over a request's header and payload, as a real member computes it.
fn request_checksum(request: &Request) -> u64 {
    let header = request.header.as_ref().unwrap();
    let context = (
        &header.cluster_id,
        header.group,
        header.target,
        header.source,
        header.generation,
        header.protocol,
        request.kind,
        request.form,
    );
    let context = Checksum::of(&context).0;
    Checksum::of_bytes(context.into(), &request.payload).0
}

/// Sets the checksum of the first message of a snapshot stream.
pub(crate) fn checksummed_first_chunk(mut first: SnapshotChunk) -> SnapshotChunk {
    let header = first.header.clone().unwrap();
    let context = (
        (
            &header.cluster_id,
            header.group,
            header.target,
            header.source,
            header.generation,
            header.protocol,
        ),
        first.total_bytes,
        first.position,
        first.content,
        first.stripped,
        first.asks,
    );
    let context = Checksum::of(&context).0;
    first.digest = Some(Checksum::of_bytes(context.into(), &first.description).0);
    first
}

/// Builds a snapshot chunk with a valid checksum.
pub(crate) fn snapshot_chunk(position: u64, data: &[u8]) -> SnapshotChunk {
    SnapshotChunk {
        position,
        digest: Some(Checksum::of_bytes(position.into(), data).0),
        data: data.to_vec().into(),
        ..SnapshotChunk::default()
    }
}
