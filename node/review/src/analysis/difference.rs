//! Computes which senders gain or lose access between two configurations of a node.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::RangeSet;
use types::Name;

use super::PolicyAnalyzer;
use super::change_list::{AccessChange, ChangeKind, ChangeList, ChangedFlows, TenantSources};
use super::changed_scope::changed_scope;
use super::diagram::{DecisionDiagrams, Node};
use super::fields::Field;
use super::firewall::Scope;
use super::reach::Reachability;
use super::target::DeliveryTarget;

/// The outcome of the flows to one target.
struct AllowedAndDeniedFlows<'a> {
    /// The flows that at least one path delivers.
    allowed: Node,
    /// The key is `None` for paths whose egress interface is unknown or does not matter.
    by_egress: BTreeMap<Option<&'a Name>, EgressFlows>,
}

#[derive(Clone, Copy)]
struct EgressFlows {
    /// The flows that every path through this egress interface delivers.
    open: Node,
    /// The flows that at least one path through it does not deliver.
    denied: Node,
}

impl PolicyAnalyzer {
    /// Lists the access changes from `old` to `new`, for each kind with at most `limit` different descriptions of
    /// traffic. Policy is applied only to the flows whose routes or rules differ. Changes of single paths are found only
    /// if both inputs agree in [`super::AnalysisInput::has_egress_conditions`].
    pub fn access_changes(
        &mut self,
        old: &Reachability<'_>,
        new: &Reachability<'_>,
        limit: usize,
    ) -> Vec<AccessChange> {
        let diagrams = &mut self.diagrams;
        let [old_internal, new_internal] = [old, new].map(|it| it.input.internal_addresses());
        let [old_hostless, new_hostless] = [old, new].map(|it| it.input.non_host_addresses());
        let joined = new_internal.difference(&old_internal);
        let left = old_internal.difference(&new_internal);
        // A destination names another machine if it is no host on the other side, or internal only there.
        let left_out = [joined.union(&new_hostless), left.union(&old_hostless)];
        let left_out = left_out.map(|it| diagrams.flows_with(Field::Destination, &it));
        let mut scope = changed_scope(diagrams, old, new);
        let renumbered = diagrams.symmetric_difference(left_out[0], left_out[1]);
        scope.arriving = diagrams.union(&[scope.arriving, renumbered]);
        let [before, after] = [(old, left_out[0]), (new, left_out[1])]
            .map(|(reach, left_out)| flows_by_target(diagrams, reach, scope, left_out));
        // On an uplink, a source that moves into or out of the site changes only what counts as spoofed.
        let moved = diagrams.flows_with(Field::Source, &left.union(&joined));
        let uplinks = uplink_keys(old).intersection(&uplink_keys(new));
        let ignored = [
            diagrams.select(Field::Ingress, &uplinks, moved),
            diagrams.flows_with(Field::Source, &old_hostless.union(&new_hostless)),
        ];
        let ignored = diagrams.union(&ignored);
        let [old_tenants, new_tenants] = [old, new].map(TenantSources::of);
        let mut list = ChangeList::new(limit);
        let none = AllowedAndDeniedFlows {
            allowed: Node::NO_FLOWS,
            by_egress: BTreeMap::new(),
        };
        for target in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [was, is] = [&before, &after].map(|it| it.get(target).unwrap_or(&none));
            for mut changed in flows_by_change_kind(diagrams, was, is) {
                changed.flows = diagrams.without(changed.flows, ignored);
                let is_loss = changed.kind == ChangeKind::Loses;
                let tenants = if is_loss { &old_tenants } else { &new_tenants };
                list.add(diagrams, tenants, *target, &changed);
            }
        }
        list.finish()
    }
}

impl<'a> ChangedFlows<'a> {
    /// The flows among `kept` that an egress interface delivers in `open` and refuses in `closed`. An egress interface
    /// that only one of them uses for a flow is a change of routing, not of access.
    fn of_single_paths(
        diagrams: &mut DecisionDiagrams,
        kind: ChangeKind,
        kept: Node,
        [open, closed]: [&AllowedAndDeniedFlows<'a>; 2],
    ) -> Self {
        let changed = open.by_egress.iter().filter_map(|(egress, it)| {
            let flows = diagrams.restrict(it.open, closed.by_egress.get(egress)?.denied);
            Some((*egress, diagrams.restrict(flows, kept)))
        });
        let (egresses, parts): (Vec<_>, Vec<_>) = changed.filter(|it| !it.1.is_empty()).unzip();
        let named = egresses.into_iter().zip(&parts);
        Self {
            kind,
            flows: diagrams.union(&parts),
            by_egress: named.filter_map(|it| Some((it.0?, *it.1))).collect(),
        }
    }
}

fn flows_by_change_kind<'a>(
    diagrams: &mut DecisionDiagrams,
    was: &AllowedAndDeniedFlows<'a>,
    is: &AllowedAndDeniedFlows<'a>,
) -> [ChangedFlows<'a>; 4] {
    let on_all_paths = [(ChangeKind::Gains, is, was), (ChangeKind::Loses, was, is)];
    let [gains, loses] = on_all_paths.map(|(kind, open, closed)| ChangedFlows {
        kind,
        flows: diagrams.without(open.allowed, closed.allowed),
        by_egress: Vec::new(),
    });
    let kept = diagrams.restrict(was.allowed, is.allowed);
    let on_some_paths = [
        (ChangeKind::GainsOtherPaths, [is, was]),
        (ChangeKind::LosesSomePaths, [was, is]),
    ];
    let [gains_paths, loses_paths] = on_some_paths
        .map(|(kind, sides)| ChangedFlows::of_single_paths(diagrams, kind, kept, sides));
    [gains, loses, gains_paths, loses_paths]
}

/// The allowed and denied flows in `scope` by their target, without the untranslated ones that are `left_out`.
fn flows_by_target<'a>(
    diagrams: &mut DecisionDiagrams,
    reach: &Reachability<'a>,
    scope: Scope,
    left_out: Node,
) -> BTreeMap<DeliveryTarget, AllowedAndDeniedFlows<'a>> {
    let mut parts = BTreeMap::<_, BTreeMap<_, (Vec<_>, Vec<_>)>>::new();
    let regions = reach.decide(diagrams, scope).into_iter();
    for region in regions.filter(|it| it.outcome.is_deliverable) {
        let egress = region.outcome.egress;
        let egress = egress.and_then(|it| Some(&reach.input.topology.by_giid(it)?.plan.name));
        let paths = parts.entry(region.outcome.target).or_default();
        let (allowed, denied) = paths.entry(egress).or_default();
        allowed.push(diagrams.restrict(region.flows, region.allowed));
        denied.push(diagrams.without(region.flows, region.allowed));
    }
    let mut all = BTreeMap::new();
    for (target, paths) in parts {
        let left_out = if target == DeliveryTarget::UNTRANSLATED {
            left_out
        } else {
            Node::NO_FLOWS
        };
        let (mut allowed_parts, mut by_egress) = (Vec::new(), BTreeMap::new());
        for (egress, (allowed, denied)) in paths {
            let [allowed, denied] = [allowed, denied].map(|parts| {
                let flows = diagrams.union(&parts);
                diagrams.without(flows, left_out)
            });
            allowed_parts.push(allowed);
            let open = diagrams.without(allowed, denied);
            by_egress.insert(egress, EgressFlows { open, denied });
        }
        let allowed = diagrams.union(&allowed_parts);
        all.insert(target, AllowedAndDeniedFlows { allowed, by_egress });
    }
    all
}

/// The keys of the interfaces that are uplinks, or accept source addresses that have at most a default route.
fn uplink_keys(reach: &Reachability<'_>) -> RangeSet {
    let senders = reach.senders.classes.iter().filter(|it| {
        reach.input.has_no_specific_route(it.sample_address)
            || reach.input.decider().is_uplink(it.interface.plan.giid)
    });
    let keys = senders.map(|it| reach.conditions.interfaces.of(Some(it.interface.plan.giid)));
    keys.map(|it| (it, it)).collect()
}
