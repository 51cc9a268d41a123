//! The Interface-Identifier option of IPv6CP (RFC 5072 §4.1).

use std::net::Ipv6Addr;

use crate::Ipv6Addresses;
use crate::codec::option::INTERFACE_ID;
use crate::codec::{ConfigOption, protocol};
use crate::context::Context;
use crate::negotiation::{Answer, Options};
use crate::network::AddressOptions;

pub(crate) struct Ipv6cp {
    local_id: u64,
    peer_id: Option<u64>,
    /// The provider does not negotiate identifiers, and the client keeps its own.
    is_option_rejected: bool,
}

impl AddressOptions for Ipv6cp {
    type Addresses = Ipv6Addresses;

    fn new(cx: &Context) -> Self {
        Self {
            local_id: cx.settings.ipv6_interface_id.unwrap_or_default(),
            peer_id: None,
            is_option_rejected: false,
        }
    }

    #[expect(clippy::cast_possible_truncation, reason = "the low 64 bits")]
    fn resume(stored: &Ipv6Addresses) -> Self {
        Self {
            local_id: stored.local.to_bits() as u64,
            peer_id: Some(stored.peer.to_bits() as u64),
            is_option_rejected: false,
        }
    }

    fn addresses(&self) -> Option<Ipv6Addresses> {
        let link_local = |id| Ipv6Addr::from_bits((0xfe80 << 112) | u128::from(id));
        // A provider need not name its identifier. Every packet goes to it, so any other one identifies the next hop.
        let peer_id = self.peer_id.unwrap_or(1 + u64::from(self.local_id == 1));
        (self.local_id != 0 && self.local_id != peer_id).then(|| Ipv6Addresses {
            local: link_local(self.local_id),
            peer: link_local(peer_id),
        })
    }
}

impl Options for Ipv6cp {
    const PROTOCOL: u16 = protocol::IPV6CP;

    fn request(&self) -> Vec<ConfigOption> {
        if self.is_option_rejected {
            return Vec::new();
        }
        vec![ConfigOption::new(
            INTERFACE_ID,
            &self.local_id.to_be_bytes(),
        )]
    }

    fn on_nak(&mut self, suggestion: &ConfigOption, _: &mut Context) {
        if let Some(id) = interface_id(suggestion).filter(|it| *it != 0) {
            self.local_id = id;
        }
    }

    fn on_reject(&mut self, kind: u8) {
        self.is_option_rejected |= kind == INTERFACE_ID;
    }

    fn answer(&mut self, option: &ConfigOption, cx: &mut Context) -> Answer {
        const UNIVERSAL_BIT: u64 = 0x02 << 56;
        match interface_id(option) {
            Some(id) if id == 0 || id == self.local_id => {
                let other_id = (self.local_id ^ u64::from(cx.random())) & !UNIVERSAL_BIT;
                Answer::Nak(other_id.to_be_bytes().to_vec())
            }
            Some(_) => Answer::Ack,
            None => Answer::Reject,
        }
    }

    fn accept(&mut self, options: &[ConfigOption]) {
        self.peer_id = options.first().and_then(interface_id);
    }
}

fn interface_id(option: &ConfigOption) -> Option<u64> {
    option
        .array()
        .filter(|_| option.kind == INTERFACE_ID)
        .map(u64::from_be_bytes)
}
