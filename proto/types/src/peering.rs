//! Additional state of a session that uses secure vector routing.

use core::num::NonZeroU32;

use serde::{Deserialize, Serialize};

use crate::flow_key::{Endpoint, FlowKey, Protocol};
use crate::id::Name;
use crate::session::Direction;

/// Ports in a row that a responder needs: a session's port says which of its session processors it is for.
pub const FEWEST_WAYPORTS: u16 = 512;

/// The part of a session's record that is about its peer.
///
/// One of the record's two keys is the waypoints': the reverse one at the initiator, the forward one at the responder.
#[derive(Clone, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct Peering {
    /// Which of the two routers this is.
    pub end: End,
    /// The other one.
    pub peer: Name,
    /// The session's name between them.
    pub uuid: u128,
    /// The key of the opener's packets as it sends them.
    pub context: FlowKey,
    /// How often it has changed its waypoints; of two words about it the one with more is true.
    pub moves: u32,
    /// What the peer needs to find the session again, should it lose it; `None` until it has said.
    pub far: Option<Far>,
    /// The path on which its packets go once more, as the initiator has chosen it; `None` without packet duplication.
    pub second: Option<PathId>,
    /// Its packets are encrypted between the routers.
    pub encrypted: bool,
}

impl Peering {
    /// The protocol of its packets between the waypoints.
    pub fn transport(&self) -> Protocol {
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

/// The two routers of a session.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub enum End {
    /// Beside the opener; it chooses path and waypoints.
    Initiator,
    /// Beside the service.
    Responder,
}

/// A peer's side of a session.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct Far {
    /// The waypoints as it sees them, behind whatever translates on the way.
    pub view: View,
    /// What it has translated the opener's endpoint to.
    pub translated: Option<Endpoint>,
}

/// The waypoints of a session as one router sees them.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, Serialize, Deserialize)]
pub struct View {
    /// Its own.
    pub own: Endpoint,
    /// Its peer's.
    pub peer: Endpoint,
}

impl End {
    /// The direction whose packets go to the peer.
    pub const fn to_peer(self) -> Direction {
        match self {
            Self::Initiator => Direction::Forward,
            Self::Responder => Direction::Reverse,
        }
    }

    /// The direction whose packets come from there.
    pub const fn from_peer(self) -> Direction {
        match self {
            Self::Initiator => Direction::Reverse,
            Self::Responder => Direction::Forward,
        }
    }

    /// The name operators read.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Initiator => "initiator",
            Self::Responder => "responder",
        }
    }
}

impl View {
    /// Of the router at which packets arrive with `key`.
    pub const fn of(key: &FlowKey) -> Self {
        Self {
            own: key.dst,
            peer: key.src,
        }
    }

    /// As the peer sees them, if nothing on the way translates.
    #[must_use]
    pub const fn mirrored(self) -> Self {
        Self {
            own: self.peer,
            peer: self.own,
        }
    }

    /// The key with which the packets of a session of `protocol` arrive: what has no ports travels in UDP.
    pub fn arriving(self, protocol: Protocol) -> FlowKey {
        FlowKey {
            src: self.peer,
            dst: self.own,
            protocol: match protocol {
                Protocol::TCP => Protocol::TCP,
                _ => Protocol::UDP,
            },
        }
    }

    /// The responder's port, which nothing on the way may change.
    pub const fn wayport(self, end: End) -> u16 {
        match end {
            End::Initiator => self.peer.port,
            End::Responder => self.own.port,
        }
    }
}
