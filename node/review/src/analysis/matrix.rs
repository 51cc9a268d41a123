//! Summarises the allowed flows for each pair of networks.

use std::collections::BTreeMap;

use forwarding::model::site_networks::PRIVATE_PREFIXES;
use session::policy::{RangeSet, address_from_key};
use types::Giid;

use super::change_list::TenantSources;
use super::classes::{all_addresses_of_family, partition_by_prefix};
use super::diagram::{DecisionDiagrams, Node};
use super::fields::{Field, lowest_value};
use super::firewall::{DecidedRegion, Scope};
use super::{
    AnalysisInput, ChangeKind, DeliveryTarget, FlowFormatter, PolicyAnalyzer, Reachability,
};

/// The most sentences about the allowed flows of a cell, and about its denied ones.
const MAX_EXAMPLES: usize = 5;

/// The network to which the router delivers a flow.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum DestinationNetwork {
    /// The hosts behind an interface. For an uplink, they include the Internet.
    Interface(Giid),
    /// The sites of all SVR peers.
    Peers,
    /// The router's own services.
    Router,
}

/// How much of one network's traffic may reach another.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NetworkAccess {
    /// Every host reaches every host, on all ports.
    Full,
    /// Only some flows arrive.
    Partial {
        /// The first allowed flows, in words.
        allowed: Vec<String>,
        /// The first denied flows, in words.
        denied: Vec<String>,
    },
}

/// The flows that arrive on one interface.
struct IngressFlows {
    all: Node,
    allowed: BTreeMap<DestinationNetwork, BTreeMap<DeliveryTarget, Node>>,
    /// The union of `allowed`.
    delivered: Node,
    /// The flows that go to a peer, or are translated to another destination.
    diverted: Node,
}

impl PolicyAnalyzer {
    /// Computes the access from each of `sources` to each other network. Pairs without any are left out. The input of
    /// `reach` must distinguish egress interfaces.
    pub fn access_matrix(
        &mut self,
        reach: &Reachability<'_>,
        sources: &[Giid],
        formatter: &FlowFormatter,
    ) -> BTreeMap<(Giid, DestinationNetwork), NetworkAccess> {
        let (hosts, tenants) = (reach.input.hosts_by_interface(), TenantSources::of(reach));
        let keys = sources
            .iter()
            .map(|it| reach.conditions.interfaces.of(Some(*it)));
        let shown = keys.clone().map(|it| (it, it)).collect();
        let scope = Scope::of_arriving(self.diagrams.flows_with(Field::Ingress, &shown));
        let (regions, mut matrix) = (reach.decide(&mut self.diagrams, scope), BTreeMap::new());
        for (&source, ingress) in sources.iter().zip(keys) {
            self.diagrams.temporarily(|diagrams| {
                let flows = IngressFlows::of(diagrams, &regions, ingress);
                for (&network, allowed) in &flows.allowed {
                    let targets = match network {
                        DestinationNetwork::Interface(giid) if giid == source => continue,
                        DestinationNetwork::Interface(giid) => hosts.get(&giid),
                        DestinationNetwork::Peers | DestinationNetwork::Router => None,
                    };
                    let addressed = targets.map_or(Node::NO_FLOWS, |it| {
                        diagrams.flows_with(Field::Destination, it)
                    });
                    let addressed = diagrams.restrict(flows.all, addressed);
                    let addressed = diagrams.without(addressed, flows.diverted);
                    let direct = allowed.get(&DeliveryTarget::UNTRANSLATED).copied();
                    let missing = diagrams.without(addressed, direct.unwrap_or(Node::NO_FLOWS));
                    let denied = diagrams.without(addressed, flows.delivered);
                    let mut describe = |by_target: &BTreeMap<DeliveryTarget, Node>| {
                        let parts = by_target.iter().flat_map(|(target, flows)| {
                            let group = (ChangeKind::Gains, ingress, *target);
                            tenants.changes(diagrams, group, *flows, MAX_EXAMPLES + 1)
                        });
                        abbreviated(parts.map(|it| {
                            let senders = formatter.describe_senders(&it);
                            format!("{senders}: {}", formatter.describe_traffic(&it))
                        }))
                    };
                    let access = if !addressed.is_empty() && missing.is_empty() {
                        NetworkAccess::Full
                    } else {
                        NetworkAccess::Partial {
                            allowed: describe(allowed),
                            denied: describe(&[(DeliveryTarget::UNTRANSLATED, denied)].into()),
                        }
                    };
                    matrix.insert((source, network), access);
                }
            });
        }
        matrix
    }
}

impl IngressFlows {
    fn of(diagrams: &mut DecisionDiagrams, regions: &[DecidedRegion], ingress: u128) -> Self {
        let (mut all, mut delivered, mut diverted) = (Vec::new(), Vec::new(), Vec::new());
        let mut by_network = BTreeMap::<_, BTreeMap<_, Node>>::new();
        for region in regions {
            let flows = diagrams.assume(region.flows, Field::Ingress, ingress);
            all.push(flows);
            let allowed = diagrams.restrict(flows, region.allowed);
            let allowed = diagrams.assume(allowed, Field::Ingress, ingress);
            if allowed.is_empty() {
                continue;
            }
            let target = region.outcome.target;
            let network = match region.outcome.egress {
                _ if target.is_router() => DestinationNetwork::Router,
                Some(egress) => DestinationNetwork::Interface(egress),
                None => DestinationNetwork::Peers,
            };
            let known = by_network
                .entry(network)
                .or_default()
                .entry(target)
                .or_insert(allowed);
            *known = diagrams.union(&[*known, allowed]);
            delivered.push(allowed);
            if network == DestinationNetwork::Peers || target != DeliveryTarget::UNTRANSLATED {
                diverted.push(allowed);
            }
        }
        Self {
            all: diagrams.union(&all),
            allowed: by_network,
            delivered: diagrams.union(&delivered),
            diverted: diagrams.union(&diverted),
        }
    }
}

/// The first sentences, and a last line if there are more.
fn abbreviated(mut sentences: impl Iterator<Item = String>) -> Vec<String> {
    let mut lines: Vec<_> = sentences.by_ref().take(MAX_EXAMPLES).collect();
    lines.extend(sentences.next().map(|_| "and more".to_owned()));
    lines
}

impl AnalysisInput {
    /// The host addresses behind each interface. Public addresses without a specific route are behind every uplink
    /// that has their family, and behind the interfaces of the default route.
    fn hosts_by_interface(&self) -> BTreeMap<Giid, RangeSet> {
        let private = RangeSet::of_prefixes(PRIVATE_PREFIXES.iter().copied());
        let mut ranges = BTreeMap::<_, Vec<_>>::new();
        for mut class in partition_by_prefix(self.routed_prefixes(), &self.non_host_addresses()) {
            let Some(sample) = lowest_value(&class).map(address_from_key) else {
                continue;
            };
            let route = self.decider().lookup_route(sample);
            let hops = route.iter().flat_map(|it| it.path.target().hops());
            let mut interfaces: Vec<_> = hops.map(|it| it.interface).collect();
            if self.has_no_specific_route(sample) {
                class = class
                    .difference(&private)
                    .intersection(&all_addresses_of_family(sample.is_ipv4()));
                let plans = self.topology.interfaces.iter().map(|it| &it.plan);
                let of_family = plans.filter(|it| {
                    it.addresses
                        .iter()
                        .any(|own| own.ip.is_ipv4() == sample.is_ipv4())
                });
                interfaces.extend(
                    of_family
                        .map(|it| it.giid)
                        .filter(|it| self.decider().is_uplink(*it)),
                );
            }
            for interface in interfaces {
                ranges
                    .entry(interface)
                    .or_default()
                    .extend_from_slice(class.ranges());
            }
        }
        ranges
            .into_iter()
            .map(|(giid, it)| (giid, RangeSet::from_iter(it)))
            .collect()
    }
}
