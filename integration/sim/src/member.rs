//! A simulated member: a persistent disk and a sequence of processes.
//!
//! Each process is a tokio runtime with paused time, on the simulator's thread. Dropping it
//! simulates power loss; not advancing it simulates a hang.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use proto::raft::{HelloReply, HelloRequest};
use raft::test_support::{
    AppliedContent, ApplyObserver, LogLocation, Server, SimulatedEnvironment, StateView,
    release_removed_nodes_nat_ports, remove_leaving_members, start_simulated,
};
use raft::{
    Cluster, ClusterStartupConfig, ListenSockets, MemberKind, RaftTiming, ReplicationLimits,
    StartError,
};
use raft_state::{ControlState, Incarnation};
use runtime::{Clock, Subsystem};
use types::{Instant, MembershipVersion, NodeId};

use crate::clock::{Millis, START_UNIX_NS};
use crate::disk::Disk;
use crate::invariant::SessionSummary;
use crate::network::{
    EncodedRequest, Envelope, MessageBody, Outbox, ServerStreams, SimTransport, StreamFrame,
};
use crate::topology::Topology;

/// Time limit for a member's tasks to shut down.
const SHUTDOWN_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(1);

/// The longest round-trip time to the witness for which the default Raft timers are used.
pub(crate) const MAX_RTT_FOR_DEFAULT_TIMERS: Millis = Millis(20);

/// Interval at which a member completes pending member removals and frees the removed nodes' NAT port blocks.
const REMOVED_MEMBER_CLEANUP_INTERVAL: std::time::Duration = std::time::Duration::from_millis(200);

/// The cluster's name.
pub(crate) const CLUSTER_NAME: &str = "sim";
/// The step between a member's consecutive incarnation numbers. It is large because real ones are start times in
/// seconds, far above any earlier Raft term.
const INCARNATION_STEP_PER_RESTART: u32 = 1_000;

/// A summary of the hello replies that a starting member receives from the other nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HelloReplySummary {
    /// The member's newest incarnation (process run) that the cluster has committed.
    pub(crate) last_committed_incarnation: Option<Incarnation>,
    /// Whether no other member replied.
    pub(crate) no_member_replied: bool,
}

/// The settings that all members of a run share.
#[derive(Clone, Debug)]
pub(crate) struct MemberSettings {
    pub(crate) topology: Topology,
    pub(crate) timing: RaftTiming,
    pub(crate) limits: ReplicationLimits,
    /// Whether log entries are replicated on streams, as in production.
    pub(crate) replicates_over_streams: bool,
}

/// The member list and membership version, as stored in `node.toml`.
#[derive(Clone, Debug)]
pub(crate) struct MemberList {
    members: Vec<raft::Member>,
    version: MembershipVersion,
}

impl MemberList {
    /// The initial member list of a new cluster.
    pub(crate) fn initial(topology: Topology) -> Self {
        Self {
            members: topology.raft_members(),
            version: MembershipVersion::default(),
        }
    }

    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.members.iter().any(|member| member.id == id)
    }
}

/// A simulated cluster member: its disk, its member list and its process, if running.
pub(crate) struct Member {
    pub(crate) id: NodeId,
    pub(crate) kind: MemberKind,
    /// The member's stored member list, updated from the committed one for as long as that includes this member.
    pub(crate) stored_members: MemberList,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// The number of times that the member has started.
    pub(crate) start_count: u32,
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Member {} in incarnation {}", self.id, self.start_count)
    }
}

/// One incarnation of a member, from its start until it stops.
pub(crate) struct Process {
    pub(crate) cluster: Cluster,
    server: Server,
    clock: Clock,
    /// The time on the member's own clock.
    now: Millis,
    /// The simulation time at which the member was last advanced.
    advanced_at: Millis,
    /// The simulation time until which the process is stalled, if it is.
    pub(crate) stalled_until: Option<Millis>,
    server_streams: ServerStreams,
    recorder: Arc<ApplyRecorder>,
    // Drop order: tasks must be dropped before the resources that they use.
    runtime: tokio::runtime::Runtime,
    subsystem: Subsystem,
}

/// An entry or snapshot that a member applied, with its position and the resulting state.
#[derive(Debug)]
pub(crate) struct AppliedRecord {
    pub(crate) position: LogLocation,
    pub(crate) content: AppliedContent,
    pub(crate) state: RaftGroupState,
}

/// The state of a Raft group after it applied an entry or snapshot.
#[derive(Debug)]
pub(crate) enum RaftGroupState {
    Control(Box<ControlState>),
    Sessions(SessionSummary),
}

#[derive(Debug, Default)]
struct ApplyRecorder(Mutex<Vec<AppliedRecord>>);

impl ApplyObserver for ApplyRecorder {
    fn on_applied(&self, position: LogLocation, content: AppliedContent, state: StateView<'_>) {
        let state = match state {
            StateView::Control(state) => RaftGroupState::Control(Box::new(state.clone())),
            StateView::State(state) => RaftGroupState::Sessions(state.into()),
        };
        self.0.lock().push(AppliedRecord {
            position,
            content,
            state,
        });
    }
}

impl Member {
    pub(crate) const fn new(
        id: NodeId,
        kind: MemberKind,
        disk: Disk,
        stored_members: MemberList,
    ) -> Self {
        Self {
            id,
            kind,
            stored_members,
            disk,
            process: None,
            start_count: 0,
        }
    }

    /// Starts a new process of the member from the contents of its disk.
    pub(crate) fn start(
        &mut self,
        settings: &MemberSettings,
        replies: HelloReplySummary,
        now: Millis,
        outbox: &Arc<Mutex<Outbox>>,
    ) -> Result<(), BootError> {
        self.start_count += 1;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .map_err(BootError::Runtime)?;
        let recorder = Arc::<ApplyRecorder>::default();
        let incarnation = Incarnation(self.start_count * INCARNATION_STEP_PER_RESTART);
        // In a two-member cluster, the peer has every entry that an outdated store lacks, except those that one member
        // committed alone.
        let accept_outdated = self.stored_members.members.len() <= 2;
        let (disk, committed) = (&self.disk, replies.last_committed_incarnation);
        let last_store_incarnation =
            disk.open_and_get_last_incarnation(incarnation, committed, accept_outdated);
        let clock = {
            let _inside = runtime.enter();
            Clock::start_at_fixed_unix_time(self.wall_clock_ns(now))
        };
        let environment = SimulatedEnvironment {
            plan: self.cluster_plan(settings),
            incarnation,
            last_store_incarnation,
            store_may_be_outdated: last_store_incarnation.is_some()
                && last_store_incarnation < committed,
            started_without_peer_reply: replies.no_member_replied,
            had_committed_data: self.disk.has_rejected_outdated_store()
                || self.stored_members.version.is_committed(),
            clock,
            store: self.disk.clone(),
            transport: Arc::new(SimTransport {
                local_id: self.id,
                outbox: Arc::clone(outbox),
                replicates_over_streams: settings.replicates_over_streams,
            }),
            apply_observer: Some(Arc::<ApplyRecorder>::clone(&recorder) as Arc<dyn ApplyObserver>),
        };
        let mut subsystem = Subsystem::default();
        let (cluster, server) = runtime.block_on(start_simulated(environment, &mut subsystem))?;
        self.process = Some(Process {
            cluster,
            server,
            clock,
            now: Millis(0),
            advanced_at: now,
            stalled_until: None,
            server_streams: ServerStreams::default(),
            recorder,
            runtime,
            subsystem,
        });
        if let (Some(process), Topology::MemberReplacement) = (&self.process, settings.topology) {
            let cluster = process.cluster.clone();
            process.spawn(async move {
                loop {
                    tokio::time::sleep(REMOVED_MEMBER_CLEANUP_INTERVAL).await;
                    remove_leaving_members(&cluster.control, &cluster.state).await;
                    release_removed_nodes_nat_ports(&cluster.control).await;
                }
            });
        }
        Ok(())
    }

    /// The member's wall clock in Unix nanoseconds. It is off by up to half an hour in each incarnation, so it can go
    /// backwards across restarts.
    fn wall_clock_ns(&self, now: Millis) -> u64 {
        const TEN_MINUTES_NS: u64 = 600 * 1_000_000_000;
        let wrong = (u64::from(self.id.0) + u64::from(self.start_count) * 3) % 7;
        START_UNIX_NS + now.0 * 1_000_000 + wrong * TEN_MINUTES_NS - 3 * TEN_MINUTES_NS
    }

    fn cluster_plan(&self, settings: &MemberSettings) -> ClusterStartupConfig {
        ClusterStartupConfig {
            cluster_id: CLUSTER_NAME.to_owned(),
            local_id: self.id,
            members: self.stored_members.members.clone(),
            membership_version: self.stored_members.version,
            listen: ListenSockets::Addresses(Vec::new()),
            data_dir: "(simulated)".into(),
            store: raft::StoreKind::default(),
            tls: None,
            timing: settings.timing,
            limits: settings.limits,
        }
    }

    /// Updates the stored member list from the committed one, as a real node does in `node.toml`.
    pub(crate) fn update_member_list(&mut self) {
        let Some(process) = &self.process else {
            return;
        };
        let (members, version) = process.with_cluster(|cluster| cluster.control.member_list());
        let list = MemberList { members, version };
        if list.contains(self.id) {
            self.stored_members = list;
        }
    }

    /// Drops the process without a shutdown. Returns the number of writes that the disk lost.
    pub(crate) fn crash_and_count_lost_writes(&mut self) -> usize {
        self.process = None;
        self.disk.crash_and_count_lost_writes()
    }

    /// Shuts the process down cleanly. Returns the number of unsynced writes that the disk lost.
    pub(crate) fn stop_and_count_lost_writes(&mut self) -> usize {
        if let Some(process) = self.process.take() {
            let Process {
                runtime, subsystem, ..
            } = process;
            // The member's paused clock advances automatically until all tasks have ended.
            runtime.block_on(subsystem.stop(SHUTDOWN_TIMEOUT));
        }
        self.disk.crash_and_count_lost_writes()
    }

    /// The member's process, if it is running and not stalled.
    pub(crate) fn running_process(&mut self) -> Option<&mut Process> {
        let process = self.process.as_mut();
        process.filter(|process| process.stalled_until.is_none())
    }
}

impl Process {
    /// Runs the member's tasks for `step` of simulated time.
    pub(crate) fn run(&mut self, step: Millis, now: Millis) {
        self.advanced_at = now;
        self.now += step;
        let target = Instant::START + self.now.duration();
        self.runtime.block_on(self.clock.wait_until(Some(target)));
    }

    /// Advances the member's clock at once, so that all timers in between fire together.
    pub(crate) fn jump_clock(&mut self, by: Millis) {
        self.now += by;
        self.runtime.block_on(tokio::time::advance(by.duration()));
    }

    /// Delivers a request to the member. The reply is queued in `outbox` in the given envelope.
    pub(crate) fn deliver_request(
        &self,
        request: EncodedRequest,
        mut envelope: Envelope,
        outbox: &Arc<Mutex<Outbox>>,
    ) {
        let (server, outbox) = (self.server.clone(), Arc::clone(outbox));
        self.spawn(async move {
            envelope.body = MessageBody::Reply(request.dispatch(&server).await);
            outbox.lock().messages.push(envelope);
        });
    }

    /// Delivers a stream frame to the member. Replies are queued in `outbox` in the given envelope.
    pub(crate) fn deliver_stream_frame(
        &mut self,
        part: StreamFrame,
        envelope: Envelope,
        outbox: &Arc<Mutex<Outbox>>,
    ) {
        let task = self
            .server_streams
            .handle_frame(part, envelope, &self.server, outbox);
        if let Some(task) = task {
            self.spawn(task);
        }
    }

    /// The member's reply to a hello request.
    pub(crate) fn reply_to_hello(&self, request: &HelloRequest) -> Option<HelloReply> {
        let _inside = self.runtime.enter();
        self.server.handle_hello(request).ok()
    }

    /// Resumes the member after a stall, and advances its clock by the time missed.
    pub(crate) fn resume_after_stall(&mut self, now: Millis) {
        if self.stalled_until.take().is_some() {
            let missed = now - self.advanced_at;
            self.jump_clock(missed);
            self.advanced_at = now;
        }
    }

    /// Spawns a task that ends at the latest with this process.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // The task is detached; callers observe its effects instead of joining it.
        drop(self.runtime.spawn(task));
    }

    /// Calls a closure on the member's cluster handles within its runtime, so that it sees the member's clock.
    pub(crate) fn with_cluster<T>(&self, look: impl FnOnce(&Cluster) -> T) -> T {
        let _inside = self.runtime.enter();
        look(&self.cluster)
    }

    /// Returns and clears the records of the entries and snapshots that the member applied since the last call.
    pub(crate) fn take_applied_records(&self) -> Vec<AppliedRecord> {
        std::mem::take(&mut self.recorder.0.lock())
    }
}

/// The reason why a member did not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootError {
    #[error("no runtime")]
    Runtime(#[source] std::io::Error),
    #[error(transparent)]
    Start(#[from] StartError),
}

/// The default Raft timers, with the proposal timeout `propose`, adjusted for a witness at round-trip time `rtt`.
pub(crate) fn raft_timing(propose: Millis, rtt: Millis) -> RaftTiming {
    let timing = RaftTiming {
        propose_timeout: propose.duration(),
        ..RaftTiming::default()
    };
    // Beyond three quarters of the state group's heartbeat interval, openraft times heartbeats out before their replies
    // arrive, so longer round trips must be configured.
    if rtt <= MAX_RTT_FOR_DEFAULT_TIMERS {
        timing
    } else {
        timing.with_rtt(rtt.duration())
    }
}

/// Raft limits with a short log, so that a restarted member catches up from a snapshot about as often as from log
/// entries. `batch` is the maximum number of session changes per batch; a small value makes batches fill up, as on a
/// busy router.
pub(crate) fn raft_limits(
    log_entries_between_snapshots: u64,
    batch: Option<usize>,
) -> ReplicationLimits {
    let usual = ReplicationLimits::default();
    ReplicationLimits {
        log_entries_between_snapshots,
        control_entries_between_snapshots: log_entries_between_snapshots,
        max_changes_per_batch: batch.unwrap_or(usual.max_changes_per_batch),
        ..usual
    }
}
