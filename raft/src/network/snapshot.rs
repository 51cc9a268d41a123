//! Sends a snapshot in chunks, and resumes after a broken stream.
//!
//! ```text
//!   leader                                   follower (`protocol::snapshot_buffer`)
//!     ── query offset ─────────────────────►
//!     ◄──── bytes held of this snapshot ────
//!     ── metadata, chunk, chunk, ✂
//!     ── query offset ─────────────────────►
//!     ── metadata, remaining chunks ───────► decode, install
//! ```
//!
//! openraft reads a new snapshot for each attempt, and the state group's differs each time. So one
//! attempt opens as many streams as it needs, provided that each makes progress.

use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use proto::raft::{Header, SnapshotChunk};
use raft_state::VersionedEncoding;

use super::client::Client;
use crate::group::async_runtime::run_blocking;
use crate::group::{Group, GroupSnapshot, Vote};
use crate::protocol::checksum;
use crate::protocol::codec::decode_reply;
use crate::protocol::transport::RpcFailure;
use crate::store::encode;

/// The size of a snapshot chunk, which is the most that a broken stream loses.
const CHUNK_BYTES: usize = 256 << 10;

/// The number of consecutive streams that may break without progress. After that the attempt fails, and openraft
/// retries with a newer snapshot.
const MAX_BROKEN_STREAMS_WITHOUT_PROGRESS: u32 = 3;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const RESUME_OFFSET_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug)]
pub(super) struct SnapshotTransfer {
    /// The snapshot's metadata, used as the first message of each stream once the resume offset and the query flag are
    /// filled in.
    metadata: SnapshotChunk,
    data: Bytes,
}

impl SnapshotTransfer {
    /// Encodes `snapshot` for transfer, on a blocking thread, because a million sessions take a while.
    pub(super) async fn encode<G: Group>(
        header: Header,
        vote: Vote<G>,
        snapshot: GroupSnapshot<G>,
        stripped: bool,
    ) -> Result<Self, RpcFailure> {
        let internal = |error: &dyn std::fmt::Display| RpcFailure::NotSent(error.to_string());
        let description = encode(&(vote, snapshot.meta)).map_err(|error| internal(&error))?;
        let state = snapshot.snapshot;
        let encoded = run_blocking(move || {
            let data = state.encode()?;
            Ok::<_, raft_state::SnapshotError>((checksum::payload_checksum(&data), data))
        });
        let encoded = encoded.await.map_err(|error| internal(&error))?;
        let (content, data) = encoded.map_err(|error| internal(&error))?;
        let data = Bytes::from(data);
        let metadata = SnapshotChunk {
            header: Some(header),
            description: description.into(),
            total_bytes: Some(u64::try_from(data.len()).unwrap_or(u64::MAX)),
            content: Some(content),
            stripped,
            ..SnapshotChunk::default()
        };
        Ok(Self { metadata, data })
    }

    fn metadata_message(&self, position: u64, is_query: bool) -> SnapshotChunk {
        let mut first = SnapshotChunk {
            position,
            asks: is_query,
            ..self.metadata.clone()
        };
        first.digest = Some(checksum::snapshot_metadata_checksum(&first));
        first
    }

    /// A one-message stream that queries how many bytes of this snapshot the receiver has.
    fn resume_offset_request(&self) -> BoxStream<'static, SnapshotChunk> {
        let request = self.metadata_message(0, true);
        stream::once(async { request }).boxed()
    }

    /// A stream with the metadata, and then the chunks from byte `position` on.
    fn chunks_from(&self, position: u64) -> BoxStream<'static, SnapshotChunk> {
        let first = self.metadata_message(position, false);
        let start = usize::try_from(position).unwrap_or(usize::MAX);
        let data = self.data.slice(start.min(self.data.len())..);
        let chunks = (0..data.len().div_ceil(CHUNK_BYTES)).map(move |number| {
            let from = number * CHUNK_BYTES;
            let data = data.slice(from..data.len().min(from + CHUNK_BYTES));
            let position = position + u64::try_from(from).unwrap_or(u64::MAX);
            SnapshotChunk {
                position,
                digest: Some(checksum::chunk_checksum(position, &data)),
                data,
                ..SnapshotChunk::default()
            }
        });
        stream::iter(std::iter::once(first).chain(chunks)).boxed()
    }

    pub(super) const fn size_bytes(&self) -> u64 {
        self.data.len() as u64
    }

    /// Whether the snapshot fits in one chunk, so that sending it costs no more than querying the offset.
    fn fits_one_chunk(&self) -> bool {
        self.data.len() <= CHUNK_BYTES
    }

    async fn query_resume_offset(&self, client: &Client) -> Result<u64, RpcFailure> {
        let (transport, to) = (&client.transport, client.target_node()?);
        let query = transport.send_snapshot(
            to,
            self.resume_offset_request(),
            RESUME_OFFSET_QUERY_TIMEOUT,
        );
        let position: u64 = decode_reply(&query.await?)?;
        let is_valid = position <= self.size_bytes();
        Ok(if is_valid { position } else { 0 })
    }
}

/// Sends `transfer` to a member, and resumes on a new stream if one breaks. `timeout` applies to each stream. After a
/// cancellation the member keeps the received part for a while.
pub(super) async fn send_snapshot<A: serde::de::DeserializeOwned>(
    client: &Client,
    transfer: &SnapshotTransfer,
    timeout: Duration,
) -> Result<A, RpcFailure> {
    let (mut reached, mut failed_streams) = (0, 0);
    loop {
        let sent = async {
            let position = if transfer.fits_one_chunk() && failed_streams == 0 {
                0
            } else {
                transfer.query_resume_offset(client).await?
            };
            let chunks = transfer.chunks_from(position);
            let to = client.target_node()?;
            let sent = client.transport.send_snapshot(to, chunks, timeout).await;
            Ok::<_, RpcFailure>((position, sent))
        };
        let failure = match sent.await {
            Ok((_, Ok(reply))) => return decode_reply(&reply),
            Ok((position, Err(failure))) => {
                if position > reached {
                    (reached, failed_streams) = (position, 0);
                }
                failure
            }
            Err(failure) => failure,
        };
        if let RpcFailure::Refused(_) | RpcFailure::Unauthenticated(_) = failure {
            return Err(failure);
        }
        failed_streams += 1;
        if failed_streams > MAX_BROKEN_STREAMS_WITHOUT_PROGRESS {
            return Err(failure);
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
