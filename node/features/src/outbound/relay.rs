//! Maintains the link, and moves its packets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::Result;
use config::invitation::is_routable_unicast;
use context::NodeContext;
use context::inputs::WatchedInputs;
use forwarding::io::port::Offload;
use forwarding::{
    LocalFlowOrigin, PuntHandle, PuntService, PuntSocket, PuntedFrame, Subscription, flow_of,
};
use ipnet::IpNet;
use runtime::actor::{Actor, Event};
use runtime::{Mailbox, MailboxSender, watch};
use types::{DropReason, Endpoint, FlowKey, Giid, Instant, MacAddr, Protocol};
use wire::packet::parse;
use wire::{Frame, IpPacket, rewrite};

use super::addresses::{RESOLVER, Sender};
use super::peer::Packet;
use super::resolver::DNS_PORT;
use super::routes::{self, RoutePlan};
use super::{Link, LinkState};
use crate::local_services::service_link::{deliver_to_linux, translate_packet};

const HTTP_PORT: u16 = 80;
const RETRY_DELAY: Duration = Duration::from_secs(3);
const MAX_REMEMBERED_SUBNETS: usize = 256;
const MAX_CHALLENGE_CLIENTS: usize = 4_096;

/// The UDP and the TCP port of the resolver's sockets.
pub(super) type StubPorts = [u16; 2];

pub(super) struct LinkRelay {
    router: PacketRouter,
    state: watch::Sender<LinkState>,
    inputs: WatchedInputs,
    devices: watch::Receiver<()>,
    from_peer: Mailbox<Packet>,
    /// The replies to Linux and to the node's process, and the requests of a certificate authority.
    punted: [Subscription; 3],
    /// The packet socket on the data plane's end, with that device's index.
    socket: Option<(u32, PuntSocket)>,
    installed: Option<RoutePlan>,
    /// The subnets that other devices have had. A network manager removes them when a link fails.
    other_subnets: BTreeSet<IpNet>,
    retry_at: Option<Instant>,
}

struct PacketRouter {
    node: NodeContext,
    punt: PuntHandle,
    to_peer: MailboxSender<Packet>,
    stub_ports: StubPorts,
    challenge_port: watch::Receiver<Option<u16>>,
    /// The router address to which each client of the challenge server has connected.
    challenge_clients: BTreeMap<Endpoint, IpAddr>,
}

impl Actor for LinkRelay {
    /// A wake-up, and whether it is for a change of a device.
    type Message = bool;

    async fn receive(&mut self) -> Option<bool> {
        let [to_linux, to_process, challenges] = &mut self.punted;
        let (router, mut changed) = (&mut self.router, std::pin::pin!(self.inputs.changed()));
        loop {
            let mut socket = self.socket.as_mut().map(|it| &mut it.1);
            let mut turned = Vec::new();
            let sent = async {
                let each = |frame: &mut [u8], offload| match router.send_from_linux(frame, offload)
                {
                    Ok(is_turned) => turned.extend(is_turned.then(|| (frame.to_vec(), offload))),
                    Err(reason) => router.punt.count_drop(reason),
                };
                Some(socket.as_mut()?.receive(each).await)
            };
            // Cancel safe: no branch consumes input until it completes.
            let result = tokio::select! {
                Some(received) = sent => match (received, socket) {
                    (Ok(()), Some(socket)) => {
                        for (frame, offload) in turned {
                            socket.send(&frame, offload);
                        }
                        Ok(())
                    }
                    (Err(_), _) | (_, None) => {
                        self.socket = None;
                        return Some(true);
                    }
                },
                reply = to_linux.next() => router.deliver_reply(socket, reply),
                reply = to_process.next() => router.deliver_reply(socket, reply),
                request = challenges.next() => router.deliver_challenge(socket, request),
                Some(packet) = self.from_peer.next() => router.take_from_peer(socket, packet),
                Ok(()) = self.devices.changed() => return Some(true),
                _ = &mut changed => return Some(false),
            };
            result.unwrap_or_else(|reason| router.punt.count_drop(reason));
            tokio::task::consume_budget().await;
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    async fn handle(&mut self, event: Event<bool>, now: Instant) {
        let plan = self.route_plan();
        if event == Event::Message(false) && self.installed.as_ref() == Some(&plan) {
            return;
        }
        let result = self
            .install(&plan)
            .await
            .map_err(|it| remote::describe(&it));
        self.retry_at = result.is_err().then(|| now + RETRY_DELAY);
        self.installed = result.is_ok().then_some(plan);
        self.state.send_if_changed(Some(result));
    }

    async fn stop(self) {
        if let Err(error) = routes::remove(self.router.node.identity.id).await {
            tracing::warn!("{error:#}");
        }
    }
}

impl LinkRelay {
    pub(super) fn new(
        node: &NodeContext,
        (link, stub_ports): (&Link, StubPorts),
        devices: watch::Receiver<()>,
        (from_peer, to_peer): (Mailbox<Packet>, MailboxSender<Packet>),
    ) -> Self {
        let punt = node.data_plane.punt();
        let punted = [
            PuntService::Linux,
            PuntService::OutboundClient,
            PuntService::HttpChallenge,
        ]
        .map(|it| punt.subscribe_to_local_packets(it));
        let [to_linux, to_process, challenges] = &punted;
        for replies in [to_linux, to_process] {
            replies.set_filter(|packet| packet.is_local.into());
        }
        let port = link.challenge_port.subscribe();
        challenges.set_filter(move |packet| {
            let is_http = packet.ip.protocol == Protocol::TCP
                && packet.ports.is_some_and(|it| it.1 == HTTP_PORT);
            (is_http && packet.is_local && port.get().is_some()).into()
        });
        Self {
            state: link.state.clone(),
            inputs: WatchedInputs::default()
                .with(punt.topology_changes())
                .with(node.cluster.control.watch_members()),
            devices,
            from_peer,
            punted,
            socket: None,
            installed: None,
            other_subnets: BTreeSet::new(),
            retry_at: None,
            router: PacketRouter {
                node: node.clone(),
                punt,
                to_peer,
                stub_ports,
                challenge_port: link.challenge_port.subscribe(),
                challenge_clients: BTreeMap::new(),
            },
        }
    }

    fn route_plan(&mut self) -> RoutePlan {
        let room = MAX_REMEMBERED_SUBNETS.saturating_sub(self.other_subnets.len());
        self.other_subnets
            .extend(routes::subnets_of_other_devices().take(room));
        let (node, topology) = (&self.router.node, self.router.punt.topology());
        let view = node.cluster.control.watch_members().get();
        let remotes = node.bootstrap.ha_links.iter().map(|it| &it.remote);
        let members = view
            .members()
            .iter()
            .flat_map(|it| &it.addresses)
            .chain(remotes);
        let has_ipv6 = topology
            .own_addresses()
            .any(|it| it.is_ipv6() && is_routable_unicast(it));
        // A management device may be in the LAN.
        let others = self
            .other_subnets
            .iter()
            .filter(|net| !topology.own_addresses().any(|it| net.contains(&it)));
        RoutePlan {
            node: node.identity.id,
            has_ipv6,
            excluded: members
                .map(|it| it.ip().into())
                .chain(others.copied())
                .collect(),
        }
    }

    async fn install(&mut self, plan: &RoutePlan) -> Result<()> {
        let index = routes::install(plan).await?;
        if self.socket.as_ref().is_none_or(|it| it.0 != index) {
            self.socket = Some((index, PuntSocket::open(index)?));
        }
        Ok(())
    }
}

impl PacketRouter {
    /// Sends a frame of the link on its way. Returns whether it was rewritten to go back to Linux instead.
    fn send_from_linux(&self, frame: &mut [u8], offload: Offload) -> Result<bool, DropReason> {
        let Frame::Ip(ip) = parse(frame)? else {
            return Ok(false);
        };
        // Daemons such as Avahi send to multicast groups on every device.
        if ip.dst.is_multicast() {
            return Ok(false);
        }
        let sender = Sender::of(self.node.identity.id, ip.src).ok_or(DropReason::MartianSource)?;
        let flow = flow_of(&ip);
        if ip.dst == RESOLVER || self.punt.topology().own_address(ip.dst).is_some() {
            return self.turn_to_or_from_stub(frame, &ip, flow).map(|()| true);
        }
        let is_challenge = sender == Sender::Process && flow.protocol == Protocol::TCP;
        if is_challenge && Some(flow.src.port) == *self.challenge_port.get() {
            let own = *self
                .challenge_clients
                .get(&flow.dst)
                .ok_or(DropReason::NoService)?;
            let src = Endpoint::new(own, HTTP_PORT);
            translate_packet(frame, &ip, (own, ip.dst), FlowKey { src, ..flow })?;
            self.punt.route_and_send(frame, offload);
        } else if self.is_active_towards(ip.dst) {
            self.inject(sender, frame, offload);
        } else {
            self.send_to_peer(Packet::new(frame.to_vec(), offload, None))?;
        }
        Ok(false)
    }

    /// Makes the resolver's sockets appear on port 53 of the packet's destination. They cannot listen there, because the
    /// operator may run a DNS server on all addresses.
    fn turn_to_or_from_stub(
        &self,
        frame: &mut [u8],
        ip: &IpPacket,
        flow: FlowKey,
    ) -> Result<(), DropReason> {
        let stub = match (flow.protocol, self.stub_ports) {
            (Protocol::UDP, [port, _]) | (Protocol::TCP, [_, port]) => port,
            (Protocol(_), _) => return Err(DropReason::NoService),
        };
        let (from, to) = match (flow.src.port, flow.dst.port) {
            (client, DNS_PORT) => (client, stub),
            (port, client) if port == stub => (DNS_PORT, client),
            _ => return Err(DropReason::NoService),
        };
        let (src, dst) = (Endpoint::new(ip.dst, from), Endpoint::new(ip.src, to));
        translate_packet(frame, ip, (ip.dst, ip.src), FlowKey { src, dst, ..flow })?;
        rewrite::set_macs(frame, MacAddr::PUNT_INTERFACE, ip.src_mac);
        Ok(())
    }

    /// With several redundancy groups, that of the destination's subnet decides, or else that of the first uplink.
    fn is_active_towards(&self, destination: IpAddr) -> bool {
        let roles = &self.node.roles;
        if !roles.is_active() || roles.standby_group_count() == 0 {
            return roles.is_active();
        }
        let topology = self.punt.topology();
        let uplink = || {
            topology
                .interfaces
                .iter()
                .find(|it| topology.has_source_nat(it))
                .map(|it| it.plan.giid)
        };
        let egress = super::connected_interface(&topology, destination).or_else(uplink);
        egress.is_none_or(|it| self.punt.is_active(it))
    }

    fn inject(&self, sender: Sender, frame: &[u8], offload: Offload) {
        let origin = LocalFlowOrigin {
            service: sender.service(),
            uplink: None,
        };
        self.punt.send_with_nat_session(origin, frame, offload);
    }

    fn send_to_peer(&self, packet: Packet) -> Result<(), DropReason> {
        self.to_peer
            .try_send(packet)
            .map_err(|_| DropReason::QueueFull)
    }

    fn deliver_reply(
        &self,
        socket: Option<&mut PuntSocket>,
        reply: PuntedFrame,
    ) -> Result<(), DropReason> {
        let to = reply.opened_from.ok_or(DropReason::NoService)?;
        if Sender::of(self.node.identity.id, to).is_some() {
            return deliver_to_linux(socket.ok_or(DropReason::EgressDown)?, reply, |_| Some(to));
        }
        self.send_to_peer(Packet::new(reply.frame, reply.offload, Some(to)))
    }

    fn take_from_peer(
        &self,
        socket: Option<&mut PuntSocket>,
        packet: Packet,
    ) -> Result<(), DropReason> {
        let offload = packet.offload();
        if let Some(to) = packet.reply_to {
            Sender::of(self.node.identity.id, to).ok_or(DropReason::NoService)?;
            let reply = PuntedFrame {
                interface: Giid::LOCALLY_ORIGINATED,
                frame: packet.frame.into(),
                offload,
                opened_from: Some(to),
            };
            return self.deliver_reply(socket, reply);
        }
        let Frame::Ip(ip) = parse(&packet.frame)? else {
            return Err(DropReason::Malformed);
        };
        let sender = self
            .node
            .identity
            .peer()
            .and_then(|it| Sender::of(it.id, ip.src));
        let sender = sender.ok_or(DropReason::MartianSource)?;
        self.node
            .roles
            .is_active()
            .then(|| self.inject(sender, &packet.frame, offload))
            .ok_or(DropReason::Standby)
    }

    fn deliver_challenge(
        &mut self,
        socket: Option<&mut PuntSocket>,
        mut request: PuntedFrame,
    ) -> Result<(), DropReason> {
        let (socket, port) = socket
            .zip(*self.challenge_port.get())
            .ok_or(DropReason::NoService)?;
        let Frame::Ip(ip) = parse(&request.frame)? else {
            return Err(DropReason::Malformed);
        };
        let flow = flow_of(&ip);
        if self.challenge_clients.len() >= MAX_CHALLENGE_CLIENTS {
            self.challenge_clients.clear();
        }
        self.challenge_clients.insert(flow.src, ip.dst);
        let dst = Endpoint::new(Sender::Process.address(self.node.identity.id, ip.dst), port);
        translate_packet(
            &mut request.frame,
            &ip,
            (ip.src, dst.ip),
            FlowKey { dst, ..flow },
        )?;
        deliver_to_linux(socket, request, Some)
    }
}
