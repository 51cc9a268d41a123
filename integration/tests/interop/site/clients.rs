//! Runs each client in a loop on its host, and records when it succeeded.

pub(super) mod datagram;
pub(super) mod dhcp;
pub(super) mod dns;
pub(super) mod network_boot;
pub(super) mod tcp;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Result;
use integration::wait;
use lab::host::Host;
use parking_lot::Mutex;

use super::timeline::{elapsed_since, log_event};

/// The shortest outage of a client that is written to the test's timeline.
const MIN_LOGGED_OUTAGE: Duration = Duration::from_secs(1);
/// The longest pause before a client retries a failed attempt.
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

/// The error for a reply that no injected fault can explain, such as corrupt data. It fails the run at once.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct InvalidReplyError(pub(super) String);

pub(crate) struct Client {
    attempt_interval: Duration,
    attempt: Box<dyn FnMut() -> Result<()> + Send>,
    /// For a client with one long-lived connection, a flag that permits it to open a new connection.
    pub(super) may_reconnect: Option<Arc<AtomicBool>>,
}

/// The start and end time of one attempt by a client to use its service.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AttemptTimeRange {
    pub(super) start: Duration,
    pub(super) end: Duration,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ClientResults {
    pub(super) last_success: AttemptTimeRange,
    /// The time and error of the client's latest attempt, if that failed.
    pub(super) last_failure: Option<(AttemptTimeRange, String)>,
    /// The longest time between two successful attempts of the client.
    pub(super) longest_gap_between_successes: Duration,
    pub(super) invalid_reply_error: Option<String>,
    is_outage_logged: bool,
}

impl Client {
    /// Creates a client that calls `attempt` after each `pause`. An attempt uses the service once, and gives up within
    /// a few seconds.
    pub(super) fn new(
        attempt_interval: Duration,
        attempt: impl FnMut() -> Result<()> + Send + 'static,
    ) -> Self {
        Self {
            attempt_interval,
            attempt: Box::new(attempt),
            may_reconnect: None,
        }
    }

    /// Runs the client in a thread on `host` until the returned record of its attempts is dropped.
    pub(super) fn start(mut self, name: String, host: &Host) -> Result<Arc<Mutex<ClientResults>>> {
        let record = Arc::new(Mutex::new(ClientResults::default()));
        record.lock().last_success.end = wait::monotonic_now();
        let shared = Arc::downgrade(&record);
        host.spawn_thread("client", move || {
            loop {
                let start = wait::monotonic_now();
                let outcome = (self.attempt)();
                let pause = if outcome.is_ok() {
                    self.attempt_interval
                } else {
                    self.attempt_interval.min(MAX_RETRY_DELAY)
                };
                match shared.upgrade() {
                    Some(record) => record.lock().record_attempt(&name, start, outcome),
                    None => return,
                }
                std::thread::sleep(pause);
            }
        })?;
        Ok(record)
    }
}

impl ClientResults {
    fn record_attempt(&mut self, name: &str, start: Duration, outcome: Result<()>) {
        let (span, gap) = (
            AttemptTimeRange {
                start,
                end: wait::monotonic_now(),
            },
            elapsed_since(self.last_success.end),
        );
        if let Err(error) = outcome {
            if gap > MIN_LOGGED_OUTAGE && !std::mem::replace(&mut self.is_outage_logged, true) {
                log_event(format!("    down: {name}: {error:#}"));
            }
            if error.is::<InvalidReplyError>() {
                self.invalid_reply_error = Some(error.to_string());
            }
            self.last_failure = Some((span, format!("{error:#}")));
        } else {
            if std::mem::take(&mut self.is_outage_logged) {
                log_event(format!("    up: {name}, after {gap:.1?}"));
            }
            (self.last_success, self.last_failure) = (span, None);
            self.longest_gap_between_successes = self.longest_gap_between_successes.max(gap);
        }
    }
}
