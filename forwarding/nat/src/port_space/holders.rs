//! Records the inside endpoint that holds each port.

use types::{Endpoint, Instant};

use crate::bitmap::PortBitmap;
use crate::port_block::PortBlock;

/// The inside endpoint that holds a NAT port, and its number of sessions.
#[derive(Clone, Copy, Debug)]
pub(super) struct PortHolder {
    pub(super) inside: Endpoint,
    pub(super) session_count: u32,
    pub(super) destination_bloom_filter: u64,
    /// When the last session ended. The port is freed after the linger time.
    pub(super) idle_since: Instant,
    /// Whether the port is in the queue of idle ports that wait for their linger time to end.
    pub(super) is_in_linger_queue: bool,
}

/// The inside endpoint that holds each NAT port, by block. A block's storage is allocated on first use.
#[derive(Debug)]
pub(super) struct PortHolders(Vec<Option<Box<BlockPortAllocations>>>);

#[derive(Debug)]
struct BlockPortAllocations {
    free: PortBitmap,
    holders: Vec<Option<PortHolder>>,
}

impl PortHolders {
    pub(super) fn new() -> Self {
        Self(
            (0..PortBlock::COUNT_WITH_WELL_KNOWN_PORTS)
                .map(|_| None)
                .collect(),
        )
    }

    pub(super) fn get(&self, port: u16) -> Option<&PortHolder> {
        let (block, offset) = PortBlock::block_and_offset_of_any_port(port);
        let ports = self.0.get(usize::from(block.index()))?.as_deref()?;
        ports.holders.get(usize::from(offset))?.as_ref()
    }

    pub(super) fn get_mut(&mut self, port: u16) -> Option<&mut PortHolder> {
        let (block, offset) = PortBlock::block_and_offset_of_any_port(port);
        let entry = self.0.get_mut(usize::from(block.index()))?;
        let ports = entry.as_deref_mut()?;
        ports.holders.get_mut(usize::from(offset))?.as_mut()
    }

    pub(super) fn inside_endpoint(&self, port: u16) -> Option<Endpoint> {
        self.get(port).map(|holder| holder.inside)
    }

    pub(super) fn free_port_bitmap(&self, block: PortBlock) -> &PortBitmap {
        self.0
            .get(usize::from(block.index()))
            .and_then(Option::as_deref)
            .map_or(&PortBitmap::ALL_FREE, |ports| &ports.free)
    }

    /// Assigns `port` to `holder`, and returns the port's block.
    pub(super) fn put(&mut self, port: u16, holder: PortHolder) -> Option<PortBlock> {
        let (block, offset) = PortBlock::block_and_offset_of_any_port(port);
        let entry = self.0.get_mut(usize::from(block.index()))?;
        let ports = entry.get_or_insert_with(|| {
            Box::new(BlockPortAllocations {
                free: PortBitmap::ALL_FREE,
                holders: vec![None; usize::from(PortBlock::PORTS)],
            })
        });
        *ports.holders.get_mut(usize::from(offset))? = Some(holder);
        ports.free.set_taken(offset);
        Some(block)
    }

    /// Frees `port`, and returns its block and previous holder.
    pub(super) fn take(&mut self, port: u16) -> Option<(PortBlock, PortHolder)> {
        let (block, offset) = PortBlock::block_and_offset_of_any_port(port);
        let entry = self.0.get_mut(usize::from(block.index()))?;
        let ports = entry.as_deref_mut()?;
        let holder = ports.holders.get_mut(usize::from(offset))?.take()?;
        ports.free.set_free(offset);
        Some((block, holder))
    }
}
