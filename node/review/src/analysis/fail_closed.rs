//! The flows that are refused because they or their replies would leave by an uplink, and are private.

use std::collections::BTreeSet;

use forwarding::decision::{ServiceAndEgress, hides_direction};
use ipnet::IpNet;
use session::policy::{RangeSet, ServiceMatch, address_from_key, match_values_of_protocol};
use types::{FlowKey, Protocol};

use super::AnalysisInput;
use super::classes::partition_by_groups;
use super::describe::subnets_in_range;
use super::diagram::{DecisionDiagrams, Node};
use super::fields::{Field, lowest_value};
use super::reach::ReachabilityBuilder;
use super::senders::EquivalentSenders;

impl AnalysisInput {
    /// The prefixes, besides those of services and routes, at which the egress rule changes its result.
    pub(super) fn prefixes_of_egress_rule(&self) -> impl Iterator<Item = IpNet> {
        let networks = self.decider().site_networks();
        let sets = networks.peer_clients.iter().chain([&networks.private]);
        sets.flat_map(RangeSet::ranges).flat_map(|(first, last)| {
            subnets_in_range(address_from_key(*first), address_from_key(*last))
        })
    }

    /// The flows that look like replies of a local server of an encrypted service.
    pub(super) fn possible_encrypted_replies(&self, diagrams: &mut DecisionDiagrams) -> Node {
        let (decider, mut nodes) = (self.decider(), Vec::new());
        if !decider.has_encrypted_services() {
            return Node::NO_FLOWS;
        }
        let policy = decider.policy();
        let groups = policy.service_prefix_groups();
        let classes = partition_by_groups(groups, &BTreeSet::new(), &RangeSet::default());
        let sampled = classes
            .iter()
            .filter_map(|it| Some((address_from_key(lowest_value(it)?), it)));
        for (sample, sources) in sampled {
            let services = policy.services_covering(sample);
            if !diagrams.try_spend(40 * services.len()) {
                break;
            }
            for (position, matched) in services.into_iter().enumerate() {
                let mut node = Node::rule_leaf(position, decider.serves_encrypted(matched));
                let (protocols, source_ports) = reply_protocols_and_ports(&matched);
                if let Some(ports) = source_ports {
                    node = diagrams.select(Field::SourcePort, &ports, node);
                }
                node = diagrams.select(Field::Source, sources, node);
                nodes.push(diagrams.select(Field::Transport, &protocols, node));
            }
        }
        let narrowest = diagrams.union(&nodes);
        diagrams.permitted(narrowest, Node::NO_FLOWS)
    }
}

/// The transport keys and, if they are limited, the source ports of those replies of the service `matched` that look
/// like first packets.
fn reply_protocols_and_ports(matched: &ServiceMatch<'_>) -> (RangeSet, Option<RangeSet>) {
    let protocols = (0..=u8::MAX).map(Protocol).filter(|protocol| {
        hides_direction(*protocol) && matched.transport.is_none_or(|it| it.protocol == *protocol)
    });
    let udp = matched.transport.filter(|it| it.protocol == Protocol::UDP);
    let ports =
        udp.map(|it| RangeSet::from((u128::from(*it.ports.start()), u128::from(*it.ports.end()))));
    (protocols.map(match_values_of_protocol).collect(), ports)
}

impl<'a> ReachabilityBuilder<'a, '_> {
    /// Removes from `flows` those that the egress rule refuses. `key` is a sample
    /// of the flows of `sender` on the path `delivery`.
    pub(super) fn without_exposed_flows(
        &mut self,
        mut flows: Node,
        sender: &EquivalentSenders<'a>,
        (key, delivery): (&FlowKey, &ServiceAndEgress<'a>),
    ) -> Node {
        let decider = self.input.decider();
        if decider.exposes(key, delivery) {
            return Node::NO_FLOWS;
        }
        if self.encrypted_replies != Node::NO_FLOWS
            && delivery
                .egress
                .is_some_and(|it| decider.exposes_peer_client(it.hop, it.destination.ip))
        {
            flows = self.diagrams.without(flows, self.encrypted_replies);
        }
        if decider.is_internet_uplink(sender.interface.plan.giid) {
            flows = self.diagrams.without(flows, self.private_sources);
        }
        flows
    }
}
