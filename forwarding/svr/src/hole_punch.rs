//! NAT hole punching. A restarted router does not know the port of a peer behind NAT, so that peer
//! sends extra hellos as soon as it misses one. An overloaded router uses them too, to get more replies.

use core::time::Duration;

use types::Instant;
use types::bfd::ControlPacket;

/// The time between two hole-punching hellos. On average, a router behind NAT reaches its restarted peer after half of
/// this time.
const HOLE_PUNCH_HELLO_INTERVAL: Duration = Duration::from_millis(20);
/// How much later than its interval a hello may arrive before it counts as missed.
const LATE_HELLO_GRACE_PERIOD: Duration = Duration::from_millis(10);
/// Hole punching stops after this long. By then TCP's retransmission backoff exceeds BFD's interval, and half a
/// megabyte has been sent on a possibly metered link.
const MAX_PUNCH_DURATION: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HolePunch {
    last_hello_sent: Option<ControlPacket>,
    /// When the next extra hello is due, and when hole punching ends.
    schedule: Option<(Instant, Instant)>,
}

impl HolePunch {
    /// Restarts the timer after a hello was received. `interval` is the peer's hello interval, or `None` if this router
    /// is not behind NAT.
    pub(crate) fn on_hello_received(&mut self, interval: Option<Duration>, now: Instant) {
        let due = interval.map(|it| now + it);
        self.schedule = due.map(|due| (due + LATE_HELLO_GRACE_PERIOD, due + MAX_PUNCH_DURATION));
    }

    /// Sends extra hellos from `first` to `last` or until a hello is received, unless some are scheduled already.
    pub(crate) fn schedule_if_idle(&mut self, first: Instant, last: Instant) {
        self.schedule.get_or_insert((first, last));
    }

    pub(crate) const fn on_hello_sent(&mut self, control: ControlPacket) {
        self.last_hello_sent = Some(control);
    }

    /// Stops extra hellos until a restarted BFD session has sent its first packet.
    pub(crate) const fn forget_last_hello(&mut self) {
        self.last_hello_sent = None;
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.schedule.map(|(next, _)| next)
    }

    /// Returns an extra hello if one is due. Its Poll bit is set, so that a peer whose hello was merely lost replies at
    /// once and ends the hole punching.
    pub(crate) fn tick(&mut self, now: Instant) -> Option<ControlPacket> {
        let (_, last) = self.schedule.filter(|(next, _)| *next <= now)?;
        self.schedule = (now < last).then_some((now + HOLE_PUNCH_HELLO_INTERVAL, last));
        self.last_hello_with_poll()
    }

    /// The last BFD packet with its Poll bit set, so that the peer replies at once.
    pub(crate) fn last_hello_with_poll(&self) -> Option<ControlPacket> {
        self.last_hello_sent.map(|control| ControlPacket {
            poll: true,
            answers_poll: false,
            ..control
        })
    }
}
