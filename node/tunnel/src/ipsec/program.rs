//! Finds and starts Debian's charon. Its only file contains no configured value but the RADIUS secret.

use std::io;
use std::path::Path;
use std::time::Duration;

use config::valid::{Radius, Tunnel};
use runtime::daemon::DaemonPolicy;
use tokio::process::Command;

use super::kernel::Backend;
use crate::NodeFault;
use crate::programs::quoted;
use crate::radius::FIRST_RELAY_PORT;

const CHARON_PATH: &str = "/usr/lib/ipsec/charon";
// Debian's AppArmor profile allows /run/charon.*, and the namespace has its own /run.
const SETTINGS_PATH: &str = "/run/charon.conf";
const PID_PATH: &str = "/run/charon.pid";
pub(super) const SOCKET_PATH: &str = "/run/charon.vici";

/// The file, description and Debian package of each plugin that does not come with charon.
const PLUGINS: [(&str, &str, &str); 2] = [
    ("vici", "strongSwan's vici plugin", "strongswan-swanctl"),
    (
        "openssl",
        "strongSwan's openssl plugin",
        "libstrongswan-standard-plugins",
    ),
];
const SERVER_PLUGINS: [(&str, &str, &str); 2] = [
    (
        "eap-identity",
        "strongSwan's eap-identity plugin",
        "libcharon-extra-plugins",
    ),
    (
        "eap-mschapv2",
        "strongSwan's eap-mschapv2 plugin",
        "libcharon-extauth-plugins",
    ),
];

pub(super) const POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(10),
    // Each line starts with a thread number and a subsystem, as in `00[DMN] `.
    log_filter: |line| Some(line.split_once("] ").map_or(line, |(_, message)| message)),
    is_warning: |message| message.contains("critical") || message.contains("aborting"),
    log_failure: |failure, delay| tracing::warn!("{failure}; restarting it in {delay:?}"),
};

/// The first missing part of strongSwan that `tunnel` needs on any kernel.
pub(crate) fn missing_program(tunnel: &Tunnel) -> Option<NodeFault> {
    let needed = PLUGINS.iter().chain(
        SERVER_PLUGINS
            .iter()
            .filter(|_| tunnel.remote_access().is_some()),
    );
    missing_file(CHARON_PATH, "charon", "strongswan-charon").or_else(|| {
        needed
            .into_iter()
            .find_map(|&(name, program, package)| missing_plugin(name, program, package))
    })
}

/// The first missing part of strongSwan that `tunnel` needs with `backend`.
pub(super) fn missing_for(tunnel: &Tunnel, backend: Backend) -> Option<NodeFault> {
    let libipsec = "strongSwan's kernel-libipsec plugin";
    missing_program(tunnel).or_else(|| match backend {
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
pub(super) fn prepare(settings: &str) -> io::Result<Command> {
    for path in [PID_PATH, SOCKET_PATH] {
        let _may_not_exist = std::fs::remove_file(path);
    }
    std::fs::write(SETTINGS_PATH, settings)?;
    let mut command = Command::new(CHARON_PATH);
    command.env("STRONGSWAN_CONF", SETTINGS_PATH);
    Ok(command)
}

/// The content of charon's file.
pub(super) fn settings(tunnel: &Tunnel, backend: Backend) -> String {
    let access = tunnel.remote_access();
    let radius = access
        .and_then(|it| it.radius.as_ref())
        .map_or_default(|it| radius_settings(tunnel, it));
    let (server_plugins, server) = access.map_or(("", ""), |_| {
        (
            "revocation eap-identity eap-mschapv2 eap-radius",
            SERVER_SETTINGS,
        )
    });
    let libipsec = match backend {
        Backend::Xfrm => "",
        Backend::Libipsec => "kernel-libipsec!",
    };
    format!(
        "charon {{
    load = aesni random nonce x509 constraints pubkey pkcs1 pkcs8 pem openssl xcbc hmac kdf gcm \
        {server_plugins} {libipsec} kernel-netlink socket-default! vici!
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
{server}{radius}"
    )
}

const SERVER_SETTINGS: &str = "charon {
    # A common name matches whatever else a subject has.
    rdn_matching = relaxed
    # A login that waits for RADIUS holds a thread. These remain for the other users.
    threads = 48
    processor {
        priority_threads {
            high = 2
            medium = 6
        }
    }
    # Many users can be behind one NAT, and all connect at once after a takeover.
    block_threshold = 64
    half_open_timeout = 60
    ikesa_table_size = 256
    ikesa_table_segments = 8
}
";

fn radius_settings(tunnel: &Tunnel, radius: &Radius) -> String {
    let (secret, name) = (quoted(&radius.secret.0), quoted(tunnel.name.as_str()));
    let servers = (0..).zip(&radius.servers).map(|(position, _)| {
        let (port, preference) = (FIRST_RELAY_PORT + position, 100 - 20 * position);
        // The last retransmission ends with `LOGIN_TIMEOUT`.
        format!(
            "s{position} {{\naddress = 127.0.0.1\nauth_port = {port}\npreference = {preference}\nsecret = {secret}\n\
             nas_identifier = {name}\nsockets = 40\nretransmit_timeout = 15\nretransmit_base = 1\nretransmit_tries = 3\n}}\n"
        )
    });
    let servers = servers.collect::<Vec<_>>().concat();
    format!("charon {{\nplugins {{\neap-radius {{\nservers {{\n{servers}}}\n}}\n}}\n}}\n")
}
