//! Locates a prefix in the tree: its whole bytes select the node, and its last one to eight bits
//! the slot.
//!
//! Slots are numbered as the vertices of a binary tree: `1 << bits`, and those bits. Slot 1 is the default route's.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

/// The path from a root to a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodePath {
    is_v6: bool,
    bytes: [u8; 16],
    depth: u8,
}

impl NodePath {
    /// To the roots of IPv4 and of IPv6.
    pub(crate) const ROOTS: [Self; 2] = [Self::root(false), Self::root(true)];

    const fn root(is_v6: bool) -> Self {
        Self {
            is_v6,
            bytes: [0; 16],
            depth: 0,
        }
    }

    /// Node and slot of `prefix`, whose host bits do not count.
    pub(crate) fn to(prefix: IpNet) -> (Self, usize) {
        let mut trail = Self::root(prefix.addr().is_ipv6());
        match prefix.network() {
            IpAddr::V4(ip) => trail.bytes[..4].copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => trail.bytes = ip.octets(),
        }
        trail.depth = prefix.prefix_len().saturating_sub(1) / 8;
        let last = trail.bytes.get(usize::from(trail.depth));
        let bits = prefix.prefix_len() - trail.depth * 8;
        (trail, slot(last.copied().unwrap_or_default(), bits.into()))
    }

    /// The byte that is taken at each node on the way.
    pub(crate) fn steps(&self) -> &[u8] {
        self.bytes.get(..self.depth.into()).unwrap_or_default()
    }

    /// One node further.
    pub(crate) fn by(mut self, byte: usize) -> Self {
        if let Some(next) = self.bytes.get_mut(usize::from(self.depth)) {
            [*next, ..] = byte.to_le_bytes();
        }
        self.depth += 1;
        self
    }

    /// The prefix at `slot` of the node.
    pub(crate) fn prefix(self, slot: usize) -> IpNet {
        let (byte, bits) = span(slot);
        let bytes @ [a, b, c, d, ..] = self.by(byte).bytes;
        let address = if self.is_v6 {
            Ipv6Addr::from(bytes).into()
        } else {
            Ipv4Addr::new(a, b, c, d).into()
        };
        network(address, self.depth * 8 + bits)
    }
}

/// The slot of the first `bits` of `byte`.
#[inline]
pub(crate) fn slot(byte: u8, bits: u32) -> usize {
    (0x100 | usize::from(byte)) >> (8 - bits)
}

/// The first byte that a slot covers, and by how many bits.
pub(crate) fn span(slot: usize) -> (usize, u8) {
    let bits = slot.checked_ilog2().unwrap_or_default();
    let [narrow, ..] = bits.to_le_bytes();
    (slot << (8 - bits) & 0xff, narrow)
}

/// The first `length` bits of `address`.
#[inline]
pub(crate) fn network(address: IpAddr, length: u8) -> IpNet {
    IpNet::new(address, length).map_or_else(|_| address.into(), |prefix| prefix.trunc())
}
