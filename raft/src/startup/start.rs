//! Starts both Raft groups on dedicated threads.
//!
//! ```text
//!   thread "raft" (own tokio runtime, two workers)
//!     serve          incoming RPCs
//!     …              the tasks of `assembly`
//!   thread "raft-store"   all writes of the control group
//! ```

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use raft_state::Incarnation;
use runtime::{Clock, Shutdown, Subsystem};
use tokio::sync::{mpsc, oneshot};
use types::{ClusterVersion, Name};

use super::assembly::{
    DelayedStoreContentReceiver, RaftGroupDependencies, can_restore_from_peer,
    is_store_behind_member_list, start_control_and_state_groups,
};
use crate::cluster::Cluster;
use crate::consensus::slot::CurrentRaftInstance;
use crate::error::StartError;
use crate::group::{ControlGroup, Group, GroupName};
use crate::membership::admin::MembershipAdminHandle;
use crate::membership::join::issuer::CertificateIssuer;
use crate::membership::maintenance::MembershipTask;
use crate::membership::signer::CaAndJoinSettings;
use crate::network::grpc::{GrpcTransport, TlsContext};
use crate::network::peer_rpc::PeerRpc;
use crate::network::{find_node_at_unsupported_version, tls_files};
use crate::peers::local::LocalState;
use crate::plan::{ClusterStartupConfig, ListenSockets, TlsFiles};
use crate::protocol::transport::SharedTransport;
use crate::server::grpc::{GrpcService, bind_listeners, serve_grpc, to_tokio_listeners};
use crate::store::{
    Journal, ReopeningStore, StoreContent, check_version_marker, has_quarantined_store,
    is_store_marked_outdated, lock_data_dir, make_stores_private, quarantine_if_outdated,
    quarantined_damaged_stores,
};

mod incarnations;
mod storage;

use incarnations::{
    FIRST_START_PEER_QUERY_TIMEOUT, StartupIncarnations, clear_rollback_marker_when_safe,
    determine_incarnations, determine_suspected_rollback,
};
use storage::StoreOpener;

/// The number of worker threads of the Raft runtime: one for openraft, and one for incoming messages.
const RAFT_RUNTIME_WORKER_THREADS: usize = 2;
const CONTROL_STORE_NAME: &str = "control";
/// The capacity of the queue of certificate renewal requests. An operator sends one at a time.
const MAX_QUEUED_CERT_RENEWALS: usize = 4;
/// The time that each Raft instance, and then the remaining tasks, get to stop at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// Starts both Raft groups on their own thread and runtime, which `subsystem` supervises and stops. On return this
/// member serves other members, but the groups may not have a leader yet.
pub async fn start_raft_groups(
    mut plan: ClusterStartupConfig,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> Result<Cluster, StartError> {
    // A provisional state, used only to query the other members for earlier incarnations. Its placeholder incarnation
    // is never sent.
    let provisional = Arc::new(LocalState::new(&plan, Incarnation::default(), clock)?);
    let files = plan.tls.clone();
    let tls_setup =
        files.map(|files| load_tls(files, &provisional.cluster_id, &provisional.member.name));
    let tls_setup = tls_setup.transpose()?;
    let data_dir_lock = lock_data_dir(&plan.data_dir)?;
    make_stores_private(&control_store_path(&plan));
    let incarnations = query_other_members(&plan, &provisional, tls_setup.as_ref()).await?;
    // Bind before the incarnation is recorded: a member whose port is in use is restarted repeatedly.
    let listen = std::mem::replace(&mut plan.listen, ListenSockets::Bound(Vec::new()));
    let listeners = bind_listeners(listen).await?;
    let mut local = LocalState::new(&plan, incarnations.current, clock)?;
    // Two voters need each other's votes, so neither can vote twice, and each has what the other lacks. Whether the
    // store really has two voters is known only once it is open.
    let trust_store = plan.members.len() <= 2 || !can_restore_from_peer(&plan);
    let store_path = control_store_path(&plan);
    local.last_incarnation_using_store = quarantine_if_outdated(
        &store_path,
        incarnations.latest_previous,
        incarnations.last_active_seen_by_peers,
        trust_store,
    )?;
    local.is_store_outdated = can_restore_from_peer(&plan)
        && local.last_incarnation_using_store.is_some()
        && local.last_incarnation_using_store < incarnations.latest_previous;
    local.store_unverified_at_startup = incarnations.no_peer_replied;
    local.suspected_store_rollback = determine_suspected_rollback(&plan, &local)
        .map_err(|source| data_dir_error(&plan, source))?;
    let storage = StoreOpener::from_plan(&plan);
    let (opened, recovered) = storage.open_or_read_if_unwritable(&local)?;
    let is_marked = is_store_marked_outdated(&store_path, recovered.initialized_by);
    let is_marked = is_marked.map_err(|source| data_dir_error(&plan, source))?;
    local.is_store_outdated |= can_restore_from_peer(&plan)
        && (is_marked || is_store_behind_member_list(&plan, &recovered));
    local.has_ever_held_committed_data = has_ever_held_committed_data(&plan, &recovered);
    if local.has_ever_held_committed_data
        && recovered.has_no_vote_or_log()
        && incarnations.latest_previous.is_some()
    {
        tracing::warn!(
            store = %control_store_path(&plan).display(),
            "the store has lost its data; restoring it from the other members"
        );
    }
    let local = Arc::new(local);
    let (store, deferred) = storage.into_reopening_store(opened, Arc::clone(&local));
    let prepared = StartupResources {
        local,
        tls_setup,
        listeners,
        store_path,
        store,
        recovered,
        deferred,
    };
    spawn_raft_thread(prepared, data_dir_lock, subsystem).await
}

/// Checks the cluster version, and determines this member's incarnations. The queries share their timeout, so an
/// unreachable member delays the start only once.
async fn query_other_members(
    plan: &ClusterStartupConfig,
    provisional: &Arc<LocalState>,
    tls_setup: Option<&TlsSetup>,
) -> Result<StartupIncarnations, StartError> {
    let stored_version = check_version_marker(&control_store_path(plan))?;
    let tls = tls_setup.map(|setup| &setup.tls);
    let peers: SharedTransport = Arc::new(GrpcTransport::new(provisional, tls));
    let (checked, incarnations) = tokio::join!(
        check_running_cluster_version(stored_version, provisional, &peers),
        determine_incarnations(plan, provisional, &peers),
    );
    checked.and(incarnations)
}

/// Tells a rolling upgrade of an old cluster, which is refused, from a cold start, which migrates it: in the first,
/// another node still runs at the old version. Nothing has been written yet, so the previous binary can start again.
///
/// A store at a supported version proves that the cluster has reached it, and no stale node can then block the start.
async fn check_running_cluster_version(
    stored: ClusterVersion,
    local: &LocalState,
    peers: &SharedTransport,
) -> Result<(), StartError> {
    if stored < ClusterVersion::OLDEST_SUPPORTED
        && let Some(node) =
            find_node_at_unsupported_version(local, peers, FIRST_START_PEER_QUERY_TIMEOUT).await
    {
        let node = local.name_of(node);
        return Err(StartError::ClusterVersionTooOld { node });
    }
    Ok(())
}

/// Starts the Raft thread, which holds `data_dir_lock` until it ends.
async fn spawn_raft_thread(
    prepared: StartupResources,
    data_dir_lock: impl Send + 'static,
    subsystem: &mut Subsystem,
) -> Result<Cluster, StartError> {
    let runtime = build_runtime(prepared.local.is_witness()).map_err(StartError::ThreadSpawn)?;
    let (ready, started) = oneshot::channel();
    subsystem
        .spawn_thread("raft", move |shutdown| {
            runtime.block_on(run_raft_thread(prepared, ready, shutdown));
            // openraft tasks that still wait for a peer must not delay the exit.
            runtime.shutdown_background();
            drop(data_dir_lock);
        })
        .map_err(StartError::ThreadSpawn)?;
    started.await.unwrap_or_else(|_| {
        Err(StartError::GroupStart {
            group: GroupName::Control,
            reason: "its thread ended".to_owned(),
        })
    })
}

fn data_dir_error(plan: &ClusterStartupConfig, source: std::io::Error) -> StartError {
    StartError::DataDir {
        path: plan.data_dir.clone(),
        source,
    }
}

/// Builds the Raft runtime. A witness gets a single thread to save memory, because each allocating thread has its own
/// heap arena.
fn build_runtime(is_witness: bool) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = if is_witness {
        tokio::runtime::Builder::new_current_thread()
    } else {
        tokio::runtime::Builder::new_multi_thread()
    };
    builder
        .worker_threads(RAFT_RUNTIME_WORKER_THREADS)
        .thread_name("raft-worker")
        .enable_all()
        .build()
}

struct TlsSetup {
    files: TlsFiles,
    tls: TlsContext,
    /// The CA signer, if configured. A load error does not prevent the member from running.
    signer: Result<Option<CaAndJoinSettings>, StartError>,
}

fn load_tls(files: TlsFiles, cluster: &str, member_name: &Name) -> Result<TlsSetup, StartError> {
    tls_files::check_tls_files(&files, member_name)?;
    Ok(TlsSetup {
        tls: TlsContext::load(&files, cluster, member_name)?,
        signer: CaAndJoinSettings::load(&files, cluster),
        files,
    })
}

/// Checks that the certificates and keys named in `plan` are usable. An error names the faulty file.
pub fn check_tls_identity(plan: &ClusterStartupConfig) -> Result<(), StartError> {
    let me = plan.members.iter().find(|it| it.id == plan.local_id);
    if let Some((files, me)) = plan.tls.clone().zip(me) {
        load_tls(files, &plan.cluster_id, &me.name)?.signer?;
    }
    Ok(())
}

fn control_store_path(plan: &ClusterStartupConfig) -> PathBuf {
    plan.data_dir.join(CONTROL_STORE_NAME)
}

/// The damaged Raft stores that were moved aside in `data_dir` and not yet deleted, oldest first.
pub fn quarantined_damaged_store_paths(data_dir: &Path) -> Vec<PathBuf> {
    quarantined_damaged_stores(&data_dir.join(CONTROL_STORE_NAME))
}

/// Whether this member has ever held committed data: in its store, in quarantine or in a store that was moved away. A
/// committed member list in `node.toml` also counts.
fn has_ever_held_committed_data(
    plan: &ClusterStartupConfig,
    recovered: &StoreContent<ControlGroup>,
) -> bool {
    recovered.was_ever_used()
        || plan.membership_version.is_committed()
        || has_quarantined_store(&control_store_path(plan))
}

/// The results of the startup steps that run before the Raft runtime exists.
struct StartupResources {
    local: Arc<LocalState>,
    tls_setup: Option<TlsSetup>,
    listeners: Vec<TcpListener>,
    store_path: PathBuf,
    store: ReopeningStore,
    recovered: StoreContent<ControlGroup>,
    deferred: Option<DelayedStoreContentReceiver>,
}

async fn run_raft_thread(
    prepared: StartupResources,
    ready: oneshot::Sender<Result<Cluster, StartError>>,
    mut shutdown: Shutdown,
) {
    let mut inner = Subsystem::default();
    let slots = match start_groups_and_grpc_server(prepared, &mut inner) {
        Ok(cluster) => {
            let slots = (cluster.control.slot.clone(), cluster.state.slot.clone());
            // The caller may have stopped waiting; it then also drops the subsystem.
            let _caller_gone = ready.send(Ok(cluster));
            slots
        }
        Err(error) => {
            let _caller_gone = ready.send(Err(error));
            return;
        }
    };
    loop {
        // Cancel safe: both branches only wait.
        tokio::select! {
            biased;
            () = shutdown.requested() => break,
            end = inner.next_task_exit() => match end {
                Some(end) => {
                    if let Err(panic) = end.outcome {
                        tracing::error!(part = end.name, %panic, "a consensus task failed");
                        break;
                    }
                }
                None => break,
            },
        }
    }
    // Stop the Raft instances first, so that the storage thread gets no more writes, and then the other tasks.
    shut_down_group(&slots.1).await;
    shut_down_group(&slots.0).await;
    inner.stop(SHUTDOWN_TIMEOUT).await;
}

async fn shut_down_group<G: Group>(slot: &CurrentRaftInstance<G>) {
    let running = slot.running_instance();
    slot.stop("this member is shutting down".to_owned());
    let Some(running) = running else { return };
    let stopping = tokio::time::timeout(SHUTDOWN_TIMEOUT, running.raft.shutdown());
    if stopping.await.is_err() {
        tracing::warn!(group = %G::NAME, "the group did not end in time");
    }
}

/// Assembles both groups on the gRPC transport and the storage thread, and starts serving.
fn start_groups_and_grpc_server(
    prepared: StartupResources,
    inner: &mut Subsystem,
) -> Result<Cluster, StartError> {
    let (local, tls_setup) = (prepared.local, prepared.tls_setup);
    if local.suspected_store_rollback.is_some() {
        let check = clear_rollback_marker_when_safe(Arc::clone(&local), prepared.store_path);
        inner.spawn("rollback check", check);
    }
    let tls = tls_setup.as_ref().map(|setup| setup.tls.clone());
    let grpc = GrpcTransport::new(&local, tls.as_ref());
    let transport: SharedTransport = Arc::new(grpc.clone());
    let listeners = to_tokio_listeners(prepared.listeners)?;
    let journal = Journal::spawn_on_thread(prepared.store, local.clock, inner);
    let (journal, storage_health) = journal.map_err(StartError::ThreadSpawn)?;
    let parts = RaftGroupDependencies {
        local,
        transport,
        recovered_store: prepared.recovered,
        deferred_store_receiver: prepared.deferred,
        journal,
        storage_health,
    };
    let (mut cluster, server) = start_control_and_state_groups(parts, inner);
    // A separate transport, so that peer RPCs have their own connections.
    cluster.peer_rpc = Some(PeerRpc(GrpcTransport::new(&server.local, tls.as_ref())));
    let membership = tls_setup.map(|setup| start_membership_task(setup, grpc, &cluster, inner));
    let issuer = membership.as_ref().and_then(|kept| kept.issuer.clone());
    cluster.membership = membership;
    let service = GrpcService {
        server,
        tls: tls.clone(),
        issuer,
    };
    let shutdown = inner.shutdown();
    inner.spawn("serve", serve_grpc(service, listeners, tls, shutdown));
    Ok(cluster)
}

fn start_membership_task(
    tls_setup: TlsSetup,
    transport: GrpcTransport,
    cluster: &Cluster,
    inner: &mut Subsystem,
) -> MembershipAdminHandle {
    let control = cluster.control.clone();
    // Only joins and renewals need the CA key, so a missing one must not stop the router.
    let signer = tls_setup.signer.unwrap_or_else(|error| {
        let error: &(dyn std::error::Error + 'static) = &error;
        tracing::error!(
            error,
            "this node cannot create tokens, add members or sign renewed certificates: \
             restore the CA key from a copy"
        );
        None
    });
    let issuer = signer.map(|signer| Arc::new(CertificateIssuer::new(control.clone(), signer)));
    let (renewal_requests, requests) = mpsc::channel(MAX_QUEUED_CERT_RENEWALS);
    let task = MembershipTask {
        control: control.clone(),
        state: cluster.state.clone(),
        tls: tls_setup.tls.clone(),
        tls_files: tls_setup.files,
        issuer: issuer.clone(),
        transport,
        renewal_requests: requests,
        unsaved_certificate: None,
    };
    inner.spawn("membership", task.run(inner.shutdown()));
    MembershipAdminHandle {
        control,
        tls: tls_setup.tls,
        issuer,
        renewal_requests,
    }
}
