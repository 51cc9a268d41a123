//! Polls device state on every link event and periodically.

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use types::Instant;

use crate::socket::{LinkEvents, LinkProbe};

/// The flags are also read this often without an event.
const RECHECK: Duration = Duration::from_millis(100);

/// The kernel's word on links.
#[derive(Debug)]
pub(crate) struct Monitor {
    events: LinkEvents,
    probe: LinkProbe,
    next_check_at: Instant,
}

impl Monitor {
    pub(crate) fn open() -> io::Result<Self> {
        Ok(Self {
            events: LinkEvents::open()?,
            probe: LinkProbe::open()?,
            next_check_at: Instant::START,
        })
    }

    /// Whether the links should be looked at now; empties the event queue.
    pub(crate) fn wants_check(&mut self, buffer: &mut [u8], now: Instant) -> bool {
        let event = self.events.drain(buffer);
        let due = now >= self.next_check_at;
        if event || due {
            self.next_check_at = now + RECHECK;
        }
        event || due
    }

    /// Whether frames can pass through a device that is there.
    pub(crate) fn is_up(&self, device: &str) -> bool {
        self.probe.is_up(device).unwrap_or(false)
    }

    pub(crate) fn readable(&self) -> BorrowedFd<'_> {
        self.events.readable()
    }
}
