//! State that all shards of a node share.
//!
//! Only one thing has a lock that packets take: NAT's mappings, because endpoint-independent mapping
//! (RFC 4787 REQ-1) gives one inside endpoint the same outside one for peers of every shard. Its lock
//! is taken when a session begins or ends, never for a packet of a known session. Steering, routes and the
//! neighbour map are read by swapping in whole values.

use core::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use ::nat::Nat;
use arc_swap::{ArcSwap, ArcSwapOption};
use parking_lot::Mutex;
use runtime::Outlet;
use types::{Coverage, Epoch, Giid, GroupId, Instant, PerGroup, SessionRecord};

use crate::diagnostics::echo::PendingEchoes;
use crate::diagnostics::tap::Tap;
use crate::fabric::Fabric;
use crate::fast_path::{FastPath, FastPathState};
use crate::io::pool::BufferPool;
use crate::io::port::Offload;
use crate::io::port::Port;
use crate::model::routing::Routing;
use crate::neighbors::conflicts::AddressConflicts;
use crate::neighbors::table::NeighborMap;
use crate::peers::{InheritedPeers, Peers};
use crate::state::multicast::Multicast;
use crate::state::punt::PuntPath;
use crate::state::steering::Steering;
use crate::stats::flow_records::RecordSelection;

/// Shared by workers, handle and neighbour actor.
pub struct Shared {
    /// Port mappings.
    pub nat: Mutex<Nat>,
    /// Which shard owns a flow.
    pub steering: Steering,
    /// Known neighbours, as the actor last published them.
    pub neighbors: ArcSwap<NeighborMap>,
    /// Routes and routing protocols, as the node last published them.
    pub routing: ArcSwap<Routing>,
    /// The multicast FIB.
    pub multicast: Multicast,
    /// The session records that are exported.
    pub(crate) recorded: ArcSwap<RecordSelection>,
    /// The paths to peers, as the first shard last published them.
    pub peers: ArcSwap<Peers>,
    /// Tells this start from all others, for peers.
    pub(crate) boot: u64,
    /// The largest lead of the wall clock over the monotonic clock so far.
    pub(crate) clock_lead_ms: AtomicU64,
    /// Whose sessions it has from before it got the role.
    pub(crate) inherited_peers: InheritedPeers,
    /// Subscribers and rate limits of local services.
    pub punt: Arc<PuntPath>,
    /// The queues of FRR's punt interfaces.
    pub(crate) punt_queues: ArcSwap<BTreeMap<Giid, PuntQueue>>,
    /// See [`crate::FabricHandle::set_peer_verified`].
    pub reached_from_there: Mutex<Vec<Giid>>,
    /// Probed gateways that do not answer.
    pub(crate) silent_gateways: Mutex<std::collections::BTreeSet<types::Hop>>,
    /// Probed gateways that answered their last probe.
    pub(crate) answering_gateways: Mutex<std::collections::BTreeSet<types::Hop>>,
    /// The reachability probes of service paths.
    pub(crate) path_probes: Mutex<crate::neighbors::path_probes::PathProbes>,
    /// The unanswered requests of ping and traceroute.
    pub(crate) echoes: Mutex<PendingEchoes>,
    /// Present while a capture runs.
    pub(crate) tap: ArcSwapOption<Tap>,
    /// Buffers for frames between workers.
    pub pool: BufferPool,
    /// Who else says that it has our addresses.
    pub(crate) claims: Mutex<AddressConflicts>,
    /// The highest epoch whose first packet has been reported.
    first_packet: PerGroup<AtomicU64>,
    /// [`Coverage`], as [`code`] numbers it.
    coverage: PerGroup<AtomicU8>,
    /// Set once at the start: the fast path, or why there is none.
    fast_path: OnceLock<Result<FastPath, String>>,
    /// The way over the other node's links.
    pub(crate) fabric: Arc<Fabric>,
    /// Ports that nobody needs any more.
    retired: Mutex<Vec<Box<dyn Port>>>,
    /// Shards since the start.
    shards: AtomicU16,
    /// While session processors come and go, what the cluster says of sessions waits.
    is_resharding: AtomicBool,
    /// Whether the standby of each group forwards flooded frames.
    pub(crate) forwards_flooded: PerGroup<Arc<AtomicBool>>,
    /// Parcels of sessions between two shards.
    pub(crate) migrations_in_flight: AtomicUsize,
}

impl Shared {
    /// Nothing known yet.
    pub fn new(nat: Nat, seed: u64, shards: usize) -> Self {
        let steering = Steering::new(seed, shards, nat.directory());
        Self {
            nat: Mutex::new(nat),
            steering,
            neighbors: ArcSwap::default(),
            routing: ArcSwap::default(),
            multicast: Multicast::default(),
            recorded: ArcSwap::default(),
            peers: ArcSwap::default(),
            boot: rand::random(),
            clock_lead_ms: AtomicU64::new(0),
            inherited_peers: InheritedPeers::default(),
            punt: Arc::default(),
            punt_queues: ArcSwap::default(),
            reached_from_there: Mutex::default(),
            pool: BufferPool::default(),
            claims: Mutex::default(),
            silent_gateways: Mutex::default(),
            answering_gateways: Mutex::default(),
            path_probes: Mutex::default(),
            echoes: Mutex::default(),
            tap: ArcSwapOption::empty(),
            first_packet: PerGroup::default(),
            coverage: PerGroup::from_fn(|_| AtomicU8::new(code(Coverage::default()))),
            fast_path: OnceLock::new(),
            fabric: Arc::default(),
            retired: Mutex::default(),
            shards: AtomicU16::new(0),
            is_resharding: AtomicBool::new(false),
            forwards_flooded: PerGroup::default(),
            migrations_in_flight: AtomicUsize::new(0),
        }
    }

    /// A number that no shard has had since the start, for what must differ between them.
    pub(crate) fn count_shard(&self) -> u16 {
        self.shards.fetch_add(1, Ordering::Relaxed)
    }

    /// From now on there is a fast path, or it is known why there is none; the first word counts.
    pub(crate) fn set_fast_path(&self, fast_path: Result<FastPath, String>) {
        let _once = self.fast_path.set(fast_path);
    }

    /// The fast path, if there is one.
    pub(crate) fn fast_path(&self) -> Option<&FastPath> {
        self.fast_path.get()?.as_ref().ok()
    }

    /// Closes `ports` soon, and not on a session processor's thread: the kernel lets whoever closes a socket at the driver
    /// wait for all its processors.
    pub(crate) fn retire(&self, ports: impl Iterator<Item = Box<dyn Port>>) {
        // Without a fast path nobody looks after them, and there is no such socket.
        if self.fast_path().is_some() {
            self.retired.lock().extend(ports);
        }
    }

    /// Closes them.
    pub(crate) fn close_retired(&self) {
        let ports = std::mem::take(&mut *self.retired.lock());
        drop(ports);
    }

    /// How an interface's packets go.
    pub(crate) fn path(&self, interface: Giid) -> FastPathState {
        match self.fast_path.get() {
            Some(Ok(fast_path)) => fast_path.path(interface),
            Some(Err(why)) => FastPathState::Slow(why.clone()),
            None => FastPathState::Slow("the data plane is starting".to_owned()),
        }
    }

    /// Whether the caller is the one to report the first packet of `group` under `epoch`.
    pub fn claim_first_packet(&self, group: GroupId, epoch: Epoch) -> bool {
        self.first_packet[group].fetch_max(epoch.0, Ordering::Relaxed) < epoch.0
    }

    /// From now on the tables hold this much of what the cluster knows of `group`.
    pub fn cover(&self, group: GroupId, coverage: Coverage) {
        self.coverage[group].store(code(coverage), Ordering::Relaxed);
    }

    /// Whether the shard count is changing.
    pub(crate) fn is_resharding(&self) -> bool {
        self.is_resharding.load(Ordering::Relaxed)
    }

    /// Marks a change of the shard count, during which replicated sessions are not installed.
    pub(crate) fn set_resharding(&self, is_resharding: bool) {
        self.is_resharding.store(is_resharding, Ordering::Relaxed);
    }

    /// How much of what the cluster knows of `group` the tables hold.
    pub fn coverage(&self, group: GroupId) -> Coverage {
        match self.coverage[group].load(Ordering::Relaxed) {
            0 if self.is_resharding() => Coverage::CatchingUp,
            0 => Coverage::Complete,
            1 => Coverage::CatchingUp,
            _ => Coverage::Severed,
        }
    }

    /// Releases the NAT state of ended sessions and empties `gone`.
    pub fn release(&self, gone: &mut Vec<SessionRecord>, now: Instant) {
        super::nat_batch::NatBatch::new(self, now).release_all(gone);
    }
}

const fn code(coverage: Coverage) -> u8 {
    match coverage {
        Coverage::Complete => 0,
        Coverage::CatchingUp => 1,
        Coverage::Severed => 2,
    }
}

/// The sending end of a punt interface's queue.
pub(crate) type PuntQueue = Outlet<(Vec<u8>, Offload)>;
