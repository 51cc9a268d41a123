//! The settings of OpenVPN servers and clients.

use core::time::Duration;

use types::ClusterVersion;

use super::ChangeImpact::Interface;
use super::Kind;
use super::declare::{choice, leaf, number};
use super::remote_access::REMOTE_ACCESS;
use super::tunnel::{CERTIFICATE, CERTIFICATE_KEY};
use crate::candidate::Block;
use crate::valid::{Der, RemoteAccess, Secret, StaticKey, TunnelHost};
use crate::value::Value;

/// The ciphers of OpenSSL that OpenVPN can use without its legacy provider.
pub const OPENVPN_CIPHERS: [&str; 7] = [
    "aes-256-gcm",
    "aes-192-gcm",
    "aes-128-gcm",
    "chacha20-poly1305",
    "aes-256-cbc",
    "aes-192-cbc",
    "aes-128-cbc",
];
/// The digests of OpenVPN's HMAC.
pub const OPENVPN_DIGESTS: [&str; 5] = ["sha1", "sha224", "sha256", "sha384", "sha512"];

section! {
    /// The settings that both ends of an OpenVPN connection have.
    #[non_exhaustive]
    pub struct OpenVpn(block);

    /// The settings that OpenVPN servers and clients have in common.
    OPENVPN_SETTINGS = group() {
        /// The protocol of the encrypted packets.
        OPENVPN_TRANSPORT = choice::<OpenVpnTransport>("transport").default("udp").disturbs(Interface)
            => transport: OpenVpnTransport;
        /// The port on the router's addresses, also of a client; each tunnel needs its own.
        OPENVPN_PORT = number("listen-port", 1, 65_535).default("1194").disturbs(Interface) => listen_port: u16;
        /// A cipher for the data, in order of preference; by default AES-GCM and ChaCha20-Poly1305.
        OPENVPN_CIPHER = leaf("cipher", Kind::Choice(|| OPENVPN_CIPHERS.into())).repeatable().disturbs(Interface)
            => ciphers: Vec<String>;
        /// The HMAC of tls-auth and of CBC ciphers, which OpenVPN calls auth.
        OPENVPN_DIGEST = leaf("digest", Kind::Choice(|| OPENVPN_DIGESTS.into())).default("sha256").disturbs(Interface)
            => digest: String;
        /// A static key that protects the handshake, and that both ends have.
        OPENVPN_TLS_KEY = leaf("tls-key", Kind::StaticKey).disturbs(Interface) => tls_key: Option<StaticKey>;
        /// The use of tls-key: tls-crypt, tls-auth with direction 0 on the server, or tls-auth without a direction.
        OPENVPN_TLS_KEY_MODE = choice::<ControlChannelKeyMode>("tls-key-mode").default("crypt").disturbs(Interface)
            => tls_key_mode: ControlChannelKeyMode;
        /// Time after which the traffic keys are replaced, and the password is checked again; 0 for never.
        OPENVPN_KEY_LIFETIME = number("key-lifetime", 0, 604_800).default("3600").unit("s").disturbs(Interface)
            => key_lifetime: Duration;
    }
}

keywords! {
    /// The protocol of OpenVPN's packets.
    pub enum OpenVpnTransport {
        /// UDP.
        Udp = "udp",
        /// TCP.
        Tcp = "tcp",
    }
}

keywords! {
    /// How OpenVPN uses a static key on its control channel.
    pub enum ControlChannelKeyMode {
        /// `tls-crypt`.
        Crypt = "crypt",
        /// `tls-auth`, with direction 0 on the server and 1 on the client.
        Auth = "auth",
        /// `tls-auth` without a direction.
        AuthWithoutDirection = "auth-without-direction",
    }
}

section! {
    /// The settings of an OpenVPN server.
    #[non_exhaustive]
    pub struct OpenVpnServer(block, tunnel: &Block);

    /// Makes this an OpenVPN server for users and sites.
    OPENVPN_SERVER = container("openvpn-server").since(ClusterVersion::V18) {
        OPENVPN_SETTINGS => common: OpenVpn;
        /// Silence after which a device connects again, as it must after a takeover.
        RECONNECT_TIMEOUT = number("reconnect-timeout", 4, 600).default("5").unit("s").disturbs(Interface)
            => reconnect_timeout: Duration;
        REMOTE_ACCESS;
    }

    derived {
        /// The users and their credentials.
        access: RemoteAccess = RemoteAccess::from_block(block, tunnel)?;
    }
}

section! {
    /// The settings of an OpenVPN client.
    #[non_exhaustive]
    pub struct OpenVpnClient(block);

    /// Makes this the client of an OpenVPN server, which assigns its address. Routes and resolvers that the server
    /// pushes are ignored.
    OPENVPN_CLIENT = container("openvpn-client").since(ClusterVersion::V18) {
        /// The server; repeat the line for several, which are tried in turn.
        OPENVPN_REMOTE_ADDRESS = leaf("remote-address", Kind::AddressOrHostName).at_least_one().disturbs(Interface)
            => remote_addresses: Vec<TunnelHost>;
        /// The server's port.
        OPENVPN_REMOTE_PORT = number("remote-port", 1, 65_535).default("1194").disturbs(Interface) => remote_port: u16;
        /// A root or intermediate authority that may sign the server's certificate.
        OPENVPN_AUTHORITY = leaf("ca-certificate", Kind::Certificate).at_least_one().disturbs(Interface) => authorities: Vec<Der>;
        /// The common name that the server's certificate must have. Without it, the certificate must be marked as a
        /// server's.
        OPENVPN_REMOTE_ID = leaf("remote-id", Kind::Text).disturbs(Interface) => remote_id: Option<String>;
        CERTIFICATE => certificate: Option<Der>;
        CERTIFICATE_KEY => private_key: Option<Der>;
        /// The login name, if the server asks for one.
        OPENVPN_USER_NAME = leaf("user-name", Kind::Text).disturbs(Interface) => user_name: Option<String>;
        /// The password of that name.
        OPENVPN_PASSWORD = leaf("password", Kind::Credential).disturbs(Interface) => password: Option<Secret>;
        OPENVPN_SETTINGS => common: OpenVpn;
    }
}

impl Value for StaticKey {
    fn read(text: &str) -> Option<Self> {
        super::kind::tunnel::decode_static_key(text).map(Self)
    }
}
