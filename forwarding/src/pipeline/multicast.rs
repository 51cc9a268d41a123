//! Forwards multicast by the multicast FIB, without sessions.
//!
//! Both nodes receive a stream. Each copies it only to the interfaces that it is active on.

use core::sync::atomic::Ordering;
use std::net::IpAddr;

use multicast::{Family, Route};
use types::{DropReason, Giid, MacAddr, Protocol};
use wire::{IpPacket, rewrite};

use super::Outcome;
use super::output::Output;
use super::output::egress::check_mtu;
use super::packet::{Packet, complete_checksum_and_unpad};
use crate::io::gso::write_pseudo_header_checksum;
use crate::io::port::Offload;
use crate::model::flow::flow_of;
use crate::model::martian::check_source_not_martian;
use crate::model::plan::Interface;
use crate::state::env::BatchEnv;
use crate::state::outbox::Outbox;
use crate::state::punt::PuntService;

pub(super) struct Multicast<'a, 'o, O> {
    env: &'a BatchEnv,
    output: &'a mut Output<'o, O>,
}

impl<'a, 'o, O: Outbox> Multicast<'a, 'o, O> {
    pub(super) const fn new(output: &'a mut Output<'o, O>) -> Self {
        Self {
            env: output.env,
            output,
        }
    }

    /// Handles IGMP, MLD, relayed UDP and packets to routable groups. Returns `None` for other group frames.
    pub(super) fn handle_multicast(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Option<Outcome>, DropReason> {
        if wire::membership::is_igmp_or_mld(packet.frame, &packet.ip) {
            let is_query = wire::membership::is_query(packet.frame, &packet.ip);
            if is_query
                && self
                    .output
                    .neighbors()
                    .may_send_to_neighbor_actor(self.env.sender_of(packet))
            {
                self.output.out.report_multicast_query(interface.plan.giid);
            }
            self.output
                .punt()
                .punt_to_service(PuntService::Membership, interface, packet)?;
            // Without multicast routing, the reports of hosts and of the other node are for the switch. They are no drops.
            return Ok(Some(Outcome::Consumed));
        }
        if wire::mdns::is_multicast_dns(&packet.ip) {
            let is_taken =
                self.output
                    .punt()
                    .punt_to_service(PuntService::Mdns, interface, packet)?;
            return Ok(is_taken.then_some(Outcome::Consumed));
        }
        if packet.ip.protocol == Protocol::UDP
            && self
                .output
                .punt()
                .punt_to_service(PuntService::BroadcastRelay, interface, packet)?
        {
            return Ok(Some(Outcome::Consumed));
        }
        if !multicast::is_routable_group(packet.ip.dst) {
            return Ok(None);
        }
        self.route_multicast(interface, packet)
            .map(|()| Some(Outcome::Sent))
    }

    fn route_multicast(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<(), DropReason> {
        let (env, ip) = (self.env, packet.ip);
        let (ingress, family) = (interface.plan.giid, Family::of(ip.dst));
        let table = env.shared.multicast.table.load();
        if !table.plan.is_enabled((ingress, family)) {
            return Err(DropReason::Multicast);
        }
        if !env.roles.is_any_forwarding() {
            return Err(DropReason::Standby);
        }
        table.plan.check_sender(ingress, &ip)?;
        check_source_not_martian(ip.src)?;
        if env.topology.is_router_address(ip.src) || env.topology.is_broadcast(ip.src) {
            return Err(DropReason::MartianSource);
        }
        if ip.ttl <= 1 {
            return Err(DropReason::TtlExceeded);
        }
        complete_checksum_and_unpad(packet)?;
        if let Offload::Segments(segments) = packet.offload {
            write_pseudo_header_checksum(packet.frame, &ip, (ip.src, ip.dst), segments)?;
        }
        let (route, upstream) = (
            table.lookup(ip.src, ip.dst),
            table.plan.proxy_upstream_interface(family),
        );
        if table.plan.uses_pim(family) {
            self.copy_to_pimd(interface, packet, route);
            if route.is_some_and(|it| it.ingress != Some(ingress)) {
                return Err(DropReason::MartianSource);
            }
        } else if !(upstream == Some(ingress) && self.source_lacks_specific_route(&ip)) {
            env.decider().strict_rpf_hop(interface, &flow_of(&ip))?;
        }
        // Local streams also go upstream (RFC 4605 §4.2), unless that would bypass source NAT.
        let upstream = upstream.filter(|it| {
            let uplink = env.topology.by_giid(*it);
            uplink.is_some_and(|it| !env.topology.has_source_nat(it))
        });
        let receivers = route.into_iter().flat_map(|it| it.egress.iter().copied());
        let egress = receivers.chain(upstream);
        self.send_copy_on_each_interface(packet, egress.filter(|it| *it != ingress))?;
        if let Some(route) = route {
            route.forwarded_packets.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Whether at most a default route leads to the source. A provider's multicast sources often have no unicast route.
    fn source_lacks_specific_route(&self, ip: &IpPacket) -> bool {
        let route = self.env.decider().lookup_route(ip.src);
        route.is_none_or(|it| it.prefix.prefix_len() == 0)
    }

    /// Copies sampled multicast data packets to FRR's pimd, which needs them to discover sources, keep routes alive and
    /// send Asserts and Registers.
    fn copy_to_pimd(&mut self, interface: &Interface, packet: &Packet<'_>, route: Option<&Route>) {
        let (env, giid) = (self.env, interface.plan.giid);
        let sampler = &env.shared.multicast;
        let is_sample = sampler.should_copy_to_pimd(giid, &packet.ip, env.now);
        // Separate limits keep Registers from displacing samples.
        let class = (PuntService::PimData, is_sample.into());
        let admit = || env.check_punt_rate(class, interface, packet);
        if (is_sample || route.is_some_and(|it| it.needs_pim_register)) && admit().is_ok() {
            let _forwarded_anyway = self.output.out.punt(giid, packet.frame, packet.offload);
        }
    }

    /// Sends a copy of a multicast packet on each of `interfaces`. Succeeds if at least one copy was sent.
    fn send_copy_on_each_interface(
        &mut self,
        packet: &mut Packet<'_>,
        interfaces: impl Iterator<Item = Giid>,
    ) -> Result<(), DropReason> {
        let (env, group) = (self.env, packet.ip.dst);
        let mac = match group {
            IpAddr::V4(group) => MacAddr::multicast_v4(group),
            IpAddr::V6(group) => MacAddr::multicast_v6(group),
        };
        rewrite::decrement_ttl(packet.frame, &packet.ip)?;
        self.output.shape_as_upload(packet.ip.src);
        let (mut is_sent, mut failure, mut unsent) = (false, None, DropReason::MulticastNoReceiver);
        for egress in interfaces.filter_map(|it| env.topology.by_giid(it)) {
            // A draining node must not send, because its successor forwards the same packet.
            if egress.plan.shared && !env.role_on(egress).is_active() {
                unsent = DropReason::Standby;
                continue;
            }
            rewrite::set_macs(packet.frame, mac, egress.source_mac_for_forwarding(group));
            match self
                .output
                .transmit(packet, egress.port, check_mtu(packet, egress.plan.mtu))
            {
                Ok(()) => {
                    is_sent = true;
                    self.output.report_first_packet_of_epoch(egress.port);
                }
                Err(reason) => failure = Some(reason),
            }
        }
        if !is_sent {
            return Err(failure.unwrap_or(unsent));
        }
        if let Some(reason) = failure {
            env.counters.drops.increment(reason);
        }
        env.counters.packets_forwarded.add(1);
        Ok(())
    }
}

impl BatchEnv {
    /// Whether a packet from FRR may be sent. IGMP may not, because the node sends its own, nor may PIM on a passive
    /// interface. A PIM Register carries data, so the rendezvous point must be a permitted receiver.
    pub(super) fn is_frr_packet_allowed(
        &self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) -> Result<bool, DropReason> {
        let giid = interface.plan.giid;
        if packet.ip.protocol != Protocol::PIM {
            return Ok(packet.ip.protocol != Protocol::IGMP);
        }
        if let Some(group) = wire::pim::group_of_register_message(packet.frame, &packet.ip) {
            let table = self.shared.multicast.table.load();
            table.plan.check_receiver(giid, packet.ip.dst, group)?;
        }
        let filter = self.routing.frr_packet_filter.as_ref();
        Ok(filter.is_some_and(|it| it.pim_interfaces.contains(&giid)))
    }
}
