//! Finds the flows that a rule or an entry seems to allow, and that a restriction refuses.

use std::collections::BTreeMap;

use session::policy::{FirewallRule, RuleLabel, ServiceAccessList};
use types::Name;

use super::assertion::{build_counterexample, example_flow};
use super::classes::EquivalentSenders;
use super::diagram::Node;
use super::reach::{FlowsWithSameOutcome, Reachability};
use super::target::DeliveryTarget;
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
        let rules = reach.input.decider().policy().firewall().rules().iter();
        let is_special = |it: &FirewallRule| it.is_rate_limit() || it.public_views() != [false; 2];
        let mut rules: Vec<_> = rules.enumerate().filter(|(_, it)| is_special(it)).collect();
        rules.retain(|(_, it)| !it.is_rate_limit() || !self.limits_a_forward(reach, it));
        let mut all = BTreeMap::new();
        for (sender, region) in reach.regions().filter(|it| it.1.outcome.is_deliverable) {
            let mut parts = self.denied_flows(reach, sender, region);
            let matched = self.diagrams.restrict(region.rules, region.flows);
            let deciding = self.diagrams.rule_positions_in_leaves(vec![matched]);
            for &(position, rule) in &rules {
                if rule.is_rate_limit() || deciding.contains(&position) {
                    parts.push(self.flows_lost_to_rule(sender, region, (position, rule)));
                }
            }
            for (restriction, flows) in parts {
                let mut rest = self.diagrams.restrict(region.flows, flows);
                rest = self
                    .diagrams
                    .restrict_to_complement(rest, region.allowed_flows);
                while let Some(flow) =
                    example_flow(&self.diagrams, rest).filter(|_| all.len() < limit)
                {
                    let rule = self
                        .diagrams
                        .evaluate(region.rules, flow)
                        .firewall_rule_position();
                    let example = build_counterexample(reach, (sender, region), flow, rule);
                    let is_limit = matches!(restriction, Restriction::RateLimit(_));
                    let service = example.service.clone().filter(|_| rule.is_none());
                    let overruled = (!is_limit).then_some((rule, service));
                    all.entry((restriction.clone(), overruled))
                        .or_insert(example);
                    let same = self
                        .diagrams
                        .flows_of_rules(region.rules, &|it| Some(it) == rule);
                    rest = match rule {
                        Some(_) if !self.is_work_limit_reached() => {
                            self.diagrams.restrict_to_complement(rest, same)
                        }
                        Some(_) => Node::NO_FLOWS,
                        None => self.diagrams.restrict(rest, region.rules),
                    };
                }
            }
        }
        all.into_iter()
            .map(|((restriction, ..), it)| (restriction, it))
            .collect()
    }

    /// Whether `rule` matches allowed flows with destination NAT. Such a limit is not meant to admit other flows.
    fn limits_a_forward(&mut self, reach: &Reachability<'_>, rule: &FirewallRule) -> bool {
        reach.regions().any(|(sender, region)| {
            let target = region.outcome.target;
            if target.is_router() || target == DeliveryTarget::UNTRANSLATED {
                return false;
            }
            let flows = region.flows_matching_rule(&mut self.diagrams, sender, rule);
            self.diagrams.restrict(flows, region.allowed_flows) != Node::NO_FLOWS
        })
    }

    fn denied_flows(
        &mut self,
        reach: &Reachability<'_>,
        sender: &EquivalentSenders<'_>,
        region: &FlowsWithSameOutcome,
    ) -> Vec<(Restriction, Node)> {
        let (diagrams, outcome) = (&mut self.diagrams, region.outcome);
        let matched = diagrams.restrict(region.rules, region.flows);
        let intended = diagrams.allowed_flows(matched, outcome.allowed_by_default);
        let mut all = Vec::new();
        for denial in reach.denial_lists.get(outcome.denials) {
            let held = denial.held_flows(diagrams, matched);
            let entry = denial.entry.clone();
            let restriction = entry.map_or(Restriction::HostService, |it| {
                Restriction::Service(it.0, it.1)
            });
            all.push((restriction, diagrams.restrict(intended, held)));
        }
        let without_rule = diagrams.restrict_to_complement(region.flows, matched);
        let inner = diagrams.restrict(without_rule, outcome.kept_from_inner_network);
        all.push((Restriction::InnerNetwork, inner));
        let access = outcome
            .mixed_access
            .and_then(|it| reach.mixed_access_lists.get(it));
        for (restriction, sources) in access
            .into_iter()
            .flat_map(|it| outranked_entries(it, sender))
        {
            let flows = diagrams.flows_from(&sources);
            all.push((restriction, diagrams.restrict(without_rule, flows)));
        }
        all
    }

    /// The flows of `region` that a rate limit matches first, or that `rule` refuses only by their public destination.
    fn flows_lost_to_rule(
        &mut self,
        sender: &EquivalentSenders<'_>,
        region: &FlowsWithSameOutcome,
        (position, rule): (usize, &FirewallRule),
    ) -> (Restriction, Node) {
        let (diagrams, target) = (&mut self.diagrams, region.outcome.target);
        let restriction = Restriction::PublicDestination(rule.number);
        if !rule.is_rate_limit() && (target.is_router() || target == DeliveryTarget::UNTRANSLATED) {
            return (restriction, Node::NO_FLOWS);
        }
        let matching = region.matching_flows_diagram(diagrams, sender, (&rule.conditions, target));
        if rule.is_rate_limit() {
            let rules = diagrams.restrict(region.rules, matching);
            let earlier = diagrams.flows_of_rules(rules, &|it| it < position);
            let flows = diagrams.restrict_to_complement(matching, earlier);
            return (Restriction::RateLimit(rule.number), flows);
        }
        let by_any_view = region.flows_matching_rule(diagrams, sender, rule);
        let rules = diagrams.restrict(region.rules, by_any_view);
        let decided = diagrams.flows_of_rules(rules, &|it| it == position);
        (
            restriction,
            diagrams.restrict_to_complement(decided, matching),
        )
    }
}

/// The sources that a more specific `allow` entry of `access` matches, and that a `deny` entry still refuses.
fn outranked_entries(
    access: &ServiceAccessList,
    sender: &EquivalentSenders<'_>,
) -> Vec<(Restriction, session::policy::RangeSet)> {
    let (mut all, mut rest) = (Vec::new(), sender.sources.clone());
    let text = |it| RuleLabel::from_access_rule(&Name::from("any"), it).text;
    for entry in access.rules() {
        let sources = entry.matching_sources(sender.tenant).intersection(&rest);
        if sources.is_empty() {
            continue;
        }
        rest = rest.difference(&sources);
        for position in access.denials().filter(|_| entry.allow) {
            let denied = access.sources_denied_at(position, sender.tenant);
            all.extend(access.rules().get(position).map(|denial| {
                let (allow, deny) = (text(entry), text(denial));
                (
                    Restriction::Entry { allow, deny },
                    denied.intersection(&sources),
                )
            }));
        }
    }
    all
}
