//! Assembles the tasks of both groups on a given transport and store.
//!
//! ```text
//!     hellos          tracks the other members
//!     control group   supervises the cluster generations
//!     state group     supervises the state generations
//!     proposals       proposes the node's ControlCommands
//!     publisher       proposes the node's session changes in batches
//!     … timers        let each group go quiet while it is idle
//!     status          reports status changes to the node
//! ```

use std::sync::Arc;

use raft_state::{ControlState, Incarnation};
use runtime::{Clock, Subsystem, watch};
use tokio::sync::{mpsc, oneshot};

use crate::cluster::Cluster;
use crate::consensus::propose::{ProposalQueue, Proposer, serve_proposals};
use crate::consensus::quiet::control_idle_mode;
use crate::error::StartError;
use crate::group::probe::ApplyObserver;
use crate::group::{ControlGroup, InMemoryStateGroup};
use crate::handle::{ControlGroupHandle, StateGroupHandle};
use crate::peers::local::LocalState;
use crate::plan::{ClusterStartupConfig, MemberKind};
use crate::protocol::transport::{SharedTransport, Transport};
use crate::recovery::cluster_generation::{
    ClusterGenerationStatus, ControlGroupSupervisor, ControlStatePublisher, SupervisorInputs,
};
use crate::recovery::state_generation::StateGroupSupervisor;
use crate::replication::changes::ChangeBroadcaster;
use crate::replication::pending::PendingChanges;
use crate::replication::publisher;
use crate::server::{Server, poll_members};
use crate::store::{Journal, KvStore, StorageHealth, StoreContent};

/// A channel that delivers the store's content once a disk that was unwritable at startup has recorded this start.
pub(crate) type DelayedStoreContentReceiver = oneshot::Receiver<StoreContent<ControlGroup>>;

/// The transport, store and shared state from which both groups are assembled.
pub(crate) struct RaftGroupDependencies {
    pub(crate) local: Arc<LocalState>,
    pub(crate) transport: SharedTransport,
    pub(crate) recovered_store: StoreContent<ControlGroup>,
    /// Set if the disk was unwritable at startup. The stored state is then published to local subscribers, but neither
    /// Raft group starts until the store's content arrives on this channel.
    pub(crate) deferred_store_receiver: Option<DelayedStoreContentReceiver>,
    pub(crate) journal: Journal,
    pub(crate) storage_health: watch::Receiver<StorageHealth>,
}

/// The simulated environment of a member.
#[derive(Debug)]
pub struct SimulatedEnvironment<S> {
    /// The members, timers and limits to start with. The listeners and file paths in it are not used.
    pub plan: ClusterStartupConfig,
    /// The incarnation that is starting: a number that rises with each start of the member.
    pub incarnation: Incarnation,
    /// The incarnation (process run) of the member that last used the store; `None` for an empty store.
    pub last_store_incarnation: Option<Incarnation>,
    /// Whether the store is older than the member's last incarnation, so that another node may have newer commits.
    pub store_may_be_outdated: bool,
    /// Whether no other node could confirm at startup that the store is current.
    pub started_without_peer_reply: bool,
    /// Whether evidence outside the store, such as a quarantined store or a committed member list, shows that the
    /// member once had data.
    pub had_committed_data: bool,
    /// The member's clock.
    pub clock: Clock,
    /// The member's durable store.
    pub store: S,
    /// The transport to the other members.
    pub transport: Arc<dyn Transport>,
    /// An observer of the entries that the member applies.
    pub apply_observer: Option<Arc<dyn ApplyObserver>>,
}

/// Starts both Raft groups on the current runtime, in a simulated `environment`. Dropping `subsystem` and the runtime
/// simulates a crash.
pub async fn start_simulated<S: KvStore>(
    environment: SimulatedEnvironment<S>,
    subsystem: &mut Subsystem,
) -> Result<(Cluster, Server), StartError> {
    let (plan, mut store) = (environment.plan, environment.store);
    let (incarnation, clock) = (environment.incarnation, environment.clock);
    let mut local = LocalState::new(&plan, incarnation, clock)?;
    local.apply_observer = environment.apply_observer;
    local.last_incarnation_using_store = environment.last_store_incarnation;
    local.is_store_outdated = environment.store_may_be_outdated;
    local.store_unverified_at_startup = environment.started_without_peer_reply;
    #[cfg(feature = "mutants")]
    if crate::mutants::is_enabled(crate::mutants::Mutant::RestoredStoreTrusted) {
        local.last_incarnation_using_store = None;
        (local.is_store_outdated, local.store_unverified_at_startup) = (false, false);
    }
    let mut recovered_store = StoreContent::read_or_initialize(&mut store, incarnation)?;
    *local.latest_cluster_generation.get_mut() = store.latest_cluster_generation();
    local.has_ever_held_committed_data =
        environment.had_committed_data || recovered_store.was_ever_used();
    local.adjust_stored_vote_at_startup(&mut recovered_store, &mut store)?;
    local.is_store_outdated |=
        can_restore_from_peer(&plan) && is_store_behind_member_list(&plan, &recovered_store);
    let (journal, storage_health) = Journal::spawn_on_task(store, clock, subsystem);
    let parts = RaftGroupDependencies {
        local: Arc::new(local),
        transport: environment.transport,
        recovered_store,
        deferred_store_receiver: None,
        journal,
        storage_health,
    };
    Ok(start_control_and_state_groups(parts, subsystem))
}

/// The capacity of the queue of force-quorum requests. Each caller waits for its reply.
const MAX_QUEUED_FORCE_QUORUM_REQUESTS: usize = 4;
/// The capacity of the queue of step-down offers from the other node, which retries a rejected one.
const MAX_QUEUED_STEP_DOWN_OFFERS: usize = 4;

/// Starts both groups on the current runtime. The caller must pass incoming RPCs to the returned [`Server`].
pub(crate) fn start_control_and_state_groups(
    parts: RaftGroupDependencies,
    subsystem: &mut Subsystem,
) -> (Cluster, Server) {
    let (local, peers) = (&parts.local, &parts.transport);
    let control = Proposer::<ControlGroup>::new(local, peers);
    let state = Proposer::<InMemoryStateGroup>::new(local, peers);
    let max_unread = local.limits.max_queued_batches_per_consumer;
    let hub = Arc::new(ChangeBroadcaster::new(
        local.member.id,
        max_unread,
        local.clock,
    ));
    let (status, generation_status) = watch::channel(ClusterGenerationStatus::default());
    let (step_down_offers, offer_receiver) = mpsc::channel(MAX_QUEUED_STEP_DOWN_OFFERS);
    let server = Server {
        local: Arc::clone(local),
        control: Arc::clone(&control.slot),
        state: Arc::clone(&state.slot),
        generation_status: generation_status.clone(),
        step_down_offers,
        leader_message_locks: Arc::default(),
        change_broadcaster: Arc::clone(&hub),
        storage_health: parts.storage_health.clone(),
    };
    let (hello_sender, hello_replies) = watch::channel(Vec::new());
    let polling = poll_members(server.clone(), Arc::clone(peers), hello_sender);
    spawn_until_shutdown(subsystem, "hellos", polling);
    let publisher = new_state_publisher(&parts);
    let committed_state = publisher.state_sender.subscribe();
    let supervisor = ControlGroupSupervisor {
        control: control.clone(),
        journal: parts.journal,
        publisher,
        status,
        storage_health: parts.storage_health.clone(),
    };
    let (force_quorum_requests, force_quorum_receiver) =
        mpsc::channel(MAX_QUEUED_FORCE_QUORUM_REQUESTS);
    let channels = SupervisorInputs {
        force_quorum_requests: force_quorum_receiver,
        step_down_offers: offer_receiver,
        hello_replies,
    };
    let (recovered, deferred) = (parts.recovered_store, parts.deferred_store_receiver);
    let recorded = start_control_group(supervisor, channels, recovered, deferred, subsystem);
    let (proposal_queue, proposal_receiver) = ProposalQueue::new();
    let proposing = serve_proposals(control.clone(), proposal_receiver, subsystem.shutdown());
    subsystem.spawn("proposals", proposing);
    let groups = (control.clone(), state, hub);
    let state = start_state_group(groups, committed_state.clone(), recorded, subsystem);
    let control = ControlGroupHandle {
        local: control.local,
        transport: control.transport,
        slot: control.slot,
        committed_state,
        proposal_queue,
        force_quorum_requests,
        cluster_generation: generation_status,
        storage_health: parts.storage_health,
    };
    let cluster = spawn_idle_timer_and_status_tasks(control, state, subsystem);
    (cluster, server)
}

/// Starts the tasks that control each group's idle timers and report status changes, and returns the `Cluster` handle.
fn spawn_idle_timer_and_status_tasks(
    control: ControlGroupHandle,
    state: StateGroupHandle,
    subsystem: &mut Subsystem,
) -> Cluster {
    let cluster = Cluster {
        control,
        state,
        membership: None,
        peer_rpc: None,
    };
    let has_streams = cluster.control.transport.as_streaming_transport().is_some();
    let control = control_idle_mode(Arc::clone(&cluster.control.slot), has_streams);
    spawn_until_shutdown(subsystem, "control timers", control);
    let state = control_idle_mode(Arc::clone(&cluster.state.slot), has_streams);
    spawn_until_shutdown(subsystem, "state timers", state);
    let status = cluster.clone().notify_status_subscribers();
    spawn_until_shutdown(subsystem, "status", status);
    cluster
}

/// Starts the control group's supervisor. The returned receiver completes once this incarnation is recorded on disk.
fn start_control_group(
    supervisor: ControlGroupSupervisor,
    channels: SupervisorInputs,
    recovered: StoreContent<ControlGroup>,
    deferred: Option<DelayedStoreContentReceiver>,
    subsystem: &mut Subsystem,
) -> oneshot::Receiver<()> {
    let (sender, recorded) = oneshot::channel();
    let task = async move {
        let recovered = match deferred {
            Some(deferred) => deferred.await,
            None => Ok(recovered),
        };
        if let Ok(recovered) = recovered {
            let _shutting_down = sender.send(());
            supervisor.run(recovered, channels).await;
        }
    };
    spawn_until_shutdown(subsystem, "control group", task);
    recorded
}

fn new_state_publisher(parts: &RaftGroupDependencies) -> ControlStatePublisher {
    let known = parts.recovered_store.committed_state();
    let version = parts.recovered_store.membership_version();
    parts.local.record_cluster_version(&known);
    parts.local.member_list.update(known.members(), version);
    ControlStatePublisher {
        state_sender: Arc::new(watch::Sender::new(known)),
        local: Arc::clone(&parts.local),
        generation: 0,
    }
}

/// Runs `task` until shutdown. Every task spawned here can be cancelled at any await point, because the next process
/// resends whatever was not delivered.
fn spawn_until_shutdown(
    subsystem: &mut Subsystem,
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) {
    let mut shutdown = subsystem.shutdown();
    subsystem.spawn(name, async move {
        tokio::select! {
            biased;
            () = shutdown.requested() => {}
            () = task => {}
        }
    });
}

/// Starts the state group's supervisor, and the task that publishes this node's changes.
fn start_state_group(
    (control, state, change_broadcaster): (
        Proposer<ControlGroup>,
        Proposer<InMemoryStateGroup>,
        Arc<ChangeBroadcaster>,
    ),
    control_state: watch::Receiver<ControlState>,
    recorded: oneshot::Receiver<()>,
    subsystem: &mut Subsystem,
) -> StateGroupHandle {
    let local = Arc::clone(&state.local);
    let pending_changes = Arc::new(PendingChanges::new(local.limits.max_pending_changes));
    let generations = StateGroupSupervisor {
        control,
        state: state.clone(),
        control_state,
        stalled_join_restart_count: 0,
        change_broadcaster: Arc::clone(&change_broadcaster),
        pending_changes: Arc::clone(&pending_changes),
    };
    let supervising = async move {
        // The incarnation is this member's Raft ID. A later process could reuse an unrecorded one, and vote twice.
        if recorded.await.is_ok() {
            generations.run().await;
        }
    };
    spawn_until_shutdown(subsystem, "state group", supervising);
    let publisher = publisher::BatchPublisher {
        proposer: state.clone(),
        pending_changes: Arc::clone(&pending_changes),
        change_broadcaster: Arc::clone(&change_broadcaster),
    };
    spawn_until_shutdown(subsystem, "publisher", publisher.run());
    StateGroupHandle {
        local,
        slot: Arc::clone(&state.slot),
        proposer: state,
        change_broadcaster,
        pending_changes,
    }
}

/// Whether `plan` lists another node, from which this member's store can be restored. A witness cannot restore it.
pub(crate) fn can_restore_from_peer(plan: &ClusterStartupConfig) -> bool {
    let mut members = plan.members.iter();
    members.any(|member| member.id != plan.local_id && member.kind == MemberKind::Node)
}

pub(crate) fn is_store_behind_member_list(
    plan: &ClusterStartupConfig,
    recovered: &StoreContent<ControlGroup>,
) -> bool {
    let Some(cluster_generation) = recovered.cluster_generation else {
        return false;
    };
    let stored = types::MembershipVersion {
        generation: cluster_generation.generation,
        index: recovered.last_index().unwrap_or_default(),
    };
    plan.membership_version > stored
}
