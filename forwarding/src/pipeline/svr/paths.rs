//! Runs the path state machines, with their hellos and probes, on the first shard.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use svr::path::{Action, Event, Hello};
use svr::{PathState, PeerPath, Status};
use types::bfd::ControlPacket;
use types::digest::splitmix64;
use types::{DropReason, Endpoint, FlowKey, GroupId, Name};
use wire::svr::{Attributes, Capabilities, Header, MetadataBlock, SenderId, has_cookie};

use crate::model::plan::Interface;
use crate::peers::replay::ReplayGuard;
use crate::peers::{PathCounter, PathCounters, PathSnapshot, SvrPeersSnapshot};
use crate::pipeline::{Outcome, Packet, Pipeline};
use crate::state::outbox::{Outbox, PipelineStage};
use crate::state::steering::ShardIndex;

/// How long the flows of a failed path are diverted from the fast path. That suffices to move 100,000 sessions; those
/// that cannot move should then stop loading the session processors.
const OFFLOAD_PAUSE_AFTER_PATH_FAILURE: Duration = Duration::from_secs(5);

impl<O: Outbox> Pipeline<'_, O> {
    /// Updates the path state machines and the published snapshot after a plan or role change, and sends the hellos
    /// that waited for neighbour resolution.
    pub(crate) fn update_path_state_machines(&mut self) {
        let (env, plan) = (self.env, &self.env.topology.plan.svr_peers);
        let is_active = env.roles[GroupId::First].is_active();
        let published = env.shared.svr_peers.load();
        if !Arc::ptr_eq(&published.plan, plan) || published.node_active_since.is_some() != is_active
        {
            let mut former = std::mem::take(&mut self.state.svr.path_state_machines);
            if !is_active {
                // A node that steps down keeps its sessions, and receives their changes by replication.
                let peers = former.iter().map(|(it, _)| &it.plan().peer);
                env.shared.svr_peers_with_replicated_state.add(peers);
            }
            for path in plan.paths.iter().filter(|_| is_active) {
                let mut machines = former.iter_mut();
                let kept = machines.position(|(it, _)| it.try_update_plan(path));
                let fresh = || PeerPath::new(Arc::clone(path), rand::random(), env.now);
                let machine =
                    kept.map_or_else(|| (fresh(), None), |index| former.swap_remove(index));
                self.state.svr.path_state_machines.push(machine);
            }
            self.publish_path_snapshot();
        }
        for index in 0..self.state.svr.path_state_machines.len() {
            if let Some((_, Some(control))) = self.state.svr.path_state_machines.get(index) {
                self.send_hello(index, *control);
            }
        }
    }

    pub(crate) fn run_path_timers(&mut self) {
        let now = self.env.now;
        for index in 0..self.state.svr.path_state_machines.len() {
            let machine = self.state.svr.path_state_machines.get(index);
            let deadline = machine.and_then(|(it, _)| it.next_deadline());
            if deadline.is_some_and(|due| due <= now) {
                self.handle_path_event(index, Event::Tick);
            }
        }
        self.suspend_offload_on_failed_paths();
    }

    /// Diverts the flows of recently failed paths from the fast path, so that shards see their packets and move busy
    /// sessions first.
    fn suspend_offload_on_failed_paths(&mut self) {
        let svr = &mut self.state.svr;
        let failed = svr.path_state_machines.iter().filter_map(|(machine, _)| {
            let state = machine.state();
            let has_failed = state.status == Status::Down
                && self.env.now < state.status_since + OFFLOAD_PAUSE_AFTER_PATH_FAILURE;
            has_failed.then(|| (machine.plan().interface, state.peer_endpoint.ip))
        });
        if failed
            .clone()
            .ne(svr.paths_bypassing_fast_path.iter().copied())
        {
            svr.paths_bypassing_fast_path = failed.collect();
            self.out
                .set_paths_bypassing_fast_path(&svr.paths_bypassing_fast_path);
        }
    }

    /// Handles a datagram to the SVR control port that concerns a path, not a session. Returns `None` if it contains no
    /// metadata.
    pub(super) fn handle_path_packet(
        &mut self,
        interface: &Interface,
        packet: &mut Packet<'_>,
        key: &FlowKey,
    ) -> Option<Result<Outcome, DropReason>> {
        let (_, payload) = packet.ip.split_l4(packet.frame);
        let mut offsets = [0, wire::bfd::PACKET_LEN].into_iter();
        let offset = offsets.find(|at| payload.get(*at..).is_some_and(has_cookie))?;
        let elsewhere = self.hand_to_shard(ShardIndex(0), packet, PipelineStage::AtOwner(*key));
        Some(elsewhere.transpose().unwrap_or_else(|| {
            let (_, payload) = packet.ip.split_l4(packet.frame);
            self.receive_path_message(interface, key, payload, offset)
                .map(|()| Outcome::Consumed)
        }))
    }

    /// Verifies and handles a hello, probe or probe reply. The metadata starts at `offset` in `payload`, after the BFD
    /// packet if there is one.
    fn receive_path_message(
        &mut self,
        interface: &Interface,
        key: &FlowKey,
        payload: &[u8],
        offset: usize,
    ) -> Result<(), DropReason> {
        const MALFORMED: DropReason = DropReason::MetadataMalformed;
        let (bfd, metadata) = payload.split_at_checked(offset).ok_or(MALFORMED)?;
        let block = MetadataBlock::read(metadata).map_err(|_| MALFORMED)?;
        let control = (offset > 0).then(|| wire::bfd::decode(bfd)).transpose();
        let (control, header) = (control.map_err(|_| MALFORMED)?, block.header);
        let index = self.find_path_index(interface, key, &header, control);
        let peers = self.env.shared.svr_peers.load_full();
        let found = index.and_then(|index| Some((index, peers.paths.get(index)?)));
        let (index, path) = found.ok_or(DropReason::UnknownPeer)?;
        let plaintext = &mut self.state.svr.decrypted_attributes_buffer;
        let security = &path.plan.security;
        let opened = security.verify_and_read(payload, &block, self.env.unix_ms, plaintext);
        opened.inspect_err(|_| path.increment_counter(PathCounter::Forged))?;
        match (control, header.path_probe_request, header.path_probe_reply) {
            (Some(control), ..) => {
                let hello = parse_hello(control, key.src, &header).ok_or(MALFORMED)?;
                if !self.is_fresh_hello(index, &hello) {
                    path.increment_counter(PathCounter::Stale);
                    return Err(DropReason::MetadataStale);
                }
                path.increment_counter(PathCounter::ReceivedHello);
                let machine = self.state.svr.path_state_machines.get(index);
                if machine
                    .is_some_and(|(it, _)| control.your_discriminator == Some(it.discriminator()))
                {
                    path.replay_guard
                        .advance_horizon(hello.sender, hello.sent_us, self.env.now);
                }
                self.handle_path_event(index, Event::Hello(hello));
            }
            (None, Some(probe), _) => {
                let sent_us = header.sent_at_unix_us.ok_or(MALFORMED)?;
                let machine = self.state.svr.path_state_machines.get_mut(index);
                if !machine.is_some_and(|(it, _)| it.record_probe_if_new(sent_us)) {
                    path.increment_counter(PathCounter::Stale);
                    return Err(DropReason::MetadataStale);
                }
                let header = Header {
                    path_probe_reply: Some(probe),
                    ..Header::default()
                };
                self.send_on_path(index, &[], header);
            }
            (None, None, Some(probe)) => self.handle_path_event(index, Event::ProbeReply(probe)),
            (None, None, None) => return Err(MALFORMED),
        }
        Ok(())
    }

    /// Whether the BFD packet `hello` is new, rather than a replay, for the path at `index`. One already received on
    /// another path must not change this path's remote address.
    fn is_fresh_hello(&self, index: usize, hello: &Hello) -> bool {
        let machines = &self.state.svr.path_state_machines;
        let is_already_received = machines.iter().any(|(it, _)| it.is_replay(hello));
        machines.get(index).is_some_and(|(it, _)| {
            it.accepts_hello(hello)
                && (hello.from == it.state().peer_endpoint || !is_already_received)
        })
    }

    /// Finds the path of a message: by BFD discriminator, by the peer's address, or else as the only candidate.
    fn find_path_index(
        &self,
        interface: &Interface,
        key: &FlowKey,
        header: &Header<'_>,
        control: Option<ControlPacket>,
    ) -> Option<usize> {
        let machines = self.state.svr.path_state_machines.iter();
        let machines = machines.map(|(it, _)| it).enumerate();
        let candidates = machines.filter(|(_, it)| {
            let plan = it.plan();
            (plan.interface, plan.local_ip, Some(plan.peer.as_str()))
                == (interface.plan.giid, key.dst.ip, self.sender_name(header))
        });
        let named = control.and_then(|it| it.your_discriminator);
        let find = |is: &dyn Fn(&PeerPath) -> bool| candidates.clone().find(|(_, it)| is(it));
        let found = find(&|it| Some(it.discriminator()) == named)
            .or_else(|| find(&|it| it.state().peer_endpoint == key.src))
            .or_else(|| find(&|it| it.plan().remote_ip == key.src.ip))
            .or_else(|| find(&|_| candidates.clone().count() == 1));
        found.map(|(index, _)| index)
    }

    fn handle_path_event(&mut self, index: usize, event: Event) {
        let Some((machine, _)) = self.state.svr.path_state_machines.get_mut(index) else {
            return;
        };
        let before = machine.state();
        let actions = machine.handle(event, self.env.now);
        let after = machine.state();
        if after != before {
            self.publish_path_snapshot();
            if let Some(path) = self.env.shared.svr_peers.load().paths.get(index) {
                report_path_change(path, &before);
            }
        }
        for action in actions {
            match action {
                Action::SendHello(control) => self.send_hello(index, control),
                Action::SendProbe(probe) => {
                    let header = Header {
                        path_probe_request: Some(probe),
                        ..Header::default()
                    };
                    self.send_on_path(index, &[], header);
                }
                Action::LatencySample(latency) => {
                    self.update_path_counters(index, |it| {
                        it.one_way_latency_histogram.add(1, latency);
                    });
                }
                Action::HellosMissed(missed) => {
                    self.update_path_counters(index, |it| {
                        it.count_many(PathCounter::MissedHello, missed);
                    });
                }
            }
        }
    }

    fn update_path_counters(&self, index: usize, count: impl FnOnce(&PathCounters)) {
        if let Some(path) = self.env.shared.svr_peers.load().paths.get(index) {
            count(&path.counters);
        }
    }

    fn send_hello(&mut self, index: usize, control: ControlPacket) {
        let plan = &self.env.topology.plan;
        let name = plan.svr_peers.router_name.as_str().bytes();
        let hash = name.fold(0, |sum, byte| splitmix64(sum ^ u64::from(byte)));
        let [a, b, c, d, ..] = hash.to_be_bytes();
        let machine = self.state.svr.path_state_machines.get(index);
        let header = Header {
            capabilities: Some(Capabilities::SUPPORTED),
            observed_receiver_endpoint: machine.map(|(it, _)| it.state().peer_endpoint),
            sender_id: Some(SenderId {
                cluster_id: u32::from_be_bytes([a, b, c, d]),
                node: plan.node.0,
                incarnation: self.env.shared.boot_id,
            }),
            since_restart_ms: machine
                .and_then(|(it, _)| self.ms_since_start_without_sessions(&it.plan().peer)),
            ..Header::default()
        };
        let is_sent = self.send_on_path(index, &wire::bfd::encode(&control), header);
        self.update_path_counters(index, |it| {
            it.count_many(PathCounter::SentHello, is_sent.into());
        });
        if let Some((_, waiting)) = self.state.svr.path_state_machines.get_mut(index) {
            *waiting = (!is_sent).then_some(control);
        }
    }

    fn ms_since_start_without_sessions(&self, peer: &Name) -> Option<u32> {
        let shared = &self.env.shared;
        let since = shared.svr_peers.load().node_active_since;
        let since = since.filter(|_| {
            shared
                .svr_peers_with_replicated_state
                .has_no_replicated_sessions(peer)
        })?;
        let age = self.env.now.saturating_since(since);
        Some(u32::try_from(age.as_millis()).unwrap_or(u32::MAX))
    }

    /// Sends signed metadata, preceded by the bytes `front`, on the peer path at `index`. Returns whether it was sent.
    fn send_on_path(&mut self, index: usize, front: &[u8], header: Header<'_>) -> bool {
        let peers = self.env.shared.svr_peers.load_full();
        let Some(path) = peers.paths.get(index) else {
            return false;
        };
        let Some(route) = self.out_of_band_route(path) else {
            return false;
        };
        let svr = &mut self.state.svr;
        svr.payload_buffer.clear();
        svr.payload_buffer.extend(front);
        let sealed =
            svr.append_signed_metadata((self.env, path), (header, &Attributes::default()), &[]);
        sealed.is_ok() && self.send_signed_metadata(&route)
    }

    fn publish_path_snapshot(&mut self) {
        let (env, plan) = (self.env, &self.env.topology.plan.svr_peers);
        let former = env.shared.svr_peers.load();
        // Each path detects a peer's restart at a different time, but a session's messages need one order over all
        // paths, so use the latest time. Removed paths count too: with an earlier time, all of the peer's messages
        // would look stale.
        let mut seen_at = BTreeMap::new();
        let machines = self.state.svr.path_state_machines.iter();
        let now = machines.map(|(it, _)| (&it.plan().peer, it.state().peer_process_first_seen_at));
        let paths = former.paths.iter();
        let before = paths.map(|it| (&it.plan.peer, it.state.peer_process_first_seen_at));
        for (peer, at) in now.chain(before) {
            let latest = seen_at.entry(peer).or_default();
            *latest = at.max(*latest);
        }
        let is_active = env.roles[GroupId::First].is_active();
        let keeps_guards = !is_active || former.node_active_since.is_some();
        let kept = former.paths.iter().filter(|_| keeps_guards);
        let mut guards: BTreeMap<_, _> = kept
            .map(|it| (it.plan.peer.clone(), Arc::clone(&it.replay_guard)))
            .collect();
        let path = |(index, plan): (usize, &Arc<svr::PathPlan>)| {
            let machine = self.state.svr.path_state_machines.get(index);
            let known = former.paths.iter().find(|it| it.plan.is_same_path(plan));
            let mut state = machine.map_or(PathState::initial(plan, env.now), |(it, _)| it.state());
            if let Some(at) = seen_at.get(&plan.peer) {
                state.peer_process_first_seen_at = *at;
            }
            let horizon_us = plan.security.initial_replay_cutoff_us(env.unix_ms);
            let guard = guards
                .entry(plan.peer.clone())
                .or_insert_with(|| Arc::new(ReplayGuard::new(horizon_us, env.now)));
            PathSnapshot {
                plan: Arc::clone(plan),
                replay_guard: Arc::clone(guard),
                mtu: known.map(|it| Arc::clone(&it.mtu)).unwrap_or_default(),
                state,
                counters: known.map(|it| Arc::clone(&it.counters)).unwrap_or_default(),
            }
        };
        env.shared.svr_peers.store(Arc::new(SvrPeersSnapshot {
            plan: Arc::clone(plan),
            paths: plan.paths.iter().enumerate().map(path).collect(),
            node_active_since: is_active.then(|| former.node_active_since.unwrap_or(env.now)),
        }));
        self.suspend_offload_on_failed_paths();
        self.out.wake_all_workers();
    }
}

fn parse_hello(bfd_packet: ControlPacket, from: Endpoint, header: &Header<'_>) -> Option<Hello> {
    let age_ms = header.since_restart_ms;
    Some(Hello {
        bfd_packet,
        from,
        sender: header.sender_id?,
        time_since_start_without_sessions: age_ms.map(|it| Duration::from_millis(it.into())),
        sent_us: header.sent_at_unix_us?,
        local_seen_by_peer: header.observed_receiver_endpoint,
        capabilities: header.capabilities.unwrap_or_default(),
    })
}

fn report_path_change(path: &PathSnapshot, before: &PathState) {
    let (peer, interface, now) = (&path.plan.peer, &path.plan.interface_name, &path.state);
    // On first contact every new router looks restarted, which is not reported.
    if now.peer_lost_sessions_at != before.peer_lost_sessions_at
        && before.local_seen_by_peer.is_some()
    {
        path.increment_counter(PathCounter::PeerRestart);
        tracing::warn!(%peer, %interface, "peer restarted and may have lost its sessions");
    }
    if now.nat_remapped_at != before.nat_remapped_at {
        let address = now.peer_endpoint;
        tracing::info!(%peer, %interface, %address, "peer's NAT port changed");
    }
    if now.status == Status::Down && matches!(before.status, Status::Up | Status::HoldDown) {
        path.increment_counter(PathCounter::Flap);
    }
    if now.status != before.status {
        let (address, status) = (now.peer_endpoint, now.status.as_str());
        tracing::info!(%peer, %interface, %address, status, "a peer path has changed");
    }
}
