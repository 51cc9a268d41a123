//! Encodes FPM frames, so that the lab can emulate zebra.

use std::net::IpAddr;

use ipnet::IpNet;

use super::netlink as nl;
use super::{Hop, Message, NextHopObject, Protocol, Via};
use crate::bytes::put;

/// `NLM_F_REQUEST | NLM_F_REPLACE | NLM_F_CREATE`, so that the kernel would also accept the message.
const FLAGS: u16 = 0x501;

/// Appends an FPM frame for `message`, which may have at most a thousand next hops. Returns the netlink message inside
/// it.
pub fn write<'a>(out: &'a mut Vec<u8>, message: &Message) -> &'a [u8] {
    let frame = out.len();
    out.extend([nl::VERSION, nl::NETLINK, 0, 0]);
    let start = out.len();
    out.extend([0; nl::MESSAGE_HEADER]);
    let kind = match message {
        Message::Route {
            prefix,
            protocol,
            via,
        } => {
            route(out, *prefix, *protocol, via);
            nl::RTM_NEWROUTE
        }
        Message::Withdrawal(prefix) => {
            destination(out, *prefix, Protocol(0), 0);
            nl::RTM_DELROUTE
        }
        Message::Object(id, content) => {
            object(out, *id, content.as_ref());
            content
                .as_ref()
                .map_or(nl::RTM_DELNEXTHOP, |_| nl::RTM_NEWNEXTHOP)
        }
    };
    let whole = length_since(out, frame);
    let inner = u32::from(length_since(out, start));
    put(out, frame + 2, whole.to_be_bytes());
    put(out, start, inner.to_ne_bytes());
    put(out, start + 4, kind.to_ne_bytes());
    put(out, start + 6, FLAGS.to_ne_bytes());
    out.get(start..).unwrap_or_default()
}

fn destination(out: &mut Vec<u8>, prefix: IpNet, Protocol(protocol): Protocol, what: u8) {
    let (family, length) = (family(prefix.addr()), prefix.prefix_len());
    out.extend([family, length, 0, 0, nl::RT_TABLE_MAIN, protocol, 0, what]);
    out.extend([0; 4]);
    address(out, nl::RTA_DST, Some(prefix.addr()));
}

fn route(out: &mut Vec<u8>, prefix: IpNet, protocol: Protocol, via: &Via) {
    let what = match via {
        Via::Blackhole => nl::RTN_BLACKHOLE,
        Via::Hops(_) | Via::Object(_) => nl::RTN_UNICAST,
    };
    destination(out, prefix, protocol, what);
    match via {
        Via::Blackhole => {}
        Via::Object(id) => number(out, nl::RTA_NH_ID, *id),
        Via::Hops(hops) => attribute(out, nl::RTA_MULTIPATH, |out| {
            for hop in hops {
                next_hop(out, hop);
            }
        }),
    }
}

fn next_hop(out: &mut Vec<u8>, hop: &Hop) {
    let start = out.len();
    let weight = u8::try_from(hop.weight.saturating_sub(1)).unwrap_or(u8::MAX);
    out.extend([0, 0, 0, weight]);
    out.extend(hop.device.to_ne_bytes());
    address(out, nl::RTA_GATEWAY, hop.gateway);
    let length = length_since(out, start);
    put(out, start, length.to_ne_bytes());
}

fn object(out: &mut Vec<u8>, id: u32, object: Option<&NextHopObject>) {
    out.extend([0; nl::OBJECT_HEADER]);
    number(out, nl::NHA_ID, id);
    match object {
        None => {}
        Some(NextHopObject::Blackhole) => attribute(out, nl::NHA_BLACKHOLE, |_| {}),
        Some(NextHopObject::Hop(hop)) => {
            number(out, nl::NHA_OIF, hop.device);
            address(out, nl::NHA_GATEWAY, hop.gateway);
        }
        Some(NextHopObject::Group(members)) => attribute(out, nl::NHA_GROUP, |out| {
            for (id, weight) in members {
                out.extend(id.to_ne_bytes());
                out.extend(weight.saturating_sub(1).to_le_bytes());
                out.extend([0; 2]);
            }
        }),
    }
}

fn address(out: &mut Vec<u8>, kind: u16, address: Option<IpAddr>) {
    match address {
        None => {}
        Some(IpAddr::V4(ip)) => attribute(out, kind, |out| out.extend(ip.octets())),
        Some(IpAddr::V6(ip)) => attribute(out, kind, |out| out.extend(ip.octets())),
    }
}

fn number(out: &mut Vec<u8>, kind: u16, number: u32) {
    attribute(out, kind, |out| out.extend(number.to_ne_bytes()));
}

/// Appends a netlink attribute. All values used here are multiples of four bytes, so no padding is needed.
fn attribute(out: &mut Vec<u8>, kind: u16, value: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend([0; 2]);
    out.extend(kind.to_ne_bytes());
    value(out);
    let length = length_since(out, start);
    put(out, start, length.to_ne_bytes());
}

fn length_since(out: &[u8], start: usize) -> u16 {
    u16::try_from(out.len() - start).unwrap_or(u16::MAX)
}

const fn family(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => nl::AF_INET,
        IpAddr::V6(_) => nl::AF_INET6,
    }
}
