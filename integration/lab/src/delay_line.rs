//! A link with delay and random loss, for kernels without netem.
//!
//! A relay thread copies frames between two veth pairs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use socket2::Socket;

use crate::host::Host;
use crate::link::DirectLink;
use crate::sys;
use crate::traffic::pattern::splitmix64_next;
use crate::traffic::{stamped, unix_nanos};

/// The interval at which the relay sends the frames that are due. It adds up to this much to the delay.
const RELAY_INTERVAL: Duration = Duration::from_millis(5);
/// The number of frames that one direction holds. It drops further ones, like a full queue on a router.
const MAX_QUEUED_FRAMES: usize = 10_000;
const MAX_FRAME_BYTES: usize = 2_048;

/// What a [`DelayLine`] does to the frames in each direction.
#[derive(Clone, Copy, Debug, Default)]
pub struct Impairment {
    /// The one-way delay.
    pub delay: Duration,
    /// The probability that a frame is lost.
    pub loss_percent: u8,
}

/// A link between two hosts that delays and drops frames. It passes no frame after it is dropped.
#[derive(Debug)]
pub struct DelayLine {
    _relay_host: Host,
    _running: Arc<()>,
}

impl DelayLine {
    /// Connects two hosts, and gives each a device with the name beside it. The names must differ. `seed` selects the
    /// lost frames.
    pub fn between(ends: [(&Host, &str); 2], impairment: Impairment, seed: u64) -> Result<Self> {
        let relay_host = Host::new("delay-line")?;
        relay_host.set_sysctl("ipv6.conf.default.disable_ipv6", "1")?;
        let [one, other] = ends.map(|(host, device)| {
            DirectLink::between(host, &relay_host, device)?;
            let socket = relay_host.run(|| sys::open_frame_receiver(device))??;
            socket.set_nonblocking(true)?;
            stamped::enable_timestamps(&socket)?;
            sys::enlarge_receive_buffer(&socket)?;
            anyhow::Ok(socket)
        });
        let (one, other, running) = (one?, other?, Arc::new(()));
        let owner = Arc::downgrade(&running);
        std::thread::spawn(move || {
            sys::set_realtime_priority();
            let [mut forward, mut reverse] = [seed, !seed].map(|random_state| DelayQueue {
                impairment,
                random_state,
                frames: VecDeque::new(),
            });
            while owner.strong_count() > 0 {
                forward.relay(&one, &other);
                reverse.relay(&other, &one);
                std::thread::sleep(RELAY_INTERVAL);
            }
        });
        Ok(Self {
            _relay_host: relay_host,
            _running: running,
        })
    }
}

/// One direction of a [`DelayLine`].
struct DelayQueue {
    impairment: Impairment,
    random_state: u64,
    /// The frames in transit, each with its arrival time in Unix nanoseconds.
    frames: VecDeque<(u64, Vec<u8>)>,
}

impl DelayQueue {
    /// Queues the frames that have arrived on `from`, and sends those that are due on `to`.
    fn relay(&mut self, from: &Socket, to: &Socket) {
        let mut buffer = [0; MAX_FRAME_BYTES];
        while let Ok((length, arrival_ns)) = stamped::receive_with_timestamp(from, &mut buffer) {
            self.push(buffer.get(..length).unwrap_or_default(), arrival_ns);
        }
        let now_ns = unix_nanos();
        while let Some(frame) = self.pop_due(now_ns) {
            let _lost_as_on_a_wire = to.send(&frame);
        }
    }

    fn push(&mut self, frame: &[u8], arrival_ns: u64) {
        let is_lost =
            splitmix64_next(&mut self.random_state) % 100 < self.impairment.loss_percent.into();
        if !is_lost && self.frames.len() < MAX_QUEUED_FRAMES {
            self.frames.push_back((arrival_ns, frame.to_vec()));
        }
    }

    fn pop_due(&mut self, now_ns: u64) -> Option<Vec<u8>> {
        let (arrival_ns, _) = self.frames.front()?;
        if Duration::from_nanos(now_ns.saturating_sub(*arrival_ns)) < self.impairment.delay {
            return None;
        }
        self.frames.pop_front().map(|(_, frame)| frame)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_leave_in_order_after_the_delay_and_one_percent_is_lost() {
        let mut queue = DelayQueue {
            impairment: Impairment {
                delay: Duration::from_millis(30),
                loss_percent: 1,
            },
            random_state: 1,
            frames: VecDeque::new(),
        };
        for number in 0..10_000_u16 {
            queue.push(&number.to_be_bytes(), 5);
        }
        assert_eq!(queue.pop_due(30_000_004), None);
        let frames: Vec<_> = std::iter::from_fn(|| queue.pop_due(30_000_005)).collect();
        assert!(frames.is_sorted());
        assert!((9_850..9_950).contains(&frames.len()), "{}", frames.len());
    }
}
