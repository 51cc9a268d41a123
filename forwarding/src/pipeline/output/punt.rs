//! Passes packets to local services, without a session and within each service's rate limit.

use std::net::Ipv4Addr;

use std::net::IpAddr;

use types::{DropReason, FlowKey, MacAddr, PacketSender, Protocol};
use wire::{IpPacket, Payload, bfd, dhcpv6, ethernet, ndp, rewrite, router_discovery};

use super::Output;
use crate::decision::ingress_of;
use crate::io::port::Offload;
use crate::model::flow::{DHCP_CLIENT_PORT, DHCP_SERVER_PORT, DNS_PORT, flow_of};
use crate::model::martian::check_addresses;
use crate::model::plan::Interface;
use crate::model::scope::is_link_local_v6;
use crate::pipeline::Outcome;
use crate::pipeline::packet::{Packet, complete_checksum_and_unpad};
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::state::punt::{PuntCandidate, PuntService, PuntVerdict, PuntedFrame};

pub(in crate::pipeline) struct Punt<'a, O> {
    env: &'a BatchEnv,
    out: &'a mut O,
}

impl<O: Outbox> Output<'_, O> {
    pub(in crate::pipeline) const fn punt(&mut self) -> Punt<'_, O> {
        Punt {
            env: self.env,
            out: self.out,
        }
    }
}

impl<O: Outbox> Punt<'_, O> {
    pub(in crate::pipeline) fn punt_to_pppoe_client(
        &self,
        interface: &Interface,
        frame: &[u8],
    ) -> Result<Outcome, DropReason> {
        let (env, plan, service) = (self.env, &interface.plan, PuntService::Pppoe);
        let (punt, resource) = (
            &env.shared.punt_dispatcher,
            service.rate_limit_resource_label(),
        );
        let subscribers = punt.subscribers.load();
        let subscriber = subscribers
            .get(&service)
            .ok_or(DropReason::PppoeUnexpected)?;
        let (header, _) = ethernet::Header::parse(frame).ok_or(DropReason::Malformed)?;
        let sender = PacketSender {
            interface: plan.giid,
            mac: header.src,
            ip: Ipv4Addr::UNSPECIFIED.into(),
        };
        // The session has a rate limit class of its own, so that no number of other senders can displace its echoes.
        let session = plan.encapsulation.pppoe_session();
        let class = u8::from(session.is_some_and(|it| it.is_source_of(frame)));
        let taken = punt.check_rate_limit((service, class), plan, sender, env.now);
        env.record_limit_hit(resource, taken.err());
        taken.map_err(|_| DropReason::PuntRateLimited)?;
        let punted = PuntedFrame {
            opened_from: None,
            interface: plan.giid,
            frame: frame.to_vec(),
            offload: Offload::None,
        };
        let queued = subscriber.try_enqueue(sender, punted);
        env.record_limit_hit(resource, queued.err().flatten());
        queued
            .map(|()| Outcome::Consumed)
            .map_err(|_| DropReason::QueueFull)
    }

    /// Copies an ARP reply to the services that probe addresses. They read only while they probe, so a full queue is no
    /// drop.
    pub(in crate::pipeline) fn copy_arp_reply_to_probes(
        &self,
        interface: &Interface,
        reply: &wire::arp::Packet,
        frame: &[u8],
    ) {
        let sender = PacketSender {
            interface: interface.plan.giid,
            mac: reply.sender.mac,
            ip: reply.sender.ip.into(),
        };
        let subscribers = self.env.shared.punt_dispatcher.subscribers.load();
        let services = [PuntService::DhcpServerProbes, PuntService::DhcpClientProbes];
        for subscriber in services.iter().filter_map(|it| subscribers.get(it)) {
            let punted = PuntedFrame {
                opened_from: None,
                interface: sender.interface,
                frame: frame
                    .iter()
                    .take(ethernet::HEADER_LEN + wire::arp::PACKET_LEN)
                    .copied()
                    .collect(),
                offload: Offload::None,
            };
            let _not_probing = subscriber.try_enqueue(sender, punted);
        }
    }

    /// Punts routing protocols, DHCP and router discovery before the session lookup. Returns whether a service took the packet.
    pub(in crate::pipeline) fn punt_before_session_lookup(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<bool, DropReason> {
        let ip = &packet.ip;
        if self.is_routing_protocol(interface, ip) {
            return self.punt_to_frr(interface, packet).map(|()| true);
        }
        let service = match (&ip.payload, ip.dst.is_ipv4()) {
            (Payload::Udp { dst_port, .. }, _)
                if matches!(*dst_port, bfd::PORT | bfd::MULTIHOP_PORT) =>
            {
                // A packet of no routing neighbour may be for the heartbeat thread, or in transit.
                return Ok(ip.fragment.is_none()
                    && self.env.check_ingress(interface, ip).is_ok()
                    && self.punt_to_service(PuntService::Bfd, interface, packet)?);
            }
            (Payload::Udp { dst_port, .. }, true) => match *dst_port {
                DHCP_SERVER_PORT => PuntService::DhcpServer,
                DHCP_CLIENT_PORT => PuntService::DhcpClient,
                _ => return Ok(false),
            },
            (Payload::Ndp(ndp::Message::RouterSolicitation { .. }), _) => {
                PuntService::RouterDiscovery
            }
            (_, false) if interface.plan.is_ipv6_client && is_for_ipv6_client(packet) => {
                PuntService::Ipv6Client
            }
            _ => return Ok(false),
        };
        if !ip.dst_mac.is_multicast_or_broadcast() {
            self.env.check_ingress(interface, ip)?;
        }
        Ok(ip.fragment.is_none() && self.punt_to_service(service, interface, packet)?)
    }

    /// Punts a packet to a router address that matches no session. Returns whether a service took it.
    pub(in crate::pipeline) fn punt_packet_for_router(
        &self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<bool, DropReason> {
        let flow = flow_of(&packet.ip);
        if !matches!(flow.protocol, Protocol::TCP | Protocol::UDP) || flow.dst.ip != packet.ip.dst {
            return Ok(false);
        }
        if self.punt_to_service(PuntService::HttpChallenge, interface, packet)? {
            return Ok(true);
        }
        if self.punt_to_service(PuntService::Dns, interface, packet)? {
            // A later fragment has no port, so it may belong to either service.
            if packet.ip.is_later_fragment() {
                let _already_delivered = self.punt_to_service(PuntService::Host, interface, packet);
            }
            return Ok(true);
        }
        self.punt_to_service(PuntService::Host, interface, packet)
    }

    pub(in crate::pipeline) fn punt_to_service(
        &self,
        service: PuntService,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<bool, DropReason> {
        self.punt_with_checks(service, interface, packet, None)
    }

    /// Passes on a reply in a session that `service` has opened. A service-route can choose a tunnel that has no route
    /// to the server, so there the session replaces the reverse path check.
    pub(in crate::pipeline) fn punt_reply_to_service(
        &self,
        (service, opened_from): (PuntService, IpAddr),
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<bool, DropReason> {
        self.punt_with_checks(service, interface, packet, Some(opened_from))
    }

    fn punt_with_checks(
        &self,
        service: PuntService,
        interface: &Interface,
        packet: &mut Packet<'_>,
        opened_from: Option<IpAddr>,
    ) -> Result<bool, DropReason> {
        let (env, plan, punt) = (self.env, &interface.plan, &self.env.shared.punt_dispatcher);
        let subscribers = punt.subscribers.load();
        let Some(subscriber) = subscribers.get(&service).filter(|it| !it.queue.is_closed()) else {
            return Ok(false);
        };
        let flow = flow_of(&packet.ip);
        let from = ingress_of(interface);
        let candidate = PuntCandidate {
            interface: plan,
            ip: &packet.ip,
            ports: (!packet.ip.is_later_fragment()).then_some((flow.src.port, flow.dst.port)),
            is_local: env.is_for_this_node(interface, &packet.ip),
            is_node_active_on_ingress: !plan.shared || env.role_on(interface).is_active(),
            tenant: env.topology.plan.policy.tenant(&from, flow.src.ip),
        };
        let denied = Err(DropReason::HostServiceDenied);
        let (class, default) = match (subscriber.filter)(&candidate) {
            PuntVerdict::Ignore => return Ok(false),
            // A rule cannot open a service on an interface that does not offer it, but its action and counter apply.
            PuntVerdict::Deny => {
                env.check_firewall_for_local_input(interface, packet, denied)?;
                return Err(DropReason::HostServiceDenied);
            }
            PuntVerdict::Accept => (0, Ok(())),
            PuntVerdict::AcceptClass(class) => (class, Ok(())),
            PuntVerdict::AcceptIfRuleAllows(class) => (class, denied),
        };
        if is_subject_to_firewall(service, &flow) {
            env.check_firewall_for_local_input(interface, packet, default)?;
        }
        if opened_from.is_some()
            || matches!(
                service,
                PuntService::Dns | PuntService::Host | PuntService::HttpChallenge
            )
        {
            check_addresses(flow.src.ip, flow.dst.ip)?;
            if env.topology.is_router_address(flow.src.ip) || env.topology.is_broadcast(flow.src.ip)
            {
                return Err(DropReason::MartianSource);
            }
            if opened_from.is_none() || !plan.is_tunnel {
                env.decider().reply_hop(interface, &flow)?;
            }
        }
        if service == PuntService::Bfd {
            self.check_route_to_routing_neighbor(interface, &packet.ip)?;
        }
        env.check_punt_rate((service, class), interface, packet)?;
        let sender = env.sender_of(packet);
        let (frame, offload) = complete_checksum_and_unpad(packet)?;
        let punted = PuntedFrame {
            interface: plan.giid,
            frame: frame.to_vec(),
            offload,
            opened_from,
        };
        let queued = subscriber.try_enqueue(sender, punted);
        env.record_limit_hit(service.rate_limit_resource_label(), queued.err().flatten());
        queued.map(|()| true).map_err(|_| DropReason::QueueFull)
    }

    /// Whether FRR runs on this node, and the packet is from one of its neighbours.
    fn is_routing_protocol(&self, interface: &Interface, ip: &IpPacket) -> bool {
        let filter = self.env.routing.frr_packet_filter.as_ref();
        filter.is_some_and(|filter| {
            filter.accepts(interface.plan.giid, ip)
                && (ip.dst.is_multicast()
                    || self.env.topology.is_own_on(interface, ip.dst)
                    || filter.loopbacks.contains(&ip.dst))
        })
    }

    /// The reverse path check that stops hosts on other interfaces from spoofing a routing neighbour.
    fn check_route_to_routing_neighbor(
        &self,
        interface: &Interface,
        ip: &IpPacket,
    ) -> Result<(), DropReason> {
        let back = self
            .env
            .next_hop_via(interface, (ip.dst, flow_of(ip).src.ip), ip.protocol);
        back.map(drop).map_err(|_| DropReason::MartianSource)
    }

    fn punt_to_frr(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<(), DropReason> {
        let flow = flow_of(&packet.ip);
        if !packet.ip.dst.is_multicast() {
            self.env.check_ingress(interface, &packet.ip)?;
            self.check_route_to_routing_neighbor(interface, &packet.ip)?;
            rewrite::set_macs(packet.frame, MacAddr::PUNT_INTERFACE, packet.ip.src_mac);
        }
        let service = match flow.protocol {
            Protocol::TCP => PuntService::Bgp,
            Protocol::PIM => PuntService::Pim,
            Protocol(_) => PuntService::Ospf,
        };
        self.env.check_punt_rate((service, 0), interface, packet)?;
        let (frame, offload) = complete_checksum_and_unpad(packet)?;
        let queued = self.out.punt(interface.plan.giid, frame, offload);
        queued.map_err(|_| DropReason::QueueFull)
    }
}

/// Whether `packet` is a router advertisement or a DHCP message to a link-scoped address, which no remote host can send.
fn is_for_ipv6_client(packet: &Packet<'_>) -> bool {
    let ip = &packet.ip;
    let is_dhcp =
        matches!(ip.payload, Payload::Udp { dst_port, .. } if dst_port == dhcpv6::CLIENT_PORT);
    (is_link_local_v6(ip.dst) || ip.dst == ndp::ALL_NODES)
        && (is_dhcp || router_discovery::is_advertisement(packet.frame, ip))
}

/// Whether firewall rules apply to `flow`, which is for the local `service`. DHCP, routing protocols and the answers of
/// upstream resolvers are exempt.
pub(in crate::pipeline) fn is_subject_to_firewall(service: PuntService, flow: &FlowKey) -> bool {
    matches!(service, PuntService::Host | PuntService::HttpChallenge)
        || service == PuntService::Dns && flow.dst.port == DNS_PORT
}
