//! One running openraft instance.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftMetrics;
use parking_lot::Mutex;
use raft_state::Incarnation;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, RwLockReadGuard};
use types::{Instant, NodeId};

use super::commit_stall::CommitStallDetector;
use super::config::raft_config;
use super::log_conflict::LogConflictTracker;
use crate::group::{
    Group, LogId, MemberId, StoredMembership, TypeConfig, Vote, voters_in_all_joint_configs,
};
use crate::network::{ClientFactory, GroupNetworkFactory, LeadershipWatcher};
use crate::peers::local::LocalState;
use crate::store::{LogStore, RaftHandle, StateMachine};

/// The error logged when the leader's log conflicts with locally committed entries; see [`LogConflictTracker`].
const LOG_CONFLICT_ERROR_TEXT: &str = "the leader's log conflicts with entries committed here: one of the stores was restored from \
 a backup. This member rejects the leader, and commits stop until an operator chooses a side. \
 Next: run 'tandem request cluster force-quorum --force' on the node with the correct data. \
 If it is refused, retry after some seconds; stop the witness if it gives that node a quorum. \
 Configurations that only the other node has are kept as candidates";

/// A handle to one running openraft instance and its log.
#[derive(Clone)]
pub(crate) struct RaftInstance<G: Group> {
    pub(crate) raft: RaftHandle<G>,
    pub(crate) log: LogStore<G>,
    pub(crate) id: MemberId,
    /// The group's generation, which tells its successive Raft logs apart, encoded as in the RPC header.
    pub(crate) log_generation: u64,
    pub(crate) proposal_gate: ProposalGate,
    /// Whether the store held a log or snapshot at startup. openraft's metrics show that only after a delay, during
    /// which the instance must not appear empty.
    pub(crate) started_with_log_or_snapshot: bool,
    pub(crate) local: Arc<LocalState>,
    pub(crate) log_conflict: Arc<Mutex<LogConflictTracker<Vote<G>>>>,
    pub(crate) commit_stall: Arc<Mutex<CommitStallDetector>>,
}

/// A lock that admits Raft proposals. Closing it blocks new proposals and waits for those in flight.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProposalGate(Arc<RwLock<()>>);

impl ProposalGate {
    /// Admits a proposal, which is in flight until the guard is dropped. Returns `None` if the gate is closed.
    pub(crate) fn try_enter(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.0.try_read().ok()
    }

    /// Closes the gate until the returned guard is dropped. Cancel safe.
    pub(crate) async fn close(self) -> OwnedRwLockWriteGuard<()> {
        self.0.write_owned().await
    }
}

impl<G: Group> RaftInstance<G> {
    /// Starts an openraft instance on `machine` and `log`, with `clients` for its outgoing RPCs.
    pub(crate) async fn start(
        client_factory: ClientFactory,
        machine: StateMachine<G>,
        log: LogStore<G>,
        started_with_log_or_snapshot: bool,
    ) -> Result<Self, String> {
        let local = Arc::clone(&client_factory.local);
        let (id, log_generation) = (client_factory.local_id, client_factory.log_generation);
        let witness_order = client_factory.witness_send_gate.clone();
        let config = raft_config(G::NAME, &local).map_err(|error| error.to_string())?;
        local.idle_mode.reset(G::NAME);
        let leadership = LeadershipWatcher::<G>::default();
        let network = GroupNetworkFactory {
            client_factory,
            leadership: leadership.clone(),
        };
        let raft =
            openraft::Raft::new(id.to_u64(), Arc::new(config), network, log.clone(), machine)
                .await
                .map_err(|error| error.to_string())?;
        leadership.observe(&raft);
        witness_order.track_voters_of(&raft, id.to_u64());
        raft.runtime_config().elect(!local.is_witness());
        Ok(Self {
            raft,
            log,
            id,
            log_generation,
            proposal_gate: ProposalGate::default(),
            started_with_log_or_snapshot,
            local,
            log_conflict: Arc::default(),
            commit_stall: Arc::default(),
        })
    }

    /// Runs `read` on openraft's latest metrics.
    pub(super) fn read_metrics<T>(&self, read: impl FnOnce(&RaftMetrics<TypeConfig<G>>) -> T) -> T {
        let metrics = self.raft.metrics();
        read(&metrics.borrow_watched())
    }

    pub(crate) fn committed_membership(&self) -> StoredMembership<G> {
        self.read_metrics(|it| it.committed_membership_config.as_ref().clone())
    }

    /// The latest Raft membership in the log, committed or not.
    pub(crate) fn newest_membership(&self) -> StoredMembership<G> {
        self.read_metrics(|it| it.membership_config.as_ref().clone())
    }

    /// All incarnations (process runs) of `node` in the latest Raft membership, committed or not.
    pub(crate) fn incarnations_in_membership(&self, node: NodeId) -> Vec<Incarnation> {
        let newest = self.newest_membership();
        let ids = newest.nodes().filter_map(|it| MemberId::from_u64(*it.0));
        let of_node = ids.filter(|id| id.node == node);
        of_node.map(|id| id.incarnation).collect()
    }

    /// The voters of the committed membership. During a membership change, only those in both configurations.
    pub(crate) fn voters(&self) -> impl Iterator<Item = MemberId> + use<G> {
        let voters = voters_in_all_joint_configs::<G>(&self.committed_membership());
        voters.into_iter().filter_map(MemberId::from_u64)
    }

    /// The incarnation (process run) of `node` that is a voter in the committed Raft membership.
    pub(crate) fn voting_incarnation(&self, node: NodeId) -> Option<Incarnation> {
        let voter = self.voters().find(|id| id.node == node);
        voter.map(|id| id.incarnation)
    }

    pub(crate) fn is_voter(&self) -> bool {
        voters_in_all_joint_configs::<G>(&self.committed_membership()).contains(&self.id.to_u64())
    }

    /// Whether this instance is a voter and has applied the log up to the committed membership entry.
    pub(crate) fn has_caught_up(&self) -> bool {
        let since = *self.committed_membership().log_id();
        let applied = self.raft.metrics().borrow_watched().last_applied;
        self.is_voter() && applied >= since
    }

    /// Whether this instance is a voter in the latest membership, committed or not. If so, it may have helped to commit
    /// entries.
    pub(crate) fn is_voter_in_newest_membership(&self) -> bool {
        let newest = self.newest_membership();
        let mut voters = newest.membership().voter_ids();
        voters.any(|id| id == self.id.to_u64())
    }

    /// Whether this instance forms a quorum without any other member.
    pub(crate) fn has_quorum_alone(&self) -> bool {
        let newest = self.newest_membership();
        let voters = newest.membership().voter_ids();
        let nodes = voters.filter_map(MemberId::from_u64).map(|id| id.node);
        let others = nodes.filter(|node| *node != self.id.node);
        self.is_voter_in_newest_membership() && self.has_quorum_without(&others.collect())
    }

    /// Whether the voters of the latest membership still form a quorum without the members in `excluded`.
    pub(crate) fn has_quorum_without(&self, excluded: &BTreeSet<NodeId>) -> bool {
        let newest = self.newest_membership();
        let mut configs = newest.membership().get_joint_config().iter();
        let is_excluded =
            |id: &u64| MemberId::from_u64(*id).is_some_and(|id| excluded.contains(&id.node));
        configs.all(|voters| {
            let left = voters.iter().filter(|id| !is_excluded(id)).count();
            left > voters.len() / 2
        })
    }

    /// Whether the group is initialized: the instance started with data, or has a membership with voters, committed or
    /// not.
    pub(crate) fn is_initialized(&self) -> bool {
        self.started_with_log_or_snapshot
            || self.read_metrics(|it| it.membership_config.voter_ids().next().is_some())
    }

    /// The current leader known to this instance, which may be the instance itself.
    pub(crate) fn leader(&self) -> Option<MemberId> {
        MemberId::from_u64(self.read_metrics(|it| it.current_leader)?)
    }

    pub(crate) fn applied_index(&self) -> Option<u64> {
        let applied = self.raft.metrics().borrow_watched().last_applied;
        applied.as_ref().map(LogId::<G>::index)
    }

    /// Purges the entries that the last snapshot covers or, if they are already purged, triggers a new snapshot.
    ///
    /// One call never does both. openraft defers the purge of entries that are being replicated, and a snapshot in
    /// between would lower its purge target, which fails an assertion.
    pub(crate) async fn compact_log(&self) {
        let to_drop = self.read_metrics(|it| it.snapshot.filter(|last| it.purged < Some(*last)));
        let trigger = self.raft.trigger();
        // Both triggers fail only if the instance has stopped, and its log is then discarded.
        let _has_ended = match to_drop {
            Some(last) => trigger.purge_log(last.index()).await,
            None => trigger.snapshot().await,
        };
    }

    /// On the leader, records in the log store the highest index that another node has persisted. Without another node
    /// it records the applied index, because a node that joins later receives all committed state.
    pub(crate) fn record_index_stored_by_peer(&self) {
        let nodes: BTreeSet<_> = self.local.other_nodes().collect();
        let shared = if nodes.is_empty() {
            self.applied_index()
        } else {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let matched = metrics.replication.iter().flatten();
            let peer_matched = matched.filter(|(id, _)| {
                MemberId::from_u64(**id).is_some_and(|member| nodes.contains(&member.node))
            });
            let shared = peer_matched.filter_map(|(_, matched)| *matched).max();
            shared.as_ref().map(LogId::<G>::index)
        };
        if let Some(index) = shared {
            self.log.mark_replicated(index);
        }
    }

    /// Whether every node's log, including the local one, ends with an entry of the current leader. No node then holds
    /// an uncommitted entry of an earlier leader.
    pub(crate) fn all_nodes_follow_leader(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let is_from_leader = |at: &LogId<G>| at.leader_id == metrics.vote.leader_id;
        if metrics.state != ServerState::Leader {
            // There are at most two nodes, so the other node is the leader.
            return metrics.current_leader.is_some()
                && self.log.last_log_id().as_ref().is_some_and(is_from_leader);
        }
        let known = metrics.replication.iter().flatten();
        let following: BTreeSet<_> = known
            .filter(|(_, matched)| matched.as_ref().is_some_and(is_from_leader))
            .filter_map(|(id, _)| MemberId::from_u64(*id))
            .map(|member| member.node)
            .collect();
        self.local.other_nodes().all(|id| following.contains(&id))
    }

    /// On the leader, the highest index up to `committed` that is on the local disk. The leader can commit entries that
    /// only the followers have synced.
    pub(crate) fn commit_index_on_local_disk(&self, committed: u64) -> Option<u64> {
        let term = self.raft.metrics().borrow_watched().current_term;
        let (synced_term, index) = self.log.synced_position();
        (self.raft.is_leader() && synced_term == term).then_some(index.min(committed))
    }

    /// Whether the leader with this `vote` is still current, that is, this instance has no higher vote.
    pub(crate) fn is_current_leader_vote(&self, vote: &Vote<G>) -> bool {
        *vote >= self.raft.metrics().borrow_watched().vote
    }

    /// Records that the leader with `vote` sent an entry that conflicts with the committed entry at `index`. Logs an
    /// error once per leader; the caller rejects the message.
    pub(crate) fn record_log_conflict(&self, vote: Vote<G>, index: u64) {
        let now = self.local.clock.now();
        if self.log_conflict.lock().record(vote, now) {
            tracing::error!(group = %G::NAME, index, "{LOG_CONFLICT_ERROR_TEXT}");
        }
    }

    /// Whether the log of the current leader persistently conflicts with locally committed entries.
    pub(crate) fn has_log_conflict(&self, local_vote: &Vote<G>, now: Instant) -> bool {
        self.log_conflict.lock().is_persistent(local_vote, now)
    }

    /// Waits until the instance stops, and returns the reason. Cancel safe.
    pub(crate) async fn wait_until_stopped(&self) -> String {
        let mut metrics = self.raft.metrics();
        loop {
            if let Some(reason) = self.fatal_error() {
                return reason;
            }
            if metrics.changed().await.is_err() {
                return "it was stopped".to_owned();
            }
        }
    }

    /// Waits until this instance is a voter in the committed membership, or stops. Cancel safe.
    pub(crate) async fn wait_until_voter(&self) {
        self.wait_until(|| self.is_voter()).await;
    }

    /// Waits until this instance is the leader, or stops. Cancel safe.
    pub(crate) async fn wait_until_leader(&self) {
        let is_leader = || self.read_metrics(|it| it.state == ServerState::Leader);
        self.wait_until(is_leader).await;
    }

    async fn wait_until(&self, is_done: impl Fn() -> bool) {
        let mut metrics = self.raft.metrics();
        while !is_done() && self.fatal_error().is_none() && metrics.changed().await.is_ok() {}
    }

    /// The error that stopped this instance; `None` while it runs.
    pub(crate) fn fatal_error(&self) -> Option<String> {
        let state = self.read_metrics(|it| it.running_state.clone());
        // Prefer the cause: openraft's own message names an internal operation that means nothing to an operator.
        let fatal = state.err()?;
        let cause = std::error::Error::source(&fatal).map(ToString::to_string);
        Some(cause.unwrap_or_else(|| fatal.to_string()))
    }
}
