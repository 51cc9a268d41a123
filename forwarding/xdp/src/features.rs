//! Checks whether a device accepts `XDP_REDIRECT` frames.
//!
//! Most drivers do once a program is attached. A veth silently drops them until its peer is ready,
//! so the generic netlink family `netdev` (Linux 6.3) is queried before redirecting.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, setsockopt, socket,
    sockopt,
};
use nix::sys::time::{TimeVal, TimeValLike};

/// `NETDEV_XDP_ACT_NDO_XMIT`.
const TAKES_REDIRECTED: u64 = 4;

/// `GENL_ID_CTRL`, the family that knows the others.
const CONTROLLER: u16 = 16;
const GET_FAMILY: u8 = 3;
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;
const GET_DEVICE: u8 = 1;
const IFINDEX: u16 = 1;
const XDP_FEATURES: u16 = 3;

const REQUEST: u16 = 1;
const ERROR: u16 = 2;
/// Of a netlink message, and of a generic one behind it.
const HEADERS: usize = 16 + 4;

/// What the kernel says of a device.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Redirects {
    /// It takes redirected frames.
    Taken,
    /// It would throw them away.
    Refused,
    /// The kernel is too old to say.
    Unknown,
}

/// Asks the kernel about the device `ifindex`.
pub fn takes_redirected(ifindex: u32) -> io::Result<Redirects> {
    let kernel = connect()?;
    let family = ask(
        &kernel,
        (CONTROLLER, GET_FAMILY),
        (FAMILY_NAME, b"netdev\0"),
        FAMILY_ID,
    );
    let family = match family {
        Ok(id) => id,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Redirects::Unknown),
        Err(error) => return Err(error),
    };
    let family = u16::try_from(family).map_err(io::Error::other)?;
    let device = (IFINDEX, &ifindex.to_ne_bytes()[..]);
    let features = ask(&kernel, (family, GET_DEVICE), device, XDP_FEATURES)?;
    Ok(if features & TAKES_REDIRECTED == 0 {
        Redirects::Refused
    } else {
        Redirects::Taken
    })
}

fn connect() -> io::Result<OwnedFd> {
    let (family, kind) = (AddressFamily::Netlink, SockType::Raw);
    let generic = SockProtocol::NetlinkGeneric;
    let kernel = socket(family, kind, SockFlag::SOCK_CLOEXEC, generic)?;
    setsockopt(&kernel, sockopt::ReceiveTimeout, &TimeVal::seconds(1))?;
    Ok(kernel)
}

/// Asks one question with one attribute; returns the number that the answer has in `wanted`.
fn ask(
    kernel: &OwnedFd,
    (family, command): (u16, u8),
    (attribute, value): (u16, &[u8]),
    wanted: u16,
) -> io::Result<u64> {
    let question = message(family, command, attribute, value)?;
    send(kernel.as_raw_fd(), &question, MsgFlags::empty())?;
    let mut answer = [0; 8192];
    let length = recv(kernel.as_raw_fd(), &mut answer, MsgFlags::empty())?;
    let answer = answer.get(..length).unwrap_or_default();
    if half(answer, 4) == Some(ERROR) {
        let code = word(answer, 16).unwrap_or_default().cast_signed();
        return Err(io::Error::from_raw_os_error(code.saturating_neg()));
    }
    let attributes = answer.get(HEADERS..).unwrap_or_default();
    number(attributes, wanted).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

fn message(family: u16, command: u8, attribute: u16, value: &[u8]) -> io::Result<Vec<u8>> {
    let padded = value.len().next_multiple_of(4);
    let length = u32::try_from(HEADERS + 4 + padded).map_err(io::Error::other)?;
    let own = u16::try_from(4 + value.len()).map_err(io::Error::other)?;
    let mut bytes = Vec::new();
    bytes.extend(length.to_ne_bytes());
    bytes.extend(family.to_ne_bytes());
    bytes.extend(REQUEST.to_ne_bytes());
    bytes.extend([0; 8]);
    bytes.extend([command, 1, 0, 0]);
    bytes.extend(own.to_ne_bytes());
    bytes.extend(attribute.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(HEADERS + 4 + padded, 0);
    Ok(bytes)
}

/// The attribute `wanted` among `attributes`, of two, four or eight bytes.
fn number(mut attributes: &[u8], wanted: u16) -> Option<u64> {
    loop {
        let length = usize::from(half(attributes, 0)?);
        let value = attributes.get(4..length)?;
        if half(attributes, 2)? & 0x3fff == wanted {
            return match *value {
                [a, b] => Some(u64::from(u16::from_ne_bytes([a, b]))),
                [a, b, c, d] => Some(u64::from(u32::from_ne_bytes([a, b, c, d]))),
                _ => value.first_chunk().map(|value| u64::from_ne_bytes(*value)),
            };
        }
        attributes = attributes.get(length.next_multiple_of(4)..)?;
    }
}

fn half(bytes: &[u8], at: usize) -> Option<u16> {
    let bytes = bytes.get(at..)?.first_chunk()?;
    Some(u16::from_ne_bytes(*bytes))
}

fn word(bytes: &[u8], at: usize) -> Option<u32> {
    let bytes = bytes.get(at..)?.first_chunk()?;
    Some(u32::from_ne_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_attribute_is_found_behind_others_and_a_cut_one_is_none() {
        let attribute = |kind: u16, value: &[u8]| {
            let length = u16::try_from(4 + value.len()).unwrap();
            let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
            bytes.extend(value);
            bytes.resize(bytes.len().next_multiple_of(4), 0);
            bytes
        };
        let first = attribute(IFINDEX, &[1]);
        let second = attribute(XDP_FEATURES, &7_u64.to_ne_bytes());
        let all = [first, second].concat();
        assert_eq!(number(&all, XDP_FEATURES), Some(7));
        assert_eq!(number(&all, 9), None);
        for length in 0..all.len() {
            assert_eq!(number(&all[..length], XDP_FEATURES), None, "{length}");
        }
        assert_eq!(number(&[0; 8], XDP_FEATURES), None, "no endless walk");
    }
}
