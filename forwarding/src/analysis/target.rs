//! What becomes of the destination of a flow, and how conditions on the translated destination read before translation.

use std::net::IpAddr;

use ipnet::IpNet;
use session::policy::{FlowMatch, RangeSet, address_key, protocol_keys, transport_key};
use types::Protocol;

use super::diagram::{Diagrams, Node};

/// Where a flow is delivered.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Target {
    /// To a host, with the translation of its address and its translated port.
    Host(Translation, Option<u16>),
    /// To the router itself.
    Router,
}

/// The translation of a destination address.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Translation {
    /// It stays.
    None,
    /// A port forward replaces it.
    Fixed(IpAddr),
    /// A 1:1 mapping replaces its prefix.
    Mapped {
        /// The public prefix.
        remote: IpNet,
        /// The hosts' own prefix.
        local: IpNet,
    },
}

impl Target {
    /// Transit without destination NAT.
    pub const PLAIN: Self = Self::Host(Translation::None, None);

    /// `leaf` for the flows whose addresses and ports meet `conditions` after this translation.
    pub(super) fn matching(
        self,
        diagrams: &mut Diagrams,
        conditions: &FlowMatch,
        leaf: Node,
    ) -> Node {
        let mut destinations = conditions.destination.to_set();
        let mut transports = conditions.transport.to_set();
        if let Self::Host(address, port) = self {
            destinations = address.original(destinations);
            if let Some(port) = port {
                transports = original_ports(&transports, port);
            }
        }
        let (sources, ports) = (conditions.source.to_set(), conditions.source_port.to_set());
        let sets = [&destinations, &transports, &sources, &ports];
        diagrams.product(sets.map(Some), leaf)
    }
}

impl Translation {
    /// The addresses that are translated into `translated`.
    fn original(self, translated: RangeSet) -> RangeSet {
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

/// The transport keys that are in `translated` once their port is `port`.
fn original_ports(translated: &RangeSet, port: u16) -> RangeSet {
    let ported = [Protocol::TCP, Protocol::UDP];
    let matching = ported
        .into_iter()
        .filter(|it| translated.contains(transport_key(*it, port)));
    let others = translated.difference(&ported.map(protocol_keys).into_iter().collect());
    others.union(&matching.map(protocol_keys).collect())
}
