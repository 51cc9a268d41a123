//! Sends the packets of local services. They do not resolve MAC addresses, so the data plane does.

use std::net::IpAddr;

use session::FragmentKey;
use session::fragment::LaterFragmentAction;
use types::{DropReason, FlowKey, Hop, MacAddr, Protocol};
use wire::{IpPacket, rewrite};

use super::classify::portless_key;
use super::egress::check_mtu;
use super::ingress::check_addresses;
use super::local_sessions::translate_packet;
use super::punt::{DHCP_CLIENT_PORT, complete_checksum_and_unpad, flow_of};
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
        self.out
            .transmit_control(interface.port, frame, Offload::None);
        Outcome::Sent
    }

    /// Sends `packet` unmodified. One for a tunnel or for an uplink with one MAC address may come from the other node, so it
    /// must not be relayed back.
    pub(super) fn send_finished_packet(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let plan = &interface.plan;
        if (plan.is_tunnel || plan.has_one_mac) && !self.env.role_on(interface).is_active() {
            return Err(DropReason::Standby);
        }
        if !plan.is_tunnel && packet.offload == Offload::None {
            return Ok(self.send_verbatim(interface, packet.frame));
        }
        self.out
            .transmit(interface.port, packet.frame, packet.offload);
        Ok(Outcome::Sent)
    }

    /// Routes and sends a local service's packet from a router address, for [`crate::PuntHandle::route_and_send`].
    pub(super) fn route_and_send_local_packet(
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
        if !self.is_active_for_router_address(own.ok_or(DropReason::MartianSource)?) {
            return Err(DropReason::Standby);
        }
        if !env.shared.steering.flow_key_aliases.is_empty()
            && let Some(key) = self.flow_of_local_packet(&ip)
        {
            return self.send_local_service_reply(packet, &key);
        }
        self.send_without_session(packet)
    }

    /// Sends a local service's packet of the flow `key`, which may have been redirected to it.
    pub(super) fn send_local_service_reply(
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
            return self.transmit_local_service_packet(packet, hop, &flow);
        }
        let hop = self.env.next_hop_for_local_packet(&flow);
        let hop = hop.ok_or(DropReason::NoRoute)?;
        self.env.check_router_egress(&flow, hop, None)?;
        self.transmit_local_service_packet(packet, hop, &flow)
    }

    /// The flow key of a packet that a local service sends; `None` for a non-first fragment whose first fragment was
    /// not seen. Fragments need not be held, because all packets of local services enter the same shard, in order.
    pub(super) fn flow_of_local_packet(&mut self, ip: &IpPacket) -> Option<FlowKey> {
        let Some(fragment) = ip.fragment else {
            return Some(flow_of(ip));
        };
        let datagram = FragmentKey {
            src: ip.src,
            dst: ip.dst,
            id: fragment.id,
            protocol: ip.protocol,
        };
        let (fragments, now) = (&mut self.state.fragment_tracker, self.env.now);
        if !ip.is_later_fragment() {
            let _else_the_rest_is_unknown = fragments.on_first_fragment(datagram, flow_of(ip), now);
            return Some(flow_of(ip));
        }
        let action = fragments.on_later_fragment(datagram, fragment.offset, now);
        let LaterFragmentAction::Forward(key) = action else {
            return None;
        };
        Some(key)
    }

    /// Sends a local service's packet to `hop`, translated to the flow `leaving`. Its TTL is unchanged.
    pub(super) fn transmit_local_service_packet(
        &mut self,
        packet: &mut Packet<'_>,
        hop: Hop,
        leaving: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let env = self.env;
        let egress = env.egress_interface_of(hop)?;
        if hop.is_awaiting_route() {
            return Err(DropReason::NoRoute);
        }
        let neighbor = NeighborKey::from(hop);
        let Some(known) = env.neighbors.get(&neighbor) else {
            return self.queue_for_neighbor(neighbor, packet);
        };
        self.shape_local_packet(packet);
        complete_checksum_and_unpad(packet)?;
        if flow_of(&packet.ip) != *leaving {
            translate_packet(packet, leaving)?;
        }
        let ip = packet.ip;
        if let Offload::Segments(segments) = packet.offload {
            write_pseudo_header_checksum(packet.frame, &ip, (ip.src, ip.dst), segments)?;
        }
        let mac = match env.topology.own_address(ip.src) {
            Some(own) => egress.mac_for(own.kind, ip.dst),
            None => egress.source_mac_for_forwarding(ip.dst),
        };
        rewrite::set_macs(
            packet.frame,
            known.mac_and_mark_used(),
            env.source_mac(egress, mac),
        );
        self.transmit(packet, egress.port, check_mtu(packet, egress.plan.mtu))?;
        Ok(Outcome::Sent)
    }

    /// Sends a control packet for [`crate::PuntHandle::send_bfd_packet`]: a single-hop one on `interface`, and a
    /// multihop one by its route.
    pub(super) fn send_bfd_packet(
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
        self.transmit_local_service_packet(packet, hop, &flow)
    }

    /// Sends a packet from FRR. A node that has lost the role sends nothing from a virtual address, so that its FRR cannot
    /// close the sessions that the other node restarts.
    pub(super) fn send_from_frr(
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
            || !self.is_frr_packet_allowed(interface, packet)?
        {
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
        let (frame, offload) = complete_checksum_and_unpad(packet)?;
        self.out.transmit_control(interface.port, frame, offload);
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
        let with_hello = &mut self.state.ospf_restarts_with_hello;
        if restart.is_acceptable_hello(message) {
            with_hello.retain(|it, _| filter.restarting_ospf_links.contains_key(it));
            with_hello.insert(link, *restart);
        }
        // The database exchange ends the restart. A helper's inactivity timer could then expire at once, unless a
        // Hello has restarted it.
        wire::ospf::is_database_description(message) && with_hello.get(&link) != Some(restart)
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
    /// The next hop of `flow`, if the DHCP client sends it. Its server is on its uplink, even with a private address.
    fn next_hop_of_dhcp_client(&self, flow: &FlowKey) -> Option<Hop> {
        let is_client = (flow.protocol, flow.src.port) == (Protocol::UDP, DHCP_CLIENT_PORT);
        let home = is_client.then(|| self.topology.interface_with_address(flow.src.ip))??;
        self.decider()
            .hop_outside_tunnels(home.plan.giid, flow.dst.ip)
    }

    /// The next hop for a packet that a local service sends. Prefers the interface of the source address, so that a
    /// reply leaves by the uplink of its request.
    pub(crate) fn next_hop_for_local_packet(&self, flow: &FlowKey) -> Option<Hop> {
        let (topology, decider) = (&self.topology, self.decider());
        let through = |interface| decider.reply_hop(interface, &flow.reversed()).ok();
        let home = topology.interface_with_address(flow.src.ip);
        home.and_then(through).or_else(|| {
            let routed = decider.next_hop_from_fib(flow);
            let is_live = |hop: &Hop| self.routing.next_hops.is_live(*hop);
            let uplinks = topology
                .interfaces
                .iter()
                .filter(|it| it.plan.is_source_nat_enabled && !it.plan.is_tunnel);
            let preferred = decider
                .uplink_hop_for_router_flow(flow)
                .into_iter()
                .chain(routed);
            let mut hops = preferred.chain(uplinks.filter_map(through));
            hops.clone().find(is_live).or_else(|| hops.next())
        })
    }
}
