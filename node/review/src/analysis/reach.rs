//! Divides all flows of a site into regions with one result of service selection and routing.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ahash::HashMap;
use forwarding::decision::{FlowClass, FlowMatcher, ServiceAndEgress};
use session::ServiceRouting;
use session::policy::{
    Classification, RangeSet, Service, ServiceAccessList, ServiceMatch, SourceNatAddress,
};
use types::{DropReason, FlowKey, Giid, Name};

use super::classes::{EquivalentDestinations, flow_key, service_routes};
use super::conditions::{Conditions, InterfaceKeys};
use super::denials::{DenialListId, DenialLists};
use super::diagram::{DecisionDiagrams, Node};
use super::fields::{Field, lowest_value};
use super::findings::ServiceFacts;
use super::firewall::{FirewallFlows, named_services};
use super::nat_rules::{SourceNatCacheKey, UnservedRedirects};
use super::senders::{EquivalentSenders, GroupParts, Senders};
use super::source_nat::EgressAndDefaultTranslation;
use super::target::{DeliveryTarget, DestinationNat};
use super::{AnalysisInput, PolicyAnalyzer, RouterHostedService};

const STEPS_PER_SERVICE: usize = 40;
const STEPS_PER_PATH: usize = 80;

/// The routed flows of one node, and its policy as sets of flows.
#[derive(Debug)]
pub struct Reachability<'a> {
    pub(super) input: &'a AnalysisInput,
    pub(super) senders: Senders<'a>,
    pub(super) conditions: Conditions<'a>,
    pub(super) firewall: FirewallFlows<'a>,
    /// All flows, by outcome. A flow with several paths is in several regions.
    pub(super) regions: Vec<Region>,
    pub(super) service_facts: ServiceFacts<'a>,
    pub(super) unserved_redirects: UnservedRedirects,
    pub(super) denials: DenialLists<'a>,
    /// The access policies that have `deny` entries.
    pub(super) mixed_access_lists: Vec<&'a ServiceAccessList>,
}

/// Flows of any senders that have the same outcome.
#[derive(Clone, Copy, Debug)]
pub(super) struct Region {
    pub(super) outcome: RoutingOutcome,
    pub(super) flows: Node,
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
    /// The position of a firewall rule that names the delivering service, which stands for that service.
    pub(super) named_service: Option<usize>,
    /// Keeps the flows of different services apart where a restriction applies, so that each service is reported.
    pub(super) restricted_service: Option<*const Service>,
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
            named_service: None,
            restricted_service: None,
        }
    }
}

pub(super) struct ReachabilityBuilder<'a, 'd> {
    pub(super) input: &'a AnalysisInput,
    pub(super) diagrams: &'d mut DecisionDiagrams,
    pub(super) senders: &'d Senders<'a>,
    pub(super) conditions: &'d Conditions<'a>,
    pub(super) firewall: &'d FirewallFlows<'a>,
    /// The argument `rule_egresses` of [`PolicyAnalyzer::analyze_source_nat`].
    pub(super) rule_egresses: Option<&'d BTreeSet<Name>>,
    /// The flows that look like replies of a local server of an encrypted service.
    pub(super) encrypted_replies: Node,
    pub(super) private_sources: Node,
    has_egress_conditions: bool,
    named_services: BTreeMap<&'a Name, usize>,
    pub(super) local_services: BTreeMap<IpAddr, Vec<&'a RouterHostedService>>,
    pub(super) caches: Caches,
    pub(super) unserved_redirects: UnservedRedirects,
    pub(super) denials: DenialLists<'a>,
    mixed_access_lists: Vec<&'a ServiceAccessList>,
    service_facts: ServiceFacts<'a>,
    /// The parts of each region that are known so far.
    regions: BTreeMap<RoutingOutcome, Vec<Node>>,
}

#[derive(Default)]
pub(super) struct Caches {
    /// The flows that an access policy allows, and its index among those with `deny` entries.
    access: HashMap<*const ServiceAccessList, (Node, Option<usize>)>,
    /// The parts of a group of senders, by its index and the egress interfaces.
    parts: HashMap<(usize, Vec<Giid>), GroupParts>,
    /// The flows that arrive on the interfaces of a router's service.
    pub(super) offered: HashMap<*const RangeSet, Node>,
    pub(super) source_nat: HashMap<SourceNatCacheKey, Node>,
    /// Maps flows to their first `source-nat` or `no-nat` rule.
    pub(super) source_nat_rules: Option<Node>,
}

impl PolicyAnalyzer {
    /// Routes every possible flow through the node `input`.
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
        let (diagrams, decider) = (&mut self.diagrams, input.decider());
        let keys = InterfaceKeys::new(input, &mut self.interface_keys);
        let senders = Senders::new(input, &keys, diagrams);
        let conditions = Conditions::new(keys, &senders, diagrams);
        let rules = decider.policy().firewall().rules();
        let firewall = FirewallFlows::new(rules, &conditions, diagrams);
        let mut builder = ReachabilityBuilder {
            input,
            encrypted_replies: input.possible_encrypted_replies(diagrams),
            private_sources: diagrams.flows_with(Field::Source, &decider.site_networks().private),
            diagrams,
            senders: &senders,
            conditions: &conditions,
            firewall: &firewall,
            rule_egresses,
            has_egress_conditions: input.has_egress_conditions(),
            named_services: named_services(rules),
            local_services: BTreeMap::new(),
            caches: Caches::default(),
            unserved_redirects: UnservedRedirects::new(),
            denials: DenialLists::new(rules),
            mixed_access_lists: Vec::new(),
            service_facts: ServiceFacts::default(),
            regions: BTreeMap::new(),
        };
        for service in &input.local_services {
            let entry = builder.local_services.entry(service.address);
            entry.or_default().push(service);
        }
        let regions = builder.route_all_flows();
        Reachability {
            input,
            regions,
            service_facts: builder.service_facts,
            unserved_redirects: builder.unserved_redirects,
            denials: builder.denials,
            mixed_access_lists: builder.mixed_access_lists,
            senders,
            conditions,
            firewall,
        }
    }
}

impl<'a> ReachabilityBuilder<'a, '_> {
    /// Routes flows as the pipeline does: each stage gets those that no earlier one has taken.
    fn route_all_flows(&mut self) -> Vec<Region> {
        let (mut all, mut taken) = (BTreeMap::<_, Vec<_>>::new(), Node::NO_FLOWS);
        let stages = FlowMatcher::ORDER
            .map(|matcher| -> &[fn(&mut Self)] {
                match matcher {
                    FlowMatcher::Tunnel => &[Self::add_tunnel_flows],
                    FlowMatcher::NatRules => {
                        &[Self::add_redirected_flows, Self::add_translated_flows]
                    }
                    FlowMatcher::Destination => &[Self::add_service_flows],
                }
            })
            .concat();
        for (number, stage) in stages.iter().enumerate() {
            stage(self);
            let mut added = vec![taken];
            for (outcome, parts) in std::mem::take(&mut self.regions) {
                let flows = self.diagrams.union(&parts);
                added.push(flows);
                let flows = self.diagrams.without(flows, taken);
                all.entry(outcome).or_default().push(flows);
            }
            if number + 1 < stages.len() {
                taken = self.diagrams.union(&added);
            }
        }
        let regions = all.into_iter().map(|(outcome, parts)| Region {
            outcome,
            flows: self.diagrams.union(&parts),
        });
        regions.filter(|it| !it.flows.is_empty()).collect()
    }

    /// Gives the `flows` that are also in `region` its outcome.
    pub(super) fn add(&mut self, region: Region, flows: Node) {
        let flows = self.diagrams.restrict(flows, region.flows);
        if !flows.is_empty() {
            let parts = self.regions.entry(region.outcome).or_insert_with(|| {
                self.diagrams.keep_bytes(4 * size_of::<Region>());
                Vec::new()
            });
            parts.push(flows);
        }
    }

    fn add_service_flows(&mut self) {
        for class in self.input.destination_classes() {
            let destination = self.input.destination_class(class);
            let searches =
                destination.services_by_transport_range.len() * self.senders.groups.len();
            let steps = STEPS_PER_SERVICE * (1 + destination.service_count)
                + (searches + destination.service_count) * destination.unindexed_count / 4;
            if !self.diagrams.try_spend(steps) {
                return;
            }
            self.service_facts.record_destination(&destination);
            self.add_destination(&destination);
        }
    }

    fn add_destination(&mut self, destination: &EquivalentDestinations<'a>) {
        let (address, decider) = (destination.sample_address, self.input.decider());
        let own = self.input.topology.own_address(address);
        let positions = self.diagrams.addresses.positions(&destination.addresses);
        let flows_to = |diagrams: &mut DecisionDiagrams, transports: &RangeSet| {
            let flows = diagrams.flows_with(Field::Transport, transports);
            diagrams.select_stored(Field::Destination, &positions, flows)
        };
        let mut local = Vec::new();
        for (transports, service) in &destination.services_by_transport_range {
            let key = flow_key(
                address,
                address,
                lowest_value(transports).unwrap_or_default(),
            );
            if matches!(decider.classify_destination(&key), FlowClass::Router(_)) {
                local.extend_from_slice(transports.ranges());
                continue;
            }
            let addressed = flows_to(self.diagrams, transports);
            for (index, group) in self.senders.groups.iter().enumerate() {
                let first = self.senders.first_of(group);
                let Some(first) = first.filter(|_| group.is_ipv4 == address.is_ipv4()) else {
                    continue;
                };
                let exits = self.possible_exits(first.tenant, *service, &key);
                for &(sender, flows) in self.parts_of_group(index, exits).iter() {
                    let flows = self.diagrams.restrict(addressed, flows);
                    if let Some(sender) = self.senders.classes.get(sender) {
                        self.add_flows_of_sender(sender, (*service, key), flows);
                    }
                }
            }
        }
        if let Some(own) = own {
            let addressed = flows_to(self.diagrams, &local.into_iter().collect());
            let senders = self.senders.of_family(address.is_ipv4());
            let flows = self.diagrams.restrict(addressed, senders);
            for region in self.router_regions(address, own) {
                self.add(region, flows);
            }
        }
    }

    /// The interfaces by which the flow `key` of `tenant` can leave, for any of its senders.
    pub(super) fn possible_exits(
        &self,
        tenant: Option<&'a Name>,
        service: Option<ServiceMatch<'a>>,
        key: &FlowKey,
    ) -> Vec<Giid> {
        let decider = self.input.decider();
        let inside = decider.key_for_service_match(key);
        let routings = decider.possible_routings(Classification { tenant, service }, key);
        let configured = routings.into_iter();
        let configured = configured.flat_map(|it| decider.all_possible_egresses(it, &inside));
        let routed = decider.all_fib_egresses(inside.dst);
        let learned = self.input.learnable_egresses(inside.dst);
        let all = configured.chain(routed).chain(learned);
        all.map(|it| it.hop.interface).collect()
    }

    /// The parts of the group at `index` that get one result on all paths through `exits`. There are none once the
    /// time is used up.
    pub(super) fn parts_of_group(&mut self, index: usize, mut exits: Vec<Giid>) -> GroupParts {
        exits.sort_unstable();
        exits.dedup();
        let group = self.senders.groups.get(index);
        let Some(group) = group.filter(|_| self.diagrams.try_spend(STEPS_PER_PATH + exits.len()))
        else {
            return GroupParts::default();
        };
        let entry = self.caches.parts.entry((index, exits));
        let parts = entry.or_insert_with_key(|(_, exits)| {
            self.diagrams.keep_bytes(128 + 24 * exits.len());
            let exits = exits
                .iter()
                .filter_map(|it| self.input.topology.by_giid(*it));
            self.senders
                .parts(self.diagrams, group, &exits.collect::<Vec<_>>())
        });
        GroupParts::clone(parts)
    }

    /// Adds `flows`, which select `service` and are all routed like the flow from `sender` to the destination of `to`.
    fn add_flows_of_sender(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (service, to): (Option<ServiceMatch<'a>>, FlowKey),
        flows: Node,
    ) {
        let (mut key, tenant) = (to, sender.tenant);
        key.src.ip = sender.sample_address;
        let selection = Classification { tenant, service };
        if !self.diagrams.try_spend(STEPS_PER_PATH)
            || !self.add_flows_exempt_from_port_forward(sender, (selection, &key), flows)
        {
            return;
        }
        for delivery in self.possible_delivery_paths(selection, &key) {
            self.add_path(sender, (&key, &delivery), flows);
        }
    }

    /// Every path that the flow `key` can take.
    pub(super) fn possible_delivery_paths(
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

    /// Adds `flows`, which the path `delivery` treats like the flow `key` of `sender`, unless they fail the reverse path
    /// check.
    pub(super) fn add_path(
        &mut self,
        sender: &EquivalentSenders<'a>,
        (key, delivery): (&FlowKey, &ServiceAndEgress<'a>),
        flows: Node,
    ) {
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
        if path == Err(DropReason::MartianSource) || !self.diagrams.try_spend(STEPS_PER_PATH) {
            return;
        }
        let service = delivery.service();
        let admitted = service.map(|it| self.allowed_by(&it.access));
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
        let denials = self.service_denials(key, delivery);
        let outcome = RoutingOutcome {
            egress: egress.filter(|_| self.has_egress_conditions),
            source_nat: source_nat.filter(|_| is_routed),
            allowed_by_default: admitted.map_or(Node::NO_FLOWS, |it| it.0),
            mixed_access: admitted.and_then(|it| it.1),
            denials,
            named_service: self.named_service(delivery),
            restricted_service: service
                .filter(|_| denials.is_some())
                .map(std::ptr::from_ref),
            kept_from_inner_network: self.flows_kept_from_inner_network(delivery),
            ..RoutingOutcome::undeliverable(target)
        };
        self.service_facts
            .record_delivery(delivery, decider.exposes(key, delivery));
        let dropped = self.diagrams.without(Node::ALL, delivered);
        for (is_deliverable, part) in [(true, delivered), (false, dropped)] {
            let outcome = RoutingOutcome {
                is_deliverable,
                ..outcome
            };
            self.add(Region { outcome, flows }, part);
        }
    }

    /// The [`RoutingOutcome::named_service`] of the path `delivery`.
    pub(super) fn named_service(&self, delivery: &ServiceAndEgress<'a>) -> Option<usize> {
        self.named_services.get(&delivery.service()?.name).copied()
    }

    /// The flows that the service of `delivery` allows and could route, but not into an inner network.
    fn flows_kept_from_inner_network(&mut self, delivery: &ServiceAndEgress<'a>) -> Node {
        let egress = delivery.egress.map(|it| it.hop.interface);
        let bypassed = delivery.classification.service.filter(|it| {
            let routes = service_routes(it.service).iter();
            let mut hops = routes.flat_map(|it| it.next_hops.iter().flatten());
            delivery.no_service_reason == Some(DropReason::InnerDestination)
                && (*it.route == ServiceRouting::Fib || hops.any(|it| Some(it.interface) == egress))
        });
        bypassed.map_or(Node::NO_FLOWS, |it| self.allowed_by(&it.service.access).0)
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

    /// The flows that `access` allows, and its index among the policies with `deny` entries.
    pub(super) fn allowed_by(&mut self, access: &'a ServiceAccessList) -> (Node, Option<usize>) {
        *self.caches.access.entry(access).or_insert_with(|| {
            let index = access.denials().next();
            let index = index.map(|_| self.mixed_access_lists.len());
            self.mixed_access_lists.extend(index.map(|_| access));
            (self.conditions.allowed_by(self.diagrams, access), index)
        })
    }
}
