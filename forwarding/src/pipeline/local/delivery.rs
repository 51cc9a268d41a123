//! Handles packets to this node's own addresses.
//!
//! Firewall rules apply first. Local services get their packets, and echo requests are answered.
//! On a NAT address, packets that match no session are dropped silently
//! (RFC 5382 REQ-4), which also gives scanners no response. On other addresses the sender gets an
//! error, unless the packet may belong to a peer's session.

use types::DropReason;
use wire::icmp::ErrorCause;
use wire::{IpPacket, Payload, build, rewrite};

use super::LocalDelivery;
use crate::io::port::Offload;
use crate::model::martian::check_martian;
use crate::model::plan::{AddressKind, Interface, OwnAddress};
use crate::model::scope::{is_link_local_v4, is_link_local_v6};
use crate::pipeline::Outcome;
use crate::pipeline::packet::Packet;
use crate::state::outbox::Outbox;

impl<O: Outbox> LocalDelivery<'_, '_, O> {
    /// Handles a packet that is addressed to the router address `own` and has no session.
    pub(in crate::pipeline) fn handle_packet_for_router(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        own: OwnAddress,
    ) -> Result<Outcome, DropReason> {
        let outcome = self.punt_or_answer_local_packet(interface, packet, own);
        if outcome == Err(DropReason::FirewallRejected)
            && !self.env.may_be_from_peer_session(interface, packet)
        {
            self.output.errors().send_rejection(interface, packet);
        }
        outcome
    }

    fn punt_or_answer_local_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        own: OwnAddress,
    ) -> Result<Outcome, DropReason> {
        let own = if is_link_local_v6(packet.ip.dst) {
            let scoped = self.env.topology.own_address_on(interface, packet.ip.dst);
            scoped.ok_or(DropReason::MartianDestination)?
        } else {
            own
        };
        if !self.env.is_active_for_router_address(own) {
            return Err(DropReason::Standby);
        }
        if self
            .output
            .punt()
            .punt_packet_for_router(interface, packet)?
        {
            return Ok(Outcome::Consumed);
        }
        self.check_router_address_accepts(interface, &packet.ip, own)?;
        if is_for_heartbeat_thread(&packet.ip, own) {
            return Ok(Outcome::Consumed);
        }
        if is_subject_to_input_firewall(&packet.ip, own) {
            let exposure = self
                .env
                .decider()
                .check_default_local_access(interface, own);
            self.env
                .check_firewall_for_local_input(interface, packet, exposure)?;
        }
        match packet.ip.payload {
            Payload::Echo { request: true, .. } => self.reply_to_echo(interface, packet, own),
            Payload::Vrrp => Ok(Outcome::Consumed),
            Payload::Echo { request: false, .. }
            | Payload::IcmpError(_)
            | Payload::OtherIcmp
            | Payload::Ndp(_) => Err(DropReason::UnsolicitedIcmp),
            Payload::Tcp { .. } | Payload::Udp { .. } | Payload::LaterFragment | Payload::Other
                if own.is_nat_address =>
            {
                Err(DropReason::UnsolicitedInbound)
            }
            Payload::Tcp { .. } | Payload::Udp { .. }
                if self.env.may_be_from_peer_session(interface, packet) =>
            {
                Err(DropReason::UnknownWaypoint)
            }
            Payload::Tcp { .. } => {
                self.output.errors().send_tcp_reset(interface, packet);
                Err(DropReason::NoService)
            }
            Payload::Udp { .. } => {
                self.output
                    .errors()
                    .send_icmp_error(packet, ErrorCause::PortUnreachable);
                Err(DropReason::NoService)
            }
            Payload::LaterFragment => Err(DropReason::NoService),
            Payload::Other => Err(DropReason::UnsupportedProtocol),
        }
    }

    /// Checks that the router address `own` accepts a packet from `interface` that no local service has taken.
    fn check_router_address_accepts(
        &self,
        interface: &Interface,
        ip: &IpPacket,
        own: OwnAddress,
    ) -> Result<(), DropReason> {
        self.env
            .decider()
            .check_source_uses_its_tunnel(interface, ip.src)?;
        let home = self.env.topology.interface(own.port);
        let is_on_other_tunnel =
            own.port != interface.port && home.is_some_and(|it| it.plan.is_tunnel);
        if is_on_other_tunnel && is_link_local_v4(ip.dst) {
            return Err(DropReason::MartianDestination);
        }
        if own.kind == AddressKind::Virtual && home.is_some_and(|home| !home.plan.vrrp_accept_mode)
        {
            // RFC 9568 §6.4.3.
            return Err(DropReason::NotAccepted);
        }
        Ok(())
    }

    /// Replies to an echo request at the sender's MAC address, without a route lookup.
    fn reply_to_echo(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        own: OwnAddress,
    ) -> Result<Outcome, DropReason> {
        if !(interface.is_link_scoped(packet.ip.src) && interface.is_link_scoped(packet.ip.dst)) {
            check_martian(&packet.ip)?;
        }
        if self.env.topology.is_own_on(interface, packet.ip.src) {
            return Err(DropReason::MartianSource);
        }
        if packet.offload == Offload::ChecksumMissing {
            rewrite::complete_l4_checksum(packet.frame, &packet.ip)?;
        }
        build::echo_reply_in_place(packet.frame, &packet.ip)?;
        let mac = interface.mac_for(own.kind, packet.ip.dst);
        let mac = self.env.source_mac(interface, mac);
        rewrite::set_macs(packet.frame, packet.ip.src_mac, mac);
        let whole = packet.frame_without_padding()?;
        self.output
            .out
            .transmit(interface.port, whole, Offload::None);
        Ok(Outcome::Sent)
    }
}

/// Whether a packet is BFD or a probe reply, which the heartbeat thread receives on its own socket.
fn is_for_heartbeat_thread(ip: &IpPacket, own: OwnAddress) -> bool {
    !own.is_nat_address
        && (matches!(ip.payload, Payload::Udp { .. }) && wire::bfd::is_control_packet(ip)
            || matches!(
                ip.payload,
                Payload::Echo { request: false, .. } | Payload::Tcp { .. }
            ) && wire::presence::is_ping_or_tcp_probe_reply(ip))
}

/// Whether a packet to the router address `own` is a request, to which the firewall rules apply. Mid-flow TCP to a NAT
/// address is a late reply, and must get no reset.
fn is_subject_to_input_firewall(ip: &IpPacket, own: OwnAddress) -> bool {
    match ip.payload {
        Payload::Tcp { flags, .. } => !own.is_nat_address || flags.syn() && !flags.ack(),
        Payload::Echo { request, .. } => request,
        Payload::Udp { .. } | Payload::Other => true,
        Payload::IcmpError(_)
        | Payload::OtherIcmp
        | Payload::Ndp(_)
        | Payload::Vrrp
        | Payload::LaterFragment => false,
    }
}
