//! Bringing the data plane up.

use std::io;
use std::sync::Arc;

use ::nat::Nat;
use ::neighbor::{Neighbors, Settings};
use arc_swap::ArcSwap;
use runtime::{Clock, Outlet, Subsystem};
use tokio::sync::{Mutex, RwLock};
use types::Gates;

use crate::control::workers::{Crew, HIRES, Outfit, Threads, WorkerHandle};
use crate::io::device::Device;
use crate::worker::neighbor_actor::{self, NeighborActor, Progress};
use crate::model::error::{StartError, why};
use crate::model::event::Event;
use crate::fabric::Fabric;
use crate::fast_path::{FastPath, Keeper};
use crate::control::handle::{Handle, Inner, Live};
use crate::worker::inbox::Peer;
use crate::control::devices::{Found, Opening, new_counters, open_senders};
use crate::model::plan::{Plan, Topology};
use crate::io::backend::{Devices, HostDevices};
use crate::state::shared::Shared;

/// Free ports of an address below which the cluster is asked for more. They last for an election, and for what a busy cluster
/// needs for its answer.
const FEW_PORTS: u32 = 2_048;

/// Starts the data plane on this host's devices, on standby until one of `gates` opens.
pub fn start(
    plan: Plan,
    gates: Gates,
    clock: Clock,
    events: Outlet<Event>,
    subsystem: &mut Subsystem,
) -> Result<Handle, StartError> {
    start_on(Box::new(HostDevices), plan, gates, clock, events, subsystem)
}

/// Starts the data plane on any devices; see [`start`].
pub fn start_on(
    devices: Box<dyn Devices>,
    plan: Plan,
    gates: Gates,
    clock: Clock,
    events: Outlet<Event>,
    subsystem: &mut Subsystem,
) -> Result<Handle, StartError> {
    if plan.workers == 0 {
        return Err(StartError::NoWorkers);
    }
    let found = Found::prepare(devices.as_ref(), &plan, None);
    found.tell(&plan, None);
    let topology = Arc::new(Topology::new(plan, &found.macs()).within(&found.devices));
    let live = first_live(&topology, found);
    let found = &live.found.devices;
    let shared = Arc::new(new_shared(&topology));
    shared.set_fast_path(fast_path(&topology, found, (&gates, &shared.fabric), clock));
    let (neighbors, messages) = runtime::mailbox::mailbox(neighbor::MESSAGES);
    let outfit = Outfit {
        shared: Arc::clone(&shared),
        gates: gates.clone(),
        clock,
        events: events.clone(),
        neighbors: neighbors.clone(),
    };
    let senders = open_senders((devices.as_ref(), &shared.fabric), &topology, found)?;
    let mut threads = Threads::default();
    let crew = first_crew(devices.as_ref(), &live, &outfit, &mut threads)?;
    let actor = NeighborActor {
        machine: Neighbors::new(Settings::default()),
        messages,
        topology,
        senders,
        shared: Arc::clone(&shared),
        gates: gates.clone(),
        clock,
        events,
        listeners: crew.workers.iter().map(WorkerHandle::listener).collect(),
        state: Progress::default(),
    };
    let (hires, wanted) = runtime::mailbox::mailbox(HIRES);
    subsystem.spawn(
        "session-processors",
        threads.run(wanted, subsystem.shutdown()),
    );
    if let Some(keeper) = Keeper::new(&shared).map_err(StartError::Thread)? {
        subsystem
            .spawn_thread("fast-path", move |shutdown| keeper.run(&shutdown))
            .map_err(StartError::Thread)?;
    }
    let shutdown = subsystem.shutdown();
    subsystem.spawn("neighbor", actor.run(shutdown));
    Ok(Handle(Arc::new(Inner {
        shared,
        crew: ArcSwap::from_pointee(crew),
        outfit,
        hires,
        neighbors,
        gates,
        devices,
        live: ArcSwap::from_pointee(live),
        reconfiguring: Mutex::new(()),
        moving: RwLock::new(()),
    })))
}

/// The first plan in force, with nothing counted yet.
fn first_live(topology: &Arc<Topology>, found: Found) -> Live {
    let interfaces = topology.interfaces.iter();
    let counters = interfaces.map(|_| new_counters(topology.plan.workers));
    Live {
        topology: Arc::clone(topology),
        found,
        counters: counters.collect(),
    }
}

/// The session processors of the first plan, running.
fn first_crew(
    devices: &dyn Devices,
    live: &Live,
    outfit: &Outfit,
    threads: &mut Threads,
) -> Result<Crew, StartError> {
    let workers = live.topology.plan.workers;
    let peers: io::Result<Vec<_>> = (0..workers).map(|_| Peer::new()).collect();
    let peers = peers.map_err(StartError::Thread)?;
    let mut crew = Crew::default();
    let mut ready = Vec::with_capacity(workers);
    for index in 0..workers {
        let opening = Opening {
            devices,
            plan: &live.topology.plan,
            fast_path: outfit.shared.fast_path(),
            fabric: &outfit.shared.fabric,
            worker: index,
            is_shared: workers > 1,
            dealt_to: Some(workers),
        };
        let ports = opening.all(live)?;
        let made = outfit.worker(index, &peers, &live.topology, ports);
        let (worker, handle) = made.map_err(StartError::Thread)?;
        ready.push(worker);
        crew.workers.push(handle);
    }
    for (worker, handle) in ready.into_iter().zip(&crew.workers) {
        threads
            .start(handle.thread, worker)
            .map_err(StartError::Thread)?;
    }
    Ok(crew)
}

/// The fast path, or why there is none: the node goes on without.
fn fast_path(
    topology: &Arc<Topology>,
    found: &[Device],
    (gates, fabric): (&Gates, &Fabric),
    clock: Clock,
) -> Result<FastPath, String> {
    if topology.plan.fast_path.is_none() {
        return Err("switched off".to_owned());
    }
    FastPath::start(topology, found, (gates, fabric), clock).map_err(|error| {
        let why = why(&error);
        tracing::info!(%why, "there is no fast path: all packets go through session processors");
        why
    })
}

fn new_shared(topology: &Topology) -> Shared {
    let plan = &topology.plan;
    let addresses: Vec<_> = topology.translated_addresses().collect();
    let settings = ::nat::Settings {
        low_water: FEW_PORTS,
        ..::nat::Settings::with_seed(plan.seed)
    };
    Shared::new(Nat::new(settings, &addresses), plan.seed, plan.workers)
}
