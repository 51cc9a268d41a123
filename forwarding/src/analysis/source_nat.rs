//! Computes the allowed flows to which NAT rules give another source address in a new configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use session::policy::{SourceNatAddress, interface_key};
use types::{Giid, Name};

use super::diagram::{DecisionDiagrams, Node};
use super::difference::{AccessChange, ChangeKind, changes_by_tenant, tenant_sources_of};
use super::reach::Reachability;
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

/// The ingress interface, delivery target and egress interface of a set of flows.
type Path<'a> = (&'a Name, DeliveryTarget, &'a Name);

/// The allowed flows of one path.
#[derive(Default)]
struct TranslatedFlows {
    by_translation: BTreeMap<SourceTranslation, Vec<Node>>,
    matched_by_rule: Vec<Node>,
}

impl PolicyAnalyzer {
    /// Lists the flows that both `old` and `new` allow on one path, that a NAT rule of either matches, and whose source
    /// translation differs: at most `limit` for each translation, interface, tenant and target.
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
        let [before, after] = [&old, &new].map(|it| translated_flows_by_path(diagrams, it));
        let non_hosts = old.input.non_host_addresses();
        let hostless = diagrams.flows_from(&non_hosts.union(&new.input.non_host_addresses()));
        let mut changed = BTreeMap::<_, BTreeSet<Name>>::new();
        for (path @ (ingress, target, egress), is) in &after {
            let Some(was) = before.get(path) else {
                continue;
            };
            for (translation, flows) in is.changed_since(was, diagrams) {
                let flows = diagrams.restrict_to_complement(flows, hostless);
                let key = (ChangeKind::SourceNat(translation), *ingress, *target);
                let egresses = changed.entry((key, flows)).or_default();
                egresses.insert((*egress).clone());
            }
        }
        let (tenants, mut all) = (tenant_sources_of(&new), Vec::new());
        for ((key, flows), egresses) in changed {
            for mut change in changes_by_tenant(diagrams, &tenants, key, flows, limit) {
                change.changed_egress_interfaces.clone_from(&egresses);
                all.push(change);
            }
        }
        all
    }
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
        let matched = diagrams.combine_by_first_match(&matched);
        let allowed: Vec<_> = old.by_translation.values().flatten().copied().collect();
        let allowed = diagrams.combine_by_first_match(&allowed);
        let comparable = diagrams.restrict(allowed, matched);
        let mut changed = Vec::new();
        for (translation, parts) in &self.by_translation {
            let same = old.by_translation.get(translation).map(Vec::as_slice);
            let same = diagrams.combine_by_first_match(same.unwrap_or_default());
            let flows = diagrams.combine_by_first_match(parts);
            let flows = diagrams.restrict_to_complement(flows, same);
            changed.push((*translation, diagrams.restrict(flows, comparable)));
        }
        changed
    }
}

fn translated_flows_by_path<'a>(
    diagrams: &mut DecisionDiagrams,
    reach: &Reachability<'a>,
) -> BTreeMap<Path<'a>, TranslatedFlows> {
    let rules = reach.input.decider().policy().source_nat_rules().rules();
    let mut all = BTreeMap::<_, TranslatedFlows>::new();
    for (sender, region) in reach.regions() {
        let Some((exit, default)) = region.outcome.source_nat else {
            continue;
        };
        let Some(egress) = reach.input.topology.by_giid(exit) else {
            continue;
        };
        let (ingress, target) = (&sender.interface.plan, region.outcome.target);
        let path = (&ingress.name, target, &egress.plan.name);
        let (found, mut rest) = (all.entry(path).or_default(), region.allowed_flows);
        let applicable = rules.iter().filter(|it| {
            it.conditions.matches_sender(ingress.giid, sender.tenant)
                && it.conditions.egress.matches(interface_key(Some(exit)))
        });
        for rule in applicable {
            if rest == Node::NO_FLOWS || !diagrams.try_spend_work_steps(1) {
                break;
            }
            let matching = target.matching_flows_diagram(diagrams, &rule.conditions, Node::ALL);
            let flows = diagrams.restrict(rest, matching);
            rest = diagrams.restrict_to_complement(rest, matching);
            let translation = match rule.action.address {
                SourceNatAddress::Original => SourceTranslation::None,
                SourceNatAddress::Egress => SourceTranslation::Automatic,
                SourceNatAddress::Fixed(address) => SourceTranslation::Fixed(address),
            };
            let parts = found.by_translation.entry(translation).or_default();
            parts.push(flows);
            found.matched_by_rule.push(flows);
        }
        found.by_translation.entry(default).or_default().push(rest);
    }
    all
}
