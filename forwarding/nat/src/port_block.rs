//! Port blocks: the unit in which the cluster assigns an address's ports to its nodes.

/// A block of 512 ports of an external address, starting at `1024 + 512 * index`.
///
/// Well-known ports are never granted, so a session has one only if it keeps its source port.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct PortBlock(u16);

impl PortBlock {
    /// The number of blocks per address, which cover the ports 1024 to 65535.
    pub const COUNT: u16 = 126;
    /// The number of ports per block.
    pub const PORTS: u16 = 512;
    pub(crate) const FIRST_PORT: u16 = 1024;
    /// The number of blocks in tables of ports. The last two hold the well-known ports.
    pub(crate) const COUNT_WITH_WELL_KNOWN_PORTS: usize = 128;

    /// The block with `index`; `None` unless that is less than [`PortBlock::COUNT`].
    pub const fn new(index: u16) -> Option<Self> {
        if index < Self::COUNT {
            Some(Self(index))
        } else {
            None
        }
    }

    /// The block's zero-based index.
    pub const fn index(self) -> u16 {
        self.0
    }

    /// The block's lowest port.
    pub const fn first_port(self) -> u16 {
        Self::FIRST_PORT + self.0 * Self::PORTS
    }

    /// The block that contains `port`, and the port's offset in it; `None` for well-known ports.
    pub const fn block_and_offset_of(port: u16) -> Option<(Self, u16)> {
        match port.checked_sub(Self::FIRST_PORT) {
            Some(above) => Some((Self(above / Self::PORTS), above % Self::PORTS)),
            None => None,
        }
    }

    /// The block that contains `port`, and the port's offset in it. A well-known port is in one of two extra blocks,
    /// which exist only as table indexes and are never granted.
    pub(crate) const fn block_and_offset_of_any_port(port: u16) -> (Self, u16) {
        let above = port.wrapping_sub(Self::FIRST_PORT);
        (Self(above / Self::PORTS), above % Self::PORTS)
    }

    pub(crate) const fn bit_in_block_mask(self) -> u128 {
        1 << self.0
    }
}

/// The ports that a node may give to new mappings while its peer may be creating some too. Each mask has a bit per block.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PortLimits {
    keepable: u128,
    allocatable: u128,
}

impl PortLimits {
    /// The ports 3072 to 6143, where applications with fixed source ports are, such as SIP, STUN and IPsec. They belong
    /// to the node that keeps ports, whichever node holds their blocks.
    const FIXED_PORT_BLOCKS: u128 = 0b11_1111 << 4;

    /// No restriction.
    pub const NONE: Self = Self {
        keepable: u128::MAX,
        allocatable: u128::MAX,
    };

    /// The limits of a node whose peer may be keeping ports.
    pub const KEEP_NO_PORT: Self = Self {
        keepable: 0,
        allocatable: !Self::FIXED_PORT_BLOCKS,
    };

    /// The limits of a node whose peer has [`Self::KEEP_NO_PORT`], and allocates from the blocks with these indexes.
    pub fn beside_peer_with_blocks(blocks: impl IntoIterator<Item = u16>) -> Self {
        let blocks = blocks.into_iter().filter_map(PortBlock::new);
        let theirs = blocks.fold(0, |mask, it| mask | it.bit_in_block_mask());
        Self {
            keepable: !theirs | Self::FIXED_PORT_BLOCKS,
            ..Self::NONE
        }
    }

    pub(crate) const fn may_keep(self, port: u16) -> bool {
        self.keepable
            & PortBlock::block_and_offset_of_any_port(port)
                .0
                .bit_in_block_mask()
            != 0
    }

    pub(crate) const fn may_allocate(self, port: u16) -> bool {
        self.allocatable
            & PortBlock::block_and_offset_of_any_port(port)
                .0
                .bit_in_block_mask()
            != 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_cover_each_port_from_1024_on_exactly_once() {
        assert_eq!(PortBlock::block_and_offset_of(1023), None);
        for port in 1024..=u16::MAX {
            let (block, offset) = PortBlock::block_and_offset_of(port).unwrap();
            assert_eq!(block.first_port() + offset, port);
            assert_eq!(PortBlock::new(block.index()), Some(block));
        }
        assert_eq!(PortBlock::new(PortBlock::COUNT), None);
    }
}
