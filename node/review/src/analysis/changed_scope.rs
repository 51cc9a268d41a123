//! Finds the flows whose access can differ between two configurations, without applying their firewall rules.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::denials::{DenialEffect, DeniedFlows};
use super::diagram::{DecisionDiagrams, Node};
use super::fields::Field;
use super::firewall::{RuleFlows, Scope};
use super::reach::Reachability;
use super::target::DeliveryTarget;

/// What decides a routed flow besides the firewall rules: its target, the key of its egress interface, its denials and
/// whether it is allowed by default.
type Treatment<'a> = (
    DeliveryTarget,
    u128,
    Option<&'a types::Name>,
    Option<usize>,
    bool,
);

/// The flows that `old` and `new` route or admit differently, and those that match a rule which they do not share.
pub(super) fn changed_scope(
    diagrams: &mut DecisionDiagrams,
    old: &Reachability<'_>,
    new: &Reachability<'_>,
) -> Scope {
    let named = flows_of_changed_rules(diagrams, &old.firewall.0, &new.firewall.0);
    Scope {
        arriving: rerouted_flows(diagrams, [old, new]),
        named: diagrams.with_any_egress(named),
    }
}

fn rerouted_flows(diagrams: &mut DecisionDiagrams, sides: [&Reachability<'_>; 2]) -> Node {
    let mut treatments = BTreeMap::<Treatment<'_>, [Vec<Node>; 2]>::new();
    let mut denial_lists = BTreeMap::<Vec<DenialEffect<'_>>, usize>::new();
    for (side, reach) in sides.into_iter().enumerate() {
        let mut known = BTreeMap::new();
        for region in reach.regions.iter().filter(|it| it.outcome.is_deliverable) {
            let outcome = region.outcome;
            let denials = outcome.denials.map(|id| {
                *known.entry(id).or_insert_with(|| {
                    let effects = reach.denials.get(Some(id)).map(DeniedFlows::effect);
                    let (effects, next) = (effects.collect::<Vec<_>>(), denial_lists.len());
                    diagrams.keep_bytes(size_of_val(&effects[..]));
                    *denial_lists.entry(effects).or_insert(next)
                })
            });
            let egress = reach.conditions.interfaces.of(outcome.egress);
            let service = outcome
                .named_service
                .and_then(|it| reach.firewall.0.get(it)?.rule.service.as_ref());
            let allowed = diagrams.restrict(region.flows, outcome.allowed_by_default);
            let others = diagrams.without(region.flows, outcome.allowed_by_default);
            for (is_allowed, flows) in [(true, allowed), (false, others)] {
                let parts =
                    treatments.entry((outcome.target, egress, service, denials, is_allowed));
                if let Some(parts) = parts.or_default().get_mut(side) {
                    parts.push(flows);
                }
            }
            if diagrams.is_work_limit_reached() {
                return Node::NO_FLOWS;
            }
        }
    }
    let changed = treatments.into_values().map(|sides| {
        let [before, after] = sides.map(|it| diagrams.union(&it));
        diagrams.symmetric_difference(before, after)
    });
    let changed: Vec<_> = changed.collect();
    diagrams.union(&changed)
}

/// The flows that match a rule outside a common subsequence of both lists.
fn flows_of_changed_rules(
    diagrams: &mut DecisionDiagrams,
    old: &[RuleFlows<'_>],
    new: &[RuleFlows<'_>],
) -> Node {
    let [mut old, mut new] = [old, new].map(|it| it.iter().peekable());
    let mut changed = Vec::new();
    while let Some((before, after)) = old.peek().copied().zip(new.peek().copied()) {
        let order = before.rule.number.cmp(&after.rule.number);
        let passed = [
            old.next_if(|_| order != Ordering::Greater),
            new.next_if(|_| order != Ordering::Less),
        ];
        if order != Ordering::Equal || !decide_alike(diagrams, before, after) {
            changed.extend(passed.into_iter().flatten().map(|it| it.matching));
        }
    }
    changed.extend(old.chain(new).map(|it| it.matching));
    diagrams.union(&changed)
}

/// Whether two rules match the same flows by the same views, decide them alike, and pass the same denials.
fn decide_alike(diagrams: &mut DecisionDiagrams, old: &RuleFlows<'_>, new: &RuleFlows<'_>) -> bool {
    let (before, after) = (old.rule, new.rule);
    let (was, is) = (&before.conditions, &after.conditions);
    let addresses = [
        (&was.source, &is.source),
        (&was.destination, &is.destination),
    ];
    let has_same_addresses = addresses.into_iter().all(|(one, other)| {
        let order = &mut diagrams.addresses;
        order.positions_of_any(&one.include) == order.positions_of_any(&other.include)
            && order.positions_of_any(&one.exclude) == order.positions_of_any(&other.exclude)
    });
    let [old_ports, new_ports] = [before, after].map(|it| {
        let sets = [&it.conditions.transport.include, &it.named.ports.exclude];
        sets.map(|it| diagrams.flows_with_any(Field::Transport, it))
    });
    let order = &mut diagrams.addresses;
    let [old_own, new_own] =
        [before, after].map(|it| order.positions_of_any(&it.named.router_addresses));
    old.matching == new.matching
        && before.service == after.service
        && before.action == after.action
        && before.is_rate_limit() == after.is_rate_limit()
        && before.public_views() == after.public_views()
        && before.named.has_ports() == after.named.has_ports()
        && old_own == new_own
        && was.tenants == is.tenants
        && old_ports == new_ports
        && has_same_addresses
}
