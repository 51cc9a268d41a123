//! Assembles the tasks of both groups on a given transport and store.
//!
//! ```text
//!     hello polling  tracks the other members
//!     lineages       supervises the control group
//!     generations    supervises the state group
//!     proposals      proposes the node's ControlCommands
//!     publisher      proposes the node's session changes in batches
//! ```

use std::sync::Arc;

use raft_state::{ControlState, Incarnation};
use runtime::{Clock, Shutdown, Subsystem};
use tokio::sync::{mpsc, oneshot, watch};

use crate::cluster::Cluster;
use crate::consensus::propose::{ProposalQueue, Proposer, serve_proposals};
use crate::error::StartError;
use crate::group::probe::Probe;
use crate::group::{ControlGroup, MemoryGroup};
use crate::handle::{Control, StateGroup};
use crate::peers::local::Local;
use crate::plan::{ClusterPlan, MemberKind};
use crate::protocol::transport::{Peers, Transport};
use crate::recovery::generation::Generations;
use crate::recovery::lineage::{Channels, LineageView, Publisher, Supervisor};
use crate::replication::changes::Hub;
use crate::replication::pending::Pending;
use crate::replication::publisher;
use crate::server::{Server, poll_members};
use crate::store::{Journal, KvStore, Recovered, StorageHealth};

/// Delivers the store's content once a disk that was unwritable at startup has recorded this incarnation.
pub(crate) type DeferredStart = oneshot::Receiver<Recovered<ControlGroup>>;

/// What both groups are put together from.
pub(crate) struct Parts {
    pub(crate) local: Arc<Local>,
    pub(crate) peers: Peers,
    pub(crate) recovered: Recovered<ControlGroup>,
    /// If set, `recovered` is only published, and both groups wait for this.
    pub(crate) deferred: Option<DeferredStart>,
    pub(crate) journal: Journal,
    pub(crate) storage: watch::Receiver<StorageHealth>,
}

/// The simulated environment of a member.
#[derive(Debug)]
pub struct Environment<S> {
    /// Who takes part. Where it listens and keeps its files is of no account.
    pub plan: ClusterPlan,
    /// Which life of the node begins.
    pub incarnation: Incarnation,
    /// The life that used the disk last; `None` of an empty one.
    pub follows: Option<Incarnation>,
    /// Another node may have gone on with what that life and later ones agreed on.
    pub trails: bool,
    /// No other node could say at the start whether the disk is the newest.
    pub silence: bool,
    /// Something beside the disk says that there was a store with content: one that was moved away, a list of members.
    pub had_content: bool,
    /// Its clock.
    pub clock: Clock,
    /// Its disk.
    pub store: S,
    /// Its way to the others.
    pub transport: Arc<dyn Transport>,
    /// Who looks at what it applies.
    pub probe: Option<Arc<dyn Probe>>,
}

/// Starts both groups on the current runtime. Dropping `subsystem` and the runtime is a crash.
pub async fn start_in<S: KvStore>(
    surroundings: Environment<S>,
    subsystem: &mut Subsystem,
) -> Result<(Cluster, Server), StartError> {
    let Environment {
        plan,
        incarnation,
        follows,
        trails,
        silence,
        had_content,
        clock,
        mut store,
        transport,
        probe,
    } = surroundings;
    let mut local = Local::new(&plan, incarnation, clock)?;
    local.observed_by = probe;
    local.follows = follows;
    local.trails = trails;
    local.silence = silence;
    #[cfg(feature = "mutants")]
    if crate::mutants::is(crate::mutants::Mutant::OlderDiskBelieved) {
        (local.follows, local.trails, local.silence) = (None, false, false);
    }
    let mut recovered = Recovered::claim(&mut store, incarnation)?;
    *local.latest_lineage.get_mut() = store.latest_lineage();
    local.had_content = had_content || recovered.had_content();
    local.prepare_vote(&mut recovered, &mut store)?;
    local.trails |= is_restorable(&plan) && lacks_members(&plan, &recovered);
    let (journal, storage) = Journal::on_task(store, clock, subsystem);
    let parts = Parts {
        local: Arc::new(local),
        peers: transport,
        recovered,
        deferred: None,
        journal,
        storage,
    };
    Ok(assemble(parts, subsystem))
}

/// Orders to go on alone that may wait; whoever gives one waits for its answer.
const ORDERS: usize = 4;
/// Questions of another survivor that may wait; it asks again.
const QUESTIONS: usize = 4;

/// Starts both groups on the current runtime; members' questions are for the [`Server`].
pub(crate) fn assemble(parts: Parts, inner: &mut Subsystem) -> (Cluster, Server) {
    let (local, peers) = (&parts.local, &parts.peers);
    let control = Proposer::<ControlGroup>::new(local, peers);
    let state = Proposer::<MemoryGroup>::new(local, peers);
    let hub = Arc::new(Hub::new(local.me.id, local.limits.unread, local.clock));
    let (view, lineage) = watch::channel(LineageView::default());
    let (questions, asked) = mpsc::channel(QUESTIONS);
    let server = Server {
        local: Arc::clone(local),
        control: Arc::clone(&control.seat),
        state: Arc::clone(&state.seat),
        lineage: lineage.clone(),
        questions,
        turns: Arc::default(),
        hub: Arc::clone(&hub),
        storage: parts.storage.clone(),
    };
    let (tell, answers) = watch::channel(Vec::new());
    let in_touch = poll_members(server.clone(), Arc::clone(peers), tell);
    inner.spawn("in touch", until(inner.shutdown(), in_touch));
    let publisher = publisher_of(&parts);
    let agreed = publisher.states.subscribe();
    let keeper = Supervisor {
        control: control.clone(),
        journal: parts.journal,
        publisher,
        view,
        storage: parts.storage.clone(),
    };
    let (orders, ordered) = mpsc::channel(ORDERS);
    let channels = Channels {
        orders: ordered,
        questions: asked,
        answers,
    };
    let recorded = start_control(keeper, channels, parts.recovered, parts.deferred, inner);
    let (counter, tickets) = ProposalQueue::new();
    let attending = serve_proposals(control.clone(), tickets, inner.shutdown());
    inner.spawn("proposals", attending);
    let groups = (control.clone(), state, hub);
    let state = start_state(groups, agreed.clone(), recorded, inner);
    let control = Control {
        local: control.local,
        peers: control.peers,
        seat: control.seat,
        agreed,
        counter,
        orders,
        lineage,
        storage: parts.storage,
    };
    let cluster = Cluster {
        control,
        state,
        membership: None,
        counsel: None,
    };
    (cluster, server)
}

/// Starts the control group's supervisor. The receiver completes when this incarnation is on the disk.
fn start_control(
    supervisor: Supervisor,
    channels: Channels,
    recovered: Recovered<ControlGroup>,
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
    inner.spawn("lineages", until(inner.shutdown(), task));
    recorded
}

/// Shows what the store knows to be agreed on, and then what comes.
fn publisher_of(parts: &Parts) -> Publisher {
    let (known, edition) = (parts.recovered.agreed(), parts.recovered.edition());
    parts.local.set_cluster_version(known.cluster_version());
    parts.local.roster.follow(known.members(), edition);
    Publisher {
        states: Arc::new(watch::Sender::new(Arc::new(known))),
        local: Arc::clone(&parts.local),
        generation: 0,
    }
}

/// Runs `task` until the end is asked for. All that is spawned here may be cut off at any point where it
/// waits: what it was about to tell others is told anew by whoever comes after.
pub(crate) async fn until(mut shutdown: Shutdown, task: impl Future<Output = ()>) {
    // Cancel safe, for that reason.
    tokio::select! {
        biased;
        () = shutdown.requested() => {}
        () = task => {}
    }
}

/// Starts what keeps this member in the state group and tells the group what the node does.
fn start_state(
    (control, state, hub): (Proposer<ControlGroup>, Proposer<MemoryGroup>, Arc<Hub>),
    agreed: watch::Receiver<Arc<ControlState>>,
    recorded: oneshot::Receiver<()>,
    inner: &mut Subsystem,
) -> StateGroup {
    let local = Arc::clone(&state.local);
    let pending = Arc::new(Pending::new(local.limits.pending));
    let generations = Generations {
        control,
        state: state.clone(),
        agreed,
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
    inner.spawn("generations", until(inner.shutdown(), supervising));
    let publisher = publisher::Publisher {
        proposer: state.clone(),
        pending: Arc::clone(&pending),
        hub: Arc::clone(&hub),
    };
    inner.spawn("publisher", until(inner.shutdown(), publisher.run()));
    StateGroup {
        local,
        seat: Arc::clone(&state.seat),
        proposer: state,
        hub,
        pending,
    }
}

/// Whether somebody else holds what this member's store should hold: a witness does not.
pub(crate) fn is_restorable(plan: &ClusterPlan) -> bool {
    let mut members = plan.members.iter();
    members.any(|member| member.id != plan.me && member.kind == MemberKind::Node)
}

/// Whether node.toml has a list of members of a later place in the log than the store knows.
pub(crate) fn lacks_members(plan: &ClusterPlan, recovered: &Recovered<ControlGroup>) -> bool {
    let Some(lineage) = recovered.lineage else {
        return false;
    };
    let here = types::Edition {
        generation: lineage.generation,
        index: recovered.last_index().unwrap_or_default(),
    };
    plan.edition > here
}
