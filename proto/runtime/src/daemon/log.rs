//! Copies a daemon's output to the node's log, at a limited rate.

use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use types::{Rate, TokenBucket};

use crate::{Clock, watch};

/// The lines that one process may log.
const RATE: Rate = Rate::per_second(10, 100);

/// Logs `output` until it ends. `last` receives the line that would explain an exit.
pub(super) async fn forward(
    name: String,
    output: impl AsyncRead + Unpin,
    filter: fn(&str) -> Option<&str>,
    last: watch::Sender<String>,
    clock: Clock,
) {
    let mut lines = BufReader::new(output).split(b'\n');
    let (mut bucket, mut suppressed, mut is_muted) = (TokenBucket::default(), 0_u64, false);
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        let message = filter(&line);
        is_muted |= message.is_none();
        let Some(message) = message.filter(|it| !is_muted && !it.is_empty()) else {
            continue;
        };
        last.send(message.to_owned());
        if bucket.take(RATE, clock.now()) {
            let lines_suppressed = Some(std::mem::take(&mut suppressed)).filter(|it| *it > 0);
            tracing::info!(lines_suppressed, "{name}: {message}");
        } else {
            suppressed += 1;
        }
    }
}
