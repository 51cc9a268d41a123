//! Runs [`vrrp_machine::link_check`] on the sockets of a group's members.

mod frame_tests;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use types::{Giid, Instant, MacAddr, NodeId, VlanId};
use vrrp_machine::frame_tests::{FrameKind, FrameTests};
use vrrp_machine::link_check::{
    Connectivity, DeviceCheck, LINK_CHECK_INTERVAL, LinkCheckFrame, NetworkKind, TickInputs,
};
use wire::link_hello::{Codec, Hello};
use wire::{ethernet, presence};

use crate::member::Member;
use crate::plan::GroupPlan;

/// The base priority penalty for being isolated on a VLAN of a working device. It exceeds that for failed services.
const BASE_ISOLATION_PENALTY: u16 = 400;
/// The additional priority penalty for each isolated VLAN, up to [`MAX_PENALIZED_VLANS`] of them.
const PENALTY_PER_ISOLATED_VLAN: u16 = 16;
const MAX_PENALIZED_VLANS: usize = 8;
/// The priority penalty that hands the active role to the peer, so that the peer can test a device. It is the smallest
/// penalty that outweighs any difference between configured priorities.
const TEST_SWITCHOVER_PENALTY: u16 = 254;
/// After this many ticks on a silent line, that penalty rises by one. An operator's switchover accepts the penalties of its first
/// ten seconds, but must not keep the role on a node that cannot reach the provider.
const TICKS_UNTIL_SILENT_LINE_IS_NEW_LOSS: u32 = 60;

/// The networks that the link checks test, and the peer's results from its status message.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LinkCheckPlan {
    /// The networks to check, by Linux device.
    pub devices: BTreeMap<String, BTreeMap<Giid, NetworkPlan>>,
    /// The hosts that reply to the peer's probes, from its recent status message. Used while no hello arrives.
    pub peer_reachable_hosts: Option<Vec<(Giid, IpAddr)>>,
    /// The hosts that do not reply to the peer's probes, from its recent status message.
    pub peer_unanswered_hosts: Vec<(Giid, IpAddr)>,
}

/// The link check settings of one shared network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NetworkPlan {
    /// The network-interface's VLAN.
    pub vlan: VlanId,
    /// Whether the network is a provider's line, and of which kind.
    pub kind: NetworkKind,
    /// The largest payload of an Ethernet frame that the router sends on the network.
    pub mtu: u16,
    /// The source address of ARP requests: this node's own address, the router's on a provider's line, or the unspecified
    /// address.
    pub source: Ipv4Addr,
    /// The hosts to probe, best first.
    pub hosts_to_probe: Vec<IpAddr>,
}

/// The results of a group's link checks.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LinkCheckStatus {
    /// The state of each checked network-interface.
    pub connectivity_by_interface: BTreeMap<Giid, Connectivity>,
    /// The hosts that reply to this node's probes, which it reports to its peer.
    pub reachable_hosts: Vec<(Giid, IpAddr)>,
    /// The hosts that do not reply to this node's probes, which it reports to its peer.
    pub unanswered_hosts: Vec<(Giid, IpAddr)>,
    /// The kinds of frame that are lost on networks that pass ordinary hellos.
    pub lost_frames: Vec<(Giid, FrameKind)>,
    /// The Ethernet lines on which this node is active, and neither the peer nor the provider replies.
    pub silent_lines: Vec<Giid>,
    /// See [`DeviceCheck::suspect_networks`].
    pub suspect_networks: Vec<Giid>,
}

impl LinkCheckStatus {
    /// Whether this node is isolated on `interface`.
    pub fn is_isolated(&self, interface: Giid) -> bool {
        self.connectivity_by_interface.get(&interface) == Some(&Connectivity::Isolated)
    }
}

/// A hello of the peer, with the addresses and length of its frame.
pub(crate) struct ReceivedHello {
    hello: Hello,
    src: MacAddr,
    dst: MacAddr,
    length: usize,
}

#[derive(Debug)]
pub(crate) struct LinkChecks {
    node: NodeId,
    codec: Codec,
    plan: Arc<LinkCheckPlan>,
    devices: BTreeMap<String, DeviceCheck>,
    frame_tests: BTreeMap<String, FrameTests>,
    /// The hosts that reply to the peer's probes, from its last hello.
    peer_reachable_hosts: Vec<(Giid, IpAddr)>,
    /// For how many ticks this node has been active on a silent line.
    silent_line_ticks: u32,
    pub(crate) next_tick_at: Instant,
    pub(crate) status: Arc<LinkCheckStatus>,
    pub(crate) priority_penalty: u16,
}

impl LinkChecks {
    pub(crate) fn new(plan: &GroupPlan) -> Self {
        let key = plan.heartbeat_key.clone();
        Self {
            node: plan.node,
            codec: Codec::new(&plan.cluster_name, plan.group.as_str(), key),
            plan: Arc::default(),
            devices: BTreeMap::new(),
            frame_tests: BTreeMap::new(),
            peer_reachable_hosts: Vec::new(),
            silent_line_ticks: 0,
            next_tick_at: Instant::START,
            status: Arc::default(),
            priority_penalty: 0,
        }
    }

    pub(crate) fn configure(&mut self, plan: Arc<LinkCheckPlan>) {
        if Arc::ptr_eq(&plan, &self.plan) {
            return;
        }
        let is_startup = self.devices.is_empty();
        self.devices
            .retain(|name, _| plan.devices.contains_key(name));
        self.frame_tests
            .retain(|name, _| plan.devices.contains_key(name));
        for (name, networks) in &plan.devices {
            self.frame_tests.entry(name.clone()).or_default();
            let kind = |id| networks.get(&id).map_or_default(|it| it.kind);
            let networks = networks
                .iter()
                .map(|(id, it)| (*id, it.hosts_to_probe.as_slice()));
            let check = self.devices.entry(name.clone()).or_default();
            check.configure(networks, kind, is_startup);
        }
        self.plan = plan;
    }

    /// Parses `frame`, if it is a link check hello from the peer.
    pub(crate) fn parse_hello(&self, frame: &[u8]) -> Option<ReceivedHello> {
        let (src, hello) = self.codec.parse(frame)?;
        let (header, _) = ethernet::Header::parse(frame)?;
        (hello.node != self.node).then_some(ReceivedHello {
            hello,
            src,
            dst: header.dst,
            length: frame.len(),
        })
    }

    pub(crate) fn on_hello(&mut self, member: &Member, is_active: bool, received: ReceivedHello) {
        if received.hello.test.is_some() {
            return self.on_test(member, is_active, &received);
        }
        let ReceivedHello {
            hello, src, dst, ..
        } = received;
        let (interface, is_two_way) = (hello.interface, hello.receives_peer_hellos);
        let network = self.network(member, interface);
        let provider_mac = network.and_then(|it| provider_mac(member, it));
        // On a provider's line, a hello does not count between two active nodes, nor between two standbys.
        if provider_mac == Some(if is_active { src } else { dst }) {
            return;
        }
        if let Some(tests) = self.frame_tests.get_mut(member.device()) {
            tests.on_hello(interface, is_two_way && hello.answers_tests);
        }
        let reply = self.devices.get_mut(member.device()).and_then(|check| {
            if provider_mac.is_some() && !is_active {
                check.on_line_hello(interface, src, is_two_way)
            } else {
                check.on_hello(interface, src, is_two_way)
            }
        });
        if let Some(reply) = reply {
            self.send(member, is_active, reply);
        }
        self.add_probe_targets_from_peer(&hello.unreachable_hosts);
        self.peer_reachable_hosts = hello.reachable_hosts;
    }

    fn add_probe_targets_from_peer(&mut self, hosts: &[(Giid, IpAddr)]) {
        for check in self.devices.values_mut() {
            for &(interface, host) in hosts {
                check.add_probe_target_from_peer(interface, host);
            }
        }
    }

    /// Reads the hosts' replies, and sends the next hellos and probes.
    pub(crate) fn tick(
        &mut self,
        members: &[Member],
        is_active: bool,
        buffer: &mut [u8],
        now: Instant,
    ) {
        self.next_tick_at = now + LINK_CHECK_INTERVAL;
        self.add_probe_targets_from_peer(&Arc::clone(&self.plan).peer_unanswered_hosts);
        for member in members {
            self.read_pppoe_echo_replies(member, buffer);
            self.read_probe_replies(member, is_active, buffer);
        }
        let hears_peer = self.devices.values().any(DeviceCheck::receives_peer_hellos);
        let peer_reachable_hosts = hears_peer
            .then_some(self.peer_reachable_hosts.as_slice())
            .or(self.plan.peer_reachable_hosts.as_deref());
        let mut frames = Vec::new();
        for (name, check) in &mut self.devices {
            if let Some(member) = members.iter().find(|it| it.device() == name) {
                let inputs = TickInputs {
                    has_carrier: member.has_carrier,
                    has_address: !member.plan.announced_addresses.is_empty(),
                    is_active,
                    peer_reachable_hosts,
                };
                frames.extend(check.tick(inputs).into_iter().map(|it| (member, it)));
            }
        }
        self.run_frame_tests(members, is_active);
        self.update_status(is_active);
        for (member, frame) in frames {
            self.send(member, is_active, frame);
        }
    }

    fn read_probe_replies(&mut self, member: &Member, is_active: bool, buffer: &mut [u8]) {
        let Some(check) = self.devices.get_mut(member.device()) else {
            return;
        };
        // A reply to the shared MAC address that is flooded to the standby says nothing about its own frames.
        let sockets = [
            (&member.link_check_reply_socket, true),
            (&member.provider_reply_socket, is_active),
        ];
        for (socket, counts) in sockets {
            let Some(socket) = socket else { continue };
            socket.for_each_frame(buffer, |frame| {
                if counts && let Some((host, _)) = presence::parse_neighbor_reply(frame) {
                    check.on_probe_reply(host);
                }
            });
        }
    }

    fn read_pppoe_echo_replies(&mut self, member: &Member, buffer: &mut [u8]) {
        let (Some(socket), Some(check), Some(networks)) = (
            &member.pppoe_echo_socket,
            self.devices.get_mut(member.device()),
            self.plan.devices.get(member.device()),
        ) else {
            return;
        };
        socket.for_each_frame(buffer, |frame| {
            for (interface, network) in networks {
                if pppoe_session(member, network).is_some_and(|it| it.is_source_of(frame)) {
                    check.on_pppoe_echo_reply(*interface);
                }
            }
        });
    }

    fn network(&self, member: &Member, interface: Giid) -> Option<&NetworkPlan> {
        self.plan.devices.get(member.device())?.get(&interface)
    }

    pub(crate) fn counts_as_link_down(&self, device: &str) -> bool {
        self.devices
            .get(device)
            .is_some_and(DeviceCheck::counts_as_link_down)
    }

    fn update_status(&mut self, is_active: bool) {
        let devices = || self.devices.values();
        let states: BTreeMap<_, _> = devices().flat_map(DeviceCheck::states).collect();
        let networks = self.plan.devices.values().flatten();
        let silent_lines = networks.filter(|(id, it)| {
            is_active && it.kind.is_line() && states.get(id) == Some(&Connectivity::Silent)
        });
        self.silent_line_ticks = match silent_lines.clone().next() {
            Some(_) => self.silent_line_ticks.saturating_add(1),
            None => 0,
        };
        let silent_lines = silent_lines.filter(|(_, it)| it.kind == NetworkKind::EthernetLine);
        self.status = Arc::new(LinkCheckStatus {
            silent_lines: silent_lines.map(|(id, _)| *id).collect(),
            suspect_networks: devices().flat_map(DeviceCheck::suspect_networks).collect(),
            connectivity_by_interface: states,
            reachable_hosts: devices().flat_map(DeviceCheck::reachable_hosts).collect(),
            unanswered_hosts: devices().flat_map(DeviceCheck::unanswered_hosts).collect(),
            lost_frames: self
                .frame_tests
                .values()
                .flat_map(FrameTests::failed)
                .collect(),
        });
        let working = devices()
            .filter(|it| !it.counts_as_link_down())
            .flat_map(DeviceCheck::states);
        let isolated = working.filter(|(_, it)| *it == Connectivity::Isolated);
        let penalties = isolated
            .take(MAX_PENALIZED_VLANS)
            .map(|_| PENALTY_PER_ISOLATED_VLAN);
        self.priority_penalty = match penalties.sum() {
            0 if devices().any(DeviceCheck::is_test_switchover_due) => {
                let is_new_loss = self.silent_line_ticks > TICKS_UNTIL_SILENT_LINE_IS_NEW_LOSS;
                TEST_SWITCHOVER_PENALTY + u16::from(is_new_loss)
            }
            0 => 0,
            sum => BASE_ISOLATION_PENALTY + sum,
        };
    }

    fn send(&self, member: &Member, is_active: bool, transmit: LinkCheckFrame) {
        let (LinkCheckFrame::Hello { interface, .. }
        | LinkCheckFrame::Probe(interface, _)
        | LinkCheckFrame::PppoeEcho(interface)) = transmit;
        let network = self.network(member, interface);
        let Some((network, port)) = network.zip(member.port()) else {
            return;
        };
        let mac = source_mac(member, network, is_active);
        let frame = match transmit {
            LinkCheckFrame::Hello {
                dst,
                receives_peer_hellos,
                ..
            } => {
                let hello = Hello {
                    node: self.node,
                    interface,
                    receives_peer_hellos,
                    answers_tests: true,
                    test: None,
                    reachable_hosts: self.status.reachable_hosts.clone(),
                    unreachable_hosts: self.status.unanswered_hosts.clone(),
                };
                self.codec.write(dst, mac, &hello)
            }
            LinkCheckFrame::PppoeEcho(_) => {
                let Some(session) = pppoe_session(member, network) else {
                    return;
                };
                let mut frame = Vec::new();
                session.write_echo_request(&mut frame, mac);
                frame
            }
            LinkCheckFrame::Probe(_, host) => {
                let source = if host.is_ipv4() {
                    network.source.into()
                } else {
                    mac.link_local().into()
                };
                let mut frame = Vec::new();
                let _same_family =
                    presence::write_arp_or_ndp_request(&mut frame, (mac, source), (None, host));
                wire::sender_mark::write(&mut frame, member.plan.device_mac());
                frame
            }
        };
        // An error counts as a lost frame.
        let _lost = port.send_on_vlan(network.vlan, &frame);
    }
}

/// The only MAC address that the provider of `network` may see, if it has one.
fn provider_mac(member: &Member, network: &NetworkPlan) -> Option<MacAddr> {
    match network.kind {
        NetworkKind::Ordinary => None,
        NetworkKind::EthernetLine | NetworkKind::PppoeLine => {
            member.plan.provider_mac(network.vlan)
        }
    }
}

/// The source MAC address of this node's hellos and probes on `network`.
fn source_mac(member: &Member, network: &NetworkPlan, is_active: bool) -> MacAddr {
    let shared = provider_mac(member, network).filter(|_| is_active);
    shared.unwrap_or_else(|| member.plan.device_mac())
}

fn pppoe_session(member: &Member, network: &NetworkPlan) -> Option<wire::pppoe::Session> {
    let mut sessions = member.plan.pppoe_sessions.iter();
    sessions
        .find(|(vlan, _)| *vlan == network.vlan)
        .map(|(_, session)| *session)
}
