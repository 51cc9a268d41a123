//! Starts the data plane.

use std::io;
use std::sync::Arc;

use ::nat::Nat;
use ::neighbor::{NeighborCache, Settings};
use arc_swap::ArcSwap;
use runtime::{Clock, MailboxSender, Subsystem};
use tokio::sync::{Mutex, RwLock};
use types::GroupEpochGates;

use crate::control::context::DataPlaneContext;
use crate::control::devices::{PreparedDevices, RunningDataPlaneConfig};
use crate::control::handle::Handle;
use crate::control::ports::{PortOpener, open_send_only_ports};
use crate::control::shaper::{Shaper, maintain_queues};
use crate::control::workers::{
    SPAWN_QUEUE_CAPACITY, WorkerFactory, WorkerHandle, WorkerPool, WorkerThreads,
};
use crate::control::xdp_monitor::XdpMonitor;
use crate::fabric::Fabric;
use crate::fast_path::FastPath;
use crate::io::backend::{Devices, HostDevices};
use crate::io::device::Device;
use crate::model::error::{StartError, error_chain};
use crate::model::event::Event;
use crate::model::plan::{Plan, Topology};
use crate::state::shared::SharedState;
use crate::worker::inbox::WorkerInbox;
use crate::worker::neighbor_actor::{self, ActorState, NeighborActor};

/// More NAT port blocks are requested when an address has fewer free ports than this. The reserve must outlast a leader
/// election and a busy cluster's reply time.
const FREE_NAT_PORTS_LOW_WATERMARK: u32 = 2_048;

/// Starts the data plane on this host's devices, on standby until one of `gates` opens.
pub fn start(
    plan: Plan,
    gates: GroupEpochGates,
    clock: Clock,
    events: MailboxSender<Event>,
    subsystem: &mut Subsystem,
) -> Result<Handle, StartError> {
    let devices = Box::new(HostDevices::default());
    start_on_devices(devices, plan, gates, clock, events, subsystem)
}

/// Starts the data plane on the given `devices`, on standby until one of `gates` opens.
pub fn start_on_devices(
    devices: Box<dyn Devices>,
    plan: Plan,
    epoch_gates: GroupEpochGates,
    clock: Clock,
    events: MailboxSender<Event>,
    subsystem: &mut Subsystem,
) -> Result<Handle, StartError> {
    if plan.workers == 0 {
        return Err(StartError::NoWorkers);
    }
    let found = PreparedDevices::prepare(devices.as_ref(), &plan, None);
    found.log_changes(&plan, None);
    let topology = Arc::new(Topology::new(plan, &found.macs()).clamp_mtus(found.mtus()));
    let live = initial_running_plan(&topology, found);
    let found = &live.prepared.devices;
    let shared = Arc::new(new_shared_state(&topology));
    let fast_path = start_fast_path(&topology, found, (&epoch_gates, &shared.fabric), clock);
    shared.set_fast_path(fast_path);
    let (neighbors, messages) = runtime::mailbox::mailbox(neighbor_actor::MESSAGE_QUEUE_CAPACITY);
    let factory = WorkerFactory {
        shared: Arc::clone(&shared),
        gates: epoch_gates.clone(),
        clock,
        events: events.clone(),
        neighbors: neighbors.clone(),
    };
    let tx_ports = open_send_only_ports(devices.as_ref(), &shared.fabric, &live)?;
    let mut threads = WorkerThreads::default();
    let pool = start_workers(devices.as_ref(), &live, &factory, &mut threads)?;
    let actor = NeighborActor {
        neighbor_cache: NeighborCache::new(Settings::default())
            .with_limit_hit_reporting(shared.hosts_at_limits.clone()),
        messages,
        topology,
        tx_ports,
        shared: Arc::clone(&shared),
        epoch_fences: epoch_gates.clone(),
        clock,
        events,
        workers: pool.workers.iter().map(WorkerHandle::notifier).collect(),
        state: ActorState::default(),
    };
    let (worker_spawn_requests, wanted) = runtime::mailbox::mailbox(SPAWN_QUEUE_CAPACITY);
    let supervisor = threads.run(wanted, subsystem.shutdown());
    subsystem.spawn("session-processors", supervisor);
    start_fast_path_monitor(&shared, clock, subsystem).map_err(StartError::Thread)?;
    subsystem.spawn("neighbor", actor.run(subsystem.shutdown()));
    let context = Arc::new(DataPlaneContext {
        shaper: Arc::new(Shaper::new(devices.are_in_kernel())),
        shared,
        worker_pool: ArcSwap::from_pointee(pool),
        factory,
        worker_spawn_requests,
        neighbors,
        epoch_gates,
        devices,
        running_plan: ArcSwap::from_pointee(live),
        topology_changes: runtime::watch::Sender::new(()),
        routing_changes: runtime::watch::Sender::new(()),
        reconfigure_lock: Mutex::new(()),
        reshard_lock: RwLock::new(()),
        own_changes_committed: 0.into(),
    });
    start_shaper(&context, subsystem);
    Ok(Handle(context))
}

fn start_fast_path_monitor(
    shared: &Arc<SharedState>,
    clock: Clock,
    subsystem: &mut Subsystem,
) -> io::Result<()> {
    if let Some(monitor) = XdpMonitor::new(shared, clock) {
        subsystem.spawn_thread("fast-path", move |shutdown| monitor.run(&shutdown))?;
    }
    Ok(())
}

/// Installs the shaping queues of the initial plan, and starts the task that maintains them.
fn start_shaper(context: &Arc<DataPlaneContext>, subsystem: &mut Subsystem) {
    let (live, fast_path) = (context.running_plan.load(), context.shared.fast_path());
    context
        .shaper
        .apply(&live.topology, &live.prepared.devices, fast_path);
    let task = maintain_queues(Arc::clone(context), subsystem.shutdown());
    subsystem.spawn("shaper", task);
}

/// Builds the initial running plan, with zeroed counters.
fn initial_running_plan(
    topology: &Arc<Topology>,
    prepared: PreparedDevices,
) -> RunningDataPlaneConfig {
    let per_worker = || (0..topology.plan.workers).map(|_| Arc::default()).collect();
    let counters = topology.interfaces.iter().map(|_| per_worker());
    RunningDataPlaneConfig {
        topology: Arc::clone(topology),
        prepared,
        counters: counters.collect(),
    }
}

/// Opens the ports of the initial plan and starts its session processors.
fn start_workers(
    devices: &dyn Devices,
    live: &RunningDataPlaneConfig,
    factory: &WorkerFactory,
    threads: &mut WorkerThreads,
) -> Result<WorkerPool, StartError> {
    let workers = live.topology.plan.workers;
    let inboxes: io::Result<Vec<_>> = (0..workers).map(|_| WorkerInbox::new()).collect();
    let inboxes = inboxes.map_err(StartError::Thread)?;
    let mut pool = WorkerPool::default();
    let mut ready = Vec::with_capacity(workers);
    for index in 0..workers {
        let opener = PortOpener {
            devices,
            shared: &factory.shared,
            worker_index: index,
            shares_devices_with_other_workers: workers > 1,
            af_xdp_worker_count: Some(workers),
        };
        let ports = opener.open_all(live)?;
        let built = factory.build_worker(index, &inboxes, &live.topology, ports);
        let (worker, handle) = built.map_err(StartError::Thread)?;
        ready.push(worker);
        pool.workers.push(handle);
    }
    for (worker, handle) in ready.into_iter().zip(&pool.workers) {
        let started = threads.start(handle.thread_name, worker);
        started.map_err(StartError::Thread)?;
    }
    Ok(pool)
}

/// Starts the fast path, or returns why it is unavailable. The node can run without it.
fn start_fast_path(
    topology: &Arc<Topology>,
    found: &[Device],
    (gates, fabric): (&GroupEpochGates, &Fabric),
    clock: Clock,
) -> Result<FastPath, String> {
    if topology.plan.fast_path_preference.is_none() {
        return Err("switched off".to_owned());
    }
    FastPath::start(topology, found, (gates, fabric), clock).map_err(|error| {
        let why = error_chain(&error);
        tracing::info!(%why, "the fast path is unavailable: all packets go through session processors");
        why
    })
}

fn new_shared_state(topology: &Topology) -> SharedState {
    let plan = &topology.plan;
    let addresses: Vec<_> = topology.source_nat_addresses().collect();
    let settings = ::nat::Settings {
        free_ports_low_watermark: FREE_NAT_PORTS_LOW_WATERMARK,
        ..::nat::Settings::with_seed(plan.seed)
    };
    SharedState::new(Nat::new(settings, &addresses), plan.seed, plan.workers)
}
