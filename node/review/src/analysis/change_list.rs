//! Splits sets of flows whose access changes into the changes of each tenant on each interface.

use std::collections::{BTreeMap, BTreeSet};

use session::policy::RangeSet;
use types::Name;

use super::diagram::{DecisionDiagrams, Node};
use super::fields::{Field, FlowRanges, SampleFlow, lowest_value};
use super::reach::Reachability;
use super::source_nat::SourceTranslation;
use super::target::DeliveryTarget;

/// The steps after which a list that is full stops looking for further senders of its traffic.
const MAX_STEPS_OF_FULL_LIST: usize = 10_000_000;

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

/// The flows of one kind of change.
pub(super) struct ChangedFlows<'a> {
    pub(super) kind: ChangeKind,
    pub(super) flows: Node,
    /// The flows for which each egress interface changes; empty if all paths do.
    pub(super) by_egress: Vec<(&'a Name, Node)>,
}

/// The source addresses of each tenant on each interface.
pub(super) struct TenantSources<'a> {
    by_ingress: BTreeMap<u128, (&'a Name, BTreeMap<Option<&'a Name>, RangeSet>)>,
    interface_counts: BTreeMap<Option<&'a Name>, usize>,
}

/// A change without its senders: its target, destinations, transports and source ports.
type Traffic = (DeliveryTarget, [RangeSet; 3]);

/// Collects changes, up to a limit on the different traffic of each kind. Lost access to the router is always kept.
pub(super) struct ChangeList {
    limit: usize,
    changes: Vec<AccessChange>,
    traffic: BTreeMap<ChangeKind, BTreeSet<Traffic>>,
    steps_while_full: usize,
}

impl<'a> TenantSources<'a> {
    pub(super) fn of(reach: &Reachability<'a>) -> Self {
        let (mut by_ingress, mut interface_counts) = (BTreeMap::new(), BTreeMap::new());
        for sender in &reach.senders.classes {
            let plan = &sender.interface.plan;
            let entry = by_ingress.entry(reach.conditions.interfaces.of(Some(plan.giid)));
            let (_, tenants) = entry.or_insert_with(|| (&plan.name, BTreeMap::new()));
            let sources = tenants.entry(sender.tenant).or_insert_with(|| {
                *interface_counts.entry(sender.tenant).or_default() += 1;
                RangeSet::default()
            });
            *sources = sources.union(&sender.sources);
        }
        Self {
            by_ingress,
            interface_counts,
        }
    }

    /// Splits the `flows` on `ingress` into at most `limit` changes for each tenant. They name no egress interface.
    pub(super) fn changes(
        &self,
        diagrams: &mut DecisionDiagrams,
        (kind, ingress, target): (ChangeKind, u128, DeliveryTarget),
        flows: Node,
        limit: usize,
    ) -> Vec<AccessChange> {
        let Some((name, tenants)) = self.by_ingress.get(&ingress) else {
            return Vec::new();
        };
        let (flows, mut changes) = (diagrams.assume(flows, Field::Ingress, ingress), Vec::new());
        for (tenant, sources) in tenants {
            let mut own = flows;
            if tenants.len() > 1 {
                let senders = diagrams.flows_with(Field::Source, sources);
                own = diagrams.restrict(flows, senders);
            }
            for flows in diagrams.split_into_flow_ranges(own, limit) {
                changes.push(AccessChange {
                    kind,
                    ingress: (*name).clone(),
                    tenant: tenant.cloned(),
                    tenant_sources: sources.clone(),
                    is_tenant_on_other_interfaces: self.interface_counts.get(tenant) > Some(&1),
                    target,
                    changed_egress_interfaces: BTreeSet::new(),
                    flows,
                });
            }
        }
        changes
    }
}

impl ChangeList {
    pub(super) const fn new(limit: usize) -> Self {
        Self {
            limit,
            changes: Vec::new(),
            traffic: BTreeMap::new(),
            steps_while_full: 0,
        }
    }

    pub(super) fn add(
        &mut self,
        diagrams: &mut DecisionDiagrams,
        tenants: &TenantSources<'_>,
        target: DeliveryTarget,
        changed: &ChangedFlows<'_>,
    ) {
        let ChangedFlows { kind, flows, .. } = *changed;
        let is_lockout = (kind, target) == (ChangeKind::Loses, DeliveryTarget::Router);
        let limit = if is_lockout { usize::MAX } else { self.limit };
        let listed = self.traffic.entry(kind).or_default();
        if listed.len() >= limit && listed.iter().all(|it| it.0 != target) {
            return;
        }
        let interfaces = diagrams.values_of(flows, Field::Ingress);
        let ranges = interfaces.ranges().iter();
        let interfaces = ranges.flat_map(|it| tenants.by_ingress.range(it.0..=it.1));
        let mut interfaces: Vec<_> = interfaces.map(|(key, it)| (it.0, *key)).collect();
        interfaces.sort_unstable();
        for (_, ingress) in interfaces {
            let (is_full, start) = (listed.len() >= limit, diagrams.steps_used());
            if is_full && self.steps_while_full > MAX_STEPS_OF_FULL_LIST {
                return;
            }
            let group = (kind, ingress, target);
            for mut change in
                diagrams.temporarily(|it| tenants.changes(it, group, flows, self.limit))
            {
                let it = &change.flows;
                let sets = [&it.destinations, &it.transports, &it.source_ports];
                let traffic = (target, sets.map(RangeSet::clone));
                if listed.len() < limit || listed.contains(&traffic) {
                    let sets = sets
                        .into_iter()
                        .chain([&it.sources, &change.tenant_sources]);
                    let bytes = sets.map(|it| size_of_val(it.ranges())).sum::<usize>();
                    diagrams.keep_bytes(bytes + 2 * size_of::<AccessChange>());
                    listed.insert(traffic);
                    change.changed_egress_interfaces = changed.egresses_of(diagrams, ingress, it);
                    self.changes.push(change);
                }
            }
            self.steps_while_full +=
                usize::from(is_full) * diagrams.steps_used().saturating_sub(start);
        }
    }

    /// The changes, ordered by interface and then by target.
    pub(super) fn finish(mut self) -> Vec<AccessChange> {
        self.changes
            .sort_by(|one, other| one.ingress.cmp(&other.ingress));
        self.changes
    }
}

impl ChangedFlows<'_> {
    /// The egress interfaces that change for the first of `flows`.
    fn egresses_of(
        &self,
        diagrams: &mut DecisionDiagrams,
        ingress: u128,
        flows: &FlowRanges,
    ) -> BTreeSet<Name> {
        let first = |it| lowest_value(it).unwrap_or_default();
        let flow = SampleFlow {
            destination: first(&flows.destinations),
            transport: first(&flows.transports),
            ingress,
            source: first(&flows.sources),
            source_port: first(&flows.source_ports),
        };
        diagrams.try_spend(4 * self.by_egress.len());
        let all = self.by_egress.iter();
        let changed = all.filter(|(_, it)| !diagrams.evaluate(*it, flow).is_empty());
        changed.map(|(egress, _)| (*egress).clone()).collect()
    }
}
