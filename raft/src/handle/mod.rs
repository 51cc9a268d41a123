//! The handles through which the node uses the control group and the state group.

mod routes;
pub(crate) mod upgrade;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_state::{
    ClusterGeneration, ClusterState, ControlCommand, ControlOutcome, ControlState,
    ForcedQuorumReason, Incarnation, PackedChanges, VersionedEncoding,
};
use runtime::watch;
use tokio::sync::{mpsc, oneshot};
use types::{Epoch, Instant, MembershipVersion, NeighborRecord, NodeId, SessionId, ShardDigest};

use crate::consensus::propose::{ProposalQueue, Proposer};
use crate::consensus::slot::CurrentRaftInstance;
use crate::consensus::status;
use crate::consensus::status::GroupStatus;
use crate::error::{ChangeQueueFull, ProposeError};
use crate::group::{ControlGroup, GroupName, InMemoryStateGroup};
use crate::peers::local::LocalState;
use crate::peers::removal::RemovalNotice;
use crate::peers::roster::MemberListSnapshot;
use crate::peers::stats::RaftStats;
use crate::plan::Member;
use crate::protocol::transport::SharedTransport;
use crate::recovery::cluster_generation::{
    ClusterGenerationStatus, ForceQuorumError, ForceQuorumRequest,
};
use crate::replication::changes::{ChangeBroadcaster, ChangeStream};
use crate::replication::pending::PendingChanges;
use crate::store::StorageHealth;

/// A handle to the control group, the durable Raft group for configuration, roles and port blocks.
#[derive(Clone)]
pub struct ControlGroupHandle {
    pub(crate) local: Arc<LocalState>,
    pub(crate) transport: SharedTransport,
    pub(crate) slot: Arc<CurrentRaftInstance<ControlGroup>>,
    pub(crate) committed_state: watch::Receiver<ControlState>,
    pub(crate) proposal_queue: ProposalQueue<ControlGroup>,
    pub(crate) force_quorum_requests: mpsc::Sender<ForceQuorumRequest>,
    pub(crate) cluster_generation: watch::Receiver<ClusterGenerationStatus>,
    pub(crate) storage_health: watch::Receiver<StorageHealth>,
}

impl ControlGroupHandle {
    /// Commits `command` through the current leader, and retries for a few seconds. If the outcome is unknown,
    /// proposing the same command again is safe.
    ///
    /// Cancelling also leaves the outcome unknown.
    pub async fn propose(&self, command: ControlCommand) -> Result<ControlOutcome, ProposeError> {
        self.proposal_queue.propose(command).await
    }

    /// The trace context of the commit that created `record`, if it is recent and was traced.
    pub fn trace_context_of_commit(
        &self,
        record: &raft_state::ConfigRecord,
    ) -> Option<runtime::trace::TraceContext> {
        self.local
            .commit_traces
            .get((record.revision, record.at_unix_ms))
    }

    /// Forces quorum: starts a new cluster generation with this node as the only voter, from all its entries, committed
    /// or not. The caller must ensure that the other node is down. Fails while there is a quorum, or while the local
    /// disk is full.
    ///
    /// If the call is cancelled, quorum may still be forced.
    pub async fn force_quorum(
        &self,
        reason: ForcedQuorumReason,
        requested_by: String,
    ) -> Result<ClusterGeneration, ForceQuorumError> {
        // Forcing quorum rewrites all local data. On a full disk that write would wait for space, and could complete
        // long after the other node has returned.
        let mut bytes = self.state().encode().map_or(0, |state| state.len());
        let running = self.slot.running_instance();
        if !running.is_some_and(|running| running.is_voter_in_newest_membership()) {
            bytes += self.cluster_generation().last_discarded_log_bytes;
        }
        let bytes = u64::try_from(bytes).unwrap_or(u64::MAX);
        let storage = self.storage_health();
        if let Some(reason) = storage.write_blocked_reason_for_size(bytes, self.local.clock.now()) {
            return Err(ForceQuorumError::Stopped(reason));
        }
        let stopped = || ForceQuorumError::Stopped("this member is shutting down".to_owned());
        let (done, reply) = oneshot::channel();
        let request = ForceQuorumRequest {
            reason,
            requested_by,
            reply: done,
        };
        let sent = self.force_quorum_requests.send(request).await;
        sent.map_err(|_| stopped())?;
        let cluster_generation = reply.await.unwrap_or_else(|_| Err(stopped()))?;
        // The caller may propose immediately, so wait for the election, which takes one write.
        if let Some(running) = self.slot.running_instance() {
            let timeout = self.local.timing.propose_timeout;
            let _timed_out = tokio::time::timeout(timeout, running.wait_until_leader()).await;
        }
        Ok(cluster_generation)
    }

    /// Whether the other node has lost its store after it forced quorum and committed alone. It joins this node only
    /// after an operator forces quorum here, which abandons those commits.
    pub fn has_peer_lost_newer_commits(&self) -> bool {
        let current = self.cluster_generation.get().cluster_generation;
        current.is_some_and(|current| self.local.has_peer_lost_newer_generation(current))
    }

    /// This member's Raft statistics for the control group.
    pub fn stats(&self) -> RaftStats {
        *self.local.stats.for_group(GroupName::Control)
    }

    /// The health of this member's durable store.
    pub fn storage_health(&self) -> StorageHealth {
        self.storage_health.cloned()
    }

    /// The control group history (cluster generation) that this member follows, and its recovery from forced quorums.
    pub fn cluster_generation(&self) -> ClusterGenerationStatus {
        self.cluster_generation.cloned()
    }

    /// The member list and its membership version; empty until a list is committed. While this member replays the log,
    /// the committed state may hold an older list than this one.
    pub fn member_list(&self) -> (Vec<Member>, MembershipVersion) {
        let view = self.local.member_list.current();
        if !view.version().is_committed() {
            return (Vec::new(), MembershipVersion::default());
        }
        (view.members().to_vec(), view.version())
    }

    /// Subscribes to the member list, which comes from `node.toml` until a list is committed. It is updated before the
    /// same change appears in [`ControlGroupHandle::watch_committed_state`].
    pub fn watch_members(&self) -> watch::Receiver<MemberListSnapshot> {
        self.local.member_list.watch()
    }

    /// Sets the member addresses that the HA heartbeats report as unreachable. Connections to them are closed at once
    /// if the member has another working address.
    pub fn set_unreachable_addresses(&self, addresses: BTreeSet<IpAddr>) {
        self.local.unreachable_addresses.send_if_changed(addresses);
    }

    /// Records whether the other node's HA heartbeats arrive. Idle Raft groups slow their timers only while both nodes
    /// record `true`, and need `false` within [`crate::MAX_PEER_FAILURE_DETECTION_TIME`] of a failure. A wrong
    /// value can delay or cause an election, but cannot lose a commit.
    pub fn set_peer_alive(&self, is_alive: bool) {
        self.local.idle_mode.set_peer_alive(is_alive);
    }

    /// Subscribes to changes of health, leader, membership or member reachability in either group, and to arriving
    /// status messages. Log indexes and ages do not count as changes.
    pub fn status_changes(&self) -> watch::Receiver<()> {
        self.local.status_change_notifier.subscribe()
    }

    /// A message that says why this member has not joined the control group yet, and what an operator can do; `None`
    /// once it has joined.
    pub fn reason_not_yet_joined(&self) -> Option<String> {
        self.local.reason_not_yet_joined.lock().clone()
    }

    /// The member that recently refused its vote because its log is more up to date. This member may then lack
    /// committed entries.
    pub fn member_with_newer_log(&self) -> Option<NodeId> {
        let (node, at) = self.local.recent_vote_refusal()?;
        // A leader seen since then will replicate the missing entries.
        (!self.slot.has_leader_contact_since(at)).then_some(node)
    }

    /// Subscribes to this member's removal from the cluster. The value is `None` while it is a member.
    pub fn watch_own_removal(&self) -> watch::Receiver<Option<RemovalNotice>> {
        self.local.removal_notice.subscribe()
    }

    /// Subscribes to the latest committed control state on this member.
    pub fn watch_committed_state(&self) -> watch::Receiver<ControlState> {
        self.committed_state.clone()
    }

    /// The latest committed control state on this member.
    pub fn state(&self) -> Arc<ControlState> {
        self.committed_state.get()
    }

    /// Whether [`ControlGroupHandle::state`] is the committed state of the current cluster generation, rather than older state
    /// that this member uses until it has rejoined. Call this before reading the state.
    pub fn has_caught_up(&self) -> bool {
        let running = self.slot.running_instance();
        running.is_some_and(|running| running.has_caught_up())
    }

    /// The status of the control group.
    pub fn status(&self) -> GroupStatus {
        let timeout = leader_loss_timeout(self.local.timing.control.election_max);
        let checksum = self.committed_state.get().checksum();
        let status = status::collect_group_status(&self.slot, &self.local, timeout, checksum);
        let fault = self.storage_health.get().fault(self.local.clock.now());
        status.with_storage_fault(self.local.member.id, fault)
    }
}

/// A handle to the state group, the in-memory Raft group for sessions, neighbours and learned routes.
#[derive(Clone)]
pub struct StateGroupHandle {
    pub(crate) local: Arc<LocalState>,
    pub(crate) slot: Arc<CurrentRaftInstance<InMemoryStateGroup>>,
    pub(crate) proposer: Proposer<InMemoryStateGroup>,
    pub(crate) change_broadcaster: Arc<ChangeBroadcaster>,
    pub(crate) pending_changes: Arc<PendingChanges>,
}

impl StateGroupHandle {
    /// Queues local changes for replication, without blocking. Changes are batched, coalesced per session while they
    /// wait, and rejected when the queue is full. A rejected session is published again with its next change.
    pub fn queue_for_replication(
        &self,
        sessions: impl Into<PackedChanges>,
        neighbors: Vec<NeighborRecord>,
    ) -> Result<(), ChangeQueueFull> {
        self.pending_changes.add(&sessions.into(), neighbors)
    }

    /// The number of queued changes that wait to be proposed.
    pub fn queued_change_count(&self) -> usize {
        self.pending_changes.len()
    }

    /// The number of changes rejected since startup because the queue was full.
    pub fn refused_change_count(&self) -> u64 {
        self.pending_changes.refused_change_count()
    }

    /// How often this process has replicated its sessions again because the state group restarted with an empty log.
    pub fn full_session_resend_count(&self) -> u64 {
        self.pending_changes.full_session_resend_count()
    }

    /// The number of session changes that must be replicated again because the state group restarted with an empty log.
    pub fn changes_awaiting_resend(&self) -> usize {
        self.pending_changes.changes_awaiting_resend()
    }

    /// The maximum number of queued changes.
    pub fn queue_capacity(&self) -> usize {
        self.local.limits.max_pending_changes
    }

    /// The digest of all committed sessions. It is maintained incrementally, so the call is cheap.
    pub fn committed_sessions_digest(&self) -> ShardDigest {
        self.change_broadcaster
            .with_state(ClusterState::combined_shard_digest)
    }

    /// The state's [checksum](ClusterState::checksum) after the batch at log `index` of this generation; `None` unless
    /// that batch is among the last few thousand applied on this member.
    pub fn state_checksum_at_index(&self, index: u64) -> Option<raft_state::Checksum> {
        self.change_broadcaster.checksum_at(index)
    }

    /// The ID and rank (epoch, version) of each committed session in `shards` ([`types::SessionId::digest_shard_index`]). The state
    /// is locked for a few shards at a time, so the result is not an atomic snapshot.
    pub fn session_versions_in_shards(&self, shards: &[usize]) -> Vec<(SessionId, (Epoch, u32))> {
        /// The number of session shards that are read each time the state is locked. With a million sessions, that is
        /// tens of thousands of sessions, which take under a millisecond to read.
        const SHARDS_READ_PER_LOCK_HOLD: usize = 16;
        let mut ranks = Vec::new();
        for some in shards.chunks(SHARDS_READ_PER_LOCK_HOLD) {
            self.change_broadcaster.with_state(|state| {
                ranks.extend(state.session_versions_in_shards(some.iter().copied()));
            });
        }
        ranks
    }

    /// Sets the status message for the other node, which is sent outside Raft. Only the latest one is delivered, within
    /// a few tenths of a second. Keep it to tens of kilobytes, once a second.
    pub fn set_status_message_for_peer(&self, message: Vec<u8>) {
        self.local.status_messages.set_own_message(message.into());
    }

    /// The last status message from `node`, and its arrival time.
    pub fn last_status_message_from(&self, node: NodeId) -> Option<(Bytes, Instant)> {
        let (message, at) = self.local.status_messages.last_message_from(node)?;
        Some((message.content, at))
    }

    /// Subscribes to status changes of either Raft group; the same channel as [`ControlGroupHandle::status_changes`].
    pub fn status_changes(&self) -> watch::Receiver<()> {
        self.local.status_change_notifier.subscribe()
    }

    /// Subscribes to committed changes, in order. The first item is a snapshot of the whole state.
    pub fn subscribe_changes(&self) -> ChangeStream {
        self.change_broadcaster.subscribe()
    }

    /// A cheap copy-on-write clone of the committed state on this member.
    pub fn state(&self) -> ClusterState {
        self.change_broadcaster.applied_state().state()
    }

    /// This member's Raft statistics for the state group.
    pub fn stats(&self) -> RaftStats {
        *self.local.stats.for_group(GroupName::State)
    }

    /// The received and total bytes of a state group snapshot that is being transferred to this member.
    pub fn snapshot_bytes_received_and_total(&self) -> Option<(u64, u64)> {
        self.local
            .snapshot_buffers
            .bytes_received_and_total(GroupName::State)
    }

    /// The incarnation of this process: a number that rises with each start of the member.
    pub fn incarnation(&self) -> Incarnation {
        self.local.incarnation
    }

    /// The status of the state group.
    pub fn status(&self) -> GroupStatus {
        let timeout = leader_loss_timeout(self.local.timing.state.election_max);
        let checksum = self.change_broadcaster.applied_state().checksum();
        status::collect_group_status(&self.slot, &self.local, timeout, checksum)
    }
}

/// The time without a message after which a leader counts as lost: twice the longest election timeout.
pub(crate) fn leader_loss_timeout(election_max: Duration) -> Duration {
    election_max * 2
}
