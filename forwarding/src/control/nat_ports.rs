//! Grants and revokes NAT port blocks. The `nat` crate allocates ports from them.

use std::net::IpAddr;

use nat::{PortBlock, PortLimits};

use crate::control::context::DataPlaneContext;

/// Grants and revokes NAT port blocks, and reports port usage.
#[derive(Clone, Copy)]
pub struct NatPortsHandle<'a>(pub(super) &'a DataPlaneContext);

impl NatPortsHandle<'_> {
    /// Allows this node to allocate ports of `address` from `blocks`. Invalid block numbers are ignored, since no grant
    /// can contain them.
    pub fn grant_port_blocks(self, address: IpAddr, blocks: &[u16]) {
        let mut nat = self.0.shared.nat.lock();
        for block in blocks.iter().filter_map(|index| PortBlock::new(*index)) {
            nat.grant_block(address, block);
        }
    }

    /// Restricts the ports of new mappings, on all addresses.
    pub fn set_limits(self, limits: PortLimits) {
        self.0.shared.nat.lock().set_limits(limits);
    }

    /// Returns the subset of `blocks` from which this node may allocate ports of `address`.
    pub fn granted_blocks(self, address: IpAddr, blocks: &[u16]) -> Vec<u16> {
        let nat = self.0.shared.nat.lock();
        let is_granted =
            |index| PortBlock::new(index).is_some_and(|block| nat.is_granted(address, block));
        let blocks = blocks.iter().copied();
        blocks.filter(|index| is_granted(*index)).collect()
    }

    /// Stops the allocation of ports of `address` from `blocks`. Existing sessions keep their ports.
    pub fn revoke_port_blocks(self, address: IpAddr, blocks: &[u16]) {
        let mut nat = self.0.shared.nat.lock();
        for block in blocks.iter().filter_map(|index| PortBlock::new(*index)) {
            nat.revoke_block(address, block);
        }
    }

    /// Revokes `blocks` unless that would leave too few free ports. Returns whether they were revoked.
    pub fn try_revoke_port_blocks(self, address: IpAddr, blocks: &[u16]) -> bool {
        let blocks: Vec<_> = blocks.iter().copied().filter_map(PortBlock::new).collect();
        self.0.shared.nat.lock().try_revoke_blocks(address, &blocks)
    }

    /// Waits until new sessions need more port blocks, and returns their address. Cancel safe.
    ///
    /// This is not an [`Event`](crate::Event), because those wait while the replication queue is full.
    pub async fn next_address_low_on_ports(self) -> IpAddr {
        let shared = &self.0.shared;
        loop {
            shared.nat_port_shortage.notified().await;
            let address = shared.nat.lock().pop_address_low_on_ports();
            if let Some(address) = address {
                return address;
            }
        }
    }

    /// Whether `address` has so few free ports that more blocks should be claimed.
    pub fn is_low_on_ports(self, address: IpAddr) -> bool {
        self.0.shared.nat.lock().is_low_on_ports(address)
    }

    /// The number of ports in use for each source NAT address, in the protocol that uses the most.
    pub fn ports_in_use(self) -> Vec<(IpAddr, u32)> {
        self.0
            .shared
            .nat
            .lock()
            .max_ports_in_use_per_address()
            .collect()
    }
}
