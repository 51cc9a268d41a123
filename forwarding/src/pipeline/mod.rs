//! The per-packet pipeline, with one stage per file.
//!
//! ```text
//!  frame ─► parse ─► ingress ─► arp_nd, pppoe
//!                       ├─► punt (routing protocols, DHCP, router solicitations)
//!                       ├─► multicast (IGMP, MLD, routable groups)
//!                       ├─► steer, migrate (find the owning shard)
//!                       ├─► tunnel (encrypted packets of VPN tunnels)
//!                       ├─► session_lookup ── hit ─────────────────────┐ (revalidate, cross_node)
//!                       │        │ miss                                │
//!                       ├─► svr (packets from peers) ──────────────────┤
//!                       ├─► local (addresses of this node)             │
//!                       │        │ transit                             │
//!                       └─► classify ─► source_nat ─► session opened ──┤ (queued under load)
//!                                                                      ▼
//!                                       icmp_errors ◄── TTL, MTU ── egress ─► offload
//! ```
//!
//! Each stage returns an outcome or a drop reason. The shard counts the drop reasons in one place.

mod admission;
mod arp_nd;
mod classify;
mod cross_node;
mod decision;
mod destination_nat;
mod egress;
mod fail_closed;
mod firewall;
mod flooded;
mod flow_log;
mod hosts;
mod icmp_errors;
mod ingress;
mod inject;
mod inner_networks;
mod limits;
mod local;
mod local_sessions;
mod migrate;
mod mss;
mod multicast;
mod nat_rules;
mod offload;
mod outbound;
mod outbound_path;
mod peer_choice;
mod ping;
mod port_choice;
mod pppoe;
mod punt;
mod return_path;
mod revalidate;
mod revalidation_rules;
mod service_path;
mod session_lookup;
mod shaping;
mod source_nat;
mod stale_prefix;
mod steer;
mod svr;
mod trace;
mod tunnel;
mod tunnel_path;
mod tunnel_routes;
mod uplink_move;
mod uplink_trial;

use types::DropReason;
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload, rewrite};

use crate::io::port::Offload;
use crate::model::plan::{Interface, PortIndex};
use crate::state::env::BatchEnv;
use crate::state::local::ShardState;
use crate::state::outbox::{InputFrame, Outbox, PipelineStage};
use crate::state::unresolved::DeferredFrame;

pub(crate) use classify::portless_key;
pub use decision::{ForwardingDecider, ServiceAndEgress, SessionPath, ingress_of};
pub use destination_nat::DestinationNatMatch;
pub use fail_closed::hides_direction;
use hosts::Links;
pub use punt::flow_of;
pub use revalidation_rules::RevalidationResult;
pub(crate) use shaping::ShapingClass;

/// The outcome of processing a packet that was not dropped.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Outcome {
    /// The packet was forwarded, or a reply was sent.
    Sent,
    /// The packet was for this node, and has been processed.
    Consumed,
    /// The packet is queued until its neighbour is resolved, its first fragment arrives, or its session exists.
    Waiting,
    /// The packet was handed to another shard.
    HandedOver,
    /// The packet was sent to the other node over the fabric.
    SentToPeer,
}

pub(crate) struct Packet<'f> {
    pub(crate) frame: &'f mut [u8],
    pub(crate) ip: IpPacket,
    pub(crate) ingress: PortIndex,
    pub(crate) offload: Offload,
    /// The stage at which the packet entered or resumes the pipeline.
    pub(crate) stage: PipelineStage,
}

impl Packet<'_> {
    fn frame_without_padding(&self) -> Result<&[u8], DropReason> {
        let frame = self.frame.get(..self.ip.layout.ip_end);
        frame.ok_or(DropReason::Malformed)
    }

    fn to_owned_frame(&self, stage: PipelineStage) -> DeferredFrame {
        DeferredFrame {
            ingress: self.ingress,
            frame: self.frame.to_vec(),
            offload: self.offload,
            stage,
        }
    }
}

/// The context that all pipeline stages share while they process a batch.
pub(crate) struct Pipeline<'a, O> {
    pub(crate) env: &'a BatchEnv,
    pub(crate) state: &'a mut ShardState,
    pub(crate) out: &'a mut O,
    /// Selects the shaping queue for the frames of the current packet.
    pub(crate) shaping: ShapingClass,
}

impl<O: Outbox> Pipeline<'_, O> {
    pub(crate) fn run(&mut self, input: InputFrame<'_>) -> Result<Outcome, DropReason> {
        let (ingress, stage) = (input.ingress, input.stage);
        let (frame, offload) = (input.frame, input.offload);
        let topology = &self.env.topology;
        let interface = topology.interface(ingress).ok_or(DropReason::NotForUs)?;
        let parsed = match parse(frame) {
            Ok(parsed) => parsed,
            Err(reason) => return self.handle_other_protocol(interface, frame, stage, reason),
        };
        let ip = match parsed {
            Frame::Arp(_) if stage == PipelineStage::LocalFrame => {
                return Ok(self.send_verbatim(interface, frame));
            }
            Frame::Arp(_) if stage == PipelineStage::FromFrr || stage.is_from_local_service() => {
                return Ok(Outcome::Consumed);
            }
            // The heartbeat thread handles these probes. A reply from here would make switches learn the virtual MAC on
            // a node that may be about to step down.
            Frame::Arp(_)
            | Frame::Ip(IpPacket {
                payload: Payload::Ndp(_),
                ..
            }) if wire::probe::parse(frame).is_some() => return Ok(Outcome::Consumed),
            Frame::Arp(_) if self.is_returned_frame(interface, frame) => {
                return Ok(Outcome::Consumed);
            }
            Frame::Arp(packet) => return Ok(self.handle_arp(interface, packet)),
            Frame::Ip(ip) => ip,
        };
        let mut packet = Packet {
            frame,
            ip,
            ingress,
            offload,
            stage,
        };
        self.resume_at_stage(interface, &mut packet)
    }

    #[inline]
    fn resume_at_stage(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        match packet.stage {
            PipelineStage::FromFrr => self.send_from_frr(interface, packet),
            PipelineStage::Bfd => self.send_bfd_packet(interface, packet),
            PipelineStage::LocalFrame => self.send_finished_packet(interface, packet),
            PipelineStage::LocalPacket => self.route_and_send_local_packet(packet),
            PipelineStage::Outbound(sender) => self.send_router_originated_packet(packet, sender),
            PipelineStage::OutboundFlow(sender, key) => {
                self.send_router_flow_on_owner_shard(packet, sender, &key)
            }
            PipelineStage::RedirectedReply(key) => self.send_local_service_reply(packet, &key),
            PipelineStage::Relayed(key) => self.send_relayed_packet(packet, &key),
            PipelineStage::Arrived if interface.plan.outer_link_of.is_some() => {
                self.handle_outer_link_frame(interface, packet)
            }
            PipelineStage::Arrived => self.handle_received(interface, packet),
            PipelineStage::Fragment => self.steer_fragment(interface, packet),
            PipelineStage::Flow(key) => self.steer_flow(interface, packet, &key),
            // If the packet gets queued, it must be steered again when it resumes, because its owner may have changed.
            PipelineStage::FetchingSession(key) => {
                packet.stage = PipelineStage::Flow(key);
                self.release_session_to_owner(interface, packet, &key)
            }
            PipelineStage::AtOwner(key) => {
                packet.stage = PipelineStage::Flow(key);
                self.process_flow(interface, packet, &key)
            }
            PipelineStage::Hairpin | PipelineStage::FromPeer => {
                self.handle_unicast(interface, packet)
            }
        }
    }

    /// Handles a frame that the parser of IP and ARP has refused for `reason`.
    fn handle_other_protocol(
        &mut self,
        interface: &Interface,
        frame: &[u8],
        stage: PipelineStage,
        reason: DropReason,
    ) -> Result<Outcome, DropReason> {
        if wire::pppoe::is_pppoe(frame) {
            return self.handle_pppoe_frame(interface, frame, stage);
        }
        // The heartbeat thread replies to liveness probes.
        wire::liveness::parse(frame)
            .map(|_| Outcome::Consumed)
            .ok_or(reason)
    }

    fn handle_received(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let is_group = packet.ip.dst_mac.is_multicast_or_broadcast();
        if is_group && self.is_returned_frame(interface, packet.frame)
            || self.punt_before_session_lookup(interface, packet)?
        {
            return Ok(Outcome::Consumed);
        }
        if is_group && let Some(outcome) = self.handle_multicast(interface, packet)? {
            return Ok(outcome);
        }
        match self.check_ingress(interface, &packet.ip) {
            Err(DropReason::Standby) => return self.pass_flooded_frame_to_shard(interface, packet),
            checked => checked?,
        }
        if let Payload::Ndp(message) = packet.ip.payload {
            return Ok(self.handle_ndp(interface, &packet.ip, message));
        }
        if matches!(packet.ip.payload, Payload::Vrrp)
            && (is_group || self.env.topology.is_router_address(packet.ip.dst))
        {
            return Ok(Outcome::Consumed);
        }
        self.handle_unicast(interface, packet)
    }

    /// Processes a unicast packet. A standby handles only its own addresses; otherwise the packet is steered to its
    /// shard.
    fn handle_unicast(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        if self.env.consume_probe_reply(packet) || self.env.consume_reply_to_routers_ping(packet) {
            return Ok(Outcome::Consumed);
        }
        if !self.env.roles.is_any_forwarding() {
            return self.handle_on_standby(interface, packet);
        }
        if packet.ip.fragment.is_some() {
            return self.steer_fragment(interface, packet);
        }
        if let Payload::IcmpError(error) = packet.ip.payload {
            // The error travels in the opposite direction to the packet that it quotes.
            return self.steer_flow(interface, packet, &error.quoted.key.reversed());
        }
        match packet.ip.flow_key() {
            Some(key) => self.steer_flow(interface, packet, &key),
            None => self.handle_without_flow_key(interface, packet),
        }
    }

    /// Sends the locally generated frame in the scratch buffer.
    fn send_generated_frame(&mut self, interface: &Interface) {
        self.set_source_of_generated_frame(interface);
        let frame = &self.state.frame_buffer;
        self.out.transmit(interface.port, frame, Offload::None);
    }

    /// Like [`Self::send_generated_frame`], for ARP and Neighbor Discovery.
    fn send_generated_control_frame(&mut self, interface: &Interface) {
        self.set_source_of_generated_frame(interface);
        let frame = &self.state.frame_buffer;
        self.out
            .transmit_control(interface.port, frame, Offload::None);
    }

    fn set_source_of_generated_frame(&mut self, interface: &Interface) {
        if !self.env.role_on(interface).is_active() {
            rewrite::set_source_mac(&mut self.state.frame_buffer, interface.mac);
        }
    }

    /// Handles a packet on the standby, which forwards nothing but still serves the node's own addresses.
    fn handle_on_standby(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let topology = &self.env.topology;
        if topology
            .tunnel_receiving(interface, &flow_of(&packet.ip))
            .is_some()
        {
            return Err(DropReason::Standby);
        }
        match topology.own_address(packet.ip.dst) {
            Some(own) if self.is_active_for_router_address(own) => {
                self.handle_packet_for_router(interface, packet, own)
            }
            Some(_) | None => Err(DropReason::Standby),
        }
    }

    /// Handles a packet that has no flow key: it is delivered locally if it is for the router, and otherwise dropped.
    fn handle_without_flow_key(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        match self.env.topology.own_address(packet.ip.dst) {
            Some(own) => self.handle_packet_for_router(interface, packet, own),
            None if matches!(packet.ip.payload, Payload::OtherIcmp | Payload::Ndp(_)) => {
                Err(DropReason::UnsolicitedIcmp)
            }
            None => Err(DropReason::UnsupportedProtocol),
        }
    }
}
