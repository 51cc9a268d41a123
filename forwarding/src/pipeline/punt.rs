//! Passes routing protocol packets to and from FRR, unmodified and without a session. Punt
//! interfaces do not resolve MAC addresses, so the data plane does that as for other packets.

use std::net::IpAddr;

use types::{DropReason, Endpoint, FlowKey, MacAddr, Protocol};
use wire::{IpPacket, Payload, rewrite};

use super::{Outcome, Packet, Pipeline};
use crate::io::port::Offload;
use crate::model::plan::{Interface, OwnRole};
use crate::neighbors::table::NeighborKey;
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Whether the routing stack runs here and wants this.
    pub(super) fn is_for_the_stack(&self, interface: &Interface, ip: &IpPacket) -> bool {
        let speaker = self.env.routing.speaker.as_ref();
        speaker.is_some_and(|speaker| speaker.hears(interface.plan.giid, ip))
            && (ip.dst.is_multicast() || self.env.topology.own(ip.dst).is_some())
    }

    /// Gives it to the stack.
    pub(super) fn punt(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        if !packet.ip.dst.is_multicast() {
            self.check_ingress(interface, &packet.ip)?;
            // A host elsewhere could say that it is the neighbour, or that the way there is too narrow.
            let neighbor = if let Payload::IcmpError(error) = packet.ip.payload {
                error.embedded.key.dst.ip
            } else {
                packet.ip.src
            };
            let back = self.next_hop(interface, (packet.ip.dst, neighbor), packet.ip.protocol);
            back.map_err(|_| DropReason::MartianSource)?;
            rewrite::set_macs(packet.frame, MacAddr::TWIN, packet.ip.src_mac);
        }
        let (frame, offload) = finished(packet)?;
        let punted = self.out.punt(interface.plan.giid, frame, offload);
        punted.map_err(|_| DropReason::QueueFull)?;
        Ok(Outcome::Consumed)
    }

    /// Sends what the stack says. From a virtual address only the active node does: the stack of a node that has lost the
    /// role is silent from that moment, and takes no leave of neighbours that the other node needs.
    pub(super) fn speak(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let Some(own) = self.env.topology.own(packet.ip.src) else {
            // The kernel's own talk, from no address.
            return Ok(Outcome::Consumed);
        };
        if own.role == OwnRole::Virtual && !self.env.part(interface).has_role() {
            return Err(DropReason::Standby);
        }
        let dst = match packet.ip.dst {
            IpAddr::V4(group) if group.is_multicast() => MacAddr::multicast_v4(group),
            IpAddr::V6(group) if group.is_multicast() => MacAddr::multicast_v6(group),
            IpAddr::V4(_) | IpAddr::V6(_) => {
                let neighbor = self.next_hop(
                    interface,
                    (packet.ip.src, packet.ip.dst),
                    packet.ip.protocol,
                )?;
                match self.env.neighbors.get(&neighbor) {
                    Some(known) => known.use_mac(),
                    None => return self.wait_for(neighbor, packet).map(|()| Outcome::Waiting),
                }
            }
        };
        rewrite::set_macs(
            packet.frame,
            dst,
            interface.mac_for(own.role, packet.ip.dst),
        );
        let (frame, offload) = finished(packet)?;
        self.out.transmit(interface.port, frame, offload);
        Ok(Outcome::Sent)
    }

    /// On the way from an address of ours to `dst`, if that leaves by `interface`.
    fn next_hop(
        &self,
        interface: &Interface,
        (src, dst): (IpAddr, IpAddr),
        protocol: Protocol,
    ) -> Result<NeighborKey, DropReason> {
        let giid = interface.plan.giid;
        let key = FlowKey {
            src: Endpoint::new(src, 0),
            dst: Endpoint::new(dst, 0),
            protocol,
        };
        let neighbor = if matches!(dst, IpAddr::V6(dst) if dst.is_unicast_link_local()) {
            dst
        } else {
            let hop = self.env.route(dst, &key, |egress| egress == giid);
            hop.ok_or(DropReason::NoRoute)?.neighbor
        };
        Ok(NeighborKey {
            interface: giid,
            ip: neighbor,
        })
    }
}

/// The frame as a port takes it.
fn finished<'f>(packet: &'f mut Packet<'_>) -> Result<(&'f [u8], Offload), DropReason> {
    if packet.offload == Offload::ChecksumMissing {
        rewrite::complete_l4_checksum(packet.frame, &packet.ip)?;
        packet.offload = Offload::None;
    }
    let whole = packet.frame.get(..packet.ip.layout.end);
    Ok((whole.ok_or(DropReason::Malformed)?, packet.offload))
}
