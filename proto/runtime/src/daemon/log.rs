//! Copies a daemon's output to the node's log, at a limited rate.

use tokio::io::{AsyncBufReadExt as _, AsyncRead, BufReader};
use types::{Rate, TokenBucket};

use super::DaemonPolicy;
use crate::{Clock, watch};

const LOG_LINE_RATE_LIMIT: Rate = Rate::per_second(10, 100);

/// Logs the lines of a daemon's `output` until it ends. `last` receives the latest line that passes the filter, to
/// explain an exit.
pub(super) async fn log_daemon_output(
    name: String,
    output: impl AsyncRead + Unpin,
    policy: DaemonPolicy,
    last: watch::Sender<String>,
    clock: Clock,
) {
    let mut lines = BufReader::new(output).split(b'\n');
    let (mut bucket, mut suppressed, mut is_muted) = (TokenBucket::default(), 0_u64, false);
    while let Ok(Some(line)) = lines.next_segment().await {
        let line = String::from_utf8_lossy(&line);
        let message = (policy.log_filter)(&line);
        is_muted |= message.is_none();
        let Some(message) = message.filter(|it| !is_muted && !it.is_empty()) else {
            continue;
        };
        last.send(message.to_owned());
        if bucket.try_take(LOG_LINE_RATE_LIMIT, clock.now()) {
            let lines_suppressed = Some(std::mem::take(&mut suppressed)).filter(|it| *it > 0);
            if (policy.is_warning)(message) {
                tracing::warn!(lines_suppressed, "{name}: {message}");
            } else {
                tracing::info!(lines_suppressed, "{name}: {message}");
            }
        } else {
            suppressed += 1;
        }
    }
}
