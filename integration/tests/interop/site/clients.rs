//! Runs each client in a loop on its host, and records when it succeeded.

pub(super) mod datagram;
pub(super) mod dhcp;
pub(super) mod tcp;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Result;
use integration::wait;
use lab::host::Host;
use parking_lot::Mutex;

use super::timeline::{note, since};

/// The timeline omits shorter outages.
const NOTABLE: Duration = Duration::from_secs(1);
/// The longest pause after a failed attempt.
const RETRY: Duration = Duration::from_millis(500);

/// An answer that no fault excuses, such as corrupt data. It fails the run at once.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct WrongAnswer(String);

pub(crate) struct Client {
    pause: Duration,
    attempt: Box<dyn FnMut() -> Result<()> + Send>,
    /// A client of one long connection opens another only when this flag is set.
    pub(super) reconnect: Option<Arc<AtomicBool>>,
}

/// The start and end of an attempt.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Span {
    pub(super) start: Duration,
    pub(super) end: Duration,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    pub(super) success: Span,
    /// The last attempt and its error, if it failed.
    pub(super) failure: Option<(Span, String)>,
    /// The longest time between two successes.
    pub(super) longest_gap: Duration,
    pub(super) wrong_answer: Option<String>,
    is_noted_down: bool,
}

impl Client {
    /// `attempt` uses the service once, and gives up within a few seconds.
    fn new(pause: Duration, attempt: impl FnMut() -> Result<()> + Send + 'static) -> Self {
        Self {
            pause,
            attempt: Box::new(attempt),
            reconnect: None,
        }
    }

    /// Runs until the record is dropped. The client's sockets and child processes belong to `host`.
    pub(super) fn start(mut self, name: String, host: &Host) -> Result<Arc<Mutex<Record>>> {
        let record = Arc::new(Mutex::new(Record::default()));
        record.lock().success.end = wait::now();
        let shared = Arc::downgrade(&record);
        host.thread("client", move || {
            loop {
                let start = wait::now();
                let outcome = (self.attempt)();
                let pause = if outcome.is_ok() {
                    self.pause
                } else {
                    self.pause.min(RETRY)
                };
                match shared.upgrade() {
                    Some(record) => record.lock().add(&name, start, outcome),
                    None => return,
                }
                std::thread::sleep(pause);
            }
        })?;
        Ok(record)
    }
}

impl Record {
    fn add(&mut self, name: &str, start: Duration, outcome: Result<()>) {
        let (span, gap) = (
            Span {
                start,
                end: wait::now(),
            },
            since(self.success.end),
        );
        if let Err(error) = outcome {
            if gap > NOTABLE && !std::mem::replace(&mut self.is_noted_down, true) {
                note(format!("    down: {name}: {error:#}"));
            }
            if error.is::<WrongAnswer>() {
                self.wrong_answer = Some(error.to_string());
            }
            self.failure = Some((span, format!("{error:#}")));
        } else {
            if std::mem::take(&mut self.is_noted_down) {
                note(format!("    up: {name}, after {gap:.1?}"));
            }
            (self.success, self.failure) = (span, None);
            self.longest_gap = self.longest_gap.max(gap);
        }
    }
}
