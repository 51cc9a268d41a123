//! Encodes FPM frames, so that the lab can emulate zebra.

use std::net::IpAddr;

use ipnet::IpNet;

use super::netlink as nl;
use super::{Hop, Message, NextHopObject, RouteNextHops, RouteProtocol};
use crate::bytes::{append_ip, write_at};

/// `NLM_F_REQUEST | NLM_F_REPLACE | NLM_F_CREATE`, with which the kernel would also accept the message.
const NLMSG_FLAGS: u16 = 0x501;

/// Appends an FPM frame for `message`, which may have at most 1,000 next hops. Returns the netlink message in it.
pub fn write<'a>(out: &'a mut Vec<u8>, message: &Message) -> &'a [u8] {
    let frame = out.len();
    out.extend([nl::FPM_VERSION, nl::FPM_TYPE_NETLINK, 0, 0]);
    let start = out.len();
    out.extend([0; nl::MESSAGE_HEADER_LEN]);
    let kind = match message {
        Message::Route {
            prefix,
            protocol,
            via,
        } => {
            write_route(out, *prefix, *protocol, via);
            nl::RTM_NEWROUTE
        }
        Message::Withdrawal(prefix) => {
            write_route_header(out, *prefix, RouteProtocol(0), 0);
            nl::RTM_DELROUTE
        }
        Message::NextHopUpdate(id, content) => {
            let object = content.as_ref();
            write_next_hop_object(out, *id, object);
            object.map_or(nl::RTM_DELNEXTHOP, |_| nl::RTM_NEWNEXTHOP)
        }
    };
    let whole = length_since(out, frame);
    let inner = u32::from(length_since(out, start));
    write_at(out, frame + 2, whole.to_be_bytes());
    write_at(out, start, inner.to_ne_bytes());
    write_at(out, start + 4, kind.to_ne_bytes());
    write_at(out, start + 6, NLMSG_FLAGS.to_ne_bytes());
    out.get(start..).unwrap_or_default()
}

fn write_route_header(
    out: &mut Vec<u8>,
    prefix: IpNet,
    RouteProtocol(protocol): RouteProtocol,
    what: u8,
) {
    let (family, length) = (address_family(prefix.addr()), prefix.prefix_len());
    out.extend([family, length, 0, 0, nl::RT_TABLE_MAIN, protocol, 0, what]);
    out.extend([0; 4]);
    write_address(out, nl::RTA_DST, Some(prefix.addr()));
}

fn write_route(out: &mut Vec<u8>, prefix: IpNet, protocol: RouteProtocol, via: &RouteNextHops) {
    let what = match via {
        RouteNextHops::Blackhole => nl::RTN_BLACKHOLE,
        RouteNextHops::Hops(_) | RouteNextHops::Object(_) => nl::RTN_UNICAST,
    };
    write_route_header(out, prefix, protocol, what);
    match via {
        RouteNextHops::Blackhole => {}
        RouteNextHops::Object(id) => write_u32(out, nl::RTA_NH_ID, *id),
        RouteNextHops::Hops(hops) => write_attr(out, nl::RTA_MULTIPATH, |out| {
            for hop in hops {
                write_next_hop(out, hop);
            }
        }),
    }
}

fn write_next_hop(out: &mut Vec<u8>, hop: &Hop) {
    let start = out.len();
    let weight = u8::try_from(hop.weight.saturating_sub(1)).unwrap_or(u8::MAX);
    out.extend([0, 0, 0, weight]);
    out.extend(hop.ifindex.to_ne_bytes());
    write_address(out, nl::RTA_GATEWAY, hop.gateway);
    let length = length_since(out, start);
    write_at(out, start, length.to_ne_bytes());
}

fn write_next_hop_object(out: &mut Vec<u8>, id: u32, object: Option<&NextHopObject>) {
    out.extend([0; nl::NHMSG_LEN]);
    write_u32(out, nl::NHA_ID, id);
    match object {
        None => {}
        Some(NextHopObject::Blackhole) => write_attr(out, nl::NHA_BLACKHOLE, |_| {}),
        Some(NextHopObject::Hop(hop)) => {
            write_u32(out, nl::NHA_OIF, hop.ifindex);
            write_address(out, nl::NHA_GATEWAY, hop.gateway);
        }
        Some(NextHopObject::Group(members)) => write_attr(out, nl::NHA_GROUP, |out| {
            for (id, weight) in members {
                out.extend(id.to_ne_bytes());
                out.extend(weight.saturating_sub(1).to_le_bytes());
                out.extend([0; 2]);
            }
        }),
    }
}

fn write_address(out: &mut Vec<u8>, kind: u16, address: Option<IpAddr>) {
    if let Some(ip) = address {
        write_attr(out, kind, |out| append_ip(out, ip));
    }
}

fn write_u32(out: &mut Vec<u8>, kind: u16, number: u32) {
    write_attr(out, kind, |out| out.extend(number.to_ne_bytes()));
}

/// Appends a netlink attribute. All values used here are multiples of four bytes, so no padding is needed.
fn write_attr(out: &mut Vec<u8>, kind: u16, value: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend([0; 2]);
    out.extend(kind.to_ne_bytes());
    value(out);
    let length = length_since(out, start);
    write_at(out, start, length.to_ne_bytes());
}

fn length_since(out: &[u8], start: usize) -> u16 {
    u16::try_from(out.len() - start).unwrap_or(u16::MAX)
}

const fn address_family(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => nl::AF_INET,
        IpAddr::V6(_) => nl::AF_INET6,
    }
}
