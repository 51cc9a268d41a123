//! Reassembles an incoming snapshot, one per group.
//!
//! The buffer grows with the bytes received, never with the announced size. It is released when the
//! snapshot is complete, another one starts or the transfer times out.

use std::time::Duration;

use parking_lot::Mutex;
use proto::raft::SnapshotChunk;
use types::{Instant, MemberKind};

use super::checksum;
use super::codec::{broken_rpc_error, decode_request, invalid_request_error, require_header};
use super::transport::RpcFailure;
use crate::group::{Group, GroupName, LogId, SnapshotMeta, Vote};

/// The size limit of a state group snapshot. A million sessions take about a tenth of it.
const MAX_STATE_SNAPSHOT_BYTES: u64 = 2 << 30;

/// The size limit of a control group snapshot, whose history holds configurations of up to several megabytes each.
const MAX_CONTROL_SNAPSHOT_BYTES: u64 = 512 << 20;

/// The size limit of a snapshot for a witness, which holds only the members and their certificates.
const MAX_WITNESS_SNAPSHOT_BYTES: u64 = 1 << 20;

/// A partial snapshot is discarded after this long without progress.
const PARTIAL_SNAPSHOT_TTL: Duration = Duration::from_mins(1);

/// The decoded metadata message that starts a snapshot stream.
pub(crate) struct SnapshotHeader<G: Group> {
    pub(crate) vote: Vote<G>,
    pub(crate) meta: SnapshotMeta<G>,
    pub(crate) transfer_id: SnapshotTransferId,
    pub(crate) start_offset: u64,
}

/// Identifies one incoming Raft snapshot, so that a broken transfer resumes only with the same content.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct SnapshotTransferId {
    generation: u64,
    source: u64,
    /// The last entry that the snapshot covers: term, leader and index.
    last_log_id: Option<(u64, u64, u64)>,
    total_bytes: u64,
    /// The checksum of the whole snapshot.
    content_checksum: u64,
    is_for_witness: bool,
}

impl<G: Group> SnapshotHeader<G> {
    /// Decodes and validates the first message of a snapshot stream. `receiver` is the kind of the local member.
    pub(crate) fn read(first: &SnapshotChunk, receiver: MemberKind) -> Result<Self, RpcFailure> {
        let header = require_header(first.header.as_ref())?;
        checksum::verify_snapshot_metadata(first)?;
        let (vote, meta): (Vote<G>, SnapshotMeta<G>) = decode_request(&first.description)?;
        let total_bytes = first
            .total_bytes
            .ok_or_else(|| invalid_request_error("the snapshot has no announced size"))?;
        let max_bytes = max_snapshot_bytes(G::NAME, receiver);
        if total_bytes > max_bytes {
            return Err(RpcFailure::Invalid(format!(
                "a snapshot of {total_bytes} bytes exceeds the limit of {max_bytes}"
            )));
        }
        let content_checksum = first
            .content
            .ok_or_else(|| invalid_request_error("the snapshot has no checksum"))?;
        if first.stripped != (receiver == MemberKind::Witness) {
            return Err(invalid_request_error(
                "a snapshot for a member of another kind",
            ));
        }
        let flatten = |last: &LogId<G>| (last.leader_id.term, last.leader_id.node_id, last.index);
        Ok(Self {
            transfer_id: SnapshotTransferId {
                generation: header.generation,
                source: header.source,
                last_log_id: meta.last_log_id.as_ref().map(flatten),
                total_bytes,
                content_checksum,
                is_for_witness: first.stripped,
            },
            start_offset: first.position,
            vote,
            meta,
        })
    }
}

const fn max_snapshot_bytes(group: GroupName, receiver: MemberKind) -> u64 {
    match (receiver, group) {
        (MemberKind::Witness, _) => MAX_WITNESS_SNAPSHOT_BYTES,
        (MemberKind::Node, GroupName::Control) => MAX_CONTROL_SNAPSHOT_BYTES,
        (MemberKind::Node, GroupName::State) => MAX_STATE_SNAPSHOT_BYTES,
    }
}

/// The partly received snapshot of each group.
#[derive(Debug, Default)]
pub(crate) struct SnapshotBuffers {
    control: Mutex<Option<PartialSnapshot>>,
    state: Mutex<Option<PartialSnapshot>>,
}

#[derive(Debug)]
pub(crate) struct PartialSnapshot {
    key: SnapshotTransferId,
    data: Vec<u8>,
    last_progress_at: Instant,
}

impl SnapshotBuffers {
    fn partial_snapshot_of(&self, group: GroupName) -> &Mutex<Option<PartialSnapshot>> {
        match group {
            GroupName::Control => &self.control,
            GroupName::State => &self.state,
        }
    }

    /// Discards partial snapshots that have made no progress for `PARTIAL_SNAPSHOT_TTL`.
    pub(crate) fn discard_expired(&self, now: Instant) {
        for slot in [&self.control, &self.state] {
            slot.lock()
                .take_if(|it| now.saturating_since(it.last_progress_at) > PARTIAL_SNAPSHOT_TTL);
        }
    }

    pub(crate) fn bytes_received_and_total(&self, group: GroupName) -> Option<(u64, u64)> {
        let slot = self.partial_snapshot_of(group).lock();
        slot.as_ref()
            .map(|it| (it.received_bytes(), it.key.total_bytes))
    }

    pub(crate) fn received_bytes(&self, group: GroupName, key: &SnapshotTransferId) -> u64 {
        let slot = self.partial_snapshot_of(group).lock();
        let partial = slot.as_ref().filter(|partial| partial.key == *key);
        partial.map_or(0, PartialSnapshot::received_bytes)
    }

    /// Starts a stream of the snapshot `key` at byte `position`. Position 0 resets the buffer; any other must equal the
    /// bytes received.
    pub(crate) fn start_stream(
        &self,
        group: GroupName,
        key: &SnapshotTransferId,
        position: u64,
        now: Instant,
    ) -> Result<(), RpcFailure> {
        let mut slot = self.partial_snapshot_of(group).lock();
        if position == 0 {
            *slot = Some(PartialSnapshot {
                key: key.clone(),
                data: Vec::new(),
                last_progress_at: now,
            });
            return Ok(());
        }
        PartialSnapshot::get_if_matching(&mut slot, key, position)
            .map(|partial| partial.last_progress_at = now)
    }

    /// Verifies `chunk` and appends it to the snapshot `key`.
    pub(crate) fn append_chunk(
        &self,
        group: GroupName,
        key: &SnapshotTransferId,
        chunk: &SnapshotChunk,
        now: Instant,
    ) -> Result<(), RpcFailure> {
        let position = chunk.position;
        if chunk.digest != Some(checksum::chunk_checksum(position, &chunk.data)) {
            return Err(invalid_request_error("a chunk was damaged"));
        }
        let mut slot = self.partial_snapshot_of(group).lock();
        let partial = PartialSnapshot::get_if_matching(&mut slot, key, position)?;
        let more = u64::try_from(chunk.data.len()).unwrap_or(u64::MAX);
        if position.saturating_add(more) > key.total_bytes {
            return Err(invalid_request_error(
                "the snapshot exceeds its announced size",
            ));
        }
        partial.data.extend_from_slice(&chunk.data);
        partial.last_progress_at = now;
        Ok(())
    }

    /// Removes the complete snapshot `key` from the buffer, verifies its checksum and returns its bytes.
    pub(crate) fn finish(
        &self,
        group: GroupName,
        key: &SnapshotTransferId,
    ) -> Result<Vec<u8>, RpcFailure> {
        let mut slot = self.partial_snapshot_of(group).lock();
        PartialSnapshot::get_if_matching(&mut slot, key, key.total_bytes)
            .map_err(|_| invalid_request_error("the snapshot is not complete"))?;
        let data = slot.take().map_or_default(|partial| partial.data);
        if key.content_checksum != checksum::payload_checksum(&data) {
            return Err(invalid_request_error("the snapshot was damaged"));
        }
        Ok(data)
    }
}

impl PartialSnapshot {
    fn received_bytes(&self) -> u64 {
        u64::try_from(self.data.len()).unwrap_or(u64::MAX)
    }

    /// The buffered snapshot, if it matches `key` and ends at `position`. The error ends a stream that a newer one has
    /// superseded.
    fn get_if_matching<'a>(
        slot: &'a mut Option<Self>,
        key: &SnapshotTransferId,
        position: u64,
    ) -> Result<&'a mut Self, RpcFailure> {
        slot.as_mut()
            .filter(|partial| partial.key == *key && partial.received_bytes() == position)
            .ok_or_else(|| {
                broken_rpc_error("earlier snapshot chunks are missing: query the offset again")
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: GroupName = GroupName::State;
    const SNAPSHOT_DATA: &[u8] = b"everything that was agreed on";

    fn transfer_id_of(content: &[u8]) -> SnapshotTransferId {
        SnapshotTransferId {
            generation: 1,
            source: 1 << 32 | 1,
            last_log_id: Some((3, 1 << 32 | 1, 9)),
            total_bytes: u64::try_from(content.len()).unwrap(),
            content_checksum: checksum::payload_checksum(content),
            is_for_witness: false,
        }
    }

    fn chunk_at(position: usize, data: &'static [u8]) -> SnapshotChunk {
        let position = u64::try_from(position).unwrap();
        SnapshotChunk {
            position,
            digest: Some(checksum::chunk_checksum(position, data)),
            data: data.into(),
            ..SnapshotChunk::default()
        }
    }

    fn instant_at_secs(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    #[test]
    fn snapshot_transfer_resumes_at_the_offset_where_the_stream_broke() {
        for cut in 0..=SNAPSHOT_DATA.len() {
            let (buffers, queued) = (SnapshotBuffers::default(), transfer_id_of(SNAPSHOT_DATA));
            buffers
                .start_stream(GROUP, &queued, 0, instant_at_secs(0))
                .unwrap();
            buffers
                .append_chunk(
                    GROUP,
                    &queued,
                    &chunk_at(0, &SNAPSHOT_DATA[..cut]),
                    instant_at_secs(0),
                )
                .unwrap();
            let position = buffers.received_bytes(GROUP, &queued);
            assert_eq!(position, u64::try_from(cut).unwrap());
            buffers
                .start_stream(GROUP, &queued, position, instant_at_secs(1))
                .unwrap();
            buffers
                .append_chunk(
                    GROUP,
                    &queued,
                    &chunk_at(cut, &SNAPSHOT_DATA[cut..]),
                    instant_at_secs(1),
                )
                .unwrap();
            assert_eq!(buffers.finish(GROUP, &queued).unwrap(), SNAPSHOT_DATA);
            assert_eq!(buffers.received_bytes(GROUP, &queued), 0);
        }
    }

    #[test]
    fn late_chunk_from_a_superseded_stream_is_rejected() {
        let (buffers, queued) = (SnapshotBuffers::default(), transfer_id_of(SNAPSHOT_DATA));
        buffers
            .start_stream(GROUP, &queued, 0, instant_at_secs(0))
            .unwrap();
        buffers
            .append_chunk(
                GROUP,
                &queued,
                &chunk_at(0, &SNAPSHOT_DATA[..5]),
                instant_at_secs(0),
            )
            .unwrap();
        buffers
            .start_stream(GROUP, &queued, 5, instant_at_secs(1))
            .unwrap();
        buffers
            .append_chunk(
                GROUP,
                &queued,
                &chunk_at(5, &SNAPSHOT_DATA[5..]),
                instant_at_secs(1),
            )
            .unwrap();
        // A delayed chunk of the first stream arrives.
        assert!(
            buffers
                .append_chunk(
                    GROUP,
                    &queued,
                    &chunk_at(5, &SNAPSHOT_DATA[5..9]),
                    instant_at_secs(1)
                )
                .is_err()
        );
        assert_eq!(buffers.finish(GROUP, &queued).unwrap(), SNAPSHOT_DATA);
    }

    #[test]
    fn new_snapshot_replaces_the_partly_received_one() {
        let (buffers, old, new) = (
            SnapshotBuffers::default(),
            transfer_id_of(SNAPSHOT_DATA),
            transfer_id_of(b"other"),
        );
        buffers
            .start_stream(GROUP, &old, 0, instant_at_secs(0))
            .unwrap();
        buffers
            .append_chunk(
                GROUP,
                &old,
                &chunk_at(0, &SNAPSHOT_DATA[..5]),
                instant_at_secs(0),
            )
            .unwrap();
        assert_eq!(buffers.received_bytes(GROUP, &new), 0);
        assert!(
            buffers
                .start_stream(GROUP, &new, 5, instant_at_secs(0))
                .is_err()
        );
        buffers
            .start_stream(GROUP, &new, 0, instant_at_secs(0))
            .unwrap();
        assert_eq!(buffers.received_bytes(GROUP, &old), 0);
        assert!(
            buffers
                .append_chunk(
                    GROUP,
                    &old,
                    &chunk_at(5, &SNAPSHOT_DATA[5..]),
                    instant_at_secs(0)
                )
                .is_err()
        );
        // Each group has its own buffer.
        buffers
            .start_stream(GroupName::Control, &old, 0, instant_at_secs(0))
            .unwrap();
        buffers
            .append_chunk(GROUP, &new, &chunk_at(0, b"other"), instant_at_secs(0))
            .unwrap();
        assert_eq!(buffers.finish(GROUP, &new).unwrap(), b"other");
    }

    #[test]
    fn invalid_chunk_is_rejected_and_earlier_chunks_are_kept() {
        let (buffers, queued) = (SnapshotBuffers::default(), transfer_id_of(SNAPSHOT_DATA));
        buffers
            .start_stream(GROUP, &queued, 0, instant_at_secs(0))
            .unwrap();
        buffers
            .append_chunk(
                GROUP,
                &queued,
                &chunk_at(0, &SNAPSHOT_DATA[..5]),
                instant_at_secs(0),
            )
            .unwrap();
        let mut flipped = chunk_at(5, &SNAPSHOT_DATA[5..]);
        flipped.data = b"another text of equal length ..."[..SNAPSHOT_DATA.len() - 5].into();
        let mut moved = chunk_at(5, &SNAPSHOT_DATA[5..]);
        moved.position = 4;
        let mut bare = chunk_at(5, &SNAPSHOT_DATA[5..]);
        bare.digest = None;
        for wrong in [
            flipped,
            moved,
            bare,
            chunk_at(4, &SNAPSHOT_DATA[4..]),
            chunk_at(6, &SNAPSHOT_DATA[6..]),
        ] {
            assert!(
                buffers
                    .append_chunk(GROUP, &queued, &wrong, instant_at_secs(0))
                    .is_err(),
                "{wrong:?}"
            );
            assert_eq!(buffers.received_bytes(GROUP, &queued), 5);
        }
        assert!(
            buffers
                .append_chunk(
                    GROUP,
                    &queued,
                    &chunk_at(5, SNAPSHOT_DATA),
                    instant_at_secs(0)
                )
                .is_err(),
            "too much"
        );
        assert!(buffers.finish(GROUP, &queued).is_err(), "too little");
        // The chunks are valid, but the whole does not match the announced checksum.
        let twisted = b"wrong from here to the very end";
        buffers
            .append_chunk(
                GROUP,
                &queued,
                &chunk_at(5, &twisted[..SNAPSHOT_DATA.len() - 5]),
                instant_at_secs(0),
            )
            .unwrap();
        assert!(buffers.finish(GROUP, &queued).is_err());
        assert_eq!(
            buffers.received_bytes(GROUP, &queued),
            0,
            "nothing of it is kept"
        );
    }

    #[test]
    fn abandoned_partial_snapshot_expires() {
        let (buffers, queued) = (SnapshotBuffers::default(), transfer_id_of(SNAPSHOT_DATA));
        buffers
            .start_stream(GROUP, &queued, 0, instant_at_secs(0))
            .unwrap();
        buffers
            .append_chunk(
                GROUP,
                &queued,
                &chunk_at(0, &SNAPSHOT_DATA[..5]),
                instant_at_secs(30),
            )
            .unwrap();
        buffers.discard_expired(instant_at_secs(90));
        assert_eq!(buffers.received_bytes(GROUP, &queued), 5);
        buffers.discard_expired(instant_at_secs(91));
        assert_eq!(buffers.received_bytes(GROUP, &queued), 0);
    }
}
