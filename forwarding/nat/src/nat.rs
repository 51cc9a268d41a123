//! The NAT mappings of a node.

mod port_allocation;

use core::time::Duration;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use types::{DropReason, Endpoint, Instant, Protocol};

use crate::directory::{OutsideToInsideMap, PortToInsideMap};
use crate::port_block::{PortBlock, PortLimits};
use crate::port_space::{PortSpace, PortSpaceKind, ReserveOutcome};
use crate::random::Random;
use crate::shared_ports::SharedPortByInsideEndpoint;

/// The maximum number of expired ports reclaimed per call, so that no session setup pays for thousands.
const MAX_PORTS_RECLAIMED_PER_CALL: usize = 16;
/// The maximum number of expired ports reclaimed when no port is free.
const MAX_PORTS_RECLAIMED_IF_NONE_FREE: usize = 1024;

/// The parameters of NAT port allocation.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The seed for port selection. It is random at each start, so that ports cannot be predicted (RFC 6056).
    pub seed: u64,
    /// How long a NAT mapping keeps its port after its last session has ended, so that late packets do not reach
    /// another inside host.
    ///
    /// The session table already keeps a closed TCP connection for minutes, so a few seconds suffice here.
    pub port_linger_time: Duration,
    /// More port blocks are requested when an address has fewer free ports than this in any protocol.
    pub free_ports_low_watermark: u32,
}

impl Settings {
    /// The default settings with `seed`: a linger time of five seconds, and a low-water mark of half a block.
    pub const fn with_seed(seed: u64) -> Self {
        Self {
            seed,
            port_linger_time: Duration::from_secs(5),
            free_ports_low_watermark: 256,
        }
    }
}

/// The outside endpoint that source NAT assigned to an inside endpoint.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Mapping {
    /// The translated address and port.
    pub outside: Endpoint,
    /// Whether the mapping was newly created.
    pub is_new: bool,
}

/// Whether a new mapping may keep the port of its inside endpoint.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum SourcePort {
    /// The port is kept if it is free, whichever node holds its block.
    Keep,
    /// The port is always taken from this node's blocks.
    Replace,
}

/// The NAT mappings of a node. The session processors share one instance, locked only when a session starts or ends.
///
/// The alignment gives that lock a cache line of its own, apart from the data that every packet reads.
#[derive(Debug)]
#[repr(align(128))]
pub struct Nat {
    settings: Settings,
    limits: PortLimits,
    addresses: Vec<ExternalAddress>,
    random: Random,
    outside_to_inside_map: Arc<OutsideToInsideMap>,
    shortage_queue: VecDeque<IpAddr>,
}

#[derive(Debug)]
struct ExternalAddress {
    ip: IpAddr,
    port_spaces: [PortSpace; PortSpaceKind::COUNT],
    directory: Arc<PortToInsideMap>,
    shared_ports: SharedPortByInsideEndpoint,
    /// Whether the address is low on free ports and has been queued for a shortage report since it was last granted a
    /// block.
    is_shortage_reported: bool,
}

impl Nat {
    /// Creates a NAT without mappings or port blocks, so that every external address starts out low on ports.
    pub fn new(settings: Settings, addresses: &[IpAddr]) -> Self {
        let mut nat = Self {
            settings,
            limits: PortLimits::NONE,
            addresses: Vec::new(),
            random: Random::new(settings.seed),
            outside_to_inside_map: Arc::default(),
            shortage_queue: VecDeque::new(),
        };
        nat.set_addresses(addresses);
        nat
    }

    /// Replaces the external addresses. Those that remain keep their mappings and grants. End an address's sessions
    /// before removing it, because its mappings are discarded.
    pub fn set_addresses(&mut self, addresses: &[IpAddr]) {
        self.addresses.retain(|known| addresses.contains(&known.ip));
        self.shortage_queue.retain(|it| addresses.contains(it));
        for ip in addresses {
            if self.addresses.iter().all(|known| known.ip != *ip) {
                let address = ExternalAddress::new(*ip, &mut self.random);
                self.addresses.push(address);
                self.queue_address_if_low_on_ports(*ip);
            }
        }
        let all = self.addresses.iter();
        let directories = all.map(|it| (it.ip, Arc::clone(&it.directory)));
        self.outside_to_inside_map = Arc::new(OutsideToInsideMap::new(directories.collect()));
    }

    /// Restricts the ports of new mappings. Existing mappings stay.
    pub const fn set_limits(&mut self, limits: PortLimits) {
        self.limits = limits;
    }

    /// Allows this node to allocate ports from `block` of the external `address`.
    pub fn grant_block(&mut self, address: IpAddr, block: PortBlock) {
        if let Some(found) = find_address(&mut self.addresses, address) {
            found.port_spaces.iter_mut().for_each(|it| it.grant(block));
            found.is_shortage_reported = false;
            self.shortage_queue.retain(|low| *low != address);
            self.queue_address_if_low_on_ports(address);
        }
    }

    /// Whether this node may allocate ports from `block` of the external `address`.
    pub fn is_granted(&self, address: IpAddr, block: PortBlock) -> bool {
        let space = self
            .external_address(address)
            .and_then(|it| it.port_spaces.first());
        space.is_some_and(|space| space.is_granted(block))
    }

    /// Stops this node from allocating ports from `block`. Existing mappings in it stay.
    pub fn revoke_block(&mut self, address: IpAddr, block: PortBlock) {
        if let Some(found) = find_address(&mut self.addresses, address) {
            found.port_spaces.iter_mut().for_each(|it| it.revoke(block));
            self.queue_address_if_low_on_ports(address);
        }
    }

    /// Revokes all of `blocks` if the address's other blocks have enough free ports, or else none. True if it did.
    ///
    /// Enough means [`Settings::free_ports_low_watermark`] in every protocol. The number of other blocks is irrelevant, because
    /// they may be full.
    pub fn try_revoke_blocks(&mut self, address: IpAddr, blocks: &[PortBlock]) -> bool {
        let Some(found) = find_address(&mut self.addresses, address) else {
            return true;
        };
        let has_enough = |space: &PortSpace| {
            space.free_ports_outside_blocks(blocks) >= self.settings.free_ports_low_watermark
        };
        let can = found.port_spaces.iter().all(has_enough);
        if can {
            for block in blocks {
                self.revoke_block(address, *block);
            }
        }
        can
    }

    /// Maps `inside` to an endpoint on `external` for one more session; pair each `Ok` with a [`Nat::release_mapping`]. The
    /// mapping is the same for all destinations, and keeps the port of `inside` if that is free.
    pub fn map_endpoint(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        external: IpAddr,
        now: Instant,
    ) -> Result<Mapping, DropReason> {
        self.map_endpoint_where(protocol, inside, external, now, SourcePort::Keep, |_| true)
    }

    /// Like [`Nat::map_endpoint`], but a new mapping gets only a port that `is_allowed` accepts.
    pub fn map_endpoint_where(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        external: IpAddr,
        now: Instant,
        source_port: SourcePort,
        is_allowed: impl Fn(u16) -> bool,
    ) -> Result<Mapping, DropReason> {
        let kind = PortSpaceKind::of(protocol).ok_or(DropReason::UnsupportedProtocol)?;
        let address =
            find_address(&mut self.addresses, external).ok_or(DropReason::NatExhausted)?;
        let linger = self.settings.port_linger_time;
        address.reclaim_expired_ports(kind, now, linger, MAX_PORTS_RECLAIMED_PER_CALL);
        let mapping = |port, is_new| Mapping {
            outside: Endpoint::new(external, port),
            is_new,
        };
        if let Some(port) = address.port_space(kind).add_session_to_mapping(inside) {
            return Ok(mapping(port, false));
        }
        let limits = self.limits;
        let is_kept = source_port == SourcePort::Keep
            && limits.may_keep(inside.port)
            && address.can_preserve_source_port(protocol, inside, now, linger)
            && is_allowed(inside.port);
        let is_allowed = |port| limits.may_allocate(port) && is_allowed(port);
        let (space, random) = (address.port_space(kind), &mut self.random);
        let mut port = if is_kept {
            space.reserve(inside, inside.port);
            Some(inside.port)
        } else {
            space.allocate(inside, random, is_allowed)
        };
        if port.is_none() {
            address.reclaim_expired_ports(kind, now, linger, MAX_PORTS_RECLAIMED_IF_NONE_FREE);
            port = address
                .port_space(kind)
                .allocate(inside, random, is_allowed);
        }
        if let Some(port) = port {
            address.directory.write(kind, port, Some(inside));
        }
        self.queue_address_if_low_on_ports(external);
        Ok(mapping(port.ok_or(DropReason::NatExhausted)?, true))
    }

    /// Reserves the mapping of a replicated session, whichever node's block it is in. Call this once for each session
    /// added to a table, and [`Nat::release_mapping`] once when that session is removed.
    ///
    /// A session whose reservation conflicted may be released too. That is harmless unless the same mapping was freed
    /// and reserved in between; at worst the newer session then loses its reservation.
    pub fn reserve_replicated_mapping(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        outside: Endpoint,
        now: Instant,
    ) -> ReserveOutcome {
        let kind = PortSpaceKind::of(protocol).filter(|_| outside.port != 0);
        let Some((kind, address)) = kind.zip(find_address(&mut self.addresses, outside.ip)) else {
            return ReserveOutcome::Unmanaged;
        };
        address.reclaim_expired_ports(
            kind,
            now,
            self.settings.port_linger_time,
            MAX_PORTS_RECLAIMED_PER_CALL,
        );
        let reserved = address.port_space(kind).reserve(inside, outside.port);
        if reserved == ReserveOutcome::Created {
            address.directory.write(kind, outside.port, Some(inside));
        }
        reserved
    }

    /// Releases one session's reference to a mapping. Does nothing if `inside` does not hold `outside`.
    pub fn release_mapping(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        outside: Endpoint,
        now: Instant,
    ) {
        let linger = self.settings.port_linger_time;
        if let Some(kind) = PortSpaceKind::of(protocol)
            && let Some(address) = find_address(&mut self.addresses, outside.ip)
        {
            address.reclaim_expired_ports(kind, now, linger, MAX_PORTS_RECLAIMED_PER_CALL);
            let space = address.port_space(kind);
            space.release(inside, outside.port, now, linger);
        }
    }

    /// The inside endpoint mapped to `outside`, including while the mapping lingers after its last session.
    pub fn inside_endpoint(&self, protocol: Protocol, outside: Endpoint) -> Option<Endpoint> {
        let kind = PortSpaceKind::of(protocol)?;
        let spaces = &self.external_address(outside.ip)?.port_spaces;
        spaces.get(kind.index())?.inside_endpoint(outside.port)
    }

    /// The number of free ports of an address, in the protocol that has the fewest.
    pub fn free_port_count(&self, address: IpAddr) -> u32 {
        self.external_address(address)
            .map_or(0, ExternalAddress::min_free_ports_of_any_protocol)
    }

    /// Whether `address` has fewer free ports than [`Settings::free_ports_low_watermark`]. If not, its next shortage will be reported.
    pub fn is_low_on_ports(&mut self, address: IpAddr) -> bool {
        self.queue_address_if_low_on_ports(address);
        find_address(&mut self.addresses, address).is_some_and(|found| found.is_shortage_reported)
    }

    /// The number of ports in use by sessions, over all addresses.
    pub fn ports_in_use(&self) -> u32 {
        let spaces = self.addresses.iter().flat_map(|it| &it.port_spaces);
        spaces.map(PortSpace::ports_in_use).sum()
    }

    /// Each address with its number of ports in use, in the protocol that has the most.
    pub fn max_ports_in_use_per_address(&self) -> impl Iterator<Item = (IpAddr, u32)> {
        self.addresses.iter().map(|address| {
            let usage = address.port_spaces.iter().map(PortSpace::ports_in_use);
            (address.ip, usage.max().unwrap_or(0))
        })
    }

    /// Whether [`Nat::pop_address_low_on_ports`] would return an address.
    pub fn has_queued_shortage(&self) -> bool {
        !self.shortage_queue.is_empty()
    }

    /// Dequeues an external address that needs more port blocks. Each shortage is reported once, and again after an
    /// insufficient grant.
    pub fn pop_address_low_on_ports(&mut self) -> Option<IpAddr> {
        self.shortage_queue.pop_front()
    }

    /// The lock-free map from outside to inside endpoints, used to pass each incoming packet to the worker that has its
    /// session. [`Nat::set_addresses`] creates a new map, which must be published to the readers; all other changes
    /// appear in the existing one.
    pub fn outside_to_inside_map(&self) -> Arc<OutsideToInsideMap> {
        Arc::clone(&self.outside_to_inside_map)
    }

    fn external_address(&self, ip: IpAddr) -> Option<&ExternalAddress> {
        self.addresses.iter().find(|it| it.ip == ip)
    }

    fn queue_address_if_low_on_ports(&mut self, address: IpAddr) {
        let Some(found) = find_address(&mut self.addresses, address) else {
            return;
        };
        let is_low =
            found.min_free_ports_of_any_protocol() < self.settings.free_ports_low_watermark;
        if is_low && !found.is_shortage_reported {
            self.shortage_queue.retain(|low| *low != address);
            self.shortage_queue.push_back(address);
        }
        found.is_shortage_reported = is_low;
    }
}

impl ExternalAddress {
    fn new(ip: IpAddr, random: &mut Random) -> Self {
        Self {
            ip,
            port_spaces: PortSpaceKind::ALL.map(|_| PortSpace::new(random.random_hasher())),
            directory: Arc::new(PortToInsideMap::new(&random.random_hasher())),
            shared_ports: SharedPortByInsideEndpoint::new(&random.random_hasher()),
            is_shortage_reported: false,
        }
    }

    fn port_space(&mut self, kind: PortSpaceKind) -> &mut PortSpace {
        let [tcp, udp, icmp] = &mut self.port_spaces;
        match kind {
            PortSpaceKind::Tcp => tcp,
            PortSpaceKind::Udp => udp,
            PortSpaceKind::Icmp => icmp,
        }
    }

    /// Whether the port of `inside` is free on this address: no other endpoint holds it, and no session shares it.
    fn can_preserve_source_port(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        now: Instant,
        linger: Duration,
    ) -> bool {
        PortSpaceKind::of(protocol).is_some_and(|kind| {
            kind.is_preservable_port(inside.port)
                && self
                    .port_space(kind)
                    .can_preserve_source_port(inside, now, linger)
                && !self
                    .directory
                    .shared_port_flows
                    .uses_port(protocol, inside.port)
        })
    }

    fn min_free_ports_of_any_protocol(&self) -> u32 {
        let free = self.port_spaces.iter().map(PortSpace::free_port_count);
        free.min().unwrap_or(0)
    }

    /// Frees up to `limit` ports whose linger time has expired.
    fn reclaim_expired_ports(
        &mut self,
        kind: PortSpaceKind,
        now: Instant,
        linger: Duration,
        limit: usize,
    ) {
        let unmap = |port| self.directory.write(kind, port, None);
        if let Some(space) = self.port_spaces.get_mut(kind.index()) {
            space.reclaim_expired(now, linger, limit, unmap);
        }
    }
}

fn find_address(addresses: &mut [ExternalAddress], ip: IpAddr) -> Option<&mut ExternalAddress> {
    addresses.iter_mut().find(|address| address.ip == ip)
}
