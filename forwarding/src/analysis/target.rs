//! The delivery target and destination NAT of a flow, and the conversion of rule conditions to addresses before NAT.

use std::net::IpAddr;

use ipnet::IpNet;
use session::policy::{
    FieldCondition, FirewallRule, FlowMatch, RangeSet, address_key, match_values_of_protocol,
    transport_key,
};
use types::Protocol;

use super::diagram::{DecisionDiagrams, Node};

/// Whether a flow is delivered to a host or to the router itself, and its destination NAT.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum DeliveryTarget {
    /// The flow goes to a host, with this translation of the destination address and, if it changes, the new port.
    Host(DestinationNat, Option<u16>),
    /// The flow goes to the router itself.
    Router,
    /// A NAT rule redirects the flow to this address of the router and, if it changes, to this port.
    Redirected(IpAddr, Option<u16>),
}

/// The translation of a destination address.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum DestinationNat {
    /// The destination address is not translated.
    None,
    /// A port forward replaces the destination address with this one.
    Fixed(IpAddr),
    /// A 1:1 NAT mapping replaces the prefix of the destination address.
    Mapped {
        /// The public prefix of the 1:1 NAT mapping.
        remote: IpNet,
        /// The internal prefix of the 1:1 NAT mapping.
        local: IpNet,
    },
}

impl DeliveryTarget {
    /// The target of a transit flow without destination NAT.
    pub const UNTRANSLATED: Self = Self::Host(DestinationNat::None, None);

    /// Whether the router itself receives the flow.
    pub const fn is_router(self) -> bool {
        matches!(self, Self::Router | Self::Redirected(..))
    }

    /// Builds a diagram that maps the flows that `rule` matches to `leaf`, also by their public address and port.
    pub(super) fn rule_diagram(
        self,
        diagrams: &mut DecisionDiagrams,
        rule: &FirewallRule,
        leaf: Node,
    ) -> Node {
        let matching = self.matching_flows_diagram(diagrams, &rule.conditions, leaf);
        let Self::Host(address, port) = self else {
            return matching;
        };
        let is_port_excluded = |it: u16| {
            rule.named
                .ports
                .exclude
                .iter()
                .any(|set| set.contains(it.into()))
        };
        if self == Self::UNTRANSLATED
            || rule.public_views() == [false; 2]
            || port.is_some_and(is_port_excluded)
        {
            return matching;
        }
        let servers = FieldCondition {
            include: Vec::new(),
            exclude: rule.conditions.destination.exclude.clone(),
        };
        let not_excluded = diagrams.flows_to(&address.addresses_before_nat(servers.to_set()));
        let mut parts = vec![matching];
        let views = [Self::UNTRANSLATED, Self::Host(address, None)].into_iter();
        for (view, _) in views.zip(rule.public_views()).filter(|it| it.1) {
            let flows = view.matching_flows_diagram(diagrams, &rule.conditions, leaf);
            parts.push(diagrams.restrict(flows, not_excluded));
        }
        diagrams.combine_by_first_match(&parts)
    }

    /// Builds a diagram that maps flows to `leaf` if their addresses and ports meet `conditions` after this target's
    /// destination NAT.
    pub(super) fn matching_flows_diagram(
        self,
        diagrams: &mut DecisionDiagrams,
        conditions: &FlowMatch,
        leaf: Node,
    ) -> Node {
        let mut destinations = conditions.destination.to_set();
        let mut transports = conditions.transport.to_set();
        let translation = match self {
            Self::Host(address, port) => Some((address, port)),
            Self::Redirected(address, port) => Some((DestinationNat::Fixed(address), port)),
            Self::Router => None,
        };
        if let Some((address, port)) = translation {
            destinations = address.addresses_before_nat(destinations);
            if let Some(port) = port {
                transports = transports_before_nat(&transports, port);
            }
        }
        let (sources, ports) = (conditions.source.to_set(), conditions.source_port.to_set());
        let sets = [&destinations, &transports, &sources, &ports];
        diagrams.diagram_for_field_sets(sets.map(Some), leaf)
    }
}

impl DestinationNat {
    /// The destination addresses before NAT that this translation maps into the set `translated`.
    pub(super) fn addresses_before_nat(self, translated: RangeSet) -> RangeSet {
        match self {
            Self::None => translated,
            Self::Fixed(address) if translated.contains(address_key(address)) => RangeSet::all(),
            Self::Fixed(_) => RangeSet::default(),
            Self::Mapped { remote, local } => {
                let [from, to] = [local, remote].map(|it| address_key(it.network()));
                let inside = translated.intersection(&RangeSet::of_prefixes([local]));
                let shift = |(first, last): &(u128, u128)| (first - from + to, last - from + to);
                inside.ranges().iter().map(shift).collect()
            }
        }
    }
}

/// The protocols and ports before NAT, as transport keys, that are in `translated` once their port is rewritten to
/// `port`.
pub(super) fn transports_before_nat(translated: &RangeSet, port: u16) -> RangeSet {
    let ported = [Protocol::TCP, Protocol::UDP];
    let matching = ported
        .into_iter()
        .filter(|it| translated.contains(transport_key(*it, port)));
    let others = translated.difference(&ported.map(match_values_of_protocol).into_iter().collect());
    others.union(&matching.map(match_values_of_protocol).collect())
}
