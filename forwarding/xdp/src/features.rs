//! Netlink queries for a device's XDP features, and the netlink primitives.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, setsockopt, socket,
    sockopt,
};
use nix::sys::time::{TimeVal, TimeValLike};

const NETDEV_XDP_ACT_REDIRECT: u64 = 2;
const NETDEV_XDP_ACT_NDO_XMIT: u64 = 4;

/// The ID of the generic netlink controller, which resolves family names.
const GENL_ID_CTRL: u16 = 16;
const CTRL_CMD_GETFAMILY: u8 = 3;
const CTRL_ATTR_FAMILY_ID: u16 = 1;
const CTRL_ATTR_FAMILY_NAME: u16 = 2;
const NETDEV_CMD_DEV_GET: u8 = 1;
const NETDEV_A_DEV_IFINDEX: u16 = 1;
const NETDEV_A_DEV_XDP_FEATURES: u16 = 3;

pub(crate) const NLM_F_REQUEST: u16 = 1;
const NLMSG_ERROR: u16 = 2;
/// The combined length of the netlink header and the generic netlink header.
const GENL_HEADERS_LEN: usize = 16 + 4;

/// What a driver supports in native XDP.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct XdpFeatures {
    /// Whether an XDP program on the device can redirect frames.
    pub can_redirect: bool,
    /// Whether the device can transmit redirected frames. Many drivers need a program attached for that, and a veth
    /// needs GRO or a program on its peer.
    pub is_redirect_target: bool,
}

/// Queries a device's XDP features through the generic netlink family `netdev`. Fails before Linux 6.3.
pub fn xdp_features(ifindex: u32) -> io::Result<XdpFeatures> {
    let kernel = open_netlink(SockProtocol::NetlinkGeneric)?;
    let command = (GENL_ID_CTRL, CTRL_CMD_GETFAMILY);
    let name = (CTRL_ATTR_FAMILY_NAME, &b"netdev\0"[..]);
    let family = query_attribute(&kernel, command, name, CTRL_ATTR_FAMILY_ID)?;
    let family = u16::try_from(family).map_err(io::Error::other)?;
    let device = (NETDEV_A_DEV_IFINDEX, &ifindex.to_ne_bytes()[..]);
    let command = (family, NETDEV_CMD_DEV_GET);
    let features = query_attribute(&kernel, command, device, NETDEV_A_DEV_XDP_FEATURES)?;
    Ok(XdpFeatures {
        can_redirect: features & NETDEV_XDP_ACT_REDIRECT != 0,
        is_redirect_target: features & NETDEV_XDP_ACT_NDO_XMIT != 0,
    })
}

/// Whether the kernel has the generic netlink family `name`. The query loads the family's module.
pub fn has_netlink_family(name: &std::ffi::CStr) -> bool {
    let command = (GENL_ID_CTRL, CTRL_CMD_GETFAMILY);
    let name = (CTRL_ATTR_FAMILY_NAME, name.to_bytes_with_nul());
    open_netlink(SockProtocol::NetlinkGeneric)
        .is_ok_and(|kernel| query_attribute(&kernel, command, name, CTRL_ATTR_FAMILY_ID).is_ok())
}

pub(crate) fn open_netlink(protocol: SockProtocol) -> io::Result<OwnedFd> {
    let (family, kind) = (AddressFamily::Netlink, SockType::Raw);
    let kernel = socket(family, kind, SockFlag::SOCK_CLOEXEC, protocol)?;
    setsockopt(&kernel, sockopt::ReceiveTimeout, &TimeVal::seconds(1))?;
    Ok(kernel)
}

/// Sends a generic netlink request with one attribute, and returns the reply's integer attribute `wanted`.
fn query_attribute(
    kernel: &OwnedFd,
    (family, command): (u16, u8),
    (attribute, value): (u16, &[u8]),
    wanted: u16,
) -> io::Result<u64> {
    let reply = netlink_request(kernel, &encode_request(family, command, attribute, value)?)?;
    let attributes = reply.get(GENL_HEADERS_LEN..).unwrap_or_default();
    integer_attribute(attributes, wanted).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

pub(crate) fn netlink_request(kernel: &OwnedFd, request: &[u8]) -> io::Result<Vec<u8>> {
    send(kernel.as_raw_fd(), request, MsgFlags::empty())?;
    netlink_reply(kernel)
}

pub(crate) fn netlink_reply(kernel: &OwnedFd) -> io::Result<Vec<u8>> {
    // The kernel fills no datagram of a dump beyond 32 KiB.
    let mut reply = vec![0; 32_768];
    let length = recv(kernel.as_raw_fd(), &mut reply, MsgFlags::empty())?;
    reply.truncate(length);
    if read_u16(&reply, 4) == Some(NLMSG_ERROR) {
        let code = read_u32(&reply, 16).unwrap_or_default().cast_signed();
        // Code 0 acknowledges a request.
        if code != 0 {
            return Err(io::Error::from_raw_os_error(code.saturating_neg()));
        }
    }
    Ok(reply)
}

fn encode_request(family: u16, command: u8, attribute: u16, value: &[u8]) -> io::Result<Vec<u8>> {
    let padded = value.len().next_multiple_of(4);
    let length = u32::try_from(GENL_HEADERS_LEN + 4 + padded).map_err(io::Error::other)?;
    let own = u16::try_from(4 + value.len()).map_err(io::Error::other)?;
    let mut bytes = Vec::new();
    bytes.extend(length.to_ne_bytes());
    bytes.extend(family.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    bytes.extend([0; 8]);
    bytes.extend([command, 1, 0, 0]);
    bytes.extend(own.to_ne_bytes());
    bytes.extend(attribute.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(GENL_HEADERS_LEN + 4 + padded, 0);
    Ok(bytes)
}

/// Reads the attribute `wanted` from `attributes` as an integer of two, four or eight bytes.
fn integer_attribute(attributes: &[u8], wanted: u16) -> Option<u64> {
    let value = find_attribute(attributes, wanted)?;
    match *value {
        [a, b] => Some(u64::from(u16::from_ne_bytes([a, b]))),
        [a, b, c, d] => Some(u64::from(u32::from_ne_bytes([a, b, c, d]))),
        _ => value.first_chunk().map(|value| u64::from_ne_bytes(*value)),
    }
}

pub(crate) fn find_attribute(mut attributes: &[u8], wanted: u16) -> Option<&[u8]> {
    loop {
        let length = usize::from(read_u16(attributes, 0)?);
        let value = attributes.get(4..length)?;
        if read_u16(attributes, 2)? & 0x3fff == wanted {
            return Some(value);
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

pub(crate) fn read_u16(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

pub(crate) fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn netlink_attribute_is_found_after_others_unless_truncated() {
        let attribute = |kind: u16, value: &[u8]| {
            let length = u16::try_from(4 + value.len()).unwrap();
            let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
            bytes.extend(value);
            bytes.resize(bytes.len().next_multiple_of(4), 0);
            bytes
        };
        let first = attribute(NETDEV_A_DEV_IFINDEX, &[1]);
        let second = attribute(NETDEV_A_DEV_XDP_FEATURES, &7_u64.to_ne_bytes());
        let all = [first, second].concat();
        assert_eq!(integer_attribute(&all, NETDEV_A_DEV_XDP_FEATURES), Some(7));
        assert_eq!(integer_attribute(&all, 9), None);
        for length in 0..all.len() {
            assert_eq!(
                integer_attribute(&all[..length], NETDEV_A_DEV_XDP_FEATURES),
                None,
                "{length}"
            );
        }
        assert_eq!(
            integer_attribute(&[0; 8], NETDEV_A_DEV_XDP_FEATURES),
            None,
            "no endless walk"
        );
    }
}
