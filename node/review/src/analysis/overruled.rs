//! Finds the flows that a rule or an entry seems to allow, and that a restriction refuses.

use std::collections::BTreeMap;

use session::policy::{RuleLabel, ServiceAccessList};
use types::Name;

use super::conditions::Conditions;
use super::diagram::{DecisionDiagrams, Node};
use super::firewall::{DecidedRegion, RuleFlows, Scope};
use super::reach::Reachability;
use super::{Counterexample, PolicyAnalyzer};

/// Why a flow is refused although a rule or an entry seems to allow it.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Restriction {
    /// This service denies the flow by this entry, or by its default.
    Service(Name, Name),
    /// The access policy of a host service does not admit the sender.
    HostService,
    /// A `deny` entry holds against this `allow` entry of the same access policy, which names only a prefix of its senders.
    Entry {
        /// The text of the `allow` entry.
        allow: Name,
        /// The text of the `deny` entry.
        deny: Name,
    },
    /// The rule with this number has a rate limit, and nothing else allows the flow.
    RateLimit(u32),
    /// The rule with this number refuses the flow by its public address or port.
    PublicDestination(u32),
    /// A default service does not deliver to inner networks.
    InnerNetwork,
}

impl PolicyAnalyzer {
    /// Finds one example for each pair of a restriction and a rule or service that it overrules, up to `limit`.
    pub fn overruled_flows(
        &mut self,
        reach: &Reachability<'_>,
        limit: usize,
    ) -> Vec<(Restriction, Counterexample)> {
        let (diagrams, rules) = (&mut self.diagrams, &reach.firewall.0);
        let regions = reach.decide(diagrams, Scope::ALL);
        let mut limits: Vec<_> = rules.iter().enumerate().collect();
        limits
            .retain(|(_, it)| it.rule.is_rate_limit() && !it.limits_a_forward(diagrams, &regions));
        let lists = reach.mixed_access_lists.iter();
        let outranked = lists.map(|it| reach.conditions.outranked_entries(diagrams, it));
        let (outranked, mut all) = (outranked.collect::<Vec<_>>(), BTreeMap::new());
        for region in regions.iter().filter(|it| it.outcome.is_deliverable) {
            let mut parts = region.denied_flows(diagrams, reach);
            let entries = region.outcome.mixed_access.and_then(|it| outranked.get(it));
            for (restriction, flows) in entries.into_iter().flatten() {
                parts.push((restriction.clone(), diagrams.without(*flows, region.rules)));
            }
            parts.extend(
                limits
                    .iter()
                    .map(|it| region.flows_lost_to_limit(diagrams, *it)),
            );
            if region.outcome.target.is_forwarded() {
                let deciding = diagrams
                    .rules_within(region.rules, region.flows)
                    .into_iter();
                let deciding = deciding.filter_map(|it| Some((it, rules.get(it)?)));
                parts.extend(deciding.map(|it| region.flows_lost_to_public_view(diagrams, it)));
            }
            for (restriction, flows) in parts {
                let refused = diagrams.without(flows, region.allowed);
                let mut rest = diagrams.restrict(region.flows, refused);
                while all.len() < limit
                    && let Some(flow) = diagrams.example_flow(rest)
                    && let Some(example) = reach.describe_example(diagrams, region, flow)
                {
                    let rule = diagrams.evaluate(region.rules, flow).rule_position();
                    let is_limit = matches!(restriction, Restriction::RateLimit(_));
                    let service = example.service.clone().filter(|_| rule.is_none());
                    let overruled = (!is_limit).then_some((rule, service));
                    all.entry((restriction.clone(), overruled))
                        .or_insert(example);
                    rest = match rule {
                        _ if is_limit || diagrams.is_work_limit_reached() => Node::NO_FLOWS,
                        Some(_) => {
                            let same =
                                diagrams.flows_of_rules(region.rules, &|it| Some(it) == rule);
                            diagrams.without(rest, same)
                        }
                        None => diagrams.restrict(rest, region.rules),
                    };
                }
            }
        }
        all.into_iter()
            .map(|((restriction, ..), it)| (restriction, it))
            .collect()
    }
}

impl RuleFlows<'_> {
    /// Whether the rule matches allowed flows with destination NAT. Such a limit is not meant to admit other flows.
    fn limits_a_forward(&self, diagrams: &mut DecisionDiagrams, regions: &[DecidedRegion]) -> bool {
        let mut forwards = regions.iter().filter(|it| it.outcome.target.is_forwarded());
        forwards.any(|region| {
            let flows = region.flows_matching(diagrams, self);
            diagrams.overlaps(flows, region.allowed)
        })
    }
}

impl DecidedRegion {
    fn denied_flows(
        &self,
        diagrams: &mut DecisionDiagrams,
        reach: &Reachability<'_>,
    ) -> Vec<(Restriction, Node)> {
        let intended = diagrams.permitted(self.rules, self.outcome.allowed_by_default);
        let mut all = Vec::new();
        for (denial, held) in reach.denials.get(self.outcome.denials).zip(&self.held) {
            let restriction = denial.entry().map_or(Restriction::HostService, |it| {
                Restriction::Service(it.0.clone(), it.1.clone())
            });
            all.push((restriction, diagrams.restrict(intended, *held)));
        }
        let inner = diagrams.without(self.outcome.kept_from_inner_network, self.rules);
        all.push((Restriction::InnerNetwork, inner));
        all
    }

    /// The flows that the rate limit at `position` matches first.
    fn flows_lost_to_limit(
        &self,
        diagrams: &mut DecisionDiagrams,
        (position, limit): (usize, &RuleFlows<'_>),
    ) -> (Restriction, Node) {
        let matching = self.flows_translated_into(diagrams, limit.matching);
        let rules = diagrams.restrict(self.rules, matching);
        let earlier = diagrams.flows_of_rules(rules, &|it| it < position);
        let flows = diagrams.without(matching, earlier);
        (Restriction::RateLimit(limit.rule.number), flows)
    }

    /// The flows that the rule at `position` refuses only by their public destination.
    fn flows_lost_to_public_view(
        &self,
        diagrams: &mut DecisionDiagrams,
        (position, rule): (usize, &RuleFlows<'_>),
    ) -> (Restriction, Node) {
        let matching = self.flows_translated_into(diagrams, rule.matching);
        let decided = diagrams.flows_of_rules(self.rules, &|it| it == position);
        let flows = diagrams.without(decided, matching);
        (Restriction::PublicDestination(rule.rule.number), flows)
    }
}

impl Conditions<'_> {
    /// The flows that a more specific `allow` entry of `access` matches, and that a `deny` entry still refuses.
    fn outranked_entries(
        &self,
        diagrams: &mut DecisionDiagrams,
        access: &ServiceAccessList,
    ) -> Vec<(Restriction, Node)> {
        let entries = access.rules();
        let specific = entries.iter().enumerate().map(|(position, entry)| {
            let flows = self.of_entries(diagrams, [entry]);
            diagrams.restrict(Node::rule_leaf(position, entry.allow), flows)
        });
        let specific: Vec<_> = specific.collect();
        let (specific, mut all) = (diagrams.union(&specific), Vec::new());
        let text = |it| RuleLabel::from_access_rule(&Name::from("any"), it).text;
        for (position, denial) in entries.iter().enumerate().filter(|it| !it.1.allow) {
            let denied = self.denied_at(diagrams, access, position);
            let first = diagrams.restrict(specific, denied);
            for position in diagrams.rules_within(first, Node::ALL) {
                if let Some(entry) = entries.get(position).filter(|it| it.allow) {
                    let (allow, deny) = (text(entry), text(denial));
                    let flows = diagrams.flows_of_rules(first, &|it| it == position);
                    all.push((Restriction::Entry { allow, deny }, flows));
                }
            }
        }
        all
    }
}
