//! Detects that the servers of a relay agent do not reply.
//!
//! A server may ignore some clients, such as unknown ones. A client that got no reply while another did is therefore
//! not counted until it gets one. Before that, it cannot be told from a failed server.

use std::collections::BTreeSet;

use types::MacAddr;
use wire::dhcp::{Message, MessageType};

/// The number of unanswered DHCPDISCOVER messages, and the time from the first to the last, that make a fault.
const FAULT_DISCOVER_COUNT_AND_SPAN_MS: (u32, u64) = (3, 10_000);
/// How long unanswered messages count after the last one. It exceeds the five minutes for which clients pause.
const UNANSWERED_RETENTION_MS: u64 = 600_000;
/// The maximum size of each set of clients.
const MAX_CLIENTS: usize = 256;

/// The DHCPDISCOVER messages that were relayed since the last reply.
struct UnansweredDiscovers {
    clients: BTreeSet<MacAddr>,
    count: u32,
    first_ms: u64,
    last_ms: u64,
}

/// Compares the requests of one relay agent with the replies of its servers.
#[derive(Default)]
pub(crate) struct ReplyMonitor {
    unanswered: Option<UnansweredDiscovers>,
    ignored_clients: BTreeSet<MacAddr>,
}

impl ReplyMonitor {
    /// Records a relayed request. Only DHCPDISCOVER counts, because a server need not answer the other types.
    pub(crate) fn record_request(&mut self, request: &Message, now_ms: u64) {
        if request.message_type() != Some(MessageType::DISCOVER)
            || self.ignored_clients.contains(&request.chaddr)
        {
            return;
        }
        let unanswered = self.unanswered.get_or_insert_with(|| UnansweredDiscovers {
            clients: BTreeSet::new(),
            count: 0,
            first_ms: now_ms,
            last_ms: now_ms,
        });
        (unanswered.count, unanswered.last_ms) = (unanswered.count.saturating_add(1), now_ms);
        if unanswered.clients.len() < MAX_CLIENTS {
            unanswered.clients.insert(request.chaddr);
        }
    }

    /// Records a server's reply to `client`.
    pub(crate) fn record_reply(&mut self, client: MacAddr) {
        if let Some(unanswered) = self.unanswered.take() {
            if self.ignored_clients.len() + unanswered.clients.len() > MAX_CLIENTS {
                self.ignored_clients.clear();
            }
            self.ignored_clients.extend(unanswered.clients);
        }
        self.ignored_clients.remove(&client);
    }

    /// Discards the unanswered requests if their clients have stopped asking.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.unanswered
            .take_if(|it| now_ms >= it.last_ms + UNANSWERED_RETENTION_MS);
    }

    pub(crate) const fn is_awaiting_reply(&self) -> bool {
        self.unanswered.is_some()
    }

    pub(crate) fn are_servers_silent(&self) -> bool {
        let (count, span_ms) = FAULT_DISCOVER_COUNT_AND_SPAN_MS;
        let unanswered = self.unanswered.as_ref();
        unanswered.is_some_and(|it| it.count >= count && it.last_ms >= it.first_ms + span_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNKNOWN_HOST: MacAddr = MacAddr([2; 6]);
    const KNOWN_HOST: MacAddr = MacAddr([4; 6]);

    /// Relays requests at the given seconds, and returns whether the servers then count as silent.
    fn relay(monitor: &mut ReplyMonitor, kind: MessageType, host: MacAddr, at_s: &[u64]) -> bool {
        for second in at_s {
            monitor.record_request(&Message::new(kind, 1, host), second * 1_000);
        }
        monitor.are_servers_silent()
    }

    fn discover(monitor: &mut ReplyMonitor, host: MacAddr, at_s: &[u64]) -> bool {
        relay(monitor, MessageType::DISCOVER, host, at_s)
    }

    #[test]
    fn repeated_unanswered_discovers_are_a_fault_until_a_reply_or_ten_quiet_minutes() {
        let monitor = &mut ReplyMonitor::default();
        assert!(!discover(monitor, KNOWN_HOST, &[0, 1, 2, 9]));
        assert!(discover(monitor, KNOWN_HOST, &[10]));
        monitor.record_reply(KNOWN_HOST);
        assert!(!monitor.is_awaiting_reply());

        assert!(!discover(monitor, KNOWN_HOST, &[20, 40]));
        assert!(discover(monitor, KNOWN_HOST, &[50]));
        monitor.expire(649_999);
        assert!(monitor.are_servers_silent());
        monitor.expire(650_000);
        assert!(!monitor.is_awaiting_reply());
    }

    #[test]
    fn requests_that_a_working_server_ignores_are_no_fault() {
        let monitor = &mut ReplyMonitor::default();
        for kind in [MessageType::REQUEST, MessageType::RELEASE] {
            assert!(!relay(monitor, kind, KNOWN_HOST, &[0, 10, 20]));
        }
        discover(monitor, UNKNOWN_HOST, &[20]);
        monitor.record_reply(KNOWN_HOST);
        assert!(!discover(monitor, UNKNOWN_HOST, &[30, 40, 50]));
        monitor.record_reply(UNKNOWN_HOST);
        assert!(discover(monitor, UNKNOWN_HOST, &[60, 70, 80]));
    }

    #[test]
    fn forged_client_addresses_use_bounded_memory() {
        let monitor = &mut ReplyMonitor::default();
        for number in 0..2_000_u16 {
            let [high, low] = number.to_be_bytes();
            discover(monitor, MacAddr([2, 0, 0, 0, high, low]), &[0]);
            if number % 500 == 499 {
                monitor.record_reply(KNOWN_HOST);
            }
        }
        assert_eq!(monitor.ignored_clients.len(), MAX_CLIENTS);
    }
}
