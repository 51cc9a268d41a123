//! NAT hole punching. A restarted router does not know the port of a peer behind NAT, so that peer
//! sends extra hellos as soon as it misses one.

use core::time::Duration;

use types::Instant;
use types::bfd::Control;

/// Between two knocks: half of it is what the NAT adds to a recovery on average.
const INTERVAL: Duration = Duration::from_millis(20);
/// A hello is not missed for coming so much later than its interval.
const SLACK: Duration = Duration::from_millis(10);
/// After so long an outage TCP waits for longer than BFD does, and a metered line has paid for half a megabyte.
const MAX_DURATION: Duration = Duration::from_mins(1);

/// The hole-punching state of one path.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HolePunch {
    /// Our last hello.
    said: Option<Control>,
    /// The next one, and the last.
    due: Option<(Instant, Instant)>,
}

impl HolePunch {
    /// A hello has come. `interval` is that of the peer's hellos, if the peer could not find us by itself.
    pub(crate) fn heard(&mut self, interval: Option<Duration>, now: Instant) {
        self.due = interval.map(|it| (now + it + SLACK, now + it + MAX_DURATION));
    }

    pub(crate) const fn said(&mut self, control: Control) {
        self.said = Some(control);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.due.map(|(next, _)| next)
    }

    /// The hello that is due. It polls, so that a peer whose own was merely lost ends the knocking at once.
    pub(crate) fn tick(&mut self, now: Instant) -> Option<Control> {
        let (_, last) = self.due.filter(|(next, _)| *next <= now)?;
        self.due = (now < last).then_some((now + INTERVAL, last));
        self.said.map(|said| Control {
            poll: true,
            answers_poll: false,
            ..said
        })
    }
}
