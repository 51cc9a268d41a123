//! Conflict probes, which detect another owner of a virtual address and carry the sender's epoch.
//!
//! Other hosts see an ARP probe (RFC 5227 §2.1.1) or duplicate address detection with a nonce (RFC 4862
//! §5.4.2, RFC 7527 §4). The source is the device's own MAC and no IP address, so neighbour caches and the
//! switches' virtual MAC entries do not change. Both forms are broadcast, because a network that loses
//! advertisements may lose all multicast.
//!
//! The payload is six bytes, in ARP's unused target hardware address or at the end of the nonce:
//!
//! ```text
//!   0      1            2 … 4         5
//!   mark   links down   epoch count   node
//! ```
//!
//! A [signature](crate::signed_vrrp) follows the ARP packet as padding, or the payload in a longer nonce.

use std::net::{IpAddr, Ipv4Addr};

use types::{ConflictProbe, Epoch, MacAddr};

use crate::packet::{self, Frame, Payload};
use crate::{arp, build, ndp};

/// The two possible first payload bytes of a conflict probe. The one at index 1 is sent if the sender has received a
/// probe from the other node, otherwise the one at index 0.
///
/// ARP carries the payload in a MAC address field, so both are valid first bytes of a locally administered unicast MAC
/// address.
const CONFLICT_PROBE_FIRST_BYTES: [u8; 2] = [0x72, 0x76];
/// The nonce prefix that distinguishes a conflict probe from a host's duplicate address probe, which has a random nonce
/// and must be answered.
const NONCE_PREFIX: [u8; 8] = *b"tandem\0\x01";
/// The offset of the nonce: the fixed part of a neighbour solicitation, plus the option's type and length.
const NONCE_OFFSET: usize = 24 + 2;
/// The length of an untagged ARP frame without padding.
const ARP_FRAME_LEN: usize = 14 + 28;

/// Writes into `out` a conflict probe for `address`, sent from the device's own `mac`.
pub fn write(out: &mut Vec<u8>, mac: MacAddr, address: IpAddr, probe: ConflictProbe) {
    write_with_signature(out, mac, (address, probe), &[]);
}

pub(crate) fn encode_payload(probe: ConflictProbe) -> [u8; 6] {
    let [one_way, two_way] = CONFLICT_PROBE_FIRST_BYTES;
    let mark = if probe.hears_us { two_way } else { one_way };
    let [.., high, middle, low, node] = ConflictProbe::truncate_epoch(probe.epoch).0.to_be_bytes();
    [mark, probe.links_down, high, middle, low, node]
}

/// Writes a conflict probe and its `signature`, whose length must be a multiple of eight.
pub(crate) fn write_with_signature(
    out: &mut Vec<u8>,
    mac: MacAddr,
    (address, probe): (IpAddr, ConflictProbe),
    signature: &[u8],
) {
    let payload = encode_payload(probe);
    match address {
        IpAddr::V4(ip) => {
            let target = arp::HostAddresses {
                mac: MacAddr(payload),
                ip,
            };
            build::arp_probe(out, mac, target);
            out.extend_from_slice(signature);
        }
        IpAddr::V6(ip) => {
            let nonce = [&NONCE_PREFIX[..], &payload, signature].concat();
            build::duplicate_address_probe(out, mac, ip, &nonce);
        }
    }
}

/// Parses a conflict probe into the probed address and its content; `None` for any other frame.
pub fn parse(frame: &[u8]) -> Option<(IpAddr, ConflictProbe)> {
    parse_with_signature(frame).map(|(address, probe, _)| (address, probe))
}

/// Parses a conflict probe, and also returns the bytes that follow it.
pub(crate) fn parse_with_signature(frame: &[u8]) -> Option<(IpAddr, ConflictProbe, &[u8])> {
    let (address, payload, rest) = match packet::parse(frame).ok()? {
        Frame::Arp(packet) => {
            let asks = packet.operation == arp::Operation::Request;
            let padding = frame.get(ARP_FRAME_LEN..)?;
            (asks && packet.sender.ip == Ipv4Addr::UNSPECIFIED).then_some((
                packet.target.ip.into(),
                packet.target.mac.0,
                padding,
            ))?
        }
        Frame::Ip(packet) => {
            let Payload::Ndp(ndp::Message::NeighborSolicitation { target, .. }) = packet.payload
            else {
                return None;
            };
            let message = frame.get(packet.layout.l4_offset..packet.layout.ip_end)?;
            let (before, nonce) = message.split_at_checked(NONCE_OFFSET)?;
            let units = u8::try_from((2 + nonce.len()) / 8).ok()?;
            let is_probe =
                packet.src.is_unspecified() && before.ends_with(&[ndp::OPTION_NONCE, units]);
            let payload = nonce.strip_prefix(&NONCE_PREFIX).filter(|_| is_probe)?;
            let (payload, rest) = payload.split_first_chunk()?;
            (target.into(), *payload, rest)
        }
    };
    let [mark, links_down, high, middle, low, node] = payload;
    let probe = ConflictProbe {
        epoch: Epoch(u32::from_be_bytes([high, middle, low, node]).into()),
        links_down,
        hears_us: CONFLICT_PROBE_FIRST_BYTES
            .iter()
            .position(|known| *known == mark)?
            == 1,
    };
    probe.sender().and(Some((address, probe, rest)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::presence;

    const DEVICE_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);

    fn any_address() -> impl Strategy<Value = IpAddr> {
        let both = ["192.0.2.1", "2001:db8::1"].map(|text| text.parse::<IpAddr>().unwrap());
        prop::sample::select(both.to_vec())
    }

    proptest! {
        #[test]
        fn conflict_probe_round_trips_and_truncated_frames_are_rejected(
            address in any_address(),
            (count, node) in (0_u64..1 << 25, 1_u64..256),
            (links_down, hears_us) in any::<(u8, bool)>(),
        ) {
            let epoch = Epoch((count << 8) | node);
            let probe = ConflictProbe { epoch, links_down, hears_us };
            let mut frame = Vec::new();
            write(&mut frame, DEVICE_MAC, address, probe);
            prop_assert!(frame.starts_with(&MacAddr::BROADCAST.0));
            let reported = ConflictProbe { epoch: ConflictProbe::truncate_epoch(epoch), ..probe };
            prop_assert_eq!(parse(&frame), Some((address, reported)));
            for length in 0..frame.len() {
                prop_assert_eq!(parse(&frame[..length]), None);
            }
        }

        #[test]
        fn ordinary_address_probes_are_not_parsed_as_conflict_probes(address in any_address(), nonce in any::<[u8; 6]>()) {
            let mut frame = Vec::new();
            match address {
                IpAddr::V4(_) => {
                    let nobody = Ipv4Addr::UNSPECIFIED.into();
                    presence::write_arp_or_ndp_request(&mut frame, (DEVICE_MAC, nobody), (None, address)).unwrap();
                }
                IpAddr::V6(ip) => build::duplicate_address_probe(&mut frame, DEVICE_MAC, ip, &nonce),
            }
            prop_assert!(packet::parse(&frame).is_ok());
            prop_assert_eq!(parse(&frame), None);
        }
    }
}
