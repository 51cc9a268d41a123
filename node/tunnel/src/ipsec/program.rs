//! Finds and starts Debian's charon. Its only file contains no configured value.

use std::io;
use std::path::Path;
use std::time::Duration;

use runtime::daemon::DaemonPolicy;
use tokio::process::Command;

use super::kernel::Backend;
use crate::NodeFault;

const CHARON_PATH: &str = "/usr/lib/ipsec/charon";
// Debian's AppArmor profile allows /run/charon.*, and the namespace has its own /run.
const SETTINGS_PATH: &str = "/run/charon.conf";
const PID_PATH: &str = "/run/charon.pid";
pub(super) const SOCKET_PATH: &str = "/run/charon.vici";

pub(super) const POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(10),
    // Each line starts with a thread number and a subsystem, as in `00[DMN] `.
    log_filter: |line| Some(line.split_once("] ").map_or(line, |(_, message)| message)),
    is_warning: |message| message.contains("critical") || message.contains("aborting"),
    log_failure: |failure, delay| tracing::warn!("{failure}; restarting it in {delay:?}"),
};

/// The first missing part of strongSwan that IPsec tunnels need on any kernel.
pub fn missing_program() -> Option<NodeFault> {
    let openssl = "strongSwan's openssl plugin";
    missing_file(CHARON_PATH, "charon", "strongswan-charon")
        .or_else(|| missing_plugin("vici", "strongSwan's vici plugin", "strongswan-swanctl"))
        .or_else(|| missing_plugin("openssl", openssl, "libstrongswan-standard-plugins"))
}

/// The first missing part of strongSwan that `backend` needs.
pub(super) fn missing_for(backend: Backend) -> Option<NodeFault> {
    let libipsec = "strongSwan's kernel-libipsec plugin";
    missing_program().or_else(|| match backend {
        Backend::Xfrm => None,
        Backend::Libipsec => missing_plugin("kernel-libipsec", libipsec, "libcharon-extra-plugins"),
    })
}

fn missing_plugin(name: &str, program: &'static str, package: &'static str) -> Option<NodeFault> {
    let path = format!("/usr/lib/ipsec/plugins/libstrongswan-{name}.so");
    missing_file(&path, program, package)
}

fn missing_file(path: &str, program: &'static str, package: &'static str) -> Option<NodeFault> {
    (!Path::new(path).is_file()).then_some(NodeFault::MissingProgram { program, package })
}

/// Writes charon's settings, and returns its command. Call it only in the tunnel's namespace.
pub(super) fn prepare(backend: Backend) -> io::Result<Command> {
    for path in [PID_PATH, SOCKET_PATH] {
        let _may_not_exist = std::fs::remove_file(path);
    }
    std::fs::write(SETTINGS_PATH, settings(backend))?;
    let mut command = Command::new(CHARON_PATH);
    command.env("STRONGSWAN_CONF", SETTINGS_PATH);
    Ok(command)
}

fn settings(backend: Backend) -> String {
    let libipsec = match backend {
        Backend::Xfrm => "",
        Backend::Libipsec => "kernel-libipsec!",
    };
    format!(
        "charon {{
    load = aesni random nonce x509 constraints pubkey pkcs1 pkcs8 pem openssl xcbc hmac kdf gcm \
        {libipsec} kernel-netlink socket-default! vici!
    # A packet lost at a takeover is repeated soon. A request fails after 18 s.
    retransmit_timeout = 0.25
    retransmit_base = 1.6
    retransmit_limit = 4
    retransmit_tries = 8
    # The data plane expects the peer at its configured address.
    follow_redirects = no
    install_routes = no
    install_virtual_ip = no
    # kernel-libipsec always installs routes. After the main table, they have no effect.
    routing_table_prio = 40000
    filelog {{
        stderr {{
            default = -1
            dmn = 1
            lib = 1
        }}
    }}
    plugins {{
        kernel-libipsec {{
            allow_peer_ts = yes
        }}
        kernel-netlink {{
            roam_events = no
        }}
        vici {{
            socket = unix://{SOCKET_PATH}
        }}
    }}
}}
"
    )
}
