//! Finds rules and services that probably do not do what their author meant.

use std::collections::{BTreeMap, BTreeSet};

use forwarding::decision::ServiceAndEgress;
use session::policy::{AccessRule, Action, FieldCondition, Service};
use types::{DropReason, Name};

use super::PolicyAnalyzer;
use super::classes::EquivalentDestinations;
use super::diagram::{DecisionDiagrams, Node, RuleSearch};
use super::firewall::{DecidedRegion, FirewallFlows, RuleFlows, Scope};
use super::reach::Reachability;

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
        let regions = reach.decide(&mut self.diagrams, Scope::ALL);
        let mut all = reach.firewall.unused_rules(&mut self.diagrams, &regions);
        all.extend(self.unallowed_destination_nat(reach, &regions));
        for (&(rule, port), ingresses) in &reach.unserved_redirects {
            all.insert(PolicyFinding::UnservedRedirect {
                rule,
                port,
                ingresses: ingresses.clone(),
            });
        }
        let services = &reach.service_facts.services;
        let is_reachable = |it: &ServiceReachabilityFacts<'_>| it.families != (false, false);
        for (name, used) in services.iter().filter(|(_, it)| is_reachable(it)) {
            let service = (*name).clone();
            all.extend(used.shadowed_entries(&mut self.diagrams, reach));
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
}

impl FirewallFlows<'_> {
    fn unused_rules(
        &self,
        diagrams: &mut DecisionDiagrams,
        regions: &[DecidedRegion],
    ) -> BTreeSet<PolicyFinding> {
        let mut search = RuleSearch::default();
        let [delivering, deciding] = [true, false].map(|is_deliverable| {
            for region in regions
                .iter()
                .filter(|it| it.outcome.is_deliverable == is_deliverable)
            {
                diagrams.find_rules_within(region.rules, region.flows, &mut search);
            }
            search.positions.clone()
        });
        let (mut findings, mut suspects) = (BTreeSet::new(), 0);
        for (position, flows @ RuleFlows { rule, .. }) in self.0.iter().enumerate() {
            let restricts = rule.action != Action::Allow || rule.is_rate_limit();
            if delivering.contains(&position)
                || !(1..=LAST_RULE_NUMBER).contains(&rule.number)
                || rule.number == LAST_RULE_NUMBER && rule.action != Action::Allow
            {
                continue;
            }
            if restricts && suspects < MAX_UNUSED_RESTRICTIONS_DIAGNOSED {
                suspects += 1;
                let suspect = (position, deciding.contains(&position));
                if let Some(it) =
                    diagrams.temporarily(|it| self.lifted_restriction(it, regions, suspect))
                {
                    findings.insert(it);
                    continue;
                }
            }
            if findings.len() >= MAX_UNUSED_RULES_DIAGNOSED || rule.is_rate_limit() {
                continue;
            }
            if !deciding.contains(&position) {
                let shadow = diagrams.temporarily(|it| flows.shadowing_rule(it, regions));
                let shadow = shadow.and_then(|it| self.0.get(it));
                let rule = rule.number;
                findings.insert(match shadow.map(|it| it.rule.number) {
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
    /// that allows its flows. Exceptions are not reported: a narrower rule that allows nothing else, and a rule for
    /// certain addresses if the remaining flows are refused anyway.
    fn lifted_restriction(
        &self,
        diagrams: &mut DecisionDiagrams,
        regions: &[DecidedRegion],
        (position, decides_other_flows): (usize, bool),
    ) -> Option<PolicyFinding> {
        let suspect @ RuleFlows { rule, .. } = self.0.get(position)?;
        let regions = || regions.iter().filter(|it| it.outcome.is_deliverable);
        let (mut lifting, mut is_partly_refused) = (RuleSearch::default(), false);
        for region in regions() {
            let matching = region.flows_matching(diagrams, suspect);
            let flows = diagrams.restrict(matching, region.allowed);
            is_partly_refused |= flows != matching && !rule.is_rate_limit();
            if rule.is_rate_limit() && !flows.is_empty() {
                let rules = diagrams.restrict(region.rules, flows);
                let earlier = diagrams.flows_of_rules(rules, &|it| it < position);
                if !diagrams.without(flows, earlier).is_empty() {
                    return None;
                }
            }
            diagrams.find_rules_within(region.rules, flows, &mut lifting);
        }
        let mut allows_other_flows = |position, earlier| {
            regions().any(|region| {
                let own = region.flows_matching(diagrams, earlier);
                let own = diagrams.restrict(own, region.allowed);
                let lifted = match own {
                    Node::NO_FLOWS => return false,
                    _ => region.flows_matching(diagrams, suspect),
                };
                let others = diagrams.without(own, lifted);
                diagrams
                    .rules_within(region.rules, others)
                    .contains(&position)
            })
        };
        let earlier = lifting.positions.into_iter();
        let mut earlier = earlier.filter_map(|it| Some((it, self.0.get(it)?)));
        let found = earlier.find(|&(position, earlier)| {
            let is_narrower = decides_other_flows || earlier.restricts_other_field(suspect);
            !(is_partly_refused && earlier.lists_other_addresses(suspect))
                && (!is_narrower || allows_other_flows(position, earlier))
        });
        match found {
            Some((_, earlier)) => Some(PolicyFinding::LiftedRule {
                rule: rule.number,
                lifted_by: earlier.rule.number,
            }),
            None => rule
                .is_rate_limit()
                .then_some(PolicyFinding::IdleRateLimit(rule.number)),
        }
    }
}

impl RuleFlows<'_> {
    /// Whether this rule has a condition on an interface, an address or the service that `other` lacks.
    fn restricts_other_field(&self, other: &Self) -> bool {
        let [own, other_fields] = [self, other].map(|it| {
            let it = &it.rule.conditions;
            [&it.ingress, &it.egress, &it.source, &it.destination]
                .map(FieldCondition::is_unrestricted)
        });
        own.into_iter()
            .zip(other_fields)
            .any(|it| it == (false, true))
            || self.rule.service.is_some() && other.rule.service.is_none()
    }

    /// Whether this rule lists sources or destinations where `other` lists none.
    fn lists_other_addresses(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|it| {
            let it = &it.rule.conditions;
            [&it.source, &it.destination].map(|it| it.include.is_empty())
        });
        own.into_iter().zip(other).any(|it| it == (false, true))
    }

    /// The position of an earlier rule that decides one of the flows that this rule matches.
    fn shadowing_rule(
        &self,
        diagrams: &mut DecisionDiagrams,
        regions: &[DecidedRegion],
    ) -> Option<usize> {
        regions.iter().find_map(|region| {
            let flows = region.flows_matching(diagrams, self);
            let flow = diagrams.example_flow(flows)?;
            diagrams.evaluate(region.rules, flow).rule_position()
        })
    }
}

impl ServiceReachabilityFacts<'_> {
    /// Finds the entries of the access policy that decide for no sender, because an opposite one outranks them.
    fn shadowed_entries(
        &self,
        diagrams: &mut DecisionDiagrams,
        reach: &Reachability<'_>,
    ) -> Vec<PolicyFinding> {
        let (access, labels) = (&self.service.access, &self.service.rules);
        let entries = access.rules();
        if entries.iter().all(|it| it.allow) || entries.iter().all(|it| !it.allow) {
            return Vec::new();
        }
        let families = [(self.families.0, true), (self.families.1, false)];
        let served = families.into_iter().filter(|it| it.0);
        let senders: Vec<_> = served.map(|it| reach.senders.of_family(it.1)).collect();
        let senders = diagrams.union(&senders);
        // Denials decide first.
        let deciding = entries.iter().enumerate().map(|(position, entry)| {
            let rank = position + usize::from(entry.allow) * entries.len();
            let flows = if entry.allow {
                reach.conditions.of_entries(diagrams, [entry])
            } else {
                reach.conditions.denied_at(diagrams, access, position)
            };
            diagrams.restrict(Node::rule_leaf(rank, entry.allow), flows)
        });
        let deciding: Vec<_> = deciding.collect();
        let deciding = diagrams.union(&deciding);
        let mut deciders = |of: &[AccessRule]| -> BTreeSet<_> {
            let flows = reach.conditions.of_entries(diagrams, of);
            let flows = diagrams.restrict(senders, flows);
            let ranks = diagrams.rules_within(deciding, flows).into_iter();
            ranks.map(|it| it % entries.len()).collect()
        };
        let used = deciders(entries);
        let unused = (0..entries.len()).filter(|it| !used.contains(it));
        let finding = |position| {
            let entry = labels.get(position)?;
            let others = deciders(entries.get(position..=position)?).into_iter();
            let mut others = others.filter_map(|it| labels.get(it));
            Some(PolicyFinding::ShadowedEntry {
                service: self.service.name.clone(),
                entry: entry.text.clone(),
                shadowed_by: others.find(|it| it.allows != entry.allows)?.text.clone(),
            })
        };
        unused.filter_map(finding).collect()
    }
}
