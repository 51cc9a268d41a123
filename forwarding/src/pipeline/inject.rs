//! Sends the packets of local services. They do not resolve MAC addresses, so the data plane does.

use std::net::IpAddr;

use types::{DropReason, Endpoint, FlowKey, Hop, MacAddr, Protocol};
use wire::rewrite;

use super::classify::portless_key;
use super::egress::mtu_fit;
use super::ingress::check_addresses;
use super::punt::{finalize_frame, flow_of};
use super::{Outcome, Packet, Pipeline};
use crate::io::gso::write_pseudo_header_checksum;
use crate::io::port::Offload;
use crate::model::plan::{AddressKind, Interface};
use crate::model::scope::is_link_local_v6;
use crate::neighbors::table::NeighborKey;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

impl<O: Outbox> Pipeline<'_, O> {
    /// Sends a local service's `frame` unmodified on `interface`, for [`crate::PuntHandle::send_frame`].
    pub(super) fn send_verbatim(&mut self, interface: &Interface, frame: &[u8]) -> Outcome {
        self.out.transmit(interface.port, frame, Offload::None);
        Outcome::Sent
    }

    /// Routes and sends a local service's packet, setting its source and MAC addresses, for
    /// [`crate::PuntHandle::send_routed`].
    pub(super) fn send_routed(&mut self, packet: &mut Packet<'_>) -> Result<Outcome, DropReason> {
        let (env, ip) = (self.env, packet.ip);
        let flow = flow_of(&ip);
        // The service's kernel also sends multicast listener reports.
        if ip.dst.is_multicast() {
            return Ok(Outcome::Consumed);
        }
        let hop = env
            .next_hop_for_local_packet(&flow)
            .ok_or(DropReason::NoRoute)?;
        let egress = env.egress_of(hop)?;
        let src = if env.topology.is_own(ip.src) {
            ip.src
        } else {
            let source = egress.source_for(ip.dst);
            source.ok_or(DropReason::NatNoAddress)?.ip
        };
        check_addresses(src, ip.dst)?;
        let own = env.topology.own_address(src);
        let own = own.ok_or(DropReason::MartianSource)?;
        if !self.serves_address(own) {
            return Err(DropReason::Standby);
        }
        let neighbor = NeighborKey::from(hop);
        let Some(known) = env.neighbors.get(&neighbor) else {
            return self.queue_for_neighbor(neighbor, packet);
        };
        finalize_frame(packet)?;
        if src != ip.src {
            let source = Endpoint::new(src, flow.src.port);
            rewrite::translate(packet.frame, &ip, source, flow.dst)?;
        }
        if let Offload::Segments(segments) = packet.offload {
            write_pseudo_header_checksum(packet.frame, &ip, (src, ip.dst), segments)?;
        }
        let mac = env.source_mac(egress, egress.mac_for(own.kind, ip.dst));
        rewrite::set_macs(packet.frame, known.mac_and_mark_used(), mac);
        self.transmit(packet, egress.port, mtu_fit(packet, egress.plan.mtu))?;
        Ok(Outcome::Sent)
    }

    /// Sends a packet from FRR. A node that has lost the role sends nothing from a virtual address, so that its FRR cannot
    /// close the sessions that the other node restarts.
    pub(super) fn send_from_frr(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let (filter, src) = (self.env.routing.punt_filter.as_deref(), packet.ip.src);
        let is_loopback = filter.is_some_and(|it| it.loopbacks.contains(&src));
        let kind = match self.env.topology.own_address_on(interface, src) {
            Some(own) => own.kind,
            None if is_loopback && interface.plan.shared => AddressKind::Virtual,
            None if is_loopback => AddressKind::Local,
            // The kernel sends multicast listener reports from the unspecified address.
            None => return Ok(Outcome::Consumed),
        };
        // Such a Hello names no designated router, so a helper would elect another one when the restart ends.
        let message = || packet.frame.get(packet.ip.layout.l4..);
        if packet.ip.protocol == Protocol::OSPF
            && filter.is_some_and(|it| it.restarting_ospf.contains(&(interface.plan.giid, src)))
            && message().is_some_and(wire::ospf::is_one_way_hello)
        {
            return Ok(Outcome::Consumed);
        }
        if kind == AddressKind::Virtual && !self.env.role_on(interface).is_active() {
            return Err(DropReason::Standby);
        }
        if !self.frr_may_send(interface, packet)? {
            return Ok(Outcome::Consumed);
        }
        let dst = match packet.ip.dst {
            IpAddr::V4(group) if group.is_multicast() => MacAddr::multicast_v4(group),
            IpAddr::V6(group) if group.is_multicast() => MacAddr::multicast_v6(group),
            IpAddr::V4(_) | IpAddr::V6(_) => {
                let neighbor =
                    self.next_hop_via(interface, (src, packet.ip.dst), packet.ip.protocol)?;
                match self.env.neighbors.get(&neighbor) {
                    Some(known) => known.mac_and_mark_used(),
                    None => return self.queue_for_neighbor(neighbor, packet),
                }
            }
        };
        rewrite::set_macs(packet.frame, dst, interface.mac_for(kind, packet.ip.dst));
        let (frame, offload) = finalize_frame(packet)?;
        self.out.transmit(interface.port, frame, offload);
        Ok(Outcome::Sent)
    }

    /// The neighbour towards `dst`, if the route leaves by `interface`.
    pub(super) fn next_hop_via(
        &self,
        interface: &Interface,
        (src, dst): (IpAddr, IpAddr),
        protocol: Protocol,
    ) -> Result<NeighborKey, DropReason> {
        let giid = interface.plan.giid;
        let key = portless_key(src, dst, protocol);
        let neighbor = if is_link_local_v6(dst) {
            dst
        } else {
            let hop = self.env.decider().route(dst, &key, |it| it == giid);
            hop.ok_or(DropReason::NoRoute)?.neighbor
        };
        Ok(NeighborKey {
            interface: giid,
            ip: neighbor,
        })
    }
}

impl BatchEnv {
    /// The next hop for a packet that a local service sends. Prefers the interface of the source address, so that a
    /// reply leaves by the uplink of its request.
    pub(crate) fn next_hop_for_local_packet(&self, flow: &FlowKey) -> Option<Hop> {
        let (topology, decider) = (&self.topology, self.decider());
        let through = |interface| decider.reply_hop(interface, &flow.reversed()).ok();
        let home = topology.interface_with_address(flow.src.ip);
        home.and_then(through).or_else(|| {
            let routed = decider.fib_hop(flow);
            let is_live = |hop: &Hop| self.routing.next_hops.is_live(*hop);
            let uplinks = topology.interfaces.iter().filter(|it| it.plan.source_nat);
            let preferred = decider.uplink_hop(flow).into_iter().chain(routed);
            let mut hops = preferred.chain(uplinks.filter_map(through));
            hops.clone().find(is_live).or_else(|| hops.next())
        })
    }
}
