//! The hand-over queue between workers, and its admission rules under load.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_queue::ArrayQueue;
use parking_lot::Mutex;
use session::table::MigratingSession;
use types::{Giid, Instant, Rate, TokenBucket};
use wire::svr::is_peer_bfd_hello;

use crate::io::waker::Waker;
use crate::state::outbox::QueuedFrame;

/// The capacity of a worker's hand-over queue for frames. Further frames are dropped as `queue-full`.
const MAX_QUEUED_FRAMES: usize = 4096;
/// Extra capacity of a worker's hand-over queue, for SVR hellos (BFD packets), so that overload takes no path down.
const EXTRA_SLOTS_FOR_SVR_HELLOS: u16 = 256;
/// The minimum average interval between SVR hellos admitted to a full hand-over queue. Otherwise forged hellos could
/// crowd out all other frames.
const SVR_HELLO_MIN_INTERVAL: Duration = Duration::from_micros(500);
const SVR_HELLO_RATE_LIMIT: Rate =
    Rate::new(SVR_HELLO_MIN_INTERVAL, EXTRA_SLOTS_FOR_SVR_HELLOS as u32);
/// Extra capacity of a worker's hand-over queue, reserved for batches of migrating sessions, which are never dropped.
const EXTRA_SLOTS_FOR_MIGRATING_SESSIONS: usize = 256;

/// An item in a worker's hand-over queue. Items are processed in order.
pub(crate) enum InboxItem {
    /// A frame for the receiving worker's shard. Its ingress is given by ID, because port indexes can differ between
    /// workers during a commit.
    Frame(Giid, QueuedFrame),
    /// A frame for the given interface that came over the fabric, or from FRR or a local service.
    Injected(Giid, QueuedFrame),
    /// Sessions that migrate to the receiving worker's shard.
    Sessions(Vec<MigratingSession>),
}

impl InboxItem {
    pub(crate) fn frame(&self) -> Option<&[u8]> {
        match self {
            Self::Frame(_, input) | Self::Injected(_, input) => Some(&input.frame),
            Self::Sessions(_) => None,
        }
    }
}

/// The hand-over queue and waker of a worker.
#[derive(Clone)]
pub(crate) struct WorkerInbox {
    pub(crate) queue: Arc<ArrayQueue<InboxItem>>,
    pub(crate) waker: Waker,
    /// Limits the rate of hellos that are admitted to a full queue.
    hello_limiter: Arc<Mutex<TokenBucket>>,
}

impl WorkerInbox {
    pub(crate) fn new() -> io::Result<Self> {
        let capacity = MAX_QUEUED_FRAMES
            + usize::from(EXTRA_SLOTS_FOR_SVR_HELLOS)
            + EXTRA_SLOTS_FOR_MIGRATING_SESSIONS;
        Ok(Self {
            queue: Arc::new(ArrayQueue::new(capacity)),
            hello_limiter: Arc::default(),
            waker: Waker::new()?,
        })
    }

    /// Whether the hand-over queue admits `frame`. If the queue is full, the frame is parsed and only SVR hellos are
    /// admitted.
    pub(crate) fn has_capacity(&self, frame: &[u8], now: Instant) -> bool {
        let waiting = self.queue.len();
        waiting < MAX_QUEUED_FRAMES
            || waiting < MAX_QUEUED_FRAMES + usize::from(EXTRA_SLOTS_FOR_SVR_HELLOS)
                && is_peer_bfd_hello(frame)
                && self
                    .hello_limiter
                    .lock()
                    .try_take(SVR_HELLO_RATE_LIMIT, now)
    }
}

#[cfg(test)]
mod tests {
    use types::{Endpoint, FlowKey, MacAddr, Protocol};
    use wire::build::{FrameParts, TcpHeaderSource, rebuild_frame};
    use wire::svr::{METADATA_MAGIC_COOKIE, PORT, TcpSeqAck};

    use super::*;

    /// A datagram to the SVR control port, with the metadata cookie after `front` bytes.
    fn svr_control_frame(front: usize) -> Vec<u8> {
        let end = |last| Endpoint::new([198, 51, 100, last].into(), PORT);
        let remade = FrameParts {
            dst_mac: MacAddr::ZERO,
            src_mac: MacAddr::ZERO,
            key: FlowKey {
                src: end(1),
                dst: end(2),
                protocol: Protocol::UDP,
            },
            tos: 0,
            ttl: 255,
            tcp_header: TcpHeaderSource::Generated(TcpSeqAck::default()),
            data: &[vec![0; front].as_slice(), &METADATA_MAGIC_COOKIE].concat(),
        };
        let mut frame = Vec::new();
        rebuild_frame(&mut frame, &remade).unwrap();
        frame
    }

    #[test]
    fn full_inbox_admits_hellos_at_a_limited_rate_and_reserves_space_for_sessions() {
        let (peer, hello) = (
            WorkerInbox::new().unwrap(),
            svr_control_frame(wire::bfd::PACKET_LEN),
        );
        let fill = |frame: &[u8], intervals: u32| {
            let now = Instant::START + SVR_HELLO_MIN_INTERVAL * intervals;
            let push = || peer.queue.push(InboxItem::Sessions(Vec::new())).ok();
            std::iter::from_fn(|| peer.has_capacity(frame, now).then(push)?).count()
        };
        assert_eq!(fill(&svr_control_frame(0), 0), MAX_QUEUED_FRAMES);
        assert_eq!(fill(&hello, 0), EXTRA_SLOTS_FOR_SVR_HELLOS.into());
        (0..100).for_each(|_| drop(peer.queue.pop()));
        assert_eq!(fill(&hello, 3), 3);
        assert_eq!(fill(&hello, 1_000), 97);
        assert_eq!(
            peer.queue.capacity() - peer.queue.len(),
            EXTRA_SLOTS_FOR_MIGRATING_SESSIONS
        );
    }
}
