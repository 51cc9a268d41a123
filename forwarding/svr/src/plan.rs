//! The peer configuration, resolved for one node.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use types::digest::splitmix64;
use types::peering::PeerConnectivity;
use types::{Giid, Name};
use wire::svr::payload::Secret;

use crate::security::SecurityPolicy;

/// The SVR configuration of one node: its names, its paths to peers and its encrypted services.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The peering name by which peers identify this router.
    pub peering_name: Name,
    /// The router's configured name. It tells apart two different routers that use the same [`Plan::peering_name`],
    /// which share no sessions.
    pub router_name: Name,
    /// How sessions that a peer has lost are detected.
    pub lost_session_detection: LostSessionDetection,
    /// The adjacencies. Each is one path, or the model for the paths that are learned from the peer's hellos.
    pub paths: Vec<Arc<PathPlan>>,
    /// The services whose payload is encrypted, with their secrets. The first secret encrypts.
    pub encryption_secrets_by_service: BTreeMap<Name, Arc<[Secret]>>,
    /// The other services that are encrypted on every path, with the path's keys.
    pub tunnelled_services: BTreeSet<Name>,
    /// The other services that are encrypted on the paths to peers with key pairs.
    pub key_pair_services: BTreeSet<Name>,
    /// The keys and permissions of the peers.
    pub trust: crate::PeerTrust,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            peering_name: Name::from("unnamed"),
            router_name: Name::from("unnamed"),
            lost_session_detection: LostSessionDetection::PacketBased,
            paths: Vec::new(),
            encryption_secrets_by_service: BTreeMap::new(),
            tunnelled_services: BTreeSet::new(),
            key_pair_services: BTreeSet::new(),
            trust: crate::PeerTrust::default(),
        }
    }
}

/// The `session-recovery-detection` setting: how sessions that a peer has lost are detected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LostSessionDetection {
    /// Sessions that a router has lost are not recovered.
    Disabled,
    /// A router that receives a packet of an unknown session requests its metadata.
    PacketBased,
    /// A router sends a health check after receiving nothing on a session for this long. Packets of unknown sessions
    /// get no reply unless they carry a health check.
    InactivityBased(Duration),
}

impl LostSessionDetection {
    /// The inactivity time after which a session gets a health check; `None` in the other modes.
    pub const fn inactivity_timeout(self) -> Option<Duration> {
        match self {
            Self::InactivityBased(timeout) => Some(timeout),
            Self::Disabled | Self::PacketBased => None,
        }
    }
}

/// The configuration of a path from a local interface to one interface of an SVR peer.
#[derive(Clone, Debug)]
pub struct PathPlan {
    /// The name of the peer router.
    pub peer: Name,
    /// The egress interface.
    pub interface: Giid,
    /// The name of the egress interface.
    pub interface_name: Name,
    /// The local waypoint address: this router's IP address in packets on the path. It is unspecified while a DHCP
    /// client has no lease.
    pub local_ip: IpAddr,
    /// The peer's waypoint address, used until its hellos arrive from another address. It is unspecified if only the
    /// hellos tell it.
    pub remote_ip: IpAddr,
    /// The name of the peer's interface. It identifies a learned path, and is only a hint for any other.
    pub peer_interface: Option<Name>,
    /// Whether the local end receives packets outside the flows that it has opened.
    pub connectivity: PeerConnectivity,
    /// The next hop towards the peer; `None` if the peer is on-link or the FIB provides the route.
    pub gateway: Option<IpAddr>,
    /// The path's label (vector), to which service-policies assign a cost.
    pub path_label: Option<Name>,
    /// The adjacency's cost, which breaks ties between paths with equal vector cost; lower is better.
    pub cost: u32,
    /// The range of the peer's waypoint ports to which sessions are opened.
    pub responder_ports: RangeInclusive<u16>,
    /// The maximum number of sessions that this router opens on the path.
    pub max_sessions: usize,
    /// The interval of each session's NAT keepalives, if enabled.
    pub nat_keepalive_interval: Option<Duration>,
    /// The BFD and link test timers.
    pub timers: PathTimers,
    /// The security policy shared with the peer.
    pub security: Arc<SecurityPolicy>,
}

impl PathPlan {
    /// Whether the peer's address is learned from its hellos.
    pub const fn is_learned(&self) -> bool {
        self.remote_ip.is_unspecified()
    }

    /// Whether the interface has an address for this path.
    pub const fn has_local_address(&self) -> bool {
        !self.local_ip.is_unspecified()
    }

    /// The name of the peer's interface, if it is part of the path's identity.
    pub fn learned_interface(&self) -> Option<&Name> {
        self.peer_interface.as_ref().filter(|_| self.is_learned())
    }

    /// The path that this adjacency learns from a hello of the peer's `interface`.
    #[must_use]
    pub fn learned_from(&self, interface: Name) -> Self {
        Self {
            peer_interface: Some(interface),
            ..self.clone()
        }
    }

    /// Whether both plans belong to the same adjacency. The local address and all settings are ignored.
    pub fn is_same_adjacency(&self, other: &Self) -> bool {
        (self.interface, self.remote_ip, &self.peer)
            == (other.interface, other.remote_ip, &other.peer)
    }

    /// Whether both plans describe the same path. The local address and all settings are ignored.
    pub fn is_same_path(&self, other: &Self) -> bool {
        self.is_same_adjacency(other) && self.learned_interface() == other.learned_interface()
    }

    /// A hash of what [`Self::is_same_path`] compares. Replicated sessions contain it, so the formula must not change.
    /// The upper half depends only on the peer's name, so a peer cannot name its interface to get another peer's ID.
    pub fn stable_id(&self) -> u64 {
        let address = match self.remote_ip {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        let (interface, address) = (self.interface.0.to_be_bytes(), address.octets());
        let learned = self.learned_interface().map_or("", Name::as_str).as_bytes();
        let mix = |hash: u64, byte: &u8| splitmix64(hash ^ u64::from(*byte));
        let of_peer = self.peer.as_str().as_bytes().iter().fold(0, mix);
        let parts: [&[u8]; 3] = [&interface, &address, learned];
        let of_path = parts.into_iter().flatten().fold(of_peer, mix);
        of_peer >> 32 << 32 | of_path >> 32
    }
}

/// The BFD and link test settings of a path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PathTimers {
    /// The desired minimum BFD transmit interval while the path is up.
    pub desired_min_tx: Duration,
    /// The required minimum BFD receive interval.
    pub required_min_rx: Duration,
    /// The BFD detection multiplier: the peer declares the path down after missing this many consecutive packets.
    pub detect_mult: u8,
    /// How long a path must be up again before it is fully used.
    pub hold_down: Duration,
    /// The time between the starts of two link tests.
    pub test_interval: Duration,
    /// The number of probes per link test; 0 disables the tests.
    pub probes_per_test: u8,
}
