//! Builds the benchmark frames, as sent and as expected at the sink.

use std::net::SocketAddrV4;

use types::{MacAddr, Protocol};
use wire::checksum::{Sum, transport_checksum};

/// Length of a 64-byte Ethernet frame without its four bytes of frame check sequence.
pub(crate) const FRAME_BYTES: usize = 60;

/// Length of the payload after the Ethernet, IPv4 and UDP headers.
const PAYLOAD_BYTES: usize = FRAME_BYTES - 14 - 20 - 8;

/// The addresses and TTL of a frame on one link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameHeaders {
    pub(crate) source_mac: MacAddr,
    pub(crate) target_mac: MacAddr,
    pub(crate) source: SocketAddrV4,
    pub(crate) target: SocketAddrV4,
    pub(crate) ttl: u8,
}

/// The session index and sequence number that identify a benchmark frame, carried in its payload.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct FrameId {
    /// The session's index.
    pub(crate) session: u16,
    /// The frame's sequence number within the session.
    pub(crate) sequence: u64,
}

impl FrameId {
    /// Encodes the payload: session, sequence number, and eight bytes derived from both.
    fn to_payload(self) -> [u8; PAYLOAD_BYTES] {
        let mixed =
            (u64::from(self.session) << 48 ^ self.sequence).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut payload = [0; PAYLOAD_BYTES];
        let bytes = [
            self.session.to_be_bytes().as_slice(),
            &self.sequence.to_be_bytes(),
            &mixed.to_be_bytes(),
        ]
        .concat();
        for (to, from) in payload.iter_mut().zip(bytes) {
            *to = from;
        }
        payload
    }

    /// Reads the label from a received frame, without validating the rest of the frame.
    pub(crate) fn from_frame(frame: &[u8]) -> Option<Self> {
        let (_, payload) = frame.split_last_chunk::<PAYLOAD_BYTES>()?;
        let (session, rest) = payload.split_first_chunk()?;
        let sequence = rest.first_chunk()?;
        Some(Self {
            session: u16::from_be_bytes(*session),
            sequence: u64::from_be_bytes(*sequence),
        })
    }
}

/// Builds the frame for `hop` and `label`, with valid checksums.
pub(crate) fn build_frame(hop: &FrameHeaders, label: FrameId) -> [u8; FRAME_BYTES] {
    let (source, target) = (*hop.source.ip(), *hop.target.ip());
    let payload = label.to_payload();
    let length = u16::try_from(PAYLOAD_BYTES + 8).unwrap_or(0);
    let ports = [
        hop.source.port().to_be_bytes(),
        hop.target.port().to_be_bytes(),
    ]
    .concat();
    let message = |checksum: u16| {
        [
            &ports,
            length.to_be_bytes().as_slice(),
            &checksum.to_be_bytes(),
            &payload,
        ]
        .concat()
    };
    let checksum = transport_checksum(source.into(), target.into(), Protocol::UDP, &message(0));
    // A computed checksum of zero is sent as all ones, because zero means no checksum (RFC 768).
    let checksum = checksum.filter(|sum| *sum != 0).unwrap_or(0xffff);
    let header = |checksum: u16| {
        let total = (length + 20).to_be_bytes();
        // Version and header length, no service class; no identification, do not fragment.
        let fixed = [
            &[0x45, 0],
            total.as_slice(),
            &[0, 0, 0x40, 0],
            &[hop.ttl, Protocol::UDP.0],
        ];
        [
            &fixed.concat(),
            checksum.to_be_bytes().as_slice(),
            &source.octets(),
            &target.octets(),
        ]
        .concat()
    };
    let frame = [
        &hop.target_mac.0,
        hop.source_mac.0.as_slice(),
        &[0x08, 0x00],
        &header(Sum::new().add_bytes(&header(0)).checksum()),
        &message(checksum),
    ]
    .concat();
    // Cannot fail: the parts have fixed sizes that add up to the frame length.
    frame.try_into().unwrap_or([0; FRAME_BYTES])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn built_frame_parses_with_valid_checksums_and_its_label() {
        let hop = FrameHeaders {
            source_mac: MacAddr([2, 0, 0, 0, 0, 1]),
            target_mac: MacAddr([2, 0, 0, 0, 0, 2]),
            source: "192.0.2.100:10001".parse().unwrap(),
            target: "203.0.113.10:7".parse().unwrap(),
            ttl: 64,
        };
        let label = FrameId {
            session: 77,
            sequence: 0x0102_0304_0506_0708,
        };

        let frame = build_frame(&hop, label);

        assert_eq!(FrameId::from_frame(&frame), Some(label));
        let parsed = wire::packet::parse(&frame);
        assert!(
            matches!(parsed, Ok(wire::packet::Frame::Ip(_))),
            "{parsed:?}"
        );
        let (header, message) = (&frame[14..34], &frame[34..]);
        assert!(Sum::new().add_bytes(header).is_intact());
        let ends = (*hop.source.ip(), *hop.target.ip());
        let length = u32::try_from(message.len()).unwrap();
        assert!(
            Sum::new()
                .add_pseudo_v4(ends, Protocol::UDP, length)
                .add_bytes(message)
                .is_intact()
        );
    }

    #[test]
    fn udp_checksum_field_is_never_zero() {
        let target = "203.0.113.10:7".parse().unwrap();
        let label = FrameId {
            session: 0,
            sequence: 0,
        };
        // One of the source ports gives a computed checksum of zero.
        for port in 0..=u16::MAX {
            let hop = FrameHeaders {
                source_mac: MacAddr::ZERO,
                target_mac: MacAddr::ZERO,
                source: SocketAddrV4::new("203.0.113.1".parse().unwrap(), port),
                target,
                ttl: 63,
            };
            assert_ne!(build_frame(&hop, label)[40..42], [0, 0], "port {port}");
        }
    }
}
