//! Supervises the generations of the state group.
//!
//! The group is in memory and cannot continue once a majority has restarted. One node then bootstraps a new generation
//! and the others join. The control group commits which generation is current, and messages for any other are rejected.
//! Members republish their old state, which is safe because changes merge by rank.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_state::{ClusterState, ControlCommand, ControlState, StateGeneration};
use runtime::watch;
use types::{Instant, NodeId};

use crate::consensus::health::Health;
use crate::consensus::instance::RaftInstance;
use crate::consensus::propose::Proposer;
use crate::consensus::voters::{QUICK_RPC_TIMEOUT, bootstrap_group, request_promotion_to_voter};
use crate::group::{ControlGroup, Group, GroupName, InMemoryStateGroup, MemberId};
use crate::network::{
    ClientFactory, WitnessSendGate, query_incarnations, send_hello_to_all_members,
};
use crate::peers::join_stall;
use crate::peers::local::OutdatedStoreOrIncarnation;
use crate::replication::changes::ChangeBroadcaster;
use crate::replication::pending::PendingChanges;
use crate::store::{Journal, LogStore, StateMachine, StateObserver};

mod due;

use due::{is_new_generation_due, mark_followers_of_unhealthy_leaders};

/// How often the state group's health is checked, except while the Raft groups are idle.
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Keeps this member in the state group's current Raft log (generation), and starts a new one if quorum stays lost.
pub(crate) struct StateGroupSupervisor {
    pub(crate) control: Proposer<ControlGroup>,
    pub(crate) state: Proposer<InMemoryStateGroup>,
    pub(crate) control_state: watch::Receiver<ControlState>,
    pub(crate) change_broadcaster: Arc<ChangeBroadcaster>,
    pub(crate) pending_changes: Arc<PendingChanges>,
    /// How often the state group was restarted because the other node's join stalled, since that node was last a voter.
    pub(crate) stalled_join_restart_count: u32,
}

/// The reason why this member ended its instance of the in-memory state group.
enum GenerationEnd {
    /// The control group committed another state generation.
    Superseded,
    /// The Raft instance failed to start or stopped, for the given reason.
    Failed(String),
}

impl StateGroupSupervisor {
    /// Keeps this member in the current state generation, until dropped or until the state group stops permanently
    /// here.
    pub(crate) async fn run(mut self) {
        // State from earlier generations that the running one may still lack.
        let mut carried = ClusterState::default();
        let mut unhealthy_since = self.now();
        loop {
            let state_generation = self.control_state.get_and_mark_seen().state_generation();
            let Some(state_generation) = state_generation else {
                let unhealthy_for = self.now() - unhealthy_since;
                self.propose_generation_if_due(None, false, unhealthy_for)
                    .await;
                self.wait_for_control_state_change().await;
                continue;
            };
            match self.run_generation(state_generation, &mut carried).await {
                GenerationEnd::Superseded => unhealthy_since = self.now(),
                GenerationEnd::Failed(_) if self.state.slot.stop_reason().is_some() => return,
                GenerationEnd::Failed(reason) => {
                    tracing::error!(%reason, "the state group stopped on this member");
                    self.state.slot.stop(reason);
                    return;
                }
            }
        }
    }

    fn set_healthy(&self, is_healthy: bool) {
        let healthy = &self.state.local.state_group_healthy;
        healthy.store(is_healthy, Ordering::Relaxed);
    }

    fn now(&self) -> Instant {
        self.state.local.clock.now()
    }

    /// Waits for a change of the committed control state, or until the next check is due. Cancel safe.
    async fn wait_for_control_state_change(&mut self) {
        // `changed` fails once the control group has stopped, which leaves only the pause.
        tokio::select! {
            biased;
            Ok(()) = self.control_state.changed() => {}
            () = self.state.local.idle_mode.sleep_between_polls(HEALTH_POLL_INTERVAL) => {}
        }
    }

    async fn run_generation(
        &mut self,
        current: StateGeneration,
        carried: &mut ClusterState,
    ) -> GenerationEnd {
        let running = match self.start_instance(current).await {
            Ok(running) => running,
            Err(reason) => return GenerationEnd::Failed(reason),
        };
        self.pending_changes
            .set_expected_resend_backlog(carried.session_count());
        self.state.slot.set_instance(Some(running.clone()));
        if self.is_bootstrap_node(current) {
            let founding = bootstrap_group(&running).await;
            let generation = current.generation;
            tracing::info!(generation, founding, "state group bootstrapped");
        }
        let mut has_republished = false;
        let mut unhealthy_since = self.now();
        let end = loop {
            if self.control_state.get_and_mark_seen().state_generation() != Some(current) {
                break GenerationEnd::Superseded;
            }
            if !running.is_voter() {
                self.join_generation(&running).await;
            } else if !has_republished {
                has_republished = true;
                self.requeue_state_missing_in_new_log(carried);
            }
            self.recover_stalled_join(current, &running).await;
            let local = &self.state.local;
            let is_healthy = self.state_group_health() == Health::Ok
                && self.leader_unaware_of_its_removal().is_none();
            // A member that is being removed may see a leader that has no quorum without it.
            let stays = local.member_list.current().may_join(local.member.id);
            let needs_no_new_generation = is_healthy && stays && running.is_voter();
            self.set_healthy(needs_no_new_generation);
            // An isolated member cannot tell whether the generation is healthy without it.
            if is_healthy || !self.is_control_group_healthy() {
                unhealthy_since = self.now();
            } else {
                let unhealthy_for = self.now() - unhealthy_since;
                self.propose_generation_if_due(Some(current), has_republished, unhealthy_for)
                    .await;
            }
            // Cancel safe: both only wait.
            tokio::select! {
                biased;
                reason = running.wait_until_stopped() => break GenerationEnd::Failed(reason),
                () = self.wait_for_control_state_change() => {}
            }
        };
        self.set_healthy(false);
        if self.state.slot.stop_reason().is_some() {
            return end;
        }
        self.record_voter_incarnations(&running);
        self.state.slot.set_instance(None);
        self.save_state_for_next_generation(&running.log, carried);
        if running.raft.shutdown().await.is_err() {
            tracing::warn!("the previous state group generation did not shut down cleanly");
        }
        end
    }

    /// On the leader, starts the next generation if the other node's join has stalled.
    async fn recover_stalled_join(
        &mut self,
        state_generation: StateGeneration,
        running: &RaftInstance<InMemoryStateGroup>,
    ) {
        let local = &self.state.local;
        let stays = |node: &NodeId| local.member_list.current().may_join(*node);
        let Some(node) = local.other_nodes().find(stays) else {
            return;
        };
        let Some(waited) = local.join_stalled_for(node, state_generation.generation) else {
            if self.stalled_join_restart_count > 0 && running.voting_incarnation(node).is_some() {
                self.stalled_join_restart_count = 0;
            }
            return;
        };
        if waited < join_stall::stall_timeout(self.stalled_join_restart_count)
            || !running.raft.is_leader()
            || !self.is_control_group_healthy()
        {
            return;
        }
        tracing::warn!(event = "join-stalled", %node, ?waited, "the node has not become a voter; restarting the state group");
        self.stalled_join_restart_count = self.stalled_join_restart_count.saturating_add(1);
        self.set_healthy(false);
        self.propose_generation(state_generation.generation + 1)
            .await;
    }

    /// Whether this process must initialize the state group's new Raft log, `state_generation`.
    fn is_bootstrap_node(&self, state_generation: StateGeneration) -> bool {
        let local = &self.state.local;
        #[cfg(feature = "mutants")]
        if crate::mutants::is_enabled(crate::mutants::Mutant::EveryNodeBootstraps) {
            return !local.is_witness();
        }
        state_generation.bootstrap_node == local.member.id
            && state_generation.incarnation == local.incarnation
    }

    /// Requests to become a voter, and returns as soon as this member is one or the generation changes. It does not
    /// wait for the reply in those cases, because a reply can take seconds, and the bootstrap node becomes a voter
    /// without one.
    async fn join_generation(&self, running: &RaftInstance<InMemoryStateGroup>) {
        let mut committed = self.control_state.clone();
        // Cancel safe: an abandoned join request may still take effect, which is harmless.
        tokio::select! {
            biased;
            () = running.wait_until_voter() => {}
            _another_generation_or_the_end = committed.wait_for(|state| {
                state.state_generation().is_none_or(|current| current.to_wire() != running.log_generation)
            }) => {}
            () = self.check_rollback_and_join(running) => {}
        }
    }

    /// Completes the rollback check, and then sends the join request. A restored store is detected by a later
    /// incarnation that other nodes remember, and joining would replace that record.
    async fn check_rollback_and_join(&self, running: &RaftInstance<InMemoryStateGroup>) {
        let local = &self.state.local;
        if local.needs_store_rollback_check() {
            let known = query_incarnations(local, &self.state.transport, QUICK_RPC_TIMEOUT).await;
            match known.last_that_voted_or_sent_sessions {
                Some(incarnation) if local.store_predates_incarnation(incarnation) => {
                    local.mark_outdated(OutdatedStoreOrIncarnation::Store);
                    local.complete_store_rollback_check();
                }
                Some(_) => local.complete_store_rollback_check(),
                None if running.raft.is_leader() => {}
                None => return,
            }
        }
        request_promotion_to_voter(&self.state, running).await;
    }

    /// Records which incarnations (process runs) were voters in the Raft log that is being replaced, because no other
    /// record of them remains. The records are used to detect a store restored from a backup.
    fn record_voter_incarnations(&self, running: &RaftInstance<InMemoryStateGroup>) {
        let local = &self.state.local;
        for voter in running.voters() {
            local.record_active_incarnation(voter.node, Some(voter.incarnation));
        }
    }

    /// Merges the state of the ending generation into `carried`, to be republished in the next one.
    fn save_state_for_next_generation(
        &self,
        log: &LogStore<InMemoryStateGroup>,
        carried: &mut ClusterState,
    ) {
        let mut known = self.change_broadcaster.applied_state().state();
        // The leader may have acknowledged entries whose commit has not reached this member.
        for command in log.commands() {
            known.apply(&command);
        }
        if carried.has_no_sessions_or_tombstones() {
            // The usual case: everything was republished, so the state can be moved instead of merged.
            *carried = known;
        } else {
            carried.merge_from(&known);
        }
    }

    async fn start_instance(
        &self,
        state_generation: StateGeneration,
    ) -> Result<RaftInstance<InMemoryStateGroup>, String> {
        let local = &self.state.local;
        let local_id = MemberId {
            node: local.member.id,
            incarnation: local.incarnation,
        };
        let clients = ClientFactory {
            local: Arc::clone(local),
            transport: self.state.transport.clone(),
            local_id,
            log_generation: state_generation.to_wire(),
            witness_send_gate: WitnessSendGate::new(None),
        };
        let observer: Arc<dyn StateObserver<InMemoryStateGroup>> = self.change_broadcaster.clone();
        let probe = local.group_observer(InMemoryStateGroup::NAME, state_generation.to_wire());
        let applied = Arc::clone(self.change_broadcaster.applied_state());
        let machine =
            StateMachine::new(None, applied, observer, Journal::Discard).with_observer(probe);
        RaftInstance::start(clients, machine, LogStore::in_memory(), false).await
    }

    /// Queues for replication the sessions and neighbours in `carried`, the state from earlier generations, that the
    /// current generation lacks.
    fn requeue_state_missing_in_new_log(&self, carried: &mut ClusterState) {
        let known = std::mem::take(carried);
        let hub = &self.change_broadcaster;
        let missing = hub.with_state(|state| known.sessions_missing_in(state).collect::<Vec<_>>());
        #[cfg(feature = "mutants")]
        let missing = drop_changes_for_mutation_test(missing, self.state.local.member.id);
        let neighbors =
            hub.with_state(|state| known.neighbors_missing_in(state).collect::<Vec<_>>());
        if !missing.is_empty() || !neighbors.is_empty() {
            self.pending_changes.record_full_session_resend();
            tracing::info!(
                changes = missing.len(),
                neighbors = neighbors.len(),
                "republishing state to the new generation"
            );
        }
        self.pending_changes.requeue(missing, neighbors);
        self.pending_changes.set_expected_resend_backlog(0);
    }

    fn state_group_health(&self) -> Health {
        let timeout = self.state.local.timing.state.election_max * 2;
        self.state.slot.health(self.now(), timeout)
    }

    /// The state group's leader, if it is removed or being removed but no longer follows the control group. Such a
    /// leader never learns of its removal, and would not leave by itself.
    fn leader_unaware_of_its_removal(&self) -> Option<NodeId> {
        let leader = self.state.slot.running_instance()?.leader()?.node;
        let local = &self.state.local;
        let stays = local.member_list.current().may_join(leader);
        let control = self.control.slot.running_instance()?;
        // A disk failure may have stopped the leader's control group.
        let follows_control = || {
            let is_member = !control.incarnations_in_membership(leader).is_empty();
            is_member && !local.has_group_stopped(leader, GroupName::Control)
        };
        (!stays && !follows_control()).then_some(leader)
    }

    /// Whether the control group, which commits state generations, has a quorum.
    fn is_control_group_healthy(&self) -> bool {
        let timing = &self.control.local.timing;
        // Leader contact older than the delay for a new generation is too old to base that decision on.
        let timeout = (timing.control.election_max * 2).min(timing.state_group_restart_delay);
        self.control.slot.health(self.now(), timeout) == Health::Ok
    }

    /// Proposes the next state generation if the current one has been unhealthy for long enough, and no reachable
    /// member reports it as healthy.
    async fn propose_generation_if_due(
        &self,
        current: Option<StateGeneration>,
        was_voter: bool,
        unhealthy_for: Duration,
    ) {
        let local = &self.state.local;
        // A short outage is an election. Before the first generation there is no reason to wait.
        if local.is_witness() || (current.is_some() && unhealthy_for < QUICK_RPC_TIMEOUT) {
            return;
        }
        let mut replies =
            send_hello_to_all_members(local, &self.state.transport, QUICK_RPC_TIMEOUT).await;
        // Ignore members in another cluster generation. Keep those in none yet, which hold no data.
        let cluster_generation = self.control.slot.running_instance();
        let cluster_generation = cluster_generation.map_or(0, |running| running.log_generation);
        replies.retain(|reply| [0, cluster_generation].contains(&reply.control_lineage));
        let removed = self.leader_unaware_of_its_removal();
        if removed.is_some()
            && !was_voter
            && unhealthy_for < 2 * local.timing.state_group_restart_delay
        {
            // The removed leader may hold the only copy of the state, and may still admit this node.
            return;
        }
        mark_followers_of_unhealthy_leaders(
            removed.into_iter().chain([local.member.id]),
            &mut replies,
        );
        // A member that is being removed may see a leader that has no quorum without it.
        let view = local.member_list.current();
        let stays = |node| u8::try_from(node).is_ok_and(|node| view.may_join(NodeId(node)));
        replies.retain(|reply| stays(reply.node));
        let generation = current.map_or(0, |current| current.generation);
        if !is_new_generation_due(local, &replies, generation, was_voter, unhealthy_for) {
            return;
        }
        self.propose_generation(generation + 1).await;
    }

    async fn propose_generation(&self, generation: u64) {
        let local = &self.state.local;
        let command = ControlCommand::StartStateGeneration {
            generation,
            bootstrap_node: local.member.id,
            incarnation: local.incarnation,
        };
        // The result shows in the committed control state.
        if let Err(error) = self.control.propose(&command).await {
            tracing::debug!(%error, "cannot start a new state group generation yet");
        }
    }
}

/// For mutation testing: removes from `missing` the session changes that the enabled mutant must not republish.
#[cfg(feature = "mutants")]
fn drop_changes_for_mutation_test(
    mut missing: Vec<types::SessionChange>,
    local_id: types::NodeId,
) -> Vec<types::SessionChange> {
    use types::SessionChange;

    use crate::mutants::{Mutant, is_enabled};
    missing.retain(|change| match change {
        SessionChange::Put(record) => {
            record.owner == local_id || !is_enabled(Mutant::PeerSessionsNotRepublished)
        }
        SessionChange::Remove { .. } => !is_enabled(Mutant::RemovalsNotRepublished),
    });
    missing
}
