//! Locates a prefix in the tree: its whole bytes select the node, and its last one to eight bits the slot.
//!
//! Slots are numbered like a binary heap: `1 << bits` plus the value of those bits. Slot 1 is the default route's.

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
    /// The paths of the IPv4 root and the IPv6 root.
    pub(crate) const ROOTS: [Self; 2] = [Self::root(false), Self::root(true)];

    const fn root(is_v6: bool) -> Self {
        Self {
            is_v6,
            bytes: [0; 16],
            depth: 0,
        }
    }

    /// The node and slot of `prefix`, ignoring its host bits.
    pub(crate) fn locate(prefix: IpNet) -> (Self, usize) {
        let mut node_path = Self::root(prefix.addr().is_ipv6());
        match prefix.network() {
            IpAddr::V4(ip) => node_path.bytes[..4].copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => node_path.bytes = ip.octets(),
        }
        node_path.depth = prefix.prefix_len().saturating_sub(1) / 8;
        let last = node_path.bytes.get(usize::from(node_path.depth)).copied();
        let bits = prefix.prefix_len() - node_path.depth * 8;
        (node_path, slot(last.unwrap_or_default(), bits.into()))
    }

    /// The child index taken at each node from the root.
    pub(crate) fn steps(&self) -> &[u8] {
        self.bytes.get(..self.depth.into()).unwrap_or_default()
    }

    pub(crate) fn child(mut self, byte: usize) -> Self {
        if let Some(next) = self.bytes.get_mut(usize::from(self.depth)) {
            [*next, ..] = byte.to_le_bytes();
        }
        self.depth += 1;
        self
    }

    /// The prefix at `slot` of the node.
    pub(crate) fn prefix(self, slot: usize) -> IpNet {
        let (byte, bits) = span(slot);
        let bytes @ [a, b, c, d, ..] = self.child(byte).bytes;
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

/// The lowest byte value that a slot covers, and its prefix length within the byte.
pub(crate) fn span(slot: usize) -> (usize, u8) {
    let bits = slot.checked_ilog2().unwrap_or_default();
    let [narrow, ..] = bits.to_le_bytes();
    (slot << (8 - bits) & 0xff, narrow)
}

/// The prefix of `length` bits that contains `address`.
#[inline]
pub(crate) fn network(address: IpAddr, length: u8) -> IpNet {
    IpNet::new(address, length).map_or_else(|_| address.into(), |prefix| prefix.trunc())
}
