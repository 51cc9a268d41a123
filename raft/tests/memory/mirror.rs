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
const VERSION: u8 = 1;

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
pub(crate) enum Payload<D> {
    Blank,
    Normal(D),
    Membership(Membership),
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Entry<D> {
    pub(crate) at: LogId,
    pub(crate) payload: Payload<D>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Append<D> {
    pub(crate) vote: Vote,
    pub(crate) previous: Option<LogId>,
    pub(crate) entries: Vec<Entry<D>>,
    pub(crate) leader_commit: Option<LogId>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct VoteRequest {
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
    pub(crate) transfer: bool,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct VoteReply {
    pub(crate) vote: Vote,
    pub(crate) granted: bool,
    pub(crate) last: Option<LogId>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct Transfer {
    pub(crate) from: Vote,
    pub(crate) to: u64,
    pub(crate) last: Option<LogId>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct SnapshotMetadata {
    pub(crate) vote: Vote,
    pub(crate) last: Option<LogId>,
    pub(crate) membership_at: Option<LogId>,
    pub(crate) membership: Membership,
    pub(crate) reserved: String,
}

/// Encodes the version byte followed by `value` in postcard.
pub(crate) fn encode_payload(value: &impl Serialize) -> Vec<u8> {
    postcard::to_extend(value, vec![VERSION]).unwrap()
}

/// Decodes a payload in the format of [`encode_payload`].
pub(crate) fn decode_payload<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> T {
    postcard::from_bytes(bytes.strip_prefix(&[VERSION]).unwrap()).unwrap()
}

/// Builds a request with a valid checksum, as a real member does.
pub(crate) fn checksummed_request(header: &Header, kind: Kind, payload: Vec<u8>) -> Request {
    checksummed_request_in_form(header, kind, 0, payload)
}

/// Builds a request with a valid checksum, whose entries are in the encoding `form`.
pub(crate) fn checksummed_request_in_form(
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
    request.digest = Some(digest(&request));
    request
}

/// The checksum over a request's header and payload, as a real member computes it.
fn digest(request: &Request) -> u64 {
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
pub(crate) fn chunk(position: u64, data: &[u8]) -> SnapshotChunk {
    SnapshotChunk {
        position,
        digest: Some(Checksum::of_bytes(position.into(), data).0),
        data: data.to_vec().into(),
        ..SnapshotChunk::default()
    }
}
