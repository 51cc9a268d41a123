//! Decodes FPM frames, skipping everything but unicast routes of the main table.

use std::net::IpAddr;

use ipnet::IpNet;

use super::netlink::{self as nl, Attributes, take_header_and_payload, u16_at, u32_at};
use super::{FpmError, Hop, Message, NextHopObject, RouteNextHops, RouteProtocol};
use crate::bytes::parse_ip;

/// Decodes the FPM frame at the start of `bytes` into `messages`, and returns its length; `None` if it is incomplete.
///
/// A frame is atomic: a malformed one appends nothing, and a withdrawal directly followed by a route for the same
/// prefix yields only the route.
pub fn read(bytes: &[u8], messages: &mut Vec<Message>) -> Result<Option<usize>, FpmError> {
    let Some(&[version, encoding, high, low]) = bytes.first_chunk() else {
        return Ok(None);
    };
    let length = usize::from(u16::from_be_bytes([high, low]));
    if version != nl::FPM_VERSION {
        return Err(FpmError::Version(version));
    } else if encoding != nl::FPM_TYPE_NETLINK {
        return Err(FpmError::Encoding(encoding));
    } else if length < nl::FRAME_HEADER_LEN {
        return Err(FpmError::Length("a frame"));
    }
    let Some(content) = bytes.get(nl::FRAME_HEADER_LEN..length) else {
        return Ok(None);
    };
    let before = messages.len();
    read_messages(content, messages).inspect_err(|_| messages.truncate(before))?;
    Ok(Some(length))
}

fn read_messages(mut rest: &[u8], messages: &mut Vec<Message>) -> Result<(), FpmError> {
    let before = messages.len();
    while !rest.is_empty() {
        let length = u32_at(rest, 0).map(|length| length as usize);
        let (header, body) =
            take_header_and_payload::<{ nl::MESSAGE_HEADER_LEN }>(&mut rest, length, "a message")?;
        let message = match u16_at(header, 4) {
            Some(kind @ (nl::RTM_NEWROUTE | nl::RTM_DELROUTE)) => read_route(kind, body)?,
            Some(kind @ (nl::RTM_NEWNEXTHOP | nl::RTM_DELNEXTHOP)) => {
                Some(read_next_hop_object(kind, body)?)
            }
            Some(_) | None => None,
        };
        if let Some(Message::Route { prefix, .. }) = &message
            && messages.len() > before
        {
            messages.pop_if(|last| *last == Message::Withdrawal(*prefix));
        }
        messages.extend(message);
    }
    Ok(())
}

fn read_route(kind: u16, body: &[u8]) -> Result<Option<Message>, FpmError> {
    let parts = body.split_first_chunk::<{ nl::ROUTE_HEADER_LEN }>();
    let (header, rest) = parts.ok_or(FpmError::Length("a route"))?;
    let [family, length, src_len, _, table, protocol, _, what, ..] = *header;
    let attributes = Attributes::read(rest)?;
    let table = attributes.get_u32(nl::RTA_TABLE)?.unwrap_or(table.into());
    // Zebra's older `fpm` module numbers the main table 0.
    let is_main = [0, u32::from(nl::RT_TABLE_MAIN)].contains(&table);
    let unspecified = match family {
        nl::AF_INET if is_main && src_len == 0 => IpAddr::from([0; 4]),
        nl::AF_INET6 if is_main && src_len == 0 => IpAddr::from([0_u8; 16]),
        _ => return Ok(None),
    };
    let destination = read_address(attributes.get(nl::RTA_DST))?;
    let prefix = destination
        .or((length == 0).then_some(unspecified))
        .filter(|destination| destination.is_ipv4() == unspecified.is_ipv4())
        .and_then(|destination| IpNet::new(destination, length).ok())
        .ok_or(FpmError::Field("a route's prefix"))?
        .trunc();
    let via = match (kind, what, attributes.get_u32(nl::RTA_NH_ID)?) {
        (nl::RTM_DELROUTE, ..) => return Ok(Some(Message::Withdrawal(prefix))),
        (_, nl::RTN_BLACKHOLE..=nl::RTN_PROHIBIT, _) => RouteNextHops::Blackhole,
        (_, nl::RTN_UNICAST, Some(id)) => RouteNextHops::Object(id),
        (_, nl::RTN_UNICAST, None) => RouteNextHops::Hops(read_hops(&attributes)?),
        _ => return Ok(None),
    };
    Ok(Some(Message::Route {
        prefix,
        protocol: RouteProtocol(protocol),
        via,
    }))
}

fn read_hops(attributes: &Attributes<'_>) -> Result<Vec<Hop>, FpmError> {
    let Some(mut rest) = attributes.get(nl::RTA_MULTIPATH) else {
        let device = attributes.get_u32(nl::RTA_OIF)?.unwrap_or_default();
        return Ok(Vec::from_iter(read_hop(attributes, device, 1)?));
    };
    let mut hops = Vec::new();
    while !rest.is_empty() {
        let length = u16_at(rest, 0).map(usize::from);
        let (header, more) =
            take_header_and_payload::<{ nl::RTNEXTHOP_LEN }>(&mut rest, length, "a next hop")?;
        let [_, _, _, weight, device @ ..] = *header;
        let (device, weight) = (u32::from_ne_bytes(device), u16::from(weight) + 1);
        hops.extend(read_hop(&Attributes::read(more)?, device, weight)?);
    }
    Ok(hops)
}

fn read_hop(
    attributes: &Attributes<'_>,
    ifindex: u32,
    weight: u16,
) -> Result<Option<Hop>, FpmError> {
    // In `RTA_VIA`, the address follows a two-byte address family.
    let other_family = attributes.get(nl::RTA_VIA);
    let other_family = other_family.map(|via| via.get(2..).unwrap_or_default());
    let gateway = read_address(attributes.get(nl::RTA_GATEWAY).or(other_family))?;
    let lacks = |kind| attributes.get(kind).is_none();
    let is_plain = lacks(nl::RTA_ENCAP) && lacks(nl::RTA_NEWDST);
    Ok(is_plain.then_some(Hop {
        ifindex,
        gateway,
        weight,
    }))
}

fn read_next_hop_object(kind: u16, body: &[u8]) -> Result<Message, FpmError> {
    let rest = body.get(nl::NHMSG_LEN..);
    let attributes = Attributes::read(rest.ok_or(FpmError::Length("a next-hop object"))?)?;
    let id = attributes.get_u32(nl::NHA_ID)?;
    let id = id.ok_or(FpmError::Field("a next-hop object's number"))?;
    let object = if kind == nl::RTM_DELNEXTHOP || attributes.get(nl::NHA_ENCAP).is_some() {
        None
    } else if let Some(members) = attributes.get(nl::NHA_GROUP) {
        let (members, []) = members.as_chunks() else {
            return Err(FpmError::Length("a group"));
        };
        let member = |&[a, b, c, d, low, high, _, _]: &[u8; 8]| {
            let weight = u16::from_le_bytes([low, high]).saturating_add(1);
            (u32::from_ne_bytes([a, b, c, d]), weight)
        };
        Some(NextHopObject::Group(members.iter().map(member).collect()))
    } else if attributes.get(nl::NHA_BLACKHOLE).is_some() {
        Some(NextHopObject::Blackhole)
    } else {
        Some(NextHopObject::Hop(Hop {
            ifindex: attributes.get_u32(nl::NHA_OIF)?.unwrap_or_default(),
            gateway: read_address(attributes.get(nl::NHA_GATEWAY))?,
            weight: 1,
        }))
    };
    Ok(Message::NextHopUpdate(id, object))
}

fn read_address(value: Option<&[u8]>) -> Result<Option<IpAddr>, FpmError> {
    let read = |value| parse_ip(value).ok_or(FpmError::Length("an address"));
    value.map(read).transpose()
}
