//! Computes which senders gain or lose access between two configurations of a node.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::RangeSet;
use types::Name;

use super::PolicyAnalyzer;
use super::classes::lowest_value;
use super::diagram::{DecisionDiagrams, FlowRanges, Node};
use super::reach::Reachability;
use super::source_nat::SourceTranslation;
use super::target::DeliveryTarget;

/// How the access of a set of flows changes between two configurations.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum ChangeKind {
    /// The flows were delivered on no path, and are now delivered on at least one.
    Gains,
    /// The flows were delivered on at least one path, and are now delivered on none.
    Loses,
    /// The flows are still delivered, and now also on a path that refused them.
    GainsOtherPaths,
    /// The flows are still delivered, but a path that delivered them now refuses them.
    LosesSomePaths,
    /// The flows are still delivered, but NAT rules now give them this source address.
    SourceNat(SourceTranslation),
}

/// Flows of one tenant on one interface whose access changes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct AccessChange {
    /// Whether the flows gain or lose access.
    pub kind: ChangeKind,
    /// The interface on which the flows arrive.
    pub ingress: Name,
    /// The tenant of the flows' sources; `None` for the global tenant.
    pub tenant: Option<Name>,
    /// All source addresses of `tenant` on the ingress interface, whether or not their access changes.
    pub tenant_sources: RangeSet,
    /// Whether the tenant has senders on other interfaces too.
    pub is_tenant_on_other_interfaces: bool,
    /// Whether the flows go to the router or to a host, and their destination NAT.
    pub target: DeliveryTarget,
    /// The egress interfaces of the paths that open, close or get another source address; empty if all paths open or
    /// close.
    pub changed_egress_interfaces: BTreeSet<Name>,
    /// The addresses and ports of the affected flows on arrival, before NAT.
    pub flows: FlowRanges,
}

/// The outcome of the flows from one ingress interface to one target.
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

/// The flows of one kind of change.
struct ChangedFlows<'a> {
    kind: ChangeKind,
    flows: Node,
    /// The flows for which each egress interface opens or closes; empty if all paths do.
    by_egress: Vec<(Option<&'a Name>, Node)>,
}

/// The source addresses of each tenant, by ingress interface.
pub(super) type TenantSources<'a> = BTreeMap<&'a Name, BTreeMap<Option<&'a Name>, RangeSet>>;

impl PolicyAnalyzer {
    /// Lists the access changes from `old` to `new`: at most `limit` for each kind, interface, tenant and target, and
    /// for each kind only those of the first `limit` translated targets. Changes of single paths are found only if both
    /// inputs agree in [`super::AnalysisInput::has_egress_conditions`].
    pub fn access_changes(
        &mut self,
        old: &Reachability<'_>,
        new: &Reachability<'_>,
        limit: usize,
    ) -> Vec<AccessChange> {
        let diagrams = &mut self.diagrams;
        let before = flows_to_comparable_destinations(diagrams, old, new);
        let after = flows_to_comparable_destinations(diagrams, new, old);
        let (old_tenants, new_tenants) = (tenant_sources_of(old), tenant_sources_of(new));
        // On an uplink, a source that moves into or out of the site changes only what counts as spoofed.
        let left = old.internal_addresses.difference(&new.internal_addresses);
        let moved = diagrams
            .flows_from(&left.union(&new.internal_addresses.difference(&old.internal_addresses)));
        let non_hosts = old.input.non_host_addresses();
        let hostless = diagrams.flows_from(&non_hosts.union(&new.input.non_host_addresses()));
        let moved = diagrams.combine_by_first_match(&[moved, hostless]);
        let mut uplinks: BTreeSet<_> = new_tenants.keys().copied().collect();
        uplinks.retain(|it| is_uplink(old, it) && is_uplink(new, it));
        let (mut changes, mut listed_targets) = (Vec::new(), BTreeMap::<_, BTreeSet<_>>::new());
        let none = AllowedAndDeniedFlows {
            allowed: Node::NO_FLOWS,
            by_egress: BTreeMap::new(),
        };
        for key @ (ingress, target) in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            let [was, is] = [&before, &after].map(|it| it.get(key).unwrap_or(&none));
            let is_uplink = uplinks.contains(ingress);
            let is_translated =
                ![DeliveryTarget::Router, DeliveryTarget::UNTRANSLATED].contains(target);
            for changed in flows_by_change_kind(diagrams, was, is) {
                let ChangedFlows { kind, flows, .. } = changed;
                // Each port forward is a target on every interface, so a large site has too many to list.
                let listed = listed_targets.entry(kind).or_default();
                if is_translated && listed.len() >= limit && !listed.contains(target) {
                    continue;
                }
                let flows = diagrams
                    .restrict_to_complement(flows, if is_uplink { moved } else { hostless });
                if flows == Node::NO_FLOWS {
                    continue;
                }
                let all = if kind == ChangeKind::Loses {
                    &old_tenants
                } else {
                    &new_tenants
                };
                let group = (kind, *ingress, *target);
                for mut change in changes_by_tenant(diagrams, all, group, flows, limit) {
                    change.changed_egress_interfaces = changed.egresses_of(diagrams, &change.flows);
                    listed.extend(is_translated.then_some(*target));
                    changes.push(change);
                }
            }
        }
        changes
    }
}

/// Splits `flows` into at most `limit` changes for each tenant on `ingress`. The changes name no egress interface.
pub(super) fn changes_by_tenant(
    diagrams: &mut DecisionDiagrams,
    tenants: &TenantSources<'_>,
    (kind, ingress, target): (ChangeKind, &Name, DeliveryTarget),
    flows: Node,
    limit: usize,
) -> Vec<AccessChange> {
    let mut changes = Vec::new();
    for (tenant, sources) in tenants.get(ingress).into_iter().flatten() {
        let senders = diagrams.flows_from(sources);
        let flows = diagrams.restrict(flows, senders);
        let interfaces = tenants.values().filter(|it| it.contains_key(tenant));
        let is_tenant_on_other_interfaces = interfaces.take(2).count() > 1;
        for flows in diagrams.split_into_flow_ranges(flows, limit) {
            changes.push(AccessChange {
                kind,
                ingress: ingress.clone(),
                tenant: tenant.cloned(),
                tenant_sources: sources.clone(),
                is_tenant_on_other_interfaces,
                target,
                changed_egress_interfaces: BTreeSet::new(),
                flows,
            });
        }
    }
    changes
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
        let by_egress: Vec<_> = changed.collect();
        let parts: Vec<_> = by_egress.iter().map(|(_, flows)| *flows).collect();
        Self {
            kind,
            flows: diagrams.combine_by_first_match(&parts),
            by_egress,
        }
    }

    /// The egress interfaces that open or close for the first of `flows`.
    fn egresses_of(&self, diagrams: &DecisionDiagrams, flows: &FlowRanges) -> BTreeSet<Name> {
        let sets = [
            &flows.destinations,
            &flows.transports,
            &flows.sources,
            &flows.source_ports,
        ];
        let flow = sets.map(|it| lowest_value(it).unwrap_or_default());
        let all = self.by_egress.iter();
        let changed = all.filter(|(_, it)| diagrams.evaluate(*it, flow) != Node::NO_FLOWS);
        changed.filter_map(|(egress, _)| egress.cloned()).collect()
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
        flows: diagrams.restrict_to_complement(open.allowed, closed.allowed),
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

/// The allowed and denied flows of `reach` by ingress interface and target, for a comparison with `other`.
///
/// A destination is left out if it is a host in `reach` but the router's own in `other`, or external in `reach` but
/// internal in `other`: it then names another machine.
fn flows_to_comparable_destinations<'a>(
    diagrams: &mut DecisionDiagrams,
    reach: &Reachability<'a>,
    other: &Reachability<'_>,
) -> BTreeMap<(&'a Name, DeliveryTarget), AllowedAndDeniedFlows<'a>> {
    let hostless = other.input.non_host_addresses();
    let internal = other
        .internal_addresses
        .difference(&reach.internal_addresses);
    let left_out = diagrams.flows_to(&internal.union(&hostless));
    let mut parts = BTreeMap::<_, BTreeMap<_, (Vec<_>, Vec<_>)>>::new();
    for (sender, region) in reach.regions().filter(|(_, it)| it.outcome.is_deliverable) {
        let key = (&sender.interface.plan.name, region.outcome.target);
        let egress = region.outcome.egress;
        let egress = egress.and_then(|it| Some(&reach.input.topology.by_giid(it)?.plan.name));
        let (allowed, denied) = parts.entry(key).or_default().entry(egress).or_default();
        allowed.push(region.allowed_flows);
        denied.push(diagrams.restrict_to_complement(region.flows, region.allowed_flows));
    }
    let mut all = BTreeMap::new();
    for (key @ (_, target), paths) in parts {
        let left_out = if target == DeliveryTarget::UNTRANSLATED {
            left_out
        } else {
            Node::NO_FLOWS
        };
        let (mut allowed_parts, mut by_egress) = (Vec::new(), BTreeMap::new());
        for (egress, (allowed, denied)) in paths {
            let [allowed, denied] = [allowed, denied].map(|parts| {
                let flows = diagrams.combine_by_first_match(&parts);
                diagrams.restrict_to_complement(flows, left_out)
            });
            allowed_parts.push(allowed);
            let open = diagrams.restrict_to_complement(allowed, denied);
            by_egress.insert(egress, EgressFlows { open, denied });
        }
        let allowed = diagrams.combine_by_first_match(&allowed_parts);
        all.insert(key, AllowedAndDeniedFlows { allowed, by_egress });
    }
    all
}

pub(super) fn tenant_sources_of<'a>(reach: &Reachability<'a>) -> TenantSources<'a> {
    let mut all = TenantSources::new();
    for sender in &reach.senders {
        let by_tenant = all.entry(&sender.interface.plan.name).or_default();
        let sources = by_tenant.entry(sender.tenant).or_default();
        *sources = sources.union(&sender.sources);
    }
    all
}

/// Whether `interface` is an uplink, or accepts source addresses that have at most a default route.
fn is_uplink(reach: &Reachability<'_>, interface: &Name) -> bool {
    let senders = reach.senders.iter();
    let mut senders = senders.filter(|it| it.interface.plan.name == *interface);
    senders.any(|it| {
        reach.input.has_no_specific_route(it.sample_address)
            || reach.input.decider().is_uplink(it.interface.plan.giid)
    })
}
