//! Copies a daemon's output to the node's log, at a limited rate.

use std::time::Duration;

use runtime::{Clock, watch};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use types::Instant;

/// Lines that one process may log in each [`WINDOW`].
const LINES: u32 = 100;
const WINDOW: Duration = Duration::from_secs(10);

/// Logs `output` until it ends. `last` receives the line that would explain an exit.
pub(crate) async fn forward(
    name: String,
    output: impl AsyncRead + Unpin,
    last: watch::Sender<String>,
    clock: Clock,
) {
    let mut lines = BufReader::new(output).split(b'\n');
    let (mut limit, mut is_usage) = (RateLimit::default(), false);
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        // A daemon that rejects an option prints the cause and then its whole usage text.
        is_usage |= line.starts_with("Invalid options") || line.starts_with("Usage: ");
        let message = message(&line);
        if is_usage || message.is_empty() {
            continue;
        }
        last.send(message.to_owned());
        match limit.admit(clock.now()) {
            Some(0) => tracing::info!("{name}: {message}"),
            Some(lines_suppressed) => tracing::info!(lines_suppressed, "{name}: {message}"),
            None => {}
        }
    }
}

/// Removes the timestamp and any password.
fn message(line: &str) -> &str {
    let message = line.split_once("] ").map_or(line, |(_, message)| message);
    crate::vty::before_secret(message).trim()
}

#[derive(Default)]
struct RateLimit {
    window_end: Instant,
    remaining: u32,
    suppressed: u64,
}

impl RateLimit {
    /// If a line may be logged, returns the number suppressed since the previous one.
    fn admit(&mut self, now: Instant) -> Option<u64> {
        if now >= self.window_end {
            (self.window_end, self.remaining) = (now + WINDOW, LINES);
        }
        if self.remaining == 0 {
            self.suppressed += 1;
            return None;
        }
        self.remaining -= 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_limited_and_counted() {
        let mut limit = RateLimit::default();
        let logged = (0..5_000).filter_map(|_| limit.admit(Instant::START));
        assert_eq!(logged.count(), 100);
        assert_eq!(limit.admit(Instant::START + WINDOW), Some(4_900));
        assert_eq!(limit.admit(Instant::START + WINDOW), Some(0));
    }

    #[tokio::test]
    async fn the_cause_of_an_exit_precedes_the_usage_text() {
        let output = "staticd: invalid option -- 'f'\nInvalid options.\n\nUsage: staticd [OPTION...]\nReport bugs\n";
        let (sender, last) = watch::channel(String::new());
        forward(
            "staticd".to_owned(),
            output.as_bytes(),
            sender,
            Clock::start(),
        )
        .await;
        assert_eq!(*last.get(), "staticd: invalid option -- 'f'");
    }
}
