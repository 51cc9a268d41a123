//! Answers a refused packet with an ICMP error or a TCP reset.
//!
//! The source of an ICMP error is the ingress interface's address of the packet's family, so that traceroute shows the
//! gateway. Each shard has a rate limit per sender, and counts the errors that it suppresses.

use session::SegmentKind;
use types::{DropReason, FlowKey, Resource, SenderLimiter, SessionSyncState};
use wire::icmp::ErrorCause;
use wire::{Payload, build};

use super::Output;
use crate::io::port::Offload;
use crate::model::flow::flow_of;
use crate::model::plan::Interface;
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;
use crate::state::outbox::{Outbox, PipelineStage};

/// The ICMP errors per second and the burst that a shard sends to one address.
const ICMP_ERROR_RATE_AND_BURST: (u32, u32) = (1_000, 100);

pub(in crate::pipeline) struct ErrorSender<'a, O> {
    env: &'a BatchEnv,
    limiter: &'a mut SenderLimiter,
    frame_buffer: &'a mut Vec<u8>,
    out: &'a mut O,
}

impl<O: Outbox> Output<'_, O> {
    pub(in crate::pipeline) const fn errors(&mut self) -> ErrorSender<'_, O> {
        ErrorSender {
            env: self.env,
            limiter: &mut self.state.icmp_limiter,
            frame_buffer: self.frame_buffer,
            out: self.out,
        }
    }
}

impl<O: Outbox> ErrorSender<'_, O> {
    /// Answers `packet` with a TCP RST, if one is allowed.
    pub(in crate::pipeline) fn send_tcp_reset(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) {
        if build::tcp_reset(self.frame_buffer, &packet.ip) {
            self.send_generated_frame(interface);
        }
    }

    /// Sends the frame in the frame buffer.
    pub(in crate::pipeline) fn send_generated_frame(&mut self, interface: &Interface) {
        self.env
            .set_source_of_generated_frame(interface, self.frame_buffer);
        self.out
            .transmit(interface.port, self.frame_buffer, Offload::None);
    }

    /// Resets the sender of a refused TCP segment if this node has aborted its connection. The client of a removed port
    /// forward would otherwise get no reply.
    pub(in crate::pipeline) fn reset_if_connection_aborted(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
        key: &FlowKey,
        segment: Option<SegmentKind>,
    ) {
        if !matches!(segment, None | Some(SegmentKind::Syn))
            && self.env.shared.aborted_connections.contains(key)
        {
            self.send_tcp_reset(interface, packet);
        }
    }

    /// Answers a packet that a `reject` rule refused: TCP with a reset, the rest with "administratively prohibited".
    pub(in crate::pipeline) fn send_rejection(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) {
        let env = self.env;
        // Without a route back, the source is probably spoofed.
        let back = env.decider().reply_hop(interface, &flow_of(&packet.ip));
        if back.is_err() || env.topology.is_broadcast(packet.ip.src) {
            return;
        }
        if env.may_peer_restore_session_of(packet) {
            return;
        }
        let Payload::Tcp { flags, .. } = packet.ip.payload else {
            return self.send_icmp_error(packet, ErrorCause::Prohibited);
        };
        // After a takeover, the segment may be a reply of a session that has not arrived yet (invariant 7).
        let is_settled = |group| {
            !env.roles[group].is_active()
                || env.shared.sync_state(group) == SessionSyncState::Complete
        };
        let mut groups = env.topology.interfaces.iter().map(|it| it.plan.group);
        let is_opening = flags.syn() && !flags.ack();
        if !is_opening && !groups.all(is_settled) {
            return;
        }
        if self.may_send_icmp_error(packet) {
            self.send_tcp_reset(interface, packet);
        }
    }

    /// Sends an ICMP error about the unmodified `packet`, if one is allowed. An error about a packet between two
    /// peers must return through its session, so none is sent here.
    pub(in crate::pipeline) fn send_icmp_error(&mut self, packet: &Packet<'_>, cause: ErrorCause) {
        let env = self.env;
        let Some(interface) = env.topology.interface(packet.ingress) else {
            return;
        };
        let is_from_vpn_program = interface.plan.outer_link_of.is_some();
        // A hairpinned packet has a router address as its source, so there is no host to notify.
        let is_suppressed = env.topology.is_router_address(packet.ip.src) && !is_from_vpn_program
            || packet.stage.is_from_local_service()
            || matches!(packet.stage, PipelineStage::Relayed(_))
            || build::check_icmp_error_allowed(packet.frame, &packet.ip).is_err();
        if is_suppressed {
            return;
        }
        // An outer link has no address, and Linux ignores an error from one of its own.
        let source = if is_from_vpn_program || env.topology.is_router_address(packet.ip.dst) {
            Some(packet.ip.dst)
        } else {
            env.topology
                .router_source(interface, packet.ip.src, packet.ip.src)
                .map(|it| it.ip)
        };
        let Some(source) = source else { return };
        if !self.may_send_icmp_error(packet) {
            return;
        }
        let scratch = &mut *self.frame_buffer;
        if build::icmp_error(scratch, packet.frame, &packet.ip, cause, source).is_ok()
            && !env.consume_generated_ping_error(scratch)
        {
            self.send_generated_frame(interface);
        }
    }

    /// Applies the rate limit for ICMP errors and similar replies, and returns whether one may be sent about `packet`
    /// (RFC 1812 §4.3.2.8, RFC 4443 §2.4 (f)). Counts a drop if not.
    pub(in crate::pipeline) fn may_send_icmp_error(&mut self, packet: &Packet<'_>) -> bool {
        let (env, limiter) = (self.env, &mut *self.limiter);
        let taken = limiter.take(env.sender_of(packet), ICMP_ERROR_RATE_AND_BURST, env.now);
        if taken.is_err() {
            env.counters.drops.increment(DropReason::IcmpRateLimited);
        }
        env.record_limit_hit(Resource::IcmpErrors, taken.err());
        taken.is_ok()
    }

    /// Tells an inside host that an address of `packet` is stale, so that it tries another without a timeout.
    pub(in crate::pipeline) fn send_stale_prefix_error(
        &mut self,
        interface: &Interface,
        packet: &Packet<'_>,
    ) {
        let decider = self.env.decider();
        if decider.is_uplink(interface.plan.giid) {
            return;
        }
        let cause = if decider.policy().is_stale_address(packet.ip.src) {
            ErrorCause::SourceFailedPolicy
        } else {
            ErrorCause::NoRoute
        };
        self.send_icmp_error(packet, cause);
    }
}
