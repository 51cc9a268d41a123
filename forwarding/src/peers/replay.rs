//! Refuses old and repeated messages of one peer, without synchronized clocks.
//!
//! The *horizon* is a time on the peer's clock, taken from hellos that prove to be fresh. Older messages are refused, and
//! newer contexts are remembered.

use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration;
use std::collections::BTreeSet;

use parking_lot::Mutex;
use types::Instant;
use wire::svr::SenderId;

/// The maximum age of an accepted message, relative to the peer's latest BFD packet. It exceeds a packet's wait for
/// neighbour resolution.
const MAX_MESSAGE_AGE: Duration = Duration::from_secs(5);
/// The maximum number of session contexts remembered for replay detection. Beyond it, the oldest accepted timestamp
/// advances early.
const MAX_REPLAY_HISTORY_ENTRIES: usize = 1 << 19;

/// Identifies a received SVR session context for replay detection: its timestamp and its session's short ID.
pub(crate) type TimestampAndSessionId = (u64, u64);

/// Detects old and replayed messages of one SVR peer, during one period in the active role. Only BFD packets and
/// session contexts take its lock.
#[derive(Debug)]
pub(crate) struct ReplayGuard {
    created_at: Instant,
    oldest_accepted_timestamp_us: AtomicU64,
    history: Mutex<ReplayHistory>,
}

#[derive(Debug, Default)]
struct ReplayHistory {
    sender: Option<SenderId>,
    contexts: BTreeSet<TimestampAndSessionId>,
}

impl ReplayGuard {
    pub(crate) fn new(horizon_us: u64, now: Instant) -> Self {
        Self {
            created_at: now,
            oldest_accepted_timestamp_us: AtomicU64::new(horizon_us),
            history: Mutex::default(),
        }
    }

    pub(crate) fn oldest_accepted_timestamp_us(&self) -> u64 {
        self.oldest_accepted_timestamp_us.load(Ordering::Relaxed)
    }

    /// Advances the oldest accepted timestamp, after a BFD packet sent at `sent_us` has proved to be fresh by echoing
    /// the random local discriminator.
    pub(crate) fn advance_horizon(&self, sender: SenderId, sent_us: u64, now: Instant) {
        // Another process may have accepted what was sent before this guard existed.
        let age = now.saturating_since(self.created_at).min(MAX_MESSAGE_AGE);
        let horizon_us = sent_us.saturating_sub(u64::try_from(age.as_micros()).unwrap_or_default());
        let mut history = self.history.lock();
        if history.sender.replace(sender) == Some(sender) {
            self.oldest_accepted_timestamp_us
                .fetch_max(horizon_us, Ordering::Relaxed);
        } else {
            self.oldest_accepted_timestamp_us
                .store(horizon_us, Ordering::Relaxed);
        }
        // The margin covers a takeover by a node whose clock is behind.
        let margin_us = MAX_MESSAGE_AGE.as_secs() * 1_000_000;
        let oldest = (horizon_us.saturating_sub(margin_us), 0);
        history.contexts = history.contexts.split_off(&oldest);
    }

    pub(crate) fn has_seen(&self, context: TimestampAndSessionId) -> bool {
        self.history.lock().contexts.contains(&context)
    }

    pub(crate) fn record(&self, context: TimestampAndSessionId) {
        let mut history = self.history.lock();
        history.contexts.insert(context);
        if history.contexts.len() > MAX_REPLAY_HISTORY_ENTRIES
            && let Some((sent_us, _)) = history.contexts.pop_first()
        {
            self.oldest_accepted_timestamp_us
                .fetch_max(sent_us.saturating_add(1), Ordering::Relaxed);
        }
    }
}
