//! Computes which flows a plan allows, without a running data plane.
//!
//! Senders, addresses and ports are divided into classes within which services and routes give one result. The pipeline's own
//! decision function routes one flow of each class. Firewall rules and access policies are then applied to whole sets of flows,
//! which are stored as decision diagrams, and only to the flows that a question concerns. All paths count as live, so a flow
//! can have several.

mod address_names;
mod address_order;
mod assertion;
mod change_list;
mod changed_scope;
mod classes;
mod conditions;
mod denials;
mod describe;
mod destination_nat;
mod diagram;
mod difference;
mod fail_closed;
mod fields;
mod findings;
mod firewall;
mod matrix;
mod nat_rules;
mod overruled;
mod reach;
mod router;
mod senders;
mod sessions;
mod source_nat;
mod target;

use std::net::IpAddr;
use std::sync::Arc;

use forwarding::Routing;
use forwarding::decision::ForwardingDecider;
use forwarding::model::plan::Topology;
use session::policy::{RangeSet, ServiceAccessList};
use types::{Giid, Name};

pub use assertion::{Assertion, AssertionResult, Counterexample, ExpectedDelivery};
pub use change_list::{AccessChange, ChangeKind};
pub use describe::{FlowFormatter, MAX_LISTED_CHANGES};
pub use fields::FlowRanges;
pub use findings::PolicyFinding;
pub use matrix::{DestinationNetwork, NetworkAccess};
pub use overruled::Restriction;
pub use reach::Reachability;
pub use sessions::{SessionDisruption, predict_session_disruption};
pub use source_nat::SourceTranslation;
pub use target::{DeliveryTarget, DestinationNat};

/// The input of the access analysis: one node's interfaces, policy and routes, with the context needed to evaluate them
/// offline.
#[derive(Debug)]
pub struct AnalysisInput {
    /// Interfaces, policy and configured routes.
    pub topology: Topology,
    /// The routes that are resolved through other routes.
    pub routing: Routing,
    /// The peer node's addresses. The analysis skips traffic to them, because the peer filters it.
    pub peer_node_addresses: RangeSet,
    /// The services on the router's own addresses. For each address and port, the first matching entry applies.
    pub local_services: Vec<RouterHostedService>,
    /// The interfaces on which a routing protocol may learn any prefix that has no configured route.
    pub dynamic_route_interfaces: Vec<Giid>,
    /// Whether the analysis keeps the paths of a flow apart even if no firewall rule names an egress interface. An
    /// assertion that names one needs this, as does a comparison with a configuration that has such a rule.
    pub distinguishes_egresses: bool,
}

/// A service on one of the router's addresses.
#[derive(Clone, Debug)]
pub struct RouterHostedService {
    /// The router address on which the service listens.
    pub address: IpAddr,
    /// The service's protocols and ports, as transport keys.
    pub protocols_and_ports: RangeSet,
    /// The ingress interfaces on which the service is offered.
    pub interfaces: Arc<RangeSet>,
    /// Whether later services may use this service's ports on the interfaces on which it is not offered. If not, the
    /// ports are closed there.
    pub allows_port_reuse_on_other_interfaces: bool,
    /// The senders that may use the service if no firewall rule matches.
    pub access: ServiceAccessList,
}

/// The decision diagrams shared by all configurations that are analysed or compared together.
#[derive(Debug, Default)]
pub struct PolicyAnalyzer {
    diagrams: diagram::DecisionDiagrams,
    interface_keys: ahash::HashMap<Name, u128>,
}

impl AnalysisInput {
    /// Whether the analysis keeps the paths of a flow apart by their egress interface.
    pub fn has_egress_conditions(&self) -> bool {
        let mut rules = self.decider().policy().firewall().rules().iter();
        self.distinguishes_egresses || rules.any(|it| !it.conditions.egress.is_unrestricted())
    }

    const fn decider(&self) -> ForwardingDecider<'_> {
        ForwardingDecider::offline(&self.topology, &self.routing)
    }
}

impl PolicyAnalyzer {
    /// Creates an analyzer that stores each large address set of `inputs` once, however many rules name it.
    pub fn new(inputs: &[&AnalysisInput]) -> Self {
        let (mut conditions, mut others) = (Vec::new(), Vec::new());
        for input in inputs {
            let policy = input.decider().policy();
            conditions.extend(policy.firewall().rules().iter().map(|it| &it.conditions));
            conditions.extend(
                policy
                    .source_nat_rules()
                    .rules()
                    .iter()
                    .map(|it| &it.conditions),
            );
            conditions.extend(
                policy
                    .redirect_rules()
                    .rules()
                    .iter()
                    .map(|it| &it.conditions),
            );
            conditions.extend(
                policy
                    .destination_nat_rules()
                    .rules()
                    .iter()
                    .map(|it| &it.conditions),
            );
            others.extend([input.non_host_addresses(), input.internal_addresses()]);
            others.extend(policy.service_prefix_groups().map(RangeSet::of_prefixes));
        }
        let fields = conditions
            .iter()
            .flat_map(|it| [&it.source, &it.destination]);
        let named = fields.flat_map(|it| it.include.iter().chain(&it.exclude));
        let order = address_order::AddressOrder::new(named.map(|it| &**it).chain(&others));
        Self {
            diagrams: diagram::DecisionDiagrams::new(order),
            ..Self::default()
        }
    }

    /// Whether the analysis has reached its limit on time and memory. If so, all results computed since this method
    /// last returned `false` are incomplete.
    pub const fn is_work_limit_reached(&self) -> bool {
        self.diagrams.is_work_limit_reached()
    }
}
