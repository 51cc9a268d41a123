//! Detects replays of the peer's signed advertisements and conflict probes.
//!
//! Each message has a unique time on its sender's clock, in nanoseconds of Unix time. The nodes' clocks need not agree.

use std::collections::BTreeSet;

/// How much older than the newest message another one may be. Messages of several links arrive in any order.
const WINDOW_NS: u64 = 1_000_000_000;

/// The times of the messages that this node has sent and accepted.
#[derive(Debug, Default)]
pub struct ReplayWindow {
    last_sent: u64,
    /// The peer's time up to which all messages are refused.
    floor: u64,
    /// The times of the accepted messages above `floor`.
    accepted: BTreeSet<u64>,
    /// The peer's time and the local time of the last accepted message or heartbeat.
    last_accepted: (u64, u64),
}

impl ReplayWindow {
    /// The time and the echo for a message that is sent at the local time `now_ns`.
    pub fn next_stamps(&mut self, now_ns: u64) -> (u64, u64) {
        self.last_sent = now_ns.max(self.last_sent.saturating_add(1));
        (self.last_sent, self.last_accepted.0)
    }

    /// Whether a message with the time `sent` is new. A peer that has restarted with an earlier date proves it by an
    /// `echo` of something that this node sent after the last message that it accepted.
    pub fn accept(&mut self, sent: u64, echo: u64, now_ns: u64) -> bool {
        let is_proven = self.last_accepted.1 < echo && echo <= now_ns.max(self.last_sent);
        if (sent <= self.floor && !is_proven) || self.accepted.contains(&sent) {
            return false;
        }
        self.advance_to(sent, now_ns);
        self.accepted.insert(sent);
        true
    }

    /// Moves the window to the peer's time `sent`, which is known to be current.
    pub fn advance_to(&mut self, sent: u64, now_ns: u64) {
        if sent <= self.floor {
            (self.floor, self.accepted) = (0, BTreeSet::new());
        }
        self.floor = self.floor.max(sent.saturating_sub(WINDOW_NS));
        while self.accepted.first().is_some_and(|it| *it <= self.floor) {
            self.accepted.pop_first();
        }
        self.last_accepted = (sent, now_ns.max(self.last_sent));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    #[test]
    fn message_is_accepted_once_and_not_after_a_much_newer_one_or_a_heartbeat() {
        let mut window = ReplayWindow::default();
        for sent in [100 * SECOND, 100 * SECOND - 5, 102 * SECOND] {
            assert!(window.accept(sent, 0, 1));
            assert!(!window.accept(sent, 0, 1));
        }
        assert!(!window.accept(100 * SECOND, 0, 1));
        window.advance_to(200 * SECOND, 2);
        assert!(!window.accept(150 * SECOND, 0, 3));
    }

    #[test]
    fn peer_whose_date_was_set_back_is_accepted_after_it_echoes_a_new_message() {
        let mut window = ReplayWindow::default();
        let (old, _) = window.next_stamps(5);
        assert!(window.accept(100 * SECOND, old, 10));
        assert!(!window.accept(7 * SECOND, old, 20));
        assert!(!window.accept(7 * SECOND, 999, 20));
        let (new, echo) = window.next_stamps(30);
        assert_eq!(echo, 100 * SECOND);
        assert!(window.accept(8 * SECOND, new, 40));
        assert!(window.accept(9 * SECOND, 0, 50));
    }
}
