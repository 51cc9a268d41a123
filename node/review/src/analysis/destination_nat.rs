//! The flows that `destination-nat` rules translate, and their outcomes.

use std::collections::BTreeMap;

use forwarding::decision::ingress_of;
use session::policy::{DestinationNatAction, RangeSet, Transport, transport_key};
use types::{Endpoint, FlowKey, Protocol};

use super::diagram::Node;
use super::fields::Field;
use super::firewall::DecidedRegion;
use super::reach::{Reachability, ReachabilityBuilder};
use super::senders::EquivalentSenders;
use super::target::{DeliveryTarget, DestinationNat, transports_before_nat};
use super::{PolicyAnalyzer, PolicyFinding};

impl PolicyAnalyzer {
    /// Finds the rules that translate flows to their address, of which none is allowed.
    pub(super) fn unallowed_destination_nat(
        &mut self,
        reach: &Reachability<'_>,
        regions: &[DecidedRegion],
    ) -> Vec<PolicyFinding> {
        let (diagrams, mut by_server) = (&mut self.diagrams, BTreeMap::<_, Vec<_>>::new());
        for region in regions {
            if let DeliveryTarget::Host(DestinationNat::Fixed(server), _) = region.outcome.target {
                by_server.entry(server).or_default().push(region);
            }
        }
        let mut findings = Vec::new();
        for rule in reach
            .input
            .decider()
            .policy()
            .destination_nat_rules()
            .rules()
        {
            let matching = reach.conditions.matching(diagrams, &rule.conditions);
            let (mut is_used, mut is_allowed) = (false, false);
            for region in by_server.get(&rule.action.address).into_iter().flatten() {
                let flows = region.flows_in(diagrams, matching);
                is_used |= !flows.is_empty();
                is_allowed |= diagrams.overlaps(flows, region.allowed);
            }
            if is_used && !is_allowed {
                findings.push(PolicyFinding::UnallowedDestinationNat(rule.number));
            }
        }
        findings
    }
}

impl<'a, 'd> ReachabilityBuilder<'a, 'd> {
    pub(super) fn add_translated_flows(&mut self) {
        let decider = self.input.decider();
        let rules = decider.policy().destination_nat_rules().rules();
        if rules.is_empty() {
            return;
        }
        let skipped = self.input.unanalyzed_destinations();
        let families = [true, false].map(|it| (it, self.flows_to_all_but(&skipped, it)));
        let private = &decider.site_networks().private;
        let private = private.difference(&self.input.own_addresses());
        let private = self.diagrams.flows_with(Field::Destination, &private);
        let mut rest = Node::ALL;
        for rule in rules {
            let matching = self
                .conditions
                .matching_on_arrival(self.diagrams, &rule.conditions);
            let first = self.diagrams.restrict(rest, matching);
            rest = self.diagrams.without(rest, matching);
            for (is_ipv4, addressed) in families {
                let flows = self.diagrams.restrict(first, addressed);
                for class in self.classes_of_translated_flows(flows, rule.action, private) {
                    let groups = self.senders.groups.iter().enumerate();
                    for (index, group) in groups.filter(|it| it.1.is_ipv4 == is_ipv4) {
                        let flows = self.diagrams.restrict(class, group.flows);
                        self.add_translated_class(index, flows);
                    }
                }
            }
        }
    }

    /// Adds a `class` of the flows of the group of senders at `index`, unless their rule leaves them unchanged.
    fn add_translated_class(&mut self, index: usize, class: Node) {
        let Some((sender, key, target)) = self.translated_sample(class) else {
            return;
        };
        let (decider, translated) = (self.input.decider(), FlowKey { dst: target, ..key });
        let selection = decider
            .policy()
            .classify_flow(&ingress_of(sender.interface), &translated);
        let mut exits = self.possible_exits(sender.tenant, selection.service, &translated);
        let input = self.input;
        let routed = |it| {
            decider
                .all_fib_egresses(it)
                .chain(input.learnable_egresses(it))
        };
        exits.extend(routed(target).map(|it| it.hop.interface));
        for (_, senders) in self.parts_of_group(index, exits).iter() {
            let flows = self.diagrams.restrict(class, *senders);
            if let Some((sender, key, to)) = self.translated_sample(flows) {
                let from = ingress_of(sender.interface);
                for delivery in decider.all_translated_deliveries(&from, (&key, to), routed(to)) {
                    self.add_path(sender, (&key, &delivery), flows);
                }
            }
        }
    }

    /// Divides the `flows` of a rule by whether they already have its address, that host's 1:1 address or its port, and
    /// by their services.
    fn classes_of_translated_flows(
        &mut self,
        flows: Node,
        action: DestinationNatAction,
        private: Node,
    ) -> Vec<Node> {
        if flows.is_empty() {
            return Vec::new();
        }
        let decider = self.input.decider();
        let target = RangeSet::of_prefixes([action.address.into()]);
        let mapped = decider.policy().nat().static_mappings().filter_map(|it| {
            let mapping = DestinationNat::Mapped {
                remote: it.public_prefix,
                local: it.inside_prefix,
            };
            let is_inside = it.inside_prefix.contains(&action.address);
            is_inside.then(|| {
                mapping
                    .addresses_before_nat(target.clone())
                    .ranges()
                    .to_vec()
            })
        });
        let mapped = mapped.flatten().collect();
        let keys = |port| [Protocol::TCP, Protocol::UDP].map(|it| transport_key(it, port));
        let ports: RangeSet = action
            .port
            .into_iter()
            .flat_map(keys)
            .map(|it| (it, it))
            .collect();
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
        let by_address = [target, mapped].map(|it| (Field::Destination, it));
        let by_transport = served
            .map(before_nat)
            .chain([ports])
            .map(|it| (Field::Transport, it));
        let divisions = by_address.into_iter().chain(by_transport);
        let divisions = divisions.map(|(field, values)| self.diagrams.flows_with(field, &values));
        let mut classes = vec![flows];
        for part in divisions.chain([private]).collect::<Vec<_>>() {
            let split = |it| {
                [
                    self.diagrams.restrict(it, part),
                    self.diagrams.without(it, part),
                ]
            };
            let halves = classes.into_iter().flat_map(split);
            classes = halves.filter(|it| !it.is_empty()).collect();
        }
        classes
    }

    /// One of `flows`, with its sender and its new destination; `None` if their rule leaves them unchanged.
    fn translated_sample(
        &mut self,
        flows: Node,
    ) -> Option<(&'d EquivalentSenders<'a>, FlowKey, Endpoint)> {
        let flow = self.diagrams.example_flow(flows)?;
        let (sender, key) = (self.senders.of_flow(flow)?, flow.key());
        let from = ingress_of(sender.interface);
        let target = self.input.decider().find_destination_nat(&from, &key)?;
        Some((sender, key, target.to))
    }
}
