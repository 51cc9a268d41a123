//! The stages of a packet, in order. Each function passes the packet on to a later one.
//!
//! ```text
//!  run                 parse; ARP and PPPoE end here
//!  resume_at_stage     queued packets, and those of local services, enter further down
//!  handle_received     punt to routing protocols and DHCP; multicast; MAC address; Neighbor Discovery
//!  handle_unicast      replies to probes; the standby; fragments
//!  steer_flow          to the shard that owns the flow
//!  process_flow        tunnels; ICMP errors; session lookup; peers; on a miss, the router's own addresses
//!    ├─ handle_first_packet     owner node; decision, limits and NAT (first_packet.rs)
//!    └─ handle_session_packet   arrival interface; owner node
//!  forward_or_deliver_packet    to a local service, to or from a peer, or translated and sent
//! ```

use session::SegmentKind;
use session::table::SessionMatch;
use types::{DropReason, FlowKey};
use wire::packet::{Frame, IcmpError, parse};
use wire::{IpPacket, Payload};

use super::fragments::FragmentFlow;
use super::packet::{Packet, classify_tcp_segment};
use super::tunnel::TunnelAction;
use super::{Outcome, Pipeline};
use crate::decision::{FlowClass, FlowMatcher};
use crate::model::flow::flow_of;
use crate::model::plan::Interface;
use crate::state::outbox::{InputFrame, Outbox, PipelineStage};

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
                return Ok(self.output.send_verbatim(interface, frame));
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
            Frame::Arp(_) if self.env.is_returned_frame(interface, frame) => {
                return Ok(Outcome::Consumed);
            }
            Frame::Arp(packet) => {
                if packet.operation == wire::arp::Operation::Reply {
                    self.output
                        .punt()
                        .copy_arp_reply_to_probes(interface, &packet, frame);
                }
                return Ok(self.neighbor_discovery().handle_arp(interface, packet));
            }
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

    /// Handles a frame that the parser of IP and ARP has refused for `reason`.
    fn handle_other_protocol(
        &mut self,
        interface: &Interface,
        frame: &[u8],
        stage: PipelineStage,
        reason: DropReason,
    ) -> Result<Outcome, DropReason> {
        if wire::pppoe::is_pppoe(frame) {
            return self
                .local_sender()
                .handle_pppoe_frame(interface, frame, stage);
        }
        // The heartbeat thread replies to liveness probes.
        wire::liveness::parse(frame)
            .map(|_| Outcome::Consumed)
            .ok_or(reason)
    }

    #[inline]
    fn resume_at_stage(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        match packet.stage {
            PipelineStage::FromFrr => self.local_sender().send_from_frr(interface, packet),
            PipelineStage::Bfd => self.local_sender().send_bfd_packet(interface, packet),
            PipelineStage::LocalFrame => {
                self.local_sender().send_finished_packet(interface, packet)
            }
            PipelineStage::LocalPacket => self.local_sender().route_and_send_local_packet(packet),
            PipelineStage::Outbound(sender) => self
                .local_sender()
                .send_router_originated_packet(packet, sender),
            PipelineStage::OutboundFlow(sender, key) => self
                .local_sender()
                .send_router_flow_on_owner_shard(packet, sender, &key),
            PipelineStage::RedirectedReply(key) => {
                self.local_sender().send_local_service_reply(packet, &key)
            }
            PipelineStage::Relayed(key) => self.peering().send_relayed_packet(packet, &key),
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

    /// Handles a frame from an outer link. Only the tunnel's protocols pass: the namespace's ICMP errors can quote
    /// plaintext.
    fn handle_outer_link_frame(
        &mut self,
        link: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let mut ports = link.plan.outer_link_of.iter().flat_map(|it| it.ports());
        if !ports.any(|it| it.0 == packet.ip.protocol) {
            return Ok(Outcome::Consumed);
        }
        if !self.env.role_on(link).is_forwarding() {
            return Err(DropReason::Standby);
        }
        if packet.ip.fragment.is_some() {
            return self.steer_fragment(link, packet);
        }
        let key = packet.ip.flow_key().ok_or(DropReason::Malformed)?;
        self.steer_flow(link, packet, &key)
    }

    fn handle_received(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        let is_group = packet.ip.dst_mac.is_multicast_or_broadcast();
        if is_group && self.env.is_returned_frame(interface, packet.frame)
            || self
                .output
                .punt()
                .punt_before_session_lookup(interface, packet)?
        {
            return Ok(Outcome::Consumed);
        }
        if is_group && let Some(outcome) = self.multicast().handle_multicast(interface, packet)? {
            return Ok(outcome);
        }
        match self.env.check_ingress(interface, &packet.ip) {
            Err(DropReason::Standby) => return self.pass_flooded_frame_to_shard(interface, packet),
            checked => checked?,
        }
        if let Payload::Ndp(message) = packet.ip.payload {
            return Ok(self
                .neighbor_discovery()
                .handle_ndp(interface, &packet.ip, message));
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
            Some(own) if self.env.is_active_for_router_address(own) => self
                .local_delivery()
                .handle_packet_for_router(interface, packet, own),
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
            Some(own) => self
                .local_delivery()
                .handle_packet_for_router(interface, packet, own),
            None if matches!(packet.ip.payload, Payload::OtherIcmp | Payload::Ndp(_)) => {
                Err(DropReason::UnsolicitedIcmp)
            }
            None => Err(DropReason::UnsupportedProtocol),
        }
    }

    fn steer_fragment(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        match self.fragments.find_flow(&mut self.output, packet)? {
            FragmentFlow::Known(key) => self.steer_flow(interface, packet, &key),
            FragmentFlow::WithoutKey => self.handle_without_flow_key(interface, packet),
            FragmentFlow::Deferred(outcome) => Ok(outcome),
        }
    }

    /// Hands a packet to the shard that owns the flow `key`, or processes it if this shard does.
    pub(super) fn steer_flow(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        if key.dst.port == wire::svr::PORT
            && let Some(key) = self.peering().demultiplex(interface, packet, key)?
        {
            // A queued packet must resume with its virtual key.
            packet.stage = PipelineStage::Flow(key);
            return self.steer_flow(interface, packet, &key);
        }
        let arrival = self.env.steering_mode_for(interface, key);
        let owner = self.env.shared.steering.owner_shard(key, arrival);
        if let Some(elsewhere) =
            self.output
                .hand_to_shard(owner, packet, PipelineStage::Flow(*key))?
        {
            return Ok(elsewhere);
        }
        if let Some(elsewhere) = self.fetch_session_from_old_shard(interface, packet, key)? {
            return Ok(elsewhere);
        }
        self.process_flow(interface, packet, key)
    }

    /// Processes a packet of the flow `key` on the shard that owns the flow.
    pub(super) fn process_flow(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        if !self.env.roles.is_any_forwarding() {
            return self.forward_flooded_frame_on_standby(interface, packet, key);
        }
        if self.env.topology.has_tunnels
            && let Some(done) = self.handle_tunnel_packet(interface, packet, key)
        {
            return done;
        }
        if let Payload::IcmpError(error) = packet.ip.payload {
            return self.handle_icmp_error(interface, packet, &error, key);
        }
        let segment = classify_tcp_segment(&packet.ip)?;
        let known = self.lookup_revalidated_session(key);
        if let Some(done) = self
            .peering()
            .handle_peer_packet(interface, packet, key, known)
        {
            return done;
        }
        if let Some(hit) = known {
            return self.handle_session_packet(interface, packet, hit, segment);
        }
        let class = self
            .env
            .classify_flow(interface, key, FlowMatcher::after_tunnels());
        if let FlowClass::Router(own) = class {
            let outcome = self
                .local_delivery()
                .handle_packet_for_router(interface, packet, own);
            // With `NoService`, the sender has got a reset already.
            if outcome.is_err_and(|it| it != DropReason::NoService && !has_sent_reset(it)) {
                self.output
                    .errors()
                    .reset_if_connection_aborted(interface, packet, key, segment);
            }
            return outcome;
        }
        if matches!(segment, None | Some(SegmentKind::Syn))
            && let Some(env) = &self.env.take_uplink_trial(interface, key)
        {
            let mut trial = self.with_env(env);
            let outcome = trial.handle_first_packet(interface, packet, key, segment);
            self.sessions.start_trial_timer(self.env, key);
            return outcome;
        }
        self.handle_first_packet(interface, packet, key, segment)
    }

    /// Processes a packet of the flow `key` if it is from or for a VPN program, and otherwise returns `None`.
    fn handle_tunnel_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        let action = self.tunnels().handle_packet(interface, packet, key)?;
        Some(action.and_then(|action| {
            match action {
                TunnelAction::Forward(hit) => classify_tcp_segment(&packet.ip)
                    .and_then(|segment| self.forward(packet, hit, segment)),
                TunnelAction::ForwardIcmpError(hit, error) => {
                    self.forward_icmp_error_of_session(packet, &error, hit)
                }
                TunnelAction::Done(outcome) => Ok(outcome),
            }
        }))
    }

    /// Handles an ICMP error about the peer path or the session of `key`. The error neither refreshes nor ends the
    /// session (RFC 5508 REQ-4, RFC 5382 REQ-10).
    fn handle_icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        if let Some(done) = self
            .peering()
            .handle_path_icmp_error(interface, packet, key)
        {
            return done;
        }
        let known = self.sessions.table.lookup(key);
        if let Some(hit) = known {
            self.sessions
                .table
                .record_icmp_error(hit, packet.ip.src, self.env.now);
        }
        if let Some(hit) = known.filter(|it| self.sessions.is_local_service_session(self.env, *it))
        {
            return self.handle_session_packet(interface, packet, hit, None);
        }
        let Some(hit) = self.lookup_revalidated_session(key) else {
            return self.handle_unmatched_icmp_error(interface, packet);
        };
        self.sessions
            .check_arrival_interface(self.env, hit, interface)?;
        if self.sessions.is_owned_by_peer(self.env, hit) {
            return self.output.relay_to_owner_node(interface, packet);
        }
        self.forward_icmp_error_of_session(packet, error, hit)
    }

    /// Handles an ICMP error that matches no session. An error about a local service's packet is passed to that
    /// service, for path MTU discovery.
    fn handle_unmatched_icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
    ) -> Result<Outcome, DropReason> {
        if self.env.is_for_this_node(interface, &packet.ip)
            && self
                .output
                .punt()
                .punt_packet_for_router(interface, packet)?
        {
            return Ok(Outcome::Consumed);
        }
        self.forwarder()
            .forward_same_interface_icmp_error(interface, packet)
    }

    /// Opens a session for a transit packet, on the node that will own it.
    fn handle_first_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        if self.env.would_be_owned_by_peer(interface, key) {
            return self.output.relay_to_owner_node(interface, packet);
        }
        match self.open_session(interface, packet, key, segment) {
            Ok(Some(hit)) => self.forward_or_deliver_packet(interface, packet, hit, segment),
            Ok(None) => Ok(Outcome::Waiting),
            Err(reason) => {
                self.sessions
                    .record_session_setup_outcome(self.env, key.protocol, false);
                if reason == DropReason::FirewallRejected {
                    self.output.errors().send_rejection(interface, packet);
                } else if reason == DropReason::StalePrefix {
                    self.output
                        .errors()
                        .send_stale_prefix_error(interface, packet);
                }
                if !has_sent_reset(reason) {
                    self.output
                        .errors()
                        .reset_if_connection_aborted(interface, packet, key, segment);
                }
                Err(reason)
            }
        }
    }

    /// Processes a packet that matches an existing session, on the node that owns it.
    fn handle_session_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        self.sessions
            .check_arrival_interface(self.env, hit, interface)?;
        if self.sessions.is_owned_by_peer(self.env, hit) {
            return self.output.relay_to_owner_node(interface, packet);
        }
        self.forward_or_deliver_packet(interface, packet, hit, segment)
    }

    /// Forwards a packet to the other end of its session, which may be a local service.
    fn forward_or_deliver_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        if self.sessions.is_local_service_session(self.env, hit) {
            return self
                .local_delivery()
                .deliver_to_local_service(interface, packet, hit, segment);
        }
        let came_via_fabric = self.env.was_relayed_by_peer_node(interface, packet);
        let outcome = self.forward(packet, hit, segment)?;
        if came_via_fabric && outcome == Outcome::Sent {
            self.sessions.offer_session_to_peer(
                &self.output,
                interface,
                hit,
                packet.volume().packets,
            );
        }
        Ok(outcome)
    }

    #[inline]
    pub(super) fn forward(
        &mut self,
        packet: &mut Packet<'_>,
        hit: SessionMatch,
        segment: Option<SegmentKind>,
    ) -> Result<Outcome, DropReason> {
        if self.sessions.peer_session(hit.slot).is_some() {
            self.peering().forward(packet, hit, segment)
        } else {
            self.forwarder().forward(packet, hit, segment)
        }
    }

    fn forward_icmp_error_of_session(
        &mut self,
        packet: &mut Packet<'_>,
        error: &IcmpError,
        hit: SessionMatch,
    ) -> Result<Outcome, DropReason> {
        if self.sessions.peer_session(hit.slot).is_some() {
            self.peering()
                .forward_icmp_error_of_session(packet, error, hit)
        } else {
            self.forwarder()
                .forward_icmp_error_of_session(packet, error, hit)
        }
    }
}

/// Whether the stage that drops a TCP segment for `reason` also resets its sender, where that is allowed.
const fn has_sent_reset(reason: DropReason) -> bool {
    matches!(
        reason,
        DropReason::MidFlowTcp | DropReason::FirewallRejected
    )
}
