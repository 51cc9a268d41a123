//! Takes the responses to ping, service-ping, traceroute and path probes out of the pipeline.

use types::FlowKey;
use wire::packet::{IpPacket, parse};
use wire::{Frame, Payload};

use super::packet::Packet;
use crate::diagnostics::echo::{EchoResponse, PING_ID};
use crate::model::flow::flow_of;
use crate::neighbors::path_probes::PROBE_ECHO_ID;
use crate::state::env::BatchEnv;

impl BatchEnv {
    /// Consumes `packet` if it is a response to a ping from the router's own address. Returns whether it did.
    #[inline]
    pub(super) fn consume_reply_to_routers_ping(&self, packet: &Packet<'_>) -> bool {
        matches!(
            packet.ip.payload,
            Payload::Echo {
                request: false,
                id: PING_ID
            } | Payload::IcmpError(_)
        ) && self.topology.is_router_address(packet.ip.dst)
            && self.consume_ping_response(packet, &flow_of(&packet.ip), 0)
    }

    /// Consumes `packet` if it is the response to a pending ping, with `reply` as its flow. In an SVR packet, the ICMP
    /// message follows `offset` bytes of metadata.
    pub(super) fn consume_ping_response(
        &self,
        packet: &Packet<'_>,
        reply: &FlowKey,
        offset: usize,
    ) -> bool {
        self.deliver_ping_response(packet.frame, &packet.ip, reply, offset)
    }

    /// Consumes an ICMP error that the router itself has built, if it refers to a service-ping.
    pub(super) fn consume_generated_ping_error(&self, frame: &[u8]) -> bool {
        matches!(parse(frame), Ok(Frame::Ip(ip)) if self.deliver_ping_response(frame, &ip, &flow_of(&ip), 0))
    }

    fn deliver_ping_response(
        &self,
        frame: &[u8],
        ip: &IpPacket,
        reply: &FlowKey,
        offset: usize,
    ) -> bool {
        if !is_ping_reply(reply) || ip.is_later_fragment() {
            return false;
        }
        let (from, error, message) = if let Payload::IcmpError(error) = ip.payload {
            let quoted = frame.get(error.quoted.layout.l4_offset..);
            (ip.src, Some(error.kind), quoted)
        } else {
            (reply.src.ip, None, ip.split_l4(frame).1.get(offset..))
        };
        let Some(&[.., high, low]) = message.and_then(<[u8]>::first_chunk::<8>) else {
            return false;
        };
        let response = EchoResponse {
            from,
            ttl: ip.ttl,
            error,
            received_at: self.now,
        };
        let sequence = u16::from_be_bytes([high, low]);
        let mut pending = self.shared.unanswered_pings.lock();
        pending.deliver(reply, sequence, response)
    }

    /// Consumes `packet` if it is the reply to a service path's reachability probe. Returns whether it did.
    pub(super) fn consume_probe_reply(&self, packet: &Packet<'_>) -> bool {
        let ip = &packet.ip;
        let Payload::Echo { request, id } = ip.payload else {
            return false;
        };
        if request || id != PROBE_ECHO_ID || !self.topology.is_router_address(ip.dst) {
            return false;
        }
        let Some(&[.., high, low]) = ip.l4(packet.frame).first_chunk::<8>() else {
            return false;
        };
        let mut probes = self.shared.path_probes.lock();
        probes.record_reply(ip.src, u16::from_be_bytes([high, low]), self.now)
    }
}

/// Whether `key` may be the reply flow of an operator's echo request.
pub(super) fn is_ping_reply(key: &FlowKey) -> bool {
    key.dst.port == PING_ID && key.protocol.is_icmp()
}
