//! Finds the shared networks that this node cannot use although their device has a carrier.
//!
//! The nodes exchange hellos on every network-interface. Where hellos stop passing both ways, each node probes hosts, and
//! tells its peer one that answers. A node is isolated if that host does not answer it, and no other host does.
//!
//! All timeouts count ticks, so a stall of this node does not look like silence on a link.

mod network;

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::IpAddr;

use types::{Giid, MacAddr};

pub use self::network::Connectivity;
use self::network::Network;

/// Between two calls of [`DeviceCheck::tick`].
pub const TICK: Duration = Duration::from_millis(200);
/// Hellos per tick. The VLANs of a larger trunk take turns, each at least once in [`MAX_PERIOD`] ticks.
const HELLOS_PER_TICK: usize = 16;
const MAX_PERIOD: u32 = 10;
/// Hello periods without a hello after which the peer counts as absent.
const MISSED: u32 = 3;
/// The networks of one device on which an answering host is kept under observation.
const MAX_OBSERVED: usize = 4;
/// The silent hosts of one device that are reported to the peer at a time.
const MAX_UNANSWERED: usize = 16;
/// Ticks before an active node lets its peer try a device that cannot be tested, and before the peer returns the role.
const TRIAL_AFTER: u32 = 25;
const TRIAL_LENGTH: u32 = 150;
/// The length doubles with every second repetition, this many times at most.
const MAX_DOUBLINGS: u32 = 5;

/// A frame to send.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Transmit {
    /// A hello.
    Hello {
        /// Its network-interface.
        interface: Giid,
        /// The peer's device, or the broadcast address.
        dst: MacAddr,
        /// Whether the peer's hellos arrive there.
        hears_peer: bool,
    },
    /// An ARP request or neighbour solicitation.
    Probe(Giid, IpAddr),
}

/// The inputs of one tick.
#[derive(Clone, Copy, Debug)]
pub struct Observed<'a> {
    /// Whether the device has a carrier.
    pub has_carrier: bool,
    /// Whether this node is active.
    pub is_active: bool,
    /// Whether the device has an address. A DHCP uplink has none until its first lease.
    pub has_address: bool,
    /// The peer's [`DeviceCheck::reached`] of all devices; `None` while the peer is not known to run link checks.
    pub peer_reaches: Option<&'a [(Giid, IpAddr)]>,
}

/// The state of a device on which no hello passes and no host is known.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Trial {
    #[default]
    Idle,
    /// Ticks in the active role until the peer should get it.
    DueIn(u32),
    Done,
}

/// Checks the networks of one shared device.
#[derive(Debug, Default)]
pub struct DeviceCheck {
    networks: BTreeMap<Giid, Network>,
    ticks: u32,
    /// The peer's MAC address, and the ticks since its last hello on any VLAN.
    peer: Option<(MacAddr, u32)>,
    trial: Trial,
    /// How often the trial has been repeated for lack of an address.
    retrials: u32,
}

impl DeviceCheck {
    /// Sets the networks and their known hosts, best first. After startup, the peer gets time to add a new network too.
    pub fn configure<'a>(
        &mut self,
        networks: impl Iterator<Item = (Giid, &'a [IpAddr])>,
        is_startup: bool,
    ) {
        let mut before = std::mem::take(&mut self.networks);
        for (interface, hosts) in networks {
            let mut network = before
                .remove(&interface)
                .unwrap_or_else(|| Network::new(is_startup));
            network.set_hosts(hosts);
            self.networks.insert(interface, network);
        }
    }

    /// Handles a hello of the peer. The first one after a silence gets an immediate reply.
    pub fn hello(&mut self, interface: Giid, src: MacAddr, hears_us: bool) -> Option<Transmit> {
        let is_first = self.networks.get_mut(&interface)?.hello(hears_us);
        self.peer = Some((src, 0));
        is_first.then_some(Transmit::Hello {
            interface,
            dst: src,
            hears_peer: true,
        })
    }

    /// Handles a reply to this node's probe.
    pub fn answered(&mut self, host: IpAddr) {
        for network in self.networks.values_mut() {
            network.answered(host);
        }
    }

    /// Advances the timers. Returns hellos, and at most two probes to stay below the ARP inspection limits of switches.
    pub fn tick(&mut self, seen: Observed<'_>) -> Vec<Transmit> {
        self.ticks = self.ticks.wrapping_add(1);
        let aged = self.peer.map(|(mac, age)| (mac, age + 1));
        self.peer = aged.filter(|(_, age)| seen.has_carrier && *age < MISSED);
        let period = self.networks.len().div_ceil(HELLOS_PER_TICK);
        let period = u32::try_from(period)
            .unwrap_or(MAX_PERIOD)
            .clamp(1, MAX_PERIOD);
        let timeout = self.peer.map_or(0, |_| MISSED * period);
        let mut frames = Vec::new();
        for (turn, (&interface, network)) in (0..).zip(&mut self.networks) {
            network.tick(interface, seen, timeout);
            let hears_peer = network.hears_peer();
            let dst = self.peer.map_or(MacAddr::BROADCAST, |(mac, _)| mac);
            let period = period.max(network.hello_period());
            if seen.has_carrier && self.ticks.wrapping_add(turn).is_multiple_of(period) {
                frames.push(Transmit::Hello {
                    interface,
                    dst,
                    hears_peer,
                });
            }
        }
        let may_search = self.reached().count() < MAX_OBSERVED;
        let networks = self.networks.iter_mut();
        let due = networks.filter_map(|it| Some((it.1.probe_priority(may_search)?, it)));
        if let Some((_, (&interface, network))) = due.max_by_key(|(priority, _)| *priority) {
            let hosts = network.probe().into_iter();
            frames.extend(hosts.map(|host| Transmit::Probe(interface, host)));
        }
        self.advance_trial(seen);
        frames
    }

    fn advance_trial(&mut self, seen: Observed<'_>) {
        let is_untestable = self.states().all(|(_, it)| it == Connectivity::Untested);
        self.trial = match self.trial {
            _ if !is_untestable || seen.peer_reaches.is_none() => Trial::Idle,
            Trial::Idle => {
                self.retrials = 0;
                Trial::DueIn(TRIAL_AFTER)
            }
            Trial::DueIn(left) if seen.is_active => Trial::DueIn(left.saturating_sub(1)),
            Trial::Done if seen.is_active && !seen.has_address => {
                self.retrials = self.retrials.saturating_add(1);
                Trial::DueIn(TRIAL_LENGTH << (self.retrials / 2).min(MAX_DOUBLINGS))
            }
            Trial::DueIn(0) | Trial::Done => Trial::Done,
            // A node that has been standby for longer than a startup takes gets the role for the peer's trial.
            Trial::DueIn(_) if self.ticks > TRIAL_AFTER => Trial::DueIn(TRIAL_LENGTH),
            waiting @ Trial::DueIn(_) => waiting,
        };
    }

    /// The state of each network.
    pub fn states(&self) -> impl Iterator<Item = (Giid, Connectivity)> {
        self.networks.iter().map(|(id, it)| (*id, it.state()))
    }

    /// The networks on which hellos do not pass and a host answers, with that host.
    pub fn reached(&self) -> impl Iterator<Item = (Giid, IpAddr)> {
        self.networks
            .iter()
            .filter_map(|(id, it)| Some((*id, it.answering_host()?)))
    }

    /// Some of the hosts that this node probes in vain. A peer that has just started may know none.
    pub fn unanswered(&self) -> impl Iterator<Item = (Giid, IpAddr)> {
        let networks = self.networks.iter();
        let hosts = networks.flat_map(|(id, it)| it.unanswered().map(|host| (*id, host)));
        hosts.take(MAX_UNANSWERED)
    }

    /// Adds one of the peer's [`DeviceCheck::unanswered`] hosts to those that this node probes.
    pub fn suggest(&mut self, interface: Giid, host: IpAddr) {
        if let Some(network) = self.networks.get_mut(&interface) {
            network.suggest(host);
        }
    }

    /// Whether the peer's hellos arrive on any VLAN.
    pub const fn hears_peer(&self) -> bool {
        self.peer.is_some()
    }

    /// Whether the device counts as having no link: a network is isolated, and none works.
    pub fn is_dead(&self) -> bool {
        self.states().any(|(_, it)| it == Connectivity::Isolated)
            && !self.states().any(|(_, it)| it.passes_frames())
    }

    /// Whether the peer should get the role, because only an active node obtains a lease and learns hosts.
    pub fn wants_trial(&self) -> bool {
        self.trial == Trial::DueIn(0)
    }
}

#[cfg(test)]
mod tests;
