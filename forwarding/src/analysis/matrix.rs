//! Summarises the allowed flows for each pair of networks.

use std::collections::BTreeMap;

use session::policy::{RangeSet, address_from_key};
use types::Giid;

use super::classes::{all_addresses_of_family, lowest_value, partition_by_prefix};
use super::diagram::Node;
use super::difference::{changes_by_tenant, tenant_sources_of};
use super::{
    AnalysisInput, ChangeKind, DeliveryTarget, FlowFormatter, PolicyAnalyzer, Reachability,
};
use crate::model::site_networks::PRIVATE_PREFIXES;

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
        let (hosts, tenants) = (reach.input.hosts_by_interface(), tenant_sources_of(reach));
        let mut matrix = BTreeMap::new();
        for source in sources
            .iter()
            .filter_map(|it| reach.input.topology.by_giid(*it))
        {
            let flows = self.ingress_flows(reach, source.plan.giid);
            for (&network, allowed) in &flows.allowed {
                let targets = match network {
                    DestinationNetwork::Interface(giid) if giid == source.plan.giid => continue,
                    DestinationNetwork::Interface(giid) => hosts.get(&giid),
                    DestinationNetwork::Peers | DestinationNetwork::Router => None,
                };
                let diagrams = &mut self.diagrams;
                let addressed = targets.map_or(Node::NO_FLOWS, |it| diagrams.flows_to(it));
                let addressed = diagrams.restrict(flows.all, addressed);
                let addressed = diagrams.restrict_to_complement(addressed, flows.diverted);
                let direct = allowed
                    .get(&DeliveryTarget::UNTRANSLATED)
                    .copied()
                    .unwrap_or(Node::NO_FLOWS);
                let is_full = addressed != Node::NO_FLOWS
                    && diagrams.restrict_to_complement(addressed, direct) == Node::NO_FLOWS;
                let denied = diagrams.restrict_to_complement(addressed, flows.delivered);
                let mut describe = |by_target: &BTreeMap<DeliveryTarget, Node>| {
                    let parts = by_target.iter().flat_map(|(target, flows)| {
                        let group = (ChangeKind::Gains, &source.plan.name, *target);
                        changes_by_tenant(diagrams, &tenants, group, *flows, MAX_EXAMPLES + 1)
                    });
                    abbreviated(parts.map(|it| {
                        format!(
                            "{}: {}",
                            formatter.describe_senders(&it),
                            formatter.describe_traffic(&it)
                        )
                    }))
                };
                let access = if is_full {
                    NetworkAccess::Full
                } else {
                    NetworkAccess::Partial {
                        allowed: describe(allowed),
                        denied: describe(&[(DeliveryTarget::UNTRANSLATED, denied)].into()),
                    }
                };
                matrix.insert((source.plan.giid, network), access);
            }
        }
        matrix
    }

    fn ingress_flows(&mut self, reach: &Reachability<'_>, ingress: Giid) -> IngressFlows {
        let mut flows = IngressFlows {
            all: Node::NO_FLOWS,
            allowed: BTreeMap::new(),
            delivered: Node::NO_FLOWS,
            diverted: Node::NO_FLOWS,
        };
        let mut add =
            |set: &mut Node, more| *set = self.diagrams.combine_by_first_match(&[*set, more]);
        for (_, region) in reach
            .regions()
            .filter(|(sender, _)| sender.interface.plan.giid == ingress)
        {
            let (target, allowed) = (region.outcome.target, region.allowed_flows);
            add(&mut flows.all, region.flows);
            if allowed == Node::NO_FLOWS {
                continue;
            }
            let network = match region.outcome.egress {
                _ if target.is_router() => DestinationNetwork::Router,
                Some(egress) => DestinationNetwork::Interface(egress),
                None => DestinationNetwork::Peers,
            };
            let by_target = flows.allowed.entry(network).or_default();
            add(by_target.entry(target).or_insert(Node::NO_FLOWS), allowed);
            add(&mut flows.delivered, allowed);
            if network == DestinationNetwork::Peers || target != DeliveryTarget::UNTRANSLATED {
                add(&mut flows.diverted, allowed);
            }
        }
        flows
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
