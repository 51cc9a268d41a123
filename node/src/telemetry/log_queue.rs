//! Writes the log from a thread of its own. Standard error blocks when it leads to a hung disk, also through the
//! journal, and every thread that logs would block with it.

use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

/// Further lines are dropped, and their number is logged when the output works again.
const MAX_QUEUED_LINES: usize = 4_096;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const THREAD_STACK_BYTES: usize = 128 << 10;

static QUEUE: LazyLock<Option<LogQueue>> = LazyLock::new(|| LogQueue::start(io::stderr()).ok());

enum Job {
    Write(Vec<u8>),
    Confirm(SyncSender<()>),
}

struct LogQueue {
    jobs: SyncSender<Job>,
    dropped_lines: Arc<AtomicU64>,
}

impl LogQueue {
    fn start(mut output: impl Write + Send + 'static) -> io::Result<Self> {
        let (jobs, queue) = mpsc::sync_channel(MAX_QUEUED_LINES);
        let dropped_lines = Arc::new(AtomicU64::new(0));
        let dropped = Arc::clone(&dropped_lines);
        let thread = std::thread::Builder::new().name("log".to_owned());
        let _detached = thread.stack_size(THREAD_STACK_BYTES).spawn(move || {
            for job in queue {
                match job {
                    Job::Write(line) => drop(output.write_all(&line)),
                    Job::Confirm(reply) => drop(reply.try_send(()).ok()),
                }
                let count = dropped.swap(0, Ordering::Relaxed);
                if count > 0 {
                    let _lost = writeln!(
                        output,
                        "{count} log lines were dropped: the output was blocked"
                    );
                }
            }
        })?;
        Ok(Self {
            jobs,
            dropped_lines,
        })
    }

    fn push(&self, line: &[u8]) {
        if self.jobs.try_send(Job::Write(line.to_vec())).is_err() {
            self.dropped_lines.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn flush(&self) {
        let (reply, confirmed) = mpsc::sync_channel(1);
        if self.jobs.try_send(Job::Confirm(reply)).is_ok() {
            let _blocked = confirmed.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

/// The log's output. Each write must be a whole line.
pub(super) struct LineWriter;

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match &*QUEUE {
            Some(queue) => queue.push(line),
            None => io::stderr().write_all(line)?,
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Starts the thread. Call it from the main thread, whose namespaces and scheduling the new one inherits.
pub(super) fn start() -> fn() -> LineWriter {
    LazyLock::force(&QUEUE);
    || LineWriter
}

/// Waits briefly for the queued lines to be written, before the process ends.
pub(crate) fn flush() {
    if let Some(queue) = &*QUEUE {
        queue.flush();
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn blocked_output_delays_no_caller_and_every_line_is_written_or_counted() {
        const LINES: usize = MAX_QUEUED_LINES * 3;
        let (mut reader, pipe) = io::pipe().unwrap();
        let queue = LogQueue::start(pipe).unwrap();
        let line = format!("{}\n", "x".repeat(200));
        for _ in 0..LINES {
            queue.push(line.as_bytes());
        }
        drop(queue);
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        let count = |it: &str| it.split(' ').next().unwrap().parse().unwrap_or(1_usize);
        assert!(text.contains("were dropped"));
        assert_eq!(text.lines().map(count).sum::<usize>(), LINES);
    }
}
