//! The denials that hold against `allow` rules and against other services, as sets of flows.

use std::net::IpAddr;

use ahash::HashMap;
use forwarding::decision::ServiceAndEgress;
use ipnet::IpNet;
use session::policy::{Action, Denial, FirewallRule, Service, ServiceAccessList, Transport};
use types::{FlowKey, Name, Protocol};

use super::diagram::{DecisionDiagrams, Node, STEPS_PER_LOOKUP};
use super::reach::ReachabilityBuilder;

#[derive(Debug)]
pub(super) struct DeniedFlows<'a> {
    flows: Node,
    origin: Origin<'a>,
}

#[derive(Clone, Copy, Debug)]
enum Origin<'a> {
    /// A service's denial, with one flow that it covers.
    Service(Denial<'a>, FlowKey),
    /// An entry of the host service at this address, or its default.
    HostService { address: IpAddr, is_default: bool },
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

/// What decides the effect of a denial, in terms that are the same in every configuration.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum DenialEffect<'a> {
    Service(
        Node,
        Option<&'a Name>,
        Option<IpNet>,
        Option<(Protocol, u16, u16)>,
    ),
    HostService(Node, IpAddr, bool),
}

/// The index of a list of denials in [`DenialLists`]; `None` is the empty list.
pub(super) type DenialListId = Option<usize>;

/// The lists of denials that apply to routing outcomes. Each denial and each list is stored once.
#[derive(Debug, Default)]
pub(super) struct DenialLists<'a> {
    rules: &'a [FirewallRule],
    denials: Vec<DeniedFlows<'a>>,
    /// The index in `denials` by owner and position; `None` if no sender is denied.
    denial_index: HashMap<(DenialOwner, usize), Option<usize>>,
    lists: Vec<Vec<usize>>,
    list_index: HashMap<Vec<usize>, usize>,
}

impl<'a> DeniedFlows<'a> {
    /// The denying service and its entry; `None` for a host service.
    pub(super) fn entry(&self) -> Option<(&'a Name, &'a Name)> {
        let Origin::Service(denial, _) = self.origin else {
            return None;
        };
        Some((&denial.service.name, &denial.label()?.text))
    }

    pub(super) fn effect(&self) -> DenialEffect<'a> {
        match self.origin {
            Origin::Service(denial, _) => {
                let ports = |it: &Transport| (it.protocol, *it.ports.start(), *it.ports.end());
                let (entry, transport) = (self.entry().map(|it| it.1), denial.transport.map(ports));
                DenialEffect::Service(self.flows, entry, denial.prefix, transport)
            }
            Origin::HostService {
                address,
                is_default,
            } => DenialEffect::HostService(self.flows, address, is_default),
        }
    }

    fn yields_to(&self, rule: &FirewallRule) -> bool {
        rule.action == Action::Allow
            && match self.origin {
                Origin::Service(denial, key) => denial.yields_to(rule, &key),
                Origin::HostService {
                    address,
                    is_default,
                } => is_default && rule.named.has_router_address(address),
            }
    }
}

impl<'a> DenialLists<'a> {
    pub(super) fn new(rules: &'a [FirewallRule]) -> Self {
        Self {
            rules,
            ..Self::default()
        }
    }

    pub(super) fn get(&self, id: DenialListId) -> impl Iterator<Item = &DeniedFlows<'a>> {
        let list = id.and_then(|it| self.lists.get(it)).into_iter().flatten();
        list.filter_map(|it| self.denials.get(*it))
    }

    /// For each denial of the list `id`, the flows that stay denied if `rules` maps flows to their first matching rule.
    pub(super) fn held_flows(
        &self,
        diagrams: &mut DecisionDiagrams,
        id: DenialListId,
        rules: Node,
    ) -> Vec<Node> {
        if id.is_none() {
            return Vec::new();
        }
        let matching = diagrams.rules_within(rules, Node::ALL);
        let held = |denial: &DeniedFlows<'a>| {
            diagrams.keep_bytes(size_of::<Node>());
            if !diagrams.try_spend(1 + 2 * matching.len()) {
                return Node::NO_FLOWS;
            }
            let is_named = |it: &usize| self.rules.get(*it).is_some_and(|it| denial.yields_to(it));
            let passing: Vec<_> = matching.iter().copied().filter(is_named).collect();
            if passing.is_empty() {
                return denial.flows;
            }
            let passed = diagrams.flows_of_rules(rules, &|it| passing.binary_search(&it).is_ok());
            diagrams.without(denial.flows, passed)
        };
        self.get(id).map(held).collect()
    }
}

impl<'a> ReachabilityBuilder<'a, '_> {
    /// The denials of services that cover the class of the flow `key` on the path `delivery`.
    pub(super) fn service_denials(
        &mut self,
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
                let entry = (&denial.service.access, denial.position);
                list.extend(self.intern_denial(owner, entry, Origin::Service(denial, *key)));
            }
            (!self.diagrams.try_spend(2 * STEPS_PER_LOOKUP)).then_some(())
        };
        let selected = delivery.classification.service;
        decider.policy().find_denial(selected, flow, collect);
        self.intern_denial_list(list)
    }

    /// The denials of the host service at `address` that has the policy `access`.
    pub(super) fn host_service_denials(
        &mut self,
        address: IpAddr,
        access: &'a ServiceAccessList,
    ) -> DenialListId {
        let default = Some(access.rules().len()).filter(|it| !access.is_allow_rule(*it));
        let list = access.denials().chain(default).filter_map(|position| {
            let origin = Origin::HostService {
                address,
                is_default: Some(position) == default,
            };
            let owner = DenialOwner::HostService(access, address);
            self.intern_denial(owner, (access, position), origin)
        });
        let list = list.collect();
        self.intern_denial_list(list)
    }

    fn intern_denial(
        &mut self,
        owner: DenialOwner,
        (access, position): (&ServiceAccessList, usize),
        origin: Origin<'a>,
    ) -> Option<usize> {
        let lists = &mut self.denials;
        *lists
            .denial_index
            .entry((owner, position))
            .or_insert_with(|| {
                self.diagrams.keep_bytes(3 * size_of::<DeniedFlows<'_>>());
                let flows = self.conditions.denied_at(self.diagrams, access, position);
                let index = (!flows.is_empty()).then_some(lists.denials.len())?;
                lists.denials.push(DeniedFlows { flows, origin });
                Some(index)
            })
    }

    fn intern_denial_list(&mut self, list: Vec<usize>) -> DenialListId {
        let lists = &mut self.denials;
        let next = (!list.is_empty()).then_some(lists.lists.len())?;
        Some(*lists.list_index.entry(list).or_insert_with_key(|list| {
            self.diagrams.keep_bytes(3 * size_of_val(&list[..]));
            lists.lists.push(list.clone());
            next
        }))
    }
}
