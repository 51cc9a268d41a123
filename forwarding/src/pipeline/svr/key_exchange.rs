//! Runs the key exchanges on the first shard, and reacts on every shard to packets under unknown keys.
//!
//! A router that lacks keys may not know where to reach its peer. It therefore replies to the peer's packets with a
//! *key request*, which is unsigned metadata with security ID 0, and the peer starts the exchange.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use session::table::Slot;
use svr::key_exchange::{Action, Event, VerifiedMessage};
use svr::{KeyExchange, NegotiatedKeys, PathPlan, StaticKeys};
use types::{DropReason, FlowKey, GroupId, Name, Protocol};
use wire::build::TcpHeaderSource;
use wire::svr::key_exchange::{Datagram, MessageType};
use wire::svr::{Attributes, Header, MetadataBlock, TcpSeqAck};

use super::Peering;
use super::send::{EgressAndHeaders, SIGNED_METADATA_TTL};
use crate::peers::{KeyExchangeProblem, PathSnapshot};
use crate::pipeline::Outcome;
use crate::pipeline::packet::Packet;
use crate::state::env::BatchEnv;
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::steering::ShardIndex;

/// The security ID of a key request. No shared or negotiated key has it.
const KEY_REQUEST_ID: u32 = 0;

impl BatchEnv {
    /// Verifies metadata from the peer of `path`, with the shared or the negotiated keys. See
    /// [`svr::SecurityPolicy::verify_and_read`].
    pub(super) fn verify_peer_metadata<'a: 'b, 'b>(
        &self,
        path: &PathPlan,
        payload: &[u8],
        block: &MetadataBlock<'a>,
        buffer: &'b mut Vec<u8>,
    ) -> Result<(Attributes<'b>, &'a [u8]), DropReason> {
        let all = self.shared.svr_keys.load();
        let policy = if path.security.uses_key_pair() {
            let keys = all.get(&path.peer).ok_or(DropReason::PeerKeysMissing)?;
            &keys.receiving_metadata
        } else {
            &*path.security
        };
        policy.verify_and_read(payload, block, self.unix_ms, buffer)
    }

    /// Appends metadata and `data` to `out`, signed for the peer of `path` with the shared or the negotiated key.
    pub(super) fn sign_for_peer(
        &self,
        path: &PathPlan,
        out: &mut Vec<u8>,
        metadata: (&Header<'_>, &Attributes<'_>),
        data: &[u8],
    ) -> Result<(), DropReason> {
        let all = self.shared.svr_keys.load();
        let policy = if path.security.uses_key_pair() {
            let sending = all.get(&path.peer).and_then(|it| it.sending.as_ref());
            &sending.ok_or(DropReason::PeerKeysMissing)?.metadata
        } else {
            &*path.security
        };
        let signed = policy.write_signed(out, metadata, data, self.unix_ms, rand::random());
        signed.map_err(|_| DropReason::MetadataMalformed)
    }

    /// Whether this router has a key for packets to the peer of `path`.
    pub(super) fn can_sign_for(&self, path: &PathPlan) -> bool {
        !path.security.uses_key_pair() || {
            let all = self.shared.svr_keys.load();
            all.get(&path.peer).is_some_and(|it| it.sending.is_some())
        }
    }
}

impl<'a, O: Outbox> Peering<'a, '_, O> {
    /// Follows a change of the plan or the role, and handles the requests of other shards. Runs on the first shard.
    pub(crate) fn update_key_exchanges(&mut self) {
        let (env, exchanges) = (self.env, &mut self.svr.key_exchanges);
        let is_active = env.roles[GroupId::First].is_active();
        let plan = is_active.then_some(&env.topology.plan.svr_peers);
        if plan.map(Arc::as_ptr) != exchanges.plan.as_ref().map(Arc::as_ptr) {
            let mut former = std::mem::take(&mut exchanges.by_peer);
            if plan.map(|it| &it.peering_name) != exchanges.plan.as_ref().map(|it| &it.peering_name)
            {
                former.clear();
            }
            if let Some(plan) = plan {
                let peers = plan.trust.peers.iter();
                for (peer, trusted) in peers.filter(|(_, it)| !it.keys.is_empty()) {
                    let (name, keys) = (plan.peering_name.clone(), Arc::clone(&trusted.keys));
                    let new = || KeyExchange::new(name, peer.clone(), keys);
                    let mut exchange = former.remove(peer).unwrap_or_else(new);
                    exchange.set_static_keys(&trusted.keys, env.now);
                    exchanges.by_peer.insert(peer.clone(), exchange);
                }
            }
            env.shared.svr_keys.revoke(former.into_keys(), env.now);
            (exchanges.plan, exchanges.known_paths) = (plan.cloned(), None);
            env.shared.svr_keys.publish_all(&exchanges.by_peer);
        }
        for peer in env.shared.svr_keys.take_requests() {
            self.step_key_exchange(&peer, Event::KeysRequested, None);
        }
    }

    /// Tells each key exchange whether its peer has a path, if the paths have changed. Runs on the first shard.
    pub(crate) fn track_reachable_peers(&mut self) {
        let exchanges = &mut self.svr.key_exchanges;
        if exchanges.by_peer.is_empty() {
            return;
        }
        let current = self.env.shared.svr_peers.load();
        let known = exchanges.known_paths.as_ref();
        if known.is_some_and(|it| Arc::ptr_eq(it, &current)) {
            return;
        }
        exchanges.known_paths = Some(Arc::clone(&current));
        let reachable: BTreeSet<_> = current.paths.iter().map(|it| &it.plan.peer).collect();
        let changed = exchanges.by_peer.iter();
        let changed = changed.filter(|(peer, it)| it.has_path() != reachable.contains(peer));
        let changed: Vec<_> = changed.map(|(peer, _)| peer.clone()).collect();
        // A new plan may also have brought deadlines forward.
        let deadlines = exchanges.by_peer.values();
        exchanges.next_deadline = deadlines.filter_map(KeyExchange::next_deadline).min();
        for peer in changed {
            let event = Event::HasPath(reachable.contains(&peer));
            self.step_key_exchange(&peer, event, None);
        }
    }

    pub(crate) fn run_key_exchange_timers(&mut self) {
        let (now, exchanges) = (self.env.now, &mut self.svr.key_exchanges);
        if exchanges.next_deadline.take_if(|it| *it <= now).is_none() {
            return;
        }
        let mut due = Vec::new();
        for (peer, exchange) in &exchanges.by_peer {
            match exchange.next_deadline() {
                Some(deadline) if deadline <= now => due.push(peer.clone()),
                later => {
                    let both = exchanges.next_deadline.into_iter().chain(later);
                    exchanges.next_deadline = both.min();
                }
            }
        }
        for peer in due {
            self.step_key_exchange(&peer, Event::Tick, None);
        }
    }

    /// Handles a datagram to the SVR control port if it belongs to a key exchange, or has metadata under a key that this
    /// node has not negotiated. Returns `None` for all others.
    pub(super) fn intercept_key_exchange(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        let (_, payload) = packet.ip.split_l4(packet.frame);
        if MessageType::of_payload(payload).is_some() {
            return Some(self.receive_key_exchange_message(packet, key));
        }
        let peers = &self.env.topology.plan.svr_peers.trust.peers;
        peers.first_key_value()?;
        let mut offsets = [0, wire::bfd::PACKET_LEN].into_iter();
        let block = offsets.find_map(|at| MetadataBlock::read(payload.get(at..)?).ok())?;
        let checked = self.check_key_is_known(packet, key, &block.header);
        checked.err().map(Err)
    }

    /// Fails if `header` is from a peer with a key pair, and names no key that this node has negotiated with it. Both
    /// routers are then asked for a new exchange.
    pub(super) fn check_key_is_known(
        &mut self,
        packet: &Packet<'_>,
        key: &FlowKey,
        header: &Header<'_>,
    ) -> Result<(), DropReason> {
        let sender = self.sender_name(header);
        let Some((peer, _)) = sender.and_then(|it| self.key_pair_peer(it)) else {
            return Ok(());
        };
        let (store, source) = (&self.env.shared.svr_keys, packet.ip.src);
        let id = header.signing_key_id;
        let is_known = |it: &NegotiatedKeys| it.has_receiving_key(id);
        if store.load().get(peer).is_some_and(is_known) {
            return Ok(());
        }
        let may_react = self.may_react_to_unknown_key(peer, source);
        let Some(id) =
            id.filter(|it| *it == KEY_REQUEST_ID || NegotiatedKeys::may_be_negotiated_id(*it))
        else {
            if may_react {
                store.record_problem(peer, KeyExchangeProblem::PeerUsesSharedKey);
            }
            return Err(DropReason::MetadataForged);
        };
        if may_react {
            let reply = EgressAndHeaders::reply_to(packet, key);
            self.ask_for_keys(peer, reply.filter(|_| id != KEY_REQUEST_ID));
        }
        Err(DropReason::PeerKeysMissing)
    }

    /// Asks for a key exchange because a packet of the encrypted session in `slot` could not be encrypted or decrypted.
    pub(super) fn ask_for_keys_of_session(&mut self, slot: Slot, path: &PathSnapshot) {
        let (peer, address) = (&path.plan.peer, path.state.peer_endpoint.ip);
        if path.plan.security.uses_key_pair() && self.may_react_to_unknown_key(peer, address) {
            let route = self.in_band_route(slot, TcpSeqAck::default());
            self.ask_for_keys(peer, route);
        }
    }

    /// Asks for a key exchange if the peer of `path` has sent a packet without a session, and there are no keys with
    /// which to request its metadata.
    pub(super) fn ask_for_keys_if_missing(
        &mut self,
        (packet, key): (&Packet<'_>, &FlowKey),
        path: &PathSnapshot,
    ) {
        let peer = &path.plan.peer;
        if !self.env.can_sign_for(&path.plan) && self.may_react_to_unknown_key(peer, packet.ip.src)
        {
            self.ask_for_keys(peer, EgressAndHeaders::reply_to(packet, key));
        }
    }

    /// Sends a key request without names if `packet` looks encrypted, and comes from an address that may be that of a peer
    /// whose path this node has yet to learn.
    pub(super) fn ask_unknown_source_for_keys(&mut self, packet: &Packet<'_>, key: &FlowKey) {
        let (plan, (_, payload)) = (&self.peers().plan, packet.ip.split_l4(packet.frame));
        let is_learned = |it: &Arc<PathPlan>| it.is_learned() && it.security.uses_key_pair();
        if key.protocol == Protocol::UDP
            && wire::svr::payload::Header::read(payload).is_some()
            && self.may_react_to_unknown_key(&plan.peering_name, key.src.ip)
            && plan.paths.iter().any(is_learned)
            && let Some(route) = EgressAndHeaders::reply_to(packet, key)
        {
            self.send_key_request(&route, None);
        }
    }

    /// Fails if `header` is a key request that has arrived on the waypoints of the session `matched`, and asks for an
    /// exchange with that session's peer. The request need not name the peer.
    pub(super) fn check_for_key_request(
        &mut self,
        header: &Header<'_>,
        matched: Option<Slot>,
    ) -> Result<(), DropReason> {
        let slot = matched.filter(|_| header.signing_key_id == Some(KEY_REQUEST_ID));
        let path = slot.and_then(|it| self.path_of_session(it));
        let Some(path) = path.filter(|it| it.plan.security.uses_key_pair()) else {
            return Ok(());
        };
        if self.may_react_to_unknown_key(&path.plan.peer, path.state.peer_endpoint.ip) {
            self.ask_for_keys(&path.plan.peer, None);
        }
        Err(DropReason::PeerKeysMissing)
    }

    /// Discards the payload keys of the session in `slot` whose negotiated secret has been replaced.
    pub(super) fn forget_old_payload_keys(&mut self, slot: Slot, path: &PathSnapshot) {
        if !path.plan.security.uses_key_pair() {
            return;
        }
        let (all, plan) = (self.env.shared.svr_keys.load(), &self.peers().plan);
        let session = self.sessions.table.get(slot);
        let secrets = session.map(|it| all.payload_secrets(plan, &path.plan, it.service()));
        if let Some((secrets, cipher)) = secrets.zip(self.sessions.table.svr_cipher(slot)) {
            cipher.forget_keys_of_other_secrets(secrets.sending, secrets.receiving);
        }
    }

    /// The configured name and the keys of the peer `name`, if it has a key pair.
    fn key_pair_peer(&self, name: &str) -> Option<(&'a Name, &'a [StaticKeys])> {
        let peers = &self.env.topology.plan.svr_peers.trust.peers;
        let (name, trusted) = peers.get_key_value(name)?;
        (!trusted.keys.is_empty()).then_some((name, &*trusted.keys))
    }

    fn may_react_to_unknown_key(&mut self, peer: &Name, source: IpAddr) -> bool {
        let exchanges = &mut self.svr.key_exchanges;
        exchanges.may_react_to(peer, source, self.env.now)
    }

    /// Asks the first shard for a key exchange with `peer`, and the peer too if there is a `route` to it.
    fn ask_for_keys(&mut self, peer: &Name, route: Option<EgressAndHeaders>) {
        let env = self.env;
        // A request would reach the peer after the confirmation, and start a needless exchange.
        let is_confirming = |it: &NegotiatedKeys| it.awaits_acknowledgement;
        if let Some(route) = route
            && !env
                .shared
                .svr_keys
                .load()
                .get(peer)
                .is_some_and(is_confirming)
        {
            self.send_key_request(&route, Some(peer));
        }
        if env.shard_index == ShardIndex(0) {
            self.step_key_exchange(peer, Event::KeysRequested, None);
        } else {
            env.shared.svr_keys.request_keys(peer);
            self.output.out.wake_all_workers();
        }
    }

    /// Verifies the tag of a key exchange message on the shard at which it arrived, so that forged ones never queue for
    /// the first shard.
    fn receive_key_exchange_message(
        &mut self,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Result<Outcome, DropReason> {
        const REFUSED: DropReason = DropReason::PeerHandshakeRefused;
        let (env, (_, payload)) = (self.env, packet.ip.split_l4(packet.frame));
        let datagram = Datagram::read(payload).ok_or(REFUSED)?;
        let own_name = env.topology.plan.svr_peers.peering_name.as_str();
        let sender = self.key_pair_peer(datagram.header.sender);
        let sender = sender.filter(|_| datagram.header.receiver == own_name);
        let (peer, keys) = sender.ok_or(DropReason::UnknownPeer)?;
        let trusted = env.topology.plan.svr_peers.trust.peers.get(peer);
        let expiry = trusted.and_then(|it| it.invitation_expires_unix_s);
        if expiry.is_some_and(|it| it <= env.unix_ms / 1_000)
            && env
                .shared
                .svr_keys
                .status(peer, env.now)
                .last_handshake
                .is_none()
        {
            return Err(REFUSED);
        }
        let Some(message) = VerifiedMessage::verify(&datagram, keys) else {
            if self.may_react_to_unknown_key(peer, key.src.ip) {
                let store = &env.shared.svr_keys;
                store.record_problem(peer, KeyExchangeProblem::KeyMismatch);
            }
            return Err(REFUSED);
        };
        if env.shard_index != ShardIndex(0) {
            let handed =
                self.output
                    .hand_to_shard(ShardIndex(0), packet, PipelineStage::AtOwner(*key))?;
            return handed.ok_or(REFUSED);
        }
        let reply = EgressAndHeaders::reply_to(packet, key);
        let discarded = self.step_key_exchange(peer, Event::Received(message), reply);
        discarded.map_or(Ok(Outcome::Consumed), Err)
    }

    /// Feeds `event` to the key exchange with `peer`, and carries out its actions. Returns the drop reason of a received
    /// message that was not used.
    fn step_key_exchange(
        &mut self,
        peer: &Name,
        event: Event<'_>,
        reply_route: Option<EgressAndHeaders>,
    ) -> Option<DropReason> {
        let (env, exchanges) = (self.env, &mut self.svr.key_exchanges);
        if matches!(event, Event::KeysRequested) && !exchanges.admits_request_for(peer, env.now) {
            return None;
        }
        let Some(exchange) = exchanges.by_peer.get_mut(peer) else {
            return Some(DropReason::Standby);
        };
        let output = exchange.handle(event, env.now, env.unix_ms);
        let both = exchanges.next_deadline.into_iter();
        exchanges.next_deadline = both.chain(exchange.next_deadline()).min();
        let mut discarded = None;
        for action in output {
            match action {
                Action::PublishKeys => {
                    if let Some(exchange) = self.svr.key_exchanges.by_peer.get(peer) {
                        env.shared.svr_keys.publish(peer, exchange);
                    }
                }
                Action::Reply(datagram) => {
                    if let Some(route) = &reply_route {
                        self.send_unsigned(route, &datagram);
                    }
                }
                Action::SendOnAllPaths(datagram) => {
                    let peers = env.shared.svr_peers.load_full();
                    let paths = peers.paths_to(peer.as_str());
                    for path in paths.filter(|it| it.plan.has_local_address()) {
                        if let Some(route) = self.out_of_band_route(path) {
                            self.send_unsigned(&route, &datagram);
                        }
                    }
                }
                Action::Discard(reason) => discarded = Some(reason),
                Action::Completed => {
                    tracing::debug!(%peer, "a key exchange has completed");
                    env.shared.svr_keys.clear_problem(peer);
                    self.send_hellos_to_peer(peer);
                }
            }
        }
        discarded
    }

    fn send_key_request(&mut self, route: &EgressAndHeaders, peer: Option<&Name>) {
        let own_name = self.env.topology.plan.svr_peers.peering_name.as_str();
        let header = Header {
            sender_name: peer.and(Some(own_name)),
            receiver_name: peer.map(Name::as_str),
            signing_key_id: Some(KEY_REQUEST_ID),
            ..Header::default()
        };
        let mut request = Vec::new();
        if wire::svr::write(&mut request, &header, &Attributes::default(), None).is_ok() {
            self.send_unsigned(route, &request);
        }
    }

    fn send_unsigned(&mut self, route: &EgressAndHeaders, payload: &[u8]) {
        let segment = TcpHeaderSource::Generated(route.tcp_numbers);
        let _repeated_if_lost = self.transmit_to_peer(route, SIGNED_METADATA_TTL, segment, payload);
    }
}
