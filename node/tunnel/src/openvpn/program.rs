//! Writes OpenVPN's configuration, and starts it. It never configures its device, routes or resolvers.

use std::io;
use std::time::Duration;

use config::valid::{Der, OpenVpnClient, OpenVpnServer, OpenVpnTransport, Tunnel, TunnelProtocol};
use ipnet::IpNet;
use runtime::daemon::DaemonPolicy;
use tokio::process::Command;

use crate::NodeFault;
use crate::programs::{self, quoted};
use crate::roster::MAX_UNLISTED_USERS;

pub(super) const PROGRAM: &str = "openvpn";
pub(super) const DEVICE: &str = "tun0";
pub(super) const SOCKET_PATH: &str = "/run/openvpn.sock";
const SETTINGS_PATH: &str = "/run/openvpn.conf";
const LOGIN_PATH: &str = "/run/openvpn.login";

/// Parts of the messages that follow from the options here, or list what a client supports.
const IGNORED_MESSAGES: [&str; 5] = [
    "peer info: ",
    "--cipher is not set",
    "--keepalive option is missing",
    "[PUSH-OPTIONS]",
    "DCO version",
];

pub(super) const POLICY: DaemonPolicy = DaemonPolicy {
    max_restart_delay: Duration::from_secs(10),
    log_filter: |line| {
        Some(if IGNORED_MESSAGES.iter().any(|it| line.contains(it)) {
            ""
        } else {
            line
        })
    },
    is_warning: |message| message.contains("Options error") || message.contains("fatal error"),
    log_failure: |failure, delay| tracing::warn!("{failure}; restarting it in {delay:?}"),
};

pub(crate) fn missing_program() -> Option<NodeFault> {
    programs::find(PROGRAM)
        .is_none()
        .then_some(NodeFault::MissingProgram {
            program: PROGRAM,
            package: PROGRAM,
        })
}

/// The content of the daemon's files. They have no users, so that a change of users keeps the other connections.
#[derive(Clone, Default, Eq, PartialEq)]
pub(super) struct Files {
    settings: String,
    login: String,
}

impl Files {
    pub(super) fn of(tunnel: &Tunnel) -> Self {
        let (role, login) = match &tunnel.protocol {
            TunnelProtocol::OpenVpnServer(server) => (server_options(server), None),
            TunnelProtocol::OpenVpnClient(client) => (
                client_options(client),
                client.user_name.as_ref().zip(client.password.as_ref()),
            ),
            TunnelProtocol::WireGuard(_)
            | TunnelProtocol::Ipsec(_)
            | TunnelProtocol::Ikev2Server(_) => return Self::default(),
        };
        Self {
            // With data channel offload, the packets would not pass a TUN device.
            settings: format!(
                "dev {DEVICE}\ntun-mtu {}\ndisable-dco\nifconfig-noexec\nroute-noexec\npersist-tun\ntmp-dir /run\n\
                 suppress-timestamps\nverb 1\nmute-replay-warnings\nreplay-window 1024\n\
                 management {SOCKET_PATH} unix\nmanagement-hold\n{}\n",
                tunnel.mtu,
                role.join("\n")
            ),
            login: login.map_or_default(|(name, password)| format!("{name}\n{}\n", password.0)),
        }
    }

    /// Writes the files, and returns the daemon's command. Call it only in the tunnel's namespace.
    pub(super) fn prepare(&self) -> io::Result<Command> {
        let _may_not_exist = std::fs::remove_file(SOCKET_PATH);
        std::fs::write(SETTINGS_PATH, &self.settings)?;
        std::fs::write(LOGIN_PATH, &self.login)?;
        let mut command = Command::new(programs::find(PROGRAM).ok_or(io::ErrorKind::NotFound)?);
        command.args(["--config", SETTINGS_PATH]);
        Ok(command)
    }
}

fn certificates<'a>(tag: &str, all: impl IntoIterator<Item = &'a Der>) -> String {
    format!(
        "<{tag}>\n{}</{tag}>",
        all.into_iter()
            .map(|it| it.to_pem("CERTIFICATE"))
            .collect::<String>()
    )
}

fn private_key(key: &Der) -> String {
    format!("<key>\n{}</key>", key.to_key_pem())
}

fn server_options(server: &OpenVpnServer) -> Vec<String> {
    let (access, silence) = (&server.access, server.reconnect_timeout.as_secs());
    let protocol = match server.common.transport {
        OpenVpnTransport::Udp => "udp6",
        OpenVpnTransport::Tcp => "tcp6-server\ntcp-nodelay",
    };
    let mut lines = vec![
        format!("mode server\ntls-server\ndh none\nproto {protocol}\nlport {}", server.common.listen_port),
        "topology subnet\npush \"topology subnet\"\nmanagement-client-auth\nauth-user-pass-optional\ncompress migrate".to_owned(),
        // All users connect at once after a takeover.
        format!("max-clients {0}\nconnect-freq-initial {0} 10", 3 * MAX_UNLISTED_USERS),
        format!("ping {}\nping-restart 120\npush \"ping 10\"\npush \"ping-restart {silence}\"", (silence / 3).max(1)),
        server.common.cipher_options(true),
        certificates("cert", [&access.certificate].into_iter().chain(&access.issuers)),
        private_key(&access.private_key),
    ];
    if access.authorities.is_empty() {
        lines.push("verify-client-cert none\nusername-as-common-name".to_owned());
        lines.push(certificates("ca", [&access.certificate]));
    } else {
        lines.push(certificates("ca", &access.authorities));
    }
    lines.extend(access.own_addresses.iter().map(|own| match own {
        IpNet::V4(own) => format!(
            "ifconfig {0} {1}\npush \"route-gateway {0}\"",
            own.addr(),
            own.netmask()
        ),
        IpNet::V6(own) => format!("ifconfig-ipv6 {own} {}", own.network()),
    }));
    lines
}

fn client_options(client: &OpenVpnClient) -> Vec<String> {
    let protocol = match client.common.transport {
        OpenVpnTransport::Udp => "udp",
        OpenVpnTransport::Tcp => "tcp-client\nsocket-flags TCP_NODELAY",
    };
    let mut lines = vec![
        // The node replaces the address before each attempt.
        format!(
            "client\nproto {protocol}\nremote 192.0.2.1\nmanagement-query-remote\nlport {}\nbind",
            client.common.listen_port
        ),
        "route-nopull\nauth-retry nointeract\nconnect-timeout 5\nhand-window 20\nkeepalive 5 30"
            .to_owned(),
        client.common.cipher_options(false),
        certificates("ca", &client.authorities),
        client.remote_id.as_ref().map_or_else(
            || "remote-cert-tls server".to_owned(),
            |it| format!("verify-x509-name {} name", quoted(it)),
        ),
    ];
    lines.extend(
        client
            .certificate
            .iter()
            .map(|it| certificates("cert", [it])),
    );
    lines.extend(client.private_key.iter().map(private_key));
    lines.extend(
        client
            .user_name
            .iter()
            .map(|_| format!("auth-user-pass {LOGIN_PATH}")),
    );
    lines
}
