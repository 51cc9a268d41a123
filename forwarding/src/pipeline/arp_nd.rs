//! Replies to ARP and Neighbor Discovery requests, and learns neighbours from them.
//!
//! Only the active node replies for virtual addresses, with the virtual MAC. A node always replies for its own
//! addresses, with the device's MAC. The Ethernet source is the advertised MAC, so that switches learn where the
//! virtual MAC is (RFC 9568 §8.1.2).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use neighbor::{Event, MessageKind};
use types::{MacAddr, PacketSender};
use wire::ndp::{AdvertisementFlags, Message};
use wire::{IpPacket, arp, build, ndp};

use super::Outcome;
use super::output::Output;
use crate::io::port::Offload;
use crate::model::plan::{AddressKind, Interface};
use crate::neighbors::conflicts::AddressConflict;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

pub(super) struct NeighborDiscovery<'a, 'o, O> {
    env: &'a BatchEnv,
    output: &'a mut Output<'o, O>,
}

impl<'a, 'o, O: Outbox> NeighborDiscovery<'a, 'o, O> {
    pub(super) const fn new(output: &'a mut Output<'o, O>) -> Self {
        Self {
            env: output.env,
            output,
        }
    }

    /// Handles an ARP packet: learns the sender, and replies to requests for the router's addresses.
    pub(super) fn handle_arp(&mut self, interface: &Interface, packet: arp::Packet) -> Outcome {
        if interface.plan.encapsulation.is_point_to_point() {
            return Outcome::Consumed;
        }
        let (sender, sender_ip) = (packet.sender, IpAddr::V4(packet.sender.ip));
        self.check_address_conflict(interface, sender_ip, sender.mac);
        // An ARP probe has no sender address (RFC 5227), and a host that claims a router address is not learned.
        let is_probe = sender.ip.is_unspecified();
        let learnable = !is_probe && !self.env.topology.is_router_address(sender_ip);
        let is_gratuitous = sender.ip == packet.target.ip;
        match packet.operation {
            arp::Operation::Reply | arp::Operation::Request if is_gratuitous => {
                if learnable {
                    self.learn_neighbor(interface, sender_ip, sender.mac, MessageKind::Gratuitous);
                }
            }
            arp::Operation::Reply => {
                if learnable {
                    self.learn_neighbor(interface, sender_ip, sender.mac, MessageKind::Reply);
                }
            }
            arp::Operation::Request => {
                let ip = packet.target.ip;
                let Some(mac) = self.mac_for_arp_or_nd_reply(interface, IpAddr::V4(ip)) else {
                    return Outcome::Consumed;
                };
                if learnable {
                    self.learn_neighbor(interface, sender_ip, sender.mac, MessageKind::Request);
                }
                let ours = arp::HostAddresses { mac, ip };
                if is_unicast_mac(sender.mac) && !self.env.topology.is_router_address(sender_ip) {
                    build::arp_reply(self.output.frame_buffer, ours, sender);
                    self.send_generated_control_frame(interface);
                    return Outcome::Sent;
                }
            }
        }
        Outcome::Consumed
    }

    /// Handles a Neighbor Discovery message: replies to solicitations and learns from advertisements.
    pub(super) fn handle_ndp(
        &mut self,
        interface: &Interface,
        ip: &IpPacket,
        message: Message,
    ) -> Outcome {
        if interface.plan.encapsulation.is_point_to_point() {
            return Outcome::Consumed;
        }
        match message {
            Message::NeighborSolicitation { target, source_mac } => {
                self.handle_solicitation(interface, ip, target, source_mac)
            }
            Message::NeighborAdvertisement {
                target,
                target_mac,
                flags,
            } => {
                let mac = target_mac.unwrap_or(ip.src_mac);
                self.check_address_conflict(interface, IpAddr::V6(target), mac);
                let ours = self.env.topology.is_own_on(interface, target.into());
                if let (Some(kind), false) = (advertisement_kind(flags), ours) {
                    self.learn_neighbor(interface, IpAddr::V6(target), mac, kind);
                }
                Outcome::Consumed
            }
            // On an advertising interface, the punt path has already taken it.
            Message::RouterSolicitation { source_mac: _ } => Outcome::Consumed,
        }
    }

    fn handle_solicitation(
        &mut self,
        interface: &Interface,
        ip: &IpPacket,
        target: Ipv6Addr,
        source_mac: Option<MacAddr>,
    ) -> Outcome {
        let requester_mac = source_mac.unwrap_or(ip.src_mac);
        self.check_address_conflict(interface, ip.src, requester_mac);
        let Some(mac) = self.mac_for_arp_or_nd_reply(interface, IpAddr::V6(target)) else {
            return Outcome::Consumed;
        };
        let ours = ndp::HostAddresses { mac, ip: target };
        let IpAddr::V6(requester) = ip.src else {
            return Outcome::Consumed;
        };
        if requester.is_unspecified() {
            // Duplicate address detection for a router address: defend it with an advertisement to all nodes.
            build::unsolicited_na(self.output.frame_buffer, ours);
            self.send_generated_control_frame(interface);
            return Outcome::Sent;
        }
        if !is_unicast_mac(requester_mac) || self.env.topology.is_own_on(interface, ip.src) {
            return Outcome::Consumed;
        }
        self.learn_neighbor(interface, ip.src, requester_mac, MessageKind::Request);
        let requester = ndp::HostAddresses {
            mac: requester_mac,
            ip: requester,
        };
        build::neighbor_advertisement(self.output.frame_buffer, ours, requester);
        self.send_generated_control_frame(interface);
        Outcome::Sent
    }

    /// The MAC address with which this node currently replies for `address` on `interface`, if it does.
    fn mac_for_arp_or_nd_reply(&self, interface: &Interface, address: IpAddr) -> Option<MacAddr> {
        match self.env.topology.own_address_on(interface, address) {
            Some(own) if self.env.answers_arp_and_nd_for(interface, own) => {
                Some(interface.mac_for(own.kind, address))
            }
            Some(_) | None => self.env.proxy_arp_mac(interface, address),
        }
    }

    /// Reports a conflict if another host claims `address` while this node serves it as a virtual address.
    fn check_address_conflict(&mut self, interface: &Interface, address: IpAddr, mac: MacAddr) {
        let own = self.env.topology.own_address_on(interface, address);
        let is_served_here = own.is_some_and(|own| {
            own.kind == AddressKind::Virtual && self.env.answers_arp_and_nd_for(interface, own)
        });
        if is_served_here && is_unicast_mac(mac) {
            self.output.out.report_address_conflict(AddressConflict {
                interface: interface.plan.giid,
                ip: address,
                mac,
                is_our_mac: mac == interface.mac_for(AddressKind::Virtual, address),
                last_seen_at: self.env.now,
            });
        }
    }

    fn learn_neighbor(
        &mut self,
        interface: &Interface,
        ip: IpAddr,
        mac: MacAddr,
        kind: MessageKind,
    ) {
        let sender = PacketSender {
            interface: interface.plan.giid,
            mac,
            ip,
        };
        if !interface.plan.encapsulation.is_pppoe()
            && is_unicast_mac(mac)
            && is_unicast(ip)
            && self.output.neighbors().may_send_to_neighbor_actor(sender)
        {
            self.output.out.notify_neighbor_actor(Event::Received {
                interface: interface.plan.giid,
                ip,
                mac,
                kind,
            });
        }
    }

    /// Sends the reply in the frame buffer.
    fn send_generated_control_frame(&mut self, interface: &Interface) {
        self.env
            .set_source_of_generated_frame(interface, self.output.frame_buffer);
        let frame = &*self.output.frame_buffer;
        self.output
            .out
            .transmit_control(interface.port, frame, Offload::None);
    }
}

impl BatchEnv {
    /// The MAC address for proxy ARP and ND replies about a NAT address that no interface has; `None` on standby.
    fn proxy_arp_mac(&self, interface: &Interface, address: IpAddr) -> Option<MacAddr> {
        let rules = self.topology.plan.policy.nat();
        (self.role_on(interface).is_forwarding()
            && rules.has_proxy_arp_for(interface.plan.giid, address))
        .then(|| interface.source_mac_for_forwarding(address))
    }
}

/// Classifies a neighbour advertisement. An unsolicited one without the Override flag is ignored (RFC 4861 §7.2.5).
const fn advertisement_kind(flags: AdvertisementFlags) -> Option<MessageKind> {
    match (flags.solicited, flags.overrides) {
        (true, true) => Some(MessageKind::Reply),
        (true, false) => Some(MessageKind::ReplyWithoutOverride),
        (false, true) => Some(MessageKind::Gratuitous),
        (false, false) => None,
    }
}

fn is_unicast_mac(mac: MacAddr) -> bool {
    !mac.is_multicast_or_broadcast() && mac != MacAddr::ZERO
}

fn is_unicast(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(v4) => v4 != Ipv4Addr::BROADCAST && !v4.is_multicast() && !v4.is_unspecified(),
        IpAddr::V6(v6) => !v6.is_multicast() && !v6.is_unspecified(),
    }
}
