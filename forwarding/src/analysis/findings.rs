//! Finds rules and services that probably do not do what their author meant.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::{Action, FirewallRule, RangeSet, Service};
use types::{DropReason, Name};

use super::PolicyAnalyzer;
use super::assertion::example_flow;
use super::classes::{EquivalentDestinations, all_addresses_of_family};
use super::diagram::Node;
use super::reach::Reachability;
use crate::pipeline::ServiceAndEgress;

const MAX_UNUSED_RULES_DIAGNOSED: usize = 100;
const MAX_UNUSED_RESTRICTIONS_DIAGNOSED: usize = 500;
/// The highest rule number. A denial there is a default for future networks, so it may be unused.
const LAST_RULE_NUMBER: u32 = 999_999;

/// A likely mistake in a policy.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum PolicyFinding {
    /// A rule that refuses or limits flows has no effect, because an earlier rule allows them.
    LiftedRule {
        /// The number of the rule without effect.
        rule: u32,
        /// The number of the earlier `allow` rule.
        lifted_by: u32,
    },
    /// The rate limit of the rule with this number applies to no allowed flow.
    IdleRateLimit(u32),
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
    /// No destination of this service has a route.
    NoRoute(Name),
    /// All destinations of this service are internal networks, but its route leads to an uplink.
    RoutedToUplink(Name),
    /// This service is private, and its only routes would send it to the WAN in the clear.
    EncryptedToWan(Name),
}

/// Facts about the services of the analysed node, collected while each class of equivalent flows is evaluated.
#[derive(Debug, Default)]
pub(super) struct ServiceFacts<'a> {
    services: BTreeMap<&'a Name, ServiceReachabilityFacts<'a>>,
}

#[derive(Debug)]
struct ServiceReachabilityFacts<'a> {
    service: &'a Service,
    /// Whether the service has IPv4 destinations, and whether it has IPv6 destinations.
    families: (bool, bool),
    has_route: bool,
    has_inner_destination: bool,
    has_unencrypted_wan_route: bool,
}

impl<'a> ServiceFacts<'a> {
    pub(super) fn record_destination(&mut self, destination: &EquivalentDestinations<'a>) {
        for matched in destination
            .services_by_transport_range
            .iter()
            .filter_map(|it| it.1)
        {
            let families = &mut self.facts_of_service(matched.service).families;
            families.0 |= destination.sample_address.is_ipv4();
            families.1 |= destination.sample_address.is_ipv6();
        }
    }

    /// Records how a flow of a service is delivered, and whether that would expose a private flow.
    pub(super) fn record_delivery(&mut self, delivery: &ServiceAndEgress<'a>, is_exposed: bool) {
        let Some(matched) = delivery.classification.service else {
            return;
        };
        let used = self.facts_of_service(matched.service);
        used.has_inner_destination |=
            delivery.no_service_reason == Some(DropReason::InnerDestination);
        used.has_unencrypted_wan_route |= is_exposed;
        used.has_route |= delivery.no_service_reason.is_none()
            && !is_exposed
            && (delivery.egress.is_some() || delivery.goes_to_svr_peer());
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
            })
    }
}

impl PolicyAnalyzer {
    /// Finds likely mistakes in the firewall rules, redirects and services of the analysed node.
    pub fn findings(&mut self, reach: &Reachability<'_>) -> BTreeSet<PolicyFinding> {
        let mut all = self.unused_rules(reach);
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
        let services = &reach.service_facts.services;
        let is_reachable = |it: &ServiceReachabilityFacts<'_>| it.families != (false, false);
        for (name, used) in services.iter().filter(|(_, it)| is_reachable(it)) {
            let service = (*name).clone();
            all.extend(used.find_shadowed_access_rules(&tenants));
            if !used.has_route && used.service.rules.iter().any(|it| it.allows) {
                let has_next_hops = used.service.route != session::ServiceRouting::Fib;
                let finding = if used.has_inner_destination && has_next_hops {
                    PolicyFinding::RoutedToUplink
                } else if used.has_unencrypted_wan_route {
                    PolicyFinding::EncryptedToWan
                } else {
                    PolicyFinding::NoRoute
                };
                all.insert(finding(service));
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
        let (mut findings, mut suspects) = (BTreeSet::new(), 0);
        let is_configured =
            |it: &(usize, &FirewallRule)| (1..=LAST_RULE_NUMBER).contains(&it.1.number);
        for (position, rule) in rules.iter().enumerate().filter(is_configured) {
            let restricts = rule.action != Action::Allow || rule.is_rate_limit();
            if delivering.contains(&position)
                || rule.number == LAST_RULE_NUMBER && rule.action != Action::Allow
            {
                continue;
            }
            if restricts && suspects < MAX_UNUSED_RESTRICTIONS_DIAGNOSED {
                suspects += 1;
                if let Some(it) =
                    self.lifted_restriction(reach, position, deciding.contains(&position))
                {
                    findings.insert(it);
                    continue;
                }
            }
            if findings.len() >= MAX_UNUSED_RULES_DIAGNOSED || rule.is_rate_limit() {
                continue;
            }
            if !deciding.contains(&position) {
                let shadow = self.find_shadowing_rule(reach, rule);
                let shadow = shadow.and_then(|it| rules.get(it));
                let rule = rule.number;
                findings.insert(match shadow.map(|it| it.number) {
                    Some(shadowed_by) => PolicyFinding::ShadowedRule { rule, shadowed_by },
                    None => PolicyFinding::UnmatchedRule(rule),
                });
            } else if !restricts {
                // An earlier rule may have taken all the flows that do have a path.
                findings.insert(PolicyFinding::UndeliverableRule(rule.number));
            }
        }
        findings
    }

    /// Checks the rule at `position`, a rate limit or a denial that decides no deliverable flow, for an earlier rule
    /// that allows its flows. A narrower rule that allows nothing else is an exception, and is not reported.
    fn lifted_restriction(
        &mut self,
        reach: &Reachability<'_>,
        position: usize,
        decides_other_flows: bool,
    ) -> Option<PolicyFinding> {
        let rules = reach.input.decider().policy().firewall().rules();
        let (rule, diagrams) = (rules.get(position)?, &mut self.diagrams);
        let (mut lifting, mut wider) = (Vec::new(), Vec::new());
        for (sender, region) in reach
            .regions()
            .filter(|it| it.1.allowed_flows != Node::NO_FLOWS)
        {
            let flows = region.flows_matching_rule(diagrams, sender, rule);
            let flows = diagrams.restrict(flows, region.allowed_flows);
            if rule.is_rate_limit() && flows != Node::NO_FLOWS {
                let earlier = diagrams.flows_of_rules(region.rules, &|it| it < position);
                if diagrams.restrict_to_complement(flows, earlier) != Node::NO_FLOWS {
                    return None;
                }
            }
            lifting.push(diagrams.restrict(region.rules, flows));
            let others = diagrams.restrict_to_complement(region.allowed_flows, flows);
            wider.push(diagrams.restrict(region.rules, others));
        }
        let [lifting, wider] = [lifting, wider].map(|it| diagrams.rule_positions_in_leaves(it));
        let restricted_fields = |it: &FirewallRule| {
            let it = &it.conditions;
            [&it.ingress, &it.egress, &it.source, &it.destination].map(|it| !it.is_unrestricted())
        };
        let lifts = |(it, earlier): &(usize, &FirewallRule)| {
            let mut fields = restricted_fields(earlier)
                .into_iter()
                .zip(restricted_fields(rule));
            let is_narrower = decides_other_flows || fields.any(|(own, other)| own && !other);
            wider.contains(it) || !is_narrower
        };
        let mut earlier = lifting
            .into_iter()
            .filter_map(|it| Some((it, rules.get(it)?)));
        match earlier.find(lifts).map(|(_, it)| it) {
            Some(earlier) => Some(PolicyFinding::LiftedRule {
                rule: rule.number,
                lifted_by: earlier.number,
            }),
            None => rule
                .is_rate_limit()
                .then_some(PolicyFinding::IdleRateLimit(rule.number)),
        }
    }

    /// The position of an earlier rule that decides one of the flows that `rule` matches.
    fn find_shadowing_rule(
        &mut self,
        reach: &Reachability<'_>,
        rule: &FirewallRule,
    ) -> Option<usize> {
        reach.regions().find_map(|(sender, region)| {
            let flows = region.flows_matching_rule(&mut self.diagrams, sender, rule);
            let flow = example_flow(&self.diagrams, flows)?;
            self.diagrams
                .evaluate(region.rules, flow)
                .firewall_rule_position()
        })
    }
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
                let mut others = parts.iter().zip(rules).filter(|_| !wanted.is_empty());
                let opposite =
                    others.find(|(part, by)| by.allows != entry.allow && part.intersects(&wanted));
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
}
