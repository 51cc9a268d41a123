//! Netlink constants (`rtnetlink.h`, `nexthop.h`) and attribute framing.

use super::FpmError;
use crate::bytes::array_at;

pub(super) const FPM_VERSION: u8 = 1;
pub(super) const FPM_TYPE_NETLINK: u8 = 1;
pub(super) const FRAME_HEADER_LEN: usize = 4;
pub(super) const MESSAGE_HEADER_LEN: usize = 16;
pub(super) const ROUTE_HEADER_LEN: usize = 12;
pub(super) const NHMSG_LEN: usize = 8;
pub(super) const RTNEXTHOP_LEN: usize = 8;
pub(super) const ATTR_HEADER_LEN: usize = 4;

pub(super) const RTM_NEWROUTE: u16 = 24;
pub(super) const RTM_DELROUTE: u16 = 25;
pub(super) const RTM_NEWNEXTHOP: u16 = 104;
pub(super) const RTM_DELNEXTHOP: u16 = 105;

pub(super) const AF_INET: u8 = 2;
pub(super) const AF_INET6: u8 = 10;
pub(super) const RT_TABLE_MAIN: u8 = 254;
pub(super) const RTN_UNICAST: u8 = 1;
pub(super) const RTN_BLACKHOLE: u8 = 6;
pub(super) const RTN_PROHIBIT: u8 = 8;

pub(super) const RTA_DST: u16 = 1;
pub(super) const RTA_OIF: u16 = 4;
pub(super) const RTA_GATEWAY: u16 = 5;
pub(super) const RTA_MULTIPATH: u16 = 9;
pub(super) const RTA_TABLE: u16 = 15;
pub(super) const RTA_VIA: u16 = 18;
pub(super) const RTA_NEWDST: u16 = 19;
pub(super) const RTA_ENCAP: u16 = 22;
pub(super) const RTA_NH_ID: u16 = 30;

pub(super) const NHA_ID: u16 = 1;
pub(super) const NHA_GROUP: u16 = 2;
pub(super) const NHA_BLACKHOLE: u16 = 4;
pub(super) const NHA_OIF: u16 = 5;
pub(super) const NHA_GATEWAY: u16 = 6;
pub(super) const NHA_ENCAP: u16 = 8;

/// Masks out the flag bits of an attribute's type.
const ATTRIBUTE_TYPE_MASK: u16 = 0x3fff;

pub(super) fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    array_at(bytes, at).map(u16::from_ne_bytes)
}

pub(super) fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    array_at(bytes, at).map(u32::from_ne_bytes)
}

/// Removes an element of `length` bytes and its padding from the front of `rest`. Returns its header and its payload.
pub(super) fn take_header_and_payload<'a, const HEADER: usize>(
    rest: &mut &'a [u8],
    length: Option<usize>,
    what: &'static str,
) -> Result<(&'a [u8; HEADER], &'a [u8]), FpmError> {
    let whole = length.and_then(|length| rest.get(..length));
    let whole = whole.ok_or(FpmError::Length(what))?;
    *rest = rest.get(whole.len().next_multiple_of(4)..).unwrap_or(&[]);
    whole.split_first_chunk().ok_or(FpmError::Length(what))
}

/// The netlink attributes of one message or next hop, indexed by type. If a type repeats, the last value is kept.
pub(super) struct Attributes<'a>([Option<&'a [u8]>; RTA_NH_ID as usize + 1]);

impl<'a> Attributes<'a> {
    pub(super) fn read(mut rest: &'a [u8]) -> Result<Self, FpmError> {
        let mut all = Self([None; _]);
        while !rest.is_empty() {
            let length = u16_at(rest, 0).map(usize::from);
            let (&[_, _, a, b], value) =
                take_header_and_payload::<ATTR_HEADER_LEN>(&mut rest, length, "an attribute")?;
            let kind = u16::from_ne_bytes([a, b]) & ATTRIBUTE_TYPE_MASK;
            if let Some(known) = all.0.get_mut(usize::from(kind)) {
                *known = Some(value);
            }
        }
        Ok(all)
    }

    pub(super) fn get(&self, kind: u16) -> Option<&'a [u8]> {
        *self.0.get(usize::from(kind))?
    }

    pub(super) fn get_u32(&self, kind: u16) -> Result<Option<u32>, FpmError> {
        let number = |value: &[u8]| value.try_into().map(u32::from_ne_bytes);
        let read = self.get(kind).map(number).transpose();
        read.map_err(|_| FpmError::Length("a number"))
    }
}
