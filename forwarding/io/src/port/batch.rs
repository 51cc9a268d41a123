//! Reusable batch buffers: receive slots and a transmit arena.

use std::time::Duration;

use types::shaping::QueueMark;
use types::{TrafficCounts, VlanId};
use wire::vlan;

use super::{BATCH_SIZE, FlushReport, Offload, VnetHeader};

/// The maximum frame length: the largest IP packet plus an Ethernet header. Only unsegmented GSO or GRO frames are this
/// large.
pub(super) const MAX_FRAME_LEN: usize = 65_535 + 14;

/// The distance between the frame slots of a receive batch, in bytes. It is not a multiple of the page size, because
/// the slots' first cache lines would then share the same few L1 cache sets.
const FRAME_SLOT_STRIDE_BYTES: usize = 65_536 + 5 * 64;

/// The size of a transmit queue's buffer. The queue is flushed before it would exceed this size.
const TX_QUEUE_BUFFER_BYTES: usize = 256 * 1024;

/// The position and metadata of one received frame in a batch's buffer, without its VLAN tag.
#[derive(Clone, Copy)]
struct FrameSlot {
    start: usize,
    len: usize,
    offload: Offload,
    vlan: VlanId,
}

/// Up to [`BATCH_SIZE`] received frames, each preceded by its [`VnetHeader`].
pub struct RxBatch {
    /// The buffer of all frame slots. It is allocated zeroed, so the kernel backs only the pages that frames reach.
    storage: Box<[u8]>,
    frames: Vec<FrameSlot>,
    queue_delay: Option<Duration>,
}

impl Default for RxBatch {
    fn default() -> Self {
        Self {
            storage: vec![0; FRAME_SLOT_STRIDE_BYTES * BATCH_SIZE].into_boxed_slice(),
            frames: Vec::with_capacity(BATCH_SIZE),
            queue_delay: None,
        }
    }
}

impl RxBatch {
    /// The number of frames in the batch.
    #[inline]
    pub const fn len(&self) -> usize {
        self.frames.len()
    }

    /// Whether the batch has no frames.
    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Removes all frames.
    #[inline]
    pub fn clear(&mut self) {
        self.frames.clear();
        self.queue_delay = None;
    }

    /// How long the first frame was queued before it was read, if the port measures that.
    #[inline]
    pub const fn queue_delay(&self) -> Option<Duration> {
        self.queue_delay
    }

    pub(super) const fn set_queue_delay(&mut self, queue_delay: Option<Duration>) {
        self.queue_delay = queue_delay;
    }

    /// The frame of slot `index`, to be changed in place.
    #[inline]
    pub fn frame(&mut self, index: usize) -> Option<(&mut [u8], Offload)> {
        let slot = self.frames.get(index)?;
        let frame = self.storage.get_mut(slot.start..slot.start + slot.len)?;
        Some((frame, slot.offload))
    }

    /// The VLAN in which the frame of slot `index` arrived.
    #[inline]
    pub fn vlan(&self, index: usize) -> VlanId {
        let slot = self.frames.get(index);
        slot.map_or(VlanId::UNTAGGED, |slot| slot.vlan)
    }

    /// Iterates over the frames, read-only.
    #[inline]
    pub fn frames(&self) -> impl Iterator<Item = &[u8]> {
        let slots = self.frames.iter();
        slots.filter_map(|slot| self.storage.get(slot.start..slot.start + slot.len))
    }

    /// Iterates over the buffers of all frame slots, including space for the offload header, for the receive system
    /// call.
    pub(super) fn receive_buffers_mut(&mut self) -> impl Iterator<Item = &mut [u8]> {
        self.storage.chunks_mut(FRAME_SLOT_STRIDE_BYTES)
    }

    /// Records that slot `self.len()` holds `received` bytes, header included. Data shorter than the header becomes an
    /// empty frame, which the parser rejects.
    pub(super) fn mark_next_slot_filled(&mut self, received: usize, vlan: VlanId) {
        let start = self.frames.len() * FRAME_SLOT_STRIDE_BYTES;
        let end = start + received.max(VnetHeader::LEN);
        let slot = self.storage.get_mut(start..end);
        if let Some((header, frame)) = slot.and_then(|slot| slot.split_first_chunk_mut()) {
            let header = VnetHeader::from_bytes(*header).with_transport_offset(frame);
            let offload = header.finish_inner_checksum(frame);
            self.frames.push(FrameSlot {
                start: start + VnetHeader::LEN,
                len: frame.len(),
                offload,
                vlan,
            });
        }
    }

    pub(super) fn push_with_vnet_header(&mut self, received: &[u8]) {
        let start = self.frames.len() * FRAME_SLOT_STRIDE_BYTES;
        if let Some(slot) = self.storage.get_mut(start..start + received.len()) {
            slot.copy_from_slice(received);
            self.mark_next_slot_filled(received.len(), VlanId::UNTAGGED);
        }
    }

    /// Appends a frame that may still contain its VLAN tag; `false` when the batch is full.
    pub fn push(&mut self, frame: &[u8], offload: Offload) -> bool {
        let start = self.frames.len() * FRAME_SLOT_STRIDE_BYTES + VnetHeader::LEN;
        let slot = self.storage.get_mut(start..start + frame.len());
        let Some(slot) = slot.filter(|_| frame.len() <= MAX_FRAME_LEN) else {
            return false;
        };
        slot.copy_from_slice(frame);
        let vlan = vlan::pop(slot);
        let tag = vlan.map_or(0, |_| vlan::TAG_LEN);
        self.frames.push(FrameSlot {
            start: start + tag,
            len: frame.len() - tag,
            offload,
            vlan: vlan.unwrap_or_default(),
        });
        true
    }
}

/// Frames queued for transmission, stored contiguously, each preceded by its [`VnetHeader`].
pub struct TxQueue {
    arena: Vec<u8>,
    frame_ends: Vec<usize>,
    /// The mark of each frame, up to the last one that has a mark.
    marks: Vec<QueueMark>,
    /// The mark for the frames that are pushed next.
    pub(super) next_mark: QueueMark,
    /// The transmit results since the last `take_report`.
    pub(super) report: FlushReport,
}

impl Default for TxQueue {
    fn default() -> Self {
        Self {
            arena: Vec::with_capacity(TX_QUEUE_BUFFER_BYTES),
            frame_ends: Vec::with_capacity(BATCH_SIZE),
            marks: Vec::with_capacity(BATCH_SIZE),
            next_mark: QueueMark::NONE,
            report: FlushReport::default(),
        }
    }
}

impl TxQueue {
    /// Whether the queue must be flushed before `frame` fits.
    pub(super) const fn is_full_for(&self, frame: &[u8]) -> bool {
        self.frame_ends.len() >= BATCH_SIZE
            || self.arena.len() + VnetHeader::LEN + frame.len() > TX_QUEUE_BUFFER_BYTES
    }

    /// Appends a copy of `frame`. The caller must check [`TxQueue::is_full_for`] first.
    pub(super) fn push(&mut self, frame: &[u8], offload: Offload) {
        let header = VnetHeader::for_transmit(offload).to_bytes();
        self.arena.extend_from_slice(&header);
        self.arena.extend_from_slice(frame);
        if self.next_mark != QueueMark::NONE {
            self.marks.resize(self.len(), QueueMark::NONE);
            self.marks.push(self.next_mark);
        }
        self.frame_ends.push(self.arena.len());
    }

    pub(super) const fn len(&self) -> usize {
        self.frame_ends.len()
    }

    /// Iterates over the frames from index `from`, headers included.
    pub(super) fn frames(&self, from: usize) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(0).chain(self.frame_ends.iter().copied());
        let ranges = starts.zip(self.frame_ends.iter().copied()).skip(from);
        ranges.filter_map(|(start, end)| self.arena.get(start..end))
    }

    /// The marks of the frames from index `from`. Frames beyond the end of the result have none.
    pub(super) fn marks(&self, from: usize) -> &[QueueMark] {
        self.marks.get(from..).unwrap_or_default()
    }

    /// The packets and bytes on the wire of up to `count` frames, starting at index `from`.
    pub(super) fn wire_counts(&self, from: usize, count: usize) -> TrafficCounts {
        let mut total = TrafficCounts::default();
        let frames = self.frames(from).take(count);
        for (header, frame) in frames.filter_map(<[u8]>::split_first_chunk) {
            total.add(VnetHeader::from_bytes(*header).offload().wire_counts(frame));
        }
        total
    }

    pub(super) fn record_sent(&mut self, from: usize, count: usize) {
        let sent = self.wire_counts(from, count);
        self.report.packets += sent.packets;
        self.report.bytes += sent.bytes;
    }

    /// Removes the frames, but keeps the allocation and the report.
    pub(super) fn clear(&mut self) {
        self.arena.clear();
        self.frame_ends.clear();
        self.marks.clear();
    }

    pub(super) fn take_report(&mut self) -> FlushReport {
        std::mem::take(&mut self.report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_returns_pushed_frames_and_refuses_more_when_full() {
        let mut batch = RxBatch::default();
        for number in 0..BATCH_SIZE {
            assert!(batch.push(&[u8::try_from(number).unwrap(); 60], Offload::None));
        }
        assert!(!batch.push(&[1; 60], Offload::None));
        assert_eq!(batch.frame(63).unwrap().0, &[63; 60]);
        assert!(batch.frame(64).is_none());
    }

    #[test]
    fn a_frame_larger_than_any_ip_packet_is_refused() {
        let mut batch = RxBatch::default();
        assert!(batch.push(&vec![0; MAX_FRAME_LEN], Offload::None));
        assert!(!batch.push(&vec![0; MAX_FRAME_LEN + 1], Offload::None));
    }

    #[test]
    fn tx_queue_byte_count_excludes_offload_headers() {
        let mut queue = TxQueue::default();
        queue.push(&[1; 60], Offload::None);
        queue.push(&[2; 100], Offload::None);
        queue.record_sent(1, 1);
        assert_eq!((queue.report.packets, queue.report.bytes), (1, 100));
        let lens: Vec<_> = queue.frames(0).map(<[u8]>::len).collect();
        assert_eq!(lens, [70, 110]);
    }
}
