//! Polls device state on every link event and periodically.

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use types::Instant;

use crate::socket::{LinkEvents, LinkStateQuery};

/// The interval at which device flags are read even without a link event.
const LINK_STATE_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct LinkMonitor {
    events: LinkEvents,
    probe: LinkStateQuery,
    next_check_at: Instant,
}

impl LinkMonitor {
    pub(crate) fn open() -> io::Result<Self> {
        Ok(Self {
            events: LinkEvents::open()?,
            probe: LinkStateQuery::open()?,
            next_check_at: Instant::START,
        })
    }

    /// Drains the netlink events if there may be any, and returns whether the link states should be read now.
    pub(crate) fn is_link_state_check_due(
        &mut self,
        has_input: bool,
        buffer: &mut [u8],
        now: Instant,
    ) -> bool {
        let event = has_input && self.events.drain(buffer);
        let due = now >= self.next_check_at;
        if event || due {
            self.next_check_at = now + LINK_STATE_POLL_INTERVAL;
        }
        event || due
    }

    /// Whether `device` is up and running; `false` if it does not exist.
    pub(crate) fn is_up(&self, device: &str) -> bool {
        self.probe.is_up(device).unwrap_or(false)
    }

    pub(crate) fn poll_fd(&self) -> BorrowedFd<'_> {
        self.events.poll_fd()
    }
}
