//! Tests of the supervisor with shell commands. They create no namespaces, which would require root.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing::span;

use super::*;

const TEST_POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(1),
    log_filter: |line| (line != "usage").then_some(line),
    is_warning: |_| false,
    log_failure: |_, _| {},
};

fn new_supervisor() -> Supervisor {
    Supervisor::new("sh".to_owned(), TEST_POLICY, Clock::start())
}

fn start_script(supervisor: &mut Supervisor, script: &str) {
    let mut command = Command::new("sh");
    command.args(["-c", script]);
    supervisor.handle_spawn_result(spawn_with_pipe(command.stdin(Stdio::null())));
}

#[tokio::test]
async fn daemon_exit_is_reported_with_the_last_output_line_that_passed_the_log_filter() {
    let mut daemon = new_supervisor();
    start_script(
        &mut daemon,
        "echo first; echo cause >&2; echo; echo usage; echo more; exit 3",
    );
    assert!(daemon.state().running.is_some() && daemon.next_start_at().is_none());
    daemon.wait_for_exit().await;
    assert!(daemon.reap_if_exited() && !daemon.reap_if_exited());
    let (at, why) = daemon.state().last_failure.clone().unwrap();
    assert_eq!(why, "exited with exit status: 3: cause");
    assert_eq!(daemon.next_start_at(), Some(at + MIN_RESTART_DELAY));
}

#[tokio::test(start_paused = true)]
async fn restart_delay_doubles_and_resets_after_a_long_uptime() {
    let mut daemon = new_supervisor();
    let delay_ms = |daemon: &Supervisor| daemon.clock.time_until(daemon.restart_at).as_millis();
    for expected in [250, 500, 1_000, 1_000] {
        assert!(daemon.is_start_due());
        daemon.handle_spawn_result(Err(io::ErrorKind::NotFound.into()));
        assert_eq!(
            (delay_ms(&daemon), daemon.is_start_due()),
            (expected, false)
        );
        daemon.clock.wait_until(daemon.next_start_at()).await;
    }
    start_script(&mut daemon, "exec sleep 60");
    tokio::time::sleep(Duration::from_secs(2)).await;
    daemon.kill_and_schedule_restart("does not answer".to_owned());
    assert_eq!((delay_ms(&daemon), daemon.state().failure_count), (250, 5));
}

#[tokio::test]
async fn stop_kills_the_process_without_recording_a_failure() {
    let mut daemon = new_supervisor();
    start_script(&mut daemon, "exec sleep 600");
    let (id, _) = daemon.state().running.unwrap();
    daemon.stop();
    assert_eq!(
        (daemon.state().running, daemon.state().failure_count),
        (None, 0)
    );
    let is_alive = || {
        std::fs::read_to_string(format!("/proc/{id}/status")).is_ok_and(|it| !it.contains("zombie"))
    };
    let ended = async {
        while is_alive() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), ended)
        .await
        .unwrap();
}

/// Counts log lines, and the lines that they report as suppressed.
#[derive(Default)]
struct LineCounter {
    logged: AtomicU64,
    suppressed: AtomicU64,
}

impl tracing::Subscriber for LineCounter {
    fn event(&self, event: &tracing::Event<'_>) {
        self.logged.fetch_add(1, Ordering::Relaxed);
        event.record(
            &mut |field: &tracing::field::Field, value: &dyn std::fmt::Debug| {
                if field.name() == "lines_suppressed" {
                    let count = format!("{value:?}").parse().unwrap();
                    self.suppressed.fetch_add(count, Ordering::Relaxed);
                }
            },
        );
    }
    fn enabled(&self, _: &tracing::Metadata<'_>) -> bool {
        true
    }
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[tokio::test(start_paused = true)]
async fn daemon_output_is_rate_limited_and_suppressed_lines_are_counted() {
    use tokio::io::AsyncWriteExt as _;

    let counter = Arc::new(LineCounter::default());
    // With two subscribers, `tracing` does not cache that another test's thread has disabled the log line.
    let _other = tracing::Dispatch::new(LineCounter::default());
    let _default = tracing::subscriber::set_default(Arc::clone(&counter));
    let (mut input, output) = tokio::io::duplex(1 << 16);
    let write = async move {
        input.write_all(&b"line\n".repeat(5_000)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        input.write_all(b"a\nb\n").await.unwrap();
    };
    let (name, last) = (String::new(), watch::Sender::default());
    let forward = log::log_daemon_output(name, output, TEST_POLICY, last, Clock::start());
    tokio::join!(write, forward);
    let counts = [&counter.logged, &counter.suppressed].map(|it| it.load(Ordering::Relaxed));
    assert_eq!(counts, [102, 4_900]);
}
