//! The peer configuration, resolved for one node.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use types::{Giid, Name};
use wire::svr::payload::Secret;

use crate::security::SecurityPolicy;

/// The peer configuration of one node.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The peering name by which peers identify this router.
    pub name: Name,
    /// The router's own name. Two routers with the same [`Plan::name`] share no sessions.
    pub router: Name,
    /// How sessions that a peer has lost are detected.
    pub recovery: Recovery,
    /// One path per adjacency.
    pub paths: Vec<Arc<PathPlan>>,
    /// The services whose payload is encrypted, with their secrets. The first secret encrypts.
    pub encrypted: BTreeMap<Name, Arc<[Secret]>>,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            name: Name::from("unnamed"),
            router: Name::from("unnamed"),
            recovery: Recovery::PacketBased,
            paths: Vec::new(),
            encrypted: BTreeMap::new(),
        }
    }
}

/// The `session-recovery-detection` setting: how sessions that a peer has lost are detected.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Recovery {
    /// Sessions that a router has lost are not recovered.
    Disabled,
    /// A router that receives a packet of an unknown session requests its metadata.
    PacketBased,
    /// A router sends a health check after receiving nothing on a session for this long. Packets of unknown sessions
    /// get no reply unless they carry a health check.
    InactivityBased(Duration),
}

impl Recovery {
    /// The inactivity time after which a session gets a health check; `None` in the other modes.
    pub const fn timeout(self) -> Option<Duration> {
        match self {
            Self::InactivityBased(timeout) => Some(timeout),
            Self::Disabled | Self::PacketBased => None,
        }
    }
}

/// The configuration of a path from a local interface to one address of an SVR peer.
#[derive(Clone, Debug)]
pub struct PathPlan {
    /// The name of the peer router.
    pub peer: Name,
    /// The egress interface.
    pub interface: Giid,
    /// The name of the egress interface.
    pub interface_name: Name,
    /// The local waypoint address.
    pub local: IpAddr,
    /// The peer's waypoint address, used until its hellos arrive from another address.
    pub remote: IpAddr,
    /// The next hop towards the peer; `None` if the peer is on-link or the FIB provides the route.
    pub gateway: Option<IpAddr>,
    /// The label to which service-policies give a cost.
    pub vector: Option<Name>,
    /// Breaks ties between paths with equal vector cost; lower is better.
    pub cost: u32,
    /// The range of the peer's waypoint ports to which sessions are opened.
    pub ports: RangeInclusive<u16>,
    /// The maximum number of sessions that this router opens on the path.
    pub max_waypoints: usize,
    /// The interval of each session's NAT keepalives, if enabled.
    pub keepalive: Option<Duration>,
    /// The BFD and link test timers.
    pub timers: Timers,
    /// The security policy shared with the peer.
    pub security: Arc<SecurityPolicy>,
}

impl PathPlan {
    /// Whether both plans describe the same path: equal peer, interface and addresses. Other settings are ignored.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.peer, self.interface, self.local, self.remote)
            == (&other.peer, other.interface, other.local, other.remote)
    }
}

/// The BFD and link test settings of a path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Timers {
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
    pub test_length: u8,
}
