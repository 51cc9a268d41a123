//! Creates and removes the WireGuard device, in the kernel or by running `wireguard-go`.

use std::io;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rtnetlink::LinkWireguard;
use runtime::Clock;
use runtime::daemon::{DaemonPolicy, Supervisor};
use tokio::process::Command;
use types::{Instant, Name};

use super::tool::{self, DEVICE};
use crate::links::Links;
use crate::{NodeFault, programs};

const DAEMON: &str = "wireguard-go";
const CONTROL_SOCKET: &str = "/run/wireguard/wg0.sock";
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_POLL_INTERVAL: Duration = Duration::from_millis(10);
const DAEMON_POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(5),
    // The daemon complains about each packet for an absent peer. The status has that information.
    log_filter: |line| Some(if line.contains("peer(") { "" } else { line }),
    is_warning: |_| true,
    log_failure: |failure, delay| tracing::warn!("{failure}; restarting it in {delay:?}"),
};

/// The program that this machine lacks for WireGuard tunnels, if any.
pub(crate) fn missing_program() -> Option<NodeFault> {
    let (program, package) = if programs::find(tool::PROGRAM).is_none() {
        (tool::PROGRAM, "wireguard-tools")
    } else if programs::find(DAEMON).is_none() && !has_kernel_support() {
        (DAEMON, "wireguard-go")
    } else {
        return None;
    };
    Some(NodeFault::MissingProgram { program, package })
}

fn has_kernel_support() -> bool {
    xdp::has_netlink_family(c"wireguard")
}

/// The implementation of one tunnel's device.
pub(super) struct Backend {
    is_kernel: bool,
    daemon: Supervisor,
}

impl Backend {
    pub(super) fn new(tunnel: &Name, clock: Clock) -> Self {
        Self {
            is_kernel: false,
            daemon: Supervisor::new(format!("{DAEMON} of tunnel {tunnel}"), DAEMON_POLICY, clock),
        }
    }

    pub(super) const fn name(&self) -> &'static str {
        if self.is_kernel { "kernel" } else { DAEMON }
    }

    pub(super) const fn is_kernel(&self) -> bool {
        self.is_kernel
    }

    /// When the daemon's restart delay ends.
    pub(super) fn next_start_at(&self) -> Option<Instant> {
        self.daemon.next_start_at()
    }

    /// Creates a device without a key or peers.
    pub(super) async fn start(&mut self, links: &Links) -> io::Result<()> {
        links.delete_device(DEVICE).await?;
        self.is_kernel = links.namespace().run(|| Ok(has_kernel_support())).await?;
        if self.is_kernel {
            return links
                .add_device(DEVICE, LinkWireguard::new(DEVICE).build())
                .await;
        }
        self.daemon.start(links.namespace(), daemon_command).await;
        // `wg` would delete a socket that exists but does not listen yet.
        let listening = async {
            while !links
                .namespace()
                .run(|| Ok(UnixStream::connect(CONTROL_SOCKET).is_ok()))
                .await?
            {
                self.check_running()?;
                tokio::time::sleep(START_POLL_INTERVAL).await;
            }
            Ok(())
        };
        let listening = tokio::time::timeout(START_TIMEOUT, listening).await;
        listening.map_err(|_| io::Error::other(format!("{DAEMON} did not start in time")))?
    }

    /// Removes the device, with all its keys, because of `error`.
    pub(super) async fn stop(&mut self, links: &Links, error: &io::Error) {
        if self.daemon.state().running.is_some() {
            self.daemon
                .kill_and_schedule_restart(format!("failed: {error}"));
        }
        let _repeated_by_start = links.delete_device(DEVICE).await;
    }

    /// Fails if the daemon has exited.
    pub(super) fn check_running(&mut self) -> io::Result<()> {
        self.daemon.reap_if_exited();
        let state = self.daemon.state();
        match &state.last_failure {
            Some((_, why)) if !self.is_kernel && state.running.is_none() => {
                Err(io::Error::other(format!("{DAEMON} {why}")))
            }
            _ => Ok(()),
        }
    }

    /// Waits until the daemon exits. Cancel safe.
    pub(super) async fn wait_for_exit(&mut self) {
        self.daemon.wait_for_exit().await;
    }
}

fn daemon_command() -> io::Result<Command> {
    let _absent_at_first_start = std::fs::remove_file(CONTROL_SOCKET);
    let mut command = Command::new(programs::find(DAEMON).ok_or(io::ErrorKind::NotFound)?);
    command
        .arg(DEVICE)
        .env("WG_PROCESS_FOREGROUND", "1")
        .env("LOG_LEVEL", "error");
    Ok(command)
}
