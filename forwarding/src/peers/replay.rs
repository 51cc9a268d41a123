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

/// How far the horizon lies behind the latest hello. It exceeds a packet's wait for a neighbour.
const MAX_AGE: Duration = Duration::from_secs(5);
/// Beyond this many contexts, the horizon advances early.
const CAPACITY: usize = 1 << 19;

/// A context's timestamp and the short ID of its session.
pub(crate) type ContextId = (u64, u64);

/// The replay state of one peer for one period in the active role. Only hellos and contexts take its lock.
#[derive(Debug)]
pub(crate) struct ReplayGuard {
    since: Instant,
    horizon_us: AtomicU64,
    history: Mutex<History>,
}

#[derive(Debug, Default)]
struct History {
    speaker: Option<SenderId>,
    contexts: BTreeSet<ContextId>,
}

impl ReplayGuard {
    pub(crate) fn new(horizon_us: u64, now: Instant) -> Self {
        Self {
            since: now,
            horizon_us: AtomicU64::new(horizon_us),
            history: Mutex::default(),
        }
    }

    pub(crate) fn horizon_us(&self) -> u64 {
        self.horizon_us.load(Ordering::Relaxed)
    }

    /// Follows a hello that has echoed our random BFD discriminator.
    pub(crate) fn advance(&self, speaker: SenderId, sent_us: u64, now: Instant) {
        // Another process may have accepted what was sent before this guard existed.
        let age = now.saturating_since(self.since).min(MAX_AGE);
        let horizon_us = sent_us.saturating_sub(u64::try_from(age.as_micros()).unwrap_or_default());
        let mut history = self.history.lock();
        if history.speaker.replace(speaker) == Some(speaker) {
            self.horizon_us.fetch_max(horizon_us, Ordering::Relaxed);
        } else {
            self.horizon_us.store(horizon_us, Ordering::Relaxed);
        }
        // The margin covers a takeover by a node whose clock is behind.
        let margin_us = MAX_AGE.as_secs() * 1_000_000;
        history.contexts = history
            .contexts
            .split_off(&(horizon_us.saturating_sub(margin_us), 0));
    }

    pub(crate) fn has_seen(&self, context: ContextId) -> bool {
        self.history.lock().contexts.contains(&context)
    }

    pub(crate) fn record(&self, context: ContextId) {
        let mut history = self.history.lock();
        history.contexts.insert(context);
        if history.contexts.len() > CAPACITY
            && let Some((sent_us, _)) = history.contexts.pop_first()
        {
            self.horizon_us
                .fetch_max(sent_us.saturating_add(1), Ordering::Relaxed);
        }
    }
}
