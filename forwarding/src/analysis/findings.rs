//! Finds rules and services that probably do not do what their author meant.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use session::ServiceRouting;
use session::policy::{
    Action, FirewallRule, RangeSet, Service, Transport, address_key, match_values_of_protocol,
    transport_key,
};
use types::{DropReason, Endpoint, FlowKey, Name};

use super::assertion::example_flow;
use super::classes::{
    EquivalentDestinations, EquivalentSenders, all_addresses_of_family, lowest_value,
    protocol_and_port_of_value, service_routes,
};
use super::diagram::FlowRanges;
use super::reach::Reachability;
use super::target::{DeliveryTarget, DestinationNat};
use super::{AnalysisInput, PolicyAnalyzer};
use crate::pipeline::ServiceAndEgress;

const MAX_UNUSED_RULES_DIAGNOSED: usize = 100;
/// The highest rule number. A denial there is a default for future networks, so it may be unused.
const LAST_RULE_NUMBER: u32 = 999_999;

/// A likely mistake in a policy.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum PolicyFinding {
    /// A firewall rule never applies, because earlier rules decide every flow that it matches.
    ShadowedRule {
        /// The number of the shadowed rule.
        rule: u32,
        /// The number of one earlier rule that shadows it.
        shadowed_by: u32,
    },
    /// No flow that can arrive matches the firewall rule with this number.
    UnmatchedRule(u32),
    /// The firewall rule with this number allows only flows that have no route and reach no service of the router.
    UndeliverableRule(u32),
    /// A firewall rule denies the public address or port of a port forward, and has no effect because rules match the
    /// translated destination.
    RuleMissesPortForward {
        /// The number of the firewall rule that misses the port forward.
        rule: u32,
        /// The translated destination, which firewall rules match against.
        target: Endpoint,
    },
    /// No flow that the `destination-nat` rule with this number translates is allowed.
    UnallowedDestinationNat(u32),
    /// A NAT rule redirects flows to a port on which the router offers them no service.
    UnservedRedirect {
        /// The number of the NAT rule.
        rule: u32,
        /// One port of the router that has no service.
        port: u16,
        /// The ingress interfaces that lack the service, each with whether that is so for IPv4 or else for IPv6.
        ingresses: BTreeSet<(Name, bool)>,
    },
    /// An entry of an access policy never decides, because one with the opposite permission outranks it.
    ShadowedEntry {
        /// The service whose access policy has the entry.
        service: Name,
        /// The text of the shadowed access-policy entry, such as `deny lan`.
        entry: Name,
        /// The text of the access-policy entry that takes precedence.
        shadowed_by: Name,
    },
    /// A service allows senders that an overlapping, less specific service denies.
    OverriddenDenial {
        /// The more specific service, which allows the senders.
        service: Name,
        /// The less specific service, which denies the senders.
        wider: Name,
        /// The wider service's entry that denies the senders.
        entry: Name,
    },
    /// No destination of this service has a route.
    NoRoute(Name),
    /// All destinations of this service are internal networks, but its route leads to an uplink.
    RoutedToUplink(Name),
    /// This service is private, and its only routes would send it to the WAN in the clear.
    EncryptedToWan(Name),
    /// A service that covers all destinations is routed by the FIB, and so lets one tenant reach the network of
    /// another.
    JoinsTenants {
        /// The name of the service.
        service: Name,
        /// The tenant that the service admits.
        from: Name,
        /// The tenant whose network becomes reachable through the service.
        to: Name,
    },
}

/// Facts about the services of the analysed node, collected while each class of equivalent flows is evaluated.
#[derive(Debug, Default)]
pub(super) struct ServiceFactsAndOverlaps<'a> {
    services: BTreeMap<&'a Name, ServiceReachabilityFacts<'a>>,
    /// Overlapping services, as (narrower, wider, whether only the wider one is limited to specific ports).
    overlaps: BTreeSet<(&'a Name, &'a Name, bool)>,
}

#[derive(Debug)]
struct ServiceReachabilityFacts<'a> {
    service: &'a Service,
    /// Whether the service has IPv4 destinations, and whether it has IPv6 destinations.
    families: (bool, bool),
    has_route: bool,
    has_inner_destination: bool,
    has_unencrypted_wan_route: bool,
    /// The first pair of tenants found whose networks the service connects.
    joined_tenants: Option<(&'a Name, &'a Name)>,
}

impl<'a> ServiceFactsAndOverlaps<'a> {
    pub(super) fn record_destination(
        &mut self,
        site: &AnalysisInput,
        destination: &EquivalentDestinations<'a>,
    ) {
        let mut denying: Vec<_> = destination.services.iter().collect();
        denying.retain(|it| deny_entry_positions(it.service).next().is_some());
        for (transports, matched) in &destination.services_by_transport_range {
            let Some(matched) = matched else {
                continue;
            };
            let families = &mut self.facts_of_service(matched.service).families;
            families.0 |= destination.sample_address.is_ipv4();
            families.1 |= destination.sample_address.is_ipv6();
            let name = &matched.service.name;
            for wider in denying.iter().filter(|it| it.service.name != *name) {
                let keys = wider
                    .transport
                    .map_or_else(RangeSet::all, Transport::to_range_set);
                // A denial in an Internet service is not meant to cover internal networks or port forwards.
                let is_internet = wider.prefix_len == 0
                    && wider.transport.is_none()
                    && !service_routes(wider.service).is_empty();
                let is_inner = matched.service.is_port_forward()
                    || !site
                        .decider()
                        .is_outside_internal_networks(destination.sample_address);
                if keys.intersects(transports) && !(is_internet && is_inner) {
                    let is_about_ports = !transports.difference(&keys).is_empty();
                    self.facts_of_service(wider.service);
                    let overlap = (name, &wider.service.name, is_about_ports);
                    self.overlaps.insert(overlap);
                }
            }
        }
    }

    /// Records how a flow of a service is delivered. `is_open` means that the path works and the access policy admits
    /// some of the sender's addresses.
    pub(super) fn record_delivery(
        &mut self,
        site: &'a AnalysisInput,
        sender: &EquivalentSenders<'a>,
        (key, delivery): (&FlowKey, &ServiceAndEgress<'a>),
        is_open: bool,
    ) {
        let Some(matched) = delivery.classification.service else {
            return;
        };
        let used = self.facts_of_service(matched.service);
        used.has_inner_destination |=
            delivery.no_service_reason == Some(DropReason::InnerDestination);
        let is_exposed = site.decider().exposes(key, delivery);
        used.has_unencrypted_wan_route |= is_exposed;
        used.has_route |= delivery.no_service_reason.is_none()
            && !is_exposed
            && (delivery.egress.is_some() || delivery.goes_to_svr_peer());
        if is_open
            && matched.prefix_len == 0
            && matched.service.route == ServiceRouting::Fib
            && let Some(hop) = delivery.egress.map(|it| it.hop)
            && !site.has_no_specific_route(key.dst.ip)
            && !site.decider().is_uplink(hop.interface)
            && let Some(egress) = site.topology.by_giid(hop.interface)
        {
            let tenants = sender.tenant.zip(egress.plan.tenant.as_ref());
            let tenants = tenants.filter(|(from, to)| from != to);
            used.joined_tenants = used.joined_tenants.or(tenants);
        }
    }

    fn facts_of_service(&mut self, service: &'a Service) -> &mut ServiceReachabilityFacts<'a> {
        self.services
            .entry(&service.name)
            .or_insert(ServiceReachabilityFacts {
                service,
                families: (false, false),
                has_route: false,
                has_inner_destination: false,
                has_unencrypted_wan_route: false,
                joined_tenants: None,
            })
    }
}

/// The positions of the access-policy entries of `service` that deny explicitly. The default entry counts if no entry
/// allows anything.
fn deny_entry_positions(service: &Service) -> impl Iterator<Item = usize> {
    let is_closed = service.rules.iter().all(|it| !it.allows);
    let entries = service.access.rules().len();
    (0..entries + usize::from(is_closed)).filter(|it| !service.access.is_allow_rule(*it))
}

impl PolicyAnalyzer {
    /// Finds likely mistakes in the firewall rules, redirects and services of the analysed node.
    pub fn findings(&mut self, reach: &Reachability<'_>) -> BTreeSet<PolicyFinding> {
        let mut all = self.unused_rules(reach);
        all.extend(self.rules_that_miss_port_forwards(reach));
        all.extend(self.unallowed_destination_nat(reach));
        for (&(rule, port), ingresses) in &reach.unserved_redirects {
            all.insert(PolicyFinding::UnservedRedirect {
                rule,
                port,
                ingresses: ingresses.clone(),
            });
        }
        let mut tenants = BTreeMap::<_, RangeSet>::new();
        for sender in &reach.senders {
            let sources = tenants.entry(sender.tenant).or_default();
            *sources = sources.union(&sender.sources);
        }
        let ServiceFactsAndOverlaps { services, overlaps } = &reach.service_facts;
        let is_reachable = |it: &ServiceReachabilityFacts<'_>| it.families != (false, false);
        for (name, used) in services.iter().filter(|(_, it)| is_reachable(it)) {
            let service = (*name).clone();
            all.extend(used.find_shadowed_access_rules(&tenants));
            if let Some((from, to)) = used.joined_tenants {
                all.insert(PolicyFinding::JoinsTenants {
                    service,
                    from: from.clone(),
                    to: to.clone(),
                });
            } else if !used.has_route && used.service.rules.iter().any(|it| it.allows) {
                let finding = if used.has_inner_destination {
                    PolicyFinding::RoutedToUplink
                } else if used.has_unencrypted_wan_route {
                    PolicyFinding::EncryptedToWan
                } else {
                    PolicyFinding::NoRoute
                };
                all.insert(finding(service));
            }
        }
        for (narrow, wide, is_about_ports) in overlaps {
            if let (Some(narrow), Some(wide)) = (services.get(narrow), services.get(wide))
                && self.diagrams.try_spend_work_steps(
                    tenants.len() * (narrow.service.rules.len() + wide.service.rules.len()),
                )
            {
                all.extend(narrow.overridden_denial(wide.service, *is_about_ports, &tenants));
            }
        }
        all
    }

    fn unused_rules(&mut self, reach: &Reachability<'_>) -> BTreeSet<PolicyFinding> {
        let rules = reach.input.decider().policy().firewall().rules();
        let [delivering, deciding] = [true, false].map(|needs_path| {
            let regions = reach.regions.iter();
            let regions = regions.filter(|it| it.outcome.is_deliverable || !needs_path);
            let nodes = regions.map(|it| self.diagrams.restrict(it.rules, it.flows));
            let nodes = nodes.collect();
            self.diagrams.rule_positions_in_leaves(nodes)
        });
        let mut findings = BTreeSet::new();
        let is_configured =
            |it: &(usize, &FirewallRule)| (1..=LAST_RULE_NUMBER).contains(&it.1.number);
        for (position, rule) in rules.iter().enumerate().filter(is_configured) {
            if findings.len() == MAX_UNUSED_RULES_DIAGNOSED
                || rule.number == LAST_RULE_NUMBER && rule.action != Action::Allow
            {
                break;
            } else if !deciding.contains(&position) {
                let shadow = self.find_shadowing_rule(reach, rule);
                let shadow = shadow.and_then(|it| rules.get(it));
                let rule = rule.number;
                findings.insert(match shadow.map(|it| it.number) {
                    Some(shadowed_by) => PolicyFinding::ShadowedRule { rule, shadowed_by },
                    None => PolicyFinding::UnmatchedRule(rule),
                });
            } else if rule.action == Action::Allow && !delivering.contains(&position) {
                // An earlier rule may have taken all the flows that do have a path.
                findings.insert(PolicyFinding::UndeliverableRule(rule.number));
            }
        }
        findings
    }

    fn rules_that_miss_port_forwards(&mut self, reach: &Reachability<'_>) -> Vec<PolicyFinding> {
        let (decider, mut findings) = (reach.input.decider(), Vec::new());
        let rules = decider.policy().firewall().rules().iter();
        let rules = rules.filter(|it| {
            it.action != Action::Allow && !it.conditions.destination.include.is_empty()
        });
        let rules: Vec<_> = rules
            .map(|it| (it, it.conditions.transport.to_set()))
            .collect();
        for (sender, region) in reach.regions() {
            let (ingress, DeliveryTarget::Host(DestinationNat::Fixed(address), port)) =
                (sender.interface.plan.giid, region.outcome.target)
            else {
                continue;
            };
            if !decider.is_uplink(ingress) || !self.diagrams.try_spend_work_steps(rules.len() / 8) {
                continue;
            }
            let applies = |it: &FirewallRule| it.conditions.matches_sender(ingress, sender.tenant);
            let diagrams = &self.diagrams;
            for flows in
                diagrams.split_into_flow_ranges(region.allowed_flows, MAX_UNUSED_RULES_DIAGNOSED)
            {
                for (rule, transports) in rules.iter().filter(|(it, _)| applies(it)) {
                    let target =
                        forward_target_if_rule_misses((rule, transports), &flows, (address, port));
                    findings.extend(target.map(|target| PolicyFinding::RuleMissesPortForward {
                        rule: rule.number,
                        target,
                    }));
                }
            }
        }
        findings
    }

    /// The position of an earlier rule that decides one of the flows that `rule` matches.
    fn find_shadowing_rule(
        &mut self,
        reach: &Reachability<'_>,
        rule: &FirewallRule,
    ) -> Option<usize> {
        reach.regions().find_map(|(sender, region)| {
            let conditions = (&rule.conditions, region.outcome.target);
            let flows = region.matching_flows_diagram(&mut self.diagrams, sender, conditions);
            let flow = example_flow(&self.diagrams, flows)?;
            self.diagrams
                .evaluate(region.rules, flow)
                .firewall_rule_position()
        })
    }
}

/// Checks whether `rule` names the port-forwarded `flows` by their public port and their public or translated address,
/// yet does not match them. If so, returns their translated destination.
fn forward_target_if_rule_misses(
    (rule, transports): (&FirewallRule, &RangeSet),
    flows: &FlowRanges,
    (address, port): (IpAddr, Option<u16>),
) -> Option<Endpoint> {
    let (protocol, public_port) =
        protocol_and_port_of_value(lowest_value(&transports.intersection(&flows.transports))?);
    let target = Endpoint::new(address, port.unwrap_or(public_port));
    let destination = &rule.conditions.destination;
    let all_ports = RangeSet::from(match_values_of_protocol(protocol));
    let names_ports = !all_ports.difference(transports).is_empty();
    let is_missed = if destination.matches(address_key(address)) {
        !transports.contains(transport_key(protocol, target.port))
    } else {
        let mut ranges = flows.destinations.ranges().iter();
        ranges.any(|(first, _)| destination.matches(*first))
    };
    (names_ports && is_missed).then_some(target)
}

impl ServiceReachabilityFacts<'_> {
    fn sources_in_service_ip_families(&self, sources: &RangeSet) -> RangeSet {
        match self.families {
            (true, true) => sources.clone(),
            (is_ipv4, _) => sources.intersection(&all_addresses_of_family(is_ipv4)),
        }
    }

    fn find_shadowed_access_rules(
        &self,
        tenants: &BTreeMap<Option<&Name>, RangeSet>,
    ) -> Vec<PolicyFinding> {
        let (access, rules) = (&self.service.access, &self.service.rules);
        let entries = access.rules();
        if entries.iter().all(|it| it.allow) || entries.iter().all(|it| !it.allow) {
            return Vec::new();
        }
        let (mut deciding, mut outranked) = (BTreeSet::new(), BTreeMap::new());
        for (tenant, sources) in tenants {
            let sources = self.sources_in_service_ip_families(sources);
            let parts = access.first_match_sources_per_rule(*tenant);
            for ((position, entry), part) in entries.iter().enumerate().zip(&parts) {
                if part.intersects(&sources) {
                    deciding.insert(position);
                    continue;
                }
                let wanted = entry.matching_sources(*tenant).intersection(&sources);
                let earlier = parts.iter().zip(rules).take(position);
                let mut earlier = earlier.filter(|_| !wanted.is_empty());
                let opposite =
                    earlier.find(|(part, by)| by.allows != entry.allow && part.intersects(&wanted));
                outranked.extend(opposite.map(|(_, by)| (position, by)));
            }
        }
        outranked.retain(|position, _| !deciding.contains(position));
        let finding = |(position, by): (usize, &session::policy::RuleLabel)| {
            let entry = rules.get(position)?.text.clone();
            Some(PolicyFinding::ShadowedEntry {
                service: self.service.name.clone(),
                entry,
                shadowed_by: by.text.clone(),
            })
        };
        outranked.into_iter().filter_map(finding).collect()
    }

    /// Finds a deny entry of the less specific service `wider` whose senders this service allows. An allow entry that
    /// names the source at least as specifically is an intended exception and is not reported, unless the denial is
    /// limited to specific ports.
    fn overridden_denial(
        &self,
        wider: &Service,
        is_about_ports: bool,
        tenants: &BTreeMap<Option<&Name>, RangeSet>,
    ) -> Option<PolicyFinding> {
        let access = &self.service.access;
        let specificity = |entry: &session::policy::AccessRule| {
            let tenant_len = entry.tenant.as_ref().map(|it| it.as_str().len());
            (entry.prefix.map(|it| it.prefix_len()), tenant_len)
        };
        tenants.iter().find_map(|(tenant, sources)| {
            let sources = self.sources_in_service_ip_families(sources);
            let parts = access.first_match_sources_per_rule(*tenant);
            let denied = wider.access.first_match_sources_per_rule(*tenant);
            let position = deny_entry_positions(wider).find(|position| {
                let Some(denied) = denied.get(*position).map(|it| it.intersection(&sources)) else {
                    return false;
                };
                let least = wider.access.rules().get(*position).map(specificity);
                let is_intended =
                    |it| !is_about_ports && access.rules().get(it).map(specificity) >= least;
                parts.iter().enumerate().any(|(it, part)| {
                    access.is_allow_rule(it) && !is_intended(it) && part.intersects(&denied)
                })
            })?;
            Some(PolicyFinding::OverriddenDenial {
                service: self.service.name.clone(),
                wider: wider.name.clone(),
                entry: wider.rules.get(position)?.text.clone(),
            })
        })
    }
}
