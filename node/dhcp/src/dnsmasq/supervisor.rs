//! Starts dnsmasq, and starts it again after a failure or a change of its configuration.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use types::Instant;

use super::namespace::Namespace;

/// The pause before a restart doubles within these limits while dnsmasq keeps failing.
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(8);
const START_TIMEOUT: Duration = Duration::from_secs(20);
const CONFIGURATION: &str = "/run/dnsmasq.conf";

/// Keeps one dnsmasq running. `T` is the node's connection to it.
pub(crate) struct Supervisor<T> {
    program: PathBuf,
    pub(super) instance: Option<Instance<T>>,
    /// Why dnsmasq is not running.
    pub(crate) error: Option<String>,
    due: Instant,
    pause: Duration,
}

pub(super) struct Instance<T> {
    child: Child,
    text: String,
    pub(super) namespace: Namespace,
    pub(super) link: T,
}

impl<T> Supervisor<T> {
    pub(crate) fn new(program: PathBuf) -> Self {
        Self {
            program,
            instance: None,
            error: None,
            due: Instant::START,
            pause: Duration::ZERO,
        }
    }

    /// Stops an outdated process. Returns `text` if a new one must be started with it now.
    pub(super) fn due<'a>(&mut self, text: Option<&'a str>, now: Instant) -> Option<&'a str> {
        self.instance.take_if(|it| Some(it.text.as_str()) != text);
        if let Some(Ok(Some(status))) = self.instance.as_mut().map(|it| it.child.try_wait()) {
            self.fail(format!("dnsmasq ended with {status}"), now);
        }
        if text.is_none() {
            self.error = None;
        }
        let text = text.filter(|_| self.instance.is_none() && now >= self.due)?;
        if !self.program.is_file() {
            self.fail(
                format!(
                    "{} is missing: install the package dnsmasq-base",
                    self.program.display()
                ),
                now,
            );
            return None;
        }
        Some(text)
    }

    pub(super) async fn start(
        &mut self,
        prepared: io::Result<(Namespace, T)>,
        text: &str,
        now: Instant,
    ) {
        match launch(prepared, self.program.clone(), text).await {
            Ok(instance) => (self.instance, self.error) = (Some(instance), None),
            Err(error) => self.fail(format!("cannot start dnsmasq: {error}"), now),
        }
    }

    /// Kills dnsmasq and schedules a restart.
    pub(super) fn fail(&mut self, error: String, now: Instant) {
        let was_stable = now.saturating_since(self.due) > MAX_PAUSE;
        self.pause = if was_stable {
            MIN_PAUSE
        } else {
            (self.pause * 2).clamp(MIN_PAUSE, MAX_PAUSE)
        };
        if self.error.as_ref() != Some(&error) {
            tracing::warn!("{error}");
        }
        (self.instance, self.error, self.due) = (None, Some(error), now + self.pause);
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
    let mut last = String::from("no output");
    while !last.contains("started, version") {
        let bytes = tokio::time::timeout(START_TIMEOUT, lines.next_segment()).await??;
        last = String::from_utf8_lossy(&bytes.ok_or_else(|| io::Error::other(last))?).into_owned();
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
