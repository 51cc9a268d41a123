//! Prepares outgoing GSO frames. The kernel segments them and expects the pseudo-header sum in the
//! checksum field.

use std::net::IpAddr;

use types::DropReason;
use wire::IpPacket;
use wire::checksum::Sum;

use crate::port::GsoParameters;

/// Overwrites the transport checksum field with the pseudo-header sum for the outgoing `addresses` (source,
/// destination).
#[inline]
pub fn write_pseudo_header_checksum(
    frame: &mut [u8],
    packet: &IpPacket,
    addresses: (IpAddr, IpAddr),
    segments: GsoParameters,
) -> Result<(), DropReason> {
    let length = packet.layout.ip_end.saturating_sub(packet.layout.l4_offset);
    let length = u32::try_from(length).map_err(|_| DropReason::Malformed)?;
    let sum = match addresses {
        (IpAddr::V4(src), IpAddr::V4(dst)) => {
            Sum::new().add_pseudo_v4((src, dst), packet.protocol, length)
        }
        (IpAddr::V6(src), IpAddr::V6(dst)) => {
            Sum::new().add_pseudo_v6((src, dst), packet.protocol, length)
        }
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => {
            return Err(DropReason::Malformed);
        }
    };
    // The kernel's offload header gives the position of the field.
    let (start, offset) = segments.checksum_offsets();
    let rest = frame.get_mut(start + offset..).unwrap_or_default();
    let field = rest.first_chunk_mut::<2>().ok_or(DropReason::Malformed)?;
    *field = sum.fold().to_be_bytes();
    Ok(())
}

#[cfg(test)]
mod tests {
    use wire::packet::{Frame, parse};

    use super::*;
    use crate::port::{Offload, VnetHeader};

    /// A TCP segment without data from 192.0.2.9, with an arbitrary checksum.
    const TCP_FRAME: [u8; 54] = [
        0, 0, 0x5e, 0, 1, 10, 2, 0, 0, 0, 1, 9, 8, 0, // Ethernet
        0x45, 0, 0, 40, 0, 0, 0x40, 0, 64, 6, 0x4e, 0x8a, 192, 0, 2, 9, 198, 51, 100,
        9, // IPv4
        0x9c, 0x40, 1, 0xbb, 0, 0, 0, 1, 0, 0, 0, 0, 0x50, 0x10, 0, 0, 0xee, 0xee, 0,
        0, // TCP
    ];

    #[test]
    fn checksum_field_holds_the_outgoing_pseudo_header_sum() {
        let mut frame = TCP_FRAME;
        let Ok(Frame::Ip(packet)) = parse(&frame) else {
            panic!("{:?}", parse(&frame));
        };
        let [size, start, offset] = [1448_u16, 34, 16].map(u16::to_ne_bytes);
        let header = [
            1, 1, 66, 0, size[0], size[1], start[0], start[1], offset[0], offset[1],
        ];
        let Offload::Segments(segments) = VnetHeader::from_bytes(header).offload() else {
            panic!("no segments");
        };
        let ends = ([203, 0, 113, 1].into(), [198, 51, 100, 9].into());
        write_pseudo_header_checksum(&mut frame, &packet, ends, segments).unwrap();
        // cb00 + 7101 + c633 + 6409 + 0006 + 0014 = 2_6657, folded.
        assert_eq!(frame[50..52], [0x66, 0x59]);
    }
}
