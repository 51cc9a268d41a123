//! The measured health of a node's services and shared links.
//!
//! A service reports a [`ServiceFault`]. Its [`Impact`] alone decides the effect on readiness, role placement and the
//! verdict. The nodes exchange these types in a positional encoding, so their fields and variants must not change.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Giid, Name};

/// The smallest penalty that outweighs any difference between VRRP priorities.
const BASE_PENALTY: u16 = 254;

/// The effect of a fault, least severe first.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum Impact {
    /// The site's services work. Only an alarm is raised.
    Warning,
    /// A service is down, and a switchover would not help. The pair is not `protected`.
    Shared,
    /// This node lacks an auxiliary service. It is not ready, and passes the role to a better peer that has all sessions.
    Auxiliary,
    /// This node lacks a service that hosts depend on. It passes the role even if the peer lacks sessions.
    Essential,
}

impl Impact {
    /// Whether the fault is specific to one node, so that a switchover could help.
    pub const fn is_local(self) -> bool {
        matches!(self, Self::Auxiliary | Self::Essential)
    }
}

/// A service that does not work.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ServiceFault {
    /// The name of the alarm that the fault raises.
    pub kind: String,
    /// The affected interface, daemon or address.
    pub subject: String,
    /// A description of the fault for operators.
    pub message: String,
    /// What the operator should do.
    pub next_step: String,
    /// The fault's effect on readiness, placement and the verdict.
    pub impact: Impact,
}

/// The result of a failed link check.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum LinkFaultKind {
    /// Hosts answer only the other node.
    Isolated,
    /// The nodes reach different hosts.
    Partitioned,
    /// Neither the other node nor a known host answers.
    Silent,
    /// The other node does not answer, and no host is known.
    Untested,
}

/// The networks of one device that fail their check in the same way.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct LinkFault {
    /// The interface that stands for the device in [`NodeFacts::interfaces_down`](crate::verdict::NodeFacts::interfaces_down).
    pub link: Name,
    /// The interfaces and the Linux device, for a message.
    pub description: String,
    /// How the link check fails on these networks.
    pub kind: LinkFaultKind,
}

/// A node's service faults and link check results, as sent to its peer.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Measurements {
    /// The faults above [`Impact::Warning`], most severe first.
    pub services: Vec<ServiceFault>,
    /// The host services that have a listening socket.
    pub listening: BTreeSet<String>,
    /// The failed link checks.
    pub links: Vec<LinkFault>,
    /// One host that replies to probes, for each interface on which the peer's hellos do not arrive.
    pub reached: Vec<(Giid, IpAddr)>,
    /// Hosts that do not reply to probes, so that the peer can try them.
    pub unanswered: Vec<(Giid, IpAddr)>,
}

/// The priority penalty for `faults`. One essential service outweighs all auxiliary ones.
pub fn penalty(faults: &[ServiceFault]) -> u16 {
    let sum = |impact, weight: u16| -> u16 {
        let matching = faults.iter().filter(|it| it.impact == impact);
        matching.take(3).map(|_| weight).sum()
    };
    match sum(Impact::Essential, 40) + sum(Impact::Auxiliary, 12) {
        0 => 0,
        sum => BASE_PENALTY + sum,
    }
}
