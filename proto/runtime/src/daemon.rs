//! Runs external daemons, such as FRR and dnsmasq, in private namespaces.
//!
//! An actor owns a [`Namespace`] and one [`Supervisor`] per daemon. It waits for [`Supervisor::wait_for_exit`] beside its
//! other inputs, and calls [`Supervisor::start`] at [`Supervisor::next_start_at`]. The actor is responsible for health
//! checks and the start order.

mod log;
mod mounts;
mod namespace;
#[cfg(test)]
mod tests;

use std::io;
use std::process::Stdio;
use std::time::Duration;

use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use types::Instant;

pub use self::mounts::mount_tmpfs;
pub use self::namespace::{Namespace, NamespaceError, error_mapper_for_step};
use crate::{Clock, watch};

/// The initial restart delay. It doubles each time a daemon fails soon after its start.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(250);
/// How long to wait for a daemon's remaining output after it exits. A child of the daemon can keep the pipe open.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_millis(50);

/// The restart and logging settings of a supervised daemon.
#[derive(Clone, Copy, Debug)]
pub struct DaemonPolicy {
    /// The longest restart delay. A process that has run for longer resets the delay.
    pub max_restart_delay: Duration,
    /// Returns the part of an output line to log, which may be empty. `None` discards all further output.
    pub log_filter: fn(&str) -> Option<&str>,
    /// Whether a message that passed the filter is logged as a warning.
    pub is_warning: fn(&str) -> bool,
    /// Logs a failure, given its description and the restart delay.
    pub log_failure: fn(&str, Duration),
}

/// The process, health check and failure record of a supervised daemon.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DaemonState {
    /// The process ID and start time; `None` while the daemon is not running.
    pub running: Option<(u32, Instant)>,
    /// When the daemon started, or last answered a health check.
    pub last_health_response_at: Instant,
    /// How often the daemon has exited unexpectedly, or failed to start.
    pub failure_count: u32,
    /// The time and description of the last failure.
    pub last_failure: Option<(Instant, String)>,
}

/// Starts one daemon, logs its output and schedules its restarts. The process is killed on drop.
pub struct Supervisor {
    name: String,
    policy: DaemonPolicy,
    clock: Clock,
    state: DaemonState,
    process: Option<DaemonProcess>,
    restart_at: Instant,
    restart_delay: Duration,
}

struct DaemonProcess {
    child: Child,
    last_output: watch::Receiver<String>,
    log_task: JoinSet<()>,
}

impl Supervisor {
    /// Creates the supervisor of a daemon that is not running yet.
    pub fn new(name: String, policy: DaemonPolicy, clock: Clock) -> Self {
        Self {
            name,
            policy,
            clock,
            state: DaemonState::default(),
            process: None,
            restart_at: Instant::START,
            restart_delay: Duration::ZERO,
        }
    }

    /// The daemon's current process and its failure record.
    pub const fn state(&self) -> &DaemonState {
        &self.state
    }

    /// The earliest time for the next start; `None` while the daemon runs.
    pub fn next_start_at(&self) -> Option<Instant> {
        self.process.is_none().then_some(self.restart_at)
    }

    /// Whether the daemon is stopped and its restart delay has passed.
    pub fn is_start_due(&self) -> bool {
        self.next_start_at()
            .is_some_and(|at| self.clock.now() >= at)
    }

    /// Calls `prepare` in `namespace`, where it may write the daemon's files, and starts the command that it returns.
    /// An error is recorded as a failure.
    pub async fn start(
        &mut self,
        namespace: &Namespace,
        prepare: impl FnOnce() -> io::Result<Command> + Send + 'static,
    ) {
        let spawn = || spawn_with_pipe(prepare()?.stdin(Stdio::null()));
        self.handle_spawn_result(namespace.run(spawn).await);
    }

    /// Starts the command that `prepare` returns in the namespaces of this thread, with the standard input that it has.
    pub fn start_in_own_namespaces(&mut self, prepare: impl FnOnce() -> io::Result<Command>) {
        self.handle_spawn_result(prepare().and_then(|mut it| spawn_with_pipe(&mut it)));
    }

    fn handle_spawn_result(&mut self, spawned: io::Result<(Child, pipe::Receiver)>) {
        let (child, output) = match spawned {
            Ok(spawned) => spawned,
            Err(error) => {
                return self.kill_and_schedule_restart(format!("cannot be started: {error}"));
            }
        };
        let (last, last_output) = watch::channel(String::new());
        let (name, policy) = (self.name.clone(), self.policy);
        let mut log_task = JoinSet::new();
        log_task.spawn(log::log_daemon_output(
            name, output, policy, last, self.clock,
        ));
        let now = self.clock.now();
        self.state.running = child.id().map(|id| (id, now));
        self.state.last_health_response_at = now;
        self.process = Some(DaemonProcess {
            child,
            last_output,
            log_task,
        });
    }

    /// Waits until the daemon's process has exited; call [`Supervisor::reap_if_exited`] next. Never returns if no process is
    /// running. Cancel safe.
    pub async fn wait_for_exit(&mut self) {
        if let Some(process) = &mut self.process
            && process.child.wait().await.is_ok()
        {
            let _may_time_out =
                tokio::time::timeout(OUTPUT_DRAIN_TIMEOUT, process.log_task.join_next()).await;
        } else {
            std::future::pending::<()>().await;
        }
    }

    /// Checks whether the process has exited, and records that as a failure.
    pub fn reap_if_exited(&mut self) -> bool {
        let Some(process) = &mut self.process else {
            return false;
        };
        let Ok(Some(status)) = process.child.try_wait() else {
            return false;
        };
        let why = match status.code() {
            Some(_) => format!("exited with {status}: {}", process.last_output.get()),
            None => format!("was terminated by {status}"),
        };
        self.kill_and_schedule_restart(why);
        true
    }

    /// Records that the daemon has answered a health check.
    pub fn record_health_response(&mut self) {
        self.state.last_health_response_at = self.clock.now();
    }

    /// Kills the daemon's process without recording a failure. The daemon may start again after the minimum restart
    /// delay.
    pub fn stop(&mut self) {
        if self.process.take().is_some() {
            self.state.running = None;
            self.restart_at = self.clock.now() + MIN_RESTART_DELAY;
        }
    }

    /// Kills the process, records a failure and schedules a restart. `why` follows the daemon's name in messages.
    pub fn kill_and_schedule_restart(&mut self, why: String) {
        let (now, max_delay) = (self.clock.now(), self.policy.max_restart_delay);
        let uptime = self.state.running.take().map(|(_, since)| now - since);
        self.restart_delay = if uptime.is_some_and(|it| it > max_delay) {
            MIN_RESTART_DELAY
        } else {
            (self.restart_delay * 2)
                .min(max_delay)
                .max(MIN_RESTART_DELAY)
        };
        // A start that keeps failing for the same reason is logged once.
        let last = self.state.last_failure.as_ref();
        if uptime.is_some() || last.is_none_or(|(_, last)| *last != why) {
            (self.policy.log_failure)(&format!("{} {why}", self.name), self.restart_delay);
        }
        (self.process, self.restart_at) = (None, now + self.restart_delay);
        self.state.failure_count += 1;
        self.state.last_failure = Some((now, why));
    }
}

/// Spawns `command`, and returns the process and one pipe for its standard output and standard error.
fn spawn_with_pipe(command: &mut Command) -> io::Result<(Child, pipe::Receiver)> {
    let (output, input) = io::pipe()?;
    command.stderr(input.try_clone()?).stdout(input);
    let child = command.kill_on_drop(true).spawn()?;
    Ok((child, pipe::Receiver::from_owned_fd(output.into())?))
}
