//! Starts and restarts one FRR daemon.

use core::fmt;
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::Path;
use std::time::Duration;

use config::valid::{OspfVersion, Protocols};
use fib::Origin;
use runtime::{Clock, watch};
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::task::JoinSet;
use types::Instant;

use crate::namespace::{CONFIG_DIR, Namespace, PRIVATE_DIR};
use crate::plan::{Stanza, lines};

/// The initial restart delay. It doubles each time a daemon exits soon after its start.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(250);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(30);

/// A daemon that does not reply to polls for this long is restarted. watchfrr uses the same timeout.
const HANG_TIMEOUT: Duration = Duration::from_secs(90);

/// The FRR daemons that Tandem runs, in start order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Daemon {
    /// Configures staticd from FRR 9, and parts of zebra from FRR 10.
    Mgmt,
    /// Selects the best routes among those of the other daemons.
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
    /// The process ID and start time; `None` while the daemon is not running.
    pub running: Option<(u32, Instant)>,
    /// When the daemon started, or last replied to a poll.
    pub answered_at: Instant,
    /// How often the daemon has exited unexpectedly, or failed to start.
    pub failures: u32,
    /// The time and description of the last failure.
    pub last_failure: Option<(Instant, String)>,
}

impl Daemon {
    /// The daemons required to run `protocols`.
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

    /// The protocol whose routes this daemon provides.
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

/// The supervision state of a configured daemon, whether or not it is running.
#[derive(Default)]
pub(crate) struct SupervisedDaemon {
    pub(crate) state: DaemonState,
    process: Option<Process>,
    /// The earliest time for the next start.
    restart_at: Instant,
    restart_delay: Duration,
}

/// A running daemon process, which is killed on drop.
struct Process {
    child: Child,
    /// The configuration that the process currently has.
    config: Vec<Stanza>,
    last_output: watch::Receiver<String>,
    _log: JoinSet<()>,
}

impl SupervisedDaemon {
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.process.is_none() && now >= self.restart_at
    }

    /// The daemon's current configuration, if it is running.
    pub(crate) fn config_mut(&mut self) -> Option<&mut Vec<Stanza>> {
        self.process.as_mut().map(|process| &mut process.config)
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
                let (output_tx, last_output) = watch::channel(String::new());
                let mut log = JoinSet::new();
                log.spawn(crate::log::forward(
                    daemon.to_string(),
                    output,
                    output_tx,
                    clock,
                ));
                self.state.running = child.id().map(|id| (id, now));
                self.state.answered_at = now;
                self.process = Some(Process {
                    child,
                    config: text.to_vec(),
                    last_output,
                    _log: log,
                });
            }
            Err(error) => self.fail(daemon, format!("cannot be started: {error}"), now),
        }
    }

    /// Checks whether the process has exited since the last call, and records that as a failure.
    pub(crate) fn check_exited(&mut self, daemon: Daemon, now: Instant) -> bool {
        let Some(process) = &mut self.process else {
            return false;
        };
        let Ok(Some(status)) = process.child.try_wait() else {
            return false;
        };
        let why = match status.code() {
            Some(_) => format!("exited with {status}: {}", *process.last_output.get()),
            None => format!("was terminated by {status}"),
        };
        self.fail(daemon, why, now);
        true
    }

    /// Records the result of a poll. Kills the daemon and returns `true` if it has not replied for `HANG_TIMEOUT`.
    pub(crate) fn kill_if_hung(
        &mut self,
        daemon: Daemon,
        has_answered: bool,
        now: Instant,
    ) -> bool {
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

    /// Kills the process, and schedules a restart after a short delay.
    pub(crate) fn kill(&mut self, now: Instant) {
        if self.process.take().is_some() {
            self.state.running = None;
            self.restart_at = now + MIN_RESTART_DELAY;
        }
    }

    fn fail(&mut self, daemon: Daemon, why: String, now: Instant) {
        let lived = self.state.running.take().map(|(_, since)| now - since);
        self.restart_delay = match lived {
            Some(lived) if lived > MAX_RESTART_DELAY => MIN_RESTART_DELAY,
            Some(_) | None => (self.restart_delay * 2).clamp(MIN_RESTART_DELAY, MAX_RESTART_DELAY),
        };
        if self
            .state
            .last_failure
            .as_ref()
            .is_none_or(|(_, last)| lived.is_some() || *last != why)
        {
            tracing::warn!(event = "routing-daemon", again_in = ?self.restart_delay, "{daemon} {why}");
        }
        (self.process, self.restart_at) = (None, now + self.restart_delay);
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
        CONFIG_DIR
    } else {
        PRIVATE_DIR
    };
    let (configuration, pid) = (
        format!("{directory}/{daemon}.conf"),
        format!("{PRIVATE_DIR}/{daemon}.pid"),
    );
    // Remove the files first: another daemon may have created a symbolic link here, and the previous process may still
    // hold its lock.
    for file in [&configuration, &pid] {
        let _may_be_absent = std::fs::remove_file(file);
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
            if let Ok(empty) = options.open(format!("{CONFIG_DIR}/{backend}.conf")) {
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
