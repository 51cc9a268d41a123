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
    /// The indexes of the devices that have moved to another switch port, until the driver takes them.
    pub(crate) moved_devices: Vec<u32>,
}

impl LinkMonitor {
    pub(crate) fn open() -> io::Result<Self> {
        Ok(Self {
            events: LinkEvents::open()?,
            probe: LinkStateQuery::open()?,
            next_check_at: Instant::START,
            moved_devices: Vec::new(),
        })
    }

    /// Drains the netlink events if there may be any, and returns whether the link states should be read now.
    pub(crate) fn is_link_state_check_due(
        &mut self,
        has_input: bool,
        buffer: &mut [u8],
        now: Instant,
    ) -> bool {
        let take = |event: &[u8]| self.moved_devices.extend(moved_device(event));
        let event = has_input && self.events.drain(buffer, take);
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

/// The index of the device whose link `event` asks for announcements. Linux sends one when a bond changes its active member, and
/// when a virtual machine has migrated.
fn moved_device(event: &[u8]) -> Option<u32> {
    const INDEX_OFFSET: usize = 20;
    /// The combined length of `struct nlmsghdr` and `struct ifinfomsg`.
    const HEADERS_LEN: usize = 32;
    const IFLA_EVENT: u16 = 44;
    const IFLA_EVENT_NOTIFY_PEERS: u32 = 4;
    let mut attributes = event.get(HEADERS_LEN..)?;
    loop {
        let (&[a, b, c, d], value) = attributes.split_first_chunk()?;
        if u16::from_ne_bytes([c, d]) == IFLA_EVENT {
            let index = u32::from_ne_bytes(*event.get(INDEX_OFFSET..)?.first_chunk()?);
            let is_request = value.starts_with(&IFLA_EVENT_NOTIFY_PEERS.to_ne_bytes());
            return is_request.then_some(index);
        }
        let length = usize::from(u16::from_ne_bytes([a, b])).max(4);
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_to_notify_peers_counts_as_a_move() {
        let attribute = |kind: u16, value: &[u8]| {
            let length = u16::try_from(4 + value.len()).unwrap();
            let mut bytes = [&length.to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
            bytes.resize(bytes.len().next_multiple_of(4), 0);
            bytes
        };
        let name = attribute(libc::IFLA_IFNAME, b"bond0\0");
        let plain = [&[0; 20][..], &7_u32.to_ne_bytes(), &[0; 8], &name].concat();
        assert_eq!(moved_device(&plain), None);
        for (kind, expected) in [(2_u32, None), (4, Some(7))] {
            let event = [
                plain.clone(),
                attribute(libc::IFLA_EVENT, &kind.to_ne_bytes()),
            ];
            assert_eq!(moved_device(&event.concat()), expected);
        }
    }
}
