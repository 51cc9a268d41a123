//! The denials that hold for a flow whichever service routes it, and the firewall rules that may pass them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use prefix_trie::joint::map::JointPrefixMap;
use types::{FlowKey, Name, Protocol};

use super::firewall::FirewallRule;
use super::flow_match::FieldCondition;
use super::input::{AccessRule, ServiceInput, Transport};
use super::ranges::{
    Range, RangeSet, address_from_key, address_key, match_values_of_protocol, prefix_ranges,
    transport_key,
};
use super::rule::RuleLabel;
use super::services::{Service, ServiceMatch, compile_service, group_prefixes};
use super::tenants::is_self_or_ancestor;

/// The services that are disabled or deny some sender, indexed by destination.
#[derive(Clone, Debug, Default)]
pub(super) struct DenyingServices {
    services: Vec<DenyingService>,
    by_prefix: JointPrefixMap<IpNet, BySinglePort>,
}

/// The services of one prefix, each with a transport. All but those for a single port have the key `None`.
type BySinglePort = BTreeMap<Option<(Protocol, u16)>, Vec<(usize, Option<Transport>)>>;

#[derive(Clone, Debug)]
struct DenyingService {
    service: Service,
    is_enabled: bool,
    /// The positions of the access policy's denials. They include the default only for a disabled service.
    positions: Vec<usize>,
}

/// One denying entry, or the default, of a service that covers a flow.
#[derive(Clone, Copy, Debug)]
pub struct Denial<'a> {
    /// The denying service.
    pub service: &'a Service,
    /// The position in the service's access policy.
    pub position: usize,
    /// The transport by which the service covers the flow.
    pub transport: Option<&'a Transport>,
    /// The prefix by which the service covers the flow; `None` for a port forward.
    pub prefix: Option<IpNet>,
}

impl DenyingServices {
    pub(super) fn add(&mut self, inputs: &[ServiceInput], is_enabled: bool) {
        let may_deny = |it: &&ServiceInput| !is_enabled || it.access.iter().any(|it| !it.allow);
        for input in inputs.iter().filter(may_deny) {
            let service = compile_service(input.clone());
            let all = 0..input.access.len() + usize::from(!is_enabled);
            let positions: Vec<_> = all
                .filter(|it| !service.access.is_allow_rule(*it))
                .collect();
            let index = self.services.len();
            for prefix in &input.prefixes {
                let lists = self.by_prefix.entry(prefix.trunc()).or_default();
                let transports = input.transports.iter().map(Some);
                for transport in transports.chain(input.transports.is_empty().then_some(None)) {
                    let list = lists.entry(transport.and_then(Transport::single_port));
                    list.or_default().push((index, transport.cloned()));
                }
            }
            self.services.push(DenyingService {
                service,
                is_enabled,
                positions,
            });
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.services.is_empty()
    }

    /// All prefixes, in groups that have the same length and the same services.
    pub(super) fn prefix_groups(&self) -> impl Iterator<Item = Vec<IpNet>> {
        group_prefixes(self.by_prefix.iter().map(|(prefix, lists)| {
            let services = lists.values().flatten().map(|it| it.0);
            (prefix, services.collect())
        }))
    }

    /// The prefixes that contain all destinations which `rule` lists in their family.
    pub(super) fn prefixes_named_by(&self, rule: &FirewallRule) -> Vec<IpNet> {
        let (listed, mut all) = (&rule.conditions.destination, Vec::new());
        for family in [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())] {
            let ranges = prefix_ranges(family);
            let mut ranges =
                ranges.flat_map(|range| listed.include.iter().flat_map(move |it| it.within(range)));
            if let Some((first, _)) = ranges.next() {
                let first = IpNet::from(address_from_key(first));
                let covering = self.by_prefix.cover(&first).map(|it| it.0);
                all.extend(covering.filter(|it| is_within_prefix(listed, *it)));
            }
        }
        all
    }

    pub(super) fn transports(&self, destination: IpAddr) -> Vec<&Transport> {
        let destination = IpNet::from(destination);
        let all = self.by_prefix.cover(&destination);
        all.flat_map(|(_, it)| it.values().flatten())
            .filter_map(|(_, transport)| transport.as_ref())
            .collect()
    }

    /// The services that cover a flow to `destination` and `port`, each with the prefix and transport by which it does.
    fn covering<'a>(
        &'a self,
        destination: &IpNet,
        (protocol, port): (Protocol, u16),
    ) -> impl Iterator<Item = (&'a DenyingService, IpNet, Option<&'a Transport>)> {
        let of_prefix = move |(prefix, lists): (IpNet, &'a BySinglePort)| {
            let lists = [Some((protocol, port)), None].map(|it| lists.get(&it));
            let entries = lists.into_iter().flatten().flatten();
            entries
                .filter(move |(_, it)| it.as_ref().is_none_or(|it| it.covers(protocol, port)))
                .filter_map(move |(index, it)| {
                    Some((self.services.get(*index)?, prefix, it.as_ref()))
                })
        };
        self.by_prefix.cover(destination).flat_map(of_prefix)
    }

    /// Whether a disabled service for which `is_wanted` holds would route the flow `key` in place of `selected`.
    pub(super) fn has_disabled_match(
        &self,
        selected: Option<ServiceMatch<'_>>,
        key: &FlowKey,
        is_wanted: impl Fn(&Name) -> bool,
    ) -> bool {
        let destination = IpNet::from(key.dst.ip);
        let mut covering = self.covering(&destination, (key.protocol, key.dst.port));
        covering.any(|(denying, prefix, transport)| {
            !denying.is_enabled
                && is_wanted(&denying.service.name)
                && selected.is_none_or(|it| it.is_outranked_by(prefix.prefix_len(), transport))
        })
    }

    /// Calls `visit` with each denial that covers the flow `key`, whatever its sender, until it returns a value.
    /// `selected` is the service that routes the flow.
    pub(super) fn find_map<'a, T>(
        &'a self,
        selected: Option<ServiceMatch<'a>>,
        key: &FlowKey,
        mut visit: impl FnMut(Denial<'a>) -> Option<T>,
    ) -> Option<T> {
        let destination = IpNet::from(key.dst.ip);
        for (denying, prefix, transport) in
            self.covering(&destination, (key.protocol, key.dst.port))
        {
            let service = &denying.service;
            let is_forward = prefix.prefix_len() > 0 && service.is_port_forward();
            // The default of a disabled service holds only where that service would be selected.
            let keeps_default = !denying.is_enabled
                && selected.is_some_and(|it| it.is_outranked_by(prefix.prefix_len(), transport));
            let denials = denying.positions.iter().map(|&position| Denial {
                service,
                position,
                transport,
                prefix: (!is_forward || !denying.is_enabled).then_some(prefix),
            });
            let mut denials = denials.filter(|it| keeps_default || it.entry().is_some());
            if let Some(found) = denials.find_map(&mut visit) {
                return Some(found);
            }
        }
        let forward =
            selected.filter(|it| it.is_port_forward() && !it.service.access.is_left_to_rules())?;
        let position = forward.service.access.rules().len();
        let default = Denial {
            service: forward.service,
            position,
            transport: forward.transport,
            prefix: None,
        };
        (!forward.service.access.is_allow_rule(position))
            .then_some(default)
            .and_then(visit)
    }
}

impl<'a> Denial<'a> {
    fn entry(&self) -> Option<&'a AccessRule> {
        self.service.access.rules().get(self.position)
    }

    /// The denial's name in diagnostics.
    pub fn label(&self) -> Option<&'a RuleLabel> {
        self.service.rules.get(self.position)
    }

    /// Whether the denial is that of a service for all destinations and protocols, which covers only the Internet.
    pub fn is_for_internet(&self) -> bool {
        self.transport.is_none() && self.prefix.is_some_and(|it| it.prefix_len() == 0)
    }

    /// Whether the denial applies to a sender.
    pub fn applies_to(&self, tenant: Option<&Name>, source: IpAddr) -> bool {
        self.service.access.denies_at(self.position, tenant, source)
    }

    /// The source addresses of `tenant` to which the denial applies.
    pub fn sources(&self, tenant: Option<&Name>) -> RangeSet {
        self.service.access.sources_denied_at(self.position, tenant)
    }

    /// Whether the `allow` rule `rule`, which matches the flow `key`, names both the denied sender and the service. The
    /// result is the same for all flows of one address family and protocol.
    pub fn yields_to(&self, rule: &FirewallRule, key: &FlowKey) -> bool {
        let is_default_of_disabled_service = self.entry().is_none() && self.prefix.is_some();
        is_default_of_disabled_service
            || self.is_sender_named(rule, key.src.ip) && self.is_service_named(rule, key)
    }

    fn is_sender_named(&self, rule: &FirewallRule, source: IpAddr) -> bool {
        let (tenants, sources) = (&rule.conditions.tenants, &rule.conditions.source);
        let (tenant, prefix) = self
            .entry()
            .map_or((None, None), |it| (it.tenant.as_ref(), it.prefix));
        let prefix = prefix.filter(|it| it.prefix_len() > 0);
        if tenant.is_none() && prefix.is_none() {
            return !tenants.is_empty() || names_addresses(sources, source);
        }
        let has_tenant = |denied| {
            !tenants.is_empty() && tenants.iter().all(|it| is_self_or_ancestor(denied, it))
        };
        tenant.is_none_or(has_tenant) && prefix.is_none_or(|it| is_within_prefix(sources, it))
    }

    fn is_service_named(&self, rule: &FirewallRule, key: &FlowKey) -> bool {
        let (destinations, has_ports) = (&rule.conditions.destination, rule.named.has_ports());
        let has_destination = names_addresses(destinations, key.dst.ip);
        let ported = self.transport.filter(|it| it.has_ports());
        let Some(prefix) = self.prefix else {
            return has_destination && (has_ports || ported.is_none());
        };
        let is_within_ports = |it: &Transport| {
            let [first, last] =
                [it.ports.start(), it.ports.end()].map(|port| transport_key(it.protocol, *port));
            let all = match_values_of_protocol(it.protocol);
            has_ports && is_within(&rule.conditions.transport, all, (first, last))
        };
        let has_prefix = if prefix.prefix_len() == 0 {
            has_destination || has_ports
        } else {
            is_within_prefix(destinations, prefix)
        };
        has_prefix && ported.is_none_or(is_within_ports)
    }
}

/// Whether `condition` lists addresses, and not the whole family of `sample`.
fn names_addresses(condition: &FieldCondition, sample: IpAddr) -> bool {
    let unspecified = address_key(family_of(sample).network());
    !condition.include.is_empty() && !condition.include.iter().any(|it| it.contains(unspecified))
}

fn family_of(address: IpAddr) -> IpNet {
    IpNet::new_assert(address, 0).trunc()
}

/// Whether `condition` lists addresses, and those in the family of `prefix` are all in it.
fn is_within_prefix(condition: &FieldCondition, prefix: IpNet) -> bool {
    let bounds = (
        address_key(prefix.network()),
        address_key(prefix.broadcast()),
    );
    prefix_ranges(family_of(prefix.addr())).all(|it| is_within(condition, it, bounds))
}

/// Whether `condition` lists values, and those between `low` and `high` are all between `first` and `last`.
fn is_within(condition: &FieldCondition, (low, high): Range, (first, last): Range) -> bool {
    let below = first.checked_sub(1).map(|it| (low, it.min(high)));
    let above = last.checked_add(1).map(|it| (it.max(low), high));
    let mut outside = below.into_iter().chain(above).filter(|it| it.0 <= it.1);
    let sets = &condition.include;
    !sets.is_empty() && !outside.any(|range| sets.iter().any(|it| it.intersects_range(range)))
}
