//! IGMP and MLD.
//!
//! Reports for the router's own groups use IGMP version 2 (RFC 2236) and MLD version 1 (RFC 2710), which queriers of the later versions must accept too.

mod message;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use types::{MacAddr, Protocol};

use crate::checksum::Sum;
use crate::ethernet::{self, EtherType};
use crate::{IpPacket, ipv6};

pub use message::{
    GroupRecord, Message, MessageBuilder, Query, ROBUSTNESS_VARIABLE, RecordKind, is_igmp_or_mld,
};

const IGMP_QUERY: u8 = 0x11;
const IGMP_REPORT: u8 = 0x16;
const MLD_QUERY: u8 = 130;
const MLD_REPORT: u8 = 131;
const HOP_BY_HOP: Protocol = Protocol(0);

/// Whether `packet`, parsed from `frame`, is an IGMP or MLD query of any version.
#[must_use]
pub fn is_query(frame: &[u8], packet: &IpPacket) -> bool {
    let kind = (packet.protocol, packet.l4(frame).first());
    packet.ttl == 1
        && matches!(
            kind,
            (Protocol::IGMP, Some(&IGMP_QUERY)) | (Protocol::ICMPV6, Some(&MLD_QUERY))
        )
}

/// Writes an IGMP report for `group`. `source` may be 0.0.0.0 (RFC 4541 §2.1.1).
pub fn igmp_report(out: &mut Vec<u8>, mac: MacAddr, source: Ipv4Addr, group: Ipv4Addr) {
    let ends = (source.into(), group.into());
    write_frame(out, mac, ends, [IGMP_REPORT, 0], &group.octets());
}

/// Writes an MLD report for `group`, from the link-local address of `mac`.
pub fn mld_report(out: &mut Vec<u8>, mac: MacAddr, group: Ipv6Addr) {
    let body = [[0; 4].as_slice(), &group.octets()].concat();
    let ends = (mac.link_local().into(), group.into());
    write_frame(out, mac, ends, [MLD_REPORT, 0], &body);
}

/// Writes an IGMP or MLD frame with a TTL of 1 and the Router Alert option. The checksum is inserted between `head` and
/// `body`.
fn write_frame(
    out: &mut Vec<u8>,
    mac: MacAddr,
    ends: (IpAddr, IpAddr),
    head: [u8; 2],
    body: &[u8],
) {
    const ROUTER_ALERT_V4: [u8; 4] = [0x94, 4, 0, 0];
    const ROUTER_ALERT_V6: [u8; 8] = [Protocol::ICMPV6.0, 0, 5, 2, 0, 0, 1, 0];
    let length = u16::try_from(4 + body.len()).unwrap_or(u16::MAX);
    out.clear();
    let link_header = |dst, ether_type| ethernet::Header {
        dst,
        src: mac,
        ether_type,
    };
    let pseudo = match ends {
        (IpAddr::V4(src), IpAddr::V4(dst)) => {
            link_header(MacAddr::multicast_v4(dst), EtherType::IPV4).write(out);
            // Six header words, DF, TTL 1.
            let [high, low] = length.saturating_add(24).to_be_bytes();
            let header = [0x46, 0xc0, high, low, 0, 0, 0x40, 0, 1, Protocol::IGMP.0];
            let rest = [src.octets(), dst.octets(), ROUTER_ALERT_V4];
            append_with_checksum_between(out, Sum::new(), &header, rest.as_flattened());
            Sum::new()
        }
        (IpAddr::V6(src), IpAddr::V6(dst)) => {
            link_header(MacAddr::multicast_v6(dst), EtherType::IPV6).write(out);
            ipv6::OutgoingHeader {
                traffic_class: 0,
                hop_limit: 1,
                protocol: HOP_BY_HOP,
                src,
                dst,
            }
            .write(length.saturating_add(8), out);
            out.extend_from_slice(&ROUTER_ALERT_V6);
            Sum::new().add_pseudo_v6((src, dst), Protocol::ICMPV6, length.into())
        }
        _ => return,
    };
    append_with_checksum_between(out, pseudo, &head, body);
}

fn append_with_checksum_between(out: &mut Vec<u8>, start: Sum, before: &[u8], after: &[u8]) {
    let checksum = start.add_bytes(before).add_bytes(after).checksum();
    out.extend_from_slice(before);
    out.extend(checksum.to_be_bytes());
    out.extend_from_slice(after);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packet::{Frame, parse};

    #[test]
    fn igmp_report_has_valid_checksums_and_is_not_a_query() {
        let mut frame = Vec::new();
        igmp_report(
            &mut frame,
            MacAddr([2; 6]),
            Ipv4Addr::UNSPECIFIED,
            crate::vrrp::GROUP_V4,
        );
        let Ok(Frame::Ip(packet)) = parse(&frame) else {
            panic!("{frame:02x?}");
        };
        assert_eq!(packet.l4(&frame), [0x16, 0, 0x09, 0xed, 224, 0, 0, 18]);
        assert!(!is_query(&frame, &packet));
        frame[packet.layout.l4_offset] = IGMP_QUERY;
        assert!(is_query(&frame, &packet));
    }
}
