//! The hand-over queue between workers, and its admission rules under load.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use crossbeam_queue::ArrayQueue;
use parking_lot::Mutex;
use session::table::Moving;
use types::{Giid, Instant};
use wire::svr::is_hello;

use crate::io::waker::Waker;
use crate::state::limiter::Limiter;
use crate::state::outbox::QueuedFrame;

/// Frames that may wait for a worker; further ones are dropped as `queue-full`.
const HAND_OVERS: usize = 4096;
/// Room beyond it for hellos of peers: load is to take no path down.
const HELLOS: u16 = 256;
/// Between two that get it, in the long run: else forged ones would keep all other frames out.
const BETWEEN_HELLOS: Duration = Duration::from_micros(500);
/// And for sessions that move, which are never dropped.
const SESSIONS: usize = 256;

/// What one worker gives another, in order.
pub(crate) enum HandOver {
    /// A frame for the other one's shard, with its ingress: during a commit, the two workers number interfaces differently.
    Frame(Giid, QueuedFrame),
    /// A frame that came in by that interface's link on the other node, or by its twin.
    Carried(Giid, QueuedFrame),
    /// Sessions that belong to the other one's shard.
    Sessions(Vec<Moving>),
}

/// The hand-over queue and waker of a worker.
#[derive(Clone)]
pub(crate) struct WorkerInbox {
    pub(crate) queue: Arc<ArrayQueue<HandOver>>,
    pub(crate) waker: Waker,
    /// Of those that come when the queue is full.
    hellos: Arc<Mutex<Limiter>>,
}

impl WorkerInbox {
    /// The way to a worker that is to come.
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            queue: Arc::new(ArrayQueue::new(HAND_OVERS + usize::from(HELLOS) + SESSIONS)),
            hellos: Arc::new(Mutex::new(Limiter::new(BETWEEN_HELLOS, HELLOS.into()))),
            waker: Waker::new()?,
        })
    }

    /// For one more frame, which is looked at only when that matters.
    pub(crate) fn has_room(&self, frame: &[u8], now: Instant) -> bool {
        let waiting = self.queue.len();
        waiting < HAND_OVERS
            || waiting < HAND_OVERS + usize::from(HELLOS)
                && is_hello(frame)
                && self.hellos.lock().allows(now)
    }
}

#[cfg(test)]
mod tests {
    use types::{Endpoint, FlowKey, MacAddr, Protocol};
    use wire::build::{Remade, Segment, remake};
    use wire::svr::{COOKIE, Numbers, PORT};

    use super::*;

    /// To the peers' port, with metadata behind so many bytes.
    fn datagram(front: usize) -> Vec<u8> {
        let end = |last| Endpoint::new([198, 51, 100, last].into(), PORT);
        let remade = Remade {
            dst_mac: MacAddr::ZERO,
            src_mac: MacAddr::ZERO,
            key: FlowKey {
                src: end(1),
                dst: end(2),
                protocol: Protocol::UDP,
            },
            tos: 0,
            ttl: 255,
            segment: Segment::Own(Numbers::default()),
            data: &[vec![0; front].as_slice(), &COOKIE].concat(),
        };
        let mut frame = Vec::new();
        remake(&mut frame, &remade).unwrap();
        frame
    }

    #[test]
    fn a_full_queue_takes_hellos_at_a_pace_and_keeps_room_for_sessions() {
        let (peer, hello) = (WorkerInbox::new().unwrap(), datagram(wire::bfd::LEN));
        let fill = |frame: &[u8], turns: u32| {
            let now = Instant::START + BETWEEN_HELLOS * turns;
            let push = || peer.queue.push(HandOver::Sessions(Vec::new())).ok();
            std::iter::from_fn(|| peer.has_room(frame, now).then(push)?).count()
        };
        assert_eq!(fill(&datagram(0), 0), HAND_OVERS);
        assert_eq!(fill(&hello, 0), HELLOS.into());
        (0..100).for_each(|_| drop(peer.queue.pop()));
        assert_eq!(fill(&hello, 3), 3);
        assert_eq!(fill(&hello, 1_000), 97);
        assert_eq!(peer.queue.capacity() - peer.queue.len(), SESSIONS);
    }
}
