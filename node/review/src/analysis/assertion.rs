//! Checks that a node's policy allows none or all of the flows that a firewall assertion matches.

use session::policy::FlowMatch;
use types::{FlowKey, Name};

use super::PolicyAnalyzer;
use super::diagram::{DecisionDiagrams, Node};
use super::fields::SampleFlow;
use super::firewall::{DecidedRegion, Scope};
use super::reach::Reachability;
use super::target::DeliveryTarget;

/// A statement about the flows that meet some conditions.
#[derive(Clone, Debug)]
pub struct Assertion {
    /// The conditions that select the flows.
    pub conditions: FlowMatch,
    /// What must happen to them.
    pub expectation: ExpectedDelivery,
    /// Whether flows to the router itself count.
    pub includes_router: bool,
}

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
    /// Checks each of `assertions`. Only the firewall rules that can match their flows are evaluated.
    pub fn check_assertions(
        &mut self,
        reach: &Reachability<'_>,
        assertions: &[Assertion],
    ) -> Vec<AssertionResult> {
        let diagrams = &mut self.diagrams;
        let matching = assertions.iter();
        let matching = matching.map(|it| reach.conditions.matching(diagrams, &it.conditions));
        let matching: Vec<_> = matching.collect();
        let named = diagrams.union(&matching);
        let scope = Scope {
            arriving: Node::NO_FLOWS,
            named: diagrams.with_any_egress(named),
        };
        let regions = reach.decide(diagrams, scope);
        let check = |it| diagrams.temporarily(|diagrams| reach.check(diagrams, &regions, it));
        assertions.iter().zip(matching).map(check).collect()
    }
}

impl Reachability<'_> {
    fn check(
        &self,
        diagrams: &mut DecisionDiagrams,
        regions: &[DecidedRegion],
        (assertion, named): (&Assertion, Node),
    ) -> AssertionResult {
        let (mut result, mut violations) = (AssertionResult::Vacuous, Vec::new());
        for region in regions {
            let target = region.outcome.target;
            if target == DeliveryTarget::Router && !assertion.includes_router {
                continue;
            }
            let arriving = region.flows_in(diagrams, named);
            // A redirected flow reaches the router, and never the destination that it names.
            let is_redirected = matches!(target, DeliveryTarget::Redirected(..));
            let (translated, violating) = match assertion.expectation {
                ExpectedDelivery::Always if is_redirected => (Node::NO_FLOWS, arriving),
                ExpectedDelivery::Always => {
                    (Node::NO_FLOWS, diagrams.without(arriving, region.allowed))
                }
                ExpectedDelivery::Never if is_redirected && !assertion.includes_router => {
                    (Node::NO_FLOWS, Node::NO_FLOWS)
                }
                ExpectedDelivery::Never => {
                    let translated = region.flows_translated_into(diagrams, named);
                    let public = if is_redirected {
                        Node::NO_FLOWS
                    } else {
                        arriving
                    };
                    let reaching = diagrams.union(&[public, translated]);
                    (translated, diagrams.restrict(reaching, region.allowed))
                }
            };
            if !arriving.is_empty() || !translated.is_empty() {
                result = AssertionResult::Holds;
            }
            violations.extend((!violating.is_empty()).then_some((region, violating)));
        }
        let example = self.best_example(diagrams, &violations);
        example.map_or(result, |it| AssertionResult::Violated(Box::new(it)))
    }

    /// A flow of the widest class of IPv4 senders that has one among `violations`, with the denial, or else the rule or
    /// service, that decides it.
    fn best_example(
        &self,
        diagrams: &mut DecisionDiagrams,
        violations: &[(&DecidedRegion, Node)],
    ) -> Option<Counterexample> {
        let all = diagrams.union(&violations.iter().map(|it| it.1).collect::<Vec<_>>());
        let senders = self.senders.classes.iter().filter(|_| !all.is_empty());
        let senders = senders.filter(|it| diagrams.overlaps(all, it.flows));
        let sender = senders.min_by_key(|sender| {
            let ranges = sender.sources.ranges().iter();
            let widest = ranges.map(|(first, last)| last - first).max();
            (sender.sample_address.is_ipv6(), std::cmp::Reverse(widest))
        })?;
        let (region, flow) = violations.iter().find_map(|(region, flows)| {
            let flows = diagrams.restrict(*flows, sender.flows);
            Some((region, diagrams.example_flow(flows)?))
        })?;
        let mut found = self.describe_example(diagrams, region, flow)?;
        let mut denials = self.denials.get(region.outcome.denials).zip(&region.held);
        if let Some((denial, _)) = denials.find(|it| !diagrams.evaluate(*it.1, flow).is_empty()) {
            found.firewall_rule_number = None;
            found.service = denial.entry().map(|it| it.0.clone());
        }
        Some(found)
    }

    /// Describes `flow`, which is in `region`, with its first matching rule and its service.
    pub(super) fn describe_example(
        &self,
        diagrams: &DecisionDiagrams,
        region: &DecidedRegion,
        flow: SampleFlow,
    ) -> Option<Counterexample> {
        let (decider, target) = (self.input.decider(), region.outcome.target);
        let (sender, key, policy) = (self.senders.of_flow(flow)?, flow.key(), decider.policy());
        let from = forwarding::decision::ingress_of(sender.interface);
        let selection = policy.classify_flow(&from, &decider.key_for_service_match(&key));
        let is_translated = decider.find_destination_nat(&from, &key).is_some();
        let service = selection
            .service
            .filter(|_| !target.is_router() && !is_translated);
        let rule = diagrams.evaluate(region.rules, flow).rule_position();
        let rule = rule.and_then(|it| policy.firewall().rules().get(it));
        Some(Counterexample {
            ingress: sender.interface.plan.name.clone(),
            tenant: sender.tenant.cloned(),
            key,
            target,
            firewall_rule_number: rule.map(|it| it.number),
            service: service.map(|it| it.service.name.clone()),
            is_deliverable_if_allowed: region.outcome.is_deliverable,
        })
    }
}
