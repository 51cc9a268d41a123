//! Builds flow keys, and names the ports that the data plane treats specially.

use std::net::IpAddr;

use types::{Endpoint, FlowKey, Protocol};
use wire::{IpPacket, Payload};

pub(crate) const DHCP_SERVER_PORT: u16 = 67;
pub(crate) const DHCP_CLIENT_PORT: u16 = 68;
pub(crate) const DNS_PORT: u16 = 53;

/// The flow key of replies to `key`, when its source is translated to `source`.
pub(crate) const fn reply_key(key: &FlowKey, source: Endpoint) -> FlowKey {
    FlowKey {
        src: key.dst,
        dst: source,
        protocol: key.protocol,
    }
}

pub(crate) const fn portless_key(src: IpAddr, dst: IpAddr, protocol: Protocol) -> FlowKey {
    FlowKey {
        src: Endpoint::new(src, 0),
        dst: Endpoint::new(dst, 0),
        protocol,
    }
}

/// The packet's flow, with ports of 0 if it has none. An ICMP error belongs to the reverse of the flow that it quotes.
pub fn flow_of(ip: &IpPacket) -> FlowKey {
    if let Payload::IcmpError(error) = ip.payload {
        return error.quoted.key.reversed();
    }
    ip.flow_key()
        .unwrap_or(portless_key(ip.src, ip.dst, ip.protocol))
}
