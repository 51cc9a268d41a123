//! Helpers for frames with pending checksum offload.

use std::net::IpAddr;

use types::Protocol;
use wire::checksum::Sum;
use wire::packet::{Frame, parse};

/// Sets a TCP or UDP frame's checksum to the pseudo-header sum, as a sender with checksum offload does.
pub(crate) fn set_partial_checksum(frame: &mut [u8]) {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return;
    };
    let place = match ip.protocol {
        Protocol::TCP => 16,
        Protocol::UDP => 6,
        _ => return,
    };
    let (l3, l4) = (ip.layout.l3, ip.layout.l4_offset);
    let length = u32::try_from(ip.ip_len() - (l4 - l3)).unwrap();
    let sum = match (ip.src, ip.dst) {
        (IpAddr::V4(src), IpAddr::V4(dst)) => {
            Sum::new().add_pseudo_v4((src, dst), ip.protocol, length)
        }
        (IpAddr::V6(src), IpAddr::V6(dst)) => {
            Sum::new().add_pseudo_v6((src, dst), ip.protocol, length)
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return,
    };
    if let Some(field) = frame.get_mut(l4 + place..l4 + place + 2) {
        field.copy_from_slice(&sum.fold().to_be_bytes());
    }
}

/// Whether the frame has a partial checksum: the pseudo-header sum, unless that is also the valid checksum (1 case in
/// 65,536).
pub(crate) fn has_partial_checksum(frame: &[u8]) -> bool {
    let Ok(Frame::Ip(ip)) = parse(frame) else {
        return false;
    };
    let adds_up =
        wire::checksum::transport_checksum(ip.src, ip.dst, ip.protocol, ip.l4(frame)) == Some(0);
    resembles_partial_checksum(frame) && !adds_up
}

/// Whether the frame's checksum field equals the pseudo-header sum.
pub(crate) fn resembles_partial_checksum(frame: &[u8]) -> bool {
    let mut left = frame.to_vec();
    set_partial_checksum(&mut left);
    let is_transport = matches!(parse(frame), Ok(Frame::Ip(ip)) if matches!(ip.protocol, Protocol::TCP | Protocol::UDP));
    is_transport && left == frame
}
