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
use runtime::{Clock, Shutdown, Subsystem, watch};
use tokio::sync::{mpsc, oneshot};

use crate::cluster::Cluster;
use crate::consensus::propose::{ProposalQueue, Proposer, serve_proposals};
use crate::consensus::quiet::control_timers;
use crate::error::StartError;
use crate::group::probe::Probe;
use crate::group::{ControlGroup, MemoryGroup};
use crate::handle::{Control, StateGroup};
use crate::peers::local::LocalState;
use crate::plan::{ClusterPlan, MemberKind};
use crate::protocol::transport::{Peers, Transport};
use crate::recovery::cluster_generation::{
    ClusterGenerationStatus, ControlStatePublisher, ControlSupervisor, SupervisorInputs,
};
use crate::recovery::state_generation::StateGroupSupervisor;
use crate::replication::changes::ChangeHub;
use crate::replication::pending::PendingChanges;
use crate::replication::publisher;
use crate::server::{Server, poll_members};
use crate::store::{Journal, KvStore, StorageHealth, StoreContent};

/// Delivers the store's content once a disk that was unwritable at startup has recorded this incarnation.
pub(crate) type DeferredStart = oneshot::Receiver<StoreContent<ControlGroup>>;

/// The transport, store and shared state from which both groups are assembled.
pub(crate) struct GroupParts {
    pub(crate) local: Arc<LocalState>,
    pub(crate) peers: Peers,
    pub(crate) recovered: StoreContent<ControlGroup>,
    /// If set, `recovered` is only published, and both groups wait for this.
    pub(crate) deferred: Option<DeferredStart>,
    pub(crate) journal: Journal,
    pub(crate) storage: watch::Receiver<StorageHealth>,
}

/// The simulated environment of a member.
#[derive(Debug)]
pub struct Environment<S> {
    /// The cluster plan. Its listeners and file paths are not used.
    pub plan: ClusterPlan,
    /// The incarnation that is starting.
    pub incarnation: Incarnation,
    /// The incarnation that last used the store; `None` for an empty store.
    pub store_incarnation: Option<Incarnation>,
    /// Whether the store is older than the member's last incarnation, so that another node may have newer commits.
    pub store_is_behind: bool,
    /// Whether no other node could confirm at startup that the store is current.
    pub started_isolated: bool,
    /// Whether evidence outside the store, such as a quarantined store or a committed member list, shows that the
    /// member once had data.
    pub had_data: bool,
    /// The member's clock.
    pub clock: Clock,
    /// The member's durable store.
    pub store: S,
    /// The transport to the other members.
    pub transport: Arc<dyn Transport>,
    /// An observer of the entries that the member applies.
    pub probe: Option<Arc<dyn Probe>>,
}

/// Starts both groups on the current runtime. Dropping `subsystem` and the runtime is a crash.
pub async fn start_in<S: KvStore>(
    environment: Environment<S>,
    subsystem: &mut Subsystem,
) -> Result<(Cluster, Server), StartError> {
    let Environment {
        plan,
        incarnation,
        store_incarnation,
        store_is_behind,
        started_isolated,
        had_data,
        clock,
        mut store,
        transport,
        probe,
    } = environment;
    let mut local = LocalState::new(&plan, incarnation, clock)?;
    local.observed_by = probe;
    local.store_incarnation = store_incarnation;
    local.store_is_behind = store_is_behind;
    local.started_isolated = started_isolated;
    #[cfg(feature = "mutants")]
    if crate::mutants::is_enabled(crate::mutants::Mutant::RestoredStoreTrusted) {
        local.store_incarnation = None;
        (local.store_is_behind, local.started_isolated) = (false, false);
    }
    let mut recovered = StoreContent::claim(&mut store, incarnation)?;
    *local.latest_cluster_generation.get_mut() = store.latest_cluster_generation();
    local.had_data = had_data || recovered.had_data();
    local.prepare_vote(&mut recovered, &mut store)?;
    local.store_is_behind |= is_restorable(&plan) && store_lags_member_list(&plan, &recovered);
    let (journal, storage) = Journal::on_task(store, clock, subsystem);
    let parts = GroupParts {
        local: Arc::new(local),
        peers: transport,
        recovered,
        deferred: None,
        journal,
        storage,
    };
    Ok(assemble(parts, subsystem))
}

/// The capacity of the queue of force-quorum requests. Each caller waits for its reply.
const MAX_QUEUED_FORCE_QUORUM_REQUESTS: usize = 4;
/// The capacity of the queue of yield requests. The other node retries a rejected one.
const MAX_QUEUED_YIELD_REQUESTS: usize = 4;

/// Starts both groups on the current runtime. The caller must pass incoming RPCs to the returned [`Server`].
pub(crate) fn assemble(parts: GroupParts, inner: &mut Subsystem) -> (Cluster, Server) {
    let (local, peers) = (&parts.local, &parts.peers);
    let control = Proposer::<ControlGroup>::new(local, peers);
    let state = Proposer::<MemoryGroup>::new(local, peers);
    let hub = Arc::new(ChangeHub::new(
        local.member.id,
        local.limits.unread_batches,
        local.clock,
    ));
    let (view, generation_status) = watch::channel(ClusterGenerationStatus::default());
    let (yield_requests, yield_receiver) = mpsc::channel(MAX_QUEUED_YIELD_REQUESTS);
    let server = Server {
        local: Arc::clone(local),
        control: Arc::clone(&control.slot),
        state: Arc::clone(&state.slot),
        generation_status: generation_status.clone(),
        yield_requests,
        dispatch_locks: Arc::default(),
        hub: Arc::clone(&hub),
        storage: parts.storage.clone(),
    };
    let (hello_sender, hello_replies) = watch::channel(Vec::new());
    let polling = poll_members(server.clone(), Arc::clone(peers), hello_sender);
    inner.spawn("hellos", until_shutdown(inner.shutdown(), polling));
    let publisher = publisher_of(&parts);
    let committed = publisher.states.subscribe();
    let supervisor = ControlSupervisor {
        control: control.clone(),
        journal: parts.journal,
        publisher,
        view,
        storage: parts.storage.clone(),
    };
    let (force_quorum_requests, force_quorum_receiver) =
        mpsc::channel(MAX_QUEUED_FORCE_QUORUM_REQUESTS);
    let channels = SupervisorInputs {
        force_quorum_requests: force_quorum_receiver,
        yield_requests: yield_receiver,
        hello_replies,
    };
    let recorded = start_control(supervisor, channels, parts.recovered, parts.deferred, inner);
    let (proposals, proposal_receiver) = ProposalQueue::new();
    let proposing = serve_proposals(control.clone(), proposal_receiver, inner.shutdown());
    inner.spawn("proposals", proposing);
    let groups = (control.clone(), state, hub);
    let state = start_state(groups, committed.clone(), recorded, inner);
    let control = Control {
        local: control.local,
        peers: control.peers,
        slot: control.slot,
        committed,
        proposals,
        force_quorum_requests,
        cluster_generation: generation_status,
        storage: parts.storage,
    };
    (start_monitors(control, state, inner), server)
}

/// Starts the tasks that follow the running instances, and returns the handles together.
fn start_monitors(control: Control, state: StateGroup, inner: &mut Subsystem) -> Cluster {
    let cluster = Cluster {
        control,
        state,
        membership: None,
        peer_rpc: None,
    };
    let has_streams = cluster.control.peers.streaming().is_some();
    let control = control_timers(Arc::clone(&cluster.control.slot), has_streams);
    inner.spawn("control timers", until_shutdown(inner.shutdown(), control));
    let state = control_timers(Arc::clone(&cluster.state.slot), has_streams);
    inner.spawn("state timers", until_shutdown(inner.shutdown(), state));
    let status = cluster.clone().report_status_changes();
    inner.spawn("status", until_shutdown(inner.shutdown(), status));
    cluster
}

/// Starts the control group's supervisor. The receiver completes when this incarnation is on the disk.
fn start_control(
    supervisor: ControlSupervisor,
    channels: SupervisorInputs,
    recovered: StoreContent<ControlGroup>,
    deferred: Option<DeferredStart>,
    inner: &mut Subsystem,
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
    inner.spawn("control group", until_shutdown(inner.shutdown(), task));
    recorded
}

/// Creates the control state publisher, starting from the committed state in the store.
fn publisher_of(parts: &GroupParts) -> ControlStatePublisher {
    let known = parts.recovered.committed_state();
    let version = parts.recovered.membership_version();
    parts.local.set_cluster_version(known.cluster_version());
    parts.local.roster.update(known.members(), version);
    ControlStatePublisher {
        states: Arc::new(watch::Sender::new(known)),
        local: Arc::clone(&parts.local),
        generation: 0,
    }
}

/// Runs `task` until shutdown. Every task spawned here can be cancelled at any await point, because the next process
/// resends whatever was not delivered.
pub(crate) async fn until_shutdown(mut shutdown: Shutdown, task: impl Future<Output = ()>) {
    // Cancel safe, as described above.
    tokio::select! {
        biased;
        () = shutdown.requested() => {}
        () = task => {}
    }
}

/// Starts the state group's supervisor, and the task that publishes this node's changes.
fn start_state(
    (control, state, hub): (
        Proposer<ControlGroup>,
        Proposer<MemoryGroup>,
        Arc<ChangeHub>,
    ),
    committed: watch::Receiver<ControlState>,
    recorded: oneshot::Receiver<()>,
    inner: &mut Subsystem,
) -> StateGroup {
    let local = Arc::clone(&state.local);
    let pending = Arc::new(PendingChanges::new(local.limits.pending));
    let generations = StateGroupSupervisor {
        control,
        state: state.clone(),
        committed,
        stall_recoveries: 0,
        hub: Arc::clone(&hub),
        pending: Arc::clone(&pending),
    };
    let supervising = async move {
        // The incarnation is this member's Raft ID. A later process could reuse an unrecorded one, and vote twice.
        if recorded.await.is_ok() {
            generations.run().await;
        }
    };
    inner.spawn("state group", until_shutdown(inner.shutdown(), supervising));
    let publisher = publisher::BatchPublisher {
        proposer: state.clone(),
        pending: Arc::clone(&pending),
        hub: Arc::clone(&hub),
    };
    let publishing = until_shutdown(inner.shutdown(), publisher.run());
    inner.spawn("publisher", publishing);
    StateGroup {
        local,
        slot: Arc::clone(&state.slot),
        proposer: state,
        hub,
        pending,
    }
}

/// Whether the plan has another node, from which this member's store can be restored. A witness cannot restore it.
pub(crate) fn is_restorable(plan: &ClusterPlan) -> bool {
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
