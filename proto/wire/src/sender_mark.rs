//! Marks ARP and Neighbor Discovery frames with the device that sends them.
//!
//! Some switches return a frame to its sender, and another router may use the same virtual MAC address. The mark tells the
//! two apart. ARP has the device's MAC address at the start of its padding, and Neighbor Discovery has the low 20 bits of that
//! address as its flow label. Receivers ignore both fields, and no checksum covers them.

use types::MacAddr;

use crate::ethernet::{self, EtherType};
use crate::packet::{self, Frame, Payload};
use crate::{arp, ndp};

const ARP_PADDING_OFFSET: usize = ethernet::HEADER_LEN + arp::PACKET_LEN;
const MIN_FRAME_LEN: usize = 60;
const FLOW_LABEL_MASK: u32 = 0xf_ffff;

/// Whether the untagged `frame` can claim an address: it is ARP, or a neighbour solicitation or advertisement.
pub fn applies_to(frame: &[u8]) -> bool {
    packet::parse(frame).is_ok_and(|parsed| match parsed {
        Frame::Arp(_) => true,
        Frame::Ip(ip) => matches!(
            ip.payload,
            Payload::Ndp(
                ndp::Message::NeighborSolicitation { .. }
                    | ndp::Message::NeighborAdvertisement { .. }
            )
        ),
    })
}

/// Marks `frame` as sent by `device`, if a mark [applies](applies_to).
pub fn write(frame: &mut Vec<u8>, device: MacAddr) {
    if !applies_to(frame) {
        return;
    }
    if is_arp(frame) {
        frame.truncate(ARP_PADDING_OFFSET);
        frame.extend(device.0);
        frame.resize(MIN_FRAME_LEN, 0);
    } else if let Some(word) = frame
        .get_mut(ethernet::HEADER_LEN..)
        .and_then(<[u8]>::first_chunk_mut)
    {
        *word = (u32::from_be_bytes(*word) & !FLOW_LABEL_MASK | flow_label(device)).to_be_bytes();
    }
}

/// Whether `frame`, to which a mark [applies](applies_to), has that of `device`.
pub fn is_from(frame: &[u8], device: MacAddr) -> bool {
    let rest = |offset| frame.get(offset..).unwrap_or_default();
    if is_arp(frame) {
        return rest(ARP_PADDING_OFFSET).starts_with(&device.0);
    }
    let word = rest(ethernet::HEADER_LEN).first_chunk();
    word.is_some_and(|it| u32::from_be_bytes(*it) & FLOW_LABEL_MASK == flow_label(device))
}

fn is_arp(frame: &[u8]) -> bool {
    ethernet::Header::parse(frame).is_some_and(|(it, _)| it.ether_type == EtherType::ARP)
}

/// Never 0, which other routers send.
fn flow_label(device: MacAddr) -> u32 {
    let [_, _, tail @ ..] = device.0;
    (u32::from_be_bytes(tail) & FLOW_LABEL_MASK).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::build;

    #[test]
    fn mark_names_its_device_and_leaves_the_message_valid() {
        let mac = MacAddr([0, 0, 0x5e, 0, 1, 10]);
        let [own, other] = [0, 2].map(|it| MacAddr([2, 0, 0, 0, 0, it]));
        let (mut for_ipv4, mut for_ipv6) = (Vec::new(), Vec::new());
        let ip = [192, 0, 2, 1].into();
        build::gratuitous_arp(&mut for_ipv4, arp::HostAddresses { mac, ip });
        let ip = mac.link_local();
        build::unsolicited_na(&mut for_ipv6, ndp::HostAddresses { mac, ip });
        for mut frame in [for_ipv4, for_ipv6] {
            assert!(!is_from(&frame, own));
            write(&mut frame, own);
            assert!(applies_to(&frame) && is_from(&frame, own) && !is_from(&frame, other));
        }
    }
}
