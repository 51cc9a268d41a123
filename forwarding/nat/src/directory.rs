//! A lock-free map from outside to inside endpoint. Steering reads it for each reply to find the owning worker.
//!
//! It has one writer (the owner of [`crate::Nat`]) and any number of readers. An IPv4 endpoint fits one atomic word. An
//! IPv6 endpoint needs three, and a version in the first lets readers detect a concurrent write.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::atomic::{AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};

use types::{Endpoint, FlowKey, Protocol};

use crate::port_block::PortBlock;
use crate::port_space::PortSpaceKind;
use crate::shared_ports::SharedPortFlows;

/// Maps outside NAT endpoints to inside ones. Any thread can read it without a lock.
#[derive(Debug, Default)]
pub struct OutsideToInsideMap {
    /// The entries of each external address, sorted by address.
    addresses: Vec<(IpAddr, Arc<PortToInsideMap>)>,
}

impl OutsideToInsideMap {
    pub(crate) fn new(mut addresses: Vec<(IpAddr, Arc<PortToInsideMap>)>) -> Self {
        addresses.sort_by_key(|(address, _)| *address);
        Self { addresses }
    }

    /// Whether `address` is an external address of source NAT.
    #[inline]
    pub fn is_external_address(&self, address: IpAddr) -> bool {
        self.port_map_of_address(address).is_some()
    }

    /// The inside endpoint mapped to `outside`. A mapping stays visible for a while after its last session has ended.
    #[inline]
    pub fn inside_endpoint(&self, protocol: Protocol, outside: Endpoint) -> Option<Endpoint> {
        let kind = PortSpaceKind::of(protocol)?;
        let (block, offset) = PortBlock::block_and_offset_of_any_port(outside.port);
        self.port_map_of_address(outside.ip)?
            .entry_for_port(kind, block, offset)?
            .read()
    }

    /// The inside endpoint for a packet that arrives from outside with the key `reply`.
    #[inline]
    #[must_use]
    pub fn inside_endpoint_of_reply(&self, reply: &FlowKey) -> Option<Endpoint> {
        let shared = self
            .port_map_of_address(reply.dst.ip)?
            .shared_port_flows
            .inside_endpoint(reply);
        shared.or_else(|| self.inside_endpoint(reply.protocol, reply.dst))
    }

    /// Whether any inside endpoint is mapped to `outside`.
    #[must_use]
    pub fn is_mapped(&self, protocol: Protocol, outside: Endpoint) -> bool {
        let is_shared =
            |it: &PortToInsideMap| it.shared_port_flows.uses_port(protocol, outside.port);
        self.inside_endpoint(protocol, outside).is_some()
            || self.port_map_of_address(outside.ip).is_some_and(is_shared)
    }

    fn port_map_of_address(&self, address: IpAddr) -> Option<&PortToInsideMap> {
        let at = self.addresses.binary_search_by_key(&address, |it| it.0);
        Some(&*self.addresses.get(at.ok()?)?.1)
    }
}

/// The inside endpoint of each port of one NAT port block, allocated when the block's first port is used.
type InsideEndpointsOfPortBlock = OnceLock<Box<[AtomicInsideEndpoint]>>;

#[derive(Debug)]
pub(crate) struct PortToInsideMap {
    blocks: Box<[InsideEndpointsOfPortBlock]>,
    pub(crate) shared_port_flows: SharedPortFlows,
}

impl PortToInsideMap {
    pub(crate) fn new(hasher: &ahash::RandomState) -> Self {
        let blocks = PortSpaceKind::COUNT * PortBlock::COUNT_WITH_WELL_KNOWN_PORTS;
        Self {
            blocks: (0..blocks).map(|_| OnceLock::new()).collect(),
            shared_port_flows: SharedPortFlows::new(hasher),
        }
    }

    /// Sets or clears the inside endpoint of `port`. Only the single writer may call this.
    pub(crate) fn write(&self, kind: PortSpaceKind, port: u16, inside: Option<Endpoint>) {
        let (block, offset) = PortBlock::block_and_offset_of_any_port(port);
        let Some(cells) = self.blocks.get(block_index(kind, block)) else {
            return;
        };
        let empty = |_| AtomicInsideEndpoint::default();
        let cells = cells.get_or_init(|| (0..PortBlock::PORTS).map(empty).collect());
        if let Some(cell) = cells.get(usize::from(offset)) {
            cell.write(inside);
        }
    }

    #[inline]
    fn entry_for_port(
        &self,
        kind: PortSpaceKind,
        block: PortBlock,
        offset: u16,
    ) -> Option<&AtomicInsideEndpoint> {
        let cells = self.blocks.get(block_index(kind, block))?.get()?;
        cells.get(usize::from(offset))
    }
}

const fn block_index(kind: PortSpaceKind, block: PortBlock) -> usize {
    kind.index() * PortBlock::COUNT_WITH_WELL_KNOWN_PORTS + block.index() as usize
}

/// The inside endpoint of one outside port, protected like a seqlock.
///
/// ```text
///  head  63 62 | 61      48 | 47  32 | 31         0
///        kind  |  version   |  port  | IPv4 address      high, low: IPv6 address
/// ```
#[derive(Debug, Default)]
struct AtomicInsideEndpoint {
    head: AtomicU64,
    ipv6_high: AtomicU64,
    ipv6_low: AtomicU64,
}

const ENDPOINT_KIND_SHIFT: u32 = 62;
const ENDPOINT_KIND_EMPTY: u64 = 0;
const ENDPOINT_KIND_V4: u64 = 1;
const ENDPOINT_KIND_V6: u64 = 2;
/// The value of an endpoint cell's kind bits while its IPv6 address is being written.
const ENDPOINT_KIND_BEING_WRITTEN: u64 = 3;
const SEQLOCK_VERSION_MASK: u64 = 0x3fff << 48;
const SEQLOCK_VERSION_INCREMENT: u64 = 1 << 48;

impl AtomicInsideEndpoint {
    fn write(&self, inside: Option<Endpoint>) {
        let previous = self.head.load(Ordering::Relaxed);
        let version = previous.wrapping_add(SEQLOCK_VERSION_INCREMENT) & SEQLOCK_VERSION_MASK;
        let head = |kind: u64, port: u16, address: u32| {
            kind << ENDPOINT_KIND_SHIFT | version | u64::from(port) << 32 | u64::from(address)
        };
        match inside.map(|it| (it.ip, it.port)) {
            None => self
                .head
                .store(head(ENDPOINT_KIND_EMPTY, 0, 0), Ordering::Release),
            Some((IpAddr::V4(ip), port)) => {
                self.head.store(
                    head(ENDPOINT_KIND_V4, port, ip.to_bits()),
                    Ordering::Release,
                );
            }
            Some((IpAddr::V6(ip), port)) => {
                let [high, low] = ipv6_halves(ip);
                self.head
                    .store(head(ENDPOINT_KIND_BEING_WRITTEN, 0, 0), Ordering::Relaxed);
                // No reader may see the new address together with the old head. Pairs with the fence in `read_v6`.
                fence(Ordering::Release);
                self.ipv6_high.store(high, Ordering::Relaxed);
                self.ipv6_low.store(low, Ordering::Relaxed);
                self.head
                    .store(head(ENDPOINT_KIND_V6, port, 0), Ordering::Release);
            }
        }
    }

    #[inline]
    fn read(&self) -> Option<Endpoint> {
        let head = self.head.load(Ordering::Acquire);
        match head >> ENDPOINT_KIND_SHIFT {
            ENDPOINT_KIND_V4 => Some(Endpoint::new(unpack_ipv4(head).into(), unpack_port(head))),
            ENDPOINT_KIND_V6 | ENDPOINT_KIND_BEING_WRITTEN => self.read_v6(),
            _ => None,
        }
    }

    /// Reads an IPv6 entry, with a bounded number of retries. A write takes nanoseconds unless its thread was
    /// preempted; the packet is then lost, and its sender retransmits.
    fn read_v6(&self) -> Option<Endpoint> {
        const MAX_SEQLOCK_READ_ATTEMPTS: usize = 64;
        for _ in 0..MAX_SEQLOCK_READ_ATTEMPTS {
            let head = self.head.load(Ordering::Acquire);
            let high = self.ipv6_high.load(Ordering::Relaxed);
            let low = self.ipv6_low.load(Ordering::Relaxed);
            fence(Ordering::Acquire);
            if head >> ENDPOINT_KIND_SHIFT == ENDPOINT_KIND_V6
                && self.head.load(Ordering::Relaxed) == head
            {
                let ip = Ipv6Addr::from_bits(u128::from(high) << 64 | u128::from(low));
                return Some(Endpoint::new(ip.into(), unpack_port(head)));
            }
            if head >> ENDPOINT_KIND_SHIFT == ENDPOINT_KIND_EMPTY {
                return None;
            }
            core::hint::spin_loop();
        }
        None
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the lower half")]
const fn unpack_ipv4(head: u64) -> Ipv4Addr {
    Ipv4Addr::from_bits(head as u32)
}

#[expect(clippy::cast_possible_truncation, reason = "the port's 16 bits")]
const fn unpack_port(head: u64) -> u16 {
    (head >> 32) as u16
}

#[expect(clippy::cast_possible_truncation, reason = "two halves of 128 bits")]
const fn ipv6_halves(ip: Ipv6Addr) -> [u64; 2] {
    let bits = ip.to_bits();
    [(bits >> 64) as u64, bits as u64]
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;

    use super::*;

    fn ipv6_endpoint(half: u64, port: u16) -> Endpoint {
        let ip = Ipv6Addr::from_bits(u128::from(half) << 64 | u128::from(half));
        Endpoint::new(ip.into(), port)
    }

    #[test]
    fn directory_entry_returns_the_last_written_inside_endpoint() {
        let cell = AtomicInsideEndpoint::default();
        let v4 = Endpoint::new([192, 0, 2, 7].into(), 40_000);
        for inside in [
            None,
            Some(v4),
            Some(ipv6_endpoint(7, 65_535)),
            Some(v4),
            None,
            Some(ipv6_endpoint(9, 0)),
        ] {
            cell.write(inside);
            assert_eq!(cell.read(), inside);
        }
    }

    /// Both halves of an address that a reader sees come from the same write, while a writer updates the cell at full
    /// speed.
    #[test]
    fn concurrent_reader_never_sees_a_torn_ipv6_address() {
        let cell = AtomicInsideEndpoint::default();
        let stop = AtomicBool::new(false);
        cell.write(Some(ipv6_endpoint(1, 1)));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for round in 0..200_000_u64 {
                    cell.write(Some(ipv6_endpoint(round, (round & 0xffff) as u16)));
                }
                stop.store(true, Ordering::Release);
            });
            while !stop.load(Ordering::Acquire) {
                let Some(Endpoint {
                    ip: IpAddr::V6(ip),
                    port,
                }) = cell.read()
                else {
                    continue;
                };
                let [high, low] = ipv6_halves(ip);
                assert_eq!((high, high & 0xffff), (low, u64::from(port)));
            }
        });
    }
}
