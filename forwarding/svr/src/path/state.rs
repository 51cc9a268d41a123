//! What a router knows about a path, for path selection, operators and its other node.

use std::net::IpAddr;

use types::peering::{PeerConnectivity, PeerPathFacts};
use types::{Endpoint, Instant};
use wire::svr::{Capabilities, PORT};

use crate::link_test::MeasuredQuality;
use crate::plan::PathPlan;

/// The liveness status of a path to an SVR peer, which determines whether sessions may use it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Status {
    /// BFD has not had time to come up yet. Existing sessions stay on the path.
    Unknown,
    /// BFD is up, and the path is usable.
    Up,
    /// BFD is down, and the path is not used.
    Down,
    /// BFD is up again, but the hold-down timer is running. The path is used only if no other path works.
    HoldDown,
}

impl Status {
    /// The status name in operator output.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "init",
            Self::Up => "up",
            Self::Down => "down",
            Self::HoldDown => "hold-down",
        }
    }
}

/// The observed state of a path to an SVR peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PathState {
    /// The path's liveness status, which determines whether sessions may use it.
    pub status: Status,
    /// When the path's status last changed.
    pub status_since: Instant,
    /// The peer's address and port as seen here, after any NAT on the path.
    pub peer_endpoint: Endpoint,
    /// Since when the peer has had its current endpoint.
    pub peer_endpoint_since: Instant,
    /// The peer's address before its last change. Sessions use it until they have moved.
    pub former_peer_ip: Option<IpAddr>,
    /// The local address and port as seen by the peer.
    pub local_seen_by_peer: Option<Endpoint>,
    /// When `local_seen_by_peer` last changed its address or port.
    pub own_address_changed_at: Option<Instant>,
    /// Whether the peer last saw this router at another address or port than its own.
    pub is_behind_nat: bool,
    /// Whether the peer has announced that it receives only within the flows that it has opened.
    pub peer_is_outbound_only: bool,
    /// Whether this node has received a hello on the path. Before that, all facts come from the other node.
    pub has_heard_peer: bool,
    /// The capabilities that the peer has announced; empty before its first hello.
    pub capabilities: Capabilities,
    /// When the first hello from the peer's current process was received.
    pub peer_process_first_seen_at: Instant,
    /// When the peer was last found to have lost its sessions.
    pub peer_lost_sessions_at: Option<Instant>,
    /// When the peer's other node last took over, if that node sends an inventory of its sessions.
    pub peer_takeover_at: Option<Instant>,
    /// When the source port of the peer's hellos last changed, which means that a NAT on the path lost its mappings.
    pub nat_remapped_at: Option<Instant>,
    /// The measured quality; `None` before the first link test.
    pub quality: Option<MeasuredQuality>,
    /// The longest IP packet that probes have found to reach the peer; `None` before the first result.
    pub probed_mtu: Option<u16>,
}

impl PathState {
    /// Whether the peer has announced support for health checks.
    pub fn supports_health_checks(&self) -> bool {
        self.capabilities.has(Capabilities::TLV_HEALTH_CHECK)
    }

    /// Whether the peer supports encrypted sessions, or has sent no hello yet.
    pub fn peer_may_support_encryption(&self) -> bool {
        self.capabilities == Capabilities::default()
            || self.capabilities.has(Capabilities::ENCRYPTION)
    }

    /// The initial state of a path, before any hello was received.
    pub fn initial(plan: &PathPlan, now: Instant) -> Self {
        Self {
            status: Status::Unknown,
            status_since: now,
            peer_endpoint: Endpoint::new(plan.remote_ip, PORT),
            peer_endpoint_since: Instant::START,
            former_peer_ip: None,
            local_seen_by_peer: None,
            own_address_changed_at: None,
            is_behind_nat: false,
            peer_is_outbound_only: false,
            has_heard_peer: false,
            capabilities: Capabilities::default(),
            peer_process_first_seen_at: now,
            peer_lost_sessions_at: None,
            peer_takeover_at: None,
            nat_remapped_at: None,
            quality: None,
            probed_mtu: None,
        }
    }

    /// Whether this router's end of the path, configured by `plan`, receives only within the flows that it has opened.
    pub const fn is_outbound_only(&self, plan: &PathPlan) -> bool {
        match plan.connectivity {
            PeerConnectivity::Auto => self.is_behind_nat,
            PeerConnectivity::Bidirectional => false,
            PeerConnectivity::OutboundOnly => true,
        }
    }

    /// The facts that the other node needs to continue the path; `None` if the peer has never been heard.
    pub fn facts_for_other_node(&self) -> Option<PeerPathFacts> {
        self.is_peer_endpoint_confirmed().then_some(PeerPathFacts {
            peer_endpoint: self.peer_endpoint,
            local_seen_by_peer: self.local_seen_by_peer,
            capabilities: self.capabilities.0,
            is_behind_nat: self.is_behind_nat,
            peer_is_outbound_only: self.peer_is_outbound_only,
            is_down: self.status == Status::Down,
            probed_mtu: self.probed_mtu,
        })
    }

    /// Whether the peer's endpoint comes from a hello to this node or the other one, not from the configuration.
    pub(super) fn is_peer_endpoint_confirmed(&self) -> bool {
        self.capabilities != Capabilities::default()
    }
}
