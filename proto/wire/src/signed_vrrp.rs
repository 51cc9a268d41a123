//! Signed copies of VRRP advertisements, and signed conflict probes.
//!
//! VRRPv3 has no authentication, and other routers refuse an advertisement with extra bytes. The signed copy is therefore
//! a second VRRP packet for the reserved VRID 0. A network delivers it wherever it delivers the advertisement.
//!
//! ```text
//! address list of the copy:  "tandem" 0 3 │ node 1 │ VRID 1 │ priority 1 │ 0 │ interval 2 │ 0 0 │ signature
//! signature:                 sent 8 │ echo 8 │ HMAC 16
//! ```
//!
//! The HMAC also covers the redundancy group, and the copy's source address or the probe's virtual address.

use std::net::IpAddr;

use types::{ConflictProbe, MacAddr, NodeId, Vrid};

use crate::auth::{Authenticator, HMAC_TAG_LEN, SharedHmacKey};
use crate::packet::{self, Frame, Payload};
use crate::vrrp::{HEADER_LEN, Header};
use crate::{build, probe};

const MAGIC: [u8; 8] = *b"tandem\0\x03";
const STAMPS_LEN: usize = 16;
const SIGNATURE_LEN: usize = STAMPS_LEN + HMAC_TAG_LEN;

/// The times by which a receiver detects a replay, in nanoseconds of Unix time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Stamps {
    /// When the message was sent, on the sender's clock. No two messages have the same value.
    pub sent: u64,
    /// The time of the last message that the sender accepted from the receiver, on the receiver's clock.
    pub echo: u64,
}

/// The content of a signed copy of an advertisement.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SignedAdvert {
    /// The sending node.
    pub node: NodeId,
    /// The source address of the advertisement.
    pub source: IpAddr,
    /// The fields of the advertisement.
    pub header: Header,
    /// The times for replay detection.
    pub stamps: Stamps,
}

/// Signs and verifies the advertisements and conflict probes of one redundancy group.
#[derive(Clone, Debug)]
pub struct Codec(Authenticator);

impl Codec {
    /// Creates the codec of one redundancy group. `key` is the key that also signs heartbeats.
    pub fn new(cluster: &str, group: &str, key: SharedHmacKey) -> Self {
        Self(Authenticator::new(cluster, group, key))
    }

    /// Writes the multicast frame of a signed copy, from the MAC address `src`.
    pub fn write_advert(
        &self,
        out: &mut Vec<u8>,
        src: MacAddr,
        advert: &SignedAdvert,
    ) -> Option<()> {
        let header = advert.header;
        let [high, low] = header.max_advertise_interval_cs.to_be_bytes();
        let (node, vrid) = (advert.node.0, header.vrid.get());
        let fields = [node, vrid, header.priority, 0, high, low, 0, 0];
        let signature = self.sign(advert.source, &fields, advert.stamps);
        let content = [&MAGIC[..], &fields, &signature].concat();
        build::vrrp_message_without_vrid(out, (src, advert.source), &content)
    }

    /// Parses and verifies a signed copy; `None` for any other frame.
    pub fn parse_advert(&self, frame: &[u8]) -> Option<SignedAdvert> {
        let Frame::Ip(packet) = packet::parse(frame).ok()? else {
            return None;
        };
        let message = frame.get(packet.layout.l4_offset..packet.layout.ip_end);
        let message = message.filter(|_| packet.payload == Payload::Vrrp)?;
        let content = message.get(HEADER_LEN..)?.strip_prefix(&MAGIC)?;
        let (fields, signature) = content.split_first_chunk::<8>()?;
        let [node, vrid, priority, _, high, low, _, _] = *fields;
        Some(SignedAdvert {
            node: NodeId(node),
            source: packet.src,
            header: Header {
                vrid: Vrid::new(vrid)?,
                priority,
                max_advertise_interval_cs: u16::from_be_bytes([high, low]),
            },
            stamps: self.verify(packet.src, fields, signature)?,
        })
    }

    /// Writes a signed conflict probe for `address`, from the device's own `mac`.
    pub fn write_probe(
        &self,
        out: &mut Vec<u8>,
        mac: MacAddr,
        (address, content): (IpAddr, ConflictProbe),
        stamps: Stamps,
    ) {
        let signature = self.sign(address, &probe::encode_payload(content), stamps);
        probe::write_with_signature(out, mac, (address, content), &signature);
    }

    /// Parses a conflict probe. It has stamps only if its signature is valid.
    pub fn parse_probe(&self, frame: &[u8]) -> Option<(IpAddr, ConflictProbe, Option<Stamps>)> {
        let (address, content, signature) = probe::parse_with_signature(frame)?;
        let stamps = self.verify(address, &probe::encode_payload(content), signature);
        Some((address, content, stamps))
    }

    /// The start of the text that the HMAC covers. The length of `fields` distinguishes a copy from a probe.
    fn signed_prefix(&self, address: IpAddr, fields: &[u8]) -> Vec<u8> {
        let address = match address {
            IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
            IpAddr::V6(ip) => ip.octets(),
        };
        let group = self.0.cluster_id().to_be_bytes();
        [&MAGIC[..], &group, &address, fields].concat()
    }

    fn sign(&self, address: IpAddr, fields: &[u8], stamps: Stamps) -> Vec<u8> {
        let mut text = self.signed_prefix(address, fields);
        let start = text.len();
        text.extend(stamps.sent.to_be_bytes());
        text.extend(stamps.echo.to_be_bytes());
        self.0.sign(&mut text);
        // Without a key, the HMAC is zero.
        text.resize(start + SIGNATURE_LEN, 0);
        text.split_off(start)
    }

    fn verify(&self, address: IpAddr, fields: &[u8], signature: &[u8]) -> Option<Stamps> {
        let signature = signature.get(..SIGNATURE_LEN)?;
        let mut text = self.signed_prefix(address, fields);
        text.extend_from_slice(signature);
        self.0.verify(&text).ok()?;
        let stamp = |at| crate::bytes::array_at(signature, at).map(u64::from_be_bytes);
        Some(Stamps {
            sent: stamp(0)?,
            echo: stamp(8)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use types::Epoch;

    use super::*;

    const SRC_MAC: MacAddr = MacAddr([2, 0, 0, 0, 0, 1]);

    fn codec(group: &str, key: u8) -> Codec {
        Codec::new("site", group, Some([key; 32]).into())
    }

    fn any_address() -> impl Strategy<Value = IpAddr> {
        let both = ["192.0.2.2", "fe80::2"].map(|text| text.parse::<IpAddr>().unwrap());
        prop::sample::select(both.to_vec())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(112), ..ProptestConfig::default() })]

        #[test]
        fn signed_copy_is_accepted_only_unchanged_and_with_the_key_of_its_group(
            source in any_address(),
            (vrid, priority, interval) in (1_u8.., any::<u8>(), 1_u16..4096),
            (sent, echo) in any::<(u64, u64)>(),
            at in 1_usize..=48,
        ) {
            let header = Header { vrid: Vrid::new(vrid).unwrap(), priority, max_advertise_interval_cs: interval };
            let advert = SignedAdvert { node: NodeId(2), source, header, stamps: Stamps { sent, echo } };
            let mut frame = Vec::new();
            codec("pair", 1).write_advert(&mut frame, SRC_MAC, &advert).unwrap();
            prop_assert_eq!(codec("pair", 1).parse_advert(&frame), Some(advert));
            prop_assert_eq!(codec("pair", 2).parse_advert(&frame), None);
            prop_assert_eq!(codec("west", 1).parse_advert(&frame), None);
            let at = frame.len() - at;
            prop_assert_eq!(codec("pair", 1).parse_advert(&frame[..at]), None);
            frame[at] ^= 4;
            prop_assert_eq!(codec("pair", 1).parse_advert(&frame), None);
        }

        #[test]
        fn probe_has_stamps_only_with_a_valid_signature(
            address in any_address(),
            (links_down, hears_us) in any::<(u8, bool)>(),
            (sent, echo) in any::<(u64, u64)>(),
        ) {
            let content = ConflictProbe { epoch: Epoch(0x702), links_down, hears_us };
            let (stamps, mut frame) = (Stamps { sent, echo }, Vec::new());
            codec("pair", 1).write_probe(&mut frame, SRC_MAC, (address, content), stamps);
            prop_assert_eq!(probe::parse(&frame), Some((address, content)));
            prop_assert_eq!(codec("pair", 1).parse_probe(&frame), Some((address, content, Some(stamps))));
            prop_assert_eq!(codec("pair", 2).parse_probe(&frame), Some((address, content, None)));
            probe::write(&mut frame, SRC_MAC, address, content);
            prop_assert_eq!(codec("pair", 1).parse_probe(&frame), Some((address, content, None)));
        }
    }
}
