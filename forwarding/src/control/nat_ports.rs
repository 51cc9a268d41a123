//! Grants and revokes NAT port blocks. The `nat` crate allocates ports from them.

use std::net::IpAddr;

use nat::Block;

use crate::control::context::Context;

/// Grants and revokes NAT port blocks, and reports port usage.
#[derive(Clone, Copy)]
pub struct NatPortsHandle<'a>(pub(super) &'a Context);

impl NatPortsHandle<'_> {
    /// This node may allocate ports of `address` from `blocks`. Numbers beyond the last block are
    /// ignored, since no record can have granted them.
    pub fn grant(self, address: IpAddr, blocks: &[u16]) {
        let mut nat = self.0.shared.nat.lock();
        for block in blocks.iter().filter_map(|index| Block::new(*index)) {
            nat.grant(address, block);
        }
    }

    /// Those of `blocks` from which this node may allocate ports of `address`.
    pub fn granted(self, address: IpAddr, blocks: &[u16]) -> Vec<u16> {
        let nat = self.0.shared.nat.lock();
        let is_granted =
            |index| Block::new(index).is_some_and(|block| nat.is_granted(address, block));
        blocks
            .iter()
            .copied()
            .filter(|index| is_granted(*index))
            .collect()
    }

    /// This node may no longer allocate from `blocks`; sessions that use them go on.
    pub fn revoke(self, address: IpAddr, blocks: &[u16]) {
        let mut nat = self.0.shared.nat.lock();
        for block in blocks.iter().filter_map(|index| Block::new(*index)) {
            nat.revoke(address, block);
        }
    }

    /// The same, unless new sessions would be short of ports without them: whether they are revoked.
    pub fn give_back(self, address: IpAddr, blocks: &[u16]) -> bool {
        let blocks: Vec<_> = blocks.iter().copied().filter_map(Block::new).collect();
        self.0.shared.nat.lock().give_back(address, &blocks)
    }

    /// Whether `address` has so few free ports that more blocks are wanted.
    pub fn is_short(self, address: IpAddr) -> bool {
        self.0.shared.nat.lock().is_short(address)
    }

    /// Free ports of an address that sessions are translated to, in its scarcest protocol.
    pub fn free_ports(self, address: IpAddr) -> u32 {
        self.0.shared.nat.lock().free_ports(address)
    }

    /// For each address that sessions are translated to: the ports that they have, in its busiest protocol.
    pub fn in_use(self) -> Vec<(IpAddr, u32)> {
        self.0.shared.nat.lock().busiest().collect()
    }
}
