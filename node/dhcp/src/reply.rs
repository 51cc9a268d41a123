//! Composes the server's replies (RFC 2131 §4.3.1, table 3).

#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;

use config::valid::{DhcpOptions, DhcpServer};
use ipnet::Ipv4Net;
use wire::dhcp::{Message, MessageType, option};

use crate::server::Decision;

/// Builds the DHCP reply to `request` for `decision`; `None` if the decision needs no reply.
pub(crate) fn compose_reply(
    server: &DhcpServer,
    request: &Message,
    decision: Decision,
) -> Option<Message> {
    let (kind, address) = match decision {
        Decision::Offer(address) => (MessageType::OFFER, Some(address)),
        Decision::Ack(address) | Decision::Inform(address) => (MessageType::ACK, Some(address)),
        Decision::Nak => (MessageType::NAK, None),
        Decision::Probe(_) | Decision::Recorded | Decision::PoolExhausted | Decision::Ignore => {
            return None;
        }
    };
    let mut reply = Message::new(kind, request.xid, request.chaddr);
    reply.broadcast = request.broadcast;
    if let Decision::Inform(address) = decision {
        reply.ciaddr = address;
    } else if let Some(address) = address {
        reply.yiaddr = address;
        if kind == MessageType::ACK {
            reply.ciaddr = request.ciaddr;
        }
        let seconds = server.lease_seconds;
        reply.set(option::LEASE_TIME, seconds.to_be_bytes());
        reply.set(option::RENEWAL_TIME, (seconds / 2).to_be_bytes());
        let rebinds = seconds - seconds / 8;
        reply.set(option::REBINDING_TIME, rebinds.to_be_bytes());
    }
    if let Some(address) = address {
        add_parameters(&mut reply, server, request, server.options_for(address));
    }
    reply.set(option::SERVER_ID, server.address.addr().octets());
    // RFC 6842, and RFC 3046 §2.2 for switches that add the relay agent option.
    for code in [option::CLIENT_ID, option::RELAY_AGENT] {
        if let Some(value) = request.get(code) {
            reply.set(code, value);
        }
    }
    Some(reply)
}

/// Adds the subnet, the server's name and the custom options. Other options are limited to the client's parameter
/// request list, if it has sent one.
fn add_parameters(
    reply: &mut Message,
    server: &DhcpServer,
    request: &Message,
    options: DhcpOptions,
) {
    let subnet = server.address;
    reply.set(option::SUBNET_MASK, subnet.netmask().octets());
    reply.set(option::BROADCAST_ADDRESS, subnet.broadcast().octets());
    let mut offer = |code, value: Vec<u8>| {
        let requested = request.get(option::PARAMETER_LIST);
        if !value.is_empty() && requested.is_none_or(|codes| codes.contains(&code)) {
            reply.set(code, value);
        }
    };
    for (code, addresses) in &options.address_lists {
        offer(*code, addresses.iter().flat_map(Ipv4Addr::octets).collect());
    }
    if let Some(name) = &options.domain_name {
        offer(option::DOMAIN_NAME, name.as_str().into());
    }
    if let Some(mtu) = options.mtu {
        offer(option::INTERFACE_MTU, mtu.to_be_bytes().into());
    }
    offer(option::CLASSLESS_ROUTES, classless_routes(&options));
    reply.options.extend(options.custom);
    let name = server.name.iter().flat_map(|it| it.as_str().bytes());
    for (field, byte) in reply.sname.iter_mut().zip(name) {
        *field = byte;
    }
}

/// The value of option 121 (RFC 3442). It includes the default route, because a client that uses it ignores option 3.
fn classless_routes(options: &DhcpOptions) -> Vec<u8> {
    let mut routes = options.routes.clone();
    let gateways = options.address_lists.get(&option::ROUTER);
    let gateway = gateways.and_then(|it| it.first());
    if let Some(gateway) = gateway.filter(|_| !routes.is_empty()) {
        routes.entry(Ipv4Net::default()).or_insert(*gateway);
    }
    let mut value = Vec::new();
    for (prefix, gateway) in routes {
        let significant = prefix.prefix_len().div_ceil(8).into();
        value.push(prefix.prefix_len());
        value.extend(prefix.addr().octets().into_iter().take(significant));
        value.extend(gateway.octets());
    }
    value
}
