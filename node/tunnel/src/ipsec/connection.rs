//! Builds the VICI messages that give charon a tunnel's connection and credentials.

use std::time::Duration;

use config::valid::{Ipsec, IpsecAuthentication};

use super::kernel::{Backend, XFRM_INTERFACE_ID};
use super::negotiation::{IKE_PORT, NAT_T_PORT, Path};
use super::pairs::Pair;
use super::vici::Message;

/// The name of the only connection of a site's tunnel.
pub(super) const CONNECTION_NAME: &str = "tunnel";

const AEAD_CIPHERS: &str = "aes256gcm16-aes128gcm16";
const PRFS: &str = "prfsha256-prfsha384-prfsha512";
const CBC_CIPHERS: &str = "aes256-aes128-sha256-sha384-sha512";
const GROUPS: &str = "ecp256-x25519-ecp384-ecp521-modp2048-modp3072-modp4096";

/// The traffic selectors that the router proposes for a child SA.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Selectors {
    All,
    Ipv4,
    Ipv6,
}

impl Selectors {
    pub(super) const fn child_name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::Ipv4 => "ipv4",
            Self::Ipv6 => "ipv6",
        }
    }

    const fn prefixes(self) -> &'static [&'static str] {
        match self {
            Self::All => &["0.0.0.0/0", "::/0"],
            Self::Ipv4 => &["0.0.0.0/0"],
            Self::Ipv6 => &["::/0"],
        }
    }
}

/// The arguments that load a key, certificate or secret.
pub(super) fn typed(kind: &str, data: &[u8]) -> Message {
    Message::default().with("type", kind).with("data", data)
}

/// The commands that load the credentials, with their arguments.
pub(super) fn credentials(settings: &Ipsec) -> Vec<(&'static str, Message)> {
    match &settings.authentication {
        IpsecAuthentication::PreSharedKey(key) => {
            vec![("load-shared", typed("ike", key.0.as_bytes()))]
        }
        IpsecAuthentication::Certificates {
            certificate,
            private_key,
            authorities,
        } => (authorities.iter())
            .chain([certificate])
            .map(|it| ("load-cert", typed("x509", &it.0)))
            .chain([("load-key", typed("any", &private_key.0))])
            .collect(),
    }
}

/// The arguments of `load-conn`. charon initiates on `path`, and responds to any address that the data plane admits.
pub(super) fn connection(
    settings: &Ipsec,
    pairs: &[Pair],
    backend: Backend,
    path: Option<Path>,
) -> Message {
    let mut connection = Message::default();
    if let Some(Path { local, remote }) = path {
        let local_port = if remote.port() == IKE_PORT {
            IKE_PORT
        } else {
            NAT_T_PORT
        };
        connection = connection
            .with_list("local_addrs", [&local.to_string(), "0.0.0.0/0", "::/0"])
            .with_list(
                "remote_addrs",
                [&remote.ip().to_string(), "0.0.0.0/0", "::/0"],
            )
            .with("local_port", local_port.to_string())
            .with("remote_port", remote.port().to_string());
    }
    let child = child(&settings.esp_proposals, settings.esp_lifetime, backend);
    let mut children = Message::default();
    for selectors in [Selectors::All, Selectors::Ipv4, Selectors::Ipv6]
        .into_iter()
        .filter(|_| settings.subnet_pairs.is_empty())
    {
        let child = child
            .clone()
            .with_list("local_ts", selectors.prefixes())
            .with_list("remote_ts", selectors.prefixes());
        children = children.with_section(selectors.child_name(), child);
    }
    for pair in pairs {
        let child = child
            .clone()
            .with_list("local_ts", [pair.local().to_string()])
            .with_list("remote_ts", [pair.remote.to_string()]);
        children = children.with_section(pair.name.as_str(), child);
    }
    let (local, remote) = authentication(settings);
    let connection = connection
        .with("version", "2")
        .with_list("proposals", ike_proposals(&settings.ike_proposals))
        .with("rekey_time", settings.ike_lifetime.as_secs().to_string())
        .with("dpd_delay", settings.dpd_interval.as_secs().to_string())
        .with("encap", settings.forces_udp_encapsulation.to_string())
        .with("send_cert", "always")
        // The node chooses the addresses.
        .with("mobike", "no")
        // Only INITIAL_CONTACT replaces an SA. Deleting duplicates would loop with a peer that restores deleted SAs.
        .with("unique", "no")
        .with_section("local", local)
        .with_section("remote", remote)
        .with_section("children", children);
    Message::default().with_section(CONNECTION_NAME, connection)
}

/// The sections for the local and the remote end.
fn authentication(settings: &Ipsec) -> (Message, Message) {
    let method = |name| Message::default().with("auth", name);
    let (mut local, mut remote) = match &settings.authentication {
        IpsecAuthentication::PreSharedKey(_) => (method("psk"), method("psk")),
        IpsecAuthentication::Certificates { certificate, .. } => (
            method("pubkey").with_list("certs", [&certificate.0]),
            method("pubkey"),
        ),
    };
    if let Some(id) = &settings.local_id {
        local = local.with("id", id);
    }
    let address = settings.remote_address.as_ref().map(ToString::to_string);
    if let Some(id) = settings.remote_id.as_ref().or(address.as_ref()) {
        remote = remote.with("id", id);
    }
    (local, remote)
}

pub(super) fn ike_proposals(configured: &[String]) -> Vec<String> {
    or_defaults(
        configured,
        &[
            format!("{AEAD_CIPHERS}-{PRFS}-{GROUPS}"),
            format!("{CBC_CIPHERS}-{GROUPS}"),
        ],
    )
    .to_vec()
}

/// The settings of a child SA, without its traffic selectors.
pub(super) fn child(proposals: &[String], lifetime: Duration, backend: Backend) -> Message {
    // The last two are for peers that rekey without a key exchange, as strongSwan does by default.
    let defaults = [
        format!("{AEAD_CIPHERS}-{GROUPS}"),
        format!("{CBC_CIPHERS}-{GROUPS}"),
        AEAD_CIPHERS.to_owned(),
        CBC_CIPHERS.to_owned(),
    ];
    let child = Message::default()
        .with_list("esp_proposals", or_defaults(proposals, &defaults))
        .with("rekey_time", lifetime.as_secs().to_string())
        // A busy SA is replaced before its 32-bit sequence numbers run out.
        .with("rekey_packets", "3000000000")
        // Packets are reordered when a flow moves to the fast path, and by the peer's priority queues.
        .with("replay_window", "1024")
        // An ESP packet that exceeds the path's MTU is fragmented, because no ICMP error would reach the inner sender.
        .with("copy_df", "no");
    let id = XFRM_INTERFACE_ID.to_string();
    match backend {
        Backend::Xfrm => child.with("if_id_in", &id).with("if_id_out", &id),
        Backend::Libipsec => child,
    }
}

const fn or_defaults<'a>(configured: &'a [String], defaults: &'a [String]) -> &'a [String] {
    if configured.is_empty() {
        defaults
    } else {
        configured
    }
}
