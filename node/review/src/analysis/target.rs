//! The delivery target and destination NAT of a flow, and the conversion of sets of flows to their addresses before NAT.

use std::net::IpAddr;

use ipnet::IpNet;
use session::policy::{RangeSet, address_key, match_values_of_protocol, transport_key};
use types::Protocol;

use super::diagram::{DecisionDiagrams, Node};
use super::fields::Field;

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

    /// Whether a port forward, a NAT rule or a 1:1 mapping takes the flow to a host.
    pub(super) fn is_forwarded(self) -> bool {
        !self.is_router() && self != Self::UNTRANSLATED
    }

    /// The translation of the destination address, and the new port if it changes.
    pub(super) const fn translation(self) -> (DestinationNat, Option<u16>) {
        match self {
            Self::Host(address, port) => (address, port),
            Self::Redirected(address, port) => (DestinationNat::Fixed(address), port),
            Self::Router => (DestinationNat::None, None),
        }
    }

    /// The diagram that gives an arriving flow the leaf which `translated` gives it after this destination NAT.
    pub(super) fn before_nat(self, diagrams: &mut DecisionDiagrams, translated: Node) -> Node {
        let (address, port) = self.translation();
        let node = address.before_nat(diagrams, translated);
        let Some(port) = port.filter(|_| !node.is_empty()) else {
            return node;
        };
        [Protocol::TCP, Protocol::UDP]
            .into_iter()
            .fold(node, |node, protocol| {
                let all = RangeSet::from(match_values_of_protocol(protocol));
                let all = diagrams.flows_with(Field::Transport, &all);
                let at_port =
                    diagrams.assume(node, Field::Transport, transport_key(protocol, port));
                let parts = [diagrams.restrict(at_port, all), diagrams.without(node, all)];
                diagrams.union(&parts)
            })
    }
}

impl DestinationNat {
    /// The flows to the addresses that this translation can give.
    pub(super) fn flows_to_servers(self, diagrams: &mut DecisionDiagrams) -> Node {
        let servers = match self {
            Self::None => return Node::ALL,
            Self::Fixed(address) => address.into(),
            Self::Mapped { local, .. } => local,
        };
        diagrams.flows_with(Field::Destination, &RangeSet::of_prefixes([servers]))
    }

    /// Like [`DeliveryTarget::before_nat`], for the address alone.
    pub(super) fn before_nat(self, diagrams: &mut DecisionDiagrams, translated: Node) -> Node {
        match self {
            Self::None => translated,
            Self::Fixed(it) => diagrams.assume(translated, Field::Destination, address_key(it)),
            Self::Mapped { .. } => {
                let servers = self.flows_to_servers(diagrams);
                let inside = diagrams.restrict(translated, servers);
                let mut parts = Vec::new();
                for (addresses, child) in diagrams.values_by_child(inside, Field::Destination) {
                    let public = self.addresses_before_nat(addresses);
                    parts.push(diagrams.select(Field::Destination, &public, child));
                }
                diagrams.union(&parts)
            }
        }
    }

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
