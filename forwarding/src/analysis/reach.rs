//! Divides all flows of a site into regions with one path, and computes which flows of each region are allowed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ahash::HashMap;
use session::ServiceRouting;
use session::policy::{
    Action, Classification, FirewallRule, FlowMatch, Range, RangeSet, Service, ServiceAccessList,
    SourceNatAddress, interface_key, match_values_of_protocol,
};
use types::{DropReason, FlowKey, Giid, Name, Protocol};

use super::classes::{
    EquivalentDestinations, EquivalentSenders, flow_key, lowest_value, service_routes,
};
use super::denials::{DenialListId, DenialLists};
use super::diagram::{DecisionDiagrams, Node};
use super::findings::ServiceFacts;
use super::nat_rules::{SourceNatCacheKey, UnservedRedirects};
use super::source_nat::EgressAndDefaultTranslation;
use super::target::{DeliveryTarget, DestinationNat};
use super::{AnalysisInput, PolicyAnalyzer, RouterHostedService};
use crate::model::plan::{AddressKind, OwnAddress};
use crate::pipeline::ServiceAndEgress;

const WORK_STEPS_PER_FLOW_CLASS: usize = 4;

/// The analysis result for one node: the outcome of every possible flow, and whether policy allows it.
#[derive(Debug)]
pub struct Reachability<'a> {
    pub(super) input: &'a AnalysisInput,
    pub(super) senders: Vec<EquivalentSenders<'a>>,
    /// The addresses that are routed to internal networks.
    pub(super) internal_addresses: RangeSet,
    /// All flows, grouped by sender class and outcome. A flow with several paths is in several regions.
    pub(super) regions: Vec<FlowsWithSameOutcome>,
    pub(super) service_facts: ServiceFacts<'a>,
    pub(super) unserved_redirects: UnservedRedirects,
    pub(super) denial_lists: DenialLists<'a>,
    /// The access policies that have `deny` entries.
    pub(super) mixed_access_lists: Vec<&'a ServiceAccessList>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FlowsWithSameOutcome {
    /// The index of the region's sender class in [`Reachability::senders`].
    pub(super) sender_index: usize,
    pub(super) outcome: RoutingOutcome,
    pub(super) flows: Node,
    /// A diagram that maps each flow to its first matching firewall rule.
    pub(super) rules: Node,
    /// The part of `flows` that is delivered.
    pub(super) allowed_flows: Node,
}

/// The result of service selection and routing for a flow, before firewall rules apply.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct RoutingOutcome {
    pub(super) target: DeliveryTarget,
    /// The egress interface; `None` if there is none, or if no rule or assertion depends on it.
    pub(super) egress: Option<Giid>,
    /// Set only by [`PolicyAnalyzer::analyze_source_nat`], for the paths on which a source may be translated.
    pub(super) source_nat: Option<EgressAndDefaultTranslation>,
    /// Whether the flow reaches its destination if policy allows it.
    pub(super) is_deliverable: bool,
    /// The flows that are allowed if no firewall rule matches.
    pub(super) allowed_by_default: Node,
    /// The index of the access policy in [`Reachability::mixed_access_lists`], if it is there.
    pub(super) mixed_access: Option<usize>,
    /// The denials that hold whatever allows a flow.
    pub(super) denials: DenialListId,
    /// The flows that a default service allows, and does not deliver because they go to an inner network.
    pub(super) kept_from_inner_network: Node,
    /// Keeps the flows of different services apart where a restriction applies, so that each service is reported.
    restricted_service: Option<*const Service>,
    /// The flows, within a class of equivalent flows, to which this outcome applies. NAT rules can give the rest of the
    /// class a different outcome.
    pub(super) scope: Node,
}

impl RoutingOutcome {
    /// The outcome of flows to the router. `default` has those that need no firewall rule; `None` is a closed port.
    pub(super) fn for_router(default: Option<Node>) -> Self {
        Self {
            is_deliverable: default.is_some(),
            allowed_by_default: default.unwrap_or(Node::NO_FLOWS),
            ..Self::undeliverable(DeliveryTarget::Router)
        }
    }

    /// The outcome of flows to `target` that are dropped even if policy allows them.
    pub(super) const fn undeliverable(target: DeliveryTarget) -> Self {
        Self {
            target,
            egress: None,
            source_nat: None,
            is_deliverable: false,
            allowed_by_default: Node::NO_FLOWS,
            mixed_access: None,
            denials: None,
            kept_from_inner_network: Node::NO_FLOWS,
            restricted_service: None,
            scope: Node::ALL,
        }
    }
}

/// Destination address ranges, grouped by routing outcome and then by set of protocols and ports.
type DestinationRangesByOutcome = BTreeMap<RoutingOutcome, BTreeMap<RangeSet, Vec<Range>>>;

type AccessCacheKey<'a> = (*const ServiceAccessList, Option<&'a Name>);

pub(super) struct ReachabilityBuilder<'a, 'd> {
    pub(super) input: &'a AnalysisInput,
    pub(super) diagrams: &'d mut DecisionDiagrams,
    pub(super) source_nat_flow_cache: HashMap<SourceNatCacheKey<'a>, Node>,
    /// The argument `rule_egresses` of [`PolicyAnalyzer::analyze_source_nat`].
    pub(super) rule_egresses: Option<&'d BTreeSet<Name>>,
    pub(super) unserved_redirects: UnservedRedirects,
    /// The flows that look like replies of a local server of an encrypted service.
    pub(super) encrypted_replies: Node,
    pub(super) denial_lists: DenialLists<'a>,
    mixed_access_lists: Vec<&'a ServiceAccessList>,
    has_egress_conditions: bool,
    local_services: BTreeMap<IpAddr, Vec<&'a RouterHostedService>>,
    /// A cache of the flows that an access policy allows, keyed by a pointer to the policy and by tenant.
    access_cache: HashMap<AccessCacheKey<'a>, (Node, Option<usize>)>,
    /// A cache of first-match rule diagrams, keyed by delivery target and the positions of the applicable rules.
    rule_cache: HashMap<(DeliveryTarget, Vec<usize>), Node>,
    service_facts: ServiceFacts<'a>,
}

impl PolicyAnalyzer {
    /// Computes the outcome of every possible flow through the node `input`, and which flows are allowed.
    pub fn analyze<'a>(&mut self, input: &'a AnalysisInput) -> Reachability<'a> {
        self.analyze_source_nat(input, None)
    }

    /// Like [`Self::analyze`]. With `rule_egresses`, it also keeps paths apart if they translate the source by default
    /// or leave by one of these interfaces.
    pub(super) fn analyze_source_nat<'a>(
        &mut self,
        input: &'a AnalysisInput,
        rule_egresses: Option<&BTreeSet<Name>>,
    ) -> Reachability<'a> {
        let mut builder = ReachabilityBuilder {
            input,
            encrypted_replies: input.possible_encrypted_replies(&mut self.diagrams),
            diagrams: &mut self.diagrams,
            rule_egresses,
            unserved_redirects: UnservedRedirects::new(),
            denial_lists: DenialLists::default(),
            mixed_access_lists: Vec::new(),
            has_egress_conditions: input.has_egress_conditions(),
            local_services: BTreeMap::new(),
            access_cache: HashMap::default(),
            rule_cache: HashMap::default(),
            source_nat_flow_cache: HashMap::default(),
            service_facts: ServiceFacts::default(),
        };
        for service in &input.local_services {
            let entry = builder.local_services.entry(service.address);
            entry.or_default().push(service);
        }
        let senders = input.sender_classes();
        let mut cells = vec![DestinationRangesByOutcome::new(); senders.len()];
        for class in input.destination_classes() {
            let destination = input.destination_class(class);
            let steps = destination.service_count
                + senders.len() * destination.services_by_transport_range.len();
            if !builder
                .diagrams
                .try_spend_work_steps(WORK_STEPS_PER_FLOW_CLASS * steps)
            {
                break;
            }
            builder.service_facts.record_destination(&destination);
            for (sender, cells) in senders.iter().zip(&mut cells) {
                if sender.sample_address.is_ipv4() == destination.sample_address.is_ipv4() {
                    builder.group_destination_by_outcome(sender, &destination, cells);
                }
            }
        }
        let mut regions = Vec::new();
        for ((position, sender), cells) in senders.iter().enumerate().zip(cells) {
            builder.add_flows_by_outcome((position, sender), cells, &mut regions);
        }
        Reachability {
            input,
            internal_addresses: input.internal_addresses(),
            senders,
            regions,
            service_facts: builder.service_facts,
            unserved_redirects: builder.unserved_redirects,
            denial_lists: builder.denial_lists,
            mixed_access_lists: builder.mixed_access_lists,
        }
    }
}

impl<'a> ReachabilityBuilder<'a, '_> {
    fn group_destination_by_outcome(
        &mut self,
        sender: &EquivalentSenders<'a>,
        destination: &EquivalentDestinations<'a>,
        cells: &mut DestinationRangesByOutcome,
    ) {
        let mut add = |outcome, transports: &RangeSet| {
            let by_transport = cells.entry(outcome).or_default();
            let addresses = destination.addresses.ranges();
            if let Some(known) = by_transport.get_mut(transports) {
                known.extend_from_slice(addresses);
            } else if !transports.is_empty() {
                by_transport.insert(transports.clone(), addresses.to_vec());
            }
        };
        let own = self.input.topology.own_address(destination.sample_address);
        let mut local = Vec::new();
        for (transports, service) in &destination.services_by_transport_range {
            let transport = lowest_value(transports).unwrap_or_default();
            let key = flow_key(sender.sample_address, destination.sample_address, transport);
            if own.is_some() && !self.input.decider().policy().matches_port_forward(&key) {
                local.extend_from_slice(transports.ranges());
                continue;
            }
            let selection = Classification {
                tenant: sender.tenant,
                service: *service,
            };
            if let Some(own) = own
                && let Some(scope) = self.flows_exempt_from_port_forward(sender, selection, &key)
            {
                let router = (destination.sample_address, own);
                self.add_router_address(sender, router, transports.clone(), |outcome, keys| {
                    add(RoutingOutcome { scope, ..outcome }, keys);
                });
                if !self.has_nat_target(sender, &key) {
                    let scope = self.diagrams.restrict_to_complement(Node::ALL, scope);
                    let dropped = RoutingOutcome::undeliverable(DeliveryTarget::UNTRANSLATED);
                    add(RoutingOutcome { scope, ..dropped }, transports);
                    continue;
                }
            }
            for delivery in self.possible_delivery_paths(selection, &key) {
                let outcomes = self.routing_outcomes(sender, &key, &delivery);
                for outcome in outcomes.into_iter().flatten() {
                    add(outcome, transports);
                }
            }
        }
        if let Some(own) = own {
            let transports = local.into_iter().collect();
            self.add_router_address(sender, (destination.sample_address, own), transports, add);
        }
    }

    /// Whether some route of the service of `key` translates the destination for the tenant of `sender`.
    fn has_nat_target(&self, sender: &EquivalentSenders<'a>, key: &FlowKey) -> bool {
        let routes = self.input.decider().policy().service_routes_for(key);
        routes.is_some_and(|set| set.for_tenant(sender.tenant).any(|it| it.target.is_some()))
    }

    /// For flows like `key`, which go to a forwarded port of a router address: those that the router may receive itself
    /// instead (see `ForwardingDecider::is_port_forwarded`). They are the flows that the service or a firewall rule
    /// allows. `None` if no route of the sender could forward them unchanged.
    fn flows_exempt_from_port_forward(
        &mut self,
        sender: &EquivalentSenders<'a>,
        selection: Classification<'a>,
        key: &FlowKey,
    ) -> Option<Node> {
        let decider = self.input.decider();
        if !decider.can_forward_untranslated(sender.interface, selection, key) {
            return None;
        }
        let mut parts = vec![
            self.allowed_flows(&selection.service?.service.access, sender.tenant)
                .0,
        ];
        for delivery in self.possible_delivery_paths(selection, key) {
            let egress = delivery.egress.map(|it| it.hop.interface);
            let rules =
                self.first_firewall_match_diagram(sender, (DeliveryTarget::UNTRANSLATED, egress));
            let denials = self.service_denials(sender, key, &delivery);
            parts.push(self.denial_lists.allowed_flows(
                self.diagrams,
                denials,
                (rules, Node::NO_FLOWS),
            ));
        }
        Some(self.diagrams.combine_by_first_match(&parts))
    }

    /// Every path that the flow `key` can take.
    fn possible_delivery_paths(
        &self,
        selection: Classification<'a>,
        key: &FlowKey,
    ) -> Vec<ServiceAndEgress<'a>> {
        let routings = self.input.decider().possible_routings(selection, key);
        let paths = |it| self.delivery_paths_of_routing(it, key);
        routings.into_iter().flat_map(paths).collect()
    }

    /// Every path that the flow `key` can take once it is settled whether it goes to a peer.
    fn delivery_paths_of_routing(
        &self,
        selection: Classification<'a>,
        key: &FlowKey,
    ) -> Vec<ServiceAndEgress<'a>> {
        let decider = self.input.decider();
        let inside = decider.key_for_service_match(key);
        let configured = decider.all_possible_egresses(selection, &inside);
        let mut egresses: Vec<_> = configured.into_iter().map(Some).collect();
        let follows_fib = selection.service.is_none_or(|it| {
            let mut routes = service_routes(it.service).iter();
            *it.route == ServiceRouting::Fib
                || routes.any(|it| it.next_hops.is_none() && it.target.is_none())
        });
        let learned = self
            .input
            .learnable_egresses(inside.dst)
            .filter(|_| follows_fib);
        if selection.service.is_some() {
            egresses.extend(learned.clone().map(Some));
        }
        if egresses.is_empty() {
            egresses.push(None);
        }
        let mut all = Vec::new();
        for egress in egresses {
            let delivery = decider.service_with_checked_egress(selection, key, egress);
            let before = all.len();
            if delivery.no_service_reason.is_some() {
                let routed = decider.all_fib_egresses(inside.dst).chain(learned.clone());
                all.extend(routed.map(|it| ServiceAndEgress {
                    egress: Some(it),
                    ..delivery
                }));
            }
            if all.len() == before {
                all.push(delivery);
            }
        }
        all
    }

    /// The routing outcomes of the class of the flow `key` on the path `delivery`: for the flows that are delivered, and
    /// for the others. There is none if `sender` fails the reverse path check.
    pub(super) fn routing_outcomes(
        &mut self,
        sender: &EquivalentSenders<'a>,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'a>,
    ) -> [Option<RoutingOutcome>; 2] {
        let (decider, mut is_routed) = (self.input.decider(), false);
        let path = if delivery.goes_to_svr_peer() {
            let back = decider.strict_rpf_hop(sender.interface, key).map(drop);
            if back.is_err() && !sender.replies_need_learned_route {
                back
            } else if key.protocol.is_portless() {
                Err(DropReason::UnsupportedProtocol)
            } else {
                Ok(())
            }
        } else {
            // Source NAT can differ within the class, and is evaluated below.
            let untranslated = Some(SourceNatAddress::Original);
            let path =
                decider.session_path_with_nat_source(sender.interface, key, delivery, untranslated);
            is_routed = path.is_ok();
            match path {
                Err(DropReason::MartianSource) if sender.replies_need_learned_route => Ok(()),
                result => result.map(drop),
            }
        };
        if path == Err(DropReason::MartianSource) {
            return [None; 2];
        }
        let service = delivery.service();
        let admitted = service.map(|it| self.allowed_flows(&it.access, sender.tenant));
        let egress = delivery.egress.map(|it| it.hop.interface);
        let target = self.delivery_target(key, delivery);
        let delivered = match path.is_ok() && delivery.drop_reason.is_none() {
            true if is_routed => {
                self.flows_not_dropped_by_source_nat(sender, (key, delivery), target)
            }
            true => Node::ALL,
            false => Node::NO_FLOWS,
        };
        let delivered = self.without_exposed_flows(delivered, sender, (key, delivery));
        let source_nat = self.egress_and_default_translation(sender, key, delivery);
        let denials = self.service_denials(sender, key, delivery);
        let outcome = RoutingOutcome {
            egress: egress.filter(|_| self.has_egress_conditions),
            source_nat: source_nat.filter(|_| is_routed),
            allowed_by_default: admitted.map_or(Node::NO_FLOWS, |it| it.0),
            mixed_access: admitted.and_then(|it| it.1),
            denials,
            restricted_service: service
                .filter(|_| denials.is_some())
                .map(std::ptr::from_ref),
            kept_from_inner_network: self.flows_kept_from_inner_network(sender, delivery),
            ..RoutingOutcome::undeliverable(target)
        };
        self.service_facts
            .record_delivery(delivery, decider.exposes(key, delivery));
        self.split_by_deliverability(outcome, delivered)
    }

    /// The flows that the service of `delivery` allows and could route, but not into an inner network.
    fn flows_kept_from_inner_network(
        &mut self,
        sender: &EquivalentSenders<'a>,
        delivery: &ServiceAndEgress<'a>,
    ) -> Node {
        let egress = delivery.egress.map(|it| it.hop.interface);
        let bypassed = delivery.classification.service.filter(|it| {
            let routes = service_routes(it.service).iter();
            let mut hops = routes.flat_map(|it| it.next_hops.iter().flatten());
            delivery.no_service_reason == Some(DropReason::InnerDestination)
                && (*it.route == ServiceRouting::Fib || hops.any(|it| Some(it.interface) == egress))
        });
        bypassed.map_or(Node::NO_FLOWS, |it| {
            self.allowed_flows(&it.service.access, sender.tenant).0
        })
    }

    /// The destination NAT of the flow `key` on the path `delivery`.
    fn delivery_target(&self, key: &FlowKey, delivery: &ServiceAndEgress<'a>) -> DeliveryTarget {
        let decider = self.input.decider();
        let inside = decider.key_for_service_match(key).dst;
        let translated = delivery.egress.map_or(inside, |it| it.destination);
        let nat = decider.policy().nat();
        let address = if translated.ip != inside.ip {
            DestinationNat::Fixed(translated.ip)
        } else if let Some(it) = nat.mapping_for_public_address(key.dst.ip) {
            DestinationNat::Mapped {
                remote: it.public_prefix,
                local: it.inside_prefix,
            }
        } else {
            DestinationNat::None
        };
        let port = Some(translated.port).filter(|it| *it != inside.port);
        DeliveryTarget::Host(address, port)
    }

    /// Splits `outcome` into a deliverable one for the flows in `delivered` and an undeliverable one for all others. A
    /// part without flows is `None`.
    fn split_by_deliverability(
        &mut self,
        outcome: RoutingOutcome,
        delivered: Node,
    ) -> [Option<RoutingOutcome>; 2] {
        let others = self.diagrams.restrict_to_complement(Node::ALL, delivered);
        [(true, delivered), (false, others)].map(|(is_deliverable, scope)| {
            (scope != Node::NO_FLOWS).then_some(RoutingOutcome {
                is_deliverable,
                scope,
                ..outcome
            })
        })
    }

    /// Divides the `transports` to one of the router's addresses among its services, ping, and closed ports.
    pub(super) fn add_router_address(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (address, own): (IpAddr, OwnAddress),
        mut transports: RangeSet,
        mut add: impl FnMut(RoutingOutcome, &RangeSet),
    ) {
        let outcome = RoutingOutcome::for_router;
        let ingress = interface_key(Some(sender.interface.plan.giid));
        let services = self.local_services.get(&address).cloned();
        for service in services.unwrap_or_default() {
            let is_offered = service.interfaces.contains(ingress);
            if is_offered || !service.allows_port_reuse_on_other_interfaces {
                let mut offered = outcome(None);
                if is_offered {
                    let (default, mixed_access) =
                        self.allowed_flows(&service.access, sender.tenant);
                    offered = RoutingOutcome {
                        mixed_access,
                        denials: self.host_service_denials(sender.tenant, address, &service.access),
                        ..outcome(Some(default))
                    };
                }
                add(
                    offered,
                    &transports.intersection(&service.protocols_and_ports),
                );
                transports = transports.difference(&service.protocols_and_ports);
            }
        }
        let home = self.input.topology.interface(own.port);
        if own.kind == AddressKind::Local || home.is_some_and(|it| it.plan.vrrp_accept_mode) {
            let icmp = [Protocol::ICMP, Protocol::ICMPV6].map(match_values_of_protocol);
            let ping = icmp.into_iter().collect();
            let exposure = self
                .input
                .decider()
                .check_default_local_access(sender.interface, own);
            let default = exposure.map_or(Node::NO_FLOWS, |()| Node::ALL);
            add(outcome(Some(default)), &transports.intersection(&ping));
            transports = transports.difference(&ping);
        }
        add(outcome(None), &transports);
    }

    /// The flows of `tenant` that `access` allows, and its index among the policies with `deny` entries.
    fn allowed_flows(
        &mut self,
        access: &'a ServiceAccessList,
        tenant: Option<&'a Name>,
    ) -> (Node, Option<usize>) {
        let entry = self.access_cache.entry((access, tenant));
        *entry.or_insert_with(|| {
            let parts = access.first_match_sources_per_rule(tenant);
            let numbered = parts.iter().enumerate();
            let allowed = numbered.filter(|(position, _)| access.is_allow_rule(*position));
            let allowed = allowed.flat_map(|(_, it)| it.ranges()).copied().collect();
            let index = access
                .denials()
                .next()
                .map(|_| self.mixed_access_lists.len());
            self.mixed_access_lists.extend(index.map(|_| access));
            (self.diagrams.flows_from(&allowed), index)
        })
    }

    fn add_flows_by_outcome(
        &mut self,
        (position, sender): (usize, &EquivalentSenders<'a>),
        cells: DestinationRangesByOutcome,
        regions: &mut Vec<FlowsWithSameOutcome>,
    ) {
        let ports = RangeSet::from((1, u16::MAX.into()));
        let mut by_outcome = self.redirected_flows(sender);
        let translated = self.add_translated_flows(sender, &mut by_outcome);
        for (outcome, by_transport) in cells {
            let boxes = by_transport.into_iter().map(|(transports, destinations)| {
                let destinations: RangeSet = destinations.into_iter().collect();
                let sets = [&destinations, &transports, &sender.sources, &ports];
                self.diagrams
                    .diagram_for_field_sets(sets.map(Some), Node::ALL)
            });
            let boxes: Vec<_> = boxes.collect();
            let flows = self.diagrams.combine_by_first_match(&boxes);
            let flows = self.diagrams.restrict(flows, outcome.scope);
            by_outcome.push((
                outcome,
                self.diagrams.restrict_to_complement(flows, translated),
            ));
        }
        if let Some((outcome, received)) = self.tunnel_flows(sender) {
            for (_, flows) in &mut by_outcome {
                *flows = self.diagrams.restrict_to_complement(*flows, received);
            }
            by_outcome.push((outcome, received));
        }
        let paths: BTreeSet<_> = by_outcome
            .iter()
            .map(|(it, _)| (it.target, it.egress))
            .collect();
        let rules: BTreeMap<_, _> = paths
            .into_iter()
            .map(|it| (it, self.first_firewall_match_diagram(sender, it)))
            .collect();
        for (outcome, flows) in by_outcome {
            let rules = rules.get(&(outcome.target, outcome.egress));
            let rules = rules.copied().unwrap_or(Node::NO_FLOWS);
            let allowed_flows = if outcome.is_deliverable {
                let matched = self.diagrams.restrict(rules, flows);
                let default = self.diagrams.restrict(flows, outcome.allowed_by_default);
                self.denial_lists
                    .allowed_flows(self.diagrams, outcome.denials, (matched, default))
            } else {
                Node::NO_FLOWS
            };
            regions.push(FlowsWithSameOutcome {
                sender_index: position,
                outcome,
                flows,
                rules,
                allowed_flows,
            });
        }
    }

    /// Builds the diagram that maps each flow of `sender` to its first matching firewall rule, for one delivery target
    /// and egress interface.
    fn first_firewall_match_diagram(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (target, egress): (DeliveryTarget, Option<Giid>),
    ) -> Node {
        let all = self.input.decider().policy().firewall().rules();
        if !self.diagrams.try_spend_work_steps(all.len() / 16) {
            return Node::NO_FLOWS;
        }
        let applicable = all.iter().enumerate().filter(|(_, rule)| {
            !rule.is_rate_limit()
                && rule
                    .conditions
                    .matches_sender(sender.interface.plan.giid, sender.tenant)
                && rule.conditions.egress.matches(interface_key(egress))
        });
        let positions = applicable.clone().map(|(position, _)| position).collect();
        let entry = self.rule_cache.entry((target, positions));
        *entry.or_insert_with(|| {
            let nodes = applicable.map(|(position, rule)| {
                let leaf = Node::rule_leaf(position, rule.action == Action::Allow);
                target.rule_diagram(self.diagrams, rule, leaf)
            });
            let nodes: Vec<_> = nodes.collect();
            self.diagrams.combine_by_first_match(&nodes)
        })
    }
}

impl<'a> Reachability<'a> {
    pub(super) fn regions(
        &self,
    ) -> impl Iterator<Item = (&EquivalentSenders<'a>, &FlowsWithSameOutcome)> {
        let regions = self.regions.iter();
        regions.filter_map(|it| Some((self.senders.get(it.sender_index)?, it)))
    }
}

impl FlowsWithSameOutcome {
    /// The flows of this region that `rule` matches, whether or not it comes first.
    pub(super) fn flows_matching_rule(
        &self,
        diagrams: &mut DecisionDiagrams,
        sender: &EquivalentSenders<'_>,
        rule: &FirewallRule,
    ) -> Node {
        if !self.may_match(diagrams, sender, &rule.conditions) {
            return Node::NO_FLOWS;
        }
        let matching = self.outcome.target.rule_diagram(diagrams, rule, Node::ALL);
        diagrams.restrict(self.flows, matching)
    }

    fn may_match(
        &self,
        diagrams: &mut DecisionDiagrams,
        sender: &EquivalentSenders<'_>,
        conditions: &FlowMatch,
    ) -> bool {
        conditions.matches_sender(sender.interface.plan.giid, sender.tenant)
            && conditions
                .egress
                .matches(interface_key(self.outcome.egress))
            && diagrams.try_spend_work_steps(WORK_STEPS_PER_FLOW_CLASS)
    }

    /// The flows of this region that meet `conditions`, with their destination translated as for the target `view`.
    pub(super) fn matching_flows_diagram(
        &self,
        diagrams: &mut DecisionDiagrams,
        sender: &EquivalentSenders<'_>,
        (conditions, view): (&FlowMatch, DeliveryTarget),
    ) -> Node {
        if !self.may_match(diagrams, sender, conditions) {
            return Node::NO_FLOWS;
        }
        let matching = view.matching_flows_diagram(diagrams, conditions, Node::ALL);
        diagrams.restrict(self.flows, matching)
    }
}
