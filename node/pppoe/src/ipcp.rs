//! The options of IPCP: addresses (RFC 1332 §3.3) and resolvers (RFC 1877).

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use crate::Ipv4Addresses;
use crate::codec::option::{IP_ADDRESS, PRIMARY_DNS, PRIMARY_NBNS, SECONDARY_DNS, SECONDARY_NBNS};
use crate::codec::{ConfigOption, protocol};
use crate::context::Context;
use crate::negotiation::{Answer, Options};
use crate::network::AddressOptions;

const RESOLVER_OPTIONS: [u8; 2] = [PRIMARY_DNS, SECONDARY_DNS];

pub(crate) struct Ipcp {
    /// The client's options by type. The value 0.0.0.0 asks the provider to suggest one.
    requested: BTreeMap<u8, Ipv4Addr>,
    peer: Option<Ipv4Addr>,
}

impl AddressOptions for Ipcp {
    type Addresses = Ipv4Addresses;

    fn new(_: &Context) -> Self {
        let kinds = [IP_ADDRESS, PRIMARY_DNS, SECONDARY_DNS];
        Self {
            requested: kinds.map(|it| (it, Ipv4Addr::UNSPECIFIED)).into(),
            peer: None,
        }
    }

    fn resume(stored: &Ipv4Addresses) -> Self {
        let resolvers = RESOLVER_OPTIONS
            .into_iter()
            .zip(stored.resolvers.iter().copied());
        Self {
            requested: resolvers.chain([(IP_ADDRESS, stored.local)]).collect(),
            peer: stored.peer,
        }
    }

    fn addresses(&self) -> Option<Ipv4Addresses> {
        let assigned = |kind| {
            self.requested
                .get(&kind)
                .copied()
                .filter(|it| !it.is_unspecified())
        };
        let local = assigned(IP_ADDRESS)?;
        let mut resolvers: Vec<_> = RESOLVER_OPTIONS.into_iter().filter_map(assigned).collect();
        resolvers.dedup();
        Some(Ipv4Addresses {
            local,
            peer: self.peer.filter(|it| *it != local),
            resolvers,
        })
    }
}

impl Options for Ipcp {
    const PROTOCOL: u16 = protocol::IPCP;
    /// Some modems repeat their Configure-Nak until the network has assigned an address.
    const MAX_NAKS: u8 = 100;

    fn request(&self) -> Vec<ConfigOption> {
        self.requested
            .iter()
            .map(|(kind, address)| ConfigOption::new(*kind, &address.octets()))
            .collect()
    }

    fn on_nak(&mut self, suggestion: &ConfigOption, _: &mut Context) {
        match (suggestion.kind, unicast_address(suggestion)) {
            // The client uses no NetBIOS server, but some providers refuse every request without theirs.
            (
                IP_ADDRESS | PRIMARY_DNS | SECONDARY_DNS | PRIMARY_NBNS | SECONDARY_NBNS,
                Some(address),
            ) => {
                self.requested.insert(suggestion.kind, address);
            }
            (PRIMARY_DNS | SECONDARY_DNS, None) => self.on_reject(suggestion.kind),
            _ => {}
        }
    }

    fn on_reject(&mut self, kind: u8) {
        self.requested.remove(&kind);
    }

    fn answer(&mut self, option: &ConfigOption, _: &mut Context) -> Answer {
        // With 0.0.0.0 the provider asks for an address, and the client has none to assign.
        if option.kind == IP_ADDRESS && option.array::<4>().is_some_and(|it| it != [0; 4]) {
            Answer::Ack
        } else {
            Answer::Reject
        }
    }

    fn accept(&mut self, options: &[ConfigOption]) {
        self.peer = options.first().and_then(unicast_address);
    }
}

fn unicast_address(option: &ConfigOption) -> Option<Ipv4Addr> {
    let octets @ [first, ..] = option.array::<4>()?;
    let address = Ipv4Addr::from(octets);
    let is_special =
        first == 0 || address.is_loopback() || address.is_multicast() || address.is_broadcast();
    (!is_special).then_some(address)
}
