//! Handles packets to this node's own addresses.
//!
//! Echo requests are answered. On a NAT address, packets that match no session are dropped silently
//! (RFC 5382 REQ-4), which also gives scanners no response. On other addresses the sender gets an
//! error.

use types::DropReason;
use wire::icmp::Cause;
use wire::{Payload, build, rewrite};

use super::{Outcome, Packet, Pipeline};
use crate::io::port::Offload;
use crate::model::plan::{Interface, Own, OwnRole};
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// A packet to the address `own`, which belongs to no session.
    pub(super) fn local(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        own: Own,
    ) -> Result<Outcome, DropReason> {
        if !self.answers(own) {
            return Err(DropReason::Standby);
        }
        let home = self.env.topology.interface(own.port);
        if own.role == OwnRole::Virtual && home.is_some_and(|home| !home.plan.accept_mode) {
            // RFC 9568 §6.4.3.
            return Err(DropReason::NotAccepted);
        }
        match packet.ip.payload {
            Payload::Echo { request: true, .. } => self.echo(interface, packet, own),
            Payload::Vrrp => Ok(Outcome::Consumed),
            // For whoever owns the redundancy group: it listens for itself.
            Payload::Udp { .. } if !own.translated && wire::bfd::is_control(&packet.ip) => {
                Ok(Outcome::Consumed)
            }
            // The same: it has asked.
            Payload::Echo { request: false, .. } | Payload::Tcp { .. }
                if !own.translated && wire::presence::is_ours(&packet.ip) =>
            {
                Ok(Outcome::Consumed)
            }
            Payload::Echo { request: false, .. }
            | Payload::IcmpError(_)
            | Payload::OtherIcmp
            | Payload::Ndp(_) => Err(DropReason::UnsolicitedIcmp),
            Payload::Tcp { .. } | Payload::Udp { .. } | Payload::LaterFragment | Payload::Other
                if own.translated =>
            {
                Err(DropReason::UnsolicitedInbound)
            }
            Payload::Tcp { .. } => {
                if build::tcp_reset(&mut self.state.scratch, &packet.ip) {
                    self.send_own(interface);
                }
                Err(DropReason::NoService)
            }
            Payload::Udp { .. } => {
                self.send_icmp_error(packet, Cause::PortUnreachable);
                Err(DropReason::NoService)
            }
            Payload::LaterFragment => Err(DropReason::NoService),
            Payload::Other => Err(DropReason::UnsupportedProtocol),
        }
    }

    /// The answer goes back to the neighbour that the question came from: the way it came is one.
    fn echo(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        own: Own,
    ) -> Result<Outcome, DropReason> {
        super::ingress::check_martian(&packet.ip)?;
        if self.env.topology.own(packet.ip.src).is_some() {
            return Err(DropReason::MartianSource);
        }
        if packet.offload == Offload::ChecksumMissing {
            rewrite::complete_l4_checksum(packet.frame, &packet.ip)?;
        }
        build::echo_reply_in_place(packet.frame, &packet.ip)?;
        let mac = interface.mac_for(own.role, packet.ip.dst);
        let mac = self.env.source_mac(interface, mac);
        rewrite::set_macs(packet.frame, packet.ip.src_mac, mac);
        let whole = packet
            .frame
            .get(..packet.ip.layout.end)
            .ok_or(DropReason::Malformed)?;
        self.out.transmit(interface.port, whole, Offload::None);
        Ok(Outcome::Sent)
    }
}
