//! Composes the server's replies (RFC 2131 §4.3.1, table 3).

mod boot;
mod size;
#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;

use config::valid::{DhcpOptions, DhcpServer};
use ipnet::Ipv4Net;
use wire::dhcp::{ClientFqdn, Message, MessageType, option};

pub(crate) use self::size::fit_to_client;
use crate::names::{qualified_name, requested_name};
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
        reply.set_option(option::LEASE_TIME, seconds.to_be_bytes());
        reply.set_option(option::RENEWAL_TIME, (seconds / 2).to_be_bytes());
        let rebinds = seconds - seconds / 8;
        reply.set_option(option::REBINDING_TIME, rebinds.to_be_bytes());
    }
    if let Some(address) = address {
        add_parameters(&mut reply, server, request, address);
    }
    reply.set_option(option::SERVER_ID, server.address.addr().octets());
    // RFC 6842, and RFC 3046 §2.2 for switches that add the relay agent option.
    for code in [option::CLIENT_ID, option::RELAY_AGENT] {
        if let Some(value) = request.get(code) {
            reply.set_option(code, value);
        }
    }
    Some(reply)
}

/// Adds the subnet, the server's name, the boot fields and the custom options for `address`. Other options are limited
/// to the client's parameter request list, if it has sent one.
fn add_parameters(reply: &mut Message, server: &DhcpServer, request: &Message, address: Ipv4Addr) {
    let (subnet, options) = (server.address, server.options_for(address));
    reply.set_option(option::SUBNET_MASK, subnet.netmask().octets());
    reply.set_option(option::BROADCAST_ADDRESS, subnet.broadcast().octets());
    let mut offer = |code, value: Vec<u8>| {
        let requested = request.get(option::PARAMETER_LIST);
        if !value.is_empty() && requested.is_none_or(|codes| codes.contains(&code)) {
            reply.set_option(code, value);
        }
    };
    for (code, addresses) in &options.address_list_options {
        offer(*code, addresses.iter().flat_map(Ipv4Addr::octets).collect());
    }
    if let Some(name) = &options.domain_name {
        offer(option::DOMAIN_NAME, name.as_str().into());
    }
    if let Some(name) = server.host_name_for(address) {
        offer(option::HOST_NAME, name.as_str().into());
    }
    if let Some(mtu) = options.mtu {
        offer(option::INTERFACE_MTU, mtu.to_be_bytes().into());
    }
    offer(option::CLASSLESS_ROUTES, classless_routes(&options));
    // A client with another resolver must keep updating its own DNS records.
    let resolvers = options.address_list_options.get(&option::DOMAIN_SERVER);
    if resolvers.is_some_and(|it| it.contains(&subnet.addr()))
        && let Some(value) = client_fqdn(server, request, address)
    {
        reply.set_option(option::CLIENT_FQDN, value);
    }
    boot::add_boot_fields(reply, request, &options);
    reply.options.extend(options.custom_by_code);
    let name = server.name.iter().flat_map(|it| it.as_str().bytes());
    for (field, byte) in reply.sname.iter_mut().zip(name) {
        *field = byte;
    }
}

/// The value of option 81 for a client that has sent one: its complete name, in its own encoding (RFC 4702 §4).
fn client_fqdn(server: &DhcpServer, request: &Message, address: Ipv4Addr) -> Option<Vec<u8>> {
    let flags = request.client_fqdn()?.flags;
    let configured = server.host_name_for(address).map(ToString::to_string);
    let label = configured.or_else(|| requested_name(request))?;
    let name = qualified_name(server, address, &label)?;
    let accepted =
        flags & (ClientFqdn::FLAG_SERVER_UPDATES_DNS | ClientFqdn::FLAG_DNS_WIRE_ENCODING);
    // A server sets both of the obsolete result codes to 255.
    let mut value = vec![accepted, u8::MAX, u8::MAX];
    if flags & ClientFqdn::FLAG_DNS_WIRE_ENCODING == 0 {
        value.extend(name.bytes());
    } else {
        for label in name.split('.').chain([""]) {
            value.push(label.len().try_into().ok()?);
            value.extend(label.bytes());
        }
    }
    Some(value)
}

/// The value of option 121 (RFC 3442). It includes the default route, because a client that uses it ignores option 3.
fn classless_routes(options: &DhcpOptions) -> Vec<u8> {
    let mut routes = options.routes.clone();
    let gateways = options.address_list_options.get(&option::ROUTER);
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
