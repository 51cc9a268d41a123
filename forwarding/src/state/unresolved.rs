//! Queues frames until their next hop's MAC address is resolved.
//!
//! Frames are stored unmodified. After resolution they go through the pipeline again; on failure, the ICMP error quotes
//! the sender's original packet. The queue is bounded per neighbour, and each sender gets a share of the frames and
//! of the neighbours. Overflow is dropped as `neighbor-pending`.

use std::collections::VecDeque;
use std::time::Duration;

use ahash::HashMap;
use types::{Host, Instant, PacketSender, SenderSlotQuotas};

use crate::io::port::Offload;
use crate::model::plan::PortIndex;
use crate::neighbors::table::NeighborKey;
use crate::state::outbox::PipelineStage;

const MAX_FRAMES_PER_NEIGHBOR: usize = 64;
/// The maximum number of queued frames per shard.
const MAX_QUEUED_FRAMES: usize = 2048;
/// The minimum for a shard's limit on concurrent neighbour resolutions. That limit is otherwise the neighbour cache's
/// limit divided by the number of shards.
const MIN_CONCURRENT_RESOLUTIONS: usize = 48;
/// A neighbour is considered unreachable this long after its first frame was queued, in case no failure is reported.
/// Resolution takes three solicitations, one second apart (RFC 4861 §7.2.2).
const RESOLUTION_TIMEOUT: Duration = Duration::from_secs(4);

/// A frame that passes the pipeline again later, such as after neighbour resolution.
#[derive(Debug)]
pub(crate) struct DeferredFrame {
    pub ingress: PortIndex,
    pub frame: Vec<u8>,
    pub offload: Offload,
    /// Where the frame resumes the pipeline.
    pub stage: PipelineStage,
}

/// The frames that wait for neighbour resolution, by neighbour.
#[derive(Debug)]
pub(crate) struct ResolutionQueue {
    neighbors: HashMap<NeighborKey, NeighborQueue>,
    frame_shares: SenderSlotQuotas,
    /// Limits the pending resolutions of each sender to a share of this shard's part of the neighbour cache's
    /// incomplete entries, so that no sender can use them all up.
    neighbor_shares: SenderSlotQuotas,
}

#[derive(Debug)]
struct NeighborQueue {
    /// The sender of the first frame, to which the resolution is charged.
    requester: PacketSender,
    frames: VecDeque<(PacketSender, DeferredFrame)>,
    expires_at: Instant,
}

impl Default for ResolutionQueue {
    fn default() -> Self {
        Self {
            neighbors: HashMap::default(),
            frame_shares: SenderSlotQuotas::new(MAX_QUEUED_FRAMES),
            neighbor_shares: SenderSlotQuotas::new(neighbor::Settings::MAX_INCOMPLETE_ENTRIES),
        }
    }
}

impl ResolutionQueue {
    pub(crate) fn set_shard_count(&mut self, shards: usize) {
        let part = neighbor::Settings::MAX_INCOMPLETE_ENTRIES / shards.max(1);
        self.neighbor_shares
            .set_capacity(part.max(MIN_CONCURRENT_RESOLUTIONS));
    }

    /// Queues a frame. Returns whether it is the neighbour's first, so that resolution must be requested. The error names
    /// the host that has used its share, or none if the neighbour has too many frames.
    pub(crate) fn hold(
        &mut self,
        neighbor: NeighborKey,
        held: DeferredFrame,
        sender: PacketSender,
        now: Instant,
    ) -> Result<bool, Option<Host>> {
        self.frame_shares.check_quota(sender)?;
        match self.neighbors.get(&neighbor) {
            Some(queue) if queue.frames.len() >= MAX_FRAMES_PER_NEIGHBOR => return Err(None),
            Some(_) => {}
            None => self.neighbor_shares.acquire(sender)?,
        }
        self.frame_shares.acquire(sender)?;
        let queue = self
            .neighbors
            .entry(neighbor)
            .or_insert_with(|| NeighborQueue {
                requester: sender,
                frames: VecDeque::with_capacity(4),
                expires_at: now + RESOLUTION_TIMEOUT,
            });
        queue.frames.push_back((sender, held));
        Ok(queue.frames.len() == 1)
    }

    /// Removes and returns the frames of all neighbours for which `is_known` is true.
    pub(crate) fn take_resolved(
        &mut self,
        is_known: impl Fn(&NeighborKey) -> bool,
    ) -> Vec<DeferredFrame> {
        let taken = self.take_matching(|neighbor, _| is_known(neighbor));
        taken.into_iter().map(|(_, held)| held).collect()
    }

    pub(crate) fn take_failed(&mut self, neighbor: NeighborKey) -> Vec<DeferredFrame> {
        self.take_resolved(|waiting| *waiting == neighbor)
    }

    /// Removes and returns the frames that have timed out, with their neighbours.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<(NeighborKey, DeferredFrame)> {
        self.take_matching(|_, queue| queue.expires_at <= now)
    }

    pub(crate) fn neighbors(&self) -> impl Iterator<Item = NeighborKey> + '_ {
        self.neighbors.keys().copied()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadlines = self.neighbors.values().map(|queue| queue.expires_at);
        deadlines.min()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut DeferredFrame> {
        let frames = self.neighbors.values_mut().flat_map(|it| &mut it.frames);
        frames.map(|it| &mut it.1)
    }

    pub(crate) const fn len(&self) -> usize {
        self.frame_shares.used_slots()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn take_matching(
        &mut self,
        wanted: impl Fn(&NeighborKey, &NeighborQueue) -> bool,
    ) -> Vec<(NeighborKey, DeferredFrame)> {
        let mut taken = Vec::new();
        for (neighbor, queue) in self.neighbors.extract_if(|key, queue| wanted(key, queue)) {
            self.neighbor_shares.release(queue.requester);
            for (sender, held) in queue.frames {
                self.frame_shares.release(sender);
                taken.push((neighbor, held));
            }
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use types::Giid;

    use super::*;

    const SENDER: PacketSender = PacketSender {
        interface: Giid(2),
        mac: types::MacAddr([2, 0, 0, 0, 0, 9]),
        ip: std::net::IpAddr::V4(std::net::Ipv4Addr::new(198, 51, 100, 9)),
    };

    fn neighbor(last: u8) -> NeighborKey {
        NeighborKey {
            interface: Giid(1),
            ip: [192, 0, 2, last].into(),
        }
    }

    fn frame_with_id(mark: u8) -> DeferredFrame {
        DeferredFrame {
            ingress: PortIndex(0),
            frame: vec![mark],
            offload: Offload::None,
            stage: PipelineStage::Arrived,
        }
    }

    fn frame_ids(held: &[DeferredFrame]) -> Vec<u8> {
        held.iter().map(|held| held.frame[0]).collect()
    }

    #[test]
    fn frames_are_released_in_order_once_their_neighbour_is_resolved() {
        let mut pending = ResolutionQueue::default();
        let now = Instant::START;
        assert_eq!(
            pending.hold(neighbor(1), frame_with_id(1), SENDER, now),
            Ok(true)
        );
        assert_eq!(
            pending.hold(neighbor(2), frame_with_id(2), SENDER, now),
            Ok(true)
        );
        assert_eq!(
            pending.hold(neighbor(1), frame_with_id(3), SENDER, now),
            Ok(false)
        );

        let known = pending.take_resolved(|waiting| *waiting == neighbor(1));
        assert_eq!(frame_ids(&known), [1, 3]);
        assert_eq!(pending.len(), 1);
        assert_eq!(frame_ids(&pending.take_failed(neighbor(2))), [2]);
        assert!(pending.is_empty());
    }

    #[test]
    fn one_unresolved_neighbour_cannot_fill_the_whole_queue() {
        let mut pending = ResolutionQueue::default();
        let kept = (0..200)
            .filter(|_| {
                pending
                    .hold(neighbor(1), frame_with_id(1), SENDER, Instant::START)
                    .is_ok()
            })
            .count();
        assert_eq!(kept, MAX_FRAMES_PER_NEIGHBOR);
        assert!(
            pending
                .hold(neighbor(2), frame_with_id(2), SENDER, Instant::START)
                .is_ok()
        );
    }

    #[test]
    fn one_sender_gets_a_third_of_the_shards_resolutions_until_they_end() {
        let mut pending = ResolutionQueue::default();
        pending.set_shard_count(8);
        for _ in 0..2 {
            let hold =
                |last| pending.hold(neighbor(last), frame_with_id(1), SENDER, Instant::START);
            assert_eq!((0..=u8::MAX).flat_map(hold).count(), 43);
            assert_eq!(pending.take_resolved(|_| true).len(), 43);
        }
    }

    #[test]
    fn queued_frames_expire_after_the_resolution_timeout() {
        let mut pending = ResolutionQueue::default();
        pending
            .hold(neighbor(1), frame_with_id(1), SENDER, Instant::START)
            .unwrap();
        let deadline = pending.next_deadline().unwrap();
        assert!(pending.expire(Instant::START).is_empty());
        let expired = pending.expire(deadline);
        assert_eq!(expired[0].0, neighbor(1));
        assert_eq!(pending.next_deadline(), None);
    }
}
