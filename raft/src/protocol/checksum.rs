//! A checksum on every message, so that corrupted ones are rejected.
//!
//! The TCP checksum misses one in 65,000 corruptions by memory, drivers or middleboxes, and Raft would commit the
//! corrupted entry. This checksum detects accidents; TLS protects against attackers.

use bytes::Bytes;
use proto::raft::{Header, Reply, Request, SnapshotChunk};
use raft_state::Checksum;

use super::codec::require_header;
use super::transport::RpcFailure;

/// The checksum of a request: its header, kind, encoding and payload.
pub(crate) fn request_checksum(header: &Header, (kind, form): (i32, u32), payload: &[u8]) -> u64 {
    let fields = (
        &header.cluster_id,
        header.group,
        header.target,
        header.source,
        header.generation,
        header.protocol,
        kind,
        form,
    );
    Checksum::of_bytes(Checksum::of(&fields).0.into(), payload).0
}

/// The checksum of a payload that has no header, such as a reply or a whole snapshot.
pub(crate) fn payload_checksum(bytes: &[u8]) -> u64 {
    Checksum::of_bytes(0, bytes).0
}

pub(crate) fn verify_request(request: &Request) -> Result<(), RpcFailure> {
    let header = require_header(request.header.as_ref())?;
    let digest = request_checksum(header, (request.kind, request.form), &request.payload);
    verify_checksum(request.digest, digest)
}

pub(crate) fn reply_with_checksum(payload: Bytes) -> Reply {
    Reply {
        digest: Some(payload_checksum(&payload)),
        payload,
    }
}

/// Verifies the checksum of `reply`, and returns its payload.
pub(crate) fn verify_reply(reply: &Reply) -> Result<&[u8], RpcFailure> {
    if reply.digest == Some(payload_checksum(&reply.payload)) {
        return Ok(&reply.payload);
    }
    Err(RpcFailure::Broken("the answer was damaged".to_owned()))
}

fn verify_checksum(found: Option<u64>, computed: u64) -> Result<(), RpcFailure> {
    if found == Some(computed) {
        return Ok(());
    }
    Err(RpcFailure::Invalid("the message was damaged".to_owned()))
}

pub(crate) fn chunk_checksum(position: u64, data: &[u8]) -> u64 {
    Checksum::of_bytes(position.into(), data).0
}

pub(crate) fn snapshot_metadata_checksum(first: &SnapshotChunk) -> u64 {
    let header = first.header.clone().unwrap_or_default();
    let fields = (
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
    Checksum::of_bytes(Checksum::of(&fields).0.into(), &first.description).0
}

pub(crate) fn verify_snapshot_metadata(first: &SnapshotChunk) -> Result<(), RpcFailure> {
    verify_checksum(first.digest, snapshot_metadata_checksum(first))
}
