//! The multicast state that all session processors share.

use core::sync::atomic::{AtomicU64, Ordering};

use ahash::RandomState;
use arc_swap::ArcSwap;
use types::{Giid, Instant};
use wire::IpPacket;

const COPY_TO_PIMD_INTERVAL_NS: u64 = 500_000_000;
const PIMD_COPY_DEDUP_TABLE_SIZE: u64 = 8192;

/// The multicast FIB, and the state that samples each stream's packets for FRR's pimd.
pub struct MulticastState {
    /// The multicast forwarding table that the control plane last published.
    pub table: ArcSwap<multicast::Table>,
    sampled_stream_tags: Vec<AtomicU64>,
    hasher: RandomState,
}

impl Default for MulticastState {
    fn default() -> Self {
        Self {
            table: ArcSwap::default(),
            sampled_stream_tags: (0..PIMD_COPY_DEDUP_TABLE_SIZE)
                .map(|_| AtomicU64::new(0))
                .collect(),
            hasher: RandomState::new(),
        }
    }
}

impl MulticastState {
    /// Whether to copy `packet` to pimd: true for a multicast stream's first packet in each sampling interval. A hash
    /// collision only adds samples.
    pub(crate) fn should_copy_to_pimd(
        &self,
        interface: Giid,
        packet: &IpPacket,
        now: Instant,
    ) -> bool {
        let period = now.as_nanos() / COPY_TO_PIMD_INTERVAL_NS;
        let stream = (interface, packet.src, packet.dst, period);
        let tag = self.hasher.hash_one(stream);
        let index = usize::try_from(tag % PIMD_COPY_DEDUP_TABLE_SIZE).ok();
        let slot = index.and_then(|it| self.sampled_stream_tags.get(it));
        slot.is_some_and(|it| it.swap(tag, Ordering::Relaxed) != tag)
    }
}
