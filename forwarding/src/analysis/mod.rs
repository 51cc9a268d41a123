//! Computes which flows a plan allows, without a running data plane.
//!
//! Addresses and ports are divided into classes within which services and routes give one result. The pipeline's own decision
//! function routes one flow of each class. Firewall rules and access policies are then applied to whole sets of flows, which are
//! stored as decision diagrams. All paths count as live, so a flow can have several.

mod assertion;
mod classes;
mod describe;
mod diagram;
mod difference;
mod findings;
mod nat_rules;
mod reach;
mod sessions;
mod target;

use std::net::IpAddr;

use session::policy::{Access, RangeSet};
use types::Giid;

use crate::model::plan::Topology;
use crate::model::routing::Routing;
use crate::pipeline::Decider;

pub use assertion::{AssertionResult, Counterexample, Expectation};
pub use describe::FlowFormatter;
pub use diagram::FlowRanges;
pub use difference::{AccessChange, ChangeKind};
pub use findings::PolicyFinding;
pub use reach::Reachability;
pub use sessions::{SessionEffect, session_effect};
pub use target::{DeliveryTarget, Translation};

/// The input of the access analysis: one node's interfaces, policy and routes, with the context needed to evaluate them
/// offline.
#[derive(Debug)]
pub struct AnalysisInput {
    /// Interfaces, policy and configured routes.
    pub topology: Topology,
    /// The routes that are resolved through other routes.
    pub routing: Routing,
    /// The peer node's addresses. The analysis skips traffic to them, because the peer filters it.
    pub peer_addresses: RangeSet,
    /// The services on the router's own addresses. For each address and port, the first matching entry applies.
    pub local_services: Vec<LocalService>,
    /// The interfaces on which a routing protocol may learn any prefix that has no configured route.
    pub dynamic_route_interfaces: Vec<Giid>,
    /// Whether an assertion names an egress interface. If neither an assertion nor a rule does, the analysis need not
    /// distinguish paths.
    pub has_egress_assertion: bool,
}

/// A service on one of the router's addresses.
#[derive(Clone, Debug)]
pub struct LocalService {
    /// The router address on which the service listens.
    pub address: IpAddr,
    /// The service's protocols and ports, as transport keys.
    pub transports: RangeSet,
    /// The ingress interfaces on which the service is offered.
    pub interfaces: RangeSet,
    /// Whether later services may use this service's ports on the interfaces on which it is not offered. If not, the
    /// ports are closed there.
    pub allows_port_reuse_on_other_interfaces: bool,
    /// The senders that may use the service if no firewall rule matches.
    pub access: Access,
}

/// The decision diagrams shared by all configurations that are analysed or compared together.
#[derive(Debug, Default)]
pub struct Analysis {
    diagrams: diagram::DecisionDiagrams,
}

impl AnalysisInput {
    const fn decider(&self) -> Decider<'_> {
        Decider {
            topology: &self.topology,
            routing: &self.routing,
        }
    }
}

impl Analysis {
    /// Whether the analysis has reached its limit on time and memory. If so, the results since this last returned false
    /// are incomplete.
    pub const fn is_work_limit_reached(&self) -> bool {
        self.diagrams.is_work_limit_reached()
    }
}
