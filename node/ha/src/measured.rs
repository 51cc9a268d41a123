//! The measured health of a node's services and shared links.
//!
//! A service reports a [`ServiceFault`]. Its [`FaultImpact`] alone decides the effect on readiness, role placement and the
//! verdict. The nodes exchange these types in a positional encoding, so their fields and variants must not change.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use types::{Giid, Name};

/// The base priority penalty of a node with a service fault: the smallest value that outweighs any difference between
/// VRRP priorities.
const MIN_SERVICE_FAULT_PRIORITY_PENALTY: u16 = 254;

/// The effect of a service fault on readiness and role placement, least severe first.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
pub enum FaultImpact {
    /// All services still work, and only an alarm is raised.
    Warning,
    /// A service is down, and a switchover would not help. The pair is not `protected`.
    Shared,
    /// This node lacks an auxiliary service. It is not ready, and switches over to a healthier peer with all sessions.
    Auxiliary,
    /// This node lacks a service that hosts depend on. It switches over even if the peer lacks sessions.
    Essential,
}

impl FaultImpact {
    /// Whether the fault is specific to one node, so that a switchover could help.
    pub const fn is_node_specific(self) -> bool {
        matches!(self, Self::Auxiliary | Self::Essential)
    }
}

/// A fault of one of the node's services, with its alarm text and its impact.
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
    pub impact: FaultImpact,
}

/// The result of a failed link check.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum LinkFaultKind {
    /// Hosts on the network reply only to the peer, and not to this node.
    Isolated,
    /// The network is split: the two nodes reach different hosts on it.
    Partitioned,
    /// Neither the peer nor a known host replies on the network.
    Silent,
    /// The peer does not reply on the network, and no host is known that could be probed.
    Untested,
}

/// A failed link check, for all networks of one device that fail in the same way.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct LinkFault {
    /// The interface that stands for the device in [`NodeFacts::interfaces_down`](crate::verdict::NodeFacts::interfaces_down).
    pub link: Name,
    /// The names of the affected interfaces and their Linux device, as text for messages.
    pub description: String,
    /// How the link check fails on these networks.
    pub kind: LinkFaultKind,
}

/// A node's service faults and link check results, as sent to its peer.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct HealthMeasurements {
    /// The faults above [`FaultImpact::Warning`], most severe first.
    pub services: Vec<ServiceFault>,
    /// The names of the host services that have a listening socket.
    pub listening: BTreeSet<String>,
    /// The failed link checks.
    pub links: Vec<LinkFault>,
    /// One host that replies to probes, for each interface on which the peer's link-check hellos do not arrive.
    pub reached: Vec<(Giid, IpAddr)>,
    /// The hosts that do not reply to this node's probes, so that the peer can probe them too.
    pub unanswered: Vec<(Giid, IpAddr)>,
}

/// The VRRP priority penalty for the service `faults`. One essential service outweighs all auxiliary ones.
pub fn fault_penalty(faults: &[ServiceFault]) -> u16 {
    let sum = |impact, weight: u16| -> u16 {
        let matching = faults.iter().filter(|it| it.impact == impact);
        matching.take(3).map(|_| weight).sum()
    };
    match sum(FaultImpact::Essential, 40) + sum(FaultImpact::Auxiliary, 12) {
        0 => 0,
        sum => MIN_SERVICE_FAULT_PRIORITY_PENALTY + sum,
    }
}
