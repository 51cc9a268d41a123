//! Receives the messages on the SVR control port that concern a path, not a session.

use std::time::Duration;

use svr::path::{Event, Hello};
use types::bfd::ControlPacket;
use types::{DropReason, Endpoint, FlowKey, Protocol};
use wire::Payload;
use wire::build::TcpHeaderSource;
use wire::icmp::ReceivedErrorKind;
use wire::svr::{HELLO_REQUEST, Header, MetadataBlock, PORT, has_cookie};

use super::Peering;
use super::send::{EgressAndHeaders, SIGNED_METADATA_TTL};
use crate::model::plan::Interface;
use crate::peers::PathCounter;
use crate::peers::table::PathMessageOrigin;
use crate::pipeline::Outcome;
use crate::pipeline::packet::Packet;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::steering::ShardIndex;

const MALFORMED: DropReason = DropReason::MetadataMalformed;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Handles a datagram to the SVR control port that concerns a path. Returns `None` if it is no such message.
    pub(super) fn handle_path_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        let (_, payload) = packet.ip.split_l4(packet.frame);
        if payload == HELLO_REQUEST {
            return Some(self.notify_path_from(interface, packet, key, Event::HelloRequested));
        }
        let mut offsets = [0, wire::bfd::PACKET_LEN].into_iter();
        let offset = offsets.find(|at| payload.get(*at..).is_some_and(has_cookie))?;
        let elsewhere =
            self.output
                .hand_to_shard(ShardIndex(0), packet, PipelineStage::AtOwner(*key));
        Some(elsewhere.transpose().unwrap_or_else(|| {
            let (_, payload) = packet.ip.split_l4(packet.frame);
            self.receive_path_message(interface, key, payload, offset)
                .map(|()| Outcome::Consumed)
        }))
    }

    /// Handles an ICMP error which says that a datagram between the SVR control ports was too big. It is not
    /// authenticated, so it only causes a probe. `key` is the quoted key, reversed. Returns `None` for other packets.
    pub(in crate::pipeline) fn handle_path_icmp_error(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        let is_too_big = matches!(packet.ip.payload, Payload::IcmpError(error)
            if matches!(error.kind, ReceivedErrorKind::TooBig { .. }));
        (is_too_big && (key.protocol, key.dst.port) == (Protocol::UDP, PORT)).then_some(())?;
        self.peers()
            .path_from(interface.plan.giid, key.dst.ip, key.src)?;
        Some(self.notify_path_from(interface, packet, key, Event::PacketTooBig))
    }

    /// Asks the sender of a datagram from an unknown source for a hello, in case it is a peer whose address has changed.
    /// The request is shorter than `packet` and rate-limited, so it is useless for amplification.
    pub(super) fn request_hello(&mut self, packet: &Packet<'_>) {
        let is_longer = packet.ip.split_l4(packet.frame).1.len() > HELLO_REQUEST.len();
        if let Some(key) = packet.ip.flow_key().filter(|_| is_longer)
            && self.svr.may_request_hello(key.src, self.env.now)
            && let Some(route) = EgressAndHeaders::reply_to(packet, &key)
        {
            let segment = TcpHeaderSource::Generated(route.tcp_numbers);
            let _next_hello_follows =
                self.transmit_to_peer(&route, SIGNED_METADATA_TTL, segment, &HELLO_REQUEST);
        }
    }

    /// Feeds `event` to the path whose peer is the source of `key`, after handing `packet` to the first shard.
    fn notify_path_from(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
        event: Event,
    ) -> Result<Outcome, DropReason> {
        let path = self
            .peers()
            .path_from(interface.plan.giid, key.dst.ip, key.src);
        let plan = &path.ok_or(DropReason::UnknownPeer)?.plan;
        if let Some(elsewhere) =
            self.output
                .hand_to_shard(ShardIndex(0), packet, PipelineStage::AtOwner(*key))?
        {
            return Ok(elsewhere);
        }
        let mut paths = self.svr.paths.paths_to(plan.peer.as_str());
        let found = paths.find_map(|(at, it)| it.snapshot.plan.is_same_path(plan).then_some(at));
        drop(paths);
        let handled = found.and_then(|position| self.handle_path_event(position, event));
        handled
            .map(|()| Outcome::Consumed)
            .ok_or(DropReason::UnknownPeer)
    }

    /// Verifies and handles a signed message. The metadata starts at `offset` in `payload`, after the BFD packet if
    /// there is one.
    fn receive_path_message(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        payload: &[u8],
        offset: usize,
    ) -> Result<(), DropReason> {
        let (bfd, metadata) = payload.split_at_checked(offset).ok_or(MALFORMED)?;
        let block = MetadataBlock::read(metadata).map_err(|_| MALFORMED)?;
        let control = (offset > 0).then(|| wire::bfd::decode(bfd)).transpose();
        let (control, header) = (control.map_err(|_| MALFORMED)?, &block.header);
        let origin = PathMessageOrigin {
            interface: interface.plan.giid,
            local_ip: key.dst.ip,
            source: key.src,
            peer: self.sender_name(header).ok_or(DropReason::UnknownPeer)?,
            peer_interface: control.and(header.sender_interface),
            discriminator: control.and_then(|it| it.your_discriminator),
        };
        let svr = &mut *self.svr;
        let adjacency = svr
            .paths
            .adjacency_at(&origin)
            .ok_or(DropReason::UnknownPeer)?;
        let position = svr.paths.find_path(&origin);
        let plaintext = &mut svr.decrypted_attributes_buffer;
        let verified = self
            .env
            .verify_peer_metadata(adjacency, payload, &block, plaintext);
        let result = verified.map(drop).and_then(|()| match control {
            Some(control) => {
                let hello = parse_hello(control, key.src, header).ok_or(MALFORMED)?;
                self.receive_hello(position, &origin, &hello)
            }
            None => self.receive_probe_or_report(position.ok_or(DropReason::UnknownPeer)?, header),
        });
        if let Some(path) = position.and_then(|it| self.svr.paths.get(it)) {
            let counts = [
                (PathCounter::Forged, DropReason::MetadataForged),
                (PathCounter::Stale, DropReason::MetadataStale),
            ];
            for (counter, _) in counts.into_iter().filter(|(_, it)| result == Err(*it)) {
                path.snapshot.increment_counter(counter);
            }
        }
        result
    }

    /// Handles an authentic hello for the path at `position`, or for none yet.
    fn receive_hello(
        &mut self,
        position: Option<usize>,
        origin: &PathMessageOrigin<'_>,
        hello: &Hello,
    ) -> Result<(), DropReason> {
        let (now, table) = (self.env.now, &mut self.svr.paths);
        let is_own = position.and_then(|it| table.get(it)).is_some_and(|it| {
            it.machine.is_named_by(hello) || it.snapshot.state.peer_endpoint == hello.from
        });
        if !is_own && table.has_other_path_received(origin, hello) {
            return Err(DropReason::MetadataStale);
        }
        let is_new = position.is_none();
        let position = position.or_else(|| table.learn_path(origin, now));
        let position = position.ok_or(DropReason::UnknownPeer)?;
        let path = table.get(position).ok_or(DropReason::UnknownPeer)?;
        if !path.machine.accepts_hello(hello) {
            let challenged = origin
                .names_end_of(path)
                .then(|| self.challenge(position, hello));
            return challenged.flatten().ok_or(DropReason::MetadataStale);
        }
        path.snapshot.increment_counter(PathCounter::ReceivedHello);
        if path.machine.is_named_by(hello) {
            let guard = &path.snapshot.replay_guard;
            guard.advance_horizon(hello.sender, hello.sent_us, now);
        }
        table.set_peer_interface(position, origin.peer_interface, now);
        self.handle_path_event(position, Event::Hello(*hello));
        if is_new {
            self.apply_link_state(position);
        }
        Ok(())
    }

    /// Asks the source of `hello` to prove that it is the peer's end of the path at `position`, which stays unchanged.
    fn challenge(&mut self, position: usize, hello: &Hello) -> Option<()> {
        let table = &mut self.svr.paths;
        let control = table
            .machine_mut(position)?
            .challenge(hello, self.env.now)?;
        let mut path = table.get(position)?.snapshot.clone();
        path.state.peer_endpoint = hello.from;
        self.transmit_hello(&path, control, None).then_some(())
    }

    /// Handles an authentic probe, probe reply or report of a lost carrier that has arrived on the path at `position`.
    fn receive_probe_or_report(
        &mut self,
        position: usize,
        header: &Header<'_>,
    ) -> Result<(), DropReason> {
        let sent_us = header.sent_at_unix_us.ok_or(MALFORMED)?;
        let table = &mut self.svr.paths;
        if let Some(probe) = header.path_probe_request {
            let machine = table.machine_mut(position);
            let is_new = machine.is_some_and(|it| it.record_probe_if_new(sent_us));
            let path = table.get(position).filter(|_| is_new);
            let path = path.ok_or(DropReason::MetadataStale)?.snapshot.clone();
            let reply = Header {
                path_probe_reply: Some(probe),
                ..Header::default()
            };
            self.send_on_path(&path, &reply, &[]);
        } else if let Some(probe) = header.path_probe_reply {
            self.handle_path_event(position, Event::ProbeReply(probe));
        } else {
            let failed = header.carrier_lost_flag.and(header.sender_interface);
            let (failed, sender) = failed.zip(header.sender_id).ok_or(MALFORMED)?;
            let paths = table.paths_to(header.sender_name.unwrap_or_default());
            let paths = paths.filter(|(_, it)| {
                let interface = it.snapshot.peer_interface.as_ref();
                interface.is_some_and(|it| it.as_str() == failed)
            });
            for position in paths.map(|(it, _)| it).collect::<Vec<_>>() {
                self.handle_path_event(position, Event::PeerLinkDown { sender, sent_us });
            }
        }
        Ok(())
    }
}

fn parse_hello(bfd_packet: ControlPacket, from: Endpoint, header: &Header<'_>) -> Option<Hello> {
    // The interface identifies the path, also for the replay check.
    header.sender_interface?;
    let age_ms = header.since_restart_ms;
    Some(Hello {
        bfd_packet,
        from,
        sender: header.sender_id?,
        time_since_start_without_sessions: age_ms.map(|it| Duration::from_millis(it.into())),
        sent_us: header.sent_at_unix_us?,
        local_seen_by_peer: header.observed_receiver_endpoint,
        capabilities: header.capabilities.unwrap_or_default(),
        is_outbound_only: header.outbound_only_flag.is_some(),
    })
}
