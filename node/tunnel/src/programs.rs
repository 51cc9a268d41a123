//! Finds the installed VPN programs.

use std::path::PathBuf;

use config::valid::{Tunnel, TunnelProtocol};

use crate::NodeFault;

/// The first program or plugin that `tunnel` needs and this machine lacks.
pub fn missing_program(tunnel: &Tunnel) -> Option<NodeFault> {
    match tunnel.protocol {
        TunnelProtocol::WireGuard(_) => crate::wireguard::missing_program(),
        TunnelProtocol::Ipsec(_) | TunnelProtocol::Ikev2Server(_) => {
            crate::ipsec::missing_program(tunnel)
        }
        TunnelProtocol::OpenVpnServer(_) | TunnelProtocol::OpenVpnClient(_) => {
            crate::openvpn::missing_program()
        }
    }
}

/// The path of the program `name`. The `PATH` of a user other than root lacks the `sbin` directories.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    path.push(":/usr/local/sbin:/usr/sbin:/usr/bin:/sbin");
    std::env::split_paths(&path)
        .map(|directory| directory.join(name))
        .find(|it| it.is_absolute() && it.is_file())
}

/// `text` as one value of strongSwan's or OpenVPN's syntax. Neither takes a line break, which no setting has.
pub(crate) fn quoted(text: &str) -> String {
    format!(
        "\"{}\"",
        text.replace('\\', "\\\\")
            .replace('"', "\\\"")
            .replace(char::is_control, " ")
    )
}
