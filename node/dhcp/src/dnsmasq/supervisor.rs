//! Starts dnsmasq, and starts it again after a failure or a change of its configuration.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use runtime::Clock;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use super::health::{Failure, Health};
use super::namespace::Namespace;

/// A process is hung after this many waits for an answer. A stall of the node uses up only one.
pub(super) const MAX_WAITS: u32 = 16;
pub(super) const WAIT: Duration = Duration::from_millis(250);
const CONFIGURATION: &str = "/run/dnsmasq.conf";

/// Keeps one dnsmasq running. `T` is the node's connection to it.
pub(crate) struct Supervisor<T> {
    program: PathBuf,
    pub(super) instance: Option<Instance<T>>,
    health: Health,
    clock: Clock,
}

pub(super) struct Instance<T> {
    child: Child,
    text: String,
    pub(super) namespace: Namespace,
    pub(super) link: T,
}

impl<T> Supervisor<T> {
    pub(crate) fn new(program: PathBuf, clock: Clock) -> Self {
        Self {
            program,
            instance: None,
            health: Health::default(),
            clock,
        }
    }

    pub(crate) fn is_running(&self) -> bool {
        self.instance.is_some()
    }

    /// Why this node cannot provide the service. A single restart is no fault.
    pub(crate) fn fault(&self) -> Option<String> {
        self.health.fault.clone()
    }

    /// Stops an outdated process. Returns `text` if a new one must be started with it now.
    pub(super) fn due<'a>(&mut self, text: Option<&'a str>) -> Option<&'a str> {
        self.instance.take_if(|it| Some(it.text.as_str()) != text);
        self.reap();
        if text.is_none() {
            self.health = Health::default();
        }
        let text =
            text.filter(|_| self.instance.is_none() && self.clock.now() >= self.health.restart_at)?;
        if !self.program.is_file() {
            let program = self.program.display();
            self.fail(
                Failure::Missing,
                format!("{program} is missing: install the package dnsmasq-base"),
            );
            return None;
        }
        Some(text)
    }

    /// Records the exit of the process, if it has ended.
    pub(super) fn reap(&mut self) {
        if let Some(Ok(Some(status))) = self.instance.as_mut().map(|it| it.child.try_wait()) {
            self.fail(Failure::Exited, format!("dnsmasq ended with {status}"));
        }
    }

    pub(super) async fn start(&mut self, prepared: io::Result<(Namespace, T)>, text: &str) {
        match launch(prepared, self.program.clone(), text).await {
            Ok(instance) => self.instance = Some(instance),
            Err(error) => self.fail(
                Failure::Unresponsive,
                format!("cannot start dnsmasq: {error}"),
            ),
        }
    }

    pub(super) fn answered(&mut self) {
        self.health.answered(self.clock.now());
    }

    /// Kills a process that has not answered in [`MAX_WAITS`] waits.
    pub(super) fn timed_out(&mut self) {
        if self.is_running() {
            self.fail(Failure::Unresponsive, "dnsmasq does not answer".to_owned());
        }
    }

    /// Kills dnsmasq and schedules a restart.
    pub(super) fn fail(&mut self, failure: Failure, error: String) {
        if self.health.fault.as_ref() != Some(&error) {
            tracing::warn!("{error}");
        }
        self.instance = None;
        self.health.failed(failure, error, self.clock.now());
    }
}

/// Returns once dnsmasq has opened its sockets.
async fn launch<T>(
    prepared: io::Result<(Namespace, T)>,
    program: PathBuf,
    text: &str,
) -> io::Result<Instance<T>> {
    let (mut namespace, link) = prepared?;
    let file = text.to_owned();
    let mut child = namespace.run(move || spawn(&program, &file)).await?;
    let mut lines =
        BufReader::new(child.stderr.take().ok_or(io::ErrorKind::BrokenPipe)?).split(b'\n');
    let (mut last, mut waits) = (String::from("no output"), 0..MAX_WAITS);
    while !last.contains("started, version") {
        // Cancel safe: `lines` keeps a partial line.
        let Ok(bytes) = tokio::time::timeout(WAIT, lines.next_segment()).await else {
            waits.next().ok_or(io::ErrorKind::TimedOut)?;
            continue;
        };
        last = String::from_utf8_lossy(&bytes?.ok_or_else(|| io::Error::other(last))?).into_owned();
    }
    namespace.tasks.spawn(async move {
        while let Ok(Some(bytes)) = lines.next_segment().await {
            tracing::debug!("{}", String::from_utf8_lossy(&bytes));
        }
    });
    Ok(Instance {
        child,
        text: text.to_owned(),
        namespace,
        link,
    })
}

fn spawn(program: &Path, text: &str) -> io::Result<Child> {
    std::fs::write(CONFIGURATION, text)?;
    let mut command = Command::new(program);
    command.arg(format!("--conf-file={CONFIGURATION}"));
    command.args([
        "--keep-in-foreground",
        "--log-facility=-",
        "--pid-file=",
        "--no-resolv",
        "--no-hosts",
    ]);
    // dnsmasq changes to the user nobody, which an unprivileged user namespace does not have.
    if std::fs::read("/proc/self/setgroups").is_ok_and(|it| it.starts_with(b"deny")) {
        command.args(["--user=root", "--group="]);
    }
    command
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
}
