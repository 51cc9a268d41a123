//! The measured state of a tunnel on one node.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use types::Name;

/// The state of one tunnel on this node.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct TunnelStatus {
    /// The [`crate::Desired::activation`] to which `peers` belongs.
    pub activation: Option<u64>,
    /// Whether the VPN program runs and has its configuration, so that a takeover would work.
    pub is_ready: bool,
    /// What encrypts the packets, such as `kernel` or `wireguard-go`.
    pub implementation: &'static str,
    /// Why this node cannot run the tunnel.
    pub fault: Option<NodeFault>,
    /// Each peer or user, on the active node. The one peer of an IPsec tunnel or OpenVPN client has the tunnel's name,
    /// and is followed by its subnet pairs.
    pub peers: Vec<PeerStatus>,
    /// The addresses that are in use or reserved, if the active node knows them.
    pub addresses: Option<crate::AssignedAddresses>,
    /// Why no RADIUS server answers.
    pub radius_error: Option<String>,
}

/// A fault that keeps a node from running a tunnel, whatever its peers do.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum NodeFault {
    /// A program or plugin is not installed.
    #[error("{program} is missing; install the package {package}")]
    MissingProgram {
        /// The name of the program or plugin.
        program: &'static str,
        /// The Debian package that contains it.
        package: &'static str,
    },
    /// The namespace, a device or the daemon does not work.
    #[error("{0}")]
    Failed(String),
}

impl NodeFault {
    /// Returns a function that names the `step` that has failed with an error.
    pub(crate) fn of_step(step: &'static str) -> impl Fn(std::io::Error) -> Self {
        move |error| Self::Failed(format!("cannot {step}: {error}"))
    }
}

/// The state of one remote end of a tunnel.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct PeerStatus {
    /// The peer's name.
    pub name: Name,
    /// Why no traffic can pass; `None` while the peer is up.
    pub down: Option<DownReason>,
    /// Where encrypted packets are sent.
    pub endpoint: Option<SocketAddr>,
    /// When the last handshake or rekeying completed.
    pub last_handshake_unix_ms: Option<u64>,
    /// The bytes received from the peer.
    pub received_bytes: u64,
    /// The bytes sent to the peer.
    pub sent_bytes: u64,
    /// The negotiated algorithms, or more about `down`. May be empty.
    pub detail: String,
}

impl PeerStatus {
    /// A peer without an endpoint or traffic.
    pub(crate) fn new(name: &str, down: Option<DownReason>, detail: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            down,
            endpoint: None,
            last_handshake_unix_ms: None,
            received_bytes: 0,
            sent_bytes: 0,
            detail: detail.into(),
        }
    }

    /// The name under which `tunnel` lists a subnet pair or a remote network.
    pub fn pair_name(tunnel: &Name, pair: impl core::fmt::Display) -> Name {
        format!("{tunnel}/{pair}").as_str().into()
    }
}

/// Why a peer is not up. The nodes exchange this value, so new variants go at the end.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum DownReason {
    /// The first handshake since the activation is in progress, and has not failed yet.
    Connecting,
    /// The router is not trying to connect: the peer has no configured address, or there is no traffic for it.
    Idle,
    /// The peer does not answer.
    NoReply,
    /// One end has refused the other's key, certificate or identity.
    WrongKey,
    /// The two ends have no algorithms in common.
    NoCommonProposal,
    /// The peer has refused the traffic selectors.
    SelectorsRefused,
    /// The peer's host name has no address.
    Unresolved,
    /// No permitted uplink has an address of the peer's IP version.
    NoUplink,
}
