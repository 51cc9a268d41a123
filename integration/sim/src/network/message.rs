//! Messages in transit, in their real wire encoding.

use bytes::Bytes;
use prost::Message;
use proto::raft::{HelloReply, HelloRequest, Kind, Reply, Request, SnapshotChunk};
use raft::test_support::{RpcFailure, Server, describe_entries};
use types::NodeId;

use super::flow::StreamFrame;

/// One message in transit.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// Identifies the call or stream; a request and its reply carry the same value.
    pub(crate) call_id: u64,
    pub(crate) body: MessageBody,
}

impl Envelope {
    /// Whether the network may duplicate this message. Proposals are never duplicated, since connections do not repeat
    /// requests and members retry explicitly. All other messages must tolerate it.
    pub(crate) fn may_be_duplicated(&self) -> bool {
        match &self.body {
            MessageBody::Request(EncodedRequest::Call(bytes)) => {
                Request::decode(bytes.clone()).is_ok_and(|request| request.kind() != Kind::Propose)
            }
            MessageBody::Request(EncodedRequest::Snapshot(_) | EncodedRequest::Hello(_))
            | MessageBody::Reply(_)
            | MessageBody::Stream(_) => true,
        }
    }

    /// Whether the message is retransmitted when lost.
    pub(crate) const fn is_retransmitted_on_loss(&self) -> bool {
        matches!(self.body, MessageBody::Stream(_))
    }
}

#[derive(Clone, Debug)]
pub(crate) enum MessageBody {
    Request(EncodedRequest),
    Reply(EncodedReply),
    /// A frame of a stream.
    Stream(StreamFrame),
}

/// An RPC request in its wire encoding.
#[derive(Clone, Debug)]
pub(crate) enum EncodedRequest {
    Call(Bytes),
    Snapshot(Vec<Bytes>),
    Hello(Bytes),
}

/// The encoded reply to an RPC, or its failure.
pub(crate) type EncodedReply = Result<Bytes, RpcFailure>;

impl EncodedRequest {
    pub(crate) fn from_rpc_request(request: &Request) -> Self {
        Self::Call(request.encode_to_vec().into())
    }

    pub(crate) fn snapshot(chunks: &[SnapshotChunk]) -> Self {
        let encoded = chunks.iter().map(|chunk| chunk.encode_to_vec().into());
        Self::Snapshot(encoded.collect())
    }

    pub(crate) fn hello(request: &HelloRequest) -> Self {
        Self::Hello(request.encode_to_vec().into())
    }

    /// The encoded bytes of the request, in one or more chunks.
    pub(crate) fn encoded_chunks(&self) -> &[Bytes] {
        match self {
            Self::Call(bytes) | Self::Hello(bytes) => std::slice::from_ref(bytes),
            Self::Snapshot(chunks) => chunks,
        }
    }

    /// Decodes the request, passes it to `server` and encodes the reply.
    pub(crate) async fn dispatch(self, server: &Server) -> EncodedReply {
        match self {
            Self::Call(bytes) => {
                let reply = server.handle_request(decode_message(bytes)?).await?;
                Ok(Reply::encode_to_vec(&reply).into())
            }
            Self::Snapshot(chunks) => {
                let chunks = chunks
                    .into_iter()
                    .map(decode_message)
                    .collect::<Result<Vec<_>, _>>()?;
                let mut chunks = chunks.into_iter();
                let first: SnapshotChunk = chunks.next().ok_or_else(empty_snapshot_error)?;
                let rest = Box::pin(futures::stream::iter(chunks.map(Ok)));
                let reply = server.handle_snapshot(first, rest).await?;
                Ok(Reply::encode_to_vec(&reply).into())
            }
            Self::Hello(bytes) => {
                let reply = server.handle_hello(&decode_message(bytes)?)?;
                Ok(HelloReply::encode_to_vec(&reply).into())
            }
        }
    }
}

/// Formats the request for the trace.
impl std::fmt::Display for EncodedRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Call(bytes) => f.write_str(&describe_request(bytes)),
            Self::Snapshot(chunks) => write!(f, "snapshot in {} chunks", chunks.len()),
            Self::Hello(_) => f.write_str("hello"),
        }
    }
}

/// A short description of an encoded request, for the trace.
pub(super) fn describe_request(bytes: &Bytes) -> String {
    let request = match Request::decode(bytes.clone()) {
        Ok(request) => request,
        Err(error) => return format!("unreadable: {error}"),
    };
    let header = request.header.clone().unwrap_or_default();
    let kind = match request.kind() {
        Kind::Unspecified => "?",
        Kind::Append => "append",
        Kind::Vote => "vote",
        Kind::PreVote => "pre-vote",
        Kind::TransferLeader => "transfer",
        Kind::Propose => "propose",
        Kind::Join => "join",
        Kind::Yield => "yield",
    };
    let (group, generation) = (header.group, header.generation);
    let entries = describe_entries(&request).unwrap_or_default();
    format!(
        "{kind} g{group}.{generation} #{:08x} {entries}",
        payload_hash(bytes)
    )
}

/// An FNV-1a hash that distinguishes payloads in a trace.
pub(crate) fn payload_hash(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |sum: u32, byte| {
        (sum ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    })
}

pub(super) fn decode_message<T: Message + Default>(bytes: Bytes) -> Result<T, RpcFailure> {
    T::decode(bytes).map_err(|error| RpcFailure::Invalid(error.to_string()))
}

fn empty_snapshot_error() -> RpcFailure {
    RpcFailure::Invalid("the snapshot is empty".to_owned())
}
