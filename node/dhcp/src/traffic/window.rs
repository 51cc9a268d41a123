//! Flow control towards dnsmasq.
//!
//! dnsmasq's socket drops queries without regard to their sender. The forwarder therefore keeps that queue short, and a
//! backlog stays in the punt queue, which the hosts share fairly. dnsmasq reads in order, so its reaction to one query
//! shows that it has read all earlier ones.

use std::time::Duration;

use types::Instant;

/// The number of queries that dnsmasq has not read yet at which the forwarder stops passing it more. A socket buffer of
/// the default size holds about 250.
pub(super) const MAX_QUERIES_UNREAD_BY_DNSMASQ: u64 = 128;
/// How long the forwarder pauses for dnsmasq to answer or forward a query, before it passes
/// `QUERIES_ADMITTED_AFTER_STALL` more queries anyway. dnsmasq may have read a query long before it reacts to it.
const DNSMASQ_READ_STALL_TIMEOUT: Duration = Duration::from_millis(25);
/// The number of further queries passed to dnsmasq after `DNSMASQ_READ_STALL_TIMEOUT`. If dnsmasq answers or forwards
/// one of them, all earlier queries count as read.
const QUERIES_ADMITTED_AFTER_STALL: u64 = 16;

/// Flow control towards dnsmasq: counts the queries passed to it and those that it has read. A query's position is its
/// sequence number, starting at 1.
#[derive(Debug, Default)]
pub(super) struct DnsmasqFlowControl {
    sent: u64,
    read: u64,
    /// The highest query position that may be passed to dnsmasq because `DNSMASQ_READ_STALL_TIMEOUT` has expired.
    allowed_by_stall: u64,
    last_change_at: Instant,
}

impl DnsmasqFlowControl {
    pub(super) const fn next_query_number(&self) -> u64 {
        self.sent + 1
    }

    pub(super) const fn record_sent(&mut self, now: Instant) {
        (self.sent, self.last_change_at) = (self.next_query_number(), now);
    }

    /// Records that dnsmasq has answered or forwarded the query at `position`.
    pub(super) const fn record_read_by_dnsmasq(&mut self, position: u64, now: Instant) {
        if position > self.read {
            (self.read, self.last_change_at) = (position, now);
        }
    }

    /// Empties the window, for a dnsmasq that has no unread query.
    pub(super) const fn record_all_read(&mut self) {
        self.read = self.sent;
    }

    pub(super) fn input_paused_until(&mut self, now: Instant) -> Option<Instant> {
        let resume_at = self.last_change_at + DNSMASQ_READ_STALL_TIMEOUT;
        if self.sent
            < self
                .allowed_by_stall
                .max(self.read + MAX_QUERIES_UNREAD_BY_DNSMASQ)
        {
            return None;
        }
        if now >= resume_at {
            self.allowed_by_stall = self.sent + QUERIES_ADMITTED_AFTER_STALL;
            return None;
        }
        Some(resume_at)
    }
}
