//! Compiles firewall rules, assertions and their sets for one node.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use config::schema::firewall::MAX_SET_NESTING_DEPTH;
use config::valid::{
    AddressMatch, Firewall, FirewallRule, FlowConditions, IcmpType, IpProtocol, Negatable, Node,
    PortMatch, RateLimitScope, Router, RuleAction, SubnetReference,
};
use ipnet::IpNet;
use session::policy::{
    self as to, FieldCondition, FlowMatch, Range, RangeSet, RateLimit, address_key, address_ranges,
    interface_key, match_values_of_protocol, prefix_ranges, transport_key,
};
use types::{Name, Protocol};

use super::dynamic_addresses::DynamicSets;
use super::fetched::{FetchedMembers, members_of};
use super::negation::SetFamilies;
use super::redundancy::GroupAssignment;

/// The addresses of each resolved host name and downloaded list, under the keys of [`super::fetched`].
pub type FetchedAddresses = BTreeMap<Name, Arc<RangeSet>>;

/// The ICMP and ICMPv6 type numbers of an echo request, the only ICMP message that opens a session.
const ECHO_REQUEST_TYPES: (u8, u8) = (8, 128);

/// The number of ranges from which a set is shared by the sets and rules that name it. A smaller one is copied.
pub(super) const MIN_SHARED_RANGES: usize = 64;
/// The most member sets that one set shares. A match searches each of them.
pub(super) const MAX_SHARED_MEMBERS: usize = 8;

/// The union of these range sets.
type Parts = Vec<Arc<RangeSet>>;

/// Everything that the firewall and NAT rules take from leases and fetched address-sets.
#[derive(Eq, PartialEq)]
pub(crate) struct RuleInputs {
    /// The router's own addresses, on both nodes.
    router_addresses: Arc<RangeSet>,
    subnets_by_interface: BTreeMap<Name, Vec<IpNet>>,
    members_by_set: BTreeMap<Name, FetchedMembers>,
    /// The addresses that the policy analysis gives to hosts.
    host_placeholders: BTreeMap<Name, Arc<RangeSet>>,
    /// The router's resolvers while a list is missing, and otherwise none.
    resolvers: RangeSet,
    /// The numbers of the rules that are outside their schedule.
    inactive_rules: BTreeSet<u32>,
}

impl RuleInputs {
    pub(crate) fn new(firewall: &Firewall, router: &Router, fetched: &FetchedAddresses) -> Self {
        let mut subnets_by_interface = BTreeMap::<_, Vec<_>>::new();
        for interface in router.all_interfaces() {
            let subnets = subnets_by_interface.entry(interface.name.clone());
            subnets.or_default().extend(interface.subnets());
        }
        let sets = firewall.address_sets.iter();
        let members_by_set: BTreeMap<_, _> = sets
            .map(|it| (it.name.clone(), members_of(it, fetched)))
            .collect();
        let lacks_list = members_by_set.values().any(|it| it.is_missing);
        let resolvers = router.upstream_dns_servers.iter().filter(|_| lacks_list);
        let hosts = firewall.hosts.iter();
        Self {
            router_addresses: Arc::new(own_addresses(router)),
            subnets_by_interface,
            members_by_set,
            host_placeholders: hosts
                .filter_map(|it| Some((it.name.clone(), Arc::clone(fetched.get(&it.name)?))))
                .collect(),
            resolvers: RangeSet::of_prefixes(resolvers.copied().map(IpNet::from)),
            inactive_rules: super::schedules::inactive_rules(fetched).collect(),
        }
    }
}

/// Compiles firewall rules, resolving the set and interface names in their conditions.
pub struct FirewallCompiler<'a> {
    router: &'a Router,
    inputs: Arc<RuleInputs>,
    /// The configured and the fetched parts of each address-set. A fetched list is never copied.
    address_sets: BTreeMap<&'a Name, [Parts; 2]>,
    port_sets: BTreeMap<&'a Name, Parts>,
    /// The transport keys of each large set of ports, by its address and by the protocols that it is limited to.
    transports_of_ports: RefCell<BTreeMap<(*const RangeSet, RangeSet), Arc<RangeSet>>>,
    /// The addresses of each `subnet:` value that has been resolved.
    subnets: RefCell<BTreeMap<SubnetReference, Arc<RangeSet>>>,
    /// The match keys of the interfaces, by name.
    interfaces: BTreeMap<&'a Name, Vec<Range>>,
    families: SetFamilies<'a>,
    dynamic_sets: DynamicSets<'a>,
}

impl<'a> FirewallCompiler<'a> {
    pub fn new(firewall: &'a Firewall, router: &'a Router, fetched: &FetchedAddresses) -> Self {
        let inputs = RuleInputs::new(firewall, router, fetched);
        Self::with_inputs(firewall, router, &Arc::new(inputs))
    }

    /// Reads only configured values from `router`, so that equal `inputs` give equal rules.
    pub(crate) fn with_inputs(
        firewall: &'a Firewall,
        router: &'a Router,
        inputs: &Arc<RuleInputs>,
    ) -> Self {
        let members = &inputs.members_by_set;
        let names = firewall.address_sets.iter().map(|it| &it.name);
        let missing: Vec<_> = names
            .filter(|name| members.get(*name).is_some_and(|it| it.is_missing))
            .collect();
        let mut compiler = Self {
            families: SetFamilies::new(firewall),
            router,
            dynamic_sets: DynamicSets::new(firewall, inputs.resolvers.clone(), &missing),
            inputs: Arc::clone(inputs),
            address_sets: BTreeMap::new(),
            port_sets: BTreeMap::new(),
            transports_of_ports: RefCell::default(),
            subnets: RefCell::default(),
            interfaces: BTreeMap::new(),
        };
        for interface in router.all_interfaces() {
            let (key, keys) = (
                interface_key(Some(interface.giid)),
                compiler.interfaces.entry(&interface.name),
            );
            keys.or_default().push((key, key));
        }
        for host in &firewall.hosts {
            let reserved = RangeSet::of_prefixes(host.reservation.map(Into::into));
            let placeholders = inputs.host_placeholders.get(&host.name).cloned();
            let parts = [Arc::new(reserved)].into_iter().chain(placeholders);
            compiler
                .address_sets
                .insert(&host.name, [parts.collect(), Vec::new()]);
        }
        // Each round compiles the sets whose member sets are compiled.
        for _ in 0..MAX_SET_NESTING_DEPTH {
            for set in &firewall.address_sets {
                let is_known = |name| compiler.address_sets.contains_key(name);
                let waits =
                    |it: &'a AddressMatch| matches!(it, AddressMatch::Set(name) if !is_known(name));
                if !is_known(&set.name) && !set.addresses.iter().any(waits) {
                    let own = members
                        .get(&set.name)
                        .map_or(&[][..], |it| it.parts.as_slice());
                    let parts = compiler.flatten_address_set(&set.addresses, own);
                    compiler.address_sets.insert(&set.name, parts);
                }
            }
            for set in &firewall.port_sets {
                let is_known = |name| compiler.port_sets.contains_key(name);
                let waits =
                    |it: &'a PortMatch| matches!(it, PortMatch::Set(name) if !is_known(name));
                if !is_known(&set.name) && !set.ports.iter().any(waits) {
                    let members = set.ports.iter().flat_map(|it| compiler.resolve_ports(it));
                    let members = share_large_sets(members.collect());
                    compiler.port_sets.insert(&set.name, members);
                }
            }
        }
        compiler
    }

    pub(crate) fn compile_rules(&self, rules: &[FirewallRule]) -> to::Firewall {
        let configured = rules.iter().map(|it| self.compile_rule(it));
        to::Firewall::new(super::tunnel_users::around(self.router, configured))
    }

    /// The conditions of a NAT rule that forwards flows. It forwards none while a list that it excludes is missing.
    pub(super) fn forwarding_match(&self, from: &FlowConditions) -> FlowMatch {
        let mut conditions = self.flow_match(from);
        if let Some(strictest) = self
            .dynamic_sets
            .strictest_conditions(from, &conditions, true)
        {
            (conditions.source, conditions.destination) = strictest;
        }
        conditions
    }

    /// Whether any of `conditions` name a host.
    pub(super) fn names_hosts<'c>(
        &self,
        mut conditions: impl Iterator<Item = &'c FlowConditions>,
    ) -> bool {
        conditions.any(|it| self.dynamic_sets.hosts_of(it).is_some())
    }

    fn compile_rule(&self, from: &FirewallRule) -> to::FirewallRule {
        let action = match from.action {
            RuleAction::Allow => to::Action::Allow,
            RuleAction::Drop => to::Action::Drop,
            RuleAction::Reject => to::Action::Reject,
        };
        let limit = from
            .max_new_sessions_per_second
            .map(match from.rate_limit_scope {
                RateLimitScope::Rule => RateLimit::for_all_sources,
                RateLimitScope::Source => RateLimit::per_source,
            });
        let definition = format!("{:?}", (&from.conditions, &from.service));
        let mut conditions = self.flow_match(&from.conditions);
        if self.inputs.inactive_rules.contains(&from.number) {
            conditions.ingress = FieldCondition::matching_values_in(RangeSet::default());
        }
        let admits = action == to::Action::Allow && limit.is_none();
        // Only a rule that admits flows is narrowed: a denial or a limit covers both families.
        if admits {
            for terms in [&from.conditions.sources, &from.conditions.destinations] {
                let family = self.families.unnamed_family(terms);
                let excluded = family.map(|it| Arc::new(RangeSet::of_prefixes([it])));
                conditions.source.exclude.extend(excluded);
            }
        }
        self.dynamic_sets
            .fail_closed(&from.conditions, &mut conditions, admits);
        to::FirewallRule {
            named: self.named_destinations(&from.conditions),
            service: from.service.clone(),
            is_for_router: from
                .conditions
                .sources
                .iter()
                .any(|it| it.value == AddressMatch::Router && !it.is_negated),
            logs_matches: from.log,
            marking: from.marking,
            new_session_rate_limit: limit.map(Arc::new),
            ..to::FirewallRule::new(from.number, action, conditions, &definition)
        }
    }

    fn named_destinations(&self, from: &FlowConditions) -> to::NamedDestinations {
        let ports = compile_condition(&from.destination_ports, |it| self.resolve_ports(it));
        let listed = from.destinations.iter().filter(|it| !it.is_negated);
        let (mut router_addresses, mut has_public_address) = (Parts::new(), false);
        for value in listed.map(|it| &it.value) {
            // `router` without a port means the router's own services.
            has_public_address |= *value != AddressMatch::Router || !ports.include.is_empty();
            let sets = self.resolve_addresses(value);
            let is_own = |set: &Arc<RangeSet>| {
                let own = &self.inputs.router_addresses;
                Arc::ptr_eq(set, own) || set.ranges().iter().all(|it| own.contains_range(*it))
            };
            if sets.iter().all(is_own) {
                router_addresses.extend(sets);
            }
        }
        to::NamedDestinations {
            router_addresses,
            ports,
            has_public_address,
        }
    }

    pub fn flow_match(&self, from: &FlowConditions) -> FlowMatch {
        let tenants = |is_negated| {
            let terms = from.tenants.iter().filter(|it| it.is_negated == is_negated);
            terms.map(|it| it.value.clone()).collect()
        };
        FlowMatch {
            dynamic: self.dynamic_sets.hosts_of(from),
            tenants: tenants(false),
            excluded_tenants: tenants(true),
            ingress: compile_condition(&from.ingress_interfaces, |it| self.interface_ranges(it)),
            egress: compile_condition(&from.egress_interfaces, |it| self.interface_ranges(it)),
            source: compile_condition(&from.sources, |it| self.resolve_addresses(it)),
            destination: compile_condition(&from.destinations, |it| self.resolve_addresses(it)),
            transport: self.transport_condition(from),
            source_port: compile_condition(&from.source_ports, |it| self.resolve_ports(it)),
        }
    }

    /// Combines the conditions on protocol, destination port and ICMP type.
    fn transport_condition(&self, from: &FlowConditions) -> FieldCondition {
        let mut keys = compile_condition(&from.protocols, |it| protocol_ranges(*it)).to_set();
        if !from.icmp_types.is_empty() {
            let echoes =
                compile_condition(&from.icmp_types, |it| echo_request_ranges(*it)).to_set();
            let icmp = union_of_sets(protocol_ranges(IpProtocol::Icmp));
            keys = keys.intersection(&echoes).intersection(&icmp);
        }
        if from.destination_ports.is_empty() && from.source_ports.is_empty() {
            return FieldCondition::matching_values_in(keys);
        }
        let mut ports = compile_condition(&from.destination_ports, |it| self.resolve_ports(it));
        let is_large = |it: &mut Arc<RangeSet>| it.ranges().len() >= MIN_SHARED_RANGES;
        let mut known = self.transports_of_ports.borrow_mut();
        let mut shared = |ports: Arc<RangeSet>| {
            // The compiler keeps a named set alive, so its address identifies it.
            if Arc::strong_count(&ports) == 1 {
                return Arc::new(transports_of(&ports, &keys));
            }
            let entry = known.entry((Arc::as_ptr(&ports), keys.clone()));
            Arc::clone(entry.or_insert_with(|| Arc::new(transports_of(&ports, &keys))))
        };
        let has_includes = !ports.include.is_empty();
        let mut include: Parts = ports
            .include
            .extract_if(.., is_large)
            .map(&mut shared)
            .collect();
        let mut exclude: Parts = ports
            .exclude
            .extract_if(.., is_large)
            .map(&mut shared)
            .collect();
        if !include.is_empty() {
            exclude.push(Arc::new(transports_of(
                &union_of_sets(ports.exclude.clone()),
                &keys,
            )));
        }
        if !has_includes || !ports.include.is_empty() {
            include.push(Arc::new(transports_of(&ports.to_set(), &keys)));
        }
        FieldCondition { include, exclude }
    }

    /// The match keys of the interfaces called `name`; an empty set if this router has none.
    fn interface_ranges(&self, name: &Name) -> Parts {
        single_range_set(self.interfaces.get(name).into_iter().flatten().copied())
    }

    fn resolve_addresses(&self, value: &AddressMatch) -> Parts {
        match value {
            AddressMatch::Prefix(prefix) => single_range_set(prefix_ranges(*prefix)),
            AddressMatch::Range(first, last) => single_range_set(address_ranges(*first, *last)),
            AddressMatch::Set(name) => match self.address_sets.get(name) {
                Some(parts) => parts.concat(),
                None => single_range_set([]),
            },
            AddressMatch::Subnets(reference) => {
                let subnets = self.inputs.subnets_by_interface.get(&reference.interface);
                let subnets = subnets.into_iter().flatten();
                let resolve =
                    || RangeSet::of_prefixes(subnets.filter_map(|it| reference.select_from(*it)));
                let mut known = self.subnets.borrow_mut();
                let set = known.entry(reference.clone());
                let set = set.or_insert_with(|| Arc::new(resolve()));
                if set.ranges().len() < MIN_SHARED_RANGES {
                    return single_range_set(set.ranges().iter().copied());
                }
                vec![Arc::clone(set)]
            }
            AddressMatch::Router => vec![Arc::clone(&self.inputs.router_addresses)],
        }
    }

    /// The configured and the fetched parts of an address-set with these `members` and its own `fetched` lists.
    fn flatten_address_set(
        &self,
        members: &[AddressMatch],
        fetched: &[Arc<RangeSet>],
    ) -> [Parts; 2] {
        let (mut configured, mut lists) = (Vec::new(), fetched.to_vec());
        for member in members {
            if let AddressMatch::Set(name) = member
                && let Some([own, fetched]) = self.address_sets.get(name)
            {
                configured.extend_from_slice(own);
                lists.extend_from_slice(fetched);
            } else {
                configured.extend(self.resolve_addresses(member));
            }
        }
        lists.sort_unstable_by_key(Arc::as_ptr);
        lists.dedup_by_key(|it| Arc::as_ptr(it));
        [share_large_sets(configured), lists]
    }

    fn resolve_ports(&self, value: &PortMatch) -> Parts {
        match value {
            PortMatch::Range(range) => single_range_set([(range.first.into(), range.last.into())]),
            PortMatch::Set(name) => self
                .port_sets
                .get(name)
                .cloned()
                .unwrap_or_else(|| single_range_set([])),
        }
    }
}

/// Compiles `terms` into a firewall match condition. `resolve` must return at least one set per value, because an empty
/// list would match everything.
fn compile_condition<T>(terms: &[Negatable<T>], resolve: impl Fn(&T) -> Parts) -> FieldCondition {
    let sets = |is_negated| {
        let terms = terms.iter().filter(|it| it.is_negated == is_negated);
        let all = terms.flat_map(|it| resolve(&it.value));
        // Named sets stay shared. Literal values are merged, so that a match needs one search.
        let (mut shared, literal): (Vec<_>, Vec<_>) = all.partition(|it| Arc::strong_count(it) > 1);
        if !literal.is_empty() {
            shared.push(Arc::new(union_of_sets(literal)));
        }
        shared
    };
    FieldCondition {
        include: sets(false),
        exclude: sets(true),
    }
}

/// Keeps the largest of `sets`, and merges the others into one.
fn share_large_sets(mut sets: Parts) -> Parts {
    sets.sort_unstable_by_key(|it| (Reverse(it.ranges().len()), Arc::as_ptr(it)));
    sets.dedup_by_key(|it| Arc::as_ptr(it));
    let large = sets.partition_point(|it| it.ranges().len() >= MIN_SHARED_RANGES);
    let merged = union_of_sets(sets.split_off(large.min(MAX_SHARED_MEMBERS)));
    sets.push(Arc::new(merged));
    sets.shrink_to_fit();
    sets
}

/// The transport keys of `ports` in TCP and UDP, as far as they are in `protocols`.
fn transports_of(ports: &RangeSet, protocols: &RangeSet) -> RangeSet {
    let ports = ports.intersection(&(0, u16::MAX.into()).into());
    let with = |protocol| {
        let (base, ranges) = (transport_key(protocol, 0), ports.ranges().iter());
        ranges.map(move |(first, last)| (base + first, base + last))
    };
    protocols.intersection(&with(Protocol::TCP).chain(with(Protocol::UDP)).collect())
}

fn single_range_set(ranges: impl IntoIterator<Item = Range>) -> Parts {
    vec![Arc::new(ranges.into_iter().collect())]
}

fn union_of_sets(sets: impl IntoIterator<Item = Arc<RangeSet>>) -> RangeSet {
    let ranges = sets.into_iter().flat_map(|it| it.ranges().to_vec());
    ranges.collect()
}

fn protocol_ranges(protocol: IpProtocol) -> Parts {
    match protocol {
        IpProtocol::Icmp => {
            single_range_set([Protocol::ICMP, Protocol::ICMPV6].map(match_values_of_protocol))
        }
        IpProtocol::Number(number) => single_range_set([match_values_of_protocol(number)]),
    }
}

/// The protocol match keys for the ICMP type `kind`: ICMP if its IPv4 type number is that of an echo request, and
/// ICMPv6 if its IPv6 type number is.
fn echo_request_ranges(kind: IcmpType) -> Parts {
    let v4 = (kind.v4 == Some(ECHO_REQUEST_TYPES.0)).then_some(Protocol::ICMP);
    let v6 = (kind.v6 == Some(ECHO_REQUEST_TYPES.1)).then_some(Protocol::ICMPV6);
    single_range_set(v4.into_iter().chain(v6).map(match_values_of_protocol))
}

/// The addresses of all nodes of `router`, with derived link-local ones.
pub fn own_addresses(router: &Router) -> RangeSet {
    let of_node = |node: &Node| {
        super::forwarding::interfaces_with_link_local(router, node, &GroupAssignment::default())
    };
    let interfaces = router.nodes.iter().flat_map(of_node);
    let addresses = interfaces.flat_map(|it| it.addresses);
    let ips = addresses.flat_map(|it| [Some(it.ip), it.utility]).flatten();
    ips.map(address_key).map(|it| (it, it)).collect()
}
