//! Starts both groups from a plan, on dedicated threads.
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
use types::Name;

use super::assembly::{DeferredStart, Parts, assemble, is_restorable, lacks_members};
use crate::cluster::Cluster;
use crate::consensus::slot::InstanceSlot;
use crate::error::StartError;
use crate::group::{ControlGroup, Group, GroupName};
use crate::membership::admin::Membership;
use crate::membership::join::issuer::Issuer;
use crate::membership::maintenance::MembershipTask;
use crate::membership::signer::Signer;
use crate::network::grpc::{Grpc, Tls};
use crate::network::peer_rpc::PeerRpc;
use crate::network::tls_files;
use crate::peers::local::Local;
use crate::plan::{ClusterPlan, Listen, TlsFiles};
use crate::protocol::transport::Peers;
use crate::server::grpc::{Service, adopt, bind, serve};
use crate::store::{
    Journal, Recovered, ReopeningStore, check_marker, damaged_beside, is_beside,
    is_marked_outdated, occupy, put_away_if_older, restrict_stores,
};

mod incarnations;
mod storage;

use incarnations::{doubt, lives, settle};
use storage::Storage;

/// Worker threads of the groups' runtime: one for the consensus, one for what others send meanwhile.
const WORKERS: usize = 2;
/// The control group's store in the data directory.
const CONTROL: &str = "control";
/// Renewals that may wait to be asked for; an operator asks for one at a time.
const RENEWALS: usize = 4;
/// For what runs to end, when it is asked to.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Starts both groups. They run on a thread and a runtime of their own, which `subsystem` watches and
/// stops; when it returns, peers are served, but nothing need be agreed on yet.
pub async fn start(
    mut plan: ClusterPlan,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> Result<Cluster, StartError> {
    // Who asks the others which lives there were; nobody hears its own number.
    let unborn = Arc::new(Local::new(&plan, Incarnation::default(), clock)?);
    let files = plan.tls.clone();
    let secured = files.map(|files| secure(files, &unborn.cluster_id, &unborn.me.name));
    let secured = secured.transpose()?;
    let occupied = occupy(&plan.data_dir)?;
    restrict_stores(&control_store(&plan));
    check_marker(&control_store(&plan))?;
    let lives = lives(&plan, &unborn, secured.as_ref()).await?;
    // Before any life is noted: a member whose port is in use is restarted repeatedly.
    let listeners = bind(std::mem::replace(
        &mut plan.listen,
        Listen::Bound(Vec::new()),
    ))
    .await?;
    let mut local = Local::new(&plan, lives.begins, clock)?;
    // Two that agree need each other's votes, so that none can be given twice: what one of them lacks, the
    // other one has. Whether the store is of two shows when it is open.
    let believed = plan.members.len() <= 2 || !is_restorable(&plan);
    let path = control_store(&plan);
    local.follows = put_away_if_older(&path, lives.last, lives.in_force, believed)?;
    local.trails = is_restorable(&plan) && local.follows.is_some() && local.follows < lives.last;
    local.silence = lives.silence;
    local.doubt = doubt(&plan, &local).map_err(|source| unusable(&plan, source))?;
    let storage = Storage::of(&plan);
    let (opened, recovered) = storage.load(&local)?;
    let is_marked = is_marked_outdated(&path, recovered.founded);
    let is_marked = is_marked.map_err(|source| unusable(&plan, source))?;
    local.trails |= is_restorable(&plan) && (is_marked || lacks_members(&plan, &recovered));
    local.had_content = had_content(&plan, &recovered);
    if local.had_content && recovered.is_blank() && lives.last.is_some() {
        tracing::warn!(
            store = %control_store(&plan).display(),
            "the store has lost its data; restoring it from the other members"
        );
    }
    let local = Arc::new(local);
    let (store, deferred) = storage.into_store(opened, Arc::clone(&local));
    let prepared = Prepared {
        local,
        secured,
        listeners,
        path,
        store,
        recovered,
        deferred,
    };
    let runtime = threads(prepared.local.is_witness()).map_err(StartError::Threads)?;
    let (ready, started) = oneshot::channel();
    subsystem
        .spawn_thread("raft", move |shutdown| {
            runtime.block_on(run(prepared, ready, shutdown));
            // Tasks of the consensus library that still wait for a peer must not hold up the process.
            runtime.shutdown_background();
            drop(occupied);
        })
        .map_err(StartError::Threads)?;
    started.await.unwrap_or_else(|_| {
        Err(StartError::Group {
            group: GroupName::Control,
            reason: "its thread ended".to_owned(),
        })
    })
}

fn unusable(plan: &ClusterPlan, source: std::io::Error) -> StartError {
    StartError::DataDir {
        path: plan.data_dir.clone(),
        source,
    }
}

/// A witness has little to do and should be small: each thread that allocates has a heap of its own.
fn threads(is_witness: bool) -> std::io::Result<tokio::runtime::Runtime> {
    let mut builder = if is_witness {
        tokio::runtime::Builder::new_current_thread()
    } else {
        tokio::runtime::Builder::new_multi_thread()
    };
    builder
        .worker_threads(WORKERS)
        .thread_name("raft-worker")
        .enable_all()
        .build()
}

/// What a member with certificates has.
struct Secured {
    files: TlsFiles,
    tls: Tls,
    /// A member that cannot sign is one all the same.
    signer: Result<Option<Signer>, StartError>,
}

fn secure(files: TlsFiles, cluster: &str, me: &Name) -> Result<Secured, StartError> {
    tls_files::check(&files, me)?;
    Ok(Secured {
        tls: Tls::load(&files, cluster, me)?,
        signer: Signer::load(&files, cluster),
        files,
    })
}

/// Whether a member can start with the certificates and keys that `plan` names. An error says which file it is.
pub fn check_identity(plan: &ClusterPlan) -> Result<(), StartError> {
    let me = plan.members.iter().find(|member| member.id == plan.me);
    if let Some((files, me)) = plan.tls.clone().zip(me) {
        secure(files, &plan.cluster_id, &me.name)?.signer?;
    }
    Ok(())
}

fn control_store(plan: &ClusterPlan) -> PathBuf {
    plan.data_dir.join(CONTROL)
}

/// Stores of the member in `data_dir` that were damaged and moved aside, the latest one last, until somebody deletes them.
pub fn damaged_stores(data_dir: &Path) -> Vec<PathBuf> {
    damaged_beside(&data_dir.join(CONTROL))
}

/// Whether this member has ever held something that was agreed on: it does now, has kept it aside, or its store was moved
/// away; or node.toml has a list of members.
fn had_content(plan: &ClusterPlan, recovered: &Recovered<ControlGroup>) -> bool {
    recovered.had_content() || plan.edition.is_agreed() || is_beside(&control_store(plan))
}

/// What was done before the runtime was there.
struct Prepared {
    local: Arc<Local>,
    secured: Option<Secured>,
    listeners: Vec<TcpListener>,
    /// Where the store is.
    path: PathBuf,
    store: ReopeningStore,
    recovered: Recovered<ControlGroup>,
    deferred: Option<DeferredStart>,
}

async fn run(
    prepared: Prepared,
    ready: oneshot::Sender<Result<Cluster, StartError>>,
    mut shutdown: Shutdown,
) {
    let mut inner = Subsystem::default();
    let seats = match begin(prepared, &mut inner) {
        Ok(cluster) => {
            let seats = (
                Arc::clone(&cluster.control.seat),
                Arc::clone(&cluster.state.seat),
            );
            // The caller may have given up waiting; then it also drops the subsystem.
            let _unheard = ready.send(Ok(cluster));
            seats
        }
        Err(error) => {
            let _unheard = ready.send(Err(error));
            return;
        }
    };
    loop {
        // Cancel safe: both branches only wait.
        tokio::select! {
            biased;
            () = shutdown.requested() => break,
            end = inner.first_end() => match end {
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
    // First the consensus, so that the storage thread has no more to wait for, then the rest.
    close(&seats.1).await;
    close(&seats.0).await;
    inner.stop(TIMEOUT).await;
}

async fn close<G: Group>(seat: &InstanceSlot<G>) {
    let running = seat.running();
    seat.stop("this member is shutting down".to_owned());
    if let Some(running) = running
        && tokio::time::timeout(TIMEOUT, running.raft.shutdown())
            .await
            .is_err()
    {
        tracing::warn!(group = %G::NAME, "the group did not end in time");
    }
}

/// Assembles the groups on gRPC and on the disk's own thread.
fn begin(prepared: Prepared, inner: &mut Subsystem) -> Result<Cluster, StartError> {
    let (local, secured) = (prepared.local, prepared.secured);
    if local.doubt.is_some() {
        inner.spawn("doubt", settle(Arc::clone(&local), prepared.path));
    }
    let grpc = Grpc::new(&local, secured.as_ref().map(|secured| &secured.tls));
    let peers: Peers = Arc::new(grpc.clone());
    let listeners = adopt(prepared.listeners)?;
    let journal = Journal::on_thread(prepared.store, local.clock, inner);
    let (journal, storage) = journal.map_err(StartError::Threads)?;
    let parts = Parts {
        local,
        peers,
        recovered: prepared.recovered,
        deferred: prepared.deferred,
        journal,
        storage,
    };
    let (mut cluster, server) = assemble(parts, inner);
    let tls = secured.as_ref().map(|secured| secured.tls.clone());
    // Another transport, and so other connections.
    cluster.counsel = Some(PeerRpc(Grpc::new(&server.local, tls.as_ref())));
    let membership = secured.map(|secured| keep(secured, grpc, &cluster, inner));
    let issuer = membership.as_ref().and_then(|kept| kept.issuer.clone());
    cluster.membership = membership;
    let service = Service {
        server,
        tls: tls.clone(),
        issuer,
    };
    let shutdown = inner.shutdown();
    inner.spawn("serve", serve(service, listeners, tls, shutdown));
    Ok(cluster)
}

/// Starts what keeps this member a member.
fn keep(secured: Secured, peers: Grpc, cluster: &Cluster, inner: &mut Subsystem) -> Membership {
    let control = cluster.control.clone();
    // Nobody loses a router for want of a key that only newcomers need.
    let signer = secured.signer.unwrap_or_else(|error| {
        let error: &(dyn std::error::Error + 'static) = &error;
        tracing::error!(
            error,
            "this node cannot create tokens, add members or sign renewed certificates: \
             restore the CA key from a copy"
        );
        None
    });
    let issuer = signer.map(|signer| Arc::new(Issuer::new(control.clone(), signer)));
    let (renewals, requests) = mpsc::channel(RENEWALS);
    let keeper = MembershipTask {
        control: control.clone(),
        state: cluster.state.clone(),
        tls: secured.tls.clone(),
        files: secured.files,
        issuer: issuer.clone(),
        peers,
        renewals: requests,
        unkept: None,
    };
    let shutdown = inner.shutdown();
    let keeping = keeper.run(shutdown);
    inner.spawn("membership", keeping);
    Membership {
        control,
        tls: secured.tls,
        issuer,
        renewals,
    }
}
