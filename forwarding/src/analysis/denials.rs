//! The denials that hold against `allow` rules and against other services, as sets of flows.

use std::net::IpAddr;

use ahash::HashMap;
use ipnet::IpNet;
use session::policy::{
    Action, Denial, FirewallRule, RangeSet, Service, ServiceAccessList, Transport, address_key,
};
use types::{FlowKey, Name};

use super::classes::EquivalentSenders;
use super::diagram::{DecisionDiagrams, Node};
use super::reach::ReachabilityBuilder;
use crate::pipeline::ServiceAndEgress;

/// One denial for the senders of one tenant.
#[derive(Debug)]
pub(super) struct DeniedFlows {
    flows: Node,
    /// The positions of the rules that name the denial, in ascending order.
    passing_rules: Vec<usize>,
    /// The denying service and its entry; `None` for a host service.
    pub(super) entry: Option<(Name, Name)>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum DenialOwner {
    Service(
        *const Service,
        Option<IpNet>,
        Option<*const Transport>,
        bool,
    ),
    HostService(*const ServiceAccessList, IpAddr),
}

/// The index of a list of denials in [`DenialLists`]; `None` is the empty list.
pub(super) type DenialListId = Option<usize>;

/// The lists of denials that apply to routing outcomes. Each denial and each list is stored once.
#[derive(Debug, Default)]
pub(super) struct DenialLists<'a> {
    denials: Vec<DeniedFlows>,
    /// The index in `denials` by owner, position and tenant; `None` if no sender of the tenant is denied.
    denial_index: HashMap<(DenialOwner, usize, Option<&'a Name>), Option<usize>>,
    lists: Vec<Vec<usize>>,
    list_index: HashMap<Vec<usize>, usize>,
}

impl DeniedFlows {
    /// The flows that stay denied, if `rules` maps flows to their first matching firewall rule.
    pub(super) fn held_flows(&self, diagrams: &mut DecisionDiagrams, rules: Node) -> Node {
        if self.passing_rules.is_empty() {
            return self.flows;
        }
        let is_named = |position| self.passing_rules.binary_search(&position).is_ok();
        let passed = diagrams.flows_of_rules(rules, &is_named);
        diagrams.restrict_to_complement(self.flows, passed)
    }
}

impl DenialLists<'_> {
    pub(super) fn get(&self, id: DenialListId) -> impl Iterator<Item = &DeniedFlows> {
        let list = id.and_then(|it| self.lists.get(it)).into_iter().flatten();
        list.filter_map(|it| self.denials.get(*it))
    }

    /// The flows that `rules` allow, or that match no rule and are in `default`, unless a denial of the list `id` holds.
    pub(super) fn allowed_flows(
        &self,
        diagrams: &mut DecisionDiagrams,
        id: DenialListId,
        (rules, default): (Node, Node),
    ) -> Node {
        let allowed = diagrams.allowed_flows(rules, default);
        self.get(id).fold(allowed, |allowed, denial| {
            let held = denial.held_flows(diagrams, rules);
            diagrams.restrict_to_complement(allowed, held)
        })
    }

    fn intern(&mut self, list: Vec<usize>) -> DenialListId {
        let next = (!list.is_empty()).then_some(self.lists.len())?;
        Some(*self.list_index.entry(list).or_insert_with_key(|list| {
            self.lists.push(list.clone());
            next
        }))
    }
}

impl<'a> ReachabilityBuilder<'a, '_> {
    /// The denials of services that cover the class of the flow `key` on the path `delivery`.
    pub(super) fn service_denials(
        &mut self,
        sender: &EquivalentSenders<'a>,
        key: &FlowKey,
        delivery: &ServiceAndEgress<'a>,
    ) -> DenialListId {
        let (decider, mut list) = (self.input.decider(), Vec::new());
        let inside = decider.key_for_service_match(key).dst;
        let dst = delivery.egress.map_or(inside, |it| it.destination);
        let flow = (&FlowKey { dst, ..*key }, key.dst);
        let collect = |denial: Denial<'a>| {
            if !denial.is_for_internet() || decider.is_for_internet(delivery) {
                let transport = denial.transport.map(std::ptr::from_ref);
                let owner = DenialOwner::Service(
                    denial.service,
                    denial.prefix,
                    transport,
                    dst.ip.is_ipv4(),
                );
                let entry = denial.label().map(|it| (&denial.service.name, &it.text));
                list.extend(self.intern_denial(
                    (owner, denial.position, sender.tenant),
                    entry,
                    || denial.sources(sender.tenant),
                    |rule| denial.yields_to(rule, key),
                ));
            }
            None::<()>
        };
        let selected = delivery.classification.service;
        decider.policy().find_denial(selected, flow, collect);
        self.denial_lists.intern(list)
    }

    /// The denials of the host service at `address` that has the policy `access`.
    pub(super) fn host_service_denials(
        &mut self,
        tenant: Option<&'a Name>,
        address: IpAddr,
        access: &'a ServiceAccessList,
    ) -> DenialListId {
        let default = Some(access.rules().len()).filter(|it| !access.is_allow_rule(*it));
        let list = access.denials().chain(default).filter_map(|position| {
            self.intern_denial(
                (DenialOwner::HostService(access, address), position, tenant),
                None,
                || access.sources_denied_at(position, tenant),
                |rule| {
                    Some(position) == default
                        && rule.named.router_addresses.contains(address_key(address))
                },
            )
        });
        let list = list.collect();
        self.denial_lists.intern(list)
    }

    fn intern_denial(
        &mut self,
        key: (DenialOwner, usize, Option<&'a Name>),
        entry: Option<(&Name, &Name)>,
        sources: impl FnOnce() -> RangeSet,
        yields_to: impl Fn(&FirewallRule) -> bool,
    ) -> Option<usize> {
        let (lists, policy) = (&mut self.denial_lists, self.input.decider().policy());
        *lists.denial_index.entry(key).or_insert_with(|| {
            let (sources, rules) = (sources(), policy.firewall().rules());
            if sources.is_empty() || !self.diagrams.try_spend_work_steps(1 + rules.len() / 16) {
                return None;
            }
            let rules = rules.iter().enumerate();
            let passing = rules.filter(|(_, it)| it.action == Action::Allow && yields_to(it));
            lists.denials.push(DeniedFlows {
                flows: self.diagrams.flows_from(&sources),
                passing_rules: passing.map(|(position, _)| position).collect(),
                entry: entry.map(|(service, text)| (service.clone(), text.clone())),
            });
            Some(lists.denials.len() - 1)
        })
    }
}
