//! Finds the shared networks that this node cannot use although their device has a carrier.
//!
//! The nodes exchange hellos on every network-interface. Where hellos stop passing both ways, each node probes hosts,
//! and reports one that replies to its peer. A node is isolated if it gets no reply from its peer's host, nor from any
//! other.
//!
//! A provider must see only the shared MAC address. On its line, only the active node sends hellos and probes, and the
//! standby replies to each hello. If the active node gets no reply to either, its peer tests the line in the active role.
//!
//! All timeouts count ticks, so a stall of this node does not look like silence on a link.

mod network;

use core::time::Duration;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use types::{Giid, MacAddr};

pub use self::network::Connectivity;
use self::network::NetworkConnectivityCheck;

/// The interval between two calls of [`DeviceCheck::tick`].
pub const LINK_CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// The target number of hellos per tick on one device. The VLANs of a larger trunk take turns, each at least once in
/// [`MAX_HELLO_PERIOD_TICKS`] ticks.
const TARGET_HELLOS_PER_DEVICE_TICK: usize = 16;
const MAX_HELLO_PERIOD_TICKS: u32 = 10;
/// The number of consecutive missed hellos after which the peer counts as absent.
const MAX_MISSED_HELLOS: u32 = 3;
/// Once this many networks of a device have a host that replies to probes, the search for hosts on its other networks
/// stops.
const MAX_MONITORED_NETWORKS: usize = 4;
/// The maximum number of unresponsive hosts per device that are reported to the peer at a time.
const MAX_REPORTED_HOSTS_PER_DEVICE: usize = 16;
/// The ticks that an active node waits before it hands the active role to its peer to test a device. This applies to a
/// device on which no hello passes and no host is known.
const TEST_SWITCHOVER_DELAY_TICKS: u32 = 25;
const TEST_SWITCHOVER_DURATION_TICKS: u32 = 150;
/// The same two times for a provider's line. The role must move before a PPPoE client gives its session up.
const LINE_TEST_SWITCHOVER_DELAY_TICKS: u32 = 5;
const LINE_TEST_SWITCHOVER_DURATION_TICKS: u32 = 50;
/// Stands for the access concentrator of a PPPoE line in the lists of hosts.
const CONCENTRATOR: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
/// The maximum number of times that the duration of a test switchover doubles. It doubles with every second repetition.
const MAX_TEST_SWITCHOVER_BACKOFF_STEPS: u32 = 5;

/// Who may send on a network, and how it is probed.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum NetworkKind {
    /// Both nodes send from their own MAC addresses.
    #[default]
    Ordinary,
    /// A provider's line with ARP and Neighbor Discovery.
    EthernetLine,
    /// A provider's line with PPPoE.
    PppoeLine,
}

impl NetworkKind {
    /// Whether only the active node sends hellos and probes, from the shared MAC address.
    pub const fn is_line(self) -> bool {
        !matches!(self, Self::Ordinary)
    }
}

/// A hello or host probe that the link check requests to be sent.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LinkCheckFrame {
    /// A link check hello to the peer node.
    Hello {
        /// The network-interface on which to send the hello.
        interface: Giid,
        /// The hello's destination: the MAC address of the peer's device, or the broadcast address.
        dst: MacAddr,
        /// Whether the peer's hellos arrive on this network-interface.
        receives_peer_hellos: bool,
    },
    /// An ARP request or neighbour solicitation for this host, on this network-interface.
    Probe(Giid, IpAddr),
    /// An LCP echo request in the PPPoE session of this network-interface.
    PppoeEcho(Giid),
}

/// The device, role and peer status that a link check reads on each tick.
#[derive(Clone, Copy, Debug)]
pub struct TickInputs<'a> {
    /// Whether the device has a carrier.
    pub has_carrier: bool,
    /// Whether this node has the active role.
    pub is_active: bool,
    /// Whether the device has an address. A DHCP uplink has none until its first lease.
    pub has_address: bool,
    /// The hosts that reply to the peer's probes, by network-interface, on all devices; `None` while the peer is not
    /// known to run link checks.
    pub peer_reachable_hosts: Option<&'a [(Giid, IpAddr)]>,
}

/// The progress of a test switchover, in which the peer gets the active role to test a device on which no hello passes
/// and no host is known.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum LinkTestSwitchoverState {
    #[default]
    Idle,
    /// The remaining ticks in the active role before this node hands the role to its peer.
    DueIn(u32),
    Done,
}

/// Checks the connectivity of each network on one shared device, by hellos to the peer and probes of hosts.
#[derive(Debug, Default)]
pub struct DeviceCheck {
    networks: BTreeMap<Giid, NetworkConnectivityCheck>,
    ticks: u32,
    /// The peer's MAC address, and the ticks since its last hello on any VLAN.
    peer: Option<(MacAddr, u32)>,
    trial: LinkTestSwitchoverState,
    /// How many times the test switchover has been repeated because the device has no address.
    trial_repeats: u32,
}

impl DeviceCheck {
    /// Sets the device's networks and their known hosts, best first. A network that is added after startup gets a grace
    /// period for the peer to add it too.
    pub fn configure<'a>(
        &mut self,
        networks: impl Iterator<Item = (Giid, &'a [IpAddr])>,
        kind: impl Fn(Giid) -> NetworkKind,
        is_startup: bool,
    ) {
        let mut before = std::mem::take(&mut self.networks);
        for (interface, hosts) in networks {
            let mut network = before
                .remove(&interface)
                .filter(|it| it.kind == kind(interface))
                .unwrap_or_else(|| NetworkConnectivityCheck::new(kind(interface), is_startup));
            network.set_hosts(if network.kind == NetworkKind::PppoeLine {
                &[CONCENTRATOR]
            } else {
                hosts
            });
            self.networks.insert(interface, network);
        }
    }

    /// Handles a hello from the peer. Returns an immediate reply if it is the first one after a silence.
    pub fn on_hello(
        &mut self,
        interface: Giid,
        src: MacAddr,
        is_two_way: bool,
    ) -> Option<LinkCheckFrame> {
        let is_first = self.networks.get_mut(&interface)?.on_hello(is_two_way);
        self.peer = Some((src, 0));
        is_first.then_some(LinkCheckFrame::Hello {
            interface,
            dst: src,
            receives_peer_hellos: true,
        })
    }

    /// Handles the active node's hello on a provider's line, and returns the standby's reply. The switches have just learned
    /// `shared_mac` from the hello, so they do not flood the reply to the provider.
    pub fn on_line_hello(
        &mut self,
        interface: Giid,
        shared_mac: MacAddr,
        is_two_way: bool,
    ) -> Option<LinkCheckFrame> {
        self.networks.get_mut(&interface)?.on_hello(is_two_way);
        self.peer = Some((self.peer.map_or(MacAddr::BROADCAST, |(mac, _)| mac), 0));
        Some(LinkCheckFrame::Hello {
            interface,
            dst: shared_mac,
            receives_peer_hellos: true,
        })
    }

    /// Handles the reply to a [`LinkCheckFrame::PppoeEcho`].
    pub fn on_pppoe_echo_reply(&mut self, interface: Giid) {
        if let Some(network) = self.networks.get_mut(&interface) {
            network.on_probe_reply(CONCENTRATOR);
        }
    }

    /// Handles the reply of `host` to this node's probe.
    pub fn on_probe_reply(&mut self, host: IpAddr) {
        let networks = self.networks.values_mut();
        for network in networks.filter(|it| it.kind != NetworkKind::PppoeLine) {
            network.on_probe_reply(host);
        }
    }

    /// Advances the timers. Returns hellos, and at most two probes to stay below the ARP inspection limits of switches.
    pub fn tick(&mut self, inputs: TickInputs<'_>) -> Vec<LinkCheckFrame> {
        self.ticks = self.ticks.wrapping_add(1);
        let aged = self.peer.map(|(mac, age)| (mac, age + 1));
        self.peer = aged.filter(|(_, age)| inputs.has_carrier && *age < MAX_MISSED_HELLOS);
        let period = self.networks.len().div_ceil(TARGET_HELLOS_PER_DEVICE_TICK);
        let period = u32::try_from(period)
            .unwrap_or(MAX_HELLO_PERIOD_TICKS)
            .clamp(1, MAX_HELLO_PERIOD_TICKS);
        let timeout = self.peer.map_or(0, |_| MAX_MISSED_HELLOS * period);
        let mut frames = Vec::new();
        for (turn, (&interface, network)) in (0..).zip(&mut self.networks) {
            network.tick(interface, inputs, timeout);
            let receives_peer_hellos = network.receives_peer_hellos();
            let dst = self.peer.map_or(MacAddr::BROADCAST, |(mac, _)| mac);
            let period = period.max(network.hello_interval_ticks());
            let may_send = !network.kind.is_line()
                || (inputs.is_active && inputs.peer_reachable_hosts.is_some());
            if inputs.has_carrier
                && may_send
                && self.ticks.wrapping_add(turn).is_multiple_of(period)
            {
                frames.push(LinkCheckFrame::Hello {
                    interface,
                    dst,
                    receives_peer_hellos,
                });
            }
        }
        let may_search = self.reachable_hosts().count() < MAX_MONITORED_NETWORKS;
        let networks = self.networks.iter_mut();
        let due =
            networks.filter_map(|it| Some((it.1.probe_urgency_and_ticks_waited(may_search)?, it)));
        if let Some((_, (&interface, network))) = due.max_by_key(|(priority, _)| *priority) {
            let hosts = network.next_probe_targets().into_iter();
            match network.kind {
                // A standby sends no probe, and so counts a miss.
                NetworkKind::EthernetLine | NetworkKind::PppoeLine if !inputs.is_active => {}
                NetworkKind::PppoeLine => frames.push(LinkCheckFrame::PppoeEcho(interface)),
                NetworkKind::Ordinary | NetworkKind::EthernetLine => {
                    frames.extend(hosts.map(|host| LinkCheckFrame::Probe(interface, host)));
                }
            }
        }
        self.advance_test_switchover(inputs);
        frames
    }

    fn advance_test_switchover(&mut self, inputs: TickInputs<'_>) {
        let has_silent_line = self
            .networks
            .values()
            .any(|it| it.kind.is_line() && it.state() == Connectivity::Silent);
        let (delay, duration) = if has_silent_line {
            (
                LINE_TEST_SWITCHOVER_DELAY_TICKS,
                LINE_TEST_SWITCHOVER_DURATION_TICKS,
            )
        } else {
            (TEST_SWITCHOVER_DELAY_TICKS, TEST_SWITCHOVER_DURATION_TICKS)
        };
        let is_untestable =
            has_silent_line || self.states().all(|(_, it)| it == Connectivity::Untested);
        self.trial = match self.trial {
            _ if !is_untestable || inputs.peer_reachable_hosts.is_none() => {
                LinkTestSwitchoverState::Idle
            }
            LinkTestSwitchoverState::Idle => {
                self.trial_repeats = 0;
                LinkTestSwitchoverState::DueIn(delay)
            }
            LinkTestSwitchoverState::DueIn(left) if inputs.is_active => {
                LinkTestSwitchoverState::DueIn(left.saturating_sub(1))
            }
            LinkTestSwitchoverState::Done
                if inputs.is_active && (has_silent_line || !inputs.has_address) =>
            {
                self.trial_repeats = self.trial_repeats.saturating_add(1);
                LinkTestSwitchoverState::DueIn(
                    duration << (self.trial_repeats / 2).min(MAX_TEST_SWITCHOVER_BACKOFF_STEPS),
                )
            }
            LinkTestSwitchoverState::DueIn(0) | LinkTestSwitchoverState::Done => {
                LinkTestSwitchoverState::Done
            }
            // A node that has been standby for longer than a startup takes gets the role for the peer's trial.
            LinkTestSwitchoverState::DueIn(_) if self.ticks > TEST_SWITCHOVER_DELAY_TICKS => {
                LinkTestSwitchoverState::DueIn(duration)
            }
            waiting @ LinkTestSwitchoverState::DueIn(_) => waiting,
        };
    }

    /// The connectivity of each network on the device.
    pub fn states(&self) -> impl Iterator<Item = (Giid, Connectivity)> {
        self.networks.iter().map(|(id, it)| (*id, it.state()))
    }

    /// The networks on which hellos do not pass but a host replies to probes, each with that host.
    pub fn reachable_hosts(&self) -> impl Iterator<Item = (Giid, IpAddr)> {
        self.networks
            .iter()
            .filter_map(|(id, it)| Some((*id, it.answering_host()?)))
    }

    /// Some of the hosts that do not reply to this node's probes, for the peer to probe too: a peer that has just
    /// started may know no hosts.
    pub fn unanswered_hosts(&self) -> impl Iterator<Item = (Giid, IpAddr)> {
        let networks = self.networks.iter();
        let hosts = networks.flat_map(|(id, it)| it.unanswered_hosts().map(|host| (*id, host)));
        hosts.take(MAX_REPORTED_HOSTS_PER_DEVICE)
    }

    /// Adds a host from the peer's [`DeviceCheck::unanswered_hosts`] list to the hosts that this node probes.
    pub fn add_probe_target_from_peer(&mut self, interface: Giid, host: IpAddr) {
        if let Some(network) = self.networks.get_mut(&interface) {
            network.add_probe_target_from_peer(host);
        }
    }

    /// The MAC address of the peer's device, while its hellos arrive.
    pub fn peer_mac(&self) -> Option<MacAddr> {
        self.peer.map(|(mac, _)| mac)
    }

    /// Whether the peer's hellos arrive on any VLAN.
    pub const fn receives_peer_hellos(&self) -> bool {
        self.peer.is_some()
    }

    /// Whether the device counts as having no link: a network is isolated, and none works.
    pub fn counts_as_link_down(&self) -> bool {
        self.states().any(|(_, it)| it == Connectivity::Isolated)
            && !self.states().any(|(_, it)| it.can_send_and_receive())
    }

    /// Whether the peer should get the active role to test this device, because only an active node obtains a DHCP
    /// lease, learns hosts and sends to a provider.
    pub fn is_test_switchover_due(&self) -> bool {
        self.trial == LinkTestSwitchoverState::DueIn(0)
    }

    /// The networks whose silence may be a fault of this node's port, for which the role is about to move.
    pub fn suspect_networks(&self) -> impl Iterator<Item = Giid> {
        let is_test_near = matches!(
            self.trial,
            LinkTestSwitchoverState::DueIn(..=LINE_TEST_SWITCHOVER_DELAY_TICKS)
        );
        let suspects = self.states().filter(move |(_, it)| {
            *it == Connectivity::Checking || (*it == Connectivity::Silent && is_test_near)
        });
        suspects.map(|(interface, _)| interface)
    }
}

#[cfg(test)]
mod tests;
