//! The users of IKEv2 and OpenVPN servers, and the options that both ends of OpenVPN need.

use data_encoding::{BASE64, HEXLOWER};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::{ControlChannelKeyMode, Der, OpenVpn, RemoteAccess, VpnUser};

const PEM_LINE_CHARS: usize = 64;
const STATIC_KEY_LINE_CHARS: usize = 32;

impl RemoteAccess {
    /// The entry of the user called `name`.
    pub fn user(&self, name: &str) -> Option<&VpnUser> {
        self.users
            .iter()
            .find(|it| it.name.as_str().eq_ignore_ascii_case(name))
    }

    /// The networks that the device of `user`, or of an unlisted one, sends through the tunnel.
    pub fn routes_for(&self, user: Option<&VpnUser>) -> Vec<IpNet> {
        let named: &[IpNet] = match user {
            Some(user) if !user.client_routes.is_empty() => &user.client_routes,
            Some(user) if !user.allowed_uplinks.is_empty() => &[],
            Some(user) if !user.allowed_networks.is_empty() => &user.allowed_networks,
            Some(_) | None => &self.client_routes,
        };
        if named.is_empty() {
            return vec![Ipv4Net::default().into(), Ipv6Net::default().into()];
        }
        let subnets = self.own_addresses.iter().map(IpNet::trunc);
        let resolvers = self.dns_servers.iter().copied().map(IpNet::from);
        IpNet::aggregate(
            &named
                .iter()
                .copied()
                .chain(subnets)
                .chain(resolvers)
                .collect(),
        )
    }
}

fn armored(label: &str, body: &str, line_chars: usize) -> String {
    let lines: Vec<_> = body
        .as_bytes()
        .chunks(line_chars)
        .map(String::from_utf8_lossy)
        .collect();
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        lines.join("\n")
    )
}

impl Der {
    /// The PEM form of a private key. The element after the version number tells its format.
    pub fn to_key_pem(&self) -> String {
        let after_version = self
            .0
            .windows(4)
            .take(5)
            .find(|it| it.starts_with(&[0x02, 0x01]));
        self.to_pem(match after_version.and_then(<[u8]>::last) {
            Some(0x02) => "RSA PRIVATE KEY",
            Some(0x04) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        })
    }

    /// The PEM form, with a `label` such as `CERTIFICATE`.
    pub fn to_pem(&self, label: &str) -> String {
        armored(label, &BASE64.encode(&self.0), PEM_LINE_CHARS)
    }
}

impl OpenVpn {
    /// The lines for the ciphers and the static key in the configuration file of the server, or of a client.
    pub fn cipher_options(&self, is_server: bool) -> String {
        let mut lines = vec![
            format!("auth {}", self.digest.to_ascii_uppercase()),
            format!("reneg-sec {}", self.key_lifetime.as_secs()),
        ];
        if let Some(first) = self.ciphers.first() {
            // A peer that cannot negotiate is most likely configured with a CBC cipher.
            let fallback = self
                .ciphers
                .iter()
                .find(|it| it.ends_with("cbc"))
                .unwrap_or(first);
            lines.push(format!(
                "data-ciphers {}",
                self.ciphers.join(":").to_ascii_uppercase()
            ));
            lines.push(format!(
                "data-ciphers-fallback {}",
                fallback.to_ascii_uppercase()
            ));
        }
        if let Some(key) = &self.tls_key {
            let tag = if self.tls_key_mode == ControlChannelKeyMode::Crypt {
                "tls-crypt"
            } else {
                "tls-auth"
            };
            let file = armored(
                "OpenVPN Static key V1",
                &HEXLOWER.encode(&key.0),
                STATIC_KEY_LINE_CHARS,
            );
            lines.push(format!("<{tag}>\n{file}</{tag}>"));
            if self.tls_key_mode == ControlChannelKeyMode::Auth {
                lines.push(format!("key-direction {}", u8::from(!is_server)));
            }
        }
        lines.join("\n") + "\n"
    }
}
