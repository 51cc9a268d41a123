//! FRR's daemons, with their files and command lines.
//!
//! Ubuntu's AppArmor profiles permit a daemon only `/etc/frr/NAME.conf`, `/etc/frr/frr.conf` and `/run/frr/NAME.pid`.

use core::fmt;
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::path::Path;
use std::time::Duration;

use config::valid::{OspfVersion, RoutingProtocols};
use fib::Origin;
use runtime::daemon::DaemonPolicy;
use tokio::process::Command;

use crate::bfdd_link::DATA_PLANE_SOCKET_NAME;
use crate::namespace::{CONFIG_DIR, DaemonUser, SOCKET_DIR};

pub(crate) const SUPERVISION_POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(30),
    log_filter: sanitize_log_line,
    is_warning: |_| false,
    log_failure: |message, again_in| {
        tracing::warn!(event = "routing-daemon", ?again_in, "{message}");
    },
};

/// The FRR daemons that Tandem runs, in start order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Daemon {
    /// mgmtd, through which staticd is configured since FRR 9, and parts of zebra since FRR 10.
    Mgmt,
    /// zebra, which selects the best routes among those of the other daemons.
    Zebra,
    /// staticd, the daemon for static routes.
    Static,
    /// bfdd, which passes the failures that the node's BFD detects to the OSPF daemons.
    Bfd,
    /// bgpd, the BGP daemon.
    Bgp,
    /// ospfd, the OSPF daemon for IPv4.
    Ospf,
    /// ospf6d, the OSPF daemon for IPv6.
    Ospf6,
    /// pimd, the PIM daemon for IPv4.
    Pim,
}

impl Daemon {
    /// The daemons required to run `protocols`.
    pub fn needed_for(protocols: &RoutingProtocols) -> impl Iterator<Item = Self> {
        let bgp = protocols.bgp.iter().map(|_| Self::Bgp);
        let ospf = protocols.ospf.iter().map(|it| Self::for_ospf(it.version));
        let pim = protocols.pim.iter().map(|_| Self::Pim);
        let always = [Self::Zebra, Self::Static].into_iter();
        let bfd = has_ospf_with_bfd(protocols).then_some(Self::Bfd);
        always.chain(bfd).chain(bgp).chain(ospf).chain(pim)
    }

    pub(crate) const fn for_ospf(version: OspfVersion) -> Self {
        match version {
            OspfVersion::V2 => Self::Ospf,
            OspfVersion::V3 => Self::Ospf6,
        }
    }

    pub(crate) const fn route_origin(self) -> Option<Origin> {
        match self {
            Self::Bgp => Some(Origin::Bgp),
            Self::Ospf | Self::Ospf6 => Some(Origin::Ospf),
            Self::Mgmt | Self::Zebra | Self::Static | Self::Bfd | Self::Pim => None,
        }
    }

    pub(crate) const fn is_needed_by_other_daemons(self) -> bool {
        matches!(self, Self::Mgmt | Self::Zebra | Self::Static)
    }

    /// The file name of the socket that the daemon creates once it accepts clients.
    pub(crate) fn socket_name(self) -> String {
        if self == Self::Zebra {
            "zserv.api".to_owned()
        } else {
            format!("{self}.vty")
        }
    }
}

pub(crate) fn has_ospf_with_bfd(protocols: &RoutingProtocols) -> bool {
    let mut interfaces = protocols.ospf.iter().flat_map(|it| &it.interfaces);
    interfaces.any(|it| it.bfd_interval_and_multiplier.is_some())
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

/// Removes the timestamp and any password from a line of a daemon's output. Returns `None` for the line that starts the
/// daemon's usage text.
fn sanitize_log_line(line: &str) -> Option<&str> {
    // A daemon that rejects an option prints the cause and then its whole usage text.
    if line.starts_with("Invalid options") || line.starts_with("Usage: ") {
        return None;
    }
    let message = line.split_once("] ").map_or(line, |(_, message)| message);
    Some(crate::vty::truncate_at_secret(message).trim())
}

/// Writes `text` to a daemon's configuration file, and returns the command that starts the daemon. Must run on the
/// thread of FRR's namespace.
pub(crate) fn prepare_command(
    daemon: Daemon,
    program: &Path,
    text: &str,
    (user, group): DaemonUser,
    has_mgmtd: bool,
) -> io::Result<Command> {
    if daemon == Daemon::Pim && !Path::new("/proc/self/net/ip_mr_vif").exists() {
        let reason = "the kernel has no multicast routing (CONFIG_IP_MROUTE)";
        return Err(io::Error::other(reason));
    }
    // mgmtd has no -f option, and would take zebra.conf for a part of its own configuration.
    let configuration = if has_mgmtd && daemon == Daemon::Zebra {
        format!("{CONFIG_DIR}/frr.conf")
    } else {
        format!("{CONFIG_DIR}/{daemon}.conf")
    };
    let pid = format!("{SOCKET_DIR}/{daemon}.pid");
    // Remove the files first: another daemon may have created a symbolic link here, and the previous process may still
    // hold its lock.
    for file in [&configuration, &pid] {
        let _may_be_absent = std::fs::remove_file(file);
    }
    let mut options = std::fs::File::options();
    options.write(true).create_new(true).mode(0o640);
    let mut file = options.open(&configuration)?;
    fchown(&file, None, Some(group))?;
    file.write_all(text.as_bytes())?;
    if daemon == Daemon::Mgmt {
        // mgmtd logs two errors for each of these files that is missing. An FRR without mgmtd may have left some.
        for backend in ["zebra", "ripd", "ripngd", "staticd"] {
            let path = format!("{CONFIG_DIR}/{backend}.conf");
            let _may_be_absent = std::fs::remove_file(&path);
            fchown(options.open(path)?, None, Some(group))?;
        }
    }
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
    if daemon == Daemon::Bfd {
        let address = format!("unix:{SOCKET_DIR}/{DATA_PLANE_SOCKET_NAME}");
        command.args(["--dplaneaddr", &address]);
    }
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_filter_keeps_an_option_error_and_rejects_the_usage_text() {
        let cause = "staticd: invalid option -- 'f'";
        assert_eq!(sanitize_log_line(cause), Some(cause));
        assert_eq!(sanitize_log_line("Invalid options."), None);
        assert_eq!(sanitize_log_line("Usage: staticd [OPTION...]"), None);
    }
}
