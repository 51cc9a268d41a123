//! Starts and restarts one FRR daemon.

use core::fmt;
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::Path;
use std::time::Duration;

use config::valid::{OspfVersion, Protocols};
use fib::Origin;
use runtime::Clock;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::task::JoinSet;
use types::Instant;

use crate::namespace::{CONFIGURATION, Namespace, PRIVATE};
use crate::plan::{Stanza, lines};

/// The restart delay. It doubles each time a daemon exits soon after its start.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// A daemon that is silent for this long is restarted. watchfrr uses the same timeout.
const HANG_TIMEOUT: Duration = Duration::from_secs(90);

/// The daemons that are used, in the order in which they start.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Daemon {
    /// Configures staticd from FRR 9, and parts of zebra from FRR 10.
    Mgmt,
    /// Selects among the routes of the others.
    Zebra,
    /// Static routes.
    Static,
    /// BFD.
    Bfd,
    /// BGP.
    Bgp,
    /// OSPF for IPv4.
    Ospf,
    /// OSPF for IPv6.
    Ospf6,
    /// PIM for IPv4.
    Pim,
}

/// The state of a daemon.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DaemonState {
    /// Its process and since when it runs; `None` while it does not.
    pub running: Option<(u32, Instant)>,
    /// When it started, or last answered a poll.
    pub answered_at: Instant,
    /// How often it has ended by itself, or could not be started.
    pub failures: u32,
    /// When that was last, and what is known of it.
    pub last_failure: Option<(Instant, String)>,
}

impl Daemon {
    /// Those without which `protocols` are not spoken.
    pub fn needed_for(protocols: &Protocols) -> impl Iterator<Item = Self> {
        let bgp = protocols.bgp.iter().map(|_| Self::Bgp);
        let ospf = protocols.ospf.iter().map(|ospf| Self::of(ospf.version));
        [Self::Zebra, Self::Static]
            .into_iter()
            .chain(bgp)
            .chain(ospf)
            .chain(protocols.pim.iter().map(|_| Self::Pim))
    }

    pub(crate) const fn of(version: OspfVersion) -> Self {
        match version {
            OspfVersion::V2 => Self::Ospf,
            OspfVersion::V3 => Self::Ospf6,
        }
    }

    /// The protocol whose routes go when it does.
    pub(crate) const fn origin(self) -> Option<Origin> {
        match self {
            Self::Bgp => Some(Origin::Bgp),
            Self::Ospf | Self::Ospf6 => Some(Origin::Ospf),
            Self::Mgmt | Self::Zebra | Self::Static | Self::Bfd | Self::Pim => None,
        }
    }

    /// Whether the daemons that start later depend on this one.
    pub(crate) const fn is_essential(self) -> bool {
        matches!(self, Self::Mgmt | Self::Zebra | Self::Static)
    }

    /// The socket that the daemon creates once it accepts clients.
    pub(crate) fn socket(self) -> String {
        if self == Self::Zebra {
            "zserv.api".to_owned()
        } else {
            format!("{self}.vty")
        }
    }
}

impl fmt::Display for Daemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Mgmt => "mgmtd",
            Self::Zebra => "zebra",
            Self::Static => "staticd",
            Self::Bfd => "bfdd",
            Self::Bgp => "bgpd",
            Self::Ospf => "ospfd",
            Self::Ospf6 => "ospf6d",
            Self::Pim => "pimd",
        })
    }
}

/// A daemon that is wanted, whether it runs or not.
#[derive(Default)]
pub(crate) struct Supervised {
    pub(crate) state: DaemonState,
    process: Option<Process>,
    /// Not before then.
    due: Instant,
    pause: Duration,
}

/// Killed when it is dropped.
struct Process {
    child: Child,
    /// What it has been told.
    text: Vec<Stanza>,
    last_words: watch::Receiver<String>,
    _log: JoinSet<()>,
}

impl Supervised {
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.process.is_none() && now >= self.due
    }

    /// What it has been told, if it runs.
    pub(crate) fn text(&mut self) -> Option<&mut Vec<Stanza>> {
        self.process.as_mut().map(|process| &mut process.text)
    }

    pub(crate) async fn start(
        &mut self,
        (namespace, programs): (&Namespace, &Path),
        (daemon, text): (Daemon, &[Stanza]),
        has_mgmtd: bool,
        clock: Clock,
    ) {
        let now = clock.now();
        let (program, user) = (programs.join(daemon.to_string()), namespace.user);
        let file = lines(text).join("\n") + "\n";
        match namespace
            .run(move || spawn(daemon, &program, &file, user, has_mgmtd))
            .await
        {
            Ok((child, output)) => {
                let (words, last_words) = watch::channel(String::new());
                let mut log = JoinSet::new();
                log.spawn(crate::log::forward(
                    daemon.to_string(),
                    output,
                    words,
                    clock,
                ));
                self.state.running = child.id().map(|id| (id, now));
                self.state.answered_at = now;
                self.process = Some(Process {
                    child,
                    text: text.to_vec(),
                    last_words,
                    _log: log,
                });
            }
            Err(error) => self.fail(daemon, format!("cannot be started: {error}"), now),
        }
    }

    /// Whether it has ended since this was asked last.
    pub(crate) fn has_ended(&mut self, daemon: Daemon, now: Instant) -> bool {
        let Some(process) = &mut self.process else {
            return false;
        };
        let Ok(Some(status)) = process.child.try_wait() else {
            return false;
        };
        let why = match status.code() {
            Some(_) => format!("exited with {status}: {}", *process.last_words.borrow()),
            None => format!("was terminated by {status}"),
        };
        self.fail(daemon, why, now);
        true
    }

    /// It was asked, and `has_answered` or not. Whether it hangs, and has been killed for it.
    pub(crate) fn hangs(&mut self, daemon: Daemon, has_answered: bool, now: Instant) -> bool {
        if has_answered {
            self.state.answered_at = now;
        }
        let hangs = self.process.is_some() && now - self.state.answered_at > HANG_TIMEOUT;
        if hangs {
            self.fail(
                daemon,
                format!("has not answered for {HANG_TIMEOUT:?}"),
                now,
            );
        }
        hangs
    }

    /// Kills it; it is started again when that has been done.
    pub(crate) fn kill(&mut self, now: Instant) {
        if self.process.take().is_some() {
            self.state.running = None;
            self.due = now + FIRST_PAUSE;
        }
    }

    fn fail(&mut self, daemon: Daemon, why: String, now: Instant) {
        let lived = self.state.running.take().map(|(_, since)| now - since);
        self.pause = match lived {
            Some(lived) if lived > LONGEST_PAUSE => FIRST_PAUSE,
            Some(_) | None => (self.pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE),
        };
        if self
            .state
            .last_failure
            .as_ref()
            .is_none_or(|(_, last)| lived.is_some() || *last != why)
        {
            tracing::warn!(event = "routing-daemon", again_in = ?self.pause, "{daemon} {why}");
        }
        (self.process, self.due) = (None, now + self.pause);
        self.state.failures += 1;
        self.state.last_failure = Some((now, why));
    }
}

fn check_multicast_routing() -> io::Result<()> {
    if Path::new("/proc/self/net/ip_mr_vif").exists() {
        return Ok(());
    }
    Err(io::Error::other(
        "the kernel has no multicast routing (CONFIG_IP_MROUTE)",
    ))
}

/// Starts a daemon from the namespace thread. Returns the process and its output.
fn spawn(
    daemon: Daemon,
    program: &Path,
    text: &str,
    (user, group): (&str, u32),
    has_mgmtd: bool,
) -> io::Result<(Child, pipe::Receiver)> {
    if daemon == Daemon::Pim {
        check_multicast_routing()?;
    }
    // mgmtd has no -f option. It would also read the files of zebra and staticd if they were beside its own.
    let directory = if daemon == Daemon::Mgmt {
        CONFIGURATION
    } else {
        PRIVATE
    };
    let (configuration, pid) = (
        format!("{directory}/{daemon}.conf"),
        format!("{PRIVATE}/{daemon}.pid"),
    );
    // Another daemon may have created a symbolic link here, and the previous process may still hold its lock.
    for file in [&configuration, &pid] {
        let _there_or_not = std::fs::remove_file(file);
    }
    let mut options = std::fs::File::options();
    let mut file = options
        .write(true)
        .create_new(true)
        .mode(0o640)
        .open(&configuration)?;
    fchown(&file, None, Some(group))?;
    file.write_all(text.as_bytes())?;
    if daemon == Daemon::Mgmt {
        // mgmtd logs two errors for each of these files that is missing.
        for backend in ["zebra", "ripd", "ripngd", "staticd"] {
            if let Ok(empty) = options.open(format!("{CONFIGURATION}/{backend}.conf")) {
                fchown(&empty, None, Some(group))?;
            }
        }
    }
    let (output, input) = io::pipe()?;
    let mut command = Command::new(program);
    command.args(["-u", user, "-g", user, "-i", &pid]);
    if !(has_mgmtd && matches!(daemon, Daemon::Mgmt | Daemon::Static)) {
        command.args(["-f", &configuration]);
    }
    // Port 0 disables the vty on TCP.
    command.args(["-P", "0", "--log", "stdout", "--log-level", "informational"]);
    if daemon == Daemon::Zebra {
        // The netlink buffer must hold the notifications for a full table.
        command.args(["-M", "dplane_fpm_nl", "-s", "90000000"]);
    }
    command
        .stdin(std::process::Stdio::null())
        .stderr(input.try_clone()?)
        .stdout(input);
    let child = command.kill_on_drop(true).spawn()?;
    Ok((child, pipe::Receiver::from_owned_fd(output.into())?))
}
