//! Flow control towards dnsmasq.
//!
//! dnsmasq's socket drops queries without regard to their sender. The forwarder therefore keeps that queue short, and a
//! backlog stays in the punt queue, which the hosts share fairly. dnsmasq reads in order, so its reaction to one query
//! shows that it has read all earlier ones.

use std::time::Duration;

use types::Instant;

/// The number of unread queries at which the window closes. A socket buffer of the default size holds about 250.
pub(super) const WINDOW_SIZE: u64 = 128;
/// A closed window opens a little after this time without a reaction, because dnsmasq reacts to some queries only later.
const STALL_TIMEOUT: Duration = Duration::from_millis(25);
/// The number of queries that it then admits. A reaction to one of them opens it fully.
const STALL_ALLOWANCE: u64 = 16;

/// Counts the queries that dnsmasq has got and read. A query's position is its number, from 1.
#[derive(Debug, Default)]
pub(super) struct Window {
    sent: u64,
    read: u64,
    /// The last position that a stall has admitted.
    allowed_by_stall: u64,
    last_change_at: Instant,
}

impl Window {
    /// The position of the next query.
    pub(super) const fn next(&self) -> u64 {
        self.sent + 1
    }

    pub(super) const fn record_sent(&mut self, now: Instant) {
        (self.sent, self.last_change_at) = (self.next(), now);
    }

    /// Records that dnsmasq has answered or forwarded the query at `position`.
    pub(super) const fn record_read(&mut self, position: u64, now: Instant) {
        if position > self.read {
            (self.read, self.last_change_at) = (position, now);
        }
    }

    pub(super) fn paused_until(&mut self, now: Instant) -> Option<Instant> {
        let resume_at = self.last_change_at + STALL_TIMEOUT;
        if self.sent < self.allowed_by_stall.max(self.read + WINDOW_SIZE) {
            return None;
        }
        if now >= resume_at {
            self.allowed_by_stall = self.sent + STALL_ALLOWANCE;
            return None;
        }
        Some(resume_at)
    }
}
