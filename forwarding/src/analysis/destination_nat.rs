//! The flows that `destination-nat` rules translate, and their outcomes.

use session::policy::{DestinationNatAction, RangeSet, Transport, address_from_key, transport_key};
use types::Protocol;

use super::assertion::example_flow;
use super::classes::{
    EquivalentSenders, all_addresses_of_family, flow_key, valid_protocols_and_ports,
};
use super::diagram::Node;
use super::reach::{Reachability, ReachabilityBuilder, RoutingOutcome};
use super::target::{DeliveryTarget, DestinationNat, transports_before_nat};
use super::{PolicyAnalyzer, PolicyFinding};
use crate::pipeline::policy_ingress;

impl PolicyAnalyzer {
    /// Finds the rules that translate flows to their address, of which none is allowed.
    pub(super) fn unallowed_destination_nat(
        &mut self,
        reach: &Reachability<'_>,
    ) -> Vec<PolicyFinding> {
        let mut findings = Vec::new();
        for rule in reach
            .input
            .decider()
            .policy()
            .destination_nat_rules()
            .rules()
        {
            let (mut is_used, mut is_allowed) = (false, false);
            for (sender, region) in reach.regions() {
                if matches!(region.outcome.target, DeliveryTarget::Host(DestinationNat::Fixed(it), _) if it == rule.action.address)
                {
                    let conditions = (&rule.conditions, DeliveryTarget::UNTRANSLATED);
                    let flows =
                        region.matching_flows_diagram(&mut self.diagrams, sender, conditions);
                    is_used |= flows != Node::NO_FLOWS;
                    is_allowed |=
                        self.diagrams.restrict(flows, region.allowed_flows) != Node::NO_FLOWS;
                }
            }
            if is_used && !is_allowed {
                findings.push(PolicyFinding::UnallowedDestinationNat(rule.number));
            }
        }
        findings
    }
}

impl<'a> ReachabilityBuilder<'a, '_> {
    /// Adds the flows of `sender` that `destination-nat` rules translate to `by_outcome`, which has the redirected ones.
    /// Returns the flows of both kinds, to which no service applies.
    pub(super) fn add_translated_flows(
        &mut self,
        sender: &EquivalentSenders<'a>,
        by_outcome: &mut Vec<(RoutingOutcome, Node)>,
    ) -> Node {
        let mut taken: Vec<_> = by_outcome.iter().map(|(_, flows)| *flows).collect();
        let redirected = self.diagrams.combine_by_first_match(&taken);
        let rules = self
            .input
            .decider()
            .policy()
            .destination_nat_rules()
            .rules();
        if rules.is_empty() {
            return redirected;
        }
        let all = self.all_flows_of(sender);
        let mut rest = self.diagrams.restrict_to_complement(all, redirected);
        let ingress = sender.interface.plan.giid;
        for rule in rules
            .iter()
            .filter(|it| it.conditions.matches_sender(ingress, sender.tenant))
        {
            let matching = DeliveryTarget::UNTRANSLATED.matching_flows_diagram(
                self.diagrams,
                &rule.conditions,
                Node::ALL,
            );
            let flows = self.diagrams.restrict(rest, matching);
            rest = self.diagrams.restrict_to_complement(rest, matching);
            for class in self.classes_of_translated_flows(flows, rule.action) {
                if let Some(outcomes) = self.translated_outcomes(sender, class) {
                    taken.push(class);
                    by_outcome.extend(
                        outcomes
                            .into_iter()
                            .map(|it| (it, self.diagrams.restrict(class, it.scope))),
                    );
                }
            }
        }
        self.diagrams.combine_by_first_match(&taken)
    }

    fn all_flows_of(&mut self, sender: &EquivalentSenders<'a>) -> Node {
        let is_ipv4 = sender.sample_address.is_ipv4();
        let destinations =
            all_addresses_of_family(is_ipv4).difference(&self.input.unanalyzed_destinations());
        let (transports, ports) = (
            valid_protocols_and_ports(is_ipv4),
            RangeSet::from((1, u16::MAX.into())),
        );
        let sets = [&destinations, &transports, &sender.sources, &ports];
        self.diagrams
            .diagram_for_field_sets(sets.map(Some), Node::ALL)
    }

    /// Divides the `flows` of a rule by whether they already have its address, that host's 1:1 address or its port, and
    /// by their services.
    fn classes_of_translated_flows(
        &mut self,
        flows: Node,
        action: DestinationNatAction,
    ) -> Vec<Node> {
        let decider = self.input.decider();
        let target = RangeSet::of_prefixes([action.address.into()]);
        let mapped =
            decider
                .policy()
                .nat()
                .static_mappings()
                .fold(RangeSet::default(), |all, it| {
                    let mapping = DestinationNat::Mapped {
                        remote: it.public_prefix,
                        local: it.inside_prefix,
                    };
                    all.union(&mapping.addresses_before_nat(target.clone()))
                });
        let keys = |port| [Protocol::TCP, Protocol::UDP].map(|it| transport_key(it, port));
        let ports: RangeSet = action
            .port
            .into_iter()
            .flat_map(keys)
            .map(|it| (it, it))
            .collect();
        let own = RangeSet::of_prefixes(decider.topology.own_addresses().map(Into::into));
        let private = decider.site_networks().private.difference(&own);
        let by_address = [&target, &mapped, &private].map(|it| [Some(it), None, None, None]);
        let services = decider.policy().services_covering(action.address);
        let served = services
            .iter()
            .filter_map(|it| it.transport)
            .chain(decider.policy().denied_transports(action.address))
            .map(Transport::to_range_set);
        let before_nat = |keys: RangeSet| {
            action
                .port
                .map(|it| transports_before_nat(&keys, it))
                .unwrap_or(keys)
        };
        let transports: Vec<_> = served.map(before_nat).chain([ports]).collect();
        let mut classes = vec![flows];
        for sets in by_address
            .into_iter()
            .chain(transports.iter().map(|it| [None, Some(it), None, None]))
        {
            let part = self.diagrams.diagram_for_field_sets(sets, Node::ALL);
            let split = |it| {
                [
                    self.diagrams.restrict(it, part),
                    self.diagrams.restrict_to_complement(it, part),
                ]
            };
            classes = classes
                .into_iter()
                .flat_map(split)
                .filter(|it| *it != Node::NO_FLOWS)
                .collect();
        }
        classes
    }

    /// The outcomes of a `class` of flows on all paths to their target; `None` if their rule leaves them unchanged.
    fn translated_outcomes(
        &mut self,
        sender: &EquivalentSenders<'a>,
        class: Node,
    ) -> Option<Vec<RoutingOutcome>> {
        let [destination, transport, source, port] = example_flow(self.diagrams, class)?;
        let mut key = flow_key(
            address_from_key(source),
            address_from_key(destination),
            transport,
        );
        key.src.port = u16::try_from(port).ok()?;
        let (decider, from) = (self.input.decider(), policy_ingress(sender.interface));
        let target = decider.find_destination_nat(&from, &key)?.to;
        let routed = decider
            .all_fib_egresses(target)
            .chain(self.input.learnable_egresses(target));
        let deliveries = decider
            .all_translated_deliveries(&from, (&key, target), routed)
            .into_iter();
        Some(
            deliveries
                .flat_map(|it| self.routing_outcomes(sender, &key, &it))
                .flatten()
                .collect(),
        )
    }
}
