//! Sends ICMP errors: destination unreachable, time exceeded and packet too big.
//!
//! The source is the ingress interface's address of the packet's family, so that traceroute shows the gateway. Each
//! shard has a rate limit per sender, and counts the errors that it suppresses.

use wire::build;
use wire::icmp::ErrorCause;

use super::{Packet, Pipeline};
use crate::state::outbox::{Outbox, PipelineStage};

impl<O: Outbox> Pipeline<'_, O> {
    /// Sends an ICMP error about the unmodified `packet`, if one is allowed.
    pub(crate) fn send_icmp_error(&mut self, packet: &Packet<'_>, cause: ErrorCause) {
        if let PipelineStage::Relayed(key) = packet.stage {
            self.send_icmp_error_through_leg(packet, &key, cause);
            return;
        }
        let env = self.env;
        let Some(interface) = env.topology.interface(packet.ingress) else {
            return;
        };
        let is_from_vpn_program = interface.plan.outer_link_of.is_some();
        // A hairpinned packet has a router address as its source, so there is no host to notify.
        let is_suppressed = env.topology.is_router_address(packet.ip.src) && !is_from_vpn_program
            || packet.stage.is_from_local_service()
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
        let scratch = &mut self.state.frame_buffer;
        if build::icmp_error(scratch, packet.frame, &packet.ip, cause, source).is_ok()
            && !env.consume_generated_ping_error(scratch)
        {
            self.send_generated_frame(interface);
        }
    }
}
