//! Checks that a node's policy allows none or all of the flows that a firewall assertion matches.

use session::policy::{FlowMatch, RangeSet, address_from_key, transport_key};
use types::{FlowKey, Name, Protocol};

use super::PolicyAnalyzer;
use super::classes::{EquivalentSenders, flow_key, lowest_value};
use super::diagram::{DecisionDiagrams, FLOW_FIELD_COUNT, Node};
use super::reach::{FlowsWithSameOutcome, Reachability};
use super::target::DeliveryTarget;

/// Whether a firewall assertion requires that its flows are never or always delivered.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ExpectedDelivery {
    /// No path delivers a flow whose original or translated destination matches.
    Never,
    /// Every path delivers each flow whose original destination matches, and none is redirected to the router.
    Always,
}

/// The result of checking a firewall assertion against the policy and routes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum AssertionResult {
    /// The assertion holds for every flow that it matches.
    Holds,
    /// The assertion matches no flow that can arrive.
    Vacuous,
    /// The assertion is violated by this flow.
    Violated(Box<Counterexample>),
}

/// A flow that violates a firewall assertion.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Counterexample {
    /// The interface on which the flow arrives.
    pub ingress: Name,
    /// The tenant of the flow's source; `None` for the global tenant.
    pub tenant: Option<Name>,
    /// The flow's addresses, ports and protocol on arrival, before NAT.
    pub key: FlowKey,
    /// Whether the flow goes to the router or to a host, and its destination NAT.
    pub target: DeliveryTarget,
    /// The number of the firewall rule that decides the flow, if any.
    pub firewall_rule_number: Option<u32>,
    /// The service that matches the flow; `None` if there is none or the flow is for the router itself.
    pub service: Option<Name>,
    /// Whether the flow would reach its destination if policy allowed it.
    pub is_deliverable_if_allowed: bool,
}

impl PolicyAnalyzer {
    /// Checks that the flows matching `conditions` are never or always delivered, as `expectation` requires. Flows to
    /// the router itself count only with `includes_router`.
    pub fn check_assertion(
        &mut self,
        reach: &Reachability<'_>,
        conditions: &FlowMatch,
        expectation: ExpectedDelivery,
        includes_router: bool,
    ) -> AssertionResult {
        let (diagrams, mut result) = (&mut self.diagrams, AssertionResult::Vacuous);
        // The best example comes from the widest class of IPv4 senders.
        let mut regions: Vec<_> = reach.regions().collect();
        regions.sort_by_cached_key(|(sender, _)| {
            let ranges = sender.sources.ranges().iter();
            let widest = ranges.map(|(first, last)| last - first).max();
            (sender.sample_address.is_ipv6(), std::cmp::Reverse(widest))
        });
        for (sender, region) in regions {
            let target = region.outcome.target;
            if target == DeliveryTarget::Router && !includes_router {
                continue;
            }
            let mut matching = region.matching_flows_diagram(
                diagrams,
                sender,
                (conditions, DeliveryTarget::UNTRANSLATED),
            );
            // A redirected flow reaches the router, and never the destination that it names.
            let is_redirected = matches!(target, DeliveryTarget::Redirected(..));
            if is_redirected && matching != Node::NO_FLOWS {
                result = AssertionResult::Holds;
            }
            if expectation == ExpectedDelivery::Never && is_redirected {
                if !includes_router {
                    continue;
                }
                matching = region.matching_flows_diagram(diagrams, sender, (conditions, target));
            } else if expectation == ExpectedDelivery::Never
                && target != DeliveryTarget::UNTRANSLATED
            {
                let translated =
                    region.matching_flows_diagram(diagrams, sender, (conditions, target));
                matching = diagrams.combine_by_first_match(&[matching, translated]);
            }
            if matching != Node::NO_FLOWS {
                result = AssertionResult::Holds;
            }
            let violating = match expectation {
                ExpectedDelivery::Never => diagrams.restrict(matching, region.allowed_flows),
                ExpectedDelivery::Always if is_redirected => matching,
                ExpectedDelivery::Always => {
                    diagrams.restrict_to_complement(matching, region.allowed_flows)
                }
            };
            if let Some(flow) = example_flow(diagrams, violating) {
                let found = explain_flow(diagrams, reach, (sender, region), flow);
                return AssertionResult::Violated(Box::new(found));
            }
        }
        result
    }
}

/// Describes `flow` with the denial, or else the rule or service, that decides it.
fn explain_flow(
    diagrams: &mut DecisionDiagrams,
    reach: &Reachability<'_>,
    (sender, region): (&EquivalentSenders<'_>, &FlowsWithSameOutcome),
    flow: [u128; FLOW_FIELD_COUNT],
) -> Counterexample {
    let rule = diagrams
        .evaluate(region.rules, flow)
        .firewall_rule_position();
    let mut found = build_counterexample(reach, (sender, region), flow, rule);
    let denial = reach.denial_lists.get(region.outcome.denials).find(|it| {
        let held = it.held_flows(diagrams, region.rules);
        diagrams.evaluate(held, flow) != Node::NO_FLOWS
    });
    if let Some(denial) = denial {
        found.firewall_rule_number = None;
        found.service = denial.entry.as_ref().map(|it| it.0.clone());
    }
    found
}

pub(super) fn build_counterexample(
    reach: &Reachability<'_>,
    (sender, region): (&EquivalentSenders<'_>, &FlowsWithSameOutcome),
    [destination, transport, source, port]: [u128; FLOW_FIELD_COUNT],
    rule: Option<usize>,
) -> Counterexample {
    let (decider, target) = (reach.input.decider(), region.outcome.target);
    let [source, destination] = [source, destination].map(address_from_key);
    let mut key = flow_key(source, destination, transport);
    if matches!(key.protocol, Protocol::TCP | Protocol::UDP) {
        key.src.port = u16::try_from(port).unwrap_or(u16::MAX);
    }
    let policy = decider.policy();
    let from = crate::pipeline::policy_ingress(sender.interface);
    let selection = policy.classify_flow(&from, &decider.key_for_service_match(&key));
    let is_translated = decider.find_destination_nat(&from, &key).is_some();
    let service = selection
        .service
        .filter(|_| !target.is_router() && !is_translated);
    let rule = rule.and_then(|it| policy.firewall().rules().get(it));
    Counterexample {
        ingress: sender.interface.plan.name.clone(),
        tenant: sender.tenant.cloned(),
        key,
        target,
        firewall_rule_number: rule.map(|it| it.number),
        service: service.map(|it| it.service.name.clone()),
        is_deliverable_if_allowed: region.outcome.is_deliverable,
    }
}

/// Picks one flow of `set` as an example, preferring host addresses and common ports; `None` if `set` is empty.
pub(super) fn example_flow(
    diagrams: &DecisionDiagrams,
    set: Node,
) -> Option<[u128; FLOW_FIELD_COUNT]> {
    let first = diagrams.split_into_flow_ranges(set, 1).pop()?;
    let prefer = |set: &RangeSet, values: &[u128]| {
        let found = values.iter().copied().find(|it| set.contains(*it));
        found.or(lowest_value(set))
    };
    // The lowest address is often that of a network.
    let host = |set: &RangeSet| {
        let wide = set.ranges().iter().find(|(first, last)| last - first > 10);
        wide.map(|(first, _)| first + 10).or(lowest_value(set))
    };
    let ports = [443, 22, 80].map(|it| transport_key(Protocol::TCP, it));
    Some([
        host(&first.destinations)?,
        prefer(&first.transports, &ports)?,
        host(&first.sources)?,
        prefer(&first.source_ports, &[49_152])?,
    ])
}
