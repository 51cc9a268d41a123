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
use crate::consensus::quiet::run_quiet_mode;
use crate::error::StartError;
use crate::group::probe::ApplyObserver;
use crate::group::{ControlGroup, MemoryGroup};
use crate::handle::{ControlGroupHandle, StateGroup};
use crate::peers::local::LocalState;
use crate::plan::{ClusterPlan, MemberKind};
use crate::protocol::transport::{SharedTransport, Transport};
use crate::recovery::cluster_generation::{
    ClusterGenerationStatus, ControlStatePublisher, ControlSupervisor, SupervisorInputs,
};
use crate::recovery::state_generation::StateGroupSupervisor;
use crate::replication::changes::ChangeBroadcaster;
use crate::replication::pending::PendingChanges;
use crate::replication::publisher;
use crate::server::{Server, poll_members};
use crate::store::{Journal, KvStore, StorageHealth, StoreContent};

/// A channel that delivers the store's content once a disk that was unwritable at startup has recorded this start.
pub(crate) type DeferredStoreReceiver = oneshot::Receiver<StoreContent<ControlGroup>>;

/// The transport, store and shared state from which both groups are assembled.
pub(crate) struct GroupDependencies {
    pub(crate) local: Arc<LocalState>,
    pub(crate) transport: SharedTransport,
    pub(crate) recovered_store: StoreContent<ControlGroup>,
    /// Set if the disk was unwritable at startup. The stored state is then only published, and both Raft groups start
    /// when this channel delivers.
    pub(crate) deferred_start: Option<DeferredStoreReceiver>,
    pub(crate) journal: Journal,
    pub(crate) storage: watch::Receiver<StorageHealth>,
}

/// The simulated environment of a member.
#[derive(Debug)]
pub struct SimulatedEnvironment<S> {
    /// The members, timers and limits to start with. The listeners and file paths in it are not used.
    pub plan: ClusterPlan,
    /// The incarnation that is starting: a number that rises with each start of the member.
    pub incarnation: Incarnation,
    /// The incarnation (process run) of the member that last used the store; `None` for an empty store.
    pub store_incarnation: Option<Incarnation>,
    /// Whether the store is older than the member's last incarnation, so that another node may have newer commits.
    pub store_is_behind: bool,
    /// Whether no other node could confirm at startup that the store is current.
    pub started_isolated: bool,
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
    local.store_incarnation = environment.store_incarnation;
    local.is_store_outdated = environment.store_is_behind;
    local.started_isolated = environment.started_isolated;
    #[cfg(feature = "mutants")]
    if crate::mutants::is_enabled(crate::mutants::Mutant::RestoredStoreTrusted) {
        local.store_incarnation = None;
        (local.is_store_outdated, local.started_isolated) = (false, false);
    }
    let mut recovered_store = StoreContent::read_or_initialize(&mut store, incarnation)?;
    *local.latest_cluster_generation.get_mut() = store.latest_cluster_generation();
    local.has_held_committed_data =
        environment.had_committed_data || recovered_store.was_ever_used();
    local.prepare_vote(&mut recovered_store, &mut store)?;
    local.is_store_outdated |=
        can_restore_from_peer(&plan) && store_lags_member_list(&plan, &recovered_store);
    let (journal, storage) = Journal::spawn_on_task(store, clock, subsystem);
    let parts = GroupDependencies {
        local: Arc::new(local),
        transport: environment.transport,
        recovered_store,
        deferred_start: None,
        journal,
        storage,
    };
    Ok(assemble_groups(parts, subsystem))
}

/// The capacity of the queue of force-quorum requests. Each caller waits for its reply.
const MAX_QUEUED_FORCE_QUORUM_REQUESTS: usize = 4;
/// The capacity of the queue of step-down offers from the other node, which retries a rejected one.
const MAX_QUEUED_STEP_DOWNS: usize = 4;

/// Starts both groups on the current runtime. The caller must pass incoming RPCs to the returned [`Server`].
pub(crate) fn assemble_groups(
    parts: GroupDependencies,
    subsystem: &mut Subsystem,
) -> (Cluster, Server) {
    let (local, peers) = (&parts.local, &parts.transport);
    let control = Proposer::<ControlGroup>::new(local, peers);
    let state = Proposer::<MemoryGroup>::new(local, peers);
    let max_unread = local.limits.max_unread_batches;
    let hub = Arc::new(ChangeBroadcaster::new(
        local.member.id,
        max_unread,
        local.clock,
    ));
    let (status, generation_status) = watch::channel(ClusterGenerationStatus::default());
    let (step_down_offers, offer_receiver) = mpsc::channel(MAX_QUEUED_STEP_DOWNS);
    let server = Server {
        local: Arc::clone(local),
        control: Arc::clone(&control.slot),
        state: Arc::clone(&state.slot),
        generation_status: generation_status.clone(),
        step_down_offers,
        dispatch_locks: Arc::default(),
        change_hub: Arc::clone(&hub),
        storage_health: parts.storage.clone(),
    };
    let (hello_sender, hello_replies) = watch::channel(Vec::new());
    let polling = poll_members(server.clone(), Arc::clone(peers), hello_sender);
    spawn_until_shutdown(subsystem, "hellos", polling);
    let publisher = new_state_publisher(&parts);
    let committed_state = publisher.states.subscribe();
    let supervisor = ControlSupervisor {
        control: control.clone(),
        journal: parts.journal,
        publisher,
        status,
        storage: parts.storage.clone(),
    };
    let (force_quorum_requests, force_quorum_receiver) =
        mpsc::channel(MAX_QUEUED_FORCE_QUORUM_REQUESTS);
    let channels = SupervisorInputs {
        force_quorum_requests: force_quorum_receiver,
        step_down_offers: offer_receiver,
        hello_replies,
    };
    let (recovered, deferred) = (parts.recovered_store, parts.deferred_start);
    let recorded = start_control_group(supervisor, channels, recovered, deferred, subsystem);
    let (proposals, proposal_receiver) = ProposalQueue::new();
    let proposing = serve_proposals(control.clone(), proposal_receiver, subsystem.shutdown());
    subsystem.spawn("proposals", proposing);
    let groups = (control.clone(), state, hub);
    let state = start_state_group(groups, committed_state.clone(), recorded, subsystem);
    let control = ControlGroupHandle {
        local: control.local,
        peers: control.peers,
        slot: control.slot,
        committed_state,
        proposals,
        force_quorum_requests,
        cluster_generation: generation_status,
        storage: parts.storage,
    };
    (start_monitors(control, state, subsystem), server)
}

/// Starts the tasks that control each group's idle timers and report status changes, and returns the `Cluster` handle.
fn start_monitors(
    control: ControlGroupHandle,
    state: StateGroup,
    subsystem: &mut Subsystem,
) -> Cluster {
    let cluster = Cluster {
        control,
        state,
        membership: None,
        peer_rpc: None,
    };
    let has_streams = cluster.control.peers.streaming().is_some();
    let control = run_quiet_mode(Arc::clone(&cluster.control.slot), has_streams);
    spawn_until_shutdown(subsystem, "control timers", control);
    let state = run_quiet_mode(Arc::clone(&cluster.state.slot), has_streams);
    spawn_until_shutdown(subsystem, "state timers", state);
    let status = cluster.clone().report_status_changes();
    spawn_until_shutdown(subsystem, "status", status);
    cluster
}

/// Starts the control group's supervisor. The returned receiver completes once this incarnation is recorded on disk.
fn start_control_group(
    supervisor: ControlSupervisor,
    channels: SupervisorInputs,
    recovered: StoreContent<ControlGroup>,
    deferred: Option<DeferredStoreReceiver>,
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

/// Creates the control state publisher, starting from the committed state in the store.
fn new_state_publisher(parts: &GroupDependencies) -> ControlStatePublisher {
    let known = parts.recovered_store.committed_state();
    let version = parts.recovered_store.membership_version();
    parts.local.set_cluster_version(known.cluster_version());
    parts.local.member_list.update(known.members(), version);
    ControlStatePublisher {
        states: Arc::new(watch::Sender::new(known)),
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
        Proposer<MemoryGroup>,
        Arc<ChangeBroadcaster>,
    ),
    committed: watch::Receiver<ControlState>,
    recorded: oneshot::Receiver<()>,
    subsystem: &mut Subsystem,
) -> StateGroup {
    let local = Arc::clone(&state.local);
    let pending = Arc::new(PendingChanges::new(local.limits.max_pending_changes));
    let generations = StateGroupSupervisor {
        control,
        state: state.clone(),
        committed,
        restarts_for_stalled_join: 0,
        change_hub: Arc::clone(&change_broadcaster),
        pending_changes: Arc::clone(&pending),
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
        pending: Arc::clone(&pending),
        change_hub: Arc::clone(&change_broadcaster),
    };
    spawn_until_shutdown(subsystem, "publisher", publisher.run());
    StateGroup {
        local,
        slot: Arc::clone(&state.slot),
        proposer: state,
        change_broadcaster,
        pending,
    }
}

/// Whether `plan` lists another node, from which this member's store can be restored. A witness cannot restore it.
pub(crate) fn can_restore_from_peer(plan: &ClusterPlan) -> bool {
    let mut members = plan.members.iter();
    members.any(|member| member.id != plan.local_id && member.kind == MemberKind::Node)
}

/// Whether the membership version in `node.toml` is beyond the end of the store's log.
pub(crate) fn store_lags_member_list(
    plan: &ClusterPlan,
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
