//! The peer configuration, resolved for one node.

use core::ops::RangeInclusive;
use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use types::{Giid, Name};
use wire::svr::payload::Secret;

use crate::security::Security;

/// The peer configuration of one node.
#[derive(Clone, Debug)]
pub struct Plan {
    /// This router, as its peers know it.
    pub name: Name,
    /// This router by its own name: two that have one [`Plan::name`] share no sessions.
    pub router: Name,
    /// How a peer that has lost sessions is found out.
    pub recovery: Recovery,
    /// One for each adjacency.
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

/// `session-recovery-detection`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Recovery {
    /// What a router has lost stays lost.
    Disabled,
    /// Who gets a packet of a session that it does not know asks for metadata.
    PacketBased,
    /// Who hears nothing of a session for this long asks whether it is known; a packet without that question is not answered.
    InactivityBased(Duration),
}

impl Recovery {
    /// The silence after which a session is checked.
    pub const fn timeout(self) -> Option<Duration> {
        match self {
            Self::InactivityBased(timeout) => Some(timeout),
            Self::Disabled | Self::PacketBased => None,
        }
    }
}

/// The way from one interface to one address of a peer.
#[derive(Clone, Debug)]
pub struct PathPlan {
    /// The router at its end.
    pub peer: Name,
    /// Where it leaves.
    pub interface: Giid,
    /// That interface's name.
    pub interface_name: Name,
    /// Our waypoint address.
    pub local: IpAddr,
    /// The peer's, until it is heard from another.
    pub remote: IpAddr,
    /// The neighbour behind which it is, unless it is on link or the FIB knows.
    pub gateway: Option<IpAddr>,
    /// The label to which service-policies give a cost.
    pub vector: Option<Name>,
    /// Decides among paths whose vectors cost the same; lower is better.
    pub cost: u32,
    /// The peer's ports that sessions are opened to.
    pub ports: RangeInclusive<u16>,
    /// Sessions that this router opens on it at most.
    pub max_waypoints: usize,
    /// The interval of the keepalives of a session.
    pub keepalive: Option<Duration>,
    /// How it is watched.
    pub timers: Timers,
    /// What is known to both ends.
    pub security: Arc<Security>,
}

impl PathPlan {
    /// Whether both are one path, whatever is said of it.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.peer, self.interface, self.local, self.remote)
            == (&other.peer, other.interface, other.local, other.remote)
    }
}

/// BFD and link tests of a path.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Timers {
    /// How often we want to send while it is up.
    pub desired_min_tx: Duration,
    /// How often we can take packets.
    pub required_min_rx: Duration,
    /// So many missing packets of ours in a row are a failure for the peer.
    pub detect_mult: u8,
    /// How long it must be up again before it is trusted.
    pub hold_down: Duration,
    /// From one link test to the next.
    pub test_interval: Duration,
    /// Probes of a test; 0 for no tests.
    pub test_length: u8,
}
