//! Gives the flows that the router itself opens a session and a NAT port.
//!
//! A local service sends from an internal address, and is translated like a host. Its replies match the session before
//! any port forward, and no host's session can have the same port towards the same server. The service's kernel
//! filters what it does not expect, so no policy applies.
//!
//! A standby opens no sessions. It sends from an address of its own with the port unchanged, which is safe because it
//! forwards nothing.

use session::policy::PortMode;
use session::table::{Hops, InitiatorSide, NewSession, SessionMatch, Slot};
use session::{SegmentKind, Shortage};
use types::{Direction, DropReason, Endpoint, FlowKey, Giid, GroupId, Hop};
use wire::packet::{Frame, parse};
use wire::{IpPacket, Payload, build};

use super::decision::SessionPath;
use super::ingress::check_addresses;
use super::outbound_path::OutboundPath;
use super::session_lookup::tcp_segment;
use super::{Outcome, Packet, Pipeline};
use crate::io::port::Offload;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::router_sessions::{Outbound, is_outbound};
use crate::state::steering::SteeringMode;
use crate::stats::flow_records::{FlowEvent, FlowRecord};
use crate::stats::sessions::Ending;

impl<O: Outbox> Pipeline<'_, O> {
    /// Sends a packet for [`crate::PuntHandle::send_outbound`].
    pub(super) fn send_outbound(
        &mut self,
        packet: &mut Packet<'_>,
        sender: Outbound,
    ) -> Result<Outcome, DropReason> {
        let ip = packet.ip;
        if self.env.topology.is_own(ip.src) {
            packet.stage = PipelineStage::LocalPacket;
            return self.send_routed(packet);
        }
        // The service's kernel also sends multicast listener reports, and errors about late replies.
        let is_control = matches!(
            ip.payload,
            Payload::IcmpError(_) | Payload::OtherIcmp | Payload::Ndp(_)
        );
        if is_control || ip.dst.is_multicast() {
            return Ok(Outcome::Consumed);
        }
        let key = self.flow_of_local_packet(&ip);
        let key = key.ok_or(DropReason::FragmentWithoutFirst)?;
        self.send_outbound_flow(packet, sender, &key)
    }

    /// Sends a packet of the router's own flow `key`, on the shard that owns the flow.
    pub(super) fn send_outbound_flow(
        &mut self,
        packet: &mut Packet<'_>,
        sender: Outbound,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        let (env, stage) = (self.env, PipelineStage::OutboundFlow(sender, *key));
        let owner = env.shared.steering.owner_shard(key, SteeringMode::Inside);
        if let Some(elsewhere) = self.hand_to_shard(owner, packet, stage)? {
            return Ok(elsewhere);
        }
        packet.stage = stage;
        let segment = tcp_segment(&packet.ip)?;
        if let Some(slot) = self.find_outbound_session(sender, key)? {
            return self.send_in_session(packet, forward_match(slot), segment);
        }
        // The session of an open connection may still be on its previous shard. TCP repeats the segment.
        if segment.is_some_and(|it| it != SegmentKind::Syn) && env.shared.steering.is_migrating() {
            return Err(DropReason::SessionAwaited);
        }
        let path = env.outbound_path(key, sender.uplink);
        let path = path.inspect_err(|_| self.refuse_connection(sender, &packet.ip, key))?;
        check_addresses(path.source, key.dst.ip)?;
        let Some(group) = path.group else {
            let src = Endpoint::new(path.source, key.src.port);
            return self.transmit_local(packet, path.hop, &FlowKey { src, ..*key });
        };
        let opened = self.open_outbound_session((sender, group), key, path, segment);
        self.record_setup(key.protocol, opened.is_ok());
        self.send_in_session(packet, forward_match(opened?), segment)
    }

    /// The session that the router's flow `key` can use. Ends one of this node that it cannot: the other node may have
    /// opened it from an address of its own, or the sender may have chosen another uplink.
    fn find_outbound_session(
        &mut self,
        sender: Outbound,
        key: &FlowKey,
    ) -> Result<Option<Slot>, DropReason> {
        let hit = self.lookup_current_session(key);
        let Some(hit) = hit.filter(|it| !self.is_owned_by_peer(*it)) else {
            return Ok(None);
        };
        let session = self.state.table.get(hit.slot);
        let session = session.filter(|it| is_outbound(it) && hit.direction == Direction::Forward);
        // A host uses the service's internal address.
        let session = session.ok_or(DropReason::NatConflict)?;
        let egress = session.hop(Direction::Forward).interface;
        if self.env.has_outbound_source(session) && sender.uplink.is_none_or(|it| it == egress) {
            return Ok(Some(hit.slot));
        }
        self.end_session(hit.slot, Ending::Policy);
        Ok(None)
    }

    fn open_outbound_session(
        &mut self,
        (sender, group): (Outbound, GroupId),
        key: &FlowKey,
        path: OutboundPath,
        segment: Option<SegmentKind>,
    ) -> Result<Slot, DropReason> {
        let env = self.env;
        let service = sender.session_name().ok_or(DropReason::NoService)?;
        self.make_room_for_router(key)?;
        let to_router = Hop {
            interface: Giid::ROUTER,
            neighbor: key.src.ip,
        };
        let hops = Hops {
            forward: path.hop,
            reverse: to_router.unrouted(),
        };
        let translation = SessionPath {
            hops,
            source_nat: Some(path.source),
            destination: key.dst,
            is_live: true,
            port_mode: PortMode::Keep,
            nat_rule: None,
        };
        let reverse = self.allocate_translation(key, translation)?;
        let policy = &env.topology.plan.policy;
        let new = NewSession {
            id: self.state.session_ids.generate(group),
            forward: *key,
            reverse,
            ingress: Giid::ROUTER,
            forward_hop: hops.forward,
            reverse_hop: hops.reverse,
            service,
            tenant: None,
            segment,
            timeouts: policy.timeouts(key.protocol, key.dst.port),
            opened_unix_ms: env.unix_ms,
            peering: None,
        };
        let opened = self.state.table.open(new, env.now);
        let slot = opened.inspect_err(|_| self.release_translation(*key, reverse))?;
        env.counters.sessions_opened.add(1);
        if let Some(session) = self
            .state
            .table
            .get(slot)
            .filter(|_| env.record_selection.starts)
        {
            let record = FlowRecord::of_session(FlowEvent::Start, session.record(), env.unix_ms);
            env.counters.flow_log.lock().queue.push(record);
        }
        Ok(slot)
    }

    /// Evicts a session if the table is full. The limit per host does not apply, because the router serves all hosts.
    fn make_room_for_router(&mut self, key: &FlowKey) -> Result<(), DropReason> {
        let (table, now) = (&mut self.state.table, self.env.now);
        // Above a lowered limit, one eviction would not free a slot.
        if table.len() == table.max_sessions() {
            let victim = table.find_victim(key, InitiatorSide::Router, Shortage::TableFull, now);
            self.end_session(victim.ok_or(DropReason::SessionTableFull)?, Ending::Evicted);
        }
        Ok(())
    }

    /// Resets a TCP connection to a leased resolver that cannot be reached, so that the sender tries the next one at
    /// once.
    fn refuse_connection(&mut self, sender: Outbound, ip: &IpPacket, key: &FlowKey) {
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
            let _else_it_times_out = self.punt_to_service(sender.service, uplink, &mut reset);
        }
    }
}

const fn forward_match(slot: Slot) -> SessionMatch {
    let direction = Direction::Forward;
    SessionMatch { slot, direction }
}
