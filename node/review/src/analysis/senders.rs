//! Divides the senders of all interfaces into classes, and groups the classes that routes and NAT treat alike.
//!
//! The pipeline routes one flow for a whole group. A sender on a path's egress interface, or with that interface's
//! tenant, can get another result than the rest of its group, and is routed separately.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;

use ahash::{HashMap, HashSet};
use forwarding::decision::ingress_of;
use forwarding::model::plan::Interface;
use ipnet::IpNet;
use session::policy::{RangeSet, address_from_key};
use types::{Giid, Hop, Name};

use super::AnalysisInput;
use super::classes::{flow_key, partition_by_groups, service_routes};
use super::conditions::InterfaceKeys;
use super::diagram::{DecisionDiagrams, Node};
use super::fields::{Field, SampleFlow, lowest_value};

const STEPS_PER_RETURN_PATH: usize = 24;

/// The interface of a hop back to a sender, and whether the sender is its neighbour.
type ReturnHop = Option<(Giid, bool)>;

/// The source addresses on one interface that share a family, a tenant and the kind of their return path.
#[derive(Debug)]
pub(super) struct EquivalentSenders<'a> {
    pub(super) interface: &'a Interface,
    pub(super) tenant: Option<&'a Name>,
    pub(super) sources: RangeSet,
    pub(super) sample_address: IpAddr,
    /// Whether only a dynamically learned route could lead back to these source addresses.
    pub(super) replies_need_learned_route: bool,
    /// The flows of these senders.
    pub(super) flows: Node,
    /// The hop of replies, and that of the reverse path check.
    return_hops: [ReturnHop; 2],
    is_mapped: bool,
}

/// What the pipeline reads of a sender that is unrelated to the egress interface. `None` stands for its own interface.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct GroupKey<'a> {
    is_ipv6: bool,
    /// The class, if its interface or address has a treatment of its own.
    exception: Option<usize>,
    return_hops: [Option<(Option<Giid>, bool)>; 2],
    routed_through: BTreeSet<Option<Giid>>,
    replies_need_learned_route: bool,
    has_tenant: bool,
    /// The nearest of the tenant and its ancestors that a service-route or a NAT pool names.
    named_tenant: Option<&'a str>,
}

#[derive(Debug)]
pub(super) struct SenderGroup<'a> {
    pub(super) is_ipv4: bool,
    pub(super) flows: Node,
    /// Indexes of [`Senders::classes`], as in the maps below.
    members: Vec<usize>,
    by_interface: HashMap<Giid, Vec<usize>>,
    by_tenant: HashMap<&'a Name, (Vec<usize>, Node)>,
}

/// The parts of a group that get one result on some paths: the index of one class of each, and all its flows.
pub(super) type GroupParts = Rc<[(usize, Node)]>;

#[derive(Debug)]
pub(super) struct Senders<'a> {
    pub(super) classes: Vec<EquivalentSenders<'a>>,
    pub(super) groups: Vec<SenderGroup<'a>>,
    by_ingress: HashMap<u128, Vec<usize>>,
    /// The flows of all IPv6 senders, and of all IPv4 senders.
    by_family: [Node; 2],
}

/// The name of `tenant` and those of its ancestors, nearest first.
pub(super) fn tenant_and_ancestors(tenant: &Name) -> impl Iterator<Item = &str> {
    let parent = |it: &&str| it.find('.').map(|dot| dot + 1);
    std::iter::successors(Some(tenant.as_str()), move |it| it.get(parent(it)?..))
}

impl<'a> Senders<'a> {
    pub(super) fn new(
        input: &'a AnalysisInput,
        keys: &InterfaceKeys,
        diagrams: &mut DecisionDiagrams,
    ) -> Self {
        let mut classes = input.sender_classes(diagrams);
        let (mut by_ingress, mut members) = (HashMap::default(), BTreeMap::<_, Vec<_>>::new());
        let named = input.tenants_with_own_routes();
        let any_port = diagrams.flows_with(Field::SourcePort, &(1, u16::MAX.into()).into());
        for (index, class) in classes.iter_mut().enumerate() {
            let ingress = keys.of(Some(class.interface.plan.giid));
            let sources = diagrams.select(Field::Source, &class.sources, any_port);
            class.flows = diagrams.select(Field::Ingress, &(ingress, ingress).into(), sources);
            by_ingress
                .entry(ingress)
                .or_insert_with(Vec::new)
                .push(index);
            let key = input.group_key((index, class), &named);
            members.entry(key).or_default().push(index);
        }
        let group = |(key, members): (GroupKey<'_>, Vec<usize>)| {
            let (mut by_interface, mut by_tenant) = (HashMap::default(), BTreeMap::new());
            for (&index, class) in members
                .iter()
                .filter_map(|it| Some((it, classes.get(*it)?)))
            {
                let interface = by_interface.entry(class.interface.plan.giid);
                interface.or_insert_with(Vec::new).push(index);
                if let Some(tenant) = class.tenant {
                    by_tenant.entry(tenant).or_insert_with(Vec::new).push(index);
                }
            }
            let by_tenant = by_tenant.into_iter().map(|(tenant, members)| {
                let flows = flows_of(&classes, &members, diagrams);
                (tenant, (members, flows))
            });
            SenderGroup {
                is_ipv4: !key.is_ipv6,
                by_tenant: by_tenant.collect(),
                flows: flows_of(&classes, &members, diagrams),
                by_interface,
                members,
            }
        };
        let groups: Vec<_> = members.into_iter().map(group).collect();
        let by_family = [false, true].map(|is_ipv4| {
            let of_family = groups.iter().filter(|it| it.is_ipv4 == is_ipv4);
            diagrams.union(&of_family.map(|it| it.flows).collect::<Vec<_>>())
        });
        Self {
            classes,
            groups,
            by_ingress,
            by_family,
        }
    }

    pub(super) const fn of_family(&self, is_ipv4: bool) -> Node {
        let [ipv6, ipv4] = self.by_family;
        if is_ipv4 { ipv4 } else { ipv6 }
    }

    /// The classes on the interface with the key `ingress`.
    pub(super) fn on(&self, ingress: u128) -> impl Iterator<Item = &EquivalentSenders<'a>> {
        let indexes = self.by_ingress.get(&ingress).into_iter().flatten();
        indexes.filter_map(|it| self.classes.get(*it))
    }

    pub(super) fn of_flow(&self, flow: SampleFlow) -> Option<&EquivalentSenders<'a>> {
        self.on(flow.ingress)
            .find(|it| it.sources.contains(flow.source))
    }

    pub(super) fn first_of(&self, group: &SenderGroup<'a>) -> Option<&EquivalentSenders<'a>> {
        self.classes.get(*group.members.first()?)
    }

    /// Divides `group` into the parts that get one result on all paths through the interfaces `exits`.
    pub(super) fn parts(
        &self,
        diagrams: &mut DecisionDiagrams,
        group: &SenderGroup<'a>,
        exits: &[&'a Interface],
    ) -> GroupParts {
        let interfaces: BTreeSet<_> = exits.iter().map(|it| it.plan.giid).collect();
        let tenants: BTreeSet<_> = exits.iter().flat_map(|it| &it.plan.tenant).collect();
        let relation = |index: &usize| {
            let class = self.classes.get(*index);
            let interface = class.map(|it| it.interface.plan.giid);
            (
                interface.filter(|it| interfaces.contains(it)),
                class.and_then(|it| it.tenant.filter(|it| tenants.contains(it))),
            )
        };
        let mut on_exits = BTreeMap::<_, Vec<_>>::new();
        let members = interfaces
            .iter()
            .filter_map(|it| group.by_interface.get(it));
        for index in members.flatten() {
            on_exits.entry(relation(index)).or_default().push(*index);
        }
        let (mut parts, mut rest) = (Vec::new(), group.flows);
        let mut take = |diagrams: &mut DecisionDiagrams, members: &[usize], flows, wanted| {
            let flows = diagrams.restrict(flows, rest);
            let mut members = members.iter().filter(|_| !flows.is_empty());
            parts.extend(
                members
                    .find(|it| relation(it) == wanted)
                    .map(|it| (*it, flows)),
            );
            rest = diagrams.without(rest, flows);
        };
        for (wanted, members) in on_exits {
            let flows = flows_of(&self.classes, &members, diagrams);
            take(diagrams, &members, flows, wanted);
        }
        for tenant in &tenants {
            if let Some((members, flows)) = group.by_tenant.get(tenant) {
                take(diagrams, members, *flows, (None, Some(*tenant)));
            }
        }
        take(diagrams, &group.members, group.flows, (None, None));
        parts.into()
    }
}

fn flows_of(
    classes: &[EquivalentSenders<'_>],
    indexes: &[usize],
    diagrams: &mut DecisionDiagrams,
) -> Node {
    let flows = indexes
        .iter()
        .filter_map(|it| Some(classes.get(*it)?.flows));
    diagrams.union(&flows.collect::<Vec<_>>())
}

impl AnalysisInput {
    /// Divides source addresses into classes with the same route, tenant and NAT. Returns for each a sample address,
    /// its 1:1 NAT mapping or delegated prefix, and its addresses.
    fn source_address_classes(&self) -> Vec<(IpAddr, Option<IpNet>, RangeSet)> {
        let policy = self.decider().policy();
        let interfaces = self.topology.interfaces.iter();
        let delegated = interfaces.clone().filter_map(|it| it.plan.delegated_prefix);
        let exempt = interfaces.filter(|it| !it.plan.translates_global_ipv6);
        let mapped: [BTreeSet<_>; 3] = [
            policy.nat().mapped_inside_prefixes().collect(),
            delegated.collect(),
            exempt
                .filter_map(|it| it.plan.untranslated_prefix())
                .collect(),
        ];
        // The prefixes of one set do not overlap.
        let mapping_of = |address: IpAddr| {
            let nearest = mapped
                .iter()
                .map(|it| it.range(..=IpNet::from(address)).next_back());
            nearest.flatten().find(|it| it.contains(&address)).copied()
        };
        // A gateway is its own return hop, like a host on the link.
        let routes = self.topology.plan.fib.iter_union(&self.routing.fib);
        let gateways = routes
            .flat_map(|it| it.path.target().hops())
            .filter_map(|it| it.gateway);
        let other_routes = [&self.routing.fib, &self.routing.next_hops.live_routes];
        let other_routes = other_routes.into_iter().flat_map(fib::Fib::iter);
        let mut distinct: BTreeSet<_> = other_routes.map(|it| it.prefix).collect();
        distinct.extend(policy.tenant_member_prefixes().map(|it| it.trunc()));
        distinct.extend(mapped.iter().flatten().map(IpNet::trunc));
        distinct.extend(gateways.map(IpNet::from));
        // Routes with the same path are alike, except in the networks of tunnels, where the prefix itself counts.
        let tunnel_routes = &self.decider().site_networks().tunnel_routes;
        let mut by_path = BTreeMap::<_, Vec<_>>::new();
        for route in self.topology.plan.fib.iter() {
            by_path.entry(route.path).or_default().push(route.prefix);
            distinct.extend(
                tunnel_routes
                    .lookup(route.prefix.network())
                    .map(|_| route.prefix),
            );
        }
        let excluded = self.non_host_addresses();
        let classes = partition_by_groups(by_path.into_values(), &distinct, &excluded);
        let sampled = classes.into_iter().filter_map(|it| {
            let sample = address_from_key(lowest_value(&it)?);
            Some((sample, mapping_of(sample), it))
        });
        sampled.collect()
    }

    /// The only interface with a route to `source`, if that is on its link. No other plain interface accepts it.
    fn only_link_of(&self, source: IpAddr) -> Option<&Interface> {
        let (decider, key) = (self.decider(), flow_key(source, source, 0));
        let hop = decider.route(source, &key, |_| true)?;
        let other = decider.route(source, &key, |it| it != hop.interface);
        let is_only = hop.neighbor == source && other.is_none();
        self.topology.by_giid(hop.interface).filter(|_| is_only)
    }

    fn sender_classes(&self, diagrams: &mut DecisionDiagrams) -> Vec<EquivalentSenders<'_>> {
        let (decider, policy) = (self.decider(), self.decider().policy());
        let learning: HashSet<_> = self.dynamic_route_interfaces.iter().collect();
        let all = self.topology.interfaces.iter();
        let all: Vec<_> = all.filter(|it| it.plan.outer_link_of.is_none()).collect();
        let is_plain = |it: &Interface| {
            let nat = policy.nat().interface(it.plan.giid);
            !it.plan.is_tunnel && nat.is_none_or(|it| it.gateways.is_empty())
        };
        let others: Vec<_> = all.iter().copied().filter(|it| !is_plain(it)).collect();
        let mut senders = BTreeMap::new();
        for (sample, mapping, sources) in self.source_address_classes() {
            let is_unrouted = self.has_no_specific_route(sample);
            let link = self.only_link_of(sample).filter(|_| !is_unrouted);
            let candidates = if link.is_some() { &others } else { &all };
            let link = link.filter(|it| is_plain(it) && it.plan.outer_link_of.is_none());
            if !diagrams.try_spend(STEPS_PER_RETURN_PATH * candidates.len()) {
                break;
            }
            for interface in candidates.iter().copied().chain(link) {
                let key = flow_key(sample, sample, 0);
                let kind = |hop: Hop| (hop.interface, hop.neighbor == sample);
                let reply = decider.reply_hop(interface, &key).ok().map(kind);
                let is_learnable = is_unrouted && learning.contains(&interface.plan.giid);
                if reply.is_none() && !is_learnable {
                    continue;
                }
                let back = decider.relaxed_rpf_hop(interface, &key).ok().map(kind);
                let tenant = policy.tenant(&ingress_of(interface), sample);
                let replies_need_learned_route = is_learnable && back.is_none();
                let routing = (reply, back, mapping, replies_need_learned_route);
                let identity = (interface.port.0, tenant, sample.is_ipv6(), routing);
                let (_, ranges) = senders.entry(identity).or_insert_with(|| {
                    let sender = EquivalentSenders {
                        interface,
                        tenant,
                        sources: RangeSet::default(),
                        sample_address: sample,
                        replies_need_learned_route,
                        flows: Node::NO_FLOWS,
                        return_hops: [reply, back],
                        is_mapped: mapping.is_some(),
                    };
                    (sender, Vec::new())
                });
                diagrams.keep_bytes(size_of_val(sources.ranges()));
                ranges.extend_from_slice(sources.ranges());
            }
        }
        let complete = |(sender, ranges)| EquivalentSenders {
            sources: RangeSet::from_iter(ranges),
            ..sender
        };
        senders.into_values().map(complete).collect()
    }

    /// The tenants that a service-route or a NAT pool names.
    fn tenants_with_own_routes(&self) -> HashSet<&str> {
        let policy = self.decider().policy();
        let routes = || policy.services().flat_map(service_routes);
        let hops = routes().flat_map(|it| it.next_hops.iter().flatten());
        let interfaces = self.topology.interfaces.iter();
        let rules = interfaces.filter_map(|it| policy.nat().interface(it.plan.giid));
        let pools = hops
            .flat_map(|it| &it.pool)
            .chain(rules.flat_map(|it| &it.default_pool));
        let of_pools = pools.flat_map(|it| &it.0).flat_map(|it| &it.tenants);
        let all = routes().flat_map(|it| &it.tenants).chain(of_pools);
        all.map(Name::as_str).collect()
    }

    fn group_key<'a>(
        &self,
        (index, class): (usize, &EquivalentSenders<'a>),
        named: &HashSet<&str>,
    ) -> GroupKey<'a> {
        let (decider, own) = (self.decider(), class.interface.plan.giid);
        let other = |giid| Some(giid).filter(|it| *it != own);
        let is_exception = class.is_mapped
            || class.interface.plan.is_tunnel
            || decider.is_uplink(own)
            || decider.is_internet_uplink(own);
        let route = decider.lookup_route(class.sample_address);
        let hops = route.iter().flat_map(|it| it.path.target().hops());
        let mut ancestors = class.tenant.into_iter().flat_map(tenant_and_ancestors);
        GroupKey {
            is_ipv6: class.sample_address.is_ipv6(),
            exception: is_exception.then_some(index),
            return_hops: class
                .return_hops
                .map(|hop| hop.map(|(giid, is_neighbor)| (other(giid), is_neighbor))),
            routed_through: hops.map(|it| other(it.interface)).collect(),
            replies_need_learned_route: class.replies_need_learned_route,
            has_tenant: class.tenant.is_some(),
            named_tenant: ancestors.find(|it| named.contains(it)),
        }
    }
}
