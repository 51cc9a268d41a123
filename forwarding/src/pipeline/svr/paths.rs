//! Runs the path state machines on the first shard, sends their hellos and probes, and publishes their state.

use std::sync::Arc;

use svr::path::{Action, Event};
use svr::{PathState, Status};
use types::bfd::ControlPacket;
use types::digest::splitmix64;
use types::{Endpoint, GroupId, Name};
use wire::svr::{Attributes, Capabilities, Header, PathQualityProbe, SenderId};
use wire::{ipv4, ipv6, udp};

use super::Peering;
use crate::peers::{PathCounter, PathSnapshot, crosses_quality_limit};
use crate::state::outbox::Outbox;
use crate::state::svr::replace_if_other;

/// How often the report of a lost carrier is sent on each working path. If all copies are lost, BFD finds the failure.
const CARRIER_LOSS_REPORT_COPIES: usize = 2;

impl<O: Outbox> Peering<'_, '_, O> {
    /// Follows changes of the plan, the role, the links and the neighbours, and publishes a snapshot if one is due.
    pub(crate) fn update_path_state_machines(&mut self) {
        let (env, plan) = (self.env, &self.env.topology.plan.svr_peers);
        let is_active = env.roles[GroupId::First].is_active();
        let (exchange, svr) = (&env.shared.svr_path_exchange, &mut *self.svr);
        let seen = &mut svr.path_inputs;
        let is_outdated = !svr.paths.is_built_for(plan, is_active)
            || !is_active
                && !plan.paths.is_empty()
                && replace_if_other(
                    &mut seen.inherited_records,
                    &exchange.inherited_records.load(),
                );
        if is_outdated {
            self.rebuild_path_table(is_active);
        }
        if is_active && !plan.paths.is_empty() {
            let (seen, without_carrier) = (
                &mut self.svr.path_inputs,
                &exchange.interfaces_without_carrier,
            );
            let changes = [
                replace_if_other(&mut seen.topology, &env.topology),
                replace_if_other(
                    &mut seen.interfaces_without_carrier,
                    &without_carrier.load(),
                ),
            ];
            let has_new_neighbors = replace_if_other(&mut seen.neighbors, &env.neighbors);
            if changes.contains(&true) {
                self.apply_link_states();
            }
            if has_new_neighbors {
                let waiting = std::mem::take(&mut self.svr.paths.hellos_awaiting_neighbor);
                for (position, control) in waiting {
                    self.send_hello(position, control);
                }
            }
        }
        self.publish_paths_if_due();
    }

    fn rebuild_path_table(&mut self, is_active: bool) {
        let (env, table) = (self.env, &mut self.svr.paths);
        let (shared, exchange) = (&env.shared, &env.shared.svr_path_exchange);
        let records = if table.is_active() {
            Arc::new(table.records())
        } else {
            exchange.inherited_records.load_full()
        };
        if table.is_active() && !is_active {
            // A node that steps down keeps its sessions and paths, and receives their changes by replication.
            shared
                .svr_peers_with_replicated_state
                .add(table.peer_names());
            exchange.inherited_records.store(Arc::clone(&records));
        }
        let plan = &env.topology.plan.svr_peers;
        table.rebuild((plan, is_active), &records, (env.now, env.unix_ms));
        // Otherwise a standby would keep an old configuration in memory.
        self.svr.path_inputs.topology = None;
    }

    /// Tells each path whether its interface can send, and reports lost carriers to the peers.
    fn apply_link_states(&mut self) {
        let without_carrier = self
            .env
            .shared
            .svr_path_exchange
            .interfaces_without_carrier
            .load_full();
        let mut failed_ends = Vec::new();
        for position in 0..self.svr.paths.path_count() {
            let path = self.svr.paths.get(position).map(|it| &it.snapshot);
            if let Some(PathSnapshot { plan, state, .. }) = path
                && state.status != Status::Down
                && without_carrier.contains(&plan.interface)
            {
                failed_ends.push((plan.peer.clone(), plan.interface_name.clone()));
            }
            self.apply_link_state(position);
        }
        failed_ends.sort_unstable();
        failed_ends.dedup();
        for (peer, interface) in failed_ends {
            self.report_lost_carrier(&peer, &interface);
        }
    }

    /// Tells the path at `position` whether its interface has a carrier and an address, and its MTU.
    pub(super) fn apply_link_state(&mut self, position: usize) -> Option<()> {
        let plan = &self.svr.paths.get(position)?.snapshot.plan;
        let without_carrier = &self.env.shared.svr_path_exchange.interfaces_without_carrier;
        let can_send =
            plan.has_local_address() && !without_carrier.load().contains(&plan.interface);
        let interface = self
            .env
            .topology
            .by_giid(plan.interface)
            .filter(|_| can_send);
        let event = interface.map_or(Event::LinkDown, |it| Event::LinkUp { mtu: it.plan.mtu });
        self.handle_path_event(position, event)
    }

    /// Tells `peer` on the paths that still work that the local `interface` has no carrier.
    fn report_lost_carrier(&mut self, peer: &Name, interface: &Name) {
        let header = Header {
            sender_id: Some(self.own_sender_id()),
            sender_interface: Some(interface.as_str()),
            carrier_lost_flag: Some(()),
            ..Header::default()
        };
        let paths = self.svr.paths.paths_to(peer.as_str());
        let paths = paths.map(|(_, it)| &it.snapshot).filter(|it| {
            it.state.status != Status::Down && it.state.capabilities.has(Capabilities::NAMED_PATHS)
        });
        let paths: Vec<_> = paths.cloned().collect();
        for path in paths
            .iter()
            .cycle()
            .take(paths.len() * CARRIER_LOSS_REPORT_COPIES)
        {
            self.send_on_path(path, &header, &[]);
        }
    }

    pub(crate) fn run_path_timers(&mut self) {
        let now = self.env.now;
        let overloaded_at = self.env.shared.svr_path_exchange.last_overloaded_at();
        let tick = overloaded_at.map_or(Event::Tick, Event::TickAfterOverload);
        // A path that is due again at once waits for the next call.
        for _ in 0..self.svr.paths.path_count() {
            let Some(position) = self.svr.paths.pop_due_path(now) else {
                break;
            };
            self.handle_path_event(position, tick);
            let table = &mut self.svr.paths;
            if let Some(path) = table.get(position).filter(|it| it.machine.has_expired(now)) {
                let (peer, address) = (&path.snapshot.plan.peer, path.snapshot.state.peer_endpoint);
                tracing::info!(%peer, %address, "removed a learned peer path that has stayed down");
                table.remove(position, now);
            }
        }
        self.publish_paths_if_due();
        if self
            .svr
            .fast_path_bypass_ends_at
            .is_some_and(|at| at <= now)
        {
            self.suspend_offload_on_failed_paths();
        }
    }

    fn publish_paths_if_due(&mut self) {
        let (shared, table) = (&self.env.shared, &mut self.svr.paths);
        let Some((snapshot, is_urgent)) = table.take_due_snapshot(self.env.now) else {
            return;
        };
        shared.svr_peers.store(Arc::new(snapshot));
        if is_urgent {
            let records = table.is_active().then(|| table.records());
            let own_records = &shared.svr_path_exchange.own_records;
            own_records.send_if_changed(records.unwrap_or_default());
            self.suspend_offload_on_failed_paths();
            self.output.out.wake_all_workers();
        }
    }

    /// Diverts the flows of recently failed paths from the fast path, so that shards see their packets and move busy
    /// sessions first.
    fn suspend_offload_on_failed_paths(&mut self) {
        let svr = &mut *self.svr;
        let failed = svr.paths.recently_failed_paths(self.env.now);
        let (failed, ends): (Vec<_>, Vec<_>) = failed.unzip();
        svr.fast_path_bypass_ends_at = ends.into_iter().min();
        if failed != svr.paths_bypassing_fast_path {
            self.output.out.set_paths_bypassing_fast_path(&failed);
            svr.paths_bypassing_fast_path = failed;
        }
    }

    /// Sends a hello on each path to `peer` now, and asks for a reply.
    pub(super) fn send_hellos_to_peer(&mut self, peer: &Name) {
        let paths = self.svr.paths.paths_to(peer.as_str());
        for position in paths.map(|(it, _)| it).collect::<Vec<_>>() {
            self.handle_path_event(position, Event::SigningKeysReady);
        }
    }

    /// Feeds `event` to the path at `position`, and performs the resulting actions.
    pub(super) fn handle_path_event(&mut self, position: usize, event: Event) -> Option<()> {
        let (env, table) = (self.env, &mut self.svr.paths);
        let (before, actions) = table.handle(position, event, env.now)?;
        let path = table.get(position)?.snapshot.clone();
        if path.state != before {
            report_path_change(&path, &before);
            if crosses_quality_limit(&env.topology.plan.policy, [&before, &path.state]) {
                table.publish_at_once(env.now);
            }
        }
        for action in actions {
            match action {
                Action::SendHello(control) => self.send_hello(position, control),
                Action::SendProbe(probe) => {
                    self.send_on_path(&path, &probe_header(probe), &[]);
                }
                Action::SendMtuProbe(probe, length) => self.send_mtu_probe(&path, probe, length),
                Action::LatencySample(latency) => {
                    path.counters.one_way_latency_histogram.add(1, latency);
                }
                Action::HellosMissed(missed) => {
                    path.counters.count_many(PathCounter::MissedHello, missed);
                }
            }
        }
        Some(())
    }

    /// Sends a hello on the path at `position`, or keeps it until the neighbour table changes.
    fn send_hello(&mut self, position: usize, control: ControlPacket) {
        let path = self.svr.paths.get(position).map(|it| &it.snapshot);
        let Some(path) = path.filter(|it| self.env.can_sign_for(&it.plan)).cloned() else {
            return;
        };
        let is_sent = self.transmit_hello(&path, control, Some(path.state.peer_endpoint));
        let waiting = &mut self.svr.paths.hellos_awaiting_neighbor;
        if is_sent {
            waiting.remove(&position);
        } else {
            waiting.insert(position, control);
        }
    }

    /// Sends a hello that tells the peer its `observed` endpoint. Returns whether it was sent.
    pub(super) fn transmit_hello(
        &mut self,
        path: &PathSnapshot,
        control: ControlPacket,
        observed: Option<Endpoint>,
    ) -> bool {
        let capabilities = Capabilities(Capabilities::SUPPORTED.0 | Capabilities::MULTIPLEXING.0);
        let header = Header {
            capabilities: Some(capabilities),
            observed_receiver_endpoint: observed,
            sender_id: Some(self.own_sender_id()),
            sender_interface: Some(path.plan.interface_name.as_str()),
            outbound_only_flag: path.is_outbound_only().then_some(()),
            since_restart_ms: self.ms_since_start_without_sessions(&path.plan.peer),
            ..Header::default()
        };
        let is_sent = self.out_of_band_route(path).is_some_and(|route| {
            self.sign_path_message(path, &wire::bfd::encode(&control), &header, &[])
                && self.send_ahead_of_traffic(&route)
        });
        path.counters
            .count_many(PathCounter::SentHello, is_sent.into());
        is_sent
    }

    fn own_sender_id(&self) -> SenderId {
        let plan = &self.env.topology.plan;
        let name = plan.svr_peers.router_name.as_str().bytes();
        let hash = name.fold(0, |sum, byte| splitmix64(sum ^ u64::from(byte)));
        let [a, b, c, d, ..] = hash.to_be_bytes();
        SenderId {
            cluster_id: u32::from_be_bytes([a, b, c, d]),
            node: plan.node.0,
            incarnation: self.env.shared.boot_id,
        }
    }

    fn ms_since_start_without_sessions(&self, peer: &Name) -> Option<u32> {
        let replicated = &self.env.shared.svr_peers_with_replicated_state;
        let since = self.svr.paths.active_since();
        let since = since.filter(|_| replicated.has_no_replicated_sessions(peer))?;
        let age = self.env.now.saturating_since(since);
        Some(u32::try_from(age.as_millis()).unwrap_or(u32::MAX))
    }

    /// Sends `probe` in an IP packet of `length` bytes. Like all packets that the router builds, it has the DF bit.
    fn send_mtu_probe(&mut self, path: &PathSnapshot, probe: PathQualityProbe, length: u16) {
        let header = probe_header(probe);
        let ip_header_len = if path.plan.local_ip.is_ipv4() {
            ipv4::HEADER_LEN
        } else {
            ipv6::HEADER_LEN
        };
        if self.sign_path_message(path, &[], &header, &[]) {
            let unpadded = ip_header_len + udp::HEADER_LEN + self.svr.payload_buffer.len();
            let padding = vec![0; usize::from(length).saturating_sub(unpadded)];
            self.send_on_path(path, &header, &padding);
        }
    }

    /// Sends signed metadata and `padding` on `path`.
    pub(super) fn send_on_path(
        &mut self,
        path: &PathSnapshot,
        header: &Header<'_>,
        padding: &[u8],
    ) {
        if let Some(route) = self.out_of_band_route(path)
            && self.sign_path_message(path, &[], header, padding)
        {
            self.send_signed_metadata(&route);
        }
    }

    /// Fills the payload buffer with a message about `path`. Returns whether it could be signed.
    fn sign_path_message(
        &mut self,
        path: &PathSnapshot,
        front: &[u8],
        header: &Header<'_>,
        padding: &[u8],
    ) -> bool {
        let svr = &mut *self.svr;
        svr.payload_buffer.clear();
        svr.payload_buffer.extend(front);
        svr.append_signed_metadata((self.env, path), (*header, &Attributes::default()), padding)
            .is_ok()
    }
}

fn probe_header(probe: PathQualityProbe) -> Header<'static> {
    Header {
        path_probe_request: Some(probe),
        ..Header::default()
    }
}

fn report_path_change(path: &PathSnapshot, before: &PathState) {
    let (peer, interface, now) = (&path.plan.peer, &path.plan.interface_name, &path.state);
    let address = now.peer_endpoint;
    // On first contact every new router looks restarted, which is not reported.
    if now.peer_lost_sessions_at != before.peer_lost_sessions_at && before.has_heard_peer {
        path.increment_counter(PathCounter::PeerRestart);
        tracing::warn!(%peer, %interface, "peer restarted and may have lost its sessions");
    }
    if now.nat_remapped_at != before.nat_remapped_at {
        tracing::info!(%peer, %interface, %address, "peer's NAT port changed");
    }
    if now.former_peer_ip != before.former_peer_ip {
        tracing::info!(%peer, %interface, %address, "peer's address changed");
    }
    if let Some(mtu) = now.probed_mtu.filter(|it| before.probed_mtu != Some(*it)) {
        tracing::info!(%peer, %interface, %address, mtu, "measured the MTU of a peer path");
    }
    if now.status == Status::Down && matches!(before.status, Status::Up | Status::HoldDown) {
        path.increment_counter(PathCounter::Flap);
    }
    if now.status != before.status {
        let status = now.status.as_str();
        tracing::info!(%peer, %interface, %address, status, "a peer path has changed");
    }
}
