//! Allocates, reserves and releases the ports of one external address and protocol.

mod grants;
mod holders;
mod kind;

use core::time::Duration;
use std::collections::{HashMap, VecDeque};

use types::{Endpoint, FlowKey, Instant};

use crate::bitmap::Parity;
use crate::inside_index::PortByInsideEndpoint;
use crate::port_block::{PortBlock, PortLimits};
use crate::random::Random;

use grants::GrantedBlocks;
use holders::{PortHolder, PortHolders};
pub(crate) use kind::PortSpaceKind;

/// The result of reserving a given NAT port for a session, such as a replicated one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReserveOutcome {
    /// A new mapping was created.
    Created,
    /// The mapping already existed, and has one more session.
    Shared,
    /// Another inside endpoint has sessions on this outside endpoint; nothing changed.
    Conflict {
        /// The inside endpoint that holds the port.
        holder: Endpoint,
    },
    /// The address, protocol or port is not managed by this NAT; nothing changed.
    Unmanaged,
}

#[derive(Debug)]
pub(crate) struct PortSpace {
    holders: PortHolders,
    /// The port of each inside endpoint (RFC 4787 REQ-1).
    by_inside: PortByInsideEndpoint,
    /// Additional ports of an inside endpoint, which arrive only by replication after both nodes were active. One
    /// becomes the endpoint's primary port when that has no session left. Nearly always empty.
    spare_ports: HashMap<Endpoint, Vec<u16>, ahash::RandomState>,
    grants: GrantedBlocks,
    /// The number of free ports in granted blocks.
    free_port_count: u32,
    ports_in_use: u32,
    /// Ports without a session, each listed once, roughly in the order of their expiry.
    lingering: VecDeque<(Instant, u16)>,
}

const NOT_IN_LINGER_QUEUE: bool = false;
/// The number of random free ports that an allocation offers to the caller's filter before it tries each block.
const MAX_PORT_ALLOCATION_ATTEMPTS: usize = 32;

impl PortSpace {
    pub(crate) fn new(hasher: ahash::RandomState) -> Self {
        Self {
            holders: PortHolders::new(),
            by_inside: PortByInsideEndpoint::new(hasher.clone()),
            spare_ports: HashMap::with_hasher(hasher),
            grants: GrantedBlocks::default(),
            free_port_count: 0,
            ports_in_use: 0,
            lingering: VecDeque::new(),
        }
    }

    pub(crate) fn grant(&mut self, block: PortBlock) {
        if !self.grants.has(block) {
            self.grants.add(block);
            self.free_port_count += self.holders.free_port_bitmap(block).count_free();
            self.update_free_block_masks(block);
        }
    }

    pub(crate) const fn is_granted(&self, block: PortBlock) -> bool {
        self.grants.has(block)
    }

    pub(crate) fn revoke(&mut self, block: PortBlock) {
        if self.grants.has(block) {
            self.grants.remove(block);
            self.free_port_count -= self.holders.free_port_bitmap(block).count_free();
            self.update_free_block_masks(block);
        }
    }

    pub(crate) const fn free_port_count(&self) -> u32 {
        self.free_port_count
    }

    pub(crate) fn has_free_port_within(&self, limits: PortLimits) -> bool {
        let parities = [Parity::Even, Parity::Odd].into_iter();
        let mut blocks = parities.flat_map(|it| self.grants.blocks_with_free_port(it));
        blocks.any(|it| limits.may_allocate(it.first_port()))
    }

    /// The number of free ports in granted blocks other than `blocks`, which must be distinct.
    pub(crate) fn free_ports_outside_blocks(&self, blocks: &[PortBlock]) -> u32 {
        let granted = blocks.iter().filter(|block| self.grants.has(**block));
        let excluded = granted.map(|block| self.holders.free_port_bitmap(*block).count_free());
        self.free_port_count.saturating_sub(excluded.sum())
    }

    pub(crate) const fn ports_in_use(&self) -> u32 {
        self.ports_in_use
    }

    pub(crate) fn has_sessions_of(&self, inside: Endpoint) -> bool {
        self.primary_port_of(inside)
            .is_some_and(|it| self.is_in_use(it))
    }

    /// A random port of a granted block, free or not.
    pub(crate) fn random_port(&self, random: &mut Random) -> Option<u16> {
        let offset = u16::try_from(random.next_below(PortBlock::PORTS.into())).ok()?;
        Some(self.grants.random_block(random)?.first_port() + offset)
    }

    pub(crate) fn add_to_destination_filter(&mut self, port: u16, destination: Endpoint) {
        let bit = self.destination_bloom_bit(port, destination);
        if let Some(holder) = self.holders.get_mut(port) {
            holder.destination_bloom_filter |= bit;
        }
    }

    /// Whether another inside endpoint holds `port` and may have a session with the destination of `key`.
    pub(crate) fn may_conflict_with_port_holder(&self, port: u16, key: &FlowKey) -> bool {
        self.holders.get(port).is_some_and(|it| {
            it.inside != key.src
                && it.destination_bloom_filter & self.destination_bloom_bit(port, key.dst) != 0
        })
    }

    /// The Bloom filter bit of a destination. It hashes the port too, so that collisions differ between ports.
    fn destination_bloom_bit(&self, port: u16, destination: Endpoint) -> u64 {
        1 << (self.spare_ports.hasher().hash_one((port, destination)) >> 58)
    }

    /// Adds a session to the existing mapping of `inside`, and returns its port.
    pub(crate) fn add_session_to_mapping(&mut self, inside: Endpoint) -> Option<u16> {
        let port = self.primary_port_of(inside)?;
        let granted =
            PortBlock::block_and_offset_of(port).is_some_and(|(block, _)| self.grants.has(block));
        let holder = self.holders.get_mut(port)?;
        if holder.session_count == 0 {
            // An idle port in a block that is not granted here may be reallocated by the block's owner.
            if !granted {
                return None;
            }
            self.ports_in_use += 1;
        }
        holder.session_count += 1;
        Some(port)
    }

    /// Whether no other endpoint holds the port of `inside`, or has held it within the linger time.
    pub(crate) fn can_preserve_source_port(
        &self,
        inside: Endpoint,
        now: Instant,
        linger: Duration,
    ) -> bool {
        self.holders.get(inside.port).is_none_or(|it| {
            it.inside == inside || it.session_count == 0 && it.idle_since + linger <= now
        })
    }

    /// Allocates a random free port of the granted blocks for `inside`, of the same parity if possible (RFC 4787 REQ-4).
    pub(crate) fn allocate(
        &mut self,
        inside: Endpoint,
        random: &mut Random,
        is_allowed: impl Fn(u16) -> bool,
    ) -> Option<u16> {
        let parity = Parity::of(inside.port);
        let port = core::iter::from_fn(|| self.choose_free_port(parity, random))
            .take(MAX_PORT_ALLOCATION_ATTEMPTS)
            .find(|port| is_allowed(*port))
            .or_else(|| self.find_port_in_any_block(parity, random, &is_allowed))?;
        self.occupy_port(port, inside, NOT_IN_LINGER_QUEUE);
        self.set_primary_port(inside, port);
        Some(port)
    }

    /// Assigns `port` to `inside`, whether or not its block is granted to this node. Used for a preserved source port,
    /// or the port of a replicated session.
    pub(crate) fn reserve(&mut self, inside: Endpoint, port: u16) -> ReserveOutcome {
        let mut queued = NOT_IN_LINGER_QUEUE;
        let shared = match self.holders.get_mut(port) {
            Some(holder) if holder.inside == inside => {
                self.ports_in_use += u32::from(holder.session_count == 0);
                holder.session_count += 1;
                true
            }
            Some(holder) if holder.session_count > 0 => {
                return ReserveOutcome::Conflict {
                    holder: holder.inside,
                };
            }
            Some(holder) => {
                // The other node has reallocated the port while it lingered here.
                queued = holder.is_in_linger_queue;
                self.free_port(port);
                false
            }
            None => false,
        };
        if !shared {
            self.occupy_port(port, inside, queued);
        }
        match self.primary_port_of(inside) {
            Some(first) if first == port => {}
            Some(first) if self.is_in_use(first) => {
                let spare = self.spare_ports.entry(inside).or_default();
                if !spare.contains(&port) {
                    spare.push(port);
                }
            }
            // New sessions join the port that is in use.
            Some(_) | None => self.set_primary_port(inside, port),
        }
        if shared {
            ReserveOutcome::Shared
        } else {
            ReserveOutcome::Created
        }
    }

    /// Releases one session's reference to `port`, if `inside` holds it.
    pub(crate) fn release(&mut self, inside: Endpoint, port: u16, now: Instant, linger: Duration) {
        let holder = self.holders.get_mut(port);
        let Some(holder) = holder.filter(|it| it.inside == inside && it.session_count > 0) else {
            return;
        };
        holder.session_count -= 1;
        if holder.session_count > 0 {
            return;
        }
        self.ports_in_use -= 1;
        holder.idle_since = now;
        holder.destination_bloom_filter = 0;
        if !holder.is_in_linger_queue {
            holder.is_in_linger_queue = true;
            self.lingering.push_back((now + linger, port));
        }
        self.replace_idle_primary_port(inside, port);
    }

    /// Replaces the idle primary port of `inside` with a spare port that still has sessions.
    fn replace_idle_primary_port(&mut self, inside: Endpoint, port: u16) {
        if self.spare_ports.is_empty() || self.primary_port_of(inside) != Some(port) {
            return;
        }
        let mut spares = self.spare_ports.get(&inside).into_iter().flatten().copied();
        if let Some(next) = spares.find(|spare| self.is_in_use(*spare)) {
            self.remove_secondary_port(inside, next);
            self.set_primary_port(inside, next);
        }
    }

    fn remove_secondary_port(&mut self, inside: Endpoint, port: u16) {
        if let Some(spares) = self.spare_ports.get_mut(&inside) {
            spares.retain(|spare| *spare != port);
            if spares.is_empty() {
                self.spare_ports.remove(&inside);
            }
        }
    }

    fn is_in_use(&self, port: u16) -> bool {
        self.holders
            .get(port)
            .is_some_and(|it| it.session_count > 0)
    }

    /// Frees up to `limit` ports whose linger time has expired, and calls `freed` for each.
    pub(crate) fn reclaim_expired(
        &mut self,
        now: Instant,
        linger: Duration,
        limit: usize,
        mut freed: impl FnMut(u16),
    ) {
        for _ in 0..limit {
            let Some(&(_, port)) = self.lingering.front().filter(|(until, _)| *until <= now) else {
                return;
            };
            self.lingering.pop_front();
            let Some(holder) = self.holders.get_mut(port) else {
                continue;
            };
            holder.is_in_linger_queue = false;
            if holder.session_count > 0 {
                continue;
            }
            let due = holder.idle_since + linger;
            if due > now {
                // The port was used again after it was queued.
                holder.is_in_linger_queue = true;
                self.lingering.push_back((due, port));
            } else {
                self.free_port(port);
                freed(port);
            }
        }
    }

    fn primary_port_of(&self, inside: Endpoint) -> Option<u16> {
        self.by_inside.find(inside, |it| self.inside_endpoint(it))
    }

    fn set_primary_port(&mut self, inside: Endpoint, port: u16) {
        let holders = &self.holders;
        self.by_inside
            .set(inside, port, |it| holders.inside_endpoint(it));
    }

    pub(crate) fn inside_endpoint(&self, port: u16) -> Option<Endpoint> {
        self.holders.inside_endpoint(port)
    }

    fn choose_free_port(&self, parity: Parity, random: &mut Random) -> Option<u16> {
        [parity, parity.opposite()].into_iter().find_map(|parity| {
            let block = self.grants.choose_free_block(parity, random)?;
            let free = self.holders.free_port_bitmap(block);
            Some(block.first_port() + free.pick_free_offset(parity, random)?)
        })
    }

    /// Offers `is_allowed` one free port of each block and parity. A block with a reserved port never fills, so random
    /// choices alone can return to it every time.
    fn find_port_in_any_block(
        &self,
        parity: Parity,
        random: &mut Random,
        is_allowed: impl Fn(u16) -> bool,
    ) -> Option<u16> {
        [parity, parity.opposite()].into_iter().find_map(|parity| {
            self.grants.blocks_with_free_port(parity).find_map(|block| {
                let free = self.holders.free_port_bitmap(block);
                let port = block.first_port() + free.pick_free_offset(parity, random)?;
                is_allowed(port).then_some(port)
            })
        })
    }

    fn occupy_port(&mut self, port: u16, inside: Endpoint, is_in_linger_queue: bool) {
        let holder = PortHolder {
            inside,
            session_count: 1,
            destination_bloom_filter: 0,
            idle_since: Instant::START,
            is_in_linger_queue,
        };
        if let Some(block) = self.holders.put(port, holder) {
            self.ports_in_use += 1;
            self.free_port_count -= u32::from(self.grants.has(block));
            self.update_free_block_masks(block);
        }
    }

    fn free_port(&mut self, port: u16) {
        let Some((block, holder)) = self.holders.take(port) else {
            return;
        };
        self.free_port_count += u32::from(self.grants.has(block));
        let inside_of = |it| self.holders.inside_endpoint(it);
        self.by_inside.remove(holder.inside, port, inside_of);
        if !self.spare_ports.is_empty() {
            self.remove_secondary_port(holder.inside, port);
        }
        self.update_free_block_masks(block);
    }

    fn update_free_block_masks(&mut self, block: PortBlock) {
        self.grants
            .update_free_block_masks(block, self.holders.free_port_bitmap(block));
    }
}
