//! The effect of the ordered NAT rules on which flows are delivered, and where.

use std::collections::{BTreeMap, BTreeSet};

use forwarding::decision::ServiceAndEgress;
use session::policy::{
    NatRule, RangeSet, RedirectAction, SourceNatAddress, match_values_of_protocol, transport_key,
};
use types::{FlowKey, Giid, Name, Protocol};

use super::AnalysisInput;
use super::classes::{
    all_addresses_of_family, flow_key, protocol_and_port_of_value, valid_protocols_and_ports,
};
use super::conditions::Conditions;
use super::diagram::{DecisionDiagrams, Node};
use super::fields::Field;
use super::reach::{ReachabilityBuilder, Region, RoutingOutcome};
use super::senders::EquivalentSenders;
use super::source_nat::{EgressAndDefaultTranslation, SourceTranslation};
use super::target::DeliveryTarget;

/// The cache key for the set of flows that are not dropped for lack of a source NAT address.
///
/// It holds the delivery target, the egress interface, and two flags: whether source address selection succeeds without
/// a NAT rule, and whether it succeeds with a rule that names no address.
pub(super) type SourceNatCacheKey = (DeliveryTarget, Giid, [bool; 2]);

/// For a redirect rule's number and a port of the router: the ingress interfaces on which the rule takes flows to that
/// port although no service is offered there, each with whether the flows are IPv4.
pub(super) type UnservedRedirects = BTreeMap<(u32, u16), BTreeSet<(Name, bool)>>;

impl AnalysisInput {
    /// Maps flows to their first `source-nat` or `no-nat` rule. A leaf allows flows unless its rule needs an address of
    /// the egress interface.
    pub(super) fn first_source_nat_match(
        &self,
        diagrams: &mut DecisionDiagrams,
        conditions: &Conditions<'_>,
    ) -> Node {
        let rules = self.decider().policy().source_nat_rules().rules().iter();
        let nodes = rules.enumerate().map(|(position, rule)| {
            let leaf = Node::rule_leaf(position, rule.action.address != SourceNatAddress::Egress);
            let matching = conditions.matching(diagrams, &rule.conditions);
            diagrams.restrict(leaf, matching)
        });
        let nodes: Vec<_> = nodes.collect();
        diagrams.union(&nodes)
    }
}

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
        let default = Node::all_if(by_default);
        if rules.is_empty() {
            return default;
        }
        let (exit, by_egress) = (egress.hop.interface, works(Some(SourceNatAddress::Egress)));
        if by_default && by_egress {
            return Node::ALL;
        }
        let first = *self.caches.source_nat_rules.get_or_insert_with(|| {
            self.input
                .first_source_nat_match(self.diagrams, self.conditions)
        });
        let cached = (target, exit, [by_default, by_egress]);
        *self.caches.source_nat.entry(cached).or_insert_with(|| {
            let first = target.before_nat(self.diagrams, first);
            let exit = self.conditions.interfaces.of(Some(exit));
            let first = self.diagrams.assume(first, Field::Egress, exit);
            // Every rule then works, and the default does not.
            if by_egress {
                self.diagrams.restrict(Node::ALL, first)
            } else {
                self.diagrams.permitted(first, default)
            }
        })
    }

    /// The flows of any sender to the addresses of one family but `excluded`.
    pub(super) fn flows_to_all_but(&mut self, excluded: &RangeSet, is_ipv4: bool) -> Node {
        let transports = valid_protocols_and_ports(is_ipv4);
        let transports = self.diagrams.flows_with(Field::Transport, &transports);
        let destinations = all_addresses_of_family(is_ipv4).difference(excluded);
        self.diagrams
            .select(Field::Destination, &destinations, transports)
    }

    pub(super) fn add_redirected_flows(&mut self) {
        let rules = self.input.decider().policy().redirect_rules().rules();
        if rules.is_empty() {
            return;
        }
        let non_hosts = self.input.non_host_addresses();
        let [ipv4, ipv6] = [true, false].map(|it| self.flows_to_all_but(&non_hosts, it));
        let mut rest = Node::ALL;
        for rule in rules {
            let matching = self
                .conditions
                .matching_on_arrival(self.diagrams, &rule.conditions);
            let first = self.diagrams.restrict(rest, matching);
            rest = self.diagrams.without(rest, matching);
            let [ipv4, ipv6] = [ipv4, ipv6].map(|it| self.diagrams.restrict(first, it));
            for sender in &self.senders.classes {
                let addressed = if sender.sample_address.is_ipv4() {
                    ipv4
                } else {
                    ipv6
                };
                let flows = self.diagrams.restrict(addressed, sender.flows);
                if flows.is_empty() {
                    continue;
                }
                let regions = self.redirect_regions(sender, rule.action.port);
                self.record_unserved_redirect(sender, (rule, flows), &regions);
                for region in regions {
                    self.add(region, flows);
                }
            }
        }
    }

    /// Records a port to which `rule` redirects some of `flows`, if the router serves none of the rule's protocols there.
    fn record_unserved_redirect(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (rule, flows): (&NatRule<RedirectAction>, Node),
        regions: &[Region],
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
        let served = regions.iter().filter(|it| it.outcome.is_deliverable);
        let served = self
            .diagrams
            .union(&served.map(|it| it.flows).collect::<Vec<_>>());
        let served = self.diagrams.values_of(served, Field::Transport);
        let served = served.intersection(&rule.conditions.transport.to_set());
        // A rule without a protocol names TCP and UDP, and a service such as NTP has only one of them.
        let served = same_ports_in_tcp_and_udp(&served);
        let served = self.diagrams.flows_with(Field::Transport, &served);
        let dropped = self.diagrams.without(flows, served);
        if let Some(flow) = self.diagrams.example_flow(dropped) {
            let (_, original_port) = protocol_and_port_of_value(flow.transport);
            let port = rule.action.port.unwrap_or(original_port);
            let ingresses = self.unserved_redirects.entry((rule.number, port));
            let ingress = (interface.plan.name.clone(), source.is_ipv4());
            ingresses.or_default().insert(ingress);
        }
    }

    /// Divides the flows of `sender` that are redirected to `port` by their outcome.
    fn redirect_regions(
        &mut self,
        sender: &EquivalentSenders<'a>,
        port: Option<u16>,
    ) -> Vec<Region> {
        let address = sender
            .interface
            .redirect_target_address(sender.sample_address);
        let own = address.and_then(|it| self.input.topology.own_address(it));
        let Some((address, own)) = address.zip(own) else {
            let outcome = RoutingOutcome::undeliverable(DeliveryTarget::UNTRANSLATED);
            return vec![Region {
                outcome,
                flows: Node::ALL,
            }];
        };
        let ported = [Protocol::TCP, Protocol::UDP].map(match_values_of_protocol);
        let ported = self.diagrams.select(
            Field::Transport,
            &ported.into_iter().collect(),
            sender.flows,
        );
        let mut all = self.router_regions(address, own);
        for Region { outcome, flows } in &mut all {
            outcome.target = DeliveryTarget::Redirected(address, port);
            *flows = self.diagrams.restrict(ported, *flows);
            *flows = outcome.target.before_nat(self.diagrams, *flows);
        }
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
