//! Reports to the data plane whether its tables hold all of the cluster's sessions, and which NAT ports it may therefore
//! give out.

use std::time::Duration;

use context::identity::NodeIdentity;
use context::inputs::{InputChanged, WatchedInputs};
use context::roles::GroupRoles;
use forwarding::PortLimits;
use ha::port_keeping::{KeptPorts, PortKeeping, PortKeepingFacts, Roles};
use ha::sync_state::{PeerReachability, SessionSyncInputs, SyncStateTracker};
use raft::{Cluster, GroupStatus, Health, MemberKind};
use raft_state::port_block::preassigned_blocks;
use runtime::actor::Event;
use runtime::{Actor, Clock};
use types::{GroupId, Instant, PeerState, PerGroup, SessionSyncState};

/// The node counts as behind if a state group log entry is not applied within this time. Also the polling interval
/// while it catches up.
const MAX_LOG_APPLY_LAG: Duration = Duration::from_millis(100);
/// The interval for polling the state group's log while this node is up to date. Log progress has no notification.
const POLL_INTERVAL_WHEN_IN_SYNC: Duration = Duration::from_secs(1);

/// The actor that reports to the data plane whether this node has applied the state group's log, and so holds all
/// sessions.
pub(super) struct SessionSyncMonitor {
    pub site: NodeIdentity,
    pub clock: Clock,
    pub cluster: Cluster,
    pub roles: GroupRoles,
    pub data_plane: forwarding::Handle,
    pub inputs: WatchedInputs,
    pub progress: SessionSyncProgress,
}

#[derive(Default)]
pub(super) struct SessionSyncProgress {
    trackers: PerGroup<SyncStateTracker>,
    reported: PerGroup<Option<SessionSyncState>>,
    /// The state group's last log index at an earlier check, and the time of that check. The node counts as up to date
    /// once it has applied the entries up to this index, because under load some newer ones are always pending.
    checkpoint: Option<(u64, Instant)>,
    is_behind: bool,
    port_keeping: PortKeeping,
    poll_at: Instant,
}

impl SessionSyncProgress {
    /// Updates `is_behind`, unless the entries of the last checkpoint still have time to be applied.
    fn update_apply_lag(&mut self, applied: u64, last_log: u64, now: Instant) {
        let is_recent = |(_, at): (u64, Instant)| now - at < MAX_LOG_APPLY_LAG;
        if !self.checkpoint.is_some_and(is_recent) {
            let due = self.checkpoint.map_or(last_log, |(index, _)| index);
            self.is_behind = applied < due.min(last_log);
            self.checkpoint = Some((last_log, now));
        }
    }
}

impl Actor for SessionSyncMonitor {
    type Message = InputChanged;

    async fn receive(&mut self) -> Option<InputChanged> {
        Some(self.inputs.changed().await)
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.progress.poll_at)
    }

    async fn handle(&mut self, _: Event<InputChanged>, now: Instant) {
        let status = self.cluster.state.status();
        self.progress
            .update_apply_lag(status.applied_index, status.last_log_index, now);
        let is_current = status.health == Health::Ok && !self.progress.is_behind;
        let mut is_catching_up =
            self.progress.is_behind || status.applied_index < status.last_log_index;
        for (group, gate) in self.roles.gates().iter() {
            let facts = self.session_sync_facts(group, is_current);
            let sync_state = self.progress.trackers[group].update(facts, now);
            is_catching_up |= facts.is_active && sync_state == SessionSyncState::CatchingUp;
            if self.progress.reported[group].replace(sync_state) != Some(sync_state) {
                if gate.active_epoch().is_some() {
                    tracing::info!(%sync_state, ?group, "session sync state changed");
                }
                let replication = self.data_plane.replication();
                replication.set_sync_state(group, sync_state);
            }
        }
        self.limit_nat_ports(&status, is_current, now);
        is_catching_up |= self.progress.port_keeping.is_settling(now);
        self.progress.poll_at = match self.progress.checkpoint {
            Some((_, at)) if is_catching_up => at + MAX_LOG_APPLY_LAG,
            Some(_) | None => self.clock.next_tick(POLL_INTERVAL_WHEN_IN_SYNC),
        };
    }
}

impl SessionSyncMonitor {
    fn peer_reachability(&self) -> PeerReachability {
        match self.site.peer() {
            None => PeerReachability::NoPeer,
            Some(_) if self.roles.is_peer_reachable() => PeerReachability::Reachable,
            Some(_) => PeerReachability::Unreachable,
        }
    }

    fn limit_nat_ports(&mut self, status: &GroupStatus, is_log_applied: bool, now: Instant) {
        // Without a redundancy group, the nodes share no address.
        let peer = self
            .roles
            .first()
            .map_or(PeerReachability::NoPeer, |_| self.peer_reachability());
        let mut roles = Roles {
            peer,
            own_groups: 0,
            peer_groups: 0,
        };
        for (role, bit) in self.roles.iter().zip(0..u8::BITS) {
            let heard = role.vrrp_handle.status().peer;
            let is_peer_active = peer == PeerReachability::Reachable
                && heard.is_some_and(|it| it.state == PeerState::Active);
            roles.own_groups |= u8::from(role.is_active()) << bit;
            roles.peer_groups |= u8::from(is_peer_active) << bit;
        }
        let facts = PortKeepingFacts {
            roles,
            has_witness: status
                .members
                .iter()
                .any(|it| it.kind == MemberKind::Witness),
            has_quorum: status.health == Health::Ok,
            is_log_applied,
        };
        let limits = match self.progress.port_keeping.update(facts, now) {
            KeptPorts::All => PortLimits::NONE,
            KeptPorts::NotThePeers => PortLimits::beside_peer_with_blocks(self.blocks_of_peer()),
            KeptPorts::None => PortLimits::KEEP_NO_PORT,
        };
        self.data_plane.nat_ports().set_limits(limits);
    }

    /// The port blocks that the peer holds on any NAT address.
    fn blocks_of_peer(&self) -> Vec<u16> {
        let Some(peer) = self.site.peer() else {
            return Vec::new();
        };
        let state = self.cluster.control.state();
        let mut blocks = preassigned_blocks(peer.id, &self.site.node_ids());
        for address in state.port_blocks().keys() {
            blocks.extend(state.granted_port_blocks(peer.id, *address));
        }
        blocks
    }

    fn session_sync_facts(
        &self,
        group: GroupId,
        is_session_log_applied: bool,
    ) -> SessionSyncInputs {
        SessionSyncInputs {
            peer: self.peer_reachability(),
            is_active: self.roles.gates().for_group(group).active_epoch().is_some(),
            is_session_log_applied,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_entry_counts_as_lag_only_after_the_apply_timeout() {
        let mut progress = SessionSyncProgress::default();
        let samples = [
            (5, 5, 0),
            (5, 9, 100),
            (5, 9, 101),
            (8, 12, 200),
            (12, 20, 300),
        ];
        let is_behind = samples.map(|(applied, last_log, ms)| {
            progress.update_apply_lag(
                applied,
                last_log,
                Instant::START + Duration::from_millis(ms),
            );
            progress.is_behind
        });
        assert_eq!(is_behind, [false, false, false, true, false]);
    }
}
