//! The kernel's offload header (`struct virtio_net_hdr`), which `PACKET_VNET_HDR` puts before each frame in both
//! directions.
//!
//! A veth or a NIC with GRO delivers frames far larger than the MTU, and frames without a complete checksum. The header
//! marks these, so that a large frame can be forwarded whole; the kernel segments it if the egress device requires
//! that. Fields are in host byte order.

use types::{Protocol, TrafficCounts};
use wire::packet::{Frame, parse};

use super::Offload;

/// Flag: the checksum field covers the pseudo-header only.
const NEEDS_CSUM: u8 = 1;
const GSO_NONE: u8 = 0;
const GSO_TCP_V4: u8 = 1;
const GSO_TCP_V6: u8 = 4;
/// The `gso_type` of merged UDP datagrams.
const GSO_UDP_L4: u8 = 5;
const TCP_CHECKSUM_OFFSET: u16 = 16;
const UDP_CHECKSUM_OFFSET: u16 = 6;

/// The kernel's `virtio_net_hdr`, which precedes each frame and describes its pending offloads.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct VnetHeader {
    flags: u8,
    gso_type: u8,
    header_len: u16,
    segment_size: u16,
    checksum_start: u16,
    checksum_offset: u16,
}

/// The segmentation (GSO) parameters of a large frame.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct GsoParameters(VnetHeader);

impl GsoParameters {
    /// The parameters of a TCP frame whose TCP header starts at `checksum_start` and whose data starts at `header_len`.
    pub(super) const fn tcp(
        is_ipv4: bool,
        segment_size: u16,
        checksum_start: u16,
        header_len: u16,
    ) -> Self {
        Self(VnetHeader {
            flags: NEEDS_CSUM,
            gso_type: if is_ipv4 { GSO_TCP_V4 } else { GSO_TCP_V6 },
            header_len,
            segment_size,
            checksum_start,
            checksum_offset: TCP_CHECKSUM_OFFSET,
        })
    }

    /// Payload bytes of each segment but the last.
    #[inline]
    pub const fn segment_payload_bytes(self) -> u16 {
        self.0.segment_size
    }

    /// The number of packets into which the GSO `frame` is segmented on the wire, and their total bytes. Each packet
    /// repeats all headers.
    pub(super) fn wire_counts(self, frame: &[u8]) -> TrafficCounts {
        let start = usize::from(self.0.checksum_start);
        let transport = if self.0.checksum_offset == TCP_CHECKSUM_OFFSET {
            let header = frame.get(start..).and_then(wire::tcp::Header::parse);
            header.map_or(frame.len(), |it| it.header_len)
        } else {
            wire::udp::HEADER_LEN
        };
        let headers = start + transport;
        let data = frame.len().saturating_sub(headers);
        let packets = data
            .div_ceil(usize::from(self.segment_payload_bytes()).max(1))
            .max(1);
        TrafficCounts {
            packets: packets as u64,
            bytes: (frame.len() + (packets - 1) * headers) as u64,
        }
    }

    /// These GSO parameters, with their offsets adjusted for an inserted VLAN tag.
    pub(super) const fn with_vlan_tag(mut self) -> Self {
        const VLAN_TAG_LEN: u16 = 4;
        self.0.checksum_start = self.0.checksum_start.saturating_add(VLAN_TAG_LEN);
        self.0.header_len = self.0.header_len.saturating_add(VLAN_TAG_LEN);
        self
    }

    /// These GSO parameters, with their offsets adjusted for a removed PPPoE header.
    #[must_use]
    #[inline]
    pub const fn without_pppoe_header(mut self) -> Self {
        self.0.checksum_start = self.0.checksum_start.saturating_sub(wire::pppoe::OVERHEAD);
        self.0.header_len = self.0.header_len.saturating_sub(wire::pppoe::OVERHEAD);
        self
    }

    /// The offset of the transport header in the frame, and of the checksum field in that header.
    #[inline]
    pub const fn checksum_offsets(self) -> (usize, usize) {
        let Self(it) = self;
        (it.checksum_start as usize, it.checksum_offset as usize)
    }

    /// The parameters of a TCP/IPv4 GSO frame with segments of `size` bytes and the TCP header at `checksum_start`.
    #[cfg(test)]
    pub(crate) const fn tcp_v4(size: u16, checksum_start: u16, header_len: u16) -> Self {
        Self::tcp(true, size, checksum_start, header_len)
    }
}

impl VnetHeader {
    /// The header's length in bytes.
    pub const LEN: usize = 10;

    /// Decodes a header received from the kernel.
    #[inline]
    pub const fn from_bytes(bytes: [u8; Self::LEN]) -> Self {
        let [flags, gso_type, a, b, c, d, e, f, g, h] = bytes;
        Self {
            flags,
            gso_type,
            header_len: u16::from_ne_bytes([a, b]),
            segment_size: u16::from_ne_bytes([c, d]),
            checksum_start: u16::from_ne_bytes([e, f]),
            checksum_offset: u16::from_ne_bytes([g, h]),
        }
    }

    /// Encodes the header for the kernel.
    #[inline]
    pub const fn to_bytes(self) -> [u8; Self::LEN] {
        let [a, b] = self.header_len.to_ne_bytes();
        let [c, d] = self.segment_size.to_ne_bytes();
        let [e, f] = self.checksum_start.to_ne_bytes();
        let [g, h] = self.checksum_offset.to_ne_bytes();
        [self.flags, self.gso_type, a, b, c, d, e, f, g, h]
    }

    /// Encodes `offload` for the peer node: the same header, but big-endian.
    #[inline]
    pub fn encode_for_peer(offload: Offload) -> [u8; Self::LEN] {
        let header = match offload {
            Offload::None => Self::default(),
            Offload::ChecksumMissing => Self {
                flags: NEEDS_CSUM,
                ..Self::default()
            },
            Offload::Segments(GsoParameters(header)) => header,
        };
        header.byte_swapped().to_bytes()
    }

    /// Decodes a header that the peer encoded with [`VnetHeader::encode_for_peer`].
    #[inline]
    pub const fn decode_from_peer(bytes: [u8; Self::LEN]) -> Self {
        Self::from_bytes(bytes).byte_swapped()
    }

    /// Converts the fields between host and network byte order.
    const fn byte_swapped(self) -> Self {
        Self {
            header_len: self.header_len.to_be(),
            segment_size: self.segment_size.to_be(),
            checksum_start: self.checksum_start.to_be(),
            checksum_offset: self.checksum_offset.to_be(),
            ..self
        }
    }

    /// The pending offload work that this header describes.
    #[inline]
    pub const fn offload(self) -> Offload {
        if self.gso_type != GSO_NONE && self.segment_size != 0 {
            Offload::Segments(GsoParameters(self))
        } else if self.flags & NEEDS_CSUM != 0 {
            Offload::ChecksumMissing
        } else {
            Offload::None
        }
    }

    /// Adds the position of the transport header to the header of a merged `frame`. The kernel omits it if a device
    /// merged the packets and reported their checksums as valid.
    pub(super) fn with_transport_offset(self, frame: &[u8]) -> Self {
        if self.gso_type == GSO_NONE || self.flags & NEEDS_CSUM != 0 {
            return self;
        }
        let (protocol, checksum_offset) = if self.gso_type == GSO_UDP_L4 {
            (Protocol::UDP, UDP_CHECKSUM_OFFSET)
        } else {
            (Protocol::TCP, TCP_CHECKSUM_OFFSET)
        };
        match parse(frame) {
            Ok(Frame::Ip(ip)) if ip.protocol == protocol => Self {
                checksum_start: u16::try_from(ip.layout.l4_offset).unwrap_or_default(),
                checksum_offset,
                ..self
            },
            Ok(_) | Err(_) => self,
        }
    }

    /// Completes a missing checksum inside a tunnel, which the pipeline would not find. Returns the remaining offload
    /// work.
    pub(super) fn finish_inner_checksum(self, frame: &mut [u8]) -> Offload {
        let (offload, start) = (self.offload(), usize::from(self.checksum_start));
        let outer = if frame.get(12..14) == Some(&[0x08, 0]) {
            14 + 20
        } else {
            14 + 40
        };
        if offload != Offload::ChecksumMissing || start <= outer {
            return offload;
        }
        let message = frame.get_mut(start..).unwrap_or_default();
        let checksum = wire::checksum::Sum::new().add_bytes(message).checksum();
        let rest = message.get_mut(usize::from(self.checksum_offset)..);
        let Some(field) = rest.and_then(|it| it.first_chunk_mut()) else {
            return offload;
        };
        *field = if checksum == 0 { 0xffff } else { checksum }.to_be_bytes();
        Offload::None
    }

    /// The header of an outgoing frame. Only GSO frames request any work from the kernel.
    #[inline]
    pub const fn for_transmit(offload: Offload) -> Self {
        match offload {
            Offload::None | Offload::ChecksumMissing => Self::from_bytes([0; Self::LEN]),
            Offload::Segments(GsoParameters(header)) => Self {
                flags: NEEDS_CSUM,
                ..header
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips_and_preserves_the_offload() {
        let plain = VnetHeader::default();
        assert_eq!(VnetHeader::from_bytes(plain.to_bytes()), plain);
        assert_eq!(plain.offload(), Offload::None);

        let partial = VnetHeader {
            flags: NEEDS_CSUM,
            checksum_start: 34,
            checksum_offset: 6,
            ..plain
        };
        assert_eq!(VnetHeader::from_bytes(partial.to_bytes()), partial);
        assert_eq!(partial.offload(), Offload::ChecksumMissing);

        let large = Offload::Segments(GsoParameters::tcp_v4(1448, 34, 66));
        let sent = VnetHeader::for_transmit(large);
        assert_eq!(VnetHeader::from_bytes(sent.to_bytes()).offload(), large);
        for offload in [Offload::None, Offload::ChecksumMissing, large] {
            let bytes = VnetHeader::encode_for_peer(offload);
            assert_eq!(VnetHeader::decode_from_peer(bytes).offload(), offload);
        }
    }

    #[test]
    fn merged_frame_with_valid_checksums_gets_its_transport_offset() {
        let mut frame = vec![0; 14 + 40 + 32 + 2_500];
        frame[12..21].copy_from_slice(&[0x86, 0xdd, 0x60, 0, 0, 0, 0x09, 0xe4, 6]);
        frame[54 + 12] = 0x80;
        let header = VnetHeader {
            flags: 2,
            gso_type: 4,
            segment_size: 1_000,
            ..VnetHeader::default()
        };
        let counts = header
            .with_transport_offset(&frame)
            .offload()
            .wire_counts(&frame);
        assert_eq!((counts.packets, counts.bytes), (3, 3 * 86 + 2_500));
    }

    #[test]
    fn inner_tunnel_checksum_is_completed_and_outer_checksum_stays_pending() {
        let mut frame = [7; 100];
        frame[12..14].copy_from_slice(&[0x08, 0]);
        let header = |checksum_start| VnetHeader {
            flags: NEEDS_CSUM,
            checksum_start,
            checksum_offset: 16,
            ..VnetHeader::default()
        };
        assert_eq!(
            header(34).finish_inner_checksum(&mut frame),
            Offload::ChecksumMissing
        );
        assert_eq!(header(54).finish_inner_checksum(&mut frame), Offload::None);
        let pseudo_header = wire::checksum::Sum::new().add_u16(0x0707);
        assert!(pseudo_header.add_bytes(&frame[54..]).is_intact());
    }
}
