//! Locates a prefix in the tree: its whole bytes select the node, and its last one to eight bits the slot.
//!
//! Slots are numbered like a binary heap: `1 << bits` plus the value of those bits. Slot 1 is the default route's.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

/// The position of a trie node: its address family, and the address bytes that lead to it from the root.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NodePath {
    is_v6: bool,
    bytes: [u8; 16],
    depth: u8,
}

impl NodePath {
    pub(crate) const ROOTS: [Self; 2] = [Self::root(false), Self::root(true)];

    const fn root(is_v6: bool) -> Self {
        Self {
            is_v6,
            bytes: [0; 16],
            depth: 0,
        }
    }

    /// The trie node that stores `prefix`, and the route's slot in it. Host bits are ignored.
    pub(crate) fn node_and_slot_of(prefix: IpNet) -> (Self, usize) {
        let mut node_path = Self::root(prefix.addr().is_ipv6());
        match prefix.network() {
            IpAddr::V4(ip) => node_path.bytes[..4].copy_from_slice(&ip.octets()),
            IpAddr::V6(ip) => node_path.bytes = ip.octets(),
        }
        node_path.depth = prefix.prefix_len().saturating_sub(1) / 8;
        let last = node_path.bytes.get(usize::from(node_path.depth)).copied();
        let bits = prefix.prefix_len() - node_path.depth * 8;
        (node_path, route_slot(last.unwrap_or_default(), bits.into()))
    }

    pub(crate) fn bytes_from_root(&self) -> &[u8] {
        self.bytes.get(..self.depth.into()).unwrap_or_default()
    }

    pub(crate) fn child(mut self, byte: usize) -> Self {
        if let Some(next) = self.bytes.get_mut(usize::from(self.depth)) {
            [*next, ..] = byte.to_le_bytes();
        }
        self.depth += 1;
        self
    }

    pub(crate) fn prefix_at_slot(self, slot: usize) -> IpNet {
        let (byte, bits) = slot_to_byte_and_prefix_len(slot);
        let bytes @ [a, b, c, d, ..] = self.child(byte).bytes;
        let address = if self.is_v6 {
            Ipv6Addr::from(bytes).into()
        } else {
            Ipv4Addr::new(a, b, c, d).into()
        };
        containing_prefix(address, self.depth * 8 + bits)
    }
}

/// The index, within a trie node, of the route whose prefix ends with the first `bits` bits of `byte`.
#[inline]
pub(crate) fn route_slot(byte: u8, bits: u32) -> usize {
    (0x100 | usize::from(byte)) >> (8 - bits)
}

/// Decodes a trie node's route slot into the lowest byte value that it covers, and its prefix length within that byte.
pub(crate) fn slot_to_byte_and_prefix_len(slot: usize) -> (usize, u8) {
    let bits = slot.checked_ilog2().unwrap_or_default();
    let [narrow, ..] = bits.to_le_bytes();
    (slot << (8 - bits) & 0xff, narrow)
}

#[inline]
pub(crate) fn containing_prefix(address: IpAddr, length: u8) -> IpNet {
    IpNet::new(address, length).map_or_else(|_| address.into(), |prefix| prefix.trunc())
}
