//! The effect of the ordered NAT rules on which flows are delivered, and where.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::{
    NatRule, RangeSet, RedirectAction, SourceNatAddress, interface_key, match_values_of_protocol,
    transport_key,
};
use types::{FlowKey, Giid, Name, Protocol};

use super::assertion::example_flow;
use super::classes::{
    EquivalentSenders, all_addresses_of_family, flow_key, protocol_and_port_of_value,
    valid_protocols_and_ports,
};
use super::diagram::Node;
use super::reach::{ReachabilityBuilder, RoutingOutcome};
use super::source_nat::{EgressAndDefaultTranslation, SourceTranslation};
use super::target::{DeliveryTarget, transports_before_nat};
use crate::pipeline::ServiceAndEgress;

/// The cache key for the set of flows that are not dropped for lack of a source NAT address.
///
/// It holds the sender's interface and tenant, the delivery target, the egress interface, and two flags: whether source
/// address selection succeeds without a NAT rule, and whether it succeeds with a rule that names no address.
pub(super) type SourceNatCacheKey<'a> = (Giid, Option<&'a Name>, DeliveryTarget, Giid, [bool; 2]);

/// For a redirect rule's number and a port of the router: the ingress interfaces on which the rule takes flows to that
/// port although no service is offered there, each with whether the flows are IPv4.
pub(super) type UnservedRedirects = BTreeMap<(u32, u16), BTreeSet<(Name, bool)>>;

impl<'a> ReachabilityBuilder<'a, '_> {
    /// The egress and default source translation of the flow `key`, if the analysis keeps its path `delivery` apart.
    pub(super) fn egress_and_default_translation(
        &self,
        sender: &EquivalentSenders<'a>,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'a>,
    ) -> Option<EgressAndDefaultTranslation> {
        let (rule_egresses, egress) = self.rule_egresses.zip(delivery.egress)?;
        let (decider, ingress) = (self.input.decider(), sender.interface.plan.giid);
        let exit = &self.input.topology.by_giid(egress.hop.interface)?.plan;
        if decider.translated_source((ingress, key), (delivery, egress), None) == Ok(None) {
            let is_named = rule_egresses.contains(&exit.name);
            is_named.then_some((exit.giid, SourceTranslation::None))
        } else {
            Some((exit.giid, SourceTranslation::Automatic))
        }
    }

    /// The flows of `sender` on the path `delivery` that are not dropped for lack of a source NAT address. `key` is a
    /// sample of these flows, which are all treated alike except that they may match different NAT rules.
    pub(super) fn flows_not_dropped_by_source_nat(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (key, delivery): (&FlowKey, &ServiceAndEgress<'a>),
        target: DeliveryTarget,
    ) -> Node {
        let (decider, ingress) = (self.input.decider(), sender.interface.plan.giid);
        let Some(egress) = delivery.egress else {
            return Node::ALL;
        };
        let works = |chosen| {
            let source = decider.translated_source((ingress, key), (delivery, egress), chosen);
            source.is_ok()
        };
        let (rules, by_default) = (decider.policy().source_nat_rules().rules(), works(None));
        let default = if by_default {
            Node::ALL
        } else {
            Node::NO_FLOWS
        };
        if rules.is_empty() {
            return default;
        }
        let (exit, by_egress) = (egress.hop.interface, works(Some(SourceNatAddress::Egress)));
        if by_default && by_egress {
            return Node::ALL;
        }
        let cached = (
            ingress,
            sender.tenant,
            target,
            exit,
            [by_default, by_egress],
        );
        *self.source_nat_flow_cache.entry(cached).or_insert_with(|| {
            let applicable = rules.iter().filter(|it| {
                it.conditions.matches_sender(ingress, sender.tenant)
                    && it.conditions.egress.matches(interface_key(Some(exit)))
            });
            let nodes = applicable.map(|rule| {
                let leaf = Node::rule_leaf(
                    0,
                    by_egress || rule.action.address != SourceNatAddress::Egress,
                );
                target.matching_flows_diagram(self.diagrams, &rule.conditions, leaf)
            });
            let nodes: Vec<_> = nodes.collect();
            let first = self.diagrams.combine_by_first_match(&nodes);
            self.diagrams.allowed_flows(first, default)
        })
    }

    /// The flows of `sender` that NAT rules redirect to the router, in disjoint sets with their outcomes.
    pub(super) fn redirected_flows(
        &mut self,
        sender: &EquivalentSenders<'a>,
    ) -> Vec<(RoutingOutcome, Node)> {
        let rules = self.input.decider().policy().redirect_rules().rules();
        if rules.is_empty() {
            return Vec::new();
        }
        let is_ipv4 = sender.sample_address.is_ipv4();
        let hosts = all_addresses_of_family(is_ipv4).difference(&self.input.non_host_addresses());
        let ports = RangeSet::from((1, u16::MAX.into()));
        let sets = [
            &hosts,
            &valid_protocols_and_ports(is_ipv4),
            &sender.sources,
            &ports,
        ];
        let mut rest = self
            .diagrams
            .diagram_for_field_sets(sets.map(Some), Node::ALL);
        let (ingress, mut all) = (sender.interface.plan.giid, Vec::new());
        for rule in rules {
            if !rule.conditions.matches_sender(ingress, sender.tenant) {
                continue;
            }
            let on_arrival = DeliveryTarget::UNTRANSLATED;
            let matching =
                on_arrival.matching_flows_diagram(self.diagrams, &rule.conditions, Node::ALL);
            let flows = self.diagrams.restrict(rest, matching);
            rest = self.diagrams.restrict_to_complement(rest, matching);
            let outcomes = self.redirect_outcomes(sender, rule.action.port);
            self.record_unserved_redirect(sender, (rule, flows), &outcomes);
            for (outcome, transports) in outcomes {
                let sets = [None, Some(&transports), None, None];
                let part = self.diagrams.diagram_for_field_sets(sets, Node::ALL);
                all.push((outcome, self.diagrams.restrict(flows, part)));
            }
        }
        all.retain(|(_, flows)| *flows != Node::NO_FLOWS);
        all
    }

    /// Records a port to which `rule` redirects some of `flows`, if the router serves none of the rule's protocols there.
    fn record_unserved_redirect(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (rule, flows): (&NatRule<RedirectAction>, Node),
        outcomes: &[(RoutingOutcome, RangeSet)],
    ) {
        let (interface, source) = (sender.interface, sender.sample_address);
        let key = flow_key(source, source, 0);
        let is_spoofed = !sender.replies_need_learned_route
            && self
                .input
                .decider()
                .relaxed_rpf_hop(interface, &key)
                .is_err();
        // No host uses the router for a family in which the interface has no address.
        if is_spoofed || interface.redirect_target_address(source).is_none() {
            return;
        }
        let served = outcomes.iter().filter(|(it, _)| it.is_deliverable);
        let served: RangeSet = served.flat_map(|(_, it)| it.ranges()).copied().collect();
        let served = served.intersection(&rule.conditions.transport.to_set());
        // A rule without a protocol names TCP and UDP, and a service such as NTP has only one of them.
        let served = same_ports_in_tcp_and_udp(&served);
        let sets = [None, Some(&served), None, None];
        let served = self.diagrams.diagram_for_field_sets(sets, Node::ALL);
        let dropped = self.diagrams.restrict_to_complement(flows, served);
        if let Some([_, transport, ..]) = example_flow(self.diagrams, dropped) {
            let (_, original_port) = protocol_and_port_of_value(transport);
            let port = rule.action.port.unwrap_or(original_port);
            let ingresses = self.unserved_redirects.entry((rule.number, port));
            let ingress = (interface.plan.name.clone(), source.is_ipv4());
            ingresses.or_default().insert(ingress);
        }
    }

    /// The outcomes of the flows of `sender` that are redirected to `port`, each with its transports on arrival.
    fn redirect_outcomes(
        &mut self,
        sender: &EquivalentSenders<'a>,
        port: Option<u16>,
    ) -> Vec<(RoutingOutcome, RangeSet)> {
        let address = sender
            .interface
            .redirect_target_address(sender.sample_address);
        let own = address.and_then(|it| self.input.topology.own_address(it));
        let Some((address, own)) = address.zip(own) else {
            let dropped = RoutingOutcome::undeliverable(DeliveryTarget::UNTRANSLATED);
            return vec![(dropped, RangeSet::all())];
        };
        let keys = |protocol| match port {
            Some(port) => (transport_key(protocol, port), transport_key(protocol, port)),
            None => match_values_of_protocol(protocol),
        };
        let translated = [Protocol::TCP, Protocol::UDP]
            .map(keys)
            .into_iter()
            .collect();
        let mut all = Vec::new();
        self.add_router_address(sender, (address, own), translated, |mut outcome, keys| {
            outcome.target = DeliveryTarget::Redirected(address, port);
            let arriving = port.map_or_else(|| keys.clone(), |it| transports_before_nat(keys, it));
            all.push((outcome, arriving));
        });
        all
    }
}

/// The transport keys of both TCP and UDP for every port that `transports` has in either.
fn same_ports_in_tcp_and_udp(transports: &RangeSet) -> RangeSet {
    let (protocols, mut ranges) = ([Protocol::TCP, Protocol::UDP], Vec::new());
    for protocol in protocols {
        let keys = transports.intersection(&match_values_of_protocol(protocol).into());
        for &(first, last) in keys.ranges() {
            let [first, last] = [first, last].map(|it| protocol_and_port_of_value(it).1);
            ranges.extend(protocols.map(|it| (transport_key(it, first), transport_key(it, last))));
        }
    }
    ranges.into_iter().collect()
}
