//! Additional state of a session that uses secure vector routing.

use core::num::NonZeroU32;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::flow_key::{Endpoint, FlowKey, Protocol};
use crate::id::{Giid, Name};
use crate::session::Direction;

/// The minimum number of destination ports that a responding router offers for sessions from a peer router. A
/// session's port selects its session processor.
pub const MIN_WAYPOINT_PORT_COUNT: u16 = 512;

/// The secure vector routing (SVR) state in the record of a session that passes between two peer routers.
///
/// One of the record's two flow keys holds the waypoints, which are the addresses and ports used between the routers:
/// the reverse key at the initiator, and the forward key at the responder.
#[derive(Clone, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct SvrSessionInfo {
    /// Whether this router is the session's initiator or responder.
    pub end: SvrRole,
    /// The peer router's name.
    pub peer: Name,
    /// The session's ID between the two routers.
    pub uuid: u128,
    /// The original flow key, as sent by the host that opened the session.
    pub context: FlowKey,
    /// How many times the session has changed waypoints; the update with the higher count wins.
    pub moves: u32,
    /// The peer's view of the session, which the peer needs to recover it; `None` until it has been received.
    pub remote: Option<RemoteRouterSessionView>,
    /// The path that the initiator chose for duplicate packets; `None` without packet duplication.
    pub duplicate_path: Option<PathId>,
    /// Whether the session's packets are encrypted between the routers.
    pub encrypted: bool,
}

impl SvrSessionInfo {
    /// The IP protocol that carries the session's packets between the waypoints.
    pub fn tunnel_protocol(&self) -> Protocol {
        if self.context.protocol == Protocol::TCP && !self.encrypted {
            Protocol::TCP
        } else {
            Protocol::UDP
        }
    }
}

/// A peer path's identifier, the same on both routers.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct PathId(pub NonZeroU32);

/// The `peer-connectivity` setting: whether a peer can open flows to this router's end of a path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PeerConnectivity {
    /// The end is outbound-only if the peer sees it behind a NAT.
    Auto,
    /// The peer can reach all waypoint ports.
    Bidirectional,
    /// The end receives only within the flows that it has opened.
    OutboundOnly,
}

/// A peer path as the active node knows it, for the other node of the router.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct PeerPathRecord {
    /// The peer router's name.
    pub peer: Name,
    /// The local interface.
    pub interface: Giid,
    /// The address in the path's adjacency; unspecified for a learned path.
    pub configured_address: IpAddr,
    /// The peer's interface from whose hello the path was learned; `None` for a configured path.
    pub learned_interface: Option<Name>,
    /// The interface that the peer's last hello named.
    pub peer_interface: Option<Name>,
    /// What hellos and probes have shown.
    pub facts: PeerPathFacts,
}

/// What hellos and probes have shown about a peer path.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct PeerPathFacts {
    /// The source of the peer's hellos.
    pub peer_endpoint: Endpoint,
    /// The local address and port as seen by the peer.
    pub local_seen_by_peer: Option<Endpoint>,
    /// The capability bits that the peer has announced.
    pub capabilities: u32,
    /// Whether the peer sees this router behind a NAT.
    pub is_behind_nat: bool,
    /// Whether the peer's end is outbound-only.
    pub peer_is_outbound_only: bool,
    /// Whether the path is down.
    pub is_down: bool,
    /// The longest IP packet that reaches the peer, if it has been probed.
    pub probed_mtu: Option<u16>,
}

/// A router's role in a secure vector routing session.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum SvrRole {
    /// The router next to the host that opened the session; it chooses the path and waypoints.
    Initiator,
    /// The router next to the service.
    Responder,
}

/// The peer router's view of a session.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct RemoteRouterSessionView {
    /// The waypoints as the peer sees them, after any NAT on the path.
    pub view: WaypointPair,
    /// The endpoint to which the peer has translated the session's source, if any.
    pub translated: Option<Endpoint>,
}

/// A session's waypoints (the addresses and ports that it uses between two routers), as one router sees them.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct WaypointPair {
    /// The address and port of the router whose view this is.
    pub own: Endpoint,
    /// The address and port of the remote router.
    pub peer: Endpoint,
}

impl SvrRole {
    /// The session direction whose packets a router in this role sends to its peer.
    pub const fn direction_to_peer(self) -> Direction {
        match self {
            Self::Initiator => Direction::Forward,
            Self::Responder => Direction::Reverse,
        }
    }

    /// The session direction whose packets a router in this role receives from its peer.
    pub const fn direction_from_peer(self) -> Direction {
        match self {
            Self::Initiator => Direction::Reverse,
            Self::Responder => Direction::Forward,
        }
    }

    /// The role's name for display.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Initiator => "initiator",
            Self::Responder => "responder",
        }
    }
}

impl WaypointPair {
    /// The waypoints as seen by the router that receives packets with `key`.
    pub const fn from_inbound_key(key: &FlowKey) -> Self {
        Self {
            own: key.dst,
            peer: key.src,
        }
    }

    /// The same waypoints as seen by the peer, assuming no NAT on the path.
    #[must_use]
    pub const fn as_seen_by_peer(self) -> Self {
        Self {
            own: self.peer,
            peer: self.own,
        }
    }

    /// The flow key of packets that arrive from the peer for a session of `protocol`. Everything but TCP is carried in
    /// UDP.
    pub fn inbound_key(self, protocol: Protocol) -> FlowKey {
        FlowKey {
            src: self.peer,
            dst: self.own,
            protocol: match protocol {
                Protocol::TCP => Protocol::TCP,
                _ => Protocol::UDP,
            },
        }
    }

    /// The responder's waypoint port, which NAT on the path must not change.
    pub const fn responder_port(self, end: SvrRole) -> u16 {
        match end {
            SvrRole::Initiator => self.peer.port,
            SvrRole::Responder => self.own.port,
        }
    }
}
