//! The kernel's offload header (`struct virtio_net_hdr`), which `PACKET_VNET_HDR` puts before each
//! frame in both directions.
//!
//! Neighbours on veth or behind a card with GRO hand over frames far larger than the MTU, and frames
//! whose checksum is not computed yet. The header says which, and lets us pass a large frame on
//! as it came: the kernel cuts it where the egress device needs it. Fields are in host order.

use super::Offload;

/// Flag: the checksum field covers the pseudo-header only.
const NEEDS_CSUM: u8 = 1;
/// No segmentation.
const GSO_NONE: u8 = 0;

/// The ten bytes before a frame.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct VnetHeader {
    flags: u8,
    gso_type: u8,
    header_len: u16,
    segment_size: u16,
    checksum_start: u16,
    checksum_offset: u16,
}

/// How the kernel cuts a large frame.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Segments(VnetHeader);

impl Segments {
    /// Payload bytes of each segment but the last.
    pub const fn size(self) -> u16 {
        self.0.segment_size
    }

    /// The same segments after a VLAN tag has been inserted.
    pub(super) const fn tagged(mut self) -> Self {
        const TAG: u16 = 4;
        self.0.checksum_start = self.0.checksum_start.saturating_add(TAG);
        self.0.header_len = self.0.header_len.saturating_add(TAG);
        self
    }

    /// Where the transport header starts, and where in it the checksum stands.
    pub const fn checksum_at(self) -> (usize, usize) {
        (
            self.0.checksum_start as usize,
            self.0.checksum_offset as usize,
        )
    }

    /// Segments of `size` bytes with the TCP header at `checksum_start`, as a kernel would say it.
    #[cfg(test)]
    pub(crate) const fn tcp_v4(size: u16, checksum_start: u16, header_len: u16) -> Self {
        Self(VnetHeader {
            flags: NEEDS_CSUM,
            gso_type: 1,
            header_len,
            segment_size: size,
            checksum_start,
            checksum_offset: 16,
        })
    }
}

impl VnetHeader {
    /// Length on the socket.
    pub const LEN: usize = 10;

    /// Reads what the kernel put before a frame.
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

    /// What goes before a frame to the kernel.
    pub const fn to_bytes(self) -> [u8; Self::LEN] {
        let [a, b] = self.header_len.to_ne_bytes();
        let [c, d] = self.segment_size.to_ne_bytes();
        let [e, f] = self.checksum_start.to_ne_bytes();
        let [g, h] = self.checksum_offset.to_ne_bytes();
        [self.flags, self.gso_type, a, b, c, d, e, f, g, h]
    }

    /// What another machine has to know of a frame: the same fields, big-endian.
    pub(crate) fn for_peer(offload: Offload) -> [u8; Self::LEN] {
        let header = match offload {
            Offload::None => Self::default(),
            Offload::ChecksumMissing => Self {
                flags: NEEDS_CSUM,
                ..Self::default()
            },
            Offload::Segments(Segments(header)) => header,
        };
        header.swapped().to_bytes()
    }

    /// Reads what [`VnetHeader::for_peer`] wrote there.
    pub(crate) const fn from_peer(bytes: [u8; Self::LEN]) -> Self {
        Self::from_bytes(bytes).swapped()
    }

    /// From the host's order to the network's, or back.
    const fn swapped(self) -> Self {
        Self {
            flags: self.flags,
            gso_type: self.gso_type,
            header_len: self.header_len.to_be(),
            segment_size: self.segment_size.to_be(),
            checksum_start: self.checksum_start.to_be(),
            checksum_offset: self.checksum_offset.to_be(),
        }
    }

    /// What the pipeline must know of it.
    pub const fn offload(self) -> Offload {
        if self.gso_type != GSO_NONE && self.segment_size != 0 {
            Offload::Segments(Segments(self))
        } else if self.flags & NEEDS_CSUM != 0 {
            Offload::ChecksumMissing
        } else {
            Offload::None
        }
    }

    /// Completes a missing checksum inside a tunnel, which the pipeline would not find. Returns what is left to do.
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
        let checksum = wire::checksum::Sum::new().bytes(message).checksum();
        let Some(field) = message
            .get_mut(usize::from(self.checksum_offset)..)
            .and_then(|it| it.first_chunk_mut())
        else {
            return offload;
        };
        *field = if checksum == 0 { 0xffff } else { checksum }.to_be_bytes();
        Offload::None
    }

    /// The header for a frame that leaves: only large frames leave the kernel something to do.
    pub const fn for_transmit(offload: Offload) -> Self {
        match offload {
            Offload::None | Offload::ChecksumMissing => Self {
                flags: 0,
                gso_type: GSO_NONE,
                header_len: 0,
                segment_size: 0,
                checksum_start: 0,
                checksum_offset: 0,
            },
            Offload::Segments(Segments(header)) => Self {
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
    fn the_header_round_trips_and_names_the_offload() {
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

        let large = Offload::Segments(Segments::tcp_v4(1448, 34, 66));
        let sent = VnetHeader::for_transmit(large);
        assert_eq!(VnetHeader::from_bytes(sent.to_bytes()).offload(), large);
        for offload in [Offload::None, Offload::ChecksumMissing, large] {
            let bytes = VnetHeader::for_peer(offload);
            assert_eq!(VnetHeader::from_peer(bytes).offload(), offload);
        }
    }

    #[test]
    fn a_checksum_inside_a_tunnel_is_completed_and_an_outer_one_is_left() {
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
        let pseudo_header = wire::checksum::Sum::new().word(0x0707);
        assert!(pseudo_header.bytes(&frame[54..]).is_intact());
    }
}
