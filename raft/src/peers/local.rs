//! State about this member and its peers that all tasks share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use proto::raft::HelloReply;
use raft_state::{ClusterGeneration, Incarnation};
use runtime::{Clock, watch};
use types::{ClusterVersion, Instant, NodeId};

use super::acknowledged::LastAckTimes;
use super::peer_status::{GroupRunState, PeerStatus};
use super::quiet::IdleModeTracker;
use super::rejection::RpcRejectionHistory;
use super::removal::RemovalNotice;
use super::roster::SharedMemberList;
use super::rpc_handler::RpcHandler;
use super::stats::StatsByGroup;
use super::status_message::{StatusMessage, StatusMessages};
use super::traces::CommitTraces;
use crate::error::StartError;
use crate::group::GroupName;
use crate::group::probe::{ApplyObserver, GroupApplyObserver};
use crate::plan::{ClusterStartupConfig, Member, MemberKind, RaftTiming, ReplicationLimits};
use crate::protocol::snapshot_buffer::SnapshotBuffers;
use crate::protocol::version::SOFTWARE_VERSION;
use crate::store::SuspectedRollback;

mod generations;
mod rollback;
mod version;

pub(crate) use generations::LastGenerationWithData;
pub(crate) use rollback::OutdatedStoreOrIncarnation;

/// A member is considered unreachable after this long without a message.
const MEMBER_UNREACHABLE_AFTER: Duration = Duration::from_secs(2);

/// How long a refused vote is remembered. A candidate retries within this time, even with slow election timers.
const FORGET_VOTE_REFUSAL_AFTER: Duration = Duration::from_secs(10);

/// This member's identity and settings, and its knowledge of the other members. All Raft tasks share it.
#[derive(Debug)]
pub(crate) struct LocalState {
    pub(crate) cluster_id: String,
    pub(crate) member: Member,
    pub(crate) incarnation: Incarnation,
    pub(crate) member_list: SharedMemberList,
    cluster_version: AtomicU32,
    /// Whether this process has seen a configuration that was committed below the oldest supported cluster version.
    has_old_log: AtomicBool,
    pub(crate) timing: RaftTiming,
    pub(crate) limits: ReplicationLimits,
    pub(crate) clock: Clock,
    started_at: Instant,
    /// The observer of applied entries; set only in simulations.
    pub(crate) apply_observer: Option<Arc<dyn ApplyObserver>>,
    /// The time of the last message from each member, indexed by node ID, in nanoseconds of the node's clock; 0 for
    /// never.
    last_seen: Box<[AtomicU64; 256]>,
    /// The smoothed round-trip time of hello requests to each member, indexed by node ID, in nanoseconds.
    smoothed_rtt: Box<[AtomicU64; 256]>,
    peer_status: Mutex<BTreeMap<NodeId, PeerStatus>>,
    /// For each member, the incarnation (process run) that last asked this member to join the control group.
    join_requests: Mutex<BTreeMap<NodeId, Incarnation>>,
    /// For each other member, the newest incarnation that has voted or published sessions while this process ran.
    last_active_incarnations: Mutex<BTreeMap<NodeId, Incarnation>>,
    rejections: Mutex<RpcRejectionHistory>,
    pub(crate) status_messages: StatusMessages,
    /// Signals a change of either group's status, or a new status message.
    pub(crate) status_change_notifier: watch::Sender<()>,
    pub(crate) idle_mode: IdleModeTracker,
    pub(crate) rpc_handler: RpcHandler,
    /// The incarnation (process run) of this member that last used the local store; `None` for a new store.
    pub(crate) last_incarnation_using_store: Option<Incarnation>,
    /// Set if the store may have been restored from a backup, and no node could be reached to verify it at this start
    /// or earlier ones.
    pub(crate) suspected_store_rollback: Option<SuspectedRollback>,
    /// Whether the store is known to be older than this member's last incarnation or member list, so that another node
    /// may have newer commits.
    pub(crate) is_store_outdated: bool,
    /// Whether no other node could confirm at startup that the store is current.
    pub(crate) store_unverified_at_startup: bool,
    /// The latest cluster generation for which this member has held data. It comes from a marker file that outlives the
    /// store.
    pub(crate) latest_cluster_generation: Mutex<Option<ClusterGeneration>>,
    cluster_generation: AtomicU64,
    /// The cluster generations (successive control group logs) that this process has left, discarding their entries.
    left_generations: Mutex<BTreeSet<ClusterGeneration>>,
    /// The member that last refused a control group vote because its log is newer, and the time of the refusal.
    vote_refused_by: Mutex<Option<(NodeId, Instant)>>,
    /// Whether this member has ever held committed data. If so, it never bootstraps a cluster, even with an empty
    /// store.
    pub(crate) has_ever_held_committed_data: bool,
    outdated: watch::Sender<Option<OutdatedStoreOrIncarnation>>,
    /// Whether the check for a store restored from a backup, which needs the other node's reply, is complete.
    rollback_checked: watch::Sender<bool>,
    /// Set once this member has been removed from the cluster.
    pub(crate) removal_notice: watch::Sender<Option<RemovalNotice>>,
    /// The addresses of other members that the HA heartbeats report as unreachable.
    pub(crate) unreachable_addresses: watch::Sender<BTreeSet<IpAddr>>,
    /// A message for operators that says why this member has not joined the control group yet.
    pub(crate) reason_not_yet_joined: Mutex<Option<String>>,
    /// Whether the state group has a quorum and this member is a voter, so that no new state generation is needed.
    pub(crate) state_group_healthy: AtomicBool,
    pub(crate) last_ack_times: LastAckTimes,
    pub(crate) snapshot_buffers: SnapshotBuffers,
    pub(crate) stats: StatsByGroup,
    pub(crate) commit_traces: CommitTraces,
}

impl LocalState {
    pub(crate) fn new(
        plan: &ClusterStartupConfig,
        incarnation: Incarnation,
        clock: Clock,
    ) -> Result<Self, StartError> {
        #[cfg(feature = "mutants")]
        let incarnation = if crate::mutants::is_enabled(crate::mutants::Mutant::OldMemberId) {
            Incarnation(1)
        } else {
            incarnation
        };
        let mut members = plan.members.clone();
        members.sort_by_key(|member| member.id);
        let mut pairs = members.iter().zip(members.iter().skip(1));
        if let Some((twice, _)) = pairs.find(|(first, second)| first.id == second.id) {
            return Err(StartError::DuplicateMember(twice.id));
        }
        let local = members.iter().find(|member| member.id == plan.local_id);
        let member = local.ok_or(StartError::NotAMember(plan.local_id))?.clone();
        Ok(Self {
            cluster_id: plan.cluster_id.clone(),
            member,
            incarnation,
            last_seen: Box::new(std::array::from_fn(|_| AtomicU64::new(0))),
            smoothed_rtt: Box::new(std::array::from_fn(|_| AtomicU64::new(0))),
            peer_status: Mutex::default(),
            join_requests: Mutex::default(),
            last_active_incarnations: Mutex::default(),
            rejections: Mutex::default(),
            status_messages: StatusMessages::default(),
            status_change_notifier: watch::Sender::default(),
            idle_mode: IdleModeTracker::new(clock),
            rpc_handler: RpcHandler::default(),
            state_group_healthy: AtomicBool::new(false),
            last_incarnation_using_store: None,
            suspected_store_rollback: None,
            is_store_outdated: false,
            store_unverified_at_startup: false,
            latest_cluster_generation: Mutex::default(),
            cluster_generation: AtomicU64::new(0),
            left_generations: Mutex::default(),
            vote_refused_by: Mutex::default(),
            has_ever_held_committed_data: false,
            outdated: watch::Sender::new(None),
            rollback_checked: watch::Sender::new(false),
            removal_notice: watch::Sender::new(None),
            unreachable_addresses: watch::Sender::default(),
            reason_not_yet_joined: Mutex::default(),
            last_ack_times: LastAckTimes::default(),
            snapshot_buffers: SnapshotBuffers::default(),
            stats: StatsByGroup::default(),
            commit_traces: CommitTraces::default(),
            member_list: SharedMemberList::new(members, plan.membership_version),
            cluster_version: AtomicU32::new(ClusterVersion::default().0),
            has_old_log: AtomicBool::new(false),
            timing: plan.timing,
            limits: plan.limits,
            clock,
            started_at: clock.now(),
            apply_observer: None,
        })
    }

    /// The simulator's observer of the entries that `group` applies in `generation`; `None` outside simulations.
    pub(crate) fn group_observer(
        &self,
        group: GroupName,
        generation: u64,
    ) -> Option<GroupApplyObserver> {
        let observer = Arc::clone(self.apply_observer.as_ref()?);
        Some(GroupApplyObserver {
            observer,
            group,
            generation,
        })
    }

    pub(crate) fn is_witness(&self) -> bool {
        self.member.kind == MemberKind::Witness
    }

    /// Whether this member permits quiet mode, with one Raft heartbeat a second. A node needs a working failure
    /// detector for that; a witness starts no elections and always permits it.
    pub(crate) fn allows_idle_mode(&self) -> bool {
        self.is_witness() || self.idle_mode.is_peer_stably_alive()
    }

    /// Stores a status message that has just arrived from `node`, unless it is empty or already known.
    pub(crate) fn record_status_message(&self, node: NodeId, message: StatusMessage) {
        if ![0, self.status_messages.last_sequence_from(node)].contains(&message.sequence) {
            self.status_messages
                .record_received(node, message, self.clock.now());
            self.status_change_notifier.send(());
        }
    }

    /// The IDs of all other members, in ascending order.
    pub(crate) fn other_members(&self) -> impl Iterator<Item = NodeId> + use<> {
        let view = self.member_list.current();
        let ids = view.members().iter().map(|member| member.id);
        let others: Vec<_> = ids.filter(|id| *id != self.member.id).collect();
        others.into_iter()
    }

    /// The IDs of the other members that are nodes, not witnesses.
    pub(crate) fn other_nodes(&self) -> impl Iterator<Item = NodeId> {
        let others = self.other_members();
        others.filter(|other| self.kind_of(*other) == MemberKind::Node)
    }

    /// The kind of the member `node`. An unknown ID counts as a witness, which has the fewest rights.
    pub(crate) fn kind_of(&self, node: NodeId) -> MemberKind {
        self.member_list.current().kind_of(node)
    }

    pub(crate) fn name_of(&self, node: NodeId) -> String {
        let view = self.member_list.current();
        let known = view.get(node).map(|member| member.name.to_string());
        known.unwrap_or_else(|| format!("member {node}"))
    }

    /// The member that may bootstrap the control group: the node with the lowest ID.
    pub(crate) fn bootstrap_node(&self) -> Option<NodeId> {
        self.member_list.current().bootstrap_node()
    }

    pub(crate) fn mark_seen(&self, node: NodeId) {
        if let Some(at) = self.last_seen.get(usize::from(node.0)) {
            at.store(self.clock.now().as_nanos().max(1), Ordering::Relaxed);
        }
    }

    /// The time since the last message from `node`; `None` if there was none.
    pub(crate) fn last_seen_ago(&self, node: NodeId) -> Option<Duration> {
        let at = self.last_seen.get(usize::from(node.0))?;
        match at.load(Ordering::Relaxed) {
            0 => None,
            at => Some(self.clock.now() - Instant::from_nanos(at)),
        }
    }

    /// The time since `follower` (Raft group, Raft node ID) last acknowledged an append request.
    pub(crate) fn time_since_ack(&self, follower: (GroupName, u64)) -> Option<Duration> {
        let at = self.last_ack_times.last_ack(follower)?;
        Some(self.clock.now().saturating_since(at))
    }

    /// Whether a message from the other member `node` arrived within `MEMBER_UNREACHABLE_AFTER`.
    pub(crate) fn is_reachable(&self, node: NodeId) -> bool {
        self.last_seen_ago(node)
            .is_some_and(|ago| ago < MEMBER_UNREACHABLE_AFTER)
    }

    /// Whether no other node is reachable, so that the state group's commits reach no standby. Always `false` just
    /// after startup.
    pub(crate) fn is_only_reachable_node(&self) -> bool {
        self.clock.now() - self.started_at >= MEMBER_UNREACHABLE_AFTER
            && !self.other_nodes().any(|node| self.is_reachable(node))
    }

    /// Adds a round-trip time sample for `node`. A lower sample replaces the estimate; a higher one raises it
    /// gradually.
    pub(crate) fn record_rtt(&self, node: NodeId, time: Duration) {
        if let Some(smoothed) = self.smoothed_rtt.get(usize::from(node.0)) {
            let time = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
            let before = smoothed.load(Ordering::Relaxed);
            let now = match before {
                0 => time,
                before if time < before => time,
                before => before + (time - before) / 8,
            };
            smoothed.store(now, Ordering::Relaxed);
        }
    }

    /// The smoothed round-trip time to `node`, if it exceeds the Raft heartbeat interval. Its votes then arrive too
    /// late for an election.
    pub(crate) fn rtt_too_long_for_elections(&self, node: NodeId) -> Option<Duration> {
        let smoothed = self.smoothed_rtt.get(usize::from(node.0))?;
        let smoothed = Duration::from_nanos(smoothed.load(Ordering::Relaxed));
        let (control, state) = (self.timing.control, self.timing.state);
        (smoothed > control.heartbeat_interval.min(state.heartbeat_interval)).then_some(smoothed)
    }

    /// Records that `node` refused its vote because its log is newer than this member's.
    pub(crate) fn record_vote_refusal(&self, node: NodeId) {
        *self.vote_refused_by.lock() = Some((node, self.clock.now()));
    }

    /// The member that refused its vote because of a newer log within `FORGET_VOTE_REFUSAL_AFTER`, and the time of the refusal.
    pub(crate) fn recent_vote_refusal(&self) -> Option<(NodeId, Instant)> {
        let refusal = *self.vote_refused_by.lock();
        refusal.filter(|(_, at)| self.clock.now() - *at < FORGET_VOTE_REFUSAL_AFTER)
    }

    /// Records that `node` and this member reject each other for `reason`, and logs it once if it persists.
    pub(crate) fn record_rpc_rejection(&self, node: NodeId, reason: &str) {
        let now = self.clock.now();
        if self.rejections.lock().record(node, reason, now) {
            tracing::error!(%node, reason, "communication with a member is rejected");
        }
    }

    /// The reason why `node` and this member currently reject each other, if they do.
    pub(crate) fn rpc_rejection_reason_of(&self, node: NodeId) -> Option<String> {
        let rejections = self.rejections.lock();
        Some(rejections.current_reason(node, self.clock.now())?.into())
    }

    /// Records that this member was removed from the cluster. Removal is permanent, so only the first report is kept.
    pub(crate) fn record_own_removal(&self, removal: RemovalNotice) {
        self.removal_notice.send_if_modified(|known| {
            let is_first = known.is_none();
            known.get_or_insert(removal);
            is_first
        });
    }

    pub(crate) fn record_join_request(&self, node: NodeId, incarnation: Incarnation) {
        self.join_requests.lock().insert(node, incarnation);
    }

    pub(crate) fn last_join_request_was_from(
        &self,
        node: NodeId,
        incarnation: Incarnation,
    ) -> bool {
        self.join_requests.lock().get(&node) == Some(&incarnation)
    }

    pub(crate) fn record_peer_status(&self, node: NodeId, reply: &HelloReply) {
        let mut known = self.peer_status.lock();
        let now = (self.clock.now(), self.clock.unix_millis() / 1_000);
        let reported = PeerStatus::new(reply, known.get(&node), now);
        known.insert(node, reported);
    }

    /// Whether `node` runs a later incarnation (process run) in `group` than the voting one, `voter`. The node then
    /// cannot vote until the later incarnation is promoted to voter.
    pub(crate) fn is_superseded(&self, node: NodeId, group: GroupName, voter: Incarnation) -> bool {
        matches!(self.group_run_state(node, group), Some(GroupRunState::Running(incarnation)) if incarnation > voter)
    }

    /// Whether `node` reports that `group` has stopped on it.
    pub(crate) fn has_group_stopped(&self, node: NodeId, group: GroupName) -> bool {
        let part = self.group_run_state(node, group);
        part.is_some_and(|part| part.has_stopped(self.clock.now()))
    }

    /// The difference between the wall clock of `node` and the local one at its last hello reply, accurate to about two
    /// seconds.
    pub(crate) fn clock_skew_of(&self, node: NodeId) -> Duration {
        let status = self.peer_status.lock();
        status.get(&node).map_or(Duration::ZERO, |it| it.clock_skew)
    }

    /// Fails if a reachable member's wall clock differs from the local one by more than an hour. A certificate or token
    /// dated by a wrong clock becomes invalid when the clock is corrected.
    pub(crate) fn check_member_clock_skew(&self) -> Result<(), String> {
        let status = self.peer_status.lock();
        let mut others = status.iter().filter(|(node, _)| self.is_reachable(**node));
        let Some((other, _)) = others.find(|(_, status)| status.has_excessive_clock_skew()) else {
            return Ok(());
        };
        Err(format!(
            "the clocks of {} and {} are more than an hour apart, which would make the \
             certificate invalid: correct the clock and retry",
            self.member.name,
            self.name_of(*other)
        ))
    }

    /// The fault that `node` last reported; `None` while it is unreachable, because the report may be stale.
    pub(crate) fn fault_reported_by(&self, node: NodeId) -> Option<String> {
        if !self.is_reachable(node) {
            return None;
        }
        let status = self.peer_status.lock();
        status
            .get(&node)
            .and_then(|status| status.reported_fault.clone())
    }

    /// How long `node` has been in `generation` of the state group without becoming a voter or receiving snapshot data.
    pub(crate) fn join_stalled_for(&self, node: NodeId, generation: u64) -> Option<Duration> {
        let joining = self.peer_status.lock().get(&node)?.join_progress?;
        joining.stalled_for(generation, self.clock.now())
    }

    fn group_run_state(&self, node: NodeId, group: GroupName) -> Option<GroupRunState> {
        let status = self.peer_status.lock();
        status
            .get(&node)
            .map(|status| status.group_run_state(group))
    }

    /// The software version that `node` reported, or that of this build if `node` is the local member.
    pub(crate) fn software_version_of(&self, node: NodeId) -> Option<String> {
        if node == self.member.id {
            return Some(SOFTWARE_VERSION.to_owned());
        }
        let status = self.peer_status.lock();
        status
            .get(&node)
            .map(|status| status.software_version.clone())
    }
}

#[cfg(test)]
pub(crate) mod tests;
