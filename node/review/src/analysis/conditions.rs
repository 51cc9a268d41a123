//! Converts the conditions of rules and the entries of access policies to sets of flows.

use std::collections::BTreeMap;

use ahash::HashMap;
use session::policy::{
    AccessRule, FieldCondition, FlowMatch, RangeSet, ServiceAccessList, interface_key,
};
use types::{Giid, Name};

use super::AnalysisInput;
use super::diagram::{DecisionDiagrams, Node};
use super::fields::Field;
use super::senders::{Senders, tenant_and_ancestors};

/// The key of a missing egress interface.
const NO_INTERFACE: u128 = 0;

/// The keys by which diagrams test the interfaces of one configuration. A name has the same key in all that are compared.
#[derive(Debug)]
pub(super) struct InterfaceKeys(BTreeMap<u128, u128>);

impl InterfaceKeys {
    /// Looks up the interfaces of `input` in `by_name`, and adds the missing ones.
    pub(super) fn new(input: &AnalysisInput, by_name: &mut HashMap<Name, u128>) -> Self {
        let plans = input.topology.interfaces.iter().map(|it| &it.plan);
        let keys = plans.filter(|it| it.outer_link_of.is_none()).map(|it| {
            let next = NO_INTERFACE + 1 + by_name.len() as u128;
            let key = by_name.entry(it.name.clone()).or_insert(next);
            (interface_key(Some(it.giid)), *key)
        });
        Self(keys.chain([(interface_key(None), NO_INTERFACE)]).collect())
    }

    pub(super) fn of(&self, interface: Option<Giid>) -> u128 {
        let key = self.0.get(&interface_key(interface));
        key.copied().unwrap_or(NO_INTERFACE)
    }

    /// The keys of the `interfaces`, which are given by [`interface_key`].
    pub(super) fn of_set<'a>(&self, sets: impl IntoIterator<Item = &'a RangeSet>) -> RangeSet {
        let ranges = sets.into_iter().flat_map(RangeSet::ranges);
        let keys = ranges.flat_map(|&(first, last)| self.0.range(first..=last));
        keys.map(|(_, key)| (*key, *key)).collect()
    }

    fn matching(&self, condition: &FieldCondition) -> RangeSet {
        let [included, excluded] = [&condition.include, &condition.exclude]
            .map(|it| self.of_set(it.iter().map(|it| &**it)));
        if condition.include.is_empty() {
            return excluded.complement();
        }
        included.difference(&excluded)
    }
}

/// The interfaces and tenants of one configuration, as conditions name them.
#[derive(Debug)]
pub(super) struct Conditions<'a> {
    pub(super) interfaces: InterfaceKeys,
    /// The flows of each tenant and its descendants. They may include sources that cannot arrive.
    tenants: HashMap<&'a str, Node>,
}

impl<'a> Conditions<'a> {
    pub(super) fn new(
        interfaces: InterfaceKeys,
        senders: &Senders<'a>,
        diagrams: &mut DecisionDiagrams,
    ) -> Self {
        let mut tenants = BTreeMap::<_, Vec<_>>::new();
        for class in &senders.classes {
            let (plan, mut flows) = (&class.interface.plan, class.flows);
            if plan.tenant.is_some() {
                let key = interfaces.of(Some(plan.giid));
                flows = diagrams.flows_with(Field::Ingress, &(key, key).into());
            }
            for name in class.tenant.into_iter().flat_map(tenant_and_ancestors) {
                tenants.entry(name).or_default().push(flows);
            }
        }
        let tenants = tenants.into_iter();
        Self {
            interfaces,
            tenants: tenants.map(|it| (it.0, diagrams.union(&it.1))).collect(),
        }
    }

    /// The flows that meet `conditions`, by their destination after NAT and their egress interface.
    pub(super) fn matching(&self, diagrams: &mut DecisionDiagrams, conditions: &FlowMatch) -> Node {
        let fields = [
            (Field::SourcePort, &conditions.source_port),
            (Field::Source, &conditions.source),
            (Field::Ingress, &conditions.ingress),
            (Field::Egress, &conditions.egress),
            (Field::Transport, &conditions.transport),
            (Field::Destination, &conditions.destination),
        ];
        let mut flows = Node::ALL;
        for (field, condition) in fields.into_iter().filter(|it| !it.1.is_unrestricted()) {
            if !diagrams.try_spend(8 * (condition.include.len() + condition.exclude.len())) {
                return Node::NO_FLOWS;
            }
            let values = match field {
                Field::Source | Field::Destination => {
                    diagrams.addresses.matching_positions(condition)
                }
                Field::Ingress | Field::Egress => self.interfaces.matching(condition),
                Field::Transport | Field::SourcePort => {
                    if !condition.include.is_empty() {
                        let included = diagrams.flows_with_any(field, &condition.include);
                        flows = diagrams.restrict(flows, included);
                    }
                    let excluded = diagrams.flows_with_any(field, &condition.exclude);
                    flows = diagrams.without(flows, excluded);
                    continue;
                }
            };
            flows = diagrams.select_stored(field, &values, flows);
        }
        if !conditions.tenants.is_empty() {
            let included = self.of_tenants(diagrams, &conditions.tenants);
            flows = diagrams.restrict(flows, included);
        }
        let excluded = self.of_tenants(diagrams, &conditions.excluded_tenants);
        diagrams.without(flows, excluded)
    }

    /// The flows that meet `conditions` before they have an egress interface.
    pub(super) fn matching_on_arrival(
        &self,
        diagrams: &mut DecisionDiagrams,
        conditions: &FlowMatch,
    ) -> Node {
        let flows = self.matching(diagrams, conditions);
        diagrams.assume(flows, Field::Egress, NO_INTERFACE)
    }

    fn of_tenants(&self, diagrams: &mut DecisionDiagrams, names: &[Name]) -> Node {
        let flows = names.iter().filter_map(|it| self.tenants.get(it.as_str()));
        diagrams.union(&flows.copied().collect::<Vec<_>>())
    }

    /// The flows whose senders match one of `entries`.
    pub(super) fn of_entries<'e>(
        &self,
        diagrams: &mut DecisionDiagrams,
        entries: impl IntoIterator<Item = &'e AccessRule>,
    ) -> Node {
        let mut parts = Vec::new();
        for entry in entries {
            let sources = entry.prefix.map_or(Node::ALL, |it| {
                diagrams.flows_with(Field::Source, &RangeSet::of_prefixes([it]))
            });
            let tenant = entry.tenant.as_ref().map_or(Node::ALL, |it| {
                self.of_tenants(diagrams, std::slice::from_ref(it))
            });
            parts.push(diagrams.restrict(sources, tenant));
        }
        diagrams.union(&parts)
    }

    /// The flows to which the denial at `position` of `access` applies. The position after the last is the default.
    pub(super) fn denied_at(
        &self,
        diagrams: &mut DecisionDiagrams,
        access: &ServiceAccessList,
        position: usize,
    ) -> Node {
        let entry = access.rules().get(position);
        let denied = entry.map_or(Node::ALL, |it| self.of_entries(diagrams, [it]));
        if denied.is_empty() || !diagrams.try_spend(access.rules().len()) {
            return Node::NO_FLOWS;
        }
        let exceptions = self.of_entries(diagrams, access.exceptions_to(position));
        diagrams.without(denied, exceptions)
    }

    /// The flows whose senders `access` allows.
    pub(super) fn allowed_by(
        &self,
        diagrams: &mut DecisionDiagrams,
        access: &ServiceAccessList,
    ) -> Node {
        let allowed = if access.is_allow_rule(access.rules().len()) {
            Node::ALL
        } else {
            self.of_entries(diagrams, access.rules().iter().filter(|it| it.allow))
        };
        let denied = access.denials();
        let denied = denied.map(|it| self.denied_at(diagrams, access, it));
        let denied = denied.collect::<Vec<_>>();
        let denied = diagrams.union(&denied);
        diagrams.without(allowed, denied)
    }
}
