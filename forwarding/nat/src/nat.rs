//! The NAT mappings of a node.

mod port_allocation;

use core::time::Duration;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;

use types::{DropReason, Endpoint, Instant, Protocol};

use crate::directory::{AddressDirectory, Directory};
use crate::port_block::Block;
use crate::port_space::{PortSpace, Reserved, SpaceKind};
use crate::random::Random;
use crate::shared_ports::SharedPorts;

/// The maximum number of expired ports reclaimed per call, so that no session setup pays for thousands.
const RECLAIM_LIMIT: usize = 16;
/// The maximum number of expired ports reclaimed when no port is free.
const RECLAIM_LIMIT_WHEN_EXHAUSTED: usize = 1024;

/// The parameters of NAT port allocation.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// The seed for port selection. It is random at each start, so that ports cannot be predicted (RFC 6056).
    pub seed: u64,
    /// How long a mapping keeps its port after its last session has ended, so that late packets do not reach another
    /// inside host.
    ///
    /// The session table already keeps a closed TCP connection for minutes, so a few seconds suffice here.
    pub linger: Duration,
    /// More blocks are requested when an address has fewer free ports than this in any protocol.
    pub low_water: u32,
}

impl Settings {
    /// The default settings with `seed`: a linger time of five seconds, and a low-water mark of half a block.
    pub const fn with_seed(seed: u64) -> Self {
        Self {
            seed,
            linger: Duration::from_secs(5),
            low_water: 256,
        }
    }
}

/// The result of mapping an inside endpoint.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Mapping {
    /// The translated address and port.
    pub outside: Endpoint,
    /// Whether the mapping was newly created.
    pub fresh: bool,
}

/// The NAT mappings of a node. All session processors share one instance, and lock it only when a session starts or
/// ends.
#[derive(Debug)]
pub struct Nat {
    settings: Settings,
    addresses: Vec<ExternalAddress>,
    random: Random,
    directory: Arc<Directory>,
    low: VecDeque<IpAddr>,
}

#[derive(Debug)]
struct ExternalAddress {
    ip: IpAddr,
    spaces: [PortSpace; SpaceKind::COUNT],
    directory: Arc<AddressDirectory>,
    shared_ports: SharedPorts,
    /// Whether the address is below the low-water mark, and that has been reported since the last grant.
    low_reported: bool,
}

impl Nat {
    /// Creates a NAT without mappings or granted blocks, so that every address starts below the low-water mark.
    pub fn new(settings: Settings, addresses: &[IpAddr]) -> Self {
        let mut nat = Self {
            settings,
            addresses: Vec::new(),
            random: Random::new(settings.seed),
            directory: Arc::default(),
            low: VecDeque::new(),
        };
        nat.set_addresses(addresses);
        nat
    }

    /// Replaces the external addresses. Those that remain keep their mappings and grants. End an address's sessions
    /// before removing it, because its mappings are discarded.
    pub fn set_addresses(&mut self, addresses: &[IpAddr]) {
        self.addresses.retain(|known| addresses.contains(&known.ip));
        self.low.retain(|address| addresses.contains(address));
        for ip in addresses {
            if self.addresses.iter().all(|known| known.ip != *ip) {
                let address = ExternalAddress::new(*ip, &mut self.random);
                self.addresses.push(address);
                self.check_low_water(*ip);
            }
        }
        let all = self.addresses.iter();
        let directories = all.map(|it| (it.ip, Arc::clone(&it.directory)));
        self.directory = Arc::new(Directory::new(directories.collect()));
    }

    /// Allows this node to allocate ports from `block`.
    pub fn grant(&mut self, address: IpAddr, block: Block) {
        if let Some(found) = find(&mut self.addresses, address) {
            found.spaces.iter_mut().for_each(|space| space.grant(block));
            found.low_reported = false;
            self.low.retain(|low| *low != address);
            self.check_low_water(address);
        }
    }

    /// Whether this node may allocate from the block.
    pub fn is_granted(&self, address: IpAddr, block: Block) -> bool {
        let known = self.addresses.iter().find(|known| known.ip == address);
        let space = known.and_then(|known| known.spaces.first());
        space.is_some_and(|space| space.is_granted(block))
    }

    /// Stops this node from allocating ports from `block`. Existing mappings in it stay.
    pub fn revoke(&mut self, address: IpAddr, block: Block) {
        if let Some(found) = find(&mut self.addresses, address) {
            found.spaces.iter_mut().for_each(|it| it.revoke(block));
            self.check_low_water(address);
        }
    }

    /// Revokes all `blocks` if the remaining ones have enough free ports, and otherwise none. Returns whether it did.
    ///
    /// Enough means [`Settings::low_water`] in every protocol. The number of remaining blocks is irrelevant, because
    /// they may be full.
    pub fn try_revoke_blocks(&mut self, address: IpAddr, blocks: &[Block]) -> bool {
        let Some(found) = find(&mut self.addresses, address) else {
            return true;
        };
        let has_enough = |space: &PortSpace| space.free_without(blocks) >= self.settings.low_water;
        let can = found.spaces.iter().all(has_enough);
        if can {
            for block in blocks {
                self.revoke(address, *block);
            }
        }
        can
    }

    /// Maps `inside` to an endpoint on `external` for one more session; pair each `Ok` with a [`Nat::release`]. The
    /// mapping is the same for all destinations.
    pub fn map(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        external: IpAddr,
        now: Instant,
    ) -> Result<Mapping, DropReason> {
        let kind = SpaceKind::of(protocol).ok_or(DropReason::UnsupportedProtocol)?;
        let address = find(&mut self.addresses, external).ok_or(DropReason::NatExhausted)?;
        let linger = self.settings.linger;
        address.reclaim(kind, now, linger, RECLAIM_LIMIT);
        let mapping = |port, fresh| Mapping {
            outside: Endpoint::new(external, port),
            fresh,
        };
        if let Some(port) = address.space(kind).join(inside) {
            return Ok(mapping(port, false));
        }
        let mut port = address.space(kind).allocate(inside, &mut self.random);
        if port.is_none() {
            address.reclaim(kind, now, linger, RECLAIM_LIMIT_WHEN_EXHAUSTED);
            port = address.space(kind).allocate(inside, &mut self.random);
        }
        if let Some(port) = port {
            address.directory.write(kind, port, Some(inside));
        }
        self.check_low_water(external);
        Ok(mapping(port.ok_or(DropReason::NatExhausted)?, true))
    }

    /// Reserves the mapping of a replicated session, whichever node's block it is in. Call this once for each session
    /// added to a table, and [`Nat::release`] once when that session is removed.
    ///
    /// A session whose reservation conflicted may be released too. That is harmless unless the same mapping was freed
    /// and reserved in between; at worst the newer session then loses its reservation.
    pub fn reserve(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        outside: Endpoint,
        now: Instant,
    ) -> Reserved {
        let kind = SpaceKind::of(protocol).filter(|_| Block::of(outside.port).is_some());
        let Some((kind, address)) = kind.zip(find(&mut self.addresses, outside.ip)) else {
            return Reserved::Unmanaged;
        };
        address.reclaim(kind, now, self.settings.linger, RECLAIM_LIMIT);
        let reserved = address.space(kind).reserve(inside, outside.port);
        if reserved == Reserved::Fresh {
            address.directory.write(kind, outside.port, Some(inside));
        }
        reserved
    }

    /// Releases one session's reference to a mapping. Does nothing if `inside` does not hold `outside`.
    pub fn release(
        &mut self,
        protocol: Protocol,
        inside: Endpoint,
        outside: Endpoint,
        now: Instant,
    ) {
        let linger = self.settings.linger;
        if let Some(kind) = SpaceKind::of(protocol)
            && let Some(address) = find(&mut self.addresses, outside.ip)
        {
            address.reclaim(kind, now, linger, RECLAIM_LIMIT);
            address
                .space(kind)
                .release(inside, outside.port, now, linger);
        }
    }

    /// The inside endpoint mapped to `outside`, including while the mapping lingers after its last session.
    pub fn inside_of(&self, protocol: Protocol, outside: Endpoint) -> Option<Endpoint> {
        let kind = SpaceKind::of(protocol)?;
        let address = self.addresses.iter().find(|known| known.ip == outside.ip)?;
        address.spaces.get(kind.index())?.inside_of(outside.port)
    }

    /// The number of free ports of an address, in the protocol that has the fewest.
    pub fn free_ports(&self, address: IpAddr) -> u32 {
        let known = self.addresses.iter().find(|known| known.ip == address);
        known.map_or(0, ExternalAddress::free)
    }

    /// Whether `address` has fewer free ports than [`Settings::low_water`]. If not, its next shortage will be reported.
    pub fn is_low_on_ports(&mut self, address: IpAddr) -> bool {
        self.check_low_water(address);
        find(&mut self.addresses, address).is_some_and(|found| found.low_reported)
    }

    /// The number of ports in use by sessions, over all addresses.
    pub fn ports_in_use(&self) -> u32 {
        let spaces = self.addresses.iter().flat_map(|address| &address.spaces);
        spaces.map(PortSpace::in_use).sum()
    }

    /// Each address with its number of ports in use, in the protocol that has the most.
    pub fn max_usage_per_address(&self) -> impl Iterator<Item = (IpAddr, u32)> {
        let busiest =
            |address: &ExternalAddress| address.spaces.iter().map(PortSpace::in_use).max();
        let addresses = self.addresses.iter();
        addresses.map(move |address| (address.ip, busiest(address).unwrap_or(0)))
    }

    /// Dequeues an address that needs more blocks. Each shortage is reported once, and again after an insufficient
    /// grant.
    pub fn take_low_water(&mut self) -> Option<IpAddr> {
        self.low.pop_front()
    }

    /// The lock-free view for steering. [`Nat::set_addresses`] creates a new one, which must be published to the
    /// readers; all other changes appear in the existing one.
    pub fn directory(&self) -> Arc<Directory> {
        Arc::clone(&self.directory)
    }

    fn check_low_water(&mut self, address: IpAddr) {
        let Some(found) = find(&mut self.addresses, address) else {
            return;
        };
        let is_low = found.free() < self.settings.low_water;
        if is_low && !found.low_reported {
            self.low.retain(|low| *low != address);
            self.low.push_back(address);
        }
        found.low_reported = is_low;
    }
}

impl ExternalAddress {
    fn new(ip: IpAddr, random: &mut Random) -> Self {
        Self {
            ip,
            spaces: SpaceKind::ALL.map(|_| PortSpace::new(random.hasher())),
            directory: Arc::new(AddressDirectory::new(&random.hasher())),
            shared_ports: SharedPorts::new(&random.hasher()),
            low_reported: false,
        }
    }

    fn space(&mut self, kind: SpaceKind) -> &mut PortSpace {
        let [tcp, udp, icmp] = &mut self.spaces;
        match kind {
            SpaceKind::Tcp => tcp,
            SpaceKind::Udp => udp,
            SpaceKind::Icmp => icmp,
        }
    }

    fn free(&self) -> u32 {
        self.spaces.iter().map(PortSpace::free).min().unwrap_or(0)
    }

    fn reclaim(&mut self, kind: SpaceKind, now: Instant, linger: Duration, limit: usize) {
        let directory = Arc::clone(&self.directory);
        self.space(kind).reclaim(now, linger, limit, |port| {
            directory.write(kind, port, None);
        });
    }
}

fn find(addresses: &mut [ExternalAddress], ip: IpAddr) -> Option<&mut ExternalAddress> {
    addresses.iter_mut().find(|address| address.ip == ip)
}
