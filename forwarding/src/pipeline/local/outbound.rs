//! Gives the flows that the router itself opens a session and a NAT port.
//!
//! A local service sends from an internal address, and is translated like a host. Its replies match the session before
//! any port forward, and no host's session can have the same port towards the same server. The service's kernel
//! filters what it does not expect.
//!
//! A standby opens no sessions. It sends from an address of its own with the port unchanged, which is safe because it
//! forwards nothing.

use session::SegmentKind;
use session::policy::PortMode;
use session::table::{Hops, NewSession, Slot};
use types::{Direction, DropReason, Endpoint, FlowKey, Giid, GroupId, Hop};
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload, build};

use super::LocalSender;
use crate::decision::SessionPath;
use crate::decision::outbound_path::RouterOriginatedPath;
use crate::io::port::Offload;
use crate::model::martian::check_addresses;
use crate::pipeline::Outcome;
use crate::pipeline::packet::{Packet, classify_tcp_segment};
use crate::pipeline::sessions::forward_direction_match;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::router_sessions::{LocalFlowOrigin, is_opened_by_router};
use crate::state::steering::SteeringMode;
use crate::stats::sessions::Ending;

impl<O: Outbox> LocalSender<'_, '_, O> {
    /// Sends a packet for [`crate::PuntHandle::send_with_nat_session`].
    pub(in crate::pipeline) fn send_router_originated_packet(
        &mut self,
        packet: &mut Packet<'_>,
        sender: LocalFlowOrigin,
    ) -> Result<Outcome, DropReason> {
        let ip = packet.ip;
        if self.env.topology.is_router_address(ip.src) {
            packet.stage = PipelineStage::LocalPacket;
            return self.route_and_send_local_packet(packet);
        }
        // The service's kernel also sends multicast listener reports, and errors about late replies.
        let is_control = matches!(
            ip.payload,
            Payload::IcmpError(_) | Payload::OtherIcmp | Payload::Ndp(_)
        );
        if is_control || ip.dst.is_multicast() {
            return Ok(Outcome::Consumed);
        }
        let key = self.fragments.flow_of_local_packet(self.env, &ip);
        let key = key.ok_or(DropReason::FragmentWithoutFirst)?;
        self.send_router_flow_on_owner_shard(packet, sender, &key)
    }

    pub(in crate::pipeline) fn send_router_flow_on_owner_shard(
        &mut self,
        packet: &mut Packet<'_>,
        sender: LocalFlowOrigin,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let (env, stage) = (self.env, PipelineStage::OutboundFlow(sender, *key));
        let owner = env.shared.steering.owner_shard(key, SteeringMode::Inside);
        if let Some(elsewhere) = self.output.hand_to_shard(owner, packet, stage)? {
            return Ok(elsewhere);
        }
        packet.stage = stage;
        let segment = classify_tcp_segment(&packet.ip)?;
        if let Some(slot) = self.find_router_originated_session(sender, key)? {
            return self.send_from_local_service(packet, forward_direction_match(slot), segment);
        }
        // The session of an open connection may still be on its previous shard. TCP repeats the segment.
        if segment.is_some_and(|it| it != SegmentKind::Syn) && env.shared.steering.is_migrating() {
            return Err(DropReason::SessionAwaited);
        }
        let path = env.path_for_router_flow(key, sender);
        let path =
            path.inspect_err(|_| self.reset_connection_to_resolver(sender, &packet.ip, key))?;
        check_addresses(path.source_ip, key.dst.ip)?;
        if let Some(rule) =
            env.rule_for_router_flow(sender.service, key, (path.source_ip, path.next_hop), true)
        {
            let refusal = rule.action.drop_reason();
            env.record_rule_hit((Giid::LOCALLY_ORIGINATED, None), key, rule, refusal);
            refusal.map_or(Ok(()), Err)?;
        }
        let Some(group) = path.group else {
            let src = Endpoint::new(path.source_ip, key.src.port);
            return self.output.transmit_local_service_packet(
                packet,
                path.next_hop,
                &FlowKey { src, ..*key },
            );
        };
        let opened = self.open_router_originated_session((sender, group), key, path, segment);
        self.sessions
            .record_session_setup_outcome(env, key.protocol, opened.is_ok());
        self.send_from_local_service(packet, forward_direction_match(opened?), segment)
    }

    /// Finds this node's session for the flow `key`, which the router itself originates.
    ///
    /// A session that is no longer usable is ended, and the result is `None`. That happens if the other node opened it
    /// from an address that this node lacks, or if `sender` has since chosen another uplink.
    fn find_router_originated_session(
        &mut self,
        sender: LocalFlowOrigin,
        key: &FlowKey,
    ) -> Result<Option<Slot>, DropReason> {
        let hit = self
            .revalidator
            .lookup_revalidated_session(self.sessions, self.output, key);
        let Some(hit) = hit.filter(|it| !self.sessions.is_owned_by_peer(self.env, *it)) else {
            return Ok(None);
        };
        let session = self.sessions.table.get(hit.slot);
        let session =
            session.filter(|it| is_opened_by_router(it) && hit.direction == Direction::Forward);
        // A host uses the service's internal address.
        let session = session.ok_or(DropReason::NatConflict)?;
        let egress = session.hop(Direction::Forward).interface;
        if self.env.egress_still_has_source_ip(session)
            && sender.uplink.is_none_or(|it| it == egress)
        {
            return Ok(Some(hit.slot));
        }
        self.sessions
            .end_session(self.output, hit.slot, Ending::Policy);
        Ok(None)
    }

    fn open_router_originated_session(
        &mut self,
        (sender, group): (LocalFlowOrigin, GroupId),
        key: &FlowKey,
        path: RouterOriginatedPath,
        first_tcp_segment: Option<SegmentKind>,
    ) -> Result<Slot, DropReason> {
        let env = self.env;
        let service = sender.session_service_name().ok_or(DropReason::NoService)?;
        self.sessions
            .evict_session_if_table_full(self.output, key)?;
        let to_router = Hop {
            interface: Giid::LOCALLY_ORIGINATED,
            neighbor: key.src.ip,
        };
        let hops = Hops {
            forward: path.next_hop,
            reverse: to_router.without_neighbor(),
        };
        let translation = SessionPath {
            hops,
            source_nat_address: Some(path.source_ip),
            destination: key.dst,
            has_no_known_failure: true,
            port_mode: PortMode::Keep,
            nat_rule_number: None,
        };
        let reverse = self
            .sessions
            .allocate_translation(self.output, key, translation)?;
        let policy = &env.topology.plan.policy;
        let new = NewSession {
            id: self.sessions.session_id_generator.generate(group),
            forward: *key,
            reverse,
            ingress: Giid::LOCALLY_ORIGINATED,
            forward_hop: hops.forward,
            reverse_hop: hops.reverse,
            service,
            tenant: None,
            first_tcp_segment,
            timeouts: policy.timeouts(key.protocol, key.dst.port),
            opened_unix_ms: env.unix_ms,
            svr_info: None,
        };
        self.sessions.insert_router_session(env, new)
    }

    /// Resets a TCP connection to a leased resolver that cannot be reached, so that the sender tries the next one at
    /// once.
    fn reset_connection_to_resolver(
        &mut self,
        sender: LocalFlowOrigin,
        ip: &IpPacket,
        key: &FlowKey,
    ) {
        let env = self.env;
        let Some(uplink) = env.uplinks_of_resolver(key).next() else {
            return;
        };
        let mut frame = Vec::new();
        if let Some(address) = uplink.source_for(ip.dst)
            && build::tcp_reset(
                &mut frame,
                &IpPacket {
                    src: address.ip,
                    ..*ip
                },
            )
            && let Ok(Frame::Ip(ip)) = parse(&frame)
        {
            let mut reset = Packet {
                frame: &mut frame,
                ip,
                ingress: uplink.port,
                offload: Offload::None,
                stage: PipelineStage::LocalPacket,
            };
            let _else_it_times_out = self.output.punt().punt_reply_to_service(
                (sender.service, key.src.ip),
                uplink,
                &mut reset,
            );
        }
    }
}
