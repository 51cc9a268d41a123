//! Runs [`vrrp_machine::link_check`] on the sockets of a group's members.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use types::{Giid, Instant, MacAddr, NodeId, VlanId};
use vrrp_machine::link_check::{Connectivity, DeviceCheck, Observed, TICK, Transmit};
use wire::link_hello::{Codec, Hello};
use wire::presence;

use crate::member::Member;
use crate::plan::GroupPlan;

/// The priority penalty for isolation from a VLAN of a working device. It exceeds that of failed services.
const VLAN_PENALTY: u16 = 400;
/// Added for each of the first [`COUNTED_VLANS`] such VLANs.
const PER_VLAN_PENALTY: u16 = 16;
const COUNTED_VLANS: usize = 8;
/// The least penalty that outweighs any difference of priorities.
const TRIAL_PENALTY: u16 = 254;

/// The inputs of the link checks that the heartbeat thread does not have.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LinkCheckPlan {
    /// The networks to check, by Linux device.
    pub devices: BTreeMap<String, BTreeMap<Giid, NetworkPlan>>,
    /// The hosts that answer the peer, from its recent status message, for when no hello arrives on any link.
    pub peer_reaches: Option<Vec<(Giid, IpAddr)>>,
    /// The hosts that do not answer the peer, from the same message.
    pub peer_unanswered: Vec<(Giid, IpAddr)>,
}

/// One shared network-interface.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NetworkPlan {
    /// Its VLAN.
    pub vlan: VlanId,
    /// The source of ARP requests: this node's utility address, or unspecified.
    pub source: Ipv4Addr,
    /// The hosts to probe, best first.
    pub hosts: Vec<IpAddr>,
}

/// The results of a group's link checks.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct LinkCheckStatus {
    /// The state of each checked network-interface.
    pub networks: BTreeMap<Giid, Connectivity>,
    /// The answering hosts that this node reports to its peer.
    pub reached: Vec<(Giid, IpAddr)>,
    /// The silent hosts that it reports.
    pub unanswered: Vec<(Giid, IpAddr)>,
}

impl LinkCheckStatus {
    /// Whether this node is isolated on `interface`.
    pub fn is_isolated(&self, interface: Giid) -> bool {
        self.networks.get(&interface) == Some(&Connectivity::Isolated)
    }
}

#[derive(Debug)]
pub(crate) struct LinkChecks {
    node: NodeId,
    codec: Codec,
    plan: Arc<LinkCheckPlan>,
    devices: BTreeMap<String, DeviceCheck>,
    /// The hosts in the peer's last hello.
    peer_reaches: Vec<(Giid, IpAddr)>,
    pub(crate) next_at: Instant,
    pub(crate) status: Arc<LinkCheckStatus>,
    pub(crate) penalty: u16,
}

impl LinkChecks {
    pub(crate) fn new(plan: &GroupPlan) -> Self {
        let key = plan.heartbeat_key.clone();
        Self {
            node: plan.node,
            codec: Codec::new(&plan.cluster, plan.group.as_str(), key),
            plan: Arc::default(),
            devices: BTreeMap::new(),
            peer_reaches: Vec::new(),
            next_at: Instant::START,
            status: Arc::default(),
            penalty: 0,
        }
    }

    pub(crate) fn configure(&mut self, plan: Arc<LinkCheckPlan>) {
        if Arc::ptr_eq(&plan, &self.plan) {
            return;
        }
        let is_startup = self.devices.is_empty();
        self.devices
            .retain(|name, _| plan.devices.contains_key(name));
        for (name, networks) in &plan.devices {
            let networks = networks.iter().map(|(id, it)| (*id, it.hosts.as_slice()));
            let check = self.devices.entry(name.clone()).or_default();
            check.configure(networks, is_startup);
        }
        self.plan = plan;
    }

    /// The source and content of `frame`, if it is a hello of the peer.
    pub(crate) fn parse(&self, frame: &[u8]) -> Option<(MacAddr, Hello)> {
        self.codec
            .parse(frame)
            .filter(|(_, it)| it.node != self.node)
    }

    pub(crate) fn receive(&mut self, member: &Member, (src, hello): (MacAddr, Hello)) {
        let check = self.devices.get_mut(member.device());
        if let Some(reply) =
            check.and_then(|it| it.hello(hello.interface, src, hello.receives_peer))
        {
            self.send(member, reply);
        }
        self.suggest(&hello.unanswered);
        self.peer_reaches = hello.reached;
    }

    fn suggest(&mut self, hosts: &[(Giid, IpAddr)]) {
        for check in self.devices.values_mut() {
            for &(interface, host) in hosts {
                check.suggest(interface, host);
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
        self.next_at = now + TICK;
        self.suggest(&Arc::clone(&self.plan).peer_unanswered);
        for member in members {
            let check = self.devices.get_mut(member.device());
            if let Some((check, port)) = check.zip(member.replies.as_ref()) {
                port.for_each_frame(buffer, |frame| {
                    if let Some((host, _)) = presence::responder(frame) {
                        check.answered(host);
                    }
                });
            }
        }
        let hears_peer = self.devices.values().any(DeviceCheck::hears_peer);
        let peer_reaches = hears_peer
            .then_some(self.peer_reaches.as_slice())
            .or(self.plan.peer_reaches.as_deref());
        let mut frames = Vec::new();
        for (name, check) in &mut self.devices {
            if let Some(member) = members.iter().find(|it| it.device() == name) {
                let seen = Observed {
                    has_carrier: member.has_carrier,
                    has_address: !member.plan.announced.is_empty(),
                    is_active,
                    peer_reaches,
                };
                frames.extend(check.tick(seen).into_iter().map(|it| (member, it)));
            }
        }
        self.summarize();
        for (member, frame) in frames {
            self.send(member, frame);
        }
    }

    pub(crate) fn is_dead(&self, device: &str) -> bool {
        self.devices.get(device).is_some_and(DeviceCheck::is_dead)
    }

    fn summarize(&mut self) {
        let devices = || self.devices.values();
        self.status = Arc::new(LinkCheckStatus {
            networks: devices().flat_map(DeviceCheck::states).collect(),
            reached: devices().flat_map(DeviceCheck::reached).collect(),
            unanswered: devices().flat_map(DeviceCheck::unanswered).collect(),
        });
        let working = devices()
            .filter(|it| !it.is_dead())
            .flat_map(DeviceCheck::states);
        let isolated = working.filter(|(_, it)| *it == Connectivity::Isolated);
        self.penalty = match isolated.take(COUNTED_VLANS).map(|_| PER_VLAN_PENALTY).sum() {
            0 if devices().any(DeviceCheck::wants_trial) => TRIAL_PENALTY,
            0 => 0,
            sum => VLAN_PENALTY + sum,
        };
    }

    fn send(&self, member: &Member, transmit: Transmit) {
        let (Transmit::Hello { interface, .. } | Transmit::Probe(interface, _)) = transmit;
        let networks = self.plan.devices.get(member.device());
        let network = networks.and_then(|it| it.get(&interface));
        let Some((network, port)) = network.zip(member.port()) else {
            return;
        };
        let mac = member.plan.device_mac();
        let frame = match transmit {
            Transmit::Hello {
                dst,
                hears_peer: receives_peer,
                ..
            } => {
                let hello = Hello {
                    node: self.node,
                    interface,
                    receives_peer,
                    reached: self.status.reached.clone(),
                    unanswered: self.status.unanswered.clone(),
                };
                self.codec.write(dst, mac, &hello)
            }
            Transmit::Probe(_, host) => {
                let source = if host.is_ipv4() {
                    network.source.into()
                } else {
                    mac.link_local().into()
                };
                let mut frame = Vec::new();
                let _same_family =
                    presence::neighbor_request(&mut frame, (mac, source), (None, host));
                frame
            }
        };
        // An error counts as a lost frame.
        let _lost = port.send_on(network.vlan, &frame);
    }
}
