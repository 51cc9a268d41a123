//! Sends the packets of local services. They do not resolve MAC addresses, so the data plane does.

use std::net::IpAddr;

use types::{DropReason, FlowKey, Hop, MacAddr, Protocol};
use wire::rewrite;

use super::LocalSender;
use crate::io::port::Offload;
use crate::model::flow::{flow_of, portless_key};
use crate::model::martian::check_addresses;
use crate::model::plan::{AddressKind, Interface};
use crate::model::scope::is_link_local_v6;
use crate::neighbors::table::NeighborKey;
use crate::pipeline::Outcome;
use crate::pipeline::packet::{Packet, complete_checksum_and_unpad};
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;

impl<O: Outbox> LocalSender<'_, '_, O> {
    /// Sends `packet` unmodified. One for a tunnel or for an uplink with one MAC address may come from the other node, so it
    /// must not be relayed back.
    pub(in crate::pipeline) fn send_finished_packet(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let plan = &interface.plan;
        if (plan.is_tunnel || plan.has_one_mac) && !self.env.role_on(interface).is_active() {
            return Err(DropReason::Standby);
        }
        if !plan.is_tunnel && packet.offload == Offload::None {
            return Ok(self.output.send_verbatim(interface, packet.frame));
        }
        self.output
            .out
            .transmit(interface.port, packet.frame, packet.offload);
        Ok(Outcome::Sent)
    }

    /// Routes and sends a local service's packet from a router address, for [`crate::PuntHandle::route_and_send`].
    pub(in crate::pipeline) fn route_and_send_local_packet(
        &mut self,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let (env, ip) = (self.env, packet.ip);
        // The service's kernel also sends multicast listener reports.
        if ip.dst.is_multicast() {
            return Ok(Outcome::Consumed);
        }
        check_addresses(ip.src, ip.dst)?;
        let own = env.topology.own_address(ip.src);
        if !env.is_active_for_router_address(own.ok_or(DropReason::MartianSource)?) {
            return Err(DropReason::Standby);
        }
        if !env.shared.steering.flow_key_aliases.is_empty()
            && let Some(key) = self.fragments.flow_of_local_packet(env, &ip)
        {
            return self.send_local_service_reply(packet, &key);
        }
        self.send_without_session(packet)
    }

    /// Sends a local service's packet of the flow `key`, which may have been redirected to it.
    pub(in crate::pipeline) fn send_local_service_reply(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        match self.send_redirected_reply(packet, key)? {
            Some(outcome) => Ok(outcome),
            None => self.send_without_session(packet),
        }
    }

    /// Routes and sends a local service's packet with its addresses unchanged.
    fn send_without_session(&mut self, packet: &mut Packet<'_>) -> Result<Outcome, DropReason> {
        let flow = flow_of(&packet.ip);
        if let Some(hop) = self.env.next_hop_of_dhcp_client(&flow) {
            return self
                .output
                .transmit_local_service_packet(packet, hop, &flow);
        }
        let hop = self.env.next_hop_for_local_packet(&flow);
        let hop = hop.ok_or(DropReason::NoRoute)?;
        self.env.check_router_egress(&flow, hop, None)?;
        self.output
            .transmit_local_service_packet(packet, hop, &flow)
    }

    /// Sends a control packet for [`crate::PuntHandle::send_bfd_packet`]: a single-hop one on `interface`, and a
    /// multihop one by its route.
    pub(in crate::pipeline) fn send_bfd_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let (env, flow) = (self.env, flow_of(&packet.ip));
        let hop = if flow.dst.port == wire::bfd::MULTIHOP_PORT {
            let routed = env.next_hop_for_local_packet(&flow);
            routed.ok_or(DropReason::NoRoute)?
        } else {
            Hop {
                interface: interface.plan.giid,
                neighbor: flow.dst.ip,
            }
        };
        let egress = env.egress_interface_of(hop)?;
        // A loopback address belongs to no interface.
        let own = env.topology.own_address_on(egress, flow.src.ip);
        let kind = own.map_or(egress.plan.address_kind(), |it| it.kind);
        if kind == AddressKind::Virtual && !env.role_on(egress).is_active() {
            return Err(DropReason::Standby);
        }
        self.output
            .transmit_local_service_packet(packet, hop, &flow)
    }

    /// Sends a packet from FRR. A node that has lost the role sends nothing from a virtual address, so that its FRR cannot
    /// close the sessions that the other node restarts.
    pub(in crate::pipeline) fn send_from_frr(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let (filter, src) = (self.env.routing.frr_packet_filter.as_deref(), packet.ip.src);
        let is_loopback = filter.is_some_and(|it| it.loopbacks.contains(&src));
        let kind = match self.env.topology.own_address_on(interface, src) {
            Some(own) => own.kind,
            None if is_loopback && interface.plan.shared => AddressKind::Virtual,
            None if is_loopback => AddressKind::Local,
            // The kernel sends multicast listener reports from the unspecified address.
            None => return Ok(Outcome::Consumed),
        };
        // bfdd runs sessions of its own until the node has connected to it. They would disturb the node's.
        if wire::bfd::is_control_packet(&packet.ip) {
            return Ok(Outcome::Consumed);
        }
        if kind == AddressKind::Virtual && !self.env.role_on(interface).is_active() {
            return Err(DropReason::Standby);
        }
        if self.would_disturb_ospf_restart(interface, packet)
            || !self.env.is_frr_packet_allowed(interface, packet)?
        {
            return Ok(Outcome::Consumed);
        }
        let dst = match packet.ip.dst {
            IpAddr::V4(group) if group.is_multicast() => MacAddr::multicast_v4(group),
            IpAddr::V6(group) if group.is_multicast() => MacAddr::multicast_v6(group),
            IpAddr::V4(_) | IpAddr::V6(_) => {
                let neighbor =
                    self.env
                        .next_hop_via(interface, (src, packet.ip.dst), packet.ip.protocol)?;
                match self.env.neighbors.get(&neighbor) {
                    Some(known) => known.mac_and_mark_used(),
                    None => return self.output.neighbors().queue_for_neighbor(neighbor, packet),
                }
            }
        };
        rewrite::set_macs(packet.frame, dst, interface.mac_for(kind, packet.ip.dst));
        let (frame, offload) = complete_checksum_and_unpad(packet)?;
        self.output
            .out
            .transmit_control(interface.port, frame, offload);
        Ok(Outcome::Sent)
    }

    /// Whether FRR's `packet` would make a helper withdraw routes at the end of an OSPF graceful restart.
    fn would_disturb_ospf_restart(&mut self, interface: &Interface, packet: &Packet<'_>) -> bool {
        let link = (interface.plan.giid, packet.ip.src);
        let (Protocol::OSPF, Some(filter), Some(message)) = (
            packet.ip.protocol,
            &self.env.routing.frr_packet_filter,
            packet.frame.get(packet.ip.layout.l4_offset..),
        ) else {
            return false;
        };
        let Some(restart) = filter.restarting_ospf_links.get(&link) else {
            return false;
        };
        // Such a Hello names no designated router, so a helper would elect another one.
        if wire::ospf::is_hello_without_neighbors(message) {
            return true;
        }
        let with_hello = &mut *self.ospf_restarts_with_hello;
        if restart.is_acceptable_hello(message) {
            with_hello.retain(|it, _| filter.restarting_ospf_links.contains_key(it));
            with_hello.insert(link, *restart);
        }
        // The database exchange ends the restart. A helper's inactivity timer could then expire at once, unless a
        // Hello has restarted it.
        wire::ospf::is_database_description(message) && with_hello.get(&link) != Some(restart)
    }
}

impl BatchEnv {
    /// The neighbour towards `dst`, if the route leaves by `interface`.
    pub(in crate::pipeline) fn next_hop_via(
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
            let hop = self.decider().route(dst, &key, |it| it == giid);
            hop.ok_or(DropReason::NoRoute)?.neighbor
        };
        Ok(NeighborKey {
            interface: giid,
            ip: neighbor,
        })
    }
}
