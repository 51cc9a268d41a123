//! Computes the allowed flows to which NAT rules give another source address in a new configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use session::policy::{SourceNatAddress, interface_key};
use types::{Giid, Name};

use super::change_list::{AccessChange, ChangeKind, ChangeList, ChangedFlows, TenantSources};
use super::diagram::{DecisionDiagrams, Node};
use super::fields::Field;
use super::firewall::Scope;
use super::reach::{Reachability, Region};
use super::target::DeliveryTarget;
use super::{AnalysisInput, PolicyAnalyzer};

/// The source address with which a flow leaves the router.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum SourceTranslation {
    /// The source is not translated.
    None,
    /// The source becomes an address of the egress interface, of a pool or of a 1:1 NAT mapping.
    Automatic,
    /// The source becomes this address, which a NAT rule names.
    Fixed(IpAddr),
}

/// The egress interface of a flow, and its source translation there if no NAT rule matches.
pub(super) type EgressAndDefaultTranslation = (Giid, SourceTranslation);

/// The delivery target and egress interface of a set of flows.
type Path<'a> = (DeliveryTarget, &'a Name);

/// The egress interfaces on which a set of flows to a target gets a new translation.
type NewTranslations<'a> = BTreeMap<(DeliveryTarget, SourceTranslation, Node), Vec<&'a Name>>;

/// The allowed flows of one path.
#[derive(Default)]
struct TranslatedFlows {
    by_translation: BTreeMap<SourceTranslation, Vec<Node>>,
    matched_by_rule: Vec<Node>,
}

impl PolicyAnalyzer {
    /// Lists the flows that both `old` and `new` allow on one path, that a NAT rule of either matches, and whose source
    /// translation differs: at most `limit` kinds of traffic for each translation.
    pub fn source_nat_changes(
        &mut self,
        old: &AnalysisInput,
        new: &AnalysisInput,
        limit: usize,
    ) -> Vec<AccessChange> {
        let has_rules =
            |it: &AnalysisInput| !it.decider().policy().source_nat_rules().rules().is_empty();
        if !(has_rules(old) || has_rules(new)) || self.is_work_limit_reached() {
            return Vec::new();
        }
        let mut egresses = old.egresses_of_translating_rules();
        egresses.extend(new.egresses_of_translating_rules());
        let [old, new] = [old, new].map(|it| self.analyze_source_nat(it, Some(&egresses)));
        let diagrams = &mut self.diagrams;
        // Policy is applied only to the flows whose translation would change if they were allowed.
        let routed = [&old, &new].map(|it| (it, it.regions.clone()));
        let changed = new_translations(diagrams, routed).into_keys();
        let scope = diagrams.union(&changed.map(|it| it.2).collect::<Vec<_>>());
        let allowed = [&old, &new].map(|reach| {
            let regions = reach
                .decide(diagrams, Scope::of_arriving(scope))
                .into_iter();
            let regions = regions.map(|it| Region {
                outcome: it.outcome,
                flows: diagrams.restrict(it.flows, it.allowed),
            });
            (reach, regions.collect())
        });
        let non_hosts = old.input.non_host_addresses();
        let hostless = non_hosts.union(&new.input.non_host_addresses());
        let hostless = diagrams.flows_with(Field::Source, &hostless);
        let (tenants, mut list) = (TenantSources::of(&new), ChangeList::new(limit));
        for ((target, translation, flows), egresses) in new_translations(diagrams, allowed) {
            let changed = ChangedFlows {
                kind: ChangeKind::SourceNat(translation),
                flows: diagrams.without(flows, hostless),
                by_egress: egresses.into_iter().map(|it| (it, Node::ALL)).collect(),
            };
            list.add(diagrams, &tenants, target, &changed);
        }
        list.finish()
    }
}

fn new_translations<'a>(
    diagrams: &mut DecisionDiagrams,
    sides: [(&Reachability<'a>, Vec<Region>); 2],
) -> NewTranslations<'a> {
    let [before, after] = sides.map(|(reach, it)| translated_flows_by_path(diagrams, reach, &it));
    let mut changed = NewTranslations::new();
    for (path @ (target, egress), is) in &after {
        let Some(was) = before.get(path) else {
            continue;
        };
        for (translation, flows) in is.changed_since(was, diagrams) {
            changed
                .entry((*target, translation, flows))
                .or_default()
                .push(egress);
        }
    }
    changed
}

impl AnalysisInput {
    /// The names of the interfaces on which a `source-nat` rule may translate.
    fn egresses_of_translating_rules(&self) -> BTreeSet<Name> {
        let rules = self.decider().policy().source_nat_rules().rules();
        let is_named = |giid| {
            rules.iter().any(|it| {
                it.action.address != SourceNatAddress::Original
                    && it.conditions.egress.matches(interface_key(Some(giid)))
            })
        };
        let interfaces = self.topology.interfaces.iter().map(|it| &it.plan);
        let named = interfaces.filter(|it| it.outer_link_of.is_none() && is_named(it.giid));
        named.map(|it| it.name.clone()).collect()
    }
}

impl TranslatedFlows {
    /// For each translation, the flows that a rule matches and that had only other translations in `old`.
    fn changed_since(
        &self,
        old: &Self,
        diagrams: &mut DecisionDiagrams,
    ) -> Vec<(SourceTranslation, Node)> {
        let matched = [&old.matched_by_rule[..], &self.matched_by_rule[..]].concat();
        let matched = diagrams.union(&matched);
        let allowed: Vec<_> = old.by_translation.values().flatten().copied().collect();
        let allowed = diagrams.union(&allowed);
        let comparable = diagrams.restrict(allowed, matched);
        let mut changed = Vec::new();
        for (translation, parts) in &self.by_translation {
            let same = old.by_translation.get(translation).map(Vec::as_slice);
            let same = diagrams.union(same.unwrap_or_default());
            let flows = diagrams.union(parts);
            let flows = diagrams.without(flows, same);
            changed.push((*translation, diagrams.restrict(flows, comparable)));
        }
        changed
    }
}

fn translated_flows_by_path<'a>(
    diagrams: &mut DecisionDiagrams,
    reach: &Reachability<'a>,
    regions: &[Region],
) -> BTreeMap<Path<'a>, TranslatedFlows> {
    let rules = reach.input.decider().policy().source_nat_rules().rules();
    let translation = |position| {
        Some(match rules.get::<usize>(position)?.action.address {
            SourceNatAddress::Original => SourceTranslation::None,
            SourceNatAddress::Egress => SourceTranslation::Automatic,
            SourceNatAddress::Fixed(address) => SourceTranslation::Fixed(address),
        })
    };
    let first = reach
        .input
        .first_source_nat_match(diagrams, &reach.conditions);
    let mut all = BTreeMap::<_, TranslatedFlows>::new();
    for &Region { outcome, flows } in regions.iter().filter(|it| it.outcome.is_deliverable) {
        let Some((exit, default)) = outcome.source_nat else {
            continue;
        };
        let Some(egress) = reach.input.topology.by_giid(exit) else {
            continue;
        };
        let found = all.entry((outcome.target, &egress.plan.name)).or_default();
        let first = outcome.target.before_nat(diagrams, first);
        let first = diagrams.restrict(first, flows);
        let first = diagrams.assume(
            first,
            Field::Egress,
            reach.conditions.interfaces.of(Some(exit)),
        );
        let matching = diagrams.rules_within(first, Node::ALL).into_iter();
        for chosen in matching.filter_map(translation).collect::<BTreeSet<_>>() {
            let flows = diagrams.flows_of_rules(first, &|it| translation(it) == Some(chosen));
            found.by_translation.entry(chosen).or_default().push(flows);
            found.matched_by_rule.push(flows);
        }
        let rest = diagrams.without(flows, first);
        found.by_translation.entry(default).or_default().push(rest);
    }
    all
}
